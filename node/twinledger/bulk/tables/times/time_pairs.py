"""Compares columns of spelled times before the order of their dates is known."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Final

from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.table import Table
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.dates import (
    ORDERS,
    parse_date_and_clock,
)
from twinledger.core.ledger.limits import DAY_US, HOUR_US, SECOND_US

_DRIFT_MAX_US: Final = 600 * SECOND_US
"""Two clocks that differ by more may be of different zones or events."""


def differ_by_steps(columns: Columns, one: int, other: int, step_us: int) -> bool:
    """Returns whether the first times of two columns differ by whole steps, and a day at most."""
    for times in _first_pairs(columns, one, other):
        gaps = {a - b for a, b in times}
        is_steady = step_us == 1 or max(gaps) - min(gaps) in (0, HOUR_US)
        if is_steady and all(abs(gap) <= DAY_US and not gap % step_us for gap in gaps):
            return True
    return False


def keep_pace(columns: Columns, one: int, other: int) -> bool:
    """Returns whether two clocks begin close, at a distance that varies by less than a step."""
    for times in _first_pairs(columns, one, other):
        gaps = [a - b for a, b in times]
        step_us = min((abs(b[0] - a[0]) for a, b in pairwise(times)), default=0)
        is_steady = times[2:] and max(gaps) - min(gaps) < step_us  # two rows show no pace
        if is_steady and max(map(abs, gaps)) <= _DRIFT_MAX_US:
            return True
    return False


def stay_together(table: Table, indexes: Sequence[int]) -> bool:
    """Returns whether in every row some times are close to the first, or a zone's offset away."""
    shifts_us: dict[int, set[int]] = {}
    for block in table.blocks():
        own = [*map(written, block.columns[indexes[0]])]
        for index in indexes[1:]:
            for pair in zip(own, map(written, block.columns[index]), strict=True):
                if index not in shifts_us and (gaps_us := [*_gaps_us(*pair)]):
                    zones_us = (gap_us for gap_us in gaps_us if not gap_us % (HOUR_US // 4))
                    shifts_us[index] = {
                        zone_us + n * HOUR_US for zone_us in zones_us for n in (-1, 0, 1)
                    }
                fits = (
                    abs(gap_us) <= _DRIFT_MAX_US or gap_us in shifts_us[index]
                    for gap_us in _gaps_us(*pair)
                )
                if pair[0] != pair[1] and not next(fits, True) and not any(fits):
                    return False
    return True


def _gaps_us(one: str, other: str) -> Iterator[int]:
    return (a - b for ((a, b),) in _readings([(one, other)]))


def _first_pairs(columns: Columns, one: int, other: int) -> Iterator[list[list[int]]]:
    return _readings(list(zip(columns.cells(one), columns.cells(other), strict=False))[:20])


def _readings(pairs: Sequence[tuple[str, str]]) -> Iterator[list[list[int]]]:
    """Yields the times of some pairs of cells, for each order that reads their dates."""
    for order in ORDERS if pairs else ():
        with suppress(ValueError):
            yield [
                [parse_date_and_clock(text[:200], order).clock_us for text in two] for two in pairs
            ]

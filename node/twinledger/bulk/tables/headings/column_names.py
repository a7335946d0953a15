"""Gives columns of one header names of their own, from the rows beside it or their neighbours."""

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import pairwise, product
from typing import Final

from twinledger.bulk.tables.headings.heading import Heading
from twinledger.bulk.tables.headings.shapes import Shape
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.time_headers import names_time
from twinledger.core.inputs.cells import name_in, written
from twinledger.core.ledger.patterns import lazy_pattern

_LISTED: Final = lazy_pattern(
    r"(?i)\W{0,4}(?:col(?:umn|\.)?|field|spalte) ?(\d{1,3}) ?[:=] ?(\S.*)"
)
_GROUPS_MIN: Final = 3
_OF_NEIGHBOUR: Final = lazy_pattern(
    r"(?i)(flags?|status|state|quality|qualität|qualifier|q[acf]?|units?|einheit)\W*"
)
"""Headers that repeat beside each column of values."""


def names_in(row: Shape) -> list[str]:
    """Returns all cells of a row as names."""
    # Files that were joined or saved twice have a further byte-order mark.
    return [name_in(written(cell).lstrip("\ufeff")) for cell in row.row[1]]


def names_in_titles(titles: Sequence[Shape], width: int) -> list[str]:
    """Returns the names in a list such as "Column 2: Flow", or in a line with another separator."""
    lines = [" ".join(title.filled) for title in titles]
    listed = [match for match in map(_LISTED.fullmatch, lines) if match]
    if [int(match[1]) for match in listed] == [*range(1, width + 1)]:
        return [match[2] for match in listed]
    for line, mark in product(lines[-1:], "\t;,"):
        names = [part.strip() for part in line.split(mark)]
        if len(names) == width + 1 and all(map(names_time, names[:2])):
            names[:2] = [" ".join(names[:2])]
        if len(names) == width and names_time(names[0]) and not Shape((0, names)).has_data:
            return names
    return []


def realigned(names: list[str], data: Sequence[Shape], time: int) -> list[str]:
    """Moves the names above their values, where empty cells pad a table for the eye."""
    filled = sorted({index for row in data for index, text in enumerate(row.texts) if text})
    given = list(filter(None, names))
    if len(filled) != len(given) or filled[-1] >= len(names) or not names[time]:
        return names
    if any(right - left == 1 for left, right in pairwise(filled)):
        return names
    by_column = dict(zip(filled, given, strict=True))
    return [by_column.get(index, "") for index in range(len(names))]


def completed_names(
    heading: Heading, upper: Sequence[Shape], values: Sequence[int], mapping: TableMapping
) -> list[str]:
    """Returns the header with distinct names, if there are any. `upper` is nearest first."""
    names = list(heading.header)
    for row in heading.rows[1:]:
        for index, text in enumerate(row.texts[: len(names)]):
            if not names[index] and index not in values and names_time(text):
                names[index] = text
    counts = Counter(names)
    equal = [i for i, name in enumerate(names) if (counts[name] > 1 if name else i and i in values)]
    chosen = {option.partition("=")[0] for option in (*mapping.column, *mapping.ignore)}
    # If columns are chosen by number, the one that remains keeps its plain name.
    if not equal or any(str(index + 1) in chosen for index in equal):
        return names
    all_indexes = (
        [index for index in {*equal, *values} if index < len(names)]
        if chosen.isdisjoint(names)
        else equal
    )
    best = names
    for attempt in _attempts(heading, upper, names, equal, all_indexes):
        counts = Counter(attempt)
        if all(attempt[index] and counts[attempt[index]] == 1 for index in equal):
            return attempt
        best = attempt if len(counts) > len({*best}) else best
    return best


def _attempts(
    heading: Heading,
    upper: Sequence[Shape],
    names: list[str],
    equal: list[int],
    all_indexes: list[int],
) -> Iterator[list[str]]:
    if all(_OF_NEIGHBOUR.fullmatch(names[index]) for index in equal):
        if not names[equal[0] - 1] or names_time(names[equal[0] - 1]):
            return  # they stand before their values
        owners = _spread(["" if _OF_NEIGHBOUR.fullmatch(name) else name for name in names])
        yield _joined(names, equal, owners, "{1} {0}")
    for row in (*upper[:1], *heading.rows[1:], *upper[1:]):
        if row.is_rule or len(row.filled) == 1:
            continue
        cells = [*names_in(row), *[""] * len(names)]
        if row in heading.units and 2 * row.unit_share(equal) >= 1:
            yield _joined(names, equal, [cell.strip("[]()") for cell in cells], "{0} [{1}]")
        elif row in heading.rows:
            firsts = [index - 1 for index in equal if not names[index] and index - 1 in all_indexes]
            yield _joined(_spread(names) if firsts else names, [*equal, *firsts], cells, "{0} {1}")
        else:
            # A header of two lines has nothing above its times.
            columns = equal if row.at(0) or row.has_data else all_indexes
            begins_groups = len({names[index] for index in equal if cells[index]}) == 1
            begins_groups &= not all(cells[index] for index in equal)
            for parts in (_spread(cells), cells) if begins_groups else (cells, _spread(cells)):
                yield _joined(names, columns, parts, "{1} {0}")
    counts = Counter(names)
    if equal[0] - 1 in all_indexes and all(
        names[i] and counts[names[i]] >= _GROUPS_MIN for i in equal
    ):
        yield _joined(
            names, equal, _spread([name if counts[name] == 1 else "" for name in names]), "{1} {0}"
        )


def _joined(names: list[str], columns: list[int], parts: Sequence[str], form: str) -> list[str]:
    changed = {i: form.format(names[i], parts[i]).strip() for i in columns if parts[i]}
    return [changed.get(index, name) for index, name in enumerate(names)]


def _spread(cells: Sequence[str]) -> list[str]:
    """Repeats each cell in the empty ones to its right, as a merged cell is meant."""
    last = ""
    return [last := cell or last for cell in cells]

"""Finds the firings of rules whose causes wrote a sample that was corrected afterwards.

The view `v_corrected_firings` defines them, so that SQL, REST and the explorer agree.
"""

from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import BigInteger, Row, Select, column, select, table, tuple_

from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.series import corrections
from twinledger.mirror.reading.series.corrections import CorrectedSample
from twinledger.mirror.reading.series.past_values import value_at
from twinledger.mirror.reading.sql import rights, sample_values
from twinledger.mirror.reading.view import View

LISTED_MAX: Final = 10
_FIRING: Final = ("height", "transaction_index", "position")
_CHANGE: Final = ("corrected_version", "corrected_position")
_FLAGGED: Final = table(
    "v_corrected_firings",
    *(column(name, BigInteger) for name in (*_FIRING, *_CHANGE, "corrected_height")),
    *(column(name, schema.firings.c.twin_id.type) for name in ("twin_id", "series")),
).c


@dataclass(frozen=True, slots=True)
class CorrectedCause:
    """A later correction of a sample that a firing's cause wrote, in a series that the rule reads.

    It may read it through a property that a `derive` computed from it in the same transaction.

    Attributes:
        was_read: Whether the rule read a sample of this time. In the first edition it reads only
            the latest of a series.
    """

    correction: CorrectedSample
    was_read: bool


def positions(view: View) -> Select[Any]:
    """Returns the query for the keys of the firings whose corrections the reader may read."""
    return select(*(_FLAGGED[name] for name in _FIRING)).where(
        _FLAGGED.corrected_height <= view.height,
        rights.reads(view, _FLAGGED.twin_id, SERIES_PREFIX + _FLAGGED.series),
    )


def any_in(view: View, height: int, index: int) -> bool:
    """Returns whether a transaction has one of those firings."""
    query = positions(view).where(_FLAGGED.height == height, _FLAGGED.transaction_index == index)
    return view.scalar(query.limit(1)) is not None


def of_firing(view: View, firing: Row[Any], version: int) -> tuple[tuple[CorrectedCause, ...], int]:
    """Returns the first readable corrections for a row of `firings`, and the number of all.

    `version` is that of the twin when the rule read it.
    """
    if sample_values.corrected_height(view) < firing.height:
        return (), 0
    changes = select(*(_FLAGGED[name] for name in _CHANGE)).where(
        *(_FLAGGED[name] == getattr(firing, name) for name in (*_FIRING, "twin_id"))
    )
    change = schema.corrections.c
    query = corrections.readable(view).where(
        change.twin_id == firing.twin_id, tuple_(change.version, change.position).in_(changes)
    )
    listed, count = corrections.first_of(view, query, LISTED_MAX)
    read_us = {
        key: value_at(view, firing.twin_id, key, version, firing.block_time_us).time_us
        for key in {sample.key for sample in listed}
    }
    return tuple(
        CorrectedCause(sample, sample.time_us == read_us[sample.key]) for sample in listed
    ), count

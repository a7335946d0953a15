"""The warnings for a posted transaction, from what its visitor may read in the mirror."""

from collections.abc import Sequence
from functools import cache, partial
from itertools import islice
from typing import Final

from sqlalchemy import select

from twinledger.client.operations import Operation
from twinledger.client.writing.labels import label_warning, labels_of
from twinledger.client.writing.times import SERIES, replaced_times, stated_times, time_warning
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.untrusted import printable
from twinledger.mirror.database import schema
from twinledger.mirror.reading import details, model_scope
from twinledger.mirror.reading.answers import TwinDetail
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.view import View
from twinledger.rule_text.coverage import mistaken_for

_PARTS_MAX: Final = 32
"""How many properties and series of a transaction are compared, and how many labels."""
_TIMES_MAX: Final = 500


def of_operations(view: View, operations: Sequence[Operation]) -> tuple[tuple[str, ...], int]:
    """Returns the warnings that the SDK would give before signing, and the height that was read."""
    labels = labels_of(operations)[:_PARTS_MAX]
    model_ids = model_scope.parents(view) if labels else {}
    texts: list[str | None] = [
        label_warning(each, meant) for each in labels if (meant := mistaken_for(each, model_ids))
    ]
    twin_of = cache(partial(details.get, view.briefly()))
    for part, times_us in islice(stated_times(operations).items(), _PARTS_MAX):
        earlier_us = []
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID):
            earlier_us = _earlier_times(view, twin_of(part[0]), part[1], times_us)
        texts.append(time_warning(part, times_us, earlier_us))
    return tuple(printable(each) for each in texts if each), view.height


def _earlier_times(view: View, twin: TwinDetail, path: str, times_us: list[int]) -> list[int]:
    for series in twin.series:
        if SERIES + series.name == path:
            inside = [t for t in times_us if series.earliest_us <= t <= series.last.time_us]
            time_us = schema.sample_rows.c.time_us
            query = select(time_us).where(
                of_series(twin.id, series.name), time_us.in_(inside[:_TIMES_MAX])
            )
            return [each for (each,) in view.rows(query.limit(_TIMES_MAX))] if inside else []
    return replaced_times(path, ((each.key, each.time_us) for each in twin.properties))

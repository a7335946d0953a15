"""The warnings for a posted transaction, from what its principal may read in the mirror.

It gives the mirror's rows to the planner's pure checks. The comparison of consequences is not among
them: that asks nodes as the writer, whose key the mirror lacks, and asking as the mirror would
disclose policies and values that the principal may not read.
"""

from collections.abc import Iterator, Sequence
from functools import cache, partial
from itertools import islice
from typing import Final

from twinledger.client import Operation
from twinledger.client.internal.writing import (
    SERIES,
    TwinFacts,
    ended_and_started,
    replaced_times,
    stated_times,
    time_warning,
)
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.queries.twin_rules import bindings, moves_of
from twinledger.mirror.reading import details, rules
from twinledger.mirror.reading.answers import TwinDetail
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
)
from twinledger.mirror.reading.view import View

_PARTS_MAX: Final = 32
"""How many properties and series of a transaction are compared, and how many twins."""
_TIMES_MAX: Final = 500


def may_have_any(operations: Sequence[Operation]) -> bool:
    """Returns whether `of_operations` has anything to compare."""
    return bool(stated_times(operations) or _moved_twins(operations))


def of_operations(view: View, operations: Sequence[Operation]) -> tuple[tuple[Finding, ...], int]:
    """Returns the warnings about times and binding rules, and the height that was read."""
    findings: list[Finding | None] = []
    twin_of = cache(partial(details.get, view.briefly().in_public()))
    for part, times_us in islice(stated_times(operations).items(), _PARTS_MAX):
        twin_id, key = part
        earlier_us = []
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID):
            earlier_us = _earlier_times(view, twin_of(twin_id), key, times_us)
        findings.append(time_warning(part, times_us, earlier_us))
    for twin_id in _moved_twins(operations)[:_PARTS_MAX]:
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.BAD_TWIN_ID, Code.BAD_MODEL):
            findings += _changed_rules(view, twin_id, operations)
    return tuple(filter(None, findings)), view.height


def _moved_twins(operations: Sequence[Operation]) -> list[str]:
    """Returns the twins that get another model or another owner."""
    return sorted({e.migrate_twin.twin_id or e.transfer_twin.twin_id for e in operations} - {""})


def _changed_rules(view: View, twin_id: str, operations: Sequence[Operation]) -> Iterator[Finding]:
    twin = view.twin(twin_id)
    before = after = TwinFacts(twin_id, twin.owner, twin.model)
    for move in (moves := moves_of(twin_id, operations)):
        after = TwinFacts(twin_id, move.owner or after.owner, move.model or after.model)
    definition_of = rules.definitions(view)
    old, new = (
        {
            name: definition_of(name).to_message()
            for name in bindings(view.state, twin, own_moves).versions
        }
        for own_moves in ([], moves)
    )
    return ended_and_started(before, after, old, new)


def _earlier_times(view: View, twin: TwinDetail, path: str, times_us: list[int]) -> list[int]:
    for series in twin.series:
        if SERIES + series.name == path:
            inside = [t for t in times_us if series.earliest_us <= t <= series.last.time_us]
            needs = (Need(twin.id, (time_us, time_us + 1)) for time_us in inside[:_TIMES_MAX])
            rows = Rows.logged(view, path, STORED, *needs)
            time_us = rows.table.c.time_us
            query = rows.of(twin.id, time_us).where(time_us.in_(inside[:_TIMES_MAX]))
            return [time_us for (time_us,) in view.rows(query.limit(_TIMES_MAX))] if inside else []
    return replaced_times(path, ((value.key, value.time_us) for value in twin.properties))

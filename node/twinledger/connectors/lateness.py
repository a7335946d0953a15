"""Keeps a property's newest value, whatever the order in which its readings arrive (protocol 2).

The ledger rejects a whole transaction for one late value. So a twin's readings are sent in the
order of their times, and those that are older than its stored values are not sent at all.
"""

from collections.abc import Mapping, Sequence

from twinledger.client import Ledger, Section, Twin
from twinledger.client.plans.times import replaced_times
from twinledger.connectors.readings import Kind, Row


async def keeps_newer(ledger: Ledger, rows: Sequence[Row]) -> bool:
    """Returns whether some rows are properties, and the ledger can refuse late values."""
    if all(row.kind != Kind.PROPERTY for row in rows):
        return False
    return (await ledger.consortium()).protocol_in_force > 1


def in_order_of_time(rows: Sequence[Row]) -> list[Row]:
    """Sorts the properties of each twin by time. All other rows keep their positions."""
    by_twin: dict[str, list[Row]] = {}
    for row in sorted(rows, key=lambda row: row.time_us):
        if row.kind == Kind.PROPERTY:
            by_twin.setdefault(row.twin, []).append(row)
    ordered = {twin_id: iter(own) for twin_id, own in by_twin.items()}
    return [next(ordered[row.twin]) if row.kind == Kind.PROPERTY else row for row in rows]


def late_rows(rows: Sequence[Row], twins: Mapping[str, Twin]) -> list[Row]:
    """Returns the properties that would replace a value of these twins that was observed later."""
    stored_us: dict[tuple[str, str], int] = {}
    late = []
    for row in rows:
        if row.kind == Kind.PROPERTY and row.twin in twins:
            if (key := (row.twin, row.name)) not in stored_us:
                stored_us[key] = _replaced_time_us(twins[row.twin], row.name)
            if row.time_us < stored_us[key]:
                late.append(row)
    return late


def _replaced_time_us(twin: Twin, path: str) -> int:
    stored = (
        (each.path, each.origin.credible_time_us)
        for each in twin.properties
        if each.section is Section.REPORTED
    )
    return max(replaced_times(path, stored), default=0)

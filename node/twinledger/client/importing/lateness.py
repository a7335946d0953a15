"""Keeps an import from replacing a value that was written after its comparison (protocol 2)."""

from collections.abc import Mapping

from twinledger.client.importing.comparison import Write
from twinledger.client.operations import Operation
from twinledger.client.records.twins import ChangedProperty, Twin

LATE = "the property got a newer value during the import, which stays"


def date_update(operation: Operation, twin: Twin, compared_at_us: int) -> None:
    """Dates an update at the comparison, but not before a value that the comparison saw."""
    update, times_us = operation.update_twin, _times_us(twin)
    changes = map(ChangedProperty.from_message, update.changes)
    seen_us = (times_us.get((each.section, each.path), 0) for each in changes)
    update.observed_at_us, update.unless_late = max(compared_at_us, *seen_us), True


def without_late(write: Write, twin: Twin) -> tuple[Write | None, list[str]]:
    """Returns what is left of an update, given its twin of now, and the paths that are late."""
    operation, times_us = write.message(), _times_us(twin)
    update, late = operation.update_twin, []
    for index in reversed(range(len(update.changes))):
        change = ChangedProperty.from_message(update.changes[index])
        if times_us.get((change.section, change.path), 0) > update.observed_at_us:
            late.append(str(change.path))
            del update.changes[index]
    if not update.changes:
        return None, late
    number = max(write.number - len(late), 0)
    return write._replace(operation=operation.SerializeToString(), number=number), late


def _times_us(twin: Twin) -> Mapping[tuple[str, str], int]:
    return {(each.section, each.path): each.origin.credible_time_us for each in twin.properties}

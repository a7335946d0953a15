"""Keeps a property's newest value, whatever the order in which its values arrive (protocol 2).

The ledger rejects a whole transaction for one late value in an update with `unless_late`. The
twin's stored times decide which values are then left out, not a node's text about the rejection.
"""

from copy import deepcopy

from twinledger.client.delivery.loads import Change
from twinledger.client.operations import Operation
from twinledger.client.plans.times import replaced_times
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.names import Section
from twinledger.v1.operation_pb2 import SECTION_DESIRED, PropertyChange


class StoredTimes:
    """When the values of a twin were observed."""

    def __init__(self, twin: Twin) -> None:
        self._by_name: dict[tuple[bool, str], dict[str, int]] = {}
        for prop in twin.properties:
            name = prop.section is Section.DESIRED, prop.path.partition("/")[0]
            self._by_name.setdefault(name, {})[prop.path] = prop.origin.credible_time_us

    def replaced_us(self, change: PropertyChange) -> int:
        """Returns the latest time of the values that a change replaces; 0 if there are none."""
        path = change.path
        stored = self._by_name.get((change.section == SECTION_DESIRED, path.partition("/")[0]), {})
        return stored.get(path) or max(replaced_times(path, stored.items()), default=0)

    def without_late(self, change: Change) -> tuple[Change | None, list[str]]:
        """Returns what is left of an update of this twin, and the paths that are late."""
        update = change.operations[-1].update_twin
        late = [
            change for change in update.changes if self.replaced_us(change) > update.observed_at_us
        ]
        paths = [change.path for change in late]
        if not late or len(late) == len(update.changes):
            return None if late else change, paths
        rest = deepcopy(change.operations)
        for property_change in late:
            rest[-1].update_twin.changes.remove(property_change)
        return change._replace(operations=rest, late_count=change.late_count + len(late)), paths


def dated_twin(change: Change) -> str:
    """Returns the twin that a change updates unless it is late; nothing for any other change."""
    update = change.operations[-1].update_twin
    return update.twin_id if update.unless_late else ""


def date_update(operation: Operation, twin: Twin, read_at_us: int) -> None:
    """Dates an update at the reading of its twin, but not before a value that was read."""
    update = operation.update_twin
    seen_us = map(StoredTimes(twin).replaced_us, update.changes)
    update.observed_at_us = max([read_at_us, *seen_us])
    update.unless_late = True

"""The condition of the twins that an approval hands over or sells: values, open alarms and parts.

The state lists no alarms, so they are sought in each twin's history, from its newest update back.
That search is bounded, and the answer says where it stopped.
"""

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import islice
from typing import Final

from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.state import StateView
from twinledger.core.proofs.building.sources import UpdateLocation
from twinledger.core.queries.condition_rights import condition_rights
from twinledger.core.queries.handing_over import CONTAINS, Move, moves_in
from twinledger.core.twins import custody, tallies
from twinledger.core.twins.access_rules import EVENTS
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.private.contracts import series_read_by
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.rules.definitions import ActionKind, Definition
from twinledger.core.twins.rules.records import VersionRecord, version_key
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.core.twins.state_keys import relationship_key
from twinledger.core.twins.state_kinds import PROPERTY, SERIES, leaf_records
from twinledger.core.twins.visibility import Visibility
from twinledger.server.services.rendering import twin_message
from twinledger.server.services.updates import stored_updates
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.twin_service_pb2 import Twin, TwinUpdate

SEARCH_SECONDS_MAX = 3.0
"""The CPU time for the histories of all twins of one approval."""
_UPDATES_AT_ONCE: Final = 500
_TWINS_WITH_VALUES_MAX: Final = 20
_VALUES_MAX: Final = 100
_VALUE_BYTES_MAX: Final = 1_024
_NAMES_MAX: Final = 20
"""The alarms' names, and the parts that stay, which are listed for one twin."""
_ALARM_KINDS: Final = (EventKind.EVENT_RAISED, EventKind.ALARM_CLOSED)
_SAMPLE_KINDS: Final = (EventKind.SAMPLES_RECORDED, EventKind.SAMPLES_CORRECTED)


def conditions(
    visibility: Visibility[ChainReader], approval: ApprovalRecord
) -> Iterator[pb.TwinCondition]:
    """Yields the condition of each twin that the caller receives, or may read all of."""
    state = visibility.state
    moves = moves_in(approval.messages())
    history = _History(state)
    deadline = time.thread_time() + SEARCH_SECONDS_MAX
    for position, move in enumerate(moves):
        twin = find_twin(state, move.twin_id)
        if twin is None or (viewer := condition_rights(visibility, approval, twin, move)) is None:
            continue
        condition = pb.TwinCondition(twin_id=twin.twin_id)
        if not move.container and position < _TWINS_WITH_VALUES_MAX and viewer.shows(twin):
            condition.values.CopyFrom(_values(state, viewer, twin))
        alarms = _Alarms.of(state, twin)
        now = time.thread_time()
        history.search(alarms, twin, (deadline - now) / (len(moves) - position))
        _add_alarms(condition, alarms, viewer)
        if move.is_sale:
            holder = custody.custodian_of(state, twin)
            if move.keeps_custody or holder not in (twin.owner, move.receiver):
                condition.stays_with = holder
        else:
            condition.parts_left.extend(islice(_parts_left(state, viewer, move, moves), _NAMES_MAX))
        yield condition


def _values(state: ChainReader, viewer: Visibility[StateView], twin: TwinRecord) -> Twin:
    """Returns the first small values. A private series' last public sample is not its latest."""
    twin_id = twin.twin_id
    leaves = [*islice(leaf_records(state.scan, twin_id, [SERIES, PROPERTY]), _VALUES_MAX + 1)]
    kept = [
        (key, raw)
        for key, raw in leaves[:_VALUES_MAX]
        if len(raw) <= _VALUE_BYTES_MAX
        and viewer.reads_leaf(twin_id, key)
        and not (
            key.startswith(SERIES.prefix)
            and tallies.is_private_series(state, twin_id, key.removeprefix(SERIES.prefix).decode())
        )
    ]
    message = twin_message(twin, kept)
    message.partial = len(kept) < len(leaves)
    return message


def _parts_left(
    state: ChainReader, viewer: Visibility[StateView], move: Move, moves: Sequence[Move]
) -> Iterator[str]:
    going = {twin_move.twin_id for twin_move in moves}
    for name in sorted(
        {CONTAINS, *(twin_move.relationship for twin_move in moves if twin_move.relationship)}
    ):
        prefix = relationship_key(move.twin_id, name, TwinId(""))
        for key, _ in state.scan(prefix):
            part = key.removeprefix(prefix).decode()
            if part not in going and viewer.relates(move.twin_id, name, part):
                yield part


def _raising_rules(state: ChainReader, twin: TwinRecord) -> list[Definition]:
    versions = (state.get(version_key(rule)) or b"" for rule in binding_rules(state, twin))
    rules = (VersionRecord.decode(raw).definition for raw in versions)
    return [
        rule for rule in rules if any(action.kind is ActionKind.RAISE for action in rule.actions)
    ]


def _is_beyond_ledger(rule: Definition) -> bool:
    """Returns whether the ledger can miss a rule's alarm, in whatever order its samples come."""
    return (rule.second is not None and rule.second.in_total) or len(series_read_by(rule)) > 1


@dataclass(slots=True)
class _Alarms:
    """The open alarms in a twin's newest updates.

    Attributes:
        may_lack_some: Whether a mirror can have alarms that the ledger has missed.
        timed: For each series over which a rule measures a duration, the earliest time in the
            updates so far. The ledger misjudges a duration if samples come late.
    """

    may_lack_some: bool
    timed: dict[str, int]
    by_name: dict[str, pb.OpenAlarm] = field(default_factory=dict)
    closed_through: dict[str, int] = field(default_factory=dict)
    unchecked_before_us: int = 0

    @staticmethod
    def of(state: ChainReader, twin: TwinRecord) -> "_Alarms":
        """Returns a twin's alarms as the search starts. A private alarm outlasts its rule."""
        rules = _raising_rules(state, twin)
        is_private = tallies.private_bytes(state, twin.twin_id) > 0
        timed = (series_read_by(rule) for rule in rules if rule.second and rule.second.duration_us)
        series = {name: CALENDAR_END_US for series_names in timed for name in series_names}
        return _Alarms(is_private or any(map(_is_beyond_ledger, rules)), series)

    @property
    def kinds(self) -> tuple[EventKind, ...]:
        """The events whose operations are still worth decoding."""
        if self.timed and not self.may_lack_some:
            return _ALARM_KINDS + _SAMPLE_KINDS
        return _ALARM_KINDS

    def add_samples(self, operation: Operation) -> None:
        """Takes a recording or a correction that is older than all so far."""
        self.may_lack_some |= operation.correct_samples.series in self.timed
        for batch in reversed(operation.record.batches):
            if batch.series in self.timed:
                self.may_lack_some |= batch.times_us[-1] >= self.timed[batch.series]
                # A null ends the ledger's run, but not a mirror's episode.
                self.may_lack_some |= any(value.HasField("null_value") for value in batch.values)
                self.timed[batch.series] = min(self.timed[batch.series], batch.times_us[0])

    def add(self, update: TwinUpdate) -> None:
        """Takes an update that is older than all so far."""
        closing, event = update.operation.close_alarm, update.operation.raise_event
        if not (closing.name or event.name):
            self.add_samples(update.operation)
        elif closing.name:
            through = self.closed_through.get(closing.name, 0)
            self.closed_through[closing.name] = max(through, closing.through_version)
        elif update.version > self.closed_through.get(event.name, 0):
            origin = update.origin
            is_dated = origin.HasField("observed_at_us")
            time_us = origin.observed_at_us if is_dated else origin.block_time_us
            newest = pb.OpenAlarm(name=event.name, first_us=time_us, height=origin.cursor.height)
            if event.HasField("value") and event.value.ByteSize() <= _VALUE_BYTES_MAX:
                newest.value.CopyFrom(event.value)
            alarm = self.by_name.setdefault(event.name, newest)
            alarm.count, alarm.first_us = alarm.count + 1, min(alarm.first_us, time_us)


def _add_alarms(
    condition: pb.TwinCondition, alarms: _Alarms, viewer: Visibility[StateView]
) -> None:
    all_alarms = [*alarms.by_name.values()]
    twin_id = TwinId(condition.twin_id)
    readable = [alarm for alarm in all_alarms if viewer.reads(twin_id, f"{EVENTS}/{alarm.name}")]
    condition.alarms.extend(sorted(readable[:_NAMES_MAX], key=lambda alarm: alarm.name))
    condition.has_hidden_alarms = len(condition.alarms) < len(all_alarms)
    condition.alarm_height = max((alarm.height for alarm in all_alarms), default=0)
    condition.unchecked_before_us = alarms.unchecked_before_us
    condition.has_mirror_alarms = alarms.may_lack_some


class _History:
    """Reads alarms from blocks. The parts of a pallet often share them."""

    def __init__(self, state: ChainReader) -> None:
        self._state = state
        self._receipts = lru_cache(64)(state.receipts)
        self._block = lru_cache(4)(state.block)

    def search(self, alarms: _Alarms, twin: TwinRecord, seconds: float) -> None:
        """Reads a twin's updates for so much CPU time, and its samples for half of that."""
        height = self._state.applied_height or 0
        last = twin.version
        began = time.thread_time()
        with suppress_codes(Code.PRUNED):
            for location in self._newest_first(twin):
                spent = time.thread_time() - began
                if location.version != last or (last < twin.version and spent > seconds):
                    break
                alarms.may_lack_some |= bool(alarms.timed) and spent > seconds / 2
                self._add(alarms, twin, location)
                height = location.height
                last = last - 1
        if last:
            alarms.unchecked_before_us = self._state.header(height).time_us

    def _newest_first(self, twin: TwinRecord) -> Iterator[UpdateLocation]:
        for last in range(twin.version, 0, -_UPDATES_AT_ONCE):
            after = max(last - _UPDATES_AT_ONCE, 0)
            page = self._state.updates(twin.twin_id, after, last - after)
            yield from reversed([location for location in page if location.version <= last])
            if not page or page[0].version > after + 1:
                return

    def _add(self, alarms: _Alarms, twin: TwinRecord, location: UpdateLocation) -> None:
        index, kinds = location.transaction_index, alarms.kinds
        receipt = self._receipts(location.height)[index]
        if not any(kind.encode() in receipt for kind in kinds):  # decoding is slow
            return
        if Receipt.decode(receipt).events[location.operation_index].kind in kinds:
            for update in stored_updates(self._block(location.height), {index}):
                if (update.twin_id, update.version) == (twin.twin_id, location.version):
                    alarms.add(update)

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

from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.names import TwinId
from twinledger.ledger.receipt import UNKNOWN_DURATION, EventKind, Receipt
from twinledger.ledger.state import StateView
from twinledger.node.services.rendering import twin_message
from twinledger.node.services.updates import stored_updates
from twinledger.proofs.building.sources import UpdateLocation
from twinledger.queries.condition_rights import condition_rights
from twinledger.queries.handing_over import CONTAINS, Move, moves_in
from twinledger.storage.chain.reader import ChainReader
from twinledger.twins import custody, tallies
from twinledger.twins.access_rules import EVENTS
from twinledger.twins.approvals import ApprovalRecord
from twinledger.twins.private.contracts import series_read_by
from twinledger.twins.reading import find_twin
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.binding import binding_rules
from twinledger.twins.rules.definitions import ActionKind
from twinledger.twins.rules.records import VersionRecord, version_key
from twinledger.twins.state_keys import relationship_key
from twinledger.twins.state_kinds import PROPERTY, SERIES, leaf_records
from twinledger.twins.visibility import Visibility
from twinledger.v1 import consortium_service_pb2 as pb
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


def conditions(
    visibility: Visibility[ChainReader], approval: ApprovalRecord
) -> Iterator[pb.TwinCondition]:
    """Yields the condition of each twin that the caller receives, or may read all of."""
    state, moves = visibility.state, moves_in(approval.messages())
    history, deadline = _History(state), time.thread_time() + SEARCH_SECONDS_MAX
    for position, move in enumerate(moves):
        twin = find_twin(state, move.twin_id)
        if twin is None or (viewer := condition_rights(visibility, approval, twin, move)) is None:
            continue
        condition = pb.TwinCondition(twin_id=twin.twin_id)
        if not move.container and position < _TWINS_WITH_VALUES_MAX and viewer.shows(twin):
            condition.twin.CopyFrom(_values(state, viewer, twin))
        now = time.thread_time()
        alarms = history.open_alarms(twin, now + (deadline - now) / (len(moves) - position))
        _add_alarms(condition, alarms, viewer)
        condition.has_mirror_alarms = alarms.has_unjudged or _has_mirror_rule(state, twin)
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
    going = {each.twin_id for each in moves}
    for name in sorted({CONTAINS, *(each.relationship for each in moves if each.relationship)}):
        prefix = relationship_key(move.twin_id, name, TwinId(""))
        for key, _ in state.scan(prefix):
            part = key.removeprefix(prefix).decode()
            if part not in going and viewer.relates(move.twin_id, name, part):
                yield part


def _has_mirror_rule(state: ChainReader, twin: TwinRecord) -> bool:
    """Returns whether a rule raises alarms that the ledger cannot see, or can see only in part."""
    for version in binding_rules(state, twin):
        rule = VersionRecord.decode(state.get(version_key(version)) or b"").definition
        if any(each.kind is ActionKind.RAISE for each in rule.actions) and (
            (rule.second is not None and rule.second.in_total)
            or any(
                tallies.is_private_series(state, twin.twin_id, it) for it in series_read_by(rule)
            )
        ):
            return True
    return False


@dataclass(slots=True)
class _Alarms:
    """The open alarms in a twin's newest updates.

    Attributes:
        has_unjudged: Whether the ledger could not judge a duration on late or corrected samples.
    """

    by_name: dict[str, pb.OpenAlarm] = field(default_factory=dict)
    closed_through: dict[str, int] = field(default_factory=dict)
    unchecked_before_us: int = 0
    has_unjudged: bool = False

    def add(self, update: TwinUpdate) -> None:
        """Takes an event or a closing that is older than all so far."""
        closing, event = update.operation.close_alarm, update.operation.raise_event
        if closing.name:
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
    every, twin_id = [*alarms.by_name.values()], TwinId(condition.twin_id)
    readable = [each for each in every if viewer.reads(twin_id, f"{EVENTS}/{each.name}")]
    condition.alarms.extend(sorted(readable[:_NAMES_MAX], key=lambda each: each.name))
    condition.has_hidden_alarms = len(condition.alarms) < len(every)
    condition.alarm_height = max((each.height for each in every), default=0)
    condition.unchecked_before_us = alarms.unchecked_before_us


class _History:
    """Reads alarms from blocks. The parts of a pallet often share them."""

    def __init__(self, state: ChainReader) -> None:
        self._state = state
        self._outcomes = lru_cache(64)(state.outcomes)

    def open_alarms(self, twin: TwinRecord, deadline: float) -> _Alarms:
        """Searches a twin's updates until the thread's CPU time reaches a deadline."""
        alarms, height, last = _Alarms(), self._state.applied_height or 0, twin.version
        with suppress_codes(Code.PRUNED):
            for location in self._newest_first(twin):
                if location.version != last or (
                    last < twin.version and time.thread_time() > deadline
                ):
                    break
                self._add(alarms, twin, location)
                height, last = location.height, last - 1
        if last:
            alarms.unchecked_before_us = self._state.header(height).time_us
        return alarms

    def _newest_first(self, twin: TwinRecord) -> Iterator[UpdateLocation]:
        for last in range(twin.version, 0, -_UPDATES_AT_ONCE):
            after = max(last - _UPDATES_AT_ONCE, 0)
            page = self._state.updates(twin.twin_id, after, last - after)
            yield from reversed([each for each in page if each.version <= last])
            if not page or page[0].version > after + 1:
                return

    def _add(self, alarms: _Alarms, twin: TwinRecord, location: UpdateLocation) -> None:
        receipts, refusals = self._outcomes(location.height)
        index = location.transaction_index
        alarms.has_unjudged |= any(
            each.index == index and each.detail.endswith(UNKNOWN_DURATION) for each in refusals
        )
        if not any(kind.encode() in receipts[index] for kind in _ALARM_KINDS):  # decoding is slow
            return
        if Receipt.decode(receipts[index]).events[location.operation_index].kind in _ALARM_KINDS:
            for update in stored_updates(self._state.block(location.height), {index}):
                if (update.twin_id, update.version) == (twin.twin_id, location.version):
                    alarms.add(update)

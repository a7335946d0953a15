"""Keeps the schedule up to date with the database, a few milliseconds at a time.

A twin is checked when its timer ends, when it or a twin that it reads has changed, and in a
*sweep* through its owner's twins. Sweeps build the schedule at the start and after an acceptance.
One every hour finds what changes no twin, such as a grant that has expired.
"""

import time
from dataclasses import dataclass
from typing import Final

from sqlalchemy import Connection, bindparam, case, select

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US, SECOND_US
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins import tallies
from twinledger.core.twins.fleets import fleet_key
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import Database, planning_once
from twinledger.mirror.triggers.fair_queue import FairQueue, Lane
from twinledger.mirror.triggers.outlook import Outlooks, find_definition, may_report, needs_triggers
from twinledger.mirror.triggers.schedule import BATCH_MAX, ENTRIES_MAX, INTERVAL_US, Entry, Schedule
from twinledger.mirror.triggers.state import RuleState

SWEEP_US: Final = HOUR_US
_CROWDED_SWEEP_US: Final = MINUTE_US
_LAG_US_MAX: Final = 5 * SECOND_US
_SLICE_S: Final = 0.03
_SWEEP_PAGE: Final = 200
_UPDATES_PAGE: Final = 10_000

_mirror, _blocks, _twins = schema.mirror.c, schema.blocks.c, schema.twins.c
_updates, _versions, _accepted = schema.updates.c, schema.rule_versions.c, schema.rule_acceptances.c
_AFTER: Final = bindparam("after", type_=_blocks.height.type)
_earlier = schema.blocks.alias("earlier").c
_POSITION: Final = select(
    *(_mirror.height, _mirror.history_from, _blocks.time_us, _blocks.hash),
    select(_earlier.hash).where(_earlier.height == _AFTER).scalar_subquery().label("earlier_hash"),
).where(_blocks.height == _mirror.height)
_NEW_VERSIONS: Final = select(_versions.rule, _versions.version).where(
    _versions.height > _AFTER,
    _versions.rule == schema.twin_rules.c.rule,
    _versions.version > schema.twin_rules.c.withdrawn,
)
_NEW_ACCEPTANCES: Final = select(_accepted.rule, _accepted.version, _accepted.member).where(
    _accepted.height > _AFTER
)
_PAGE_END: Final = (
    select(_updates.height)
    .where(_updates.height > _AFTER)
    .order_by(_updates.height)
    .offset(_UPDATES_PAGE)
    .limit(1)
)
_OWNER: Final = select(_twins.owner).where(_twins.twin_id == _updates.twin_id).scalar_subquery()
_UPDATES: Final = select(
    _updates.twin_id, case((_updates.kind != EventKind.SAMPLES_RECORDED.value, _OWNER))
).where(_updates.height > _AFTER, _updates.height <= bindparam("until"))
"""Each update's twin; and its owner, unless it only recorded samples."""


@dataclass(slots=True, eq=False)
class _Sweep:
    """A pass through an owner's twins, or those of one model, in the order of their ids."""

    owner: str
    model: str | None
    after: str = ""
    runs_again: bool = False


class Finder:
    """Finds what is due. One thread at a time may use it and its schedule.

    Attributes:
        schedule: All that it knows.
        height: The height of its last step; -1 before the first.
        is_needed: Whether the ledger has a rule that can be due.
        checks: How many twins it has checked.
        damage: The error of the last twin that it could not check, until the next hourly sweep.
    """

    def __init__(self, database: Database, member: str, entries_max: int = ENTRIES_MAX) -> None:
        """`member` runs this mirror."""
        self._database = database
        self._member = member
        self._entries_max = entries_max
        self.checks = self._sent_us = 0
        self._forget()

    def _forget(self) -> None:
        self.schedule = Schedule(self._member, self._entries_max)
        self.height = self._updates_height = -1
        self.is_needed = self._has_private = False
        self.damage: LedgerError | None = None
        self._hash: str | None = None
        self._queue: FairQueue[str | _Sweep] = FairQueue()
        self._sweeps: dict[tuple[str, str | None], _Sweep] = {}
        self._sweep_us = self._crowded_sweep_us = self._protocol = 0
        self._fleets: list[bytes | None] = []

    @property
    def unchecked(self) -> int:
        """The checks that wait. A sweep counts with its next page only."""
        return len(self._queue)

    @property
    def has_work(self) -> bool:
        """Whether the next step has something to check, without a new block or a timer."""
        return bool(self._queue) or self._updates_height < self.height

    @property
    def wake_us(self) -> int | None:
        """The time at which it needs a step, even without a new block."""
        if not self.is_needed:
            return None
        sweep_us = self._crowded_sweep_us if self.schedule.crowded else self._sweep_us
        return min(self.schedule.wake_us or sweep_us, sweep_us)

    def step(self, clock_us: int, node_time_us: int | None = 0) -> list[Entry]:
        """Checks twins for a moment, and returns a batch that is due in the newest state.

        Args:
            clock_us: The time that a block would get now.
            node_time_us: The time of the node's newest block; None while nothing can be sent.

        Raises:
            LedgerError: the database cannot be read. The next step goes on where this one ended.
        """
        with self._database.reading(None) as connection:
            position = connection.execute(_POSITION, {"after": self.height}).first()
            if position is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
            has_gap = position.history_from > self._updates_height + 1
            if has_gap or position.earlier_hash != self._hash:  # as after a recovery
                self._forget()
            # In an old state, every sensor would seem to have fallen silent by now.
            is_behind = (node_time_us or 0) > position.time_us + _LAG_US_MAX
            now_us = max(0 if is_behind else clock_us, position.time_us)
            state = RuleState(connection)
            self._follow(connection, state, position.height, now_us)
            self.height, self._hash = position.height, position.hash
            if not self.is_needed:
                self._updates_height = self.height
                return []
            self._take_updates(connection)
            for entry in self.schedule.woken(self.height, now_us):
                self._queue.add(Lane(entry.outlook.owner, entry.outlook.rule), entry.twin_id)
            if not self._queue and not self.schedule.has_ready:
                return []
            # Others have probably sent what it finds. But if all mirrors lag, somebody must.
            is_held = node_time_us is None or (is_behind and clock_us < self._sent_us + INTERVAL_US)
            with planning_once(connection):
                batch = self._check_some(connection, state, now_us, may_send=not is_held)
            self._sent_us = clock_us if batch else self._sent_us
            return batch

    # What must be checked.

    def _follow(self, connection: Connection, state: RuleState, height: int, now_us: int) -> None:
        """Begins the sweeps that new rules, new rights or the time call for."""
        is_time = self.is_needed and now_us >= self._sweep_us
        if is_time and not self._has_rules(connection, state, -1):
            self._forget()
            return
        if height != self.height and not self.is_needed:
            protocol = load_protocol(state).at(height + 1)
            after = self.height
            if (
                Feature.PRIVATE_SERIES.is_in(protocol)
                and not self._has_private
                and tallies.has_private(state)
            ):
                self._has_private, after = True, -1  # now older rules can be due too
            is_time = Feature.TRIGGERS.is_in(protocol) and self._has_rules(connection, state, after)
            self._updates_height = height if is_time else self._updates_height
        elif height != self.height and not self._has_private and tallies.has_private(state):
            self._has_private = is_time = True
        is_time = (self._begins_to_know_old_data(state, height) and self.is_needed) or is_time
        if is_time or (height != self.height and self.is_needed):
            self._take_rules(connection, state)
        if is_time:
            self.is_needed = True
            self.damage = None
            self._sweep_us = now_us + SWEEP_US
            for owner in self.schedule.members:
                self._sweep(owner, None)
        if now_us >= self._crowded_sweep_us:
            self._crowded_sweep_us = now_us + _CROWDED_SWEEP_US
            while self.schedule.crowded:
                self._sweep(self.schedule.crowded.pop(), None)

    def _begins_to_know_old_data(self, state: RuleState, height: int) -> bool:
        """Returns True once. Old samples are no sign of life then, so silences are due earlier."""
        if height == self.height or Feature.OLD_DATA.is_in(self._protocol):
            return False
        self._protocol = load_protocol(state).at(height + 1)
        return Feature.OLD_DATA.is_in(self._protocol)

    def _has_rules(self, connection: Connection, state: RuleState, after: int) -> bool:
        versions = connection.execute(_NEW_VERSIONS, {"after": after}).all()
        definitions = (find_definition(state, *version) for version in versions)
        return any(
            definition and (needs_triggers(definition) or may_report(definition, state))
            for definition in definitions
        )

    def _take_rules(self, connection: Connection, state: RuleState) -> None:
        members = self.schedule.members = [member.name for member in load_consortium(state).members]
        if (fleets := [state.get(fleet_key(member)) for member in members]) != self._fleets:
            self._fleets = fleets
            self._queue_changed(self.schedule.pop_readers())
        if not self.is_needed:  # the first sweep covers them all
            return
        for rule, version, owner in connection.execute(_NEW_ACCEPTANCES, {"after": self.height}):
            definition = find_definition(state, rule, version)
            if definition and (needs_triggers(definition) or may_report(definition, state)):
                sort, _, subject = definition.scope.partition("/")
                if sort == "twin":
                    self._queue_twin(owner, subject)
                else:
                    self._sweep(owner, subject if sort == "model" else None)

    def _take_updates(self, connection: Connection) -> None:
        after, schedule = self._updates_height, self.schedule
        if after == self.height:
            return
        until = connection.scalar(_PAGE_END, {"after": after}) or self.height
        for twin_id, owner in connection.execute(_UPDATES, {"after": after, "until": until}).all():
            if owner is not None:
                self._queue_twin(owner, twin_id)
            elif entry := schedule.heeding_samples(twin_id):
                self._queue_twin(entry.outlook.owner, twin_id)
            self._queue_changed(schedule.pop_readers(twin_id))
        self._updates_height = until

    def _queue_changed(self, entries: list[Entry]) -> None:
        for entry in entries:
            self._queue_twin(entry.outlook.owner, entry.twin_id)

    def _queue_twin(self, owner: str, twin_id: str) -> None:
        if len(self._queue) < self._entries_max:
            self._queue.add(Lane(owner, "changed"), twin_id)
        else:
            self._sweep(owner, None)

    def _sweep(self, owner: str, model: str | None) -> None:
        if (running := self._sweeps.get((owner, model))) is not None:
            running.runs_again = running.runs_again or running.after != ""
        else:
            sweep = self._sweeps[owner, model] = _Sweep(owner, model)
            self._queue.add(Lane(owner, sweep), sweep)

    def _continue(self, connection: Connection, lane: Lane, sweep: _Sweep) -> None:
        """Queues a sweep's next page, and the sweep itself behind it."""
        query = select(_twins.twin_id).where(_twins.owner == sweep.owner)
        if sweep.model is not None:
            query = query.where(_twins.model == sweep.model)
        query = query.where(_twins.twin_id > sweep.after).order_by(_twins.twin_id)
        twin_ids = connection.scalars(query.limit(_SWEEP_PAGE)).all()
        self._queue.remove(lane, sweep)
        for twin_id in twin_ids:
            self._queue.add(lane, twin_id)
        if len(twin_ids) == _SWEEP_PAGE:
            sweep.after = twin_ids[-1]
        elif sweep.runs_again:
            sweep.after, sweep.runs_again = "", False
        else:
            del self._sweeps[sweep.owner, sweep.model]
            return
        self._queue.add(lane, sweep)

    # Checking.

    def _check_some(
        self, connection: Connection, state: RuleState, now_us: int, *, may_send: bool
    ) -> list[Entry]:
        agreed = load_consortium(state)
        outlooks = Outlooks(state, agreed, self.height, now_us)
        until_s = time.monotonic() + _SLICE_S
        while turn := self._queue.next_turn():
            lane = turn[0]
            item = next(iter(turn[1]))
            started_s = time.monotonic()
            if isinstance(item, _Sweep):
                self._continue(connection, lane, item)
            else:
                self._check(outlooks, item, now_us)
                self._queue.remove(lane, item)
            self._queue.charge(lane.owner, time.monotonic() - started_s)
            if time.monotonic() > until_s:
                break
        if not may_send:
            return []
        batch = []
        until_s = time.monotonic() + 3 * _SLICE_S
        for entry in self.schedule.next_batch(min(BATCH_MAX, agreed.limits.max_operations), now_us):
            if entry.height != self.height:
                self._check(outlooks, entry.twin_id, now_us)
            if entry.lane is not None:
                batch.append(entry)
            if time.monotonic() > until_s:
                break
        return batch

    def _check(self, outlooks: Outlooks, twin_id: str, now_us: int) -> None:
        self.checks += 1
        try:
            of_twin = outlooks.of_twin(twin_id)
        except LedgerError as error:
            if error.code is not Code.DATA_DAMAGED:
                raise
            of_twin, self.damage = [], LedgerError(error.code, f"{twin_id}: {error.detail}")
        self.schedule.put(twin_id, of_twin, self.height, now_us)

"""Finds the values that a rule of the second edition read when it fired.

A receipt names no sample, and one transaction may have many firings. An effect states the time of
its cause, so the transaction's moments are gone through again up to that time. A firing without an
effect is found by its position among the others, if that is certain.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from sqlalchemy import select

from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.ledger.names import TwinId
from twinledger.ledger.receipt import EventKind
from twinledger.mirror.database import schema
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_below,
    keys_holding,
    read_path,
    time_of_change,
    value_at,
)
from twinledger.mirror.reading.view import View
from twinledger.twins.change import Detail
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules.deciding import Budget, Read
from twinledger.twins.rules.definitions import Definition, RuleKind, Second
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.expressions import BEFORE, HAD, RELATED, related_path
from twinledger.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.twins.rules.progress import Watch
from twinledger.twins.rules.watching import Watcher
from twinledger.v1 import twin_service_pb2 as pb

_WORK_MAX: Final = 1_000_000
"""The work of all firings of one query. The ledger allows a transaction a fifth by default."""
_READING_WORK: Final = 4
_TARGETS_MAX: Final = 100
_UPDATES: Final = schema.updates.c
_CHANGES: Final = schema.changes.c


class Reading(NamedTuple):
    """The time of a firing's cause, and the previous and the present value of each path then."""

    time_us: int
    values: dict[str, tuple[object, object]]


class _NotKnown(Exception):  # noqa: N818 - it ends a replay, and is no error
    """A value is too large, or only a pruned block has it."""


def listed_paths(definition: Definition, second: Second) -> list[str]:
    """Returns the own and the related paths that a condition or a derived value depends on."""
    paths = (*definition.expression.paths, *second.silent)
    return sorted({each.removeprefix(BEFORE) for each in paths})


@dataclass(frozen=True, slots=True)
class Scene:
    """One transaction, as the rules of one twin saw it.

    Attributes:
        position: The transaction's height and index.
        updates: Its updates of all twins that came before the rule read them.
    """

    view: View
    twin_id: str
    position: tuple[int, int]
    block_time_us: int
    updates: Sequence[pb.TwinUpdate]

    def version(self, twin_id: str, *, is_past: bool) -> int:
        """Returns a twin's version before the transaction, or when the rule read it."""
        if own := [each.version for each in self.updates if each.twin_id == twin_id]:
            return own[0] - 1 if is_past else own[-1]
        key = ("version before", twin_id, self.position)
        return self.view.once(key, lambda: _version_before(self.view, twin_id, self.position))

    def value(self, twin_id: str, key: str, *, is_past: bool) -> PastValue:
        """Returns a property or a series' latest sample. Like all that is hidden, it may miss."""
        view, version = self.view, self.version(twin_id, is_past=is_past)
        if not view.visibility.reads(TwinId(twin_id), key):
            return PastValue(MISSING)
        arguments = (twin_id, key, version, self.block_time_us)
        return view.once(("value at", *arguments), lambda: value_at(view, *arguments))

    def reader(self, *, is_past: bool) -> Read:
        """Returns the twin before or after the transaction."""
        values: dict[str, object] = {}

        def read(path: str) -> object:
            if path not in values:
                values[path] = self._read(path, is_past=is_past)
            if values[path] is UNKNOWN:
                raise _NotKnown
            return values[path]

        return read

    def _read(self, path: str, *, is_past: bool) -> object:
        twin_id = self.twin_id
        if path.startswith(RELATED):
            name, path = related_path(path)
            targets = self._targets(name, self.version(twin_id, is_past=is_past))
            if targets is None or len(targets) != 1:
                return MISSING if targets == [] else UNKNOWN
            (twin_id,) = targets
        return read_path(path, lambda key: self.value(twin_id, key, is_past=is_past).value)

    def _targets(self, name: str, version: int) -> list[str] | None:
        keys = keys_below(self.view, self.twin_id, RELATIONSHIP_PREFIX + name, _TARGETS_MAX)
        last = select(_CHANGES.removed).filter_by(twin_id=self.twin_id)
        last = last.where(_CHANGES.version <= version).order_by(_CHANGES.version.desc()).limit(1)
        held = [key for key in keys if self.view.scalar(last.filter_by(key=key)) is False]
        return None if len(keys) == _TARGETS_MAX else [key.rpartition("/")[2] for key in held]

    def arrivals(self) -> dict[str, Arrivals]:
        """Returns the twin's new samples by series, as execution sorts them."""
        batches = defaultdict[str, list[Detail]](list)
        for update in self.updates:
            if update.twin_id == self.twin_id:
                for detail in _samples_of(update):
                    batches[detail.name].append(detail)
        return {
            key: Arrivals(each, *(self._latest_us(key, is_past=it) for it in (True, False)))
            for key, each in batches.items()
            if self.view.visibility.reads(TwinId(self.twin_id), key)
        }

    def _latest_us(self, key: str, *, is_past: bool) -> int:
        latest = self.value(self.twin_id, key, is_past=is_past)
        return latest.time_us if latest.version else NO_TIME


def _samples_of(update: pb.TwinUpdate) -> list[Detail]:
    kind = update.operation.WhichOneof("kind")
    if kind not in ("record", "correct_samples"):
        return []
    operation, twin_id = read_operation(update.operation, WIDEST_LIMITS).value, update.twin_id
    if kind == "record":
        return [
            Detail(0, EventKind.SAMPLES_RECORDED, twin_id, it.rule_path, it.times_us, it.values)
            for it in operation.batches
        ]
    kept = [each for each in operation.changes if not each.withdrawn]
    times_us, values = [each.time_us for each in kept], [each.new for each in kept]
    key = SERIES_PREFIX + operation.hour.series
    return [Detail(0, EventKind.SAMPLES_CORRECTED, twin_id, key, times_us, values)]


def _version_before(view: View, twin_id: str, position: tuple[int, int]) -> int:
    """Bisects a twin's updates: a busy one may have had millions since."""
    low, high = 0, view.scalar(select(schema.twins.c.version).filter_by(twin_id=twin_id)) or 0
    query = select(_UPDATES.height, _UPDATES.transaction_index).filter_by(twin_id=twin_id)
    while low < high:
        middle = (low + high + 1) // 2
        known = query.where(_UPDATES.version <= middle).order_by(_UPDATES.version.desc())
        row = view.row(known.limit(1))
        low, high = (middle, high) if row is None or tuple(row) < position else (low, middle - 1)
    return low


def readings(
    scene: Scene, definition: Definition, paths: Sequence[str], times_us: Sequence[int | None]
) -> list[Reading | None]:
    """Returns what each of a rule's firings for one twin in one transaction read, or None.

    Args:
        scene: The transaction and the twin.
        definition: The rule.
        paths: The paths whose values are wanted.
        times_us: For each firing in order, the time that its effects state; None without effects.
    """
    results: list[Reading | None] = [None] * len(times_us)
    if (second := definition.second) is not None:
        budget = scene.view.once(readings, lambda: Budget(_WORK_MAX))
        with suppress(_NotKnown), suppress_codes(Code.RULE_TOO_COSTLY):
            replay = _Replay(scene, second, paths, budget, scene.arrivals())
            if definition.kind is RuleKind.DERIVE:
                results = [replay.at_end(each) for each in times_us]
            elif second.duration_us:
                results = replay.lasted(times_us)
            else:
                results = replay.begun(definition, times_us)
    return results


@dataclass(slots=True)
class _Replay:
    """The moments of one transaction. It is also the `Subject` of a `Watcher` without memory."""

    scene: Scene
    second: Second
    paths: Sequence[str]
    budget: Budget
    arrivals: dict[str, Arrivals]
    fired: list[Reading] = field(default_factory=list)

    def _moments(self) -> Moments:
        present, earlier = (self.scene.reader(is_past=each) for each in (False, True))
        moments = Moments(present, earlier, self.budget)
        moments.add(self.second, self.arrivals)
        return moments

    def _reading(self, time_us: int | None, read: Read) -> Reading:
        def known(path: str) -> object:
            try:
                return read(path)
            except _NotKnown:
                return UNKNOWN

        values = {
            path: (known(path if path.startswith(RELATED) else HAD + path), known(path))
            for path in self.paths
        }
        return Reading(self.scene.block_time_us if time_us is None else time_us, values)

    def at_end(self, time_us: int | None) -> Reading:
        """Returns the twin as the transaction left it."""
        return self._reading(time_us, self._moments().read)

    def lasted(self, times_us: Sequence[int | None]) -> list[Reading | None]:
        """Returns the values that held when a duration had passed: those just before that time."""
        moments, results = self._moments(), dict[int | None, Reading]()
        wanted = sorted({each for each in times_us if each is not None})
        has_samples = self._has_samples() and not self.second.silent
        for begin in (moments.begin_late, moments.begin_fresh) if has_samples else ():
            begin()
            pending = [each for each in reversed(wanted) if each not in results]
            has_moved = False
            while moments.next_us != NO_TIME and pending:
                if moments.next_us < pending[-1]:
                    moments.advance()
                    moments.is_first, has_moved = False, True
                elif (time_us := pending.pop()) and has_moved:
                    results[time_us] = self._reading(time_us, moments.read)
            if has_moved and begin == moments.begin_fresh:  # block time did the rest
                results |= {each: self._reading(each, moments.read) for each in pending}
        unchanged = self.past() or self._moments().read
        return [
            None
            if each is None and has_samples
            else results.get(each) or self._reading(each, unchanged)
            for each in times_us
        ]

    def begun(self, definition: Definition, times_us: Sequence[int | None]) -> list[Reading | None]:
        """Returns the moments at which the condition became true, matched with the firings."""
        # Without a dead time and a memory, it fires at all moments at which the rule can have.
        rule = Definition("", "", RuleKind.WHEN, definition.expression)
        watcher = Watcher(rule, self.second, self, self.scene.block_time_us, self.budget)
        watcher.watch(self._moments())
        if not self.fired and not self._has_samples():  # its condition has failed
            return [self.at_end(each) for each in times_us]
        by_time = defaultdict[int | None, list[Reading]](list)
        for each in reversed(self.fired):
            by_time[each.time_us].append(each)
        is_certain = len(self.fired) == len(times_us) and all(
            time_us in (None, each.time_us)
            for time_us, each in zip(times_us, self.fired, strict=True)
        )
        if is_certain:
            return [*self.fired]
        return [by_time[each].pop() if by_time[each] else None for each in times_us]

    def _has_samples(self) -> bool:
        return not self.arrivals.keys().isdisjoint(keys_holding(self.second.condition_paths))

    def load_watch(self) -> Watch:
        """See `Subject`."""
        return Watch()

    def past(self) -> Read | None:
        """See `Subject`."""
        if self.scene.version(self.scene.twin_id, is_past=True) == 0:
            return None
        return at_rest(self.scene.reader(is_past=True), self.budget)

    def change_us(self) -> int | None:
        """See `Subject`."""
        scene, paths = self.scene, self.second.condition_paths
        first = scene.version(scene.twin_id, is_past=True) + 1

        def value_of(is_past: bool) -> Callable[[str], object]:
            return lambda key: scene.value(scene.twin_id, key, is_past=is_past).value

        values = {
            key: scene.value(scene.twin_id, key, is_past=False) for key in keys_holding(paths)
        }
        written = {key: each.time_us for key, each in values.items() if each.version >= first}
        return time_of_change(paths, value_of(True), value_of(False), written, scene.block_time_us)

    def written_us(self, is_past: bool) -> int:  # noqa: ARG002
        """Returns 0: only a rule with a duration has silences."""
        return 0

    def fire(self, time_us: int, read: Read) -> None:
        """Notes a moment at which the condition became true."""
        self.budget.charge(_READING_WORK * len(self.paths))
        self.fired.append(self._reading(time_us, read))

    def hold_back(self, time_us: int) -> None:
        """Does nothing: there is no dead time here."""

"""One transaction as a rule of one twin saw it, moment by moment."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.ledger.names import TwinId
from twinledger.ledger.receipt import EventKind
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.scanner import Scanner, Unreadable
from twinledger.mirror.episodes.sources import SOURCES_MAX, Source, inputs_of
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX, is_series
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_holding,
    times_of_change,
    value_at,
    version_before,
)
from twinledger.mirror.reading.view import View
from twinledger.twins.change import Detail
from twinledger.twins.operations.registry import read_operation
from twinledger.twins.rules.deciding import Budget, time_of_cause
from twinledger.twins.rules.definitions import Definition
from twinledger.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.twins.rules.expressions import HAD, RELATED, own_paths, related_path
from twinledger.twins.rules.moments import NO_TIME, Arrivals
from twinledger.v1 import twin_service_pb2 as pb

INPUTS_EXPLAINED: Final = 32
"""The inputs of a firing that are shown, so that no rule can make the list slow for all."""
_WORK_MAX: Final = 2_000_000
"""The work of all firings of one query. The ledger allows a transaction a tenth by default."""
_SOURCE_WORK: Final = 200
_NOT_KNOWN: Final = Unreadable(State.UNKNOWN, "it is too large, pruned or hidden")

Values = Mapping[str, tuple[object, object]]
"""The previous and the present value of each path; each may be MISSING or UNKNOWN."""


class Moment(NamedTuple):
    """A rule's inputs at one point, and the outcome of its condition: a `State`, or empty."""

    time_us: int
    state: str
    values: Values

    @property
    def is_true(self) -> bool:
        """Whether the condition is true."""
        return self.state == State.HELD


class Scene:
    """One rule, twin and transaction. Its methods raise RULE_TOO_COSTLY when a query has no work.

    Attributes:
        updates: The transaction's updates of all twins that came before the rule read them.
        settled: Those of its updates that already belong to the past.
    """

    def __init__(
        self,
        view: View,
        rule: Definition,
        twin_id: str,
        position: tuple[int, int, int],
        updates: Sequence[pb.TwinUpdate],
        settled: Sequence[pb.TwinUpdate] = (),
    ) -> None:
        """`position` is the transaction's height and index, and its block's time."""
        self._view, self._twin_id, self.updates, self.settled = view, twin_id, updates, settled
        self._position, self.now_us = position[:2], position[2]
        self.rule, self.paths = rule, Condition(rule).paths
        self._keys = keys_holding(own_paths(rule.expression.paths))
        # Only the expression is judged: the ledger measures silence and time by its own memory.
        self._condition = Condition(Definition("", rule.scope, rule.kind, rule.expression))
        self._condition.reads_now = False
        self.budget = view.once(Scene, lambda: Budget(_WORK_MAX))
        self._states: tuple[dict[str, object], dict[str, object]] | None = None

    def version(self, twin_id: str, *, is_past: bool = False) -> int:
        """Returns a twin's version before the transaction, or when the rule read it."""
        if own := [each.version for each in self.updates if each.twin_id == twin_id]:
            return own[0] - 1 if is_past else own[-1]
        if own := [each.version for each in self.settled if each.twin_id == twin_id]:
            return own[-1]
        load = partial(version_before, self._view, twin_id, *self._position)
        return self._view.once(("version before", twin_id, self._position), load)

    def past(self) -> Moment | None:
        """Returns the twin before the updates; None if it did not exist."""
        exists = self.version(self._twin_id, is_past=True) > 0
        return self._scan(self._both()[0], [(self.now_us, {}, {})])[0] if exists else None

    def end(self, *, is_resting: bool = False) -> Moment:
        """Returns the twin after the updates. At rest, each previous value is the present one."""
        before, after = self._both()
        own = {column: it for column, it in before.items() if " " not in column and not is_resting}
        return self._scan(after, [(self.now_us, own, after)])[0]

    def samples(self, *, are_late: bool) -> list[Moment]:
        """Returns the moments of the late samples or of the others, like `rules.moments`."""
        (before, after), steps = self._both(), defaultdict[tuple[int, int], dict[str, object]](dict)
        first, previous = {**after}, dict[str, object]()
        for key, arrivals in self._arrivals().items():
            own, ties = arrivals.late if are_late else arrivals.fresh, Counter[int]()
            if own.values and key in after and key in self._keys:
                values = [self._as_read(key, it) for it in own.values]
                for time_us, value in zip(own.times_us, values, strict=True):
                    steps[time_us, ties[time_us]][key] = value
                    ties[time_us] += 1
                previous[key] = values[0] if are_late else before[key]
                if not are_late:  # a new series reads as its first sample until then
                    first[key] = values[0] if before[key] is MISSING else before[key]
        changed = {} if are_late else {it: after[it] for it in after.keys() - previous}
        previous |= {it: before[it] for it in changed if " " not in it}
        ordered = []
        for (time_us, _), new in sorted(steps.items()):
            new, changed = changed | new, {}  # noqa: PLW2901
            earlier = {it: previous.pop(it) for it in new if it in previous}
            ordered.append((min(time_us, self.now_us), earlier, new))
        return self._scan(first, ordered)

    @property
    def is_corrected(self) -> bool:
        """Whether a series of the condition was corrected."""
        return any(it.is_corrected for key, it in self._arrivals().items() if key in self._keys)

    def change_us(self) -> int | None:
        """Returns the time of the cause as the ledger finds it; None if no input was written."""
        old, new = (partial(self._value, self._twin_id, is_past=each) for each in (True, False))
        paths = own_paths(self.rule.expression.paths)[:SOURCES_MAX]
        self.budget.charge(_SOURCE_WORK * len(paths))
        recorded = self._arrivals()  # a late sample writes its series too
        written = {
            key: new(key).time_us
            for key in keys_holding(paths)
            if key in recorded or new(key).version != old(key).version
        }
        times_us = times_of_change(
            paths, lambda it: old(it).value, lambda it: new(it).value, written, self.now_us
        )
        return time_of_cause(times_us, self.now_us) if times_us else None

    def alive_us(self) -> int | None:
        """Returns the own time of the latest sample of a silent series, if it got samples."""
        keys = keys_holding(self.rule.second.silent if self.rule.second else ())
        written = (self._latest_us(it, is_past=False) for it in self._arrivals() if it in keys)
        return max(written, default=None)

    def _scan(
        self,
        first: Mapping[str, object],
        steps: Sequence[tuple[int, Mapping[str, object], Mapping[str, object]]],
    ) -> list[Moment]:
        """Each step has its time, previous values that are not the last ones, and new values."""
        moments, now_us = list[Moment](), self.now_us

        def read(path: str) -> object:
            with suppress(EvaluationError):
                return scanner.read(path) if first else UNKNOWN
            return UNKNOWN

        def look(_: Scanner) -> None:
            paths = self.paths[:INPUTS_EXPLAINED]
            values = {p: (read(p if p.startswith(RELATED) else HAD + p), read(p)) for p in paths}
            state = scanner.outcome[0] if first else State.UNKNOWN
            moments.append(Moment(time_us, state, values))

        scanner = Scanner(self._condition, look)
        scanner.values.update(first)
        for time_us, previous, new in steps:  # noqa: B007 - `look` reads it
            scanner.values.update(previous)
            scanner.wake_us = now_us  # every moment has the block's time as `now`
            readings = [(now_us, column, value, 1) for column, value in new.items()]
            scanner.scan(readings, now_us, now_us + 1, now_us, END_US)
            self.budget.charge(scanner.budget.used + 4 * len(self.paths))
        return moments

    def _both(self) -> tuple[dict[str, object], dict[str, object]]:
        """Returns the scanner's columns before and after the updates; none if not known."""
        if self._states is None:
            self._states = {}, {}
            self.budget.charge(_SOURCE_WORK * len(self.paths))
            with suppress(LookupError):
                columns = [*self._columns()]
                self._states = {it[0]: it[1] for it in columns}, {it[0]: it[2] for it in columns}
        return self._states

    def _columns(self) -> Iterator[tuple[str, object, object]]:
        """Raises LookupError if it is not known which keys or twins hold the rule's inputs."""
        view, paths = self._view, tuple(self.paths)
        load = partial(inputs_of, view, self._condition, self._twin_id, paths=paths)
        inputs = view.once((inputs_of, self._twin_id, paths), load)
        if inputs.doubt_us == END_US:
            raise LookupError(inputs.doubt)
        holders = keys_holding(
            related_path(it)[1] if it.startswith(RELATED) else it for it in paths
        )
        targets = {self._twin_id}
        for it in sorted(inputs.sources, key=lambda it: " " in it.column):
            if it.twin_id not in targets:
                continue
            before, after = self._pair(it, is_holder=it.key in holders)
            if it.key not in holders and _NOT_KNOWN in (before, after):
                raise LookupError(it.key)
            if it.key.startswith(RELATIONSHIP_PREFIX) and (before, after) != (MISSING, MISSING):
                targets.add(it.key.rpartition("/")[2])
            yield it.column, before, after
        yield "", MISSING, MISSING  # so that a rule without any column is known too

    def _pair(self, source: Source, *, is_holder: bool) -> list[object]:
        self.budget.charge(_SOURCE_WORK)
        if is_holder and not self._view.visibility.reads(TwinId(source.twin_id), source.key):
            return [_NOT_KNOWN] * 2  # a hidden map may hold the path
        both = [self._value(source.twin_id, source.key, is_past=it) for it in (True, False)]
        if not is_holder:  # of a relationship or a part, it only matters that it exists
            both = [PastValue(True) if it.value is UNKNOWN and it.version else it for it in both]
        return [self._as_read(source.key, it.value) for it in both]

    def _as_read(self, key: str, value: object) -> object:
        """To the ledger, the entries of a null sample are missing. The scanner has them null."""
        if value is None and is_series(key) and any(f"{key}/" in it for it in self.paths):
            return _NOT_KNOWN if key in self.paths else {}
        return _NOT_KNOWN if value is UNKNOWN else value

    def _value(self, twin_id: str, key: str, *, is_past: bool) -> PastValue:
        """Returns a property or a series' latest sample. Like all that is hidden, it may miss."""
        view, version = self._view, self.version(twin_id, is_past=is_past)
        if not view.visibility.reads(TwinId(twin_id), key):
            return PastValue(MISSING)
        arguments = (twin_id, key, version, self.now_us)
        return view.once(("value at", *arguments), lambda: value_at(view, *arguments))

    def _arrivals(self) -> dict[str, Arrivals]:
        """Returns the twin's new samples in the rule's series, as execution sorts them."""
        batches, keys = defaultdict[str, list[Detail]](list), keys_holding(self.paths)
        for update in self.updates:
            for detail in _samples_of(update) if update.twin_id == self._twin_id else ():
                batches[detail.name].append(detail)
        return {
            key: Arrivals(each, *(self._latest_us(key, is_past=it) for it in (True, False)))
            for key, each in batches.items()
            if key in keys and self._view.visibility.reads(TwinId(self._twin_id), key)
        }

    def _latest_us(self, key: str, *, is_past: bool) -> int:
        latest = self._value(self._twin_id, key, is_past=is_past)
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

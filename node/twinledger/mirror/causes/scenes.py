"""One transaction as a rule of one twin saw it, through the ledger's own `Moments`."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.change import Detail
from twinledger.core.twins.operations.registry import read_operation
from twinledger.core.twins.rules.deciding import Budget, Read, as_failure, is_true, time_of_cause
from twinledger.core.twins.rules.definitions import Definition, Edition2Clauses
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import HAD, RELATED, own_paths, path_in_twin
from twinledger.core.twins.rules.moments import NO_TIME, Arrivals, Moments, at_rest
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.scanner import Unreadable, value_in
from twinledger.mirror.episodes.sources import SOURCES_MAX, Source, inputs_of
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, SERIES_PREFIX
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_holding,
    times_of_change,
    value_at,
    version_before,
)
from twinledger.mirror.reading.view import View
from twinledger.v1 import twin_service_pb2 as pb

INPUTS_EXPLAINED: Final = 32
"""The inputs of a firing that are shown, so that no rule can make the list slow for all."""
_WORK_MAX: Final = 2_000_000
"""The work of all firings of one query. The ledger allows a transaction a tenth by default."""
_SOURCE_WORK: Final = 200
_MOMENT_WORK: Final = 10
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
        settled: The transaction's updates that already belong to the past.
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
        self._view = view
        self._twin_id = twin_id
        self.updates = updates
        self.settled = settled
        self._position = position[:2]
        self.now_us = position[2]
        self.rule = rule
        self._condition = Condition(rule)
        self.paths, self._lacks_value = self._condition.paths, False
        self._keys = keys_holding(own_paths(rule.expression.paths))
        self.budget = view.once(Scene, lambda: Budget(_WORK_MAX))
        self._states: tuple[dict[str, object], dict[str, object]] | None = None

    def version(self, twin_id: str, *, is_past: bool = False) -> int:
        """Returns a twin's version before the transaction, or when the rule read it."""
        if own := [update.version for update in self.updates if update.twin_id == twin_id]:
            return own[0] - 1 if is_past else own[-1]
        if own := [update.version for update in self.settled if update.twin_id == twin_id]:
            return own[-1]
        load = partial(version_before, self._view, twin_id, *self._position)
        return self._view.once(("version before", twin_id, self._position), load)

    def past(self) -> Moment | None:
        """Returns the twin before the updates; None if it did not exist."""
        if not self.version(self._twin_id, is_past=True):
            return None
        return self._moment(self.now_us, at_rest(self._reader(0), self.budget))

    def end(self, *, is_resting: bool = False) -> Moment:
        """Returns the twin after the updates. At rest, each previous value is the present one."""
        moments = Moments(self._reader(1), self._reader(0), self.budget)
        moments.is_resting = is_resting
        return self._moment(self.now_us, moments.read)

    def samples(self, second: Edition2Clauses, *, are_late: bool) -> list[Moment]:
        """Returns the ledger's moments of the late samples, or of the others."""
        moments = Moments(self._reader(1), self._reader(0), self.budget)
        result = []
        moments.add(second, self._arrivals())
        try:
            (moments.begin_late if are_late else moments.begin_fresh)()
        except EvaluationError:  # the sample before them is not known
            return [Moment(self.now_us, State.UNKNOWN, {})]
        while (time_us := moments.next_us) != NO_TIME:
            moments.advance()
            result.append(self._moment(min(time_us, self.now_us), moments.read))
            moments.is_first = False
        return result

    @property
    def is_corrected(self) -> bool:
        """Whether a series of the condition was corrected."""
        return any(
            arrivals.is_corrected for key, arrivals in self._arrivals().items() if key in self._keys
        )

    def change_us(self) -> int | None:
        """Returns the time of the cause as the ledger finds it; None if no input was written."""
        old, new = (
            partial(self._value, self._twin_id, is_past=is_past) for is_past in (True, False)
        )
        paths = own_paths(self.rule.expression.paths)[:SOURCES_MAX]
        self.budget.charge(_SOURCE_WORK * len(paths))
        recorded = self._arrivals()  # a late sample writes its series too
        written = {
            key: new(key).time_us
            for key in keys_holding(paths)
            if key in recorded or new(key).version != old(key).version
        }
        times_us = times_of_change(
            paths, lambda path: old(path).value, lambda path: new(path).value, written, self.now_us
        )
        return time_of_cause(times_us, self.now_us) if times_us else None

    def alive_us(self) -> int | None:
        """Returns the own time of the latest sample of a silent series, if it got samples."""
        keys = keys_holding(self.rule.second.silent if self.rule.second else ())
        written = (
            self._latest_us(arrival, is_past=False)
            for arrival in self._arrivals()
            if arrival in keys
        )
        return max(written, default=None)

    def _moment(self, time_us: int, read: Read) -> Moment:
        def peek(path: str) -> object:
            with suppress(EvaluationError):
                return read(path)
            return UNKNOWN

        self.budget.charge(_MOMENT_WORK + 4 * len(self.paths))
        paths = self.paths[:INPUTS_EXPLAINED]
        values = {
            path: (peek(path if path.startswith(RELATED) else HAD + path), peek(path))
            for path in paths
        }
        return Moment(time_us, self._state(read) if self._both()[0] else State.UNKNOWN, values)

    def _state(self, read: Read) -> str:
        self._lacks_value = False
        try:
            return (
                State.HELD if is_true(self.rule.expression, read, self.now_us, self.budget) else ""
            )
        except EvaluationError:
            return State.UNKNOWN if self._lacks_value else State.FAILED
        except LedgerError as error:
            as_failure(error, self.budget)
            return State.FAILED

    def _reader(self, side: int) -> Read:
        """Returns the reader of the state before the updates with 0, and after them with 1."""
        columns = self._both()[side]

        def read(path: str) -> object:
            value = value_in(columns, path) if columns else _NOT_KNOWN
            if type(value) is Unreadable:
                self._lacks_value = True
                raise EvaluationError(value.reason)
            return value

        return read

    def _both(self) -> tuple[dict[str, object], dict[str, object]]:
        """Returns the columns before and after the updates; none if not known."""
        if self._states is None:
            self._states = {}, {}
            self.budget.charge(_SOURCE_WORK * len(self.paths))
            with suppress(LookupError):
                columns = [*self._columns()]
                self._states = (
                    {column[0]: column[1] for column in columns},
                    {column[0]: column[2] for column in columns},
                )
        return self._states

    def _columns(self) -> Iterator[tuple[str, object, object]]:
        """Raises LookupError if it is not known which keys or twins hold the rule's inputs."""
        view = self._view
        paths = tuple(self.paths)
        load = partial(inputs_of, view, self._condition, self._twin_id, paths=paths)
        inputs = view.once((inputs_of, self._twin_id, paths), load)
        if inputs.doubt_us == END_US:
            raise LookupError(inputs.doubt)
        holders = keys_holding(path_in_twin(path) for path in paths)
        targets = {self._twin_id}
        for source in sorted(inputs.sources, key=lambda source: " " in source.column):
            if source.twin_id not in targets:
                continue
            before, after = self._pair(source, is_holder=source.key in holders)
            if source.key not in holders and _NOT_KNOWN in (before, after):
                raise LookupError(source.key)
            if source.key.startswith(RELATIONSHIP_PREFIX) and (before, after) != (MISSING, MISSING):
                targets.add(source.key.rpartition("/")[2])
            yield source.column, before, after
        yield "", MISSING, MISSING  # so that a rule without any column is known too

    def _pair(self, source: Source, *, is_holder: bool) -> list[object]:
        self.budget.charge(_SOURCE_WORK)
        if is_holder and not self._view.visibility.reads(TwinId(source.twin_id), source.key):
            return [_NOT_KNOWN] * 2  # a hidden map may hold the path
        both = [
            self._value(source.twin_id, source.key, is_past=is_past) for is_past in (True, False)
        ]
        if not is_holder:  # of a relationship or a part, it only matters that it exists
            both = [
                PastValue(True) if value.value is UNKNOWN and value.version else value
                for value in both
            ]
        return [_NOT_KNOWN if value.value is UNKNOWN else value.value for value in both]

    def _value(self, twin_id: str, key: str, *, is_past: bool) -> PastValue:
        """Returns a property or a series' latest sample. Like all that is hidden, it may miss."""
        view = self._view
        version = self.version(twin_id, is_past=is_past)
        if not view.visibility.reads(TwinId(twin_id), key):
            return PastValue(MISSING)
        arguments = (twin_id, key, version, self.now_us)
        return view.once(("value at", *arguments), lambda: value_at(view, *arguments))

    def _arrivals(self) -> dict[str, Arrivals]:
        """Returns the twin's new samples in the rule's series, as execution sorts them."""
        batches = defaultdict[str, list[Detail]](list)
        keys = keys_holding(self.paths)
        for update in self.updates:
            for detail in _samples_of(update) if update.twin_id == self._twin_id else ():
                batches[detail.name].append(detail)
        return {
            key: Arrivals(
                arrived, *(self._latest_us(key, is_past=is_past) for is_past in (True, False))
            )
            for key, arrived in batches.items()
            if key in keys and self._view.visibility.reads(TwinId(self._twin_id), key)
        }

    def _latest_us(self, key: str, *, is_past: bool) -> int:
        latest = self._value(self._twin_id, key, is_past=is_past)
        return latest.time_us if latest.version else NO_TIME


def _samples_of(update: pb.TwinUpdate) -> list[Detail]:
    kind = update.operation.WhichOneof("kind")
    if kind not in ("record", "correct_samples"):
        return []
    operation = read_operation(update.operation, WIDEST_LIMITS).value
    twin_id = update.twin_id
    if kind == "record":
        return [
            Detail(
                0,
                EventKind.SAMPLES_RECORDED,
                twin_id,
                batch.rule_path,
                batch.times_us,
                batch.values,
            )
            for batch in operation.batches
        ]
    kept = [change for change in operation.changes if not change.withdrawn]
    times_us = [change.time_us for change in kept]
    values = [sample.new for sample in kept]
    key = SERIES_PREFIX + operation.hour.series
    return [Detail(0, EventKind.SAMPLES_CORRECTED, twin_id, key, times_us, values)]

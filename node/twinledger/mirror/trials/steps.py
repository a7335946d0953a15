"""Puts the readings of one twin, and of those whose values a rule reads, into one of two orders.

By own times, each reading counts as recorded at once and by itself. As recorded, transactions
follow each other at the times of their blocks, but a series still keeps the order of its own times.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import select

from twinledger.ledger.limits import HOUR_US
from twinledger.ledger.names import is_rule_version
from twinledger.mirror.database import schema
from twinledger.mirror.episodes import readings
from twinledger.mirror.episodes.pieces import END_US, State
from twinledger.mirror.episodes.readings import Lookup, Request
from twinledger.mirror.episodes.scanner import LIFE, Reading, Unreadable
from twinledger.mirror.episodes.sources import Inputs, Source, block_time_us
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.history import EFFECTIVE_TIME
from twinledger.mirror.reading.series.past_values import keys_holding
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import history
from twinledger.mirror.trials.history import ROW_WORK, Work, Written
from twinledger.twins.rules.deciding import CAUSES
from twinledger.twins.rules.definitions import RuleKind
from twinledger.twins.rules.evaluating import MISSING

_VERSIONS_AT_ONCE: Final = 900
_DELAY_US: Final = HOUR_US
"""History counts as imported if its first sample was recorded so long after its time."""
_OWN_ORDER: Final = attrgetter("time_us", "update.is_effect")
_UPDATES: Final = schema.updates.c
_UPDATE: Final = select(
    *(_UPDATES.height, _UPDATES.transaction_index, _UPDATES.authors),
    *(_UPDATES.version, _UPDATES.block_time_us, EFFECTIVE_TIME),
)


class Update(NamedTuple):
    """A row of `updates`. A private sample has only a height, and its own time.

    Attributes:
        is_effect: Whether a `when` made it. That fires no rule.
    """

    height: int
    transaction_index: int
    is_effect: bool
    version: int
    block_time_us: int

    @property
    def position(self) -> tuple[int, int, bool, int]:
        """Its transaction, whether it comes after the rules have looked, and the block's time."""
        return self.height, self.transaction_index, self.is_effect, self.block_time_us


class Step(NamedTuple):
    """One moment of a replay.

    Attributes:
        now_us: The time that the rule takes for the block's.
        time_us: The own time of its cause.
        values: The own time, column and value of each write.
        update: What changed the rule's own twin; None if nothing did.
        is_read: Whether that wrote something which the condition reads.
    """

    now_us: int
    time_us: int
    values: Sequence[tuple[int, str, object]] = ()
    update: Update | None = None
    is_read: bool = False


class _Write(NamedTuple):
    time_us: int
    column: str
    value: object
    update: Update


@dataclass(frozen=True, slots=True, eq=False)
class _Traced(Source):
    """A source whose values are `Written`."""

    def reading(self, time_us: int, value: Any, height: int, version: int = 0) -> Reading:
        value = Source.reading(self, time_us, value, height, version)[2]
        if type(value) is Unreadable:  # it is the mirror that fails on it, and not the rule
            value = value._replace(state=State.UNKNOWN)
        return time_us, self.column, Written(value, self.twin_id, version), height


class Steps:
    """The readings of one twin in a period, and the last before it.

    Attributes:
        end_us: The end of the period, which is earlier if the work ran out.
        late: The samples that `as_recorded` has put before those that were recorded earlier.
        unseen: Those that it has left out, because the rule reads only the latest.
    """

    def __init__(
        self, view: View, twin_id: str, inputs: Inputs, period: Period, work: Work
    ) -> None:
        self._view, self._twin_id, self._period, self._work = view, twin_id, period, work
        copies = ([getattr(it, each.name) for each in fields(Source)] for it in inputs.sources)
        self._inputs = replace(inputs, sources=[_Traced(*it) for it in copies])
        self._read = {*keys_holding(inputs.condition.paths)}
        rule = inputs.condition.rule
        self._sees_all = rule.second is not None and rule.kind is not RuleKind.DERIVE
        self._definition_of = rules.definitions(view)
        self.end_us, self.late, self.unseen = period.to_us, 0, 0

    def by_own_times(self) -> list[Step]:
        """Returns a step for each time. What rules set follows its cause."""
        writes, marks, _ = self._load(self._inputs, self._period.to_us)
        if writes and (first := writes[0]).time_us < self._inputs.created_us:
            # Imported history begins with the twin, and with the first value of each property.
            firsts = {it[1]: it[2].value for it in marks if type(it[2]) is Written} | {LIFE: True}
            writes[:0] = [first._replace(column=it, value=value) for it, value in firsts.items()]
        else:
            writes += self._creation()
        steps = _of_marks(marks)
        for (time_us, _), group in groupby(sorted(writes, key=_OWN_ORDER), _OWN_ORDER):
            # The order of samples with one time must not depend on their arrival either.
            tied = sorted(group, key=lambda it: repr(it.value) * is_series(it.column))
            steps += [self._step(time_us, it) for it in _without_ties(tied)]
        return sorted(steps, key=attrgetter("now_us"))

    def as_recorded(self, *, is_raw: bool) -> list[Step]:
        """Returns a step for each transaction, or for each of its samples that the rule sees.

        With `is_raw`, the samples are without their corrections.
        """
        writes, marks = self._load_transactions(is_raw=is_raw)
        transactions, next_of = defaultdict[Any, list[_Write]](list), dict[str, Update]()
        for it in reversed(writes):
            update = it.update
            if self._is_moment(it):  # a late sample goes before the next in time
                update = next_of[it.column] = min(update, next_of.get(it.column, update))
                self.late += update != it.update and self._is_counted(it)
            transactions[update.position].append(it)
        for it in self._other_updates():
            transactions.setdefault(it.update.position, [it])
        steps, latest = _of_marks(marks), dict[str, _Write]()
        for position, group in sorted(transactions.items(), key=itemgetter(0)):
            moments = self._moments(position, group[::-1], latest)
            steps += [self._step(position[-1], it) for it in moments]
        return sorted(steps, key=attrgetter("now_us"))

    def _moments(
        self, position: object, writes: list[_Write], latest: dict[str, _Write]
    ) -> list[list[_Write]]:
        """Divides a transaction's writes, given by time. It notes each column's latest write."""
        samples = [*filter(self._is_moment, writes)]
        others = [it for it in writes if not self._is_moment(it)]
        others.sort(key=lambda it: 0 if is_series(it.column) else it.update.version)
        last = {it.column: it for it in others}
        fresh = {k: it for k, it in last.items() if it.time_us >= latest.get(k, it).time_us}
        latest |= fresh
        self.unseen += sum(map(self._is_counted, others))
        self.unseen -= sum(map(self._is_counted, fresh.values()))
        tied = groupby(samples, attrgetter("time_us"))
        moments = [moment for _, group in tied for moment in _without_ties(group)] or [[]]
        first = next(it for it in moments if not it or it[0].update.position == position)
        first[:0] = last.values()
        for it in samples:  # a new series reads as its first sample until then
            if latest.setdefault(it.column, it) is it:
                moments[0].insert(0, it._replace(time_us=samples[0].time_us))
        return moments

    def _is_moment(self, write: _Write) -> bool:
        """Returns whether the rule judges a write even if its transaction has a later one."""
        return self._sees_all and _is_own_sample(write.column)

    def is_imported(self) -> bool:
        """Returns whether the period's first sample was recorded long after its time."""
        lookups = [Lookup(it, *self._period, False) for it in self._samples()]
        firsts = [it[0] for it in readings.nearest(self._view, lookups, 1) if it]
        return any(it[0] < block_time_us(self._view, it[3]) - _DELAY_US for it in firsts)

    def _samples(self) -> list[Source]:
        return [it for it in self._inputs.sources if _is_own_sample(it.column)]

    def _load_transactions(self, *, is_raw: bool) -> tuple[list[_Write], list[Reading]]:
        """Also loads what else the rule read when the period's samples were recorded."""
        inputs, to_us = self._inputs, self._period.to_us
        samples = replace(inputs, sources=self._samples())
        writes, marks, _ = self._load(samples, to_us, is_raw=is_raw)
        last = max((it.update for it in writes), default=None)
        if last and self.end_us < END_US:  # the last batch may go on after the period
            lookups = [Lookup(it, self.end_us, END_US, is_raw) for it in self._samples()]
            following = (it[0] for it in readings.nearest(self._view, lookups, 1) if it)
            writes += self._writes([it for it in following if it[3] <= last.height])
        if others := [it for it in inputs.sources if not _is_own_sample(it.column)]:
            to_us = max(to_us, last.block_time_us + 1 if last else 0)
            more = self._load(replace(inputs, sources=others), to_us, is_raw=is_raw)
            writes, marks = writes + more[0], marks + more[1]
            if more[2] < to_us:
                writes = [it for it in writes if it.update.block_time_us < more[2]]
        return sorted(writes + self._creation(), key=itemgetter(0)), marks

    def _load(
        self, inputs: Inputs, to_us: int, *, is_raw: bool = False
    ) -> tuple[list[_Write], list[Reading], int]:
        """Returns the readings that somebody wrote, the others, and where they end."""
        request = Request(inputs, self._period.from_us, to_us, is_raw)
        loaded, end_us = history.load(self._view, request, self._work)
        if end_us < to_us:
            self.end_us = min(self.end_us, end_us, self._period.to_us - 1)
        loaded = [it for it in loaded if it[1] != LIFE]
        marks = [it for it in loaded if not it[3]]
        return self._writes([it for it in loaded if it[3]]), marks, end_us

    def _writes(self, loaded: Sequence[Any]) -> list[_Write]:
        versions, updates = defaultdict[str, set[int]](set), dict[tuple[str, int], Update]()
        for _, _, written, _ in loaded:
            versions[written.twin_id].add(written.version)
        for twin_id, own in versions.items():
            wanted, query = sorted(own), _UPDATE.where(_UPDATES.twin_id == twin_id)
            for start in range(0, len(wanted), _VERSIONS_AT_ONCE):
                part = _UPDATES.version.in_(wanted[start : start + _VERSIONS_AT_ONCE])
                for row in self._view.rows(query.where(part)):
                    updates[twin_id, row[3]] = self._update(row)
        return [
            _Write(at, column, it.value, updates.get(it[1:]) or Update(height, 0, False, 0, at))
            for at, column, it, height in loaded
        ]

    def _update(self, row: Any) -> Update:
        height, index, authors, version, time_us, _ = row
        return Update(height, index, rules.is_when(authors, self._definition_of), version, time_us)

    def _creation(self) -> list[_Write]:
        inputs = self._inputs
        first = inputs.created_us, LIFE, Written(True, self._twin_id, 1), inputs.created_height
        return self._writes([first])

    def _other_updates(self) -> Iterator[_Write]:
        """Yields every update after which the twin's rules ran, for one who may read them all."""
        view, count = self._view, max(self._work.left, 0) // (8 * ROW_WORK) + 1
        if not view.visibility.reads_all_of(view.twin(self._twin_id).twin_id):
            return
        query = _UPDATE.where(
            *(_UPDATES.twin_id == self._twin_id, _UPDATES.kind.in_([it.value for it in CAUSES])),
            _UPDATES.height.between(view.history_from, view.height),
            Period(self._period.from_us, self.end_us).includes(EFFECTIVE_TIME),
        )
        rows = view.rows(query.order_by(_UPDATES.version).limit(count + 1))
        self._work.left -= ROW_WORK * len(rows)
        if len(rows) > count:
            self.end_us = rows[-1][-1]
        for row in rows:
            if not is_rule_version(row.authors):
                yield _Write(row[-1], "", None, self._update(row))

    def _is_counted(self, it: _Write) -> bool:
        is_in_period = self._period.from_us <= it.time_us < self._period.to_us
        return is_in_period and it.column in self._read and is_series(it.column)

    def _step(self, now_us: int, writes: Sequence[_Write]) -> Step:
        own = [it for it in writes if " " not in it.column]
        read = [it for it in own if it.column in self._read]
        dated = read or [it for it in own if not it.column.startswith(RELATIONSHIP_PREFIX)]
        if self._inputs.condition.rule.second is not None:
            dated = [it for it in read if is_series(it.column)] or dated
        time_us = min(max([it.time_us for it in dated], default=now_us), now_us)
        update = max([it.update for it in dated or own], default=None)
        values = [*{it.column: it[:3] for it in writes if it.column}.values()]
        return Step(now_us, time_us, values, update, bool(read))


def _is_own_sample(column: str) -> bool:
    return is_series(column) and " " not in column


def _of_marks(marks: Iterable[Reading]) -> list[Step]:
    """Returns the steps of what nobody wrote, but for the first values of properties."""
    marks = (it for it in marks if it[2] is not MISSING and type(it[2]) is not Written)
    groups = groupby(sorted(marks, key=itemgetter(0)), itemgetter(0))
    return [Step(time_us, time_us, [it[:3] for it in group]) for time_us, group in groups]


def _without_ties(writes: Iterable[_Write]) -> list[list[_Write]]:
    """Returns the writes of one time as moments, each with at most one value of a column."""
    moments, counts = list[list[_Write]](), defaultdict[str, int](int)
    for it in writes:
        if counts[it.column] == len(moments):
            moments.append([])
        moments[counts[it.column]].append(it)
        counts[it.column] += 1
    return moments

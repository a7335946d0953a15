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

from twinledger.ledger.canonical import INT_MAX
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


class Step(NamedTuple):
    """One moment of a replay.

    Attributes:
        now_us: The time that the rule takes for the block's.
        time_us: The own time of its cause.
        update: What changed the rule's own twin; None if nothing did.
        is_read: Whether that wrote something which the condition reads.
    """

    now_us: int
    time_us: int
    values: Sequence[tuple[str, object]] = ()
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
        late: The samples that were recorded after later ones.
        unseen: Those that `as_recorded` has left out, because the rule reads only the latest.
    """

    def __init__(
        self, view: View, twin_id: str, inputs: Inputs, period: Period, work: Work
    ) -> None:
        self._view, self._twin_id, self._period, self._work = view, twin_id, period, work
        copies = ([getattr(it, each.name) for each in fields(Source)] for it in inputs.sources)
        self._inputs = replace(inputs, sources=[_Traced(*it) for it in copies])
        self._read = {*keys_holding(inputs.condition.paths)}
        self._definition_of = rules.definitions(view)
        self.end_us, self.late, self.unseen = period.to_us, 0, 0

    def by_own_times(self) -> list[Step]:
        """Returns a step for each time. What rules set follows its cause."""
        writes, marks, _ = self._load(self._inputs, self._period.to_us)
        firsts = [it for it in marks if type(it[2]) is Written]
        marks = [it for it in marks if not _is_first_value(it)]
        if writes and writes[0].time_us < self._inputs.created_us:
            marks += [(writes[0].time_us, *it[1:]) for it in firsts]  # history that was imported
        writes += self._creation()
        self._late_ones(writes)
        steps = self._of_marks(marks)
        writes.sort(key=lambda it: (it.time_us, it.update.is_effect))
        for (time_us, _), group in groupby(writes, lambda it: (it.time_us, it.update.is_effect)):
            steps += [self._step(time_us, it) for it in _without_ties(group)]
        return sorted(steps, key=attrgetter("now_us"))

    def as_recorded(self) -> list[Step]:
        """Returns a step for each transaction, or for each of its samples that the rule sees."""
        rule = self._inputs.condition.rule
        sees_all = rule.second is not None and rule.kind is not RuleKind.DERIVE
        writes, marks = self._load_transactions()
        late = self._late_ones(writes)
        by_transaction, next_of = defaultdict[Any, list[_Write]](list), dict[str, Update]()
        for it in reversed(writes):
            update = it.update
            if sees_all and _is_own_sample(it.column):  # a late one goes before the next in time
                update = next_of[it.column] = min(update, next_of.get(it.column, update))
            elif id(it) in late:
                it = it._replace(column="")  # noqa: PLW2901
            by_transaction[(*update[:3], update.block_time_us)].append(it)
        for it in self._other_updates():
            by_transaction.setdefault((*it.update[:3], it.update.block_time_us), [it])
        steps = self._of_marks(it for it in marks if not _is_first_value(it))
        begun, seen = set[str](), 0
        for (*position, now_us), group in sorted(by_transaction.items(), key=itemgetter(0)):
            group.reverse()
            samples = [it for it in group if sees_all and _is_own_sample(it.column)]
            others = [it for it in group if not (sees_all and _is_own_sample(it.column))]
            others.sort(key=lambda it: 0 if is_series(it.column) else it.update.version)
            last = [*{it.column: it for it in others}.values()]
            seen += sum(map(self._is_counted, samples + last))
            moments = [
                moment
                for _, tied in groupby(samples, attrgetter("time_us"))
                for moment in _without_ties(tied)
            ] or [[]]
            first = next(it for it in moments if not it or [*it[0].update[:3]] == position)
            first[:0] = last
            # A new series reads as its first sample until then.
            new = {it.column: it for it in samples[::-1] if it.column not in begun}
            begun.update(new)
            moments[0][:0] = [it._replace(time_us=samples[0].time_us) for it in new.values()]
            steps += [self._step(now_us, it) for it in moments]
        self.unseen = sum(map(self._is_counted, writes)) - seen
        return sorted(steps, key=attrgetter("now_us"))

    def is_imported(self) -> bool:
        """Returns whether the period's first sample was recorded long after its time."""
        lookups = [Lookup(it, *self._period, False) for it in self._samples()]
        firsts = [it[0] for it in readings.nearest(self._view, lookups, 1) if it]
        return any(it[0] < block_time_us(self._view, it[3]) - _DELAY_US for it in firsts)

    def _samples(self) -> list[Source]:
        return [it for it in self._inputs.sources if _is_own_sample(it.column)]

    def _load_transactions(self) -> tuple[list[_Write], list[Reading]]:
        """Also loads what else the rule read when the period's samples were recorded."""
        inputs, to_us = self._inputs, self._period.to_us
        # The second edition has judged each sample before it was corrected.
        is_raw = inputs.condition.rule.second is not None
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

    def _late_ones(self, writes: Sequence[_Write]) -> set[int]:
        """Counts the late samples among writes in the order of time, and returns their `id`s."""
        late, earliest = set[int](), dict[str, int]()
        for it in reversed(writes):
            if is_series(it.column) and (version := it.update.version):
                if version > earliest.get(it.column, INT_MAX):
                    late.add(id(it))
                    self.late += self._is_counted(it)
                else:
                    earliest[it.column] = version
        return late

    def _is_counted(self, it: _Write) -> bool:
        is_in_period = self._period.from_us <= it.time_us < self._period.to_us
        return is_in_period and it.column in self._read and is_series(it.column)

    def _of_marks(self, marks: Iterable[Reading]) -> list[Step]:
        """Returns the steps of what nobody wrote. Those of one time are one."""
        steps = []
        for time_us, group in groupby(sorted(marks, key=itemgetter(0)), itemgetter(0)):
            values = [(it[1], it[2].value if type(it[2]) is Written else it[2]) for it in group]
            steps.append(Step(time_us, time_us, values))
        return steps

    def _step(self, now_us: int, writes: Sequence[_Write]) -> Step:
        own = [it for it in writes if " " not in it.column]
        read = [it for it in own if it.column in self._read]
        dated = read or [it for it in own if not it.column.startswith(RELATIONSHIP_PREFIX)]
        if self._inputs.condition.rule.second is not None:
            dated = [it for it in read if is_series(it.column)] or dated
        time_us = min(max([it.time_us for it in dated], default=now_us), now_us)
        update = max([it.update for it in dated or own], default=None)
        values = [*{it.column: it.value for it in writes if it.column}.items()]
        return Step(now_us, time_us, values, update, bool(read))


def _is_own_sample(column: str) -> bool:
    return is_series(column) and " " not in column


def _is_first_value(mark: Reading) -> bool:
    return mark[2] is MISSING or type(mark[2]) is Written


def _without_ties(writes: Iterable[_Write]) -> list[list[_Write]]:
    """Returns the writes of one time as moments, each with at most one value of a column."""
    moments, counts = list[list[_Write]](), defaultdict[str, int](int)
    for it in writes:
        if counts[it.column] == len(moments):
            moments.append([])
        moments[counts[it.column]].append(it)
        counts[it.column] += 1
    return moments

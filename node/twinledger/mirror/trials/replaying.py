"""Replays the history of a rule's twins, within a limit of work, and reports on it."""

import heapq
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import cache, partial
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import Row, Select, func, select

from twinledger.consortium.members import load_consortium
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import TwinId
from twinledger.mirror.database import schema
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series.corrections import count_in
from twinledger.mirror.reading.series.past_values import keys_below, keys_holding, value_at
from twinledger.mirror.reading.series.samples import span_in
from twinledger.mirror.reading.sql import bindings, rights
from twinledger.mirror.reading.sql.bindings import Bound
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import clocks
from twinledger.mirror.trials.answers import Trial, TrialOutcome
from twinledger.mirror.trials.backtest import Backtest, Judgement, listed_inputs
from twinledger.mirror.trials.checking import checked
from twinledger.mirror.trials.report import TARGETS_MAX, Report, sentence
from twinledger.mirror.trials.second_backtest import EACH_ID, Act, SecondBacktest
from twinledger.mirror.trials.timeline import TWIN_FIELDS, Timeline, Update, Write, causes_in
from twinledger.proofs.wording.phrases import moment
from twinledger.twins.access_rules import Permission
from twinledger.twins.models.records import find_model
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.deciding import acting_identity
from twinledger.twins.rules.definitions import FAMILY, Definition, Second
from twinledger.twins.rules.expressions import RELATED, own_paths, related_path
from twinledger.twins.rules.printing import print_rule
from twinledger.twins.rules.well_formed import read_definition

WORK_MAX: Final = 4_000_000
"""The work of one trial. A step of an expression is 1."""
_ROW_WORK: Final = 30
_TWIN_WORK: Final = 5_000
_KEY_WORK: Final = 500
_PARTS_MAX: Final = 32
"""The properties below one input that are followed, to see whether it was stored in parts."""
_SPARE_SECONDS: Final = 3.0
"""A trial on a busy machine ends so long before its query's time limit."""


def try_rule(
    view: View,
    text: str,
    *,
    since_us: int,
    until_us: int | None = None,
    twin_id: str | None = None,
    each_sample: bool = False,
    limit: int = 100,
    member: str = "",
    as_recorded: bool = False,
) -> Trial:
    """Returns what a rule would have done, had it bound its twins during a period.

    Args:
        view: The view.
        text: The rule's text.
        since_us: The beginning, by the own times of samples and devices, else by block times.
        until_us: The end by the same clock, which is excluded.
        twin_id: If given, only this one of the rule's twins.
        each_sample: Whether the samples of a batch are replayed one by one; under a rule of the
            second edition, as if each had been recorded at its own time.
        limit: The most outcomes to list.
        member: The member with whose rights the rule would act, if not the reader's.
        as_recorded: Whether even imported history is replayed by block time. Otherwise it is as
            with `each_sample`, if the rule reads silence, the time or a related twin.

    Raises:
        LedgerError: INVALID_RULE, TWIN_NOT_FOUND, MODEL_NOT_FOUND or BAD_REQUEST.
    """
    check_limit(limit)
    if until_us is not None and until_us < since_us:
        raise LedgerError(Code.BAD_REQUEST, "since is later than until")
    if each_sample and as_recorded:
        raise LedgerError(Code.BAD_REQUEST, "choose either each sample or as recorded")
    result = checked(view, text)
    result.require_valid()
    definition = read_definition(result.definition)
    period = Period.of(since_us, until_us)
    report = Report(definition, member or view.reader.member, each_sample, view.history_from)
    if definition.second is None:
        replay = _Replay(view, report, period, limit)
    else:
        replay = _SecondReplay(view, report, period, limit, definition.second, as_recorded)
    for each in _twin_ids(view, definition, twin_id):
        if not replay.add_twin(view.twin(each)):
            break
    return report.trial(print_rule(result.definition), since_us, until_us, view.height)


def _models(view: View, definition: Definition) -> frozenset[str] | None:
    """Returns the models whose twins a rule binds; None if it is for one twin."""
    sort, _, subject = definition.scope.partition("/")
    if definition.scope.startswith(FAMILY):
        return model_scope.family_of(view, subject)
    return None if sort == "twin" else frozenset([subject])


def _twin_ids(view: View, definition: Definition, only: str | None) -> Sequence[str]:
    """Returns the visible twins in a rule's scope; more than a trial has work for are left out."""
    models, subject = _models(view, definition), definition.scope.partition("/")[2]
    if only is not None:
        twin = view.twin(only)
        if twin.twin_id != subject if models is None else twin.model not in models:
            sort = "twin" if models is None else "model"
            raise LedgerError(Code.BAD_REQUEST, f"the rule is for the {sort} {subject}, not {only}")
        return [only]
    if models is None:
        return [subject]
    twin_id = schema.twins.c.twin_id
    query = select(twin_id).where(schema.twins.c.model.in_(models), rights.sees(view, twin_id))
    query = query.order_by(twin_id).limit(WORK_MAX // _TWIN_WORK + 1)
    return [row.twin_id for row in view.rows(query)]


class _Replay:
    """One trial while it runs. By itself, it is one of a rule of the first edition."""

    def __init__(self, view: View, report: Report, period: Period, limit: int) -> None:
        self.report = report
        self.counts = report.counts
        self._view = view
        self._definition = report.definition
        self._period = period
        self._limit = limit
        self._limits = load_consortium(view.state).limits
        self._find_model = cache(partial(find_model, view.state))
        self._definition_of = rules.definitions(view)
        self._deadline = view.connection.get_execution_options().get("deadline") or INT_MAX

    def add_twin(self, twin: TwinRecord) -> bool:
        """Replays a twin. Returns False if the work ran out."""
        self.counts.work += _TWIN_WORK
        if self._is_spent():
            self.report.cut_at = f"before {twin.twin_id}"
        else:
            self._add_twin(twin)
        return not self.report.cut_at

    def _add_twin(self, twin: TwinRecord) -> None:
        view, twin_id, paths = self._view, twin.twin_id, self._definition.paths
        if (keys := self._keys(twin_id, paths)) is None:
            self.report.hidden += 1
            return
        if self._private(twin_id, keys):
            self.report.blind += 1
            return
        self.report.twins += 1
        self.report.closed_to_rule += not self._rule_reads(twin, paths)
        self.report.corrections += sum(count_in(view, twin_id, key, self._period) for key in keys)
        timeline = Timeline(view, twin_id, keys, view.visibility.reads_all_of(twin_id))
        if versions := timeline.versions(self._period):
            self._replay(timeline, versions)

    def _keys(self, twin_id: TwinId, paths: Sequence[str]) -> list[str] | None:
        """Returns the properties and series to follow; None if the reader may not read a path."""
        reads = partial(self._view.visibility.reads, twin_id)
        if not all(map(reads, paths)):
            return None
        keys = [*filter(reads, sorted({*keys_holding(paths), *self._parts(twin_id, paths)}))]
        self.counts.work += _KEY_WORK * len(keys)
        return keys

    def _private(self, twin_id: str, keys: Iterable[str]) -> list[Bound]:
        """Returns the private series among some keys, unless the period has only public samples."""
        view, period = self._view, self._period
        return [
            each
            for each in filter(None, (bindings.find(view, twin_id, key) for key in keys))
            if gaps.of_series(view, each, period)
            or fleet.sums(view, [each], period)
            or not span_in(view, twin_id, each.key, period)
        ]

    def _parts(self, twin_id: str, paths: Sequence[str]) -> Iterator[str]:
        """Yields the properties below the rule's inputs, which make reading those an error."""
        for path in paths:
            if not is_series(path) and not self._is_spent():
                parts = keys_below(self._view, twin_id, path, _PARTS_MAX)
                self.counts.work += _KEY_WORK * len(parts)
                yield from parts

    def _replay(self, timeline: Timeline, versions: range) -> None:
        view, twin_id = self._view, timeline.twin_id
        related = cache(partial(_only_target, view, twin_id))
        backtest = Backtest(
            *(self._definition, twin_id, self._period, self._limits, self.counts),
            *(self._find_model, related),
        )
        derived = [p for p in [self._definition.path] if p and view.visibility.reads(twin_id, p)]
        for key in (*TWIN_FIELDS, *timeline.keys, *derived):
            value, _, time_us = value_at(view, twin_id, key, versions.start - 1, corrected=True)
            backtest.take([Write(key, value, time_us)])
        rows_max = max(0, WORK_MAX - self.counts.work) // _ROW_WORK
        ended = True
        for transaction in timeline.transactions(versions, rows_max):
            if not (ended := self._judge_transaction(backtest, transaction)):
                break
        self.counts.work += _ROW_WORK * timeline.rows_read
        if timeline.cut_short or not ended:
            reached = f", after {moment(backtest.time_us)}" if backtest.time_us else ""
            self.report.cut_at = f"in {twin_id}{reached}"

    def _judge_transaction(self, backtest: Backtest, transaction: list[Update]) -> bool:
        """Judges a transaction, or each of its samples. Returns False if the work ran out."""
        first = causes_in(transaction, self._definition_of)
        if first and not self._judge_cause(backtest, transaction[:first]):
            return False
        if first < len(transaction):
            backtest.take([write for update in transaction[first:] for write in update.writes])
        return True

    def _judge_cause(self, backtest: Backtest, updates: list[Update]) -> bool:
        writes, row = [write for update in updates for write in update.writes], updates[-1].row
        for step in _by_sample(writes) if self.report.each_sample else [writes]:
            if self._is_spent():
                return False
            samples = [write for write in step if is_series(write.key)]
            time_us = max([each.time_us for each in samples or step], default=row.time_us)
            replayed = self.counts.replayed
            if (judgement := backtest.judge(step, time_us, row.block_time_us)) is not None:
                self._add_outcome(backtest, judgement, row)
            if len(samples) > 1 and self.counts.replayed > replayed and not self.report.each_sample:
                self.report.unseen_samples += len(samples) - len({each.key for each in samples})
        return True

    def _counts_and_lists(self, judgement: Judgement) -> bool:
        """Counts an outcome, and returns whether the list has room for it."""
        self.report.count += 1
        self.report.failures += bool(judgement.reason)
        has_room = len(self.report.outcomes) < self._limit
        self.counts.work += _KEY_WORK * has_room
        return has_room

    def _transaction_id(self, update: Row[Any]) -> bytes:
        query = select(schema.transactions.c.transaction_id).filter_by(
            height=update.height, transaction_index=update.transaction_index
        )
        return bytes.fromhex(self._view.scalar(query))

    def _add_outcome(self, backtest: Backtest, judgement: Judgement, update: Row[Any]) -> None:
        if not self._counts_and_lists(judgement):
            return
        sentences = [sentence(each) for each in judgement.operations]
        self.report.outcomes.append(
            TrialOutcome(
                verdict=judgement.verdict,
                twin_id=backtest.twin_id,
                time_us=backtest.time_us,
                block_time_us=update.block_time_us,
                height=update.height,
                transaction_id=self._transaction_id(update),
                version=update.version,
                sentences=tuple(filter(None, (judgement.reason, *sentences))),
                inputs=backtest.inputs(),
            )
        )

    def _is_spent(self) -> bool:
        return self.counts.work > WORK_MAX or time.monotonic() > self._deadline - _SPARE_SECONDS

    def _rule_reads(self, twin: TwinRecord, paths: Sequence[str]) -> bool:
        """Returns whether the rule could read some paths now."""
        author = acting_identity(f"{self.report.member}/{self._definition.name}@1")
        access = self._view.visibility.access(twin)
        return all(access.decide(author, Permission.READ, path).allowed for path in paths)


class _SecondReplay(_Replay):
    """A trial of a rule of the second edition."""

    def __init__(
        self,
        view: View,
        report: Report,
        period: Period,
        limit: int,
        second: Second,
        as_recorded: bool,
    ) -> None:
        super().__init__(view, report, period, limit)
        self._second = second
        self._as_recorded = as_recorded
        self._models = _models(view, report.definition)
        needs_clock = second.silent or second.relationships or self._definition.expression.reads_now
        self._looks_for_imports = bool(needs_clock) and not as_recorded
        self._related_paths = defaultdict[str, list[str]](list)
        for each in report.definition.paths:
            if each.startswith(RELATED):
                name, path = related_path(each)
                self._related_paths[name].append(path)

    def _add_twin(self, twin: TwinRecord) -> None:
        view, report, period = self._view, self.report, self._period
        if not (timelines := self._timelines(twin.twin_id)):
            return
        private = [it for each in timelines for it in self._private(each.twin_id, each.keys)]
        if any(self._as_recorded or gaps.is_closed(view, each, period) for each in private):
            report.blind_notes = gaps.extra_warnings(view)
            report.blind += 1
            return
        report.private += bool(private)
        report.lacking += bool(gaps.of_fleet(view, private, period))
        report.twins += 1
        own, rows_max = timelines[0], self._work_left() // _ROW_WORK
        is_imported = self._looks_for_imports and clocks.is_imported(own, period.from_us)
        if report.each_sample or is_imported or private:
            report.by_own_times += 1
            report.corrections += sum(count_in(view, own.twin_id, it, period) for it in own.keys)
            course = clocks.by_readings(timelines, period, rows_max // 3)  # each is a step
        else:
            course = clocks.by_ledger(
                timelines, self._second, period, rows_max, self._definition_of
            )
        self.counts.work += _ROW_WORK * sum(each.rows_read for each in timelines)
        self._follow(own.twin_id, course)

    def _timelines(self, twin_id: TwinId) -> list[Timeline]:
        """Returns the twin's timeline and those of its targets; none if it must be left out."""
        view, visibility = self._view, self._view.visibility
        links, paths_of = list[str](), defaultdict[TwinId, list[str]](list)
        paths_of[twin_id] += [*own_paths(self._definition.paths), *self._second.silent]
        for name, paths in self._related_paths.items():
            keys = keys_below(view, twin_id, RELATIONSHIP_PREFIX + name, TARGETS_MAX + 1)
            self.counts.work += _KEY_WORK * (1 + len(keys))
            keys = [each for each in keys if visibility.reads(twin_id, each)]
            if len(keys) > TARGETS_MAX:
                self.report.often_related += 1
                return []
            links += keys
            for key in keys:
                paths_of[TwinId(key.split("/", 2)[2])] += paths
        timelines = []
        for each, paths in paths_of.items():
            if (followed := self._keys(each, paths)) is None:
                self.report.hidden += 1
                return []
            is_own = each == twin_id
            followed += [*links, "retired"] if is_own else []
            every_update = is_own and visibility.reads_all_of(each)
            timelines.append(Timeline(view, each, followed, every_update, with_corrections=True))
            self.counts.work += 0 if is_own else _TWIN_WORK
        targets = [each for each in paths_of if each != twin_id]
        is_open = all(self._rule_reads(view.twin(it), paths_of[it]) for it in targets)
        self.report.closed_to_rule += not is_open
        return timelines

    def _follow(self, twin_id: str, course: clocks.Course) -> None:
        backtest = SecondBacktest(
            *(self._definition, self._second, twin_id, self._period, self._limits, self.counts),
            *(self._models, self._find_model, cache(partial(_only_target, self._view, twin_id))),
            self._work_left,
        )
        backtest.take(course.first)
        if course.begin_us is not None:
            self._add_acts(twin_id, backtest.trigger(course.begin_us))
        reached_us = 0
        for step in course.steps:
            self._add_acts(twin_id, backtest.judge(step))
            if backtest.is_spent:
                break
            reached_us = step.time_us or reached_us
        if not course.cut_short:
            self._add_acts(twin_id, backtest.wait(course.end_us))
        if course.cut_short or backtest.is_spent:
            reached = f", after {moment(reached_us)}" if reached_us else ""
            self.report.cut_at = f"in {twin_id}{reached}"

    def _work_left(self) -> int:
        return 0 if self._is_spent() else WORK_MAX - self.counts.work

    def _add_acts(self, twin_id: str, acts: Iterable[Act]) -> None:
        for act in acts:
            if self._counts_and_lists(act.judgement):
                self.report.outcomes.append(self._outcome(twin_id, act))

    def _outcome(self, twin_id: str, act: Act) -> TrialOutcome:
        judgement, count, action = act.judgement, 0, self._definition.fan_out
        sentences = [judgement.reason, *map(sentence, judgement.operations)]
        if act.silent_since_us:
            sentences.insert(0, f"nothing was written since {moment(act.silent_since_us)}")
        if action is not None and act.each:
            links = _targets(self._view, twin_id, action.relationship).subquery()
            count = self._view.scalar(select(func.count()).select_from(links))
            self.counts.work += count
            targets = f"for each {EACH_ID} of the {count:,} related by {action.relationship}"
            sentences += [f"{targets}: {sentence(each)}" for each in act.each]
        query = select(schema.updates).filter_by(twin_id=twin_id, version=act.version)
        update = self._view.row(query) if act.version > 0 else None
        return TrialOutcome(
            verdict=judgement.verdict,
            twin_id=twin_id,
            time_us=act.time_us,
            block_time_us=update.block_time_us if update else act.now_us,
            height=update.height if update else max(-act.version, 0),
            transaction_id=self._transaction_id(update) if update else b"",
            version=max(act.version, 0),
            sentences=tuple(filter(None, sentences)),
            inputs=listed_inputs(act.inputs, self.counts),
            triggered=update is None and act.version >= 0,
            related_twins=count,
        )


def _by_sample(writes: Sequence[Write]) -> Iterator[list[Write]]:
    """Yields a transaction's other writes, then its samples; those with one time stay together."""
    by_series: defaultdict[str, list[Write]] = defaultdict(list)
    for write in writes:
        by_series[write.key if is_series(write.key) else ""].append(write)
    others, time_of = by_series.pop("", []), attrgetter("time_us")
    if others or not by_series:
        yield others
    for _, samples in groupby(heapq.merge(*by_series.values(), key=time_of), time_of):
        yield [*samples]


def _targets(view: View, twin_id: str, name: str) -> Select[Any]:
    """Returns the query for the targets of a twin's readable relationships of a name, as of now."""
    link = schema.relationships.c
    readable = rights.reads(view, link.source_id, f"{RELATIONSHIP_PREFIX}{name}/" + link.target_id)
    return select(link.target_id).where(link.source_id == twin_id, link.name == name, readable)


def _only_target(view: View, twin_id: str, name: str) -> str:
    """Returns the target of a twin's only readable relationship of a name, as it is now."""
    rows = view.rows(_targets(view, twin_id, name).limit(2))
    if len(rows) != 1:
        raise LedgerError(Code.NO_RELATED_TWIN, f"{twin_id} has not exactly one {name}")
    return str(rows[0].target_id)

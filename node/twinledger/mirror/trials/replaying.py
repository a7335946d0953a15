"""Replays the history of a rule's twins, within a limit of work, and reports on it."""

from collections.abc import Sequence
from dataclasses import replace
from functools import cache, partial
from typing import Any, Final

from sqlalchemy import Select, func, select

from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.wording.phrases import moment
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.rules.deciding import acting_identity
from twinledger.core.twins.rules.definitions import FAMILY, Definition, RuleKind
from twinledger.core.twins.rules.expressions import RELATED, own_paths, path_in_twin, related_path
from twinledger.core.twins.rules.printing import print_rule
from twinledger.core.twins.rules.records import split_version_name
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.mirror.causes.answers import RuleInput
from twinledger.mirror.database import schema
from twinledger.mirror.episodes import terms
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, Episode
from twinledger.mirror.episodes.sources import Inputs, Source, inputs_of
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series.corrections import count_in
from twinledger.mirror.reading.series.past_values import keys_holding, value_at, version_before
from twinledger.mirror.reading.series.samples import span_in
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.sql.private import fleet, gaps
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import history, own_times, transactions
from twinledger.mirror.trials.answers import Trial, TrialOutcome
from twinledger.mirror.trials.checking import checked
from twinledger.mirror.trials.history import QUERY_WORK, Work
from twinledger.mirror.trials.judging import EpisodeJudge, Judge
from twinledger.mirror.trials.report import Report, sentence
from twinledger.mirror.trials.steps import Course
from twinledger.mirror.trials.turns import EACH_ID, Act, Case

WORK_MAX: Final = 4_000_000
"""The work of a replay. A step of an expression is 1. The episodes get two thirds on top."""
_TWIN_WORK: Final = 4_500
_SPARE_SECONDS: Final = 3.0
"""A trial on a busy machine ends so long before its query's time limit."""
_HIDDEN_MAP: Final = "you may not read a map that could hold a value"
_HIDDEN_UPDATES: Final = "it may also reject updates that you may not read"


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
    version: str = "",
) -> Trial:
    """Returns what a rule would have done during a period, and its episodes.

    Args:
        view: The view.
        text: The rule's text.
        since_us: The beginning, by the own times of samples and devices, else by block times.
        until_us: The end by the same clock, which is excluded.
        twin_id: If given, only this one of the rule's twins.
        each_sample: Whether the samples of a batch are replayed one by one; under a rule of the
            second edition, as if each had been recorded at its own time.
        limit: The most outcomes to list, and the most episodes.
        member: The member with whose rights the rule would act, if not the reader's.
        as_recorded: Whether the transactions are replayed as the ledger would judge them, even for
            a rule with a duration, and in imported history.
        version: The rule's name on the ledger, if it has one. Its numbers have the units of then.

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
    period = Period(*(min(max(time_us, 0), END_US) for time_us in Period.of(since_us, until_us)))
    added_height = terms.added_height(view, *split_version_name(version)) if version else 0
    member = member or view.reader.member
    protocol = consortium.protocol_in_force(view)
    report = Report(Condition(definition), member, each_sample, limit, view.history_from, protocol)
    replay = _Replay(view, report, period, added_height or INT_MAX, as_recorded=as_recorded)
    if twin_id is None and (models := _models(view, definition)) is not None:
        report.sees_all, report.migrated = view.visibility.sees_all, _migrated(view, models, period)
    for tried_id in _twin_ids(view, definition, twin_id):
        if not replay.add_twin(view.twin(tried_id).twin_id):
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
    models = _models(view, definition)
    subject = definition.scope.partition("/")[2]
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


def _migrated(view: View, models: frozenset[str], period: Period) -> int:
    """Counts the visible twins that have had one of `models`, and may have in a period."""
    twin, change = schema.twins.c, schema.changes.c
    own = select(change.version).where(change.twin_id == twin.twin_id, change.key == "model")
    query = select(func.count()).where(twin.model.not_in(models), rights.sees(view, twin.twin_id))
    since = own.where(change.version > 1, change.block_time_us >= period.from_us)
    had_one = own.where(change.text.in_(models))
    return int(view.scalar(query.select_from(schema.twins).where(since.exists(), had_one.exists())))


class _Replay:
    """One trial while it runs."""

    def __init__(
        self, view: View, report: Report, period: Period, added_height: int, *, as_recorded: bool
    ) -> None:
        self._view = view
        self._report = report
        self._period = period
        self._added_height, self._as_recorded = added_height, as_recorded
        self._condition, self._rule = report.condition, report.condition.rule
        deadline_s = view.connection.get_execution_options().get("deadline") or INT_MAX
        self._work = Work(WORK_MAX, deadline_s - _SPARE_SECONDS)
        self._episode_work = Work(WORK_MAX * 2 // 3, self._work.deadline_s)
        self._limits = load_consortium(view.state).limits
        self._models = _models(view, self._rule)
        self._related = [path for path in self._rule.paths if path.startswith(RELATED)]
        self._paths = [*self._rule.watched_paths, *self._related]

    def add_twin(self, twin_id: str) -> bool:
        """Replays a twin. Returns False if the work ran out."""
        self._work.left -= _TWIN_WORK
        if self._work.is_spent:
            self._report.cut_at = f"before {twin_id}"
        elif inputs := self._inputs(twin_id, self._paths):
            self._add_twin(twin_id, inputs)
        else:
            self._report.hidden += 1
        return not self._report.cut_at

    def _inputs(self, twin_id: str, paths: Sequence[str]) -> Inputs | None:
        """Returns a twin's inputs for the reader; None if one of the paths is hidden."""

        def reads(twin_id: str, key: str) -> bool:
            return self._view.visibility.reads(TwinId(twin_id), key)

        related = [related_path(path) for path in paths if path.startswith(RELATED)]
        own = [*own_paths(paths), *(RELATIONSHIP_PREFIX + name for name, _ in related)]
        if not all(reads(twin_id, key) for key in own):
            return None
        inputs = inputs_of(self._view, self._condition, twin_id, self._added_height, paths)
        self._work.left -= QUERY_WORK * len(inputs.sources)
        wanted = {*own, *(path for _, path in related)}
        sources = []
        holders = keys_holding(wanted)
        for source in inputs.sources:
            if reads(source.twin_id, source.key):
                sources.append(source)
            elif source.key.startswith(RELATIONSHIP_PREFIX) or (
                " " in source.column and source.key in wanted
            ):
                return None
            elif source.key in holders:  # it has no twin, so nothing is loaded
                sources.append(
                    Source(source.column, "", source.key, lost=((0, END_US, _HIDDEN_MAP),))
                )
        return replace(inputs, sources=sources)

    def _add_twin(self, twin_id: str, inputs: Inputs) -> None:
        view = self._view
        report = self._report
        period = self._period
        private = [
            source.private
            for source in inputs.sources
            if source.private and self._is_private(source.private)
        ]
        if any(self._as_recorded or gaps.is_closed(view, series, period) for series in private):
            report.blind, report.blind_notes = report.blind + 1, gaps.extra_warnings(view)
            return
        report.twins += 1
        reads_all = view.visibility.reads_all_of(TwinId(twin_id))
        if self._rule.kind is RuleKind.REQUIRE and not reads_all:
            report.counts.unchecked.add(_HIDDEN_UPDATES)
        report.private += bool(private)
        report.lacking += bool(gaps.of_fleet(view, private, period))
        report.closed_to_rule += not self._rule_reads(twin_id, inputs)
        episodes = self._add_episodes(twin_id, inputs) if self._rule.kind is RuleKind.WHEN else []
        if inputs.doubt_us == END_US:  # it has no sources
            report.counts.unchecked.add(inputs.doubt)
            return
        by_own_times = bool(private) or self._goes_by_own_times(inputs)
        course = self._course(twin_id, inputs, by_own_times=by_own_times)
        case = self._case(twin_id, inputs, course)
        add = partial(self._add_act, twin_id)
        if by_own_times and self._goes_by_episodes():
            report.by_episodes += 1
            reached_us = EpisodeJudge(case, episodes, add).follow(course)
        else:
            reached_us = Judge(case, None if by_own_times else self._models, add).follow(course)
        if reached_us is not None:
            after = f", after {moment(reached_us)}" if reached_us > period.from_us else ""
            report.cut_at = f"in {twin_id}{after}"

    def _course(self, twin_id: str, inputs: Inputs, *, by_own_times: bool) -> Course:
        view = self._view
        report = self._report
        period = self._period
        is_raw = not by_own_times and (self._as_recorded or self._rule.second is not None)
        if not is_raw:
            for source in inputs.sources:
                report.corrections += count_in(view, source.twin_id, source.key, period)
        if by_own_times:
            report.by_own_times += 1
            return own_times.course(view, twin_id, inputs, period, self._work)
        report.other_units += any(source.eras for source in inputs.sources)
        course = transactions.course(view, twin_id, inputs, period, self._work, is_raw=is_raw)
        return transactions.by_sample(course) if report.each_sample else course

    def _is_private(self, series: ReadableSeries) -> bool:
        """Returns whether a private series has more in the period than public samples."""
        view, period = self._view, self._period
        if gaps.of_series(view, series, period) or fleet.sums(view, [series], period):
            return True
        return not span_in(view, series.twin_id, series.key, period)

    def _rule_reads(self, twin_id: str, inputs: Inputs) -> bool:
        """Returns whether the rule could read its inputs now. The second edition reads its twin."""
        view = self._view
        author = acting_identity(f"{self._report.member}/{self._rule.name}@1")
        wanted = [(twin_id, path) for path in self._rule.paths] if self._rule.second is None else []
        paths = {related_path(path)[1] for path in self._related}
        others = (source for source in inputs.sources if source.twin_id not in ("", twin_id))
        wanted += [(other.twin_id, other.key) for other in others if other.key in paths]
        return all(
            view.visibility.access(view.twin(holder_id))
            .decide(author, Permission.READ, path)
            .allowed
            for holder_id, path in wanted
        )

    def _goes_by_own_times(self, inputs: Inputs) -> bool:
        """Transactions can mislead about a duration, and hide the clock of imported history."""
        second = self._rule.second
        if second is None or self._as_recorded:
            return False
        if self._report.each_sample or second.duration_us:
            return True
        needs_clock = self._condition.reads_now or bool(second.relationships)
        return needs_clock and own_times.is_imported(self._view, inputs, self._period.from_us)

    def _goes_by_episodes(self) -> bool:
        """The episodes know nothing of what the rule would have done to its own condition."""
        own = {
            path
            for action in self._rule.actions
            if not action.relationship
            for path, _ in action.assignments
        }
        is_apart = own.isdisjoint(keys_holding(self._condition.paths))
        return is_apart and self._condition.duration_us > 0 and not self._report.each_sample

    def _add_episodes(self, twin_id: str, inputs: Inputs) -> list[Episode]:
        """They get only the condition's inputs: others would be readings."""
        condition = self._condition
        if {*self._paths} != {*condition.paths}:
            inputs = self._inputs(twin_id, condition.paths) or inputs
        period = self._period._replace(from_us=0) if condition.in_total else self._period
        episodes, is_whole = history.episodes(self._view, inputs, period, self._episode_work)
        self._report.cut_episodes += not is_whole
        path = condition.peak_path
        key = path_in_twin(path)
        unit = next((source.unit for source in inputs.sources if source.key == key), "")
        self._report.add_episodes(
            twin_id, unit, episodes, self._period, self._view.visibility.time_us
        )
        return [episode for episode in episodes if episode.overlaps(*self._period)]

    def _case(self, twin_id: str, inputs: Inputs, course: Course) -> Case:
        view = self._view
        path = self._rule.path
        report = self._report
        case = Case(
            condition=self._condition,
            twin_id=twin_id,
            columns={source.column for source in inputs.sources},
            period=self._period,
            related=cache(partial(_only_target, view, twin_id)),
            limits=self._limits,
            protocol=report.protocol,
            counts=report.counts,
            work=self._work,
        )
        if path and view.visibility.reads(TwinId(twin_id), path):
            first = min((step.update[:2] for step in course.steps if step.update), default=(0, 0))
            case.derived = value_at(
                view, twin_id, path, version_before(view, twin_id, *first)
            ).value
        return case

    def _add_act(self, twin_id: str, act: Act) -> None:
        report = self._report
        report.count += 1
        report.failures += bool(act.reason)
        if len(report.outcomes) < report.limit:
            self._work.left -= QUERY_WORK
            for _, before, after in act.inputs:
                self._work.charge_for(before)
                self._work.charge_for(after)
            report.outcomes.append(self._outcome(twin_id, act))

    def _outcome(self, twin_id: str, act: Act) -> TrialOutcome:
        view = self._view
        update = act.step.update
        count = 0
        action = self._rule.fan_out
        sentences = [act.reason, *map(sentence, act.operations)]
        if self._condition.silent and act.written_us:
            sentences.insert(0, f"nothing was written since {moment(act.written_us)}")
        if action is not None and act.each:
            links = _targets(view, twin_id, action.relationship).subquery()
            count = view.scalar(select(func.count()).select_from(links))
            self._work.left -= count
            targets = f"for each {EACH_ID} of the {count:,} related by {action.relationship}"
            sentences += [f"{targets}: {sentence(operation)}" for operation in act.each]
        transaction_id = ""
        if update and update.version:
            query = select(schema.transactions.c.transaction_id)
            position = {"height": update.height, "transaction_index": update.transaction_index}
            transaction_id = view.scalar(query.filter_by(**position)) or ""
        return TrialOutcome(
            verdict=act.kind,
            twin_id=twin_id,
            time_us=act.time_us,
            block_time_us=update.block_time_us if update else act.step.now_us,
            height=update.height if update else 0,
            transaction_id=bytes.fromhex(transaction_id),
            version=update.version if update else 0,
            sentences=tuple(filter(None, sentences)),
            inputs=tuple(RuleInput.of(*source) for source in act.inputs),
            triggered=update is None,
            related_twins=count,
        )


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

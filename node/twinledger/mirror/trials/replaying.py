"""Replays the history of a rule's twins, within a limit of work, and reports on it."""

import heapq
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import deepcopy
from functools import cache, partial
from itertools import groupby
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import Row, select

from twinledger.consortium.members import load_consortium
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import is_rule_version
from twinledger.ledger.untrusted import shortened
from twinledger.mirror.database import schema
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX, is_series
from twinledger.mirror.reading.paging import check_limit
from twinledger.mirror.reading.series.corrections import count_in
from twinledger.mirror.reading.series.past_values import keys_below, keys_holding, value_at
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials.answers import Trial, TrialOutcome
from twinledger.mirror.trials.backtest import Backtest, Counts, Judgement
from twinledger.mirror.trials.checking import checked
from twinledger.mirror.trials.timeline import TWIN_FIELDS, Timeline, Update, Write
from twinledger.proofs.wording.operations import describe
from twinledger.proofs.wording.phrases import moment, plural
from twinledger.twins.access_rules import Permission
from twinledger.twins.models.records import find_model
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.deciding import CAUSES, acting_identity
from twinledger.twins.rules.definitions import Definition
from twinledger.twins.rules.printing import print_rule
from twinledger.twins.rules.well_formed import read_definition
from twinledger.v1.operation_pb2 import Operation

WORK_MAX: Final = 4_000_000
"""The work of one trial. A step of an expression is 1."""
_ROW_WORK: Final = 30
_TWIN_WORK: Final = 5_000
_KEY_WORK: Final = 500
_PARTS_MAX: Final = 32
"""The properties below one input that are followed, to see whether it was stored in parts."""
_PATHS_LENGTH_MAX: Final = 300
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
) -> Trial:
    """Returns what a rule would have done, had it bound its twins during a period.

    Args:
        view: The view.
        text: The rule's text.
        since_us: The beginning, by the own times of samples and devices, else by block times.
        until_us: The end by the same clock, which is excluded.
        twin_id: If given, only this one of the rule's twins.
        each_sample: Whether the samples of a batch are replayed one by one.
        limit: The most outcomes to list.
        member: The member with whose rights the rule would act, if not the reader's.

    Raises:
        LedgerError: INVALID_RULE, TWIN_NOT_FOUND, MODEL_NOT_FOUND or BAD_REQUEST.
    """
    check_limit(limit)
    if until_us is not None and until_us < since_us:
        raise LedgerError(Code.BAD_REQUEST, "since is later than until")
    result = checked(view, text)
    result.require_valid()
    definition = read_definition(result.definition)
    period = Period.of(since_us, until_us)
    replay = _Replay(view, definition, member or view.reader.member, period, each_sample, limit)
    for each in _twin_ids(view, definition, twin_id):
        if not replay.add_twin(view.twin(each)):
            break
    return Trial(
        text=print_rule(result.definition),
        kind=definition.kind.value,
        since_us=since_us,
        until_us=until_us,
        each_sample=each_sample,
        twins=replay.twins,
        replayed=replay.counts.replayed,
        unseen_samples=replay.unseen_samples,
        in_dead_time=replay.counts.in_dead_time,
        count=replay.count,
        failures=replay.failures,
        outcomes=tuple(replay.outcomes),
        complete=not [*replay.gaps()],
        notes=(*replay.remarks(), *replay.gaps()),
        height=view.height,
    )


def _twin_ids(view: View, definition: Definition, only: str | None) -> Sequence[str]:
    """Returns the visible twins in a rule's scope; more than a trial has work for are left out."""
    sort, _, subject = definition.scope.partition("/")
    if only is not None:
        if subject != (view.twin(only).twin_id if sort == "twin" else view.twin(only).model):
            raise LedgerError(Code.BAD_REQUEST, f"the rule is for the {sort} {subject}, not {only}")
        return [only]
    if sort == "twin":
        return [subject]
    twin_id = schema.twins.c.twin_id
    query = select(twin_id).where(schema.twins.c.model == subject, rights.sees(view, twin_id))
    query = query.order_by(twin_id).limit(WORK_MAX // _TWIN_WORK + 1)
    return [row.twin_id for row in view.rows(query)]


class _Replay:
    """One trial while it runs."""

    def __init__(
        self,
        view: View,
        definition: Definition,
        member: str,
        period: Period,
        each_sample: bool,
        limit: int,
    ) -> None:
        self.counts = Counts()
        self.outcomes: list[TrialOutcome] = []
        self.twins = self.count = self.failures = self.unseen_samples = self._corrections = 0
        self._view = view
        self._definition = definition
        self._member = member
        self._period = period
        self._each_sample = each_sample
        self._limit = limit
        self._limits = load_consortium(view.state).limits
        self._find_model = cache(partial(find_model, view.state))
        self._definition_of = rules.definitions(view)
        self._deadline = view.connection.get_execution_options().get("deadline") or INT_MAX
        self._hidden = self._closed_to_rule = 0
        self._cut_at = ""

    def add_twin(self, twin: TwinRecord) -> bool:
        """Replays a twin. Returns False if the work ran out."""
        view, twin_id, paths = self._view, twin.twin_id, self._definition.paths
        self.counts.work += _TWIN_WORK
        if self._is_spent():
            self._cut_at = f"before {twin_id}"
            return False
        if not all(view.visibility.reads(twin_id, path) for path in paths):
            self._hidden += 1
            return True
        self.twins += 1
        self._closed_to_rule += not self._rule_reads(twin)
        keys = sorted({*keys_holding(paths), *self._parts(twin_id)})
        keys = [key for key in keys if view.visibility.reads(twin_id, key)]
        self.counts.work += _KEY_WORK * len(keys)
        self._corrections += sum(count_in(view, twin_id, key, self._period) for key in keys)
        timeline = Timeline(view, twin_id, keys, view.visibility.reads_all_of(twin_id))
        if versions := timeline.versions(self._period):
            self._replay(timeline, versions)
        return not self._cut_at

    def _parts(self, twin_id: str) -> Iterator[str]:
        """Yields the properties below the rule's inputs, which make reading those an error."""
        for path in self._definition.paths:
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
            self._cut_at = f"in {twin_id}{reached}"

    def _judge_transaction(self, backtest: Backtest, transaction: list[Update]) -> bool:
        """Judges a transaction, or each of its samples. Returns False if the work ran out."""
        # Conditions never see the effects of the `when`s that did fire after the same transaction.
        acted = (
            i
            for i, u in enumerate(transaction)
            if rules.is_when(u.row.authors, self._definition_of)
        )
        first = next(acted, len(transaction))
        causes = [update for update in transaction[:first] if update.row.kind in CAUSES]
        if not causes or is_rule_version(causes[0].row.authors):
            first = 0
        elif not self._judge_cause(backtest, transaction[:first]):
            return False
        if first < len(transaction):
            backtest.take([write for update in transaction[first:] for write in update.writes])
        return True

    def _judge_cause(self, backtest: Backtest, updates: list[Update]) -> bool:
        writes, row = [write for update in updates for write in update.writes], updates[-1].row
        for step in _by_sample(writes) if self._each_sample else [writes]:
            if self._is_spent():
                return False
            samples = [write for write in step if is_series(write.key)]
            time_us = max([each.time_us for each in samples or step], default=row.time_us)
            replayed = self.counts.replayed
            if (judgement := backtest.judge(step, time_us, row.block_time_us)) is not None:
                self._add_outcome(backtest, judgement, row)
            if len(samples) > 1 and self.counts.replayed > replayed and not self._each_sample:
                self.unseen_samples += len(samples) - len({each.key for each in samples})
        return True

    def _add_outcome(self, backtest: Backtest, judgement: Judgement, update: Row[Any]) -> None:
        self.count += 1
        self.failures += bool(judgement.reason)
        if len(self.outcomes) == self._limit:
            return
        self.counts.work += _KEY_WORK
        cause = select(schema.transactions.c.transaction_id).filter_by(
            height=update.height, transaction_index=update.transaction_index
        )
        sentences = [_sentence(each) for each in judgement.operations]
        self.outcomes.append(
            TrialOutcome(
                verdict=judgement.verdict,
                twin_id=backtest.twin_id,
                time_us=backtest.time_us,
                block_time_us=update.block_time_us,
                height=update.height,
                transaction_id=bytes.fromhex(self._view.scalar(cause)),
                version=update.version,
                sentences=tuple(filter(None, (judgement.reason, *sentences))),
                inputs=backtest.inputs(),
            )
        )

    def _is_spent(self) -> bool:
        return self.counts.work > WORK_MAX or time.monotonic() > self._deadline - _SPARE_SECONDS

    def _rule_reads(self, twin: TwinRecord) -> bool:
        """Returns whether the rule could read its inputs now."""
        author = acting_identity(f"{self._member}/{self._definition.name}@1")
        access, paths = self._view.visibility.access(twin), self._definition.paths
        return all(access.decide(author, Permission.READ, path).allowed for path in paths)

    def remarks(self) -> Iterator[str]:
        """Yields the sentences that say what was replayed, and how."""
        replayed, twins = self.counts.replayed, plural(self.twins, "twin")
        how = "each sample as a transaction of its own" if self._each_sample else "as recorded"
        yield f"Replayed {plural(replayed, 'transaction')} of {twins}, {how}."
        yield "The period goes by the readings' own times, not by when they were recorded."
        if self.unseen_samples:
            yield (
                "A rule reads only the latest sample of a batch, so it would never have seen"
                f" {plural(self.unseen_samples, 'sample')}. Each can be replayed by itself."
            )
        if self._corrections:
            yield (
                f"The samples include {plural(self._corrections, 'correction')}. The replay takes"
                " each as if it had been recorded right, and leaves out those that were withdrawn."
            )
        yield from self._reasons_for_silence()
        if self._closed_to_rule:
            yield (
                f"A rule of {self._member} may not read its inputs on"
                f" {plural(self._closed_to_rule, 'twin')}. The replay assumes that it may."
            )

    def _reasons_for_silence(self) -> Iterator[str]:
        """Yields the sentences that say why the rule would not have acted more often."""
        counts = self.counts
        absent = sorted(set(self._definition.expression.paths) - counts.valued)
        if absent and counts.replayed:
            yield f"There was never a value at {shortened(', '.join(absent), _PATHS_LENGTH_MAX)}."
        if counts.stayed_true:
            stayed = plural(counts.stayed_true, "transaction")
            yield f"The condition was true already before {stayed}, which fires nothing."
        if counts.in_dead_time:
            some = ", among them" if counts.in_dead_time > len(counts.held_back) else ":"
            times = "; ".join(f"{moment(time_us)}, {twin}" for twin, time_us in counts.held_back)
            held_back = plural(counts.in_dead_time, "firing")
            yield f"The dead time would have held back {held_back}{some} {times}."

    def gaps(self) -> Iterator[str]:
        """Yields a sentence for each part of the period that was not judged."""
        if self._hidden:
            yield f"Left out {plural(self._hidden, 'twin')} whose inputs you may not read."
        if self._view.history_from > 1:
            yield f"The mirror lacks the history before block {self._view.history_from:,}."
        if self.counts.undecided:
            undecided = plural(self.counts.undecided, "transaction")
            yield f"Left out {undecided} with a value that is pruned or too large."
        if self._cut_at:
            yield f"Cut short {self._cut_at}: choose a shorter period, or one twin."


def _sentence(planned: Operation) -> str:
    """Returns the words for an operation, without the time of the cause, which they all state."""
    brief = deepcopy(planned)
    getattr(brief, brief.WhichOneof("kind") or "").ClearField("observed_at_us")
    return describe(brief, done=False)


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


def _only_target(view: View, twin_id: str, name: str) -> str:
    """Returns the target of a twin's only readable relationship of a name, as it is now."""
    link = schema.relationships.c
    readable = rights.reads(view, link.source_id, f"{RELATIONSHIP_PREFIX}{name}/" + link.target_id)
    query = select(link.target_id).where(link.source_id == twin_id, link.name == name, readable)
    rows = view.rows(query.limit(2))
    if len(rows) != 1:
        raise LedgerError(Code.NO_RELATED_TWIN, f"{twin_id} has not exactly one {name}")
    return str(rows[0].target_id)

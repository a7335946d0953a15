"""Collects the outcomes of a trial, and says in sentences what was replayed and what was not."""

from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass, field
from typing import Final

from twinledger.ledger.untrusted import shortened
from twinledger.mirror.reading.causes.readings import input_paths
from twinledger.mirror.trials.answers import Trial, TrialOutcome
from twinledger.mirror.trials.backtest import Counts
from twinledger.proofs.wording.operations import describe
from twinledger.proofs.wording.phrases import moment, plural
from twinledger.twins.rules.definitions import ActionKind, Definition, RuleKind, Second
from twinledger.v1.operation_pb2 import Operation

TARGETS_MAX: Final = 32
"""The twins whose values are followed for one relationship, over its whole history."""
_PATHS_LENGTH_MAX: Final = 300


@dataclass(slots=True)
class Report:
    """The findings of one trial so far.

    Attributes:
        member: The member with whose rights the rule would act.
        by_own_times: The twins that were replayed by the readings' clock.
        hidden: The twins whose inputs the reader may not read.
        closed_to_rule: Those whose inputs the rule could not read.
        often_related: Those that have had more than `TARGETS_MAX` targets of one relationship.
        private: Those with a private input, which were replayed as if the rule could see it.
        blind: Those with a private input that were left out.
        lacking: Those of `private` whose samples have gaps.
        blind_notes: Why the mirror has none of their samples, if that is its own lack.
        cut_at: Where the work ran out; empty if it did not.
    """

    definition: Definition
    member: str
    each_sample: bool
    history_from: int
    counts: Counts = field(default_factory=Counts)
    outcomes: list[TrialOutcome] = field(default_factory=list)
    twins: int = 0
    by_own_times: int = 0
    count: int = 0
    failures: int = 0
    unseen_samples: int = 0
    corrections: int = 0
    hidden: int = 0
    closed_to_rule: int = 0
    often_related: int = 0
    private: int = 0
    blind: int = 0
    lacking: int = 0
    blind_notes: tuple[str, ...] = ()
    cut_at: str = ""

    def trial(self, text: str, since_us: int, until_us: int | None, height: int) -> Trial:
        """Returns the answer for a rule's text and period."""
        return Trial(
            text=text,
            kind=self.definition.kind.value,
            since_us=since_us,
            until_us=until_us,
            each_sample=self.each_sample,
            twins=self.twins,
            replayed=self.counts.replayed,
            unseen_samples=self.unseen_samples,
            in_dead_time=self.counts.in_dead_time,
            count=self.count,
            failures=self.failures,
            outcomes=tuple(self.outcomes),
            complete=not [*self.gaps()],
            notes=(*self.remarks(), *self.gaps()),
            height=height,
            twins_by_own_times=self.by_own_times,
            late_samples=self.counts.late,
        )

    def remarks(self) -> Iterator[str]:
        """Yields the sentences that say what was replayed, and how."""
        replayed, twins = self.counts.replayed, plural(self.twins, "twin")
        how = "each sample as a transaction of its own" if self.each_sample else "as recorded"
        if self.by_own_times:
            how = "each reading as if it had been recorded at its own time"
        if 0 < self.by_own_times < self.twins:
            how = f"{self.by_own_times:,} with {how}, and the others as recorded"
        yield f"Replayed {plural(replayed, 'transaction')} of {twins}, {how}."
        yield "The period goes by the readings' own times, not by when they were recorded."
        if self.private:
            yield (
                "Rules cannot see private samples, so on the ledger this one would NOT act on those"
                f" of {plural(self.private, 'twin')}. The replay takes them as if they were public."
            )
        if self.unseen_samples:
            yield (
                "A rule of the first edition reads only the latest sample of a batch, so it would"
                f" never have seen {plural(self.unseen_samples, 'sample')}. Each can be replayed by"
                " itself."
            )
        if self.corrections:
            yield (
                f"The samples include {plural(self.corrections, 'correction')}. The replay takes"
                " each as if it had been recorded right, and leaves out those that were withdrawn."
            )
        if self.definition.second is not None and self.twins:
            yield from self._clocks(self.definition.second)
            yield from self._assumptions(self.definition.second)
        yield from self._reasons_for_silence()
        if self.closed_to_rule:
            inputs = "related values" if self.definition.second else "inputs"
            yield (
                f"A rule of {self.member} may not read its {inputs} on"
                f" {plural(self.closed_to_rule, 'twin')}. The replay assumes that it may."
            )

    def _clocks(self, second: Second) -> Iterator[str]:
        reads_now = self.definition.expression.reads_now
        measured = " and ".join(["silence"] * bool(second.silent) + ["`now`"] * reads_now)
        if measured and self.by_own_times:
            yield (
                f"Clock: the readings' own times, which show {measured} in imported history. The"
                " ledger itself goes by block time, so it would have acted like this only if each"
                " reading had been sent at once."
            )
        if measured and self.by_own_times < self.twins:
            others = " for the other twins" if self.by_own_times else ""
            yield f"Clock{others}: block time, by which the ledger measures {measured}."
        if self.by_own_times:
            yield (
                "In imported history, the first value of a property or relationship counts from"
                " the first reading on, unless it states a time."
            )
        if self.counts.late:
            yield (
                f"{plural(self.counts.late, 'sample was', 'samples were')} recorded after later"
                " ones. The ledger judges those apart from the samples around them."
            )

    def _assumptions(self, second: Second) -> Iterator[str]:
        rule = self.definition
        if second.is_timed:
            yield (
                "It assumes that the rule was accepted when the period began, and that a mirror"
                " triggered it without delay, up to the period's end or now."
            )
        if rule.kind is RuleKind.DERIVE and second.terms.binds:
            yield "It assumes that no later rule derives the same property, which makes this fail."
        if rule.kind is RuleKind.WHEN and self.by_own_times and not second.is_timed:
            yield "Values that rules set count as readings here. On the ledger they fire no rule."
        if rule.kind is RuleKind.REQUIRE and self.count and self.by_own_times < self.twins:
            yield "Of each rejected transaction, it names the first sample that breaks the rule."
        if any(each.relationship and each.kind is not ActionKind.CREATE for each in rule.actions):
            yield "Actions go to the twins that are related today, as far as you may see them."

    def _reasons_for_silence(self) -> Iterator[str]:
        """Yields the sentences that say why the rule would not have acted more often."""
        counts = self.counts
        absent = sorted(set(input_paths(self.definition)) - counts.valued)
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
        if self.hidden:
            yield f"Left out {plural(self.hidden, 'twin')} whose inputs you may not read."
        if self.blind:
            yield (
                f"Left out {plural(self.blind, 'twin')} with a private series among the inputs."
                " Rules cannot see private samples."
            )
            yield from self.blind_notes
        if self.lacking:
            yield f"The private samples of {plural(self.lacking, 'twin')} have gaps in this period."
        if self.often_related:
            twins = plural(self.often_related, "twin")
            yield f"Left out {twins} with over {TARGETS_MAX} targets of a relationship over time."
        if self.history_from > 1:
            yield f"The mirror lacks the history before block {self.history_from:,}."
        if self.counts.undecided:
            undecided = plural(self.counts.undecided, "transaction")
            yield f"Left out {undecided} with a value that is pruned or too large."
        if self.cut_at:
            yield f"Cut short {self.cut_at}: choose a shorter period, or one twin."


def sentence(planned: Operation) -> str:
    """Returns the words for an operation, without the time of the cause, which they all state."""
    brief = deepcopy(planned)
    getattr(brief, brief.WhichOneof("kind") or "").ClearField("observed_at_us")
    return describe(brief, done=False)

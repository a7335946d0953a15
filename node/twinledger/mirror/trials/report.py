"""Collects the outcomes of a trial, and says in sentences what was replayed and what was not."""

from collections import Counter, deque
from collections.abc import Iterator, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.proofs.wording.phrases import moment, plural
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.definitions import ActionKind, Edition2Clauses, RuleKind
from twinledger.mirror.episodes.conditions import Condition, is_sampled
from twinledger.mirror.episodes.pieces import END_US, Episode, State
from twinledger.mirror.episodes.sources import PRUNED
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.trials.answers import Trial, TrialEpisode, TrialOutcome, UncheckedStretch
from twinledger.v1.operation_pb2 import Operation

_LIST_LENGTH_MAX: Final = 300
_NAMED_MAX: Final = 3


@dataclass(slots=True)
class Counts:
    """The figures of a trial, to which the judges of all its twins add.

    Attributes:
        held_back: The twins and times of the last few firings that fell into the dead time.
        stayed_true: How often the condition of a `when` was true, and had been so before.
        unseen: The samples that a rule of the first edition never read.
        late: The samples that came after later ones, under a rule of the second edition.
        valued: The paths that had a value after some transaction.
        unchecked: Why some steps or stretches could not be judged.
    """

    replayed: int = 0
    in_dead_time: int = 0
    held_back: deque[tuple[str, int]] = field(default_factory=lambda: deque(maxlen=_NAMED_MAX))
    stayed_true: int = 0
    unseen: int = 0
    late: int = 0
    valued: set[str] = field(default_factory=set)
    unchecked: set[str] = field(default_factory=set)


@dataclass(slots=True)
class Report:
    """The findings of one trial so far.

    Attributes:
        member: The member with whose rights the rule would act.
        limit: The length of each list.
        episodes: The first of them, by whether they have lasted.
        totals: The twins whose episodes add up to the duration of `in total`, and when they do.
        by_episodes: The twins among `by_own_times` whose episodes decide when the rule fires.
        corrections: The corrections that the replay takes as if the samples had always been right.
        other_units: The twins that were replayed as recorded, and whose units have changed.
        sees_all: Whether the reader sees every twin that the rule is for.
        migrated: The twins that had its model, and were migrated since the period began.
        hidden: The twins whose inputs the reader may not read.
        closed_to_rule: The twins whose inputs the rule could not read.
        private: The twins with a private input, replayed as if the ledger could see it.
        blind: The twins with a private input that were left out.
        lacking: The twins among `private` whose samples have gaps.
        blind_notes: Why the mirror has none of their samples, if that is its own lack.
        cut_episodes: The twins that have more episodes than there was work for.
        cut_at: Where the work ran out; empty if it did not.
    """

    condition: Condition
    member: str
    each_sample: bool
    limit: int
    history_from: int
    protocol: int
    counts: Counts = field(default_factory=Counts)
    outcomes: list[TrialOutcome] = field(default_factory=list)
    episodes: dict[bool, list[TrialEpisode]] = field(default_factory=lambda: {False: [], True: []})
    episode_counts: Counter[bool] = field(default_factory=Counter)
    not_checked: list[UncheckedStretch] = field(default_factory=list)
    totals: list[tuple[str, int]] = field(default_factory=list)
    twins: int = 0
    by_own_times: int = 0
    by_episodes: int = 0
    count: int = 0
    failures: int = 0
    corrections: int = 0
    other_units: int = 0
    sees_all: bool = True
    migrated: int = 0
    hidden: int = 0
    closed_to_rule: int = 0
    private: int = 0
    blind: int = 0
    lacking: int = 0
    blind_notes: tuple[str, ...] = ()
    cut_episodes: int = 0
    cut_at: str = ""

    def add_episodes(
        self, twin_id: str, unit: str, episodes: Sequence[Episode], period: Period, now_us: int
    ) -> None:
        """Adds a twin's episodes and unchecked stretches; for a total, the earlier ones too."""
        left_us = self.condition.duration_us if self.condition.in_total else 0
        for episode in episodes:
            if episode.state != State.HELD:
                if episode.state == State.UNKNOWN:
                    self.counts.unchecked.add(episode.reason)
                start_us = max(episode.start_us, period.from_us)
                end_us = min(episode.to_us, period.to_us)
                end = end_us if end_us < END_US else None
                if start_us < end_us and len(self.not_checked) < self.limit:
                    self.not_checked.append(
                        UncheckedStretch(twin_id, start_us, end, episode.reason)
                    )
                continue
            held_us = episode.held_us + max(
                min(episode.to_us, now_us) - episode.counted_us, 0
            )  # a value holds
            if 0 < left_us <= held_us and episode.start_us + left_us <= period.to_us:
                self.totals.append((twin_id, episode.start_us + left_us))
            left_us -= held_us
            if not episode.overlaps(*period):
                continue
            self.episode_counts[episode.lasted] += 1
            if len(self.episodes[episode.lasted]) < self.limit:
                self.episodes[episode.lasted].append(_listed(twin_id, unit, episode))

    def trial(self, text: str, since_us: int, until_us: int | None, height: int) -> Trial:
        """Returns the answer for a rule's text and period."""
        episodes = (self.episodes[True] + self.episodes[False])[: self.limit]
        return Trial(
            text=text,
            kind=self.condition.rule.kind.value,
            since_us=since_us,
            until_us=until_us,
            each_sample=self.each_sample,
            twins=self.twins,
            replayed=self.counts.replayed,
            unseen_samples=self.counts.unseen,
            in_dead_time=self.counts.in_dead_time,
            count=self.count,
            failures=self.failures,
            outcomes=tuple(self.outcomes),
            complete=not [*self.gaps()],
            notes=(*self.remarks(), *self.gaps()),
            height=height,
            twins_by_own_times=self.by_own_times,
            late_samples=self.counts.late,
            episode_count=self.episode_counts.total(),
            lasting_episodes=self.episode_counts[True],
            episodes=tuple(sorted(episodes, key=attrgetter("twin_id", "start_us"))),
            not_checked=tuple(self.not_checked),
            twins_over_total=len(self.totals) if self.condition.in_total else None,
        )

    def remarks(self) -> Iterator[str]:
        """Yields the sentences that say what was replayed, and how."""
        replayed = self.counts.replayed
        twins = plural(self.twins, "twin")
        how = "each sample as a transaction of its own" if self.each_sample else "as recorded"
        if self.by_own_times:
            how = "each reading as if it had been recorded at its own time"
        if 0 < self.by_own_times < self.twins:
            how = f"{self.by_own_times:,} with {how}, and the others as recorded"
        yield f"Replayed {plural(replayed, 'transaction')} of {twins}, {how}."
        yield "The period goes by the readings' own times, not by when they were recorded."
        if self.twins and not self.sees_all:
            yield "It covers only the twins that you may see."
        yield from self._totals()
        if self.private:
            alarms = " Their readers would get its alarms." if self.condition.names else ""
            yield (
                "The ledger cannot see private samples, so there this rule would NOT act on those"
                f" of {plural(self.private, 'twin')}. The replay takes them as public.{alarms}"
            )
        if self.counts.unseen:
            yield (
                "A rule of the first edition reads only the latest sample of a batch, so it would"
                f" never have seen {plural(self.counts.unseen, 'sample')}. Each can be replayed by"
                " itself."
            )
        if self.corrections:
            yield (
                f"The samples include {plural(self.corrections, 'correction')}. The replay takes"
                " each as if it had been recorded right, and leaves out those that were withdrawn."
            )
        if self.other_units:
            yield (
                f"An input of {plural(self.other_units, 'twin')} has had another unit than the"
                " rule's. Like the ledger, a replay as recorded converts none."
            )
        if (second := self.condition.rule.second) is not None and self.twins:
            yield from self._clocks(second)
            yield from self._assumptions(second)
        yield from self._reasons_for_silence()
        if self.closed_to_rule:
            inputs = "related values" if self.condition.rule.second else "inputs"
            yield (
                f"A rule of {self.member} may not read its {inputs} on"
                f" {plural(self.closed_to_rule, 'twin')}. The replay assumes that it may."
            )

    def _totals(self) -> Iterator[str]:
        if self.totals:
            times = "; ".join(f"{moment(us)}, {twin}" for twin, us in self.totals[:_NAMED_MAX])
            some = ", among them" if len(self.totals) > _NAMED_MAX else ":"
            twins = plural(len(self.totals), "twin")
            yield f"The episodes add up to the rule's total on {twins}{some} {times}."

    def _clocks(self, second: Edition2Clauses) -> Iterator[str]:
        reads_now = self.condition.reads_now
        clocks = ["silence"] if second.silent else []
        if reads_now:
            clocks.append("`now`")
        measured = " and ".join(clocks)
        if self.by_episodes:
            yield (
                "It fires in each episode that is long enough. Late, corrected or null samples can"
                " make the ledger decide otherwise: replay them as recorded to see that."
            )
        if measured and self.by_own_times:
            yield (
                f"Clock: the readings' own times, which show {measured} in imported history. The"
                " ledger itself goes by block time, so it would have acted like this only if each"
                " reading had been sent at once."
            )
        if measured and self.by_own_times < self.twins:
            others = " for the other twins" if self.by_own_times else ""
            yield f"Clock{others}: block time, by which the ledger measures {measured}."
        if self.by_own_times and not all(map(is_sampled, self.condition.paths)):
            yield "Readings that are older than their twin get the first value of each property."
        if self.counts.late:
            yield (
                f"{plural(self.counts.late, 'sample was', 'samples were')} recorded after later"
                " ones. The ledger judges those apart from the samples around them."
            )

    def _assumptions(self, second: Edition2Clauses) -> Iterator[str]:
        rule = self.condition.rule
        if second.is_timed:
            yield (
                "It assumes that the rule was accepted when the period began, and that a mirror"
                " triggered it without delay, up to the period's end or now."
            )
        if Feature.OLD_DATA.is_in(self.protocol) and any(map(old_data.commands, rule.actions)):
            yield "For old samples, the ledger leaves out the commands and desired values."
        if rule.kind is RuleKind.DERIVE and second.terms.binds:
            yield "It assumes that no later rule derives the same property, which makes this fail."
        if rule.kind is RuleKind.REQUIRE and self.count and self.by_own_times < self.twins:
            yield "Of each rejected transaction, it names the first sample that breaks the rule."
        if any(
            action.relationship and action.kind is not ActionKind.CREATE for action in rule.actions
        ):
            yield "Actions go to the twins that are related today, as far as you may see them."

    def _reasons_for_silence(self) -> Iterator[str]:
        """Yields the sentences that say why the rule would not have acted more often."""
        counts = self.counts
        absent = sorted(set(self.condition.paths) - counts.valued)
        if absent and counts.replayed:
            yield f"There was never a value at {shortened(', '.join(absent), _LIST_LENGTH_MAX)}."
        if counts.stayed_true:
            stayed = plural(counts.stayed_true, "transaction")
            yield f"The condition was true already before {stayed}, which fires nothing."
        if counts.in_dead_time:
            some = ", among them" if counts.in_dead_time > len(counts.held_back) else ":"
            times = "; ".join(f"{moment(time_us)}, {twin}" for twin, time_us in counts.held_back)
            held_back = plural(counts.in_dead_time, "firing")
            alarm = (
                " An episode that outlasts it is still an alarm." if self.condition.names else ""
            )
            yield f"The dead time would have held back {held_back}{some} {times}.{alarm}"

    def gaps(self) -> Iterator[str]:
        """Yields a sentence for each twin or part of the period that was not judged."""
        yield from self._unchecked_twins()
        yield from self._unchecked_times()

    def _unchecked_twins(self) -> Iterator[str]:
        if not (self.sees_all or self.twins or self.hidden or self.blind):
            yield "Not checked: you may see no twin of this model."
        if self.migrated:
            yield f"Not checked: {plural(self.migrated, 'twin')} with another model today."
        if self.hidden:
            yield f"Not checked: {plural(self.hidden, 'twin')} whose inputs you may not read."
        if self.blind:
            yield (
                f"Not checked: {plural(self.blind, 'twin')} with a private series among the inputs."
                " Only its readers can try a rule on it, and not as recorded."
            )
            yield from self.blind_notes

    def _unchecked_times(self) -> Iterator[str]:
        if self.lacking:
            yield f"The private samples of {plural(self.lacking, 'twin')} have gaps in this period."
        if self.history_from > 1:
            yield f"The mirror lacks the history before block {self.history_from:,}."
        if reasons := sorted(self.counts.unchecked - {PRUNED}):
            yield f"Some of it was not checked: {shortened('; '.join(reasons), _LIST_LENGTH_MAX)}."
        elif self.by_episodes and self.not_checked and self.history_from <= 1:
            yield "Some stretches were not checked for episodes, as the condition fails there."
        if self.cut_episodes:
            twins = plural(self.cut_episodes, "twin")
            yield f"Not all episodes of {twins} were checked: choose a shorter period, or one twin."
        if self.cut_at:
            yield f"Cut short {self.cut_at}: choose a shorter period, or one twin."


def _listed(twin_id: str, unit: str, episode: Episode) -> TrialEpisode:
    return TrialEpisode(
        twin_id=twin_id,
        start_us=episode.start_us,
        end_us=episode.end_us,
        minutes=episode.held_us / MINUTE_US,
        peak=episode.peak,
        peak_us=episode.peak_us,
        unit=unit,
        gaps=episode.gaps,
        gap_minutes=episode.gap_us / MINUTE_US,
        confirmed=episode.confirmed,
        lasted=episode.lasted,
    )


def sentence(planned: Operation) -> str:
    """Returns the words for an operation, without the time of the cause, which they all state."""
    brief = deepcopy(planned)
    getattr(brief, brief.WhichOneof("kind") or "").ClearField("observed_at_us")
    return describe(brief, done=False)

"""The answers about a rule that nobody has added yet."""

from dataclasses import dataclass
from enum import StrEnum

from twinledger.mirror.causes.answers import RuleInput


@dataclass(frozen=True, slots=True)
class RuleProblem:
    """A mistake in a rule's text, or a warning about it. Lines and columns count from 1."""

    line: int
    column: int
    message: str


@dataclass(frozen=True, slots=True)
class TypedPart:
    """A part of a rule's text and its type."""

    text: str
    type: str


@dataclass(frozen=True, slots=True)
class RuleCheck:
    """A rule's text, checked against its model.

    Attributes:
        valid: Whether it has no problems.
        text: The rule as it would be stored, with every name in full; empty if it is not valid.
        explanation: What it does, in sentences.
    """

    valid: bool
    text: str
    explanation: tuple[str, ...]
    types: tuple[TypedPart, ...]
    problems: tuple[RuleProblem, ...]
    warnings: tuple[RuleProblem, ...]


class OutcomeKind(StrEnum):
    """The outcome that a rule would have had after one transaction."""

    FIRED = "fired"
    FAILED = "failed"
    REJECTED = "rejected"
    DERIVED = "derived"


@dataclass(frozen=True, slots=True)
class TrialOutcome:
    """One time that a rule would have acted.

    Attributes:
        time_us: The cause's own time: that of its sample or device, else that of its block.
        version: The twin's version after the cause.
        sentences: What it would have done, or why it would have failed.
        inputs: The parts of the twin that its condition or expression reads.
        triggered: Whether a trigger would have been the cause. Then `block_time_us` is when it was
            due, and there is no height, transaction or version.
        related_twins: The number of twins that its action on each related twin would reach today.
    """

    verdict: OutcomeKind
    twin_id: str
    time_us: int
    block_time_us: int
    height: int
    transaction_id: bytes
    version: int
    sentences: tuple[str, ...]
    inputs: tuple[RuleInput, ...]
    triggered: bool = False
    related_twins: int = 0


@dataclass(frozen=True, slots=True)
class TrialEpisode:
    """A stretch in which the condition of a `when` held. It may reach beyond the period.

    Attributes:
        end_us: None while its last value holds.
        minutes: Its length; without an end, up to its last reading.
        peak: The worst number in it, in `unit`; None if the condition reads none.
        gaps: How often it lacks readings, for `gap_minutes` in all.
        confirmed: Whether readings, and not only a value that holds, span the rule's duration.
        lasted: Whether `minutes` reaches that duration.
    """

    twin_id: str
    start_us: int
    end_us: int | None
    minutes: float
    peak: float | None
    peak_us: int | None
    unit: str
    gaps: int
    gap_minutes: float
    confirmed: bool
    lasted: bool


@dataclass(frozen=True, slots=True)
class UncheckedStretch:
    """A part of the period in which the condition of a `when` is not known. It may have no end."""

    twin_id: str
    start_us: int
    end_us: int | None
    reason: str


@dataclass(frozen=True, slots=True)
class Trial:
    """The outcomes of a rule in a period, which goes by effective time.

    Attributes:
        text: The rule as it would be stored.
        kind: `require`, `derive` or `when`.
        each_sample: Whether each sample was replayed as a transaction of its own.
        twins: The number of twins that were replayed.
        replayed: The number of transactions that were judged.
        unseen_samples: The samples that the rule never read, as a later one came with them.
        in_dead_time: How often the condition became true during the dead time.
        count: The number of all outcomes.
        failures: How many of them are failures.
        outcomes: The first of them, by twin and then as they were replayed.
        complete: False if the replay was cut short, or could not judge everything; see `notes`.
        notes: What a reader should know about this replay, in sentences.
        height: The height up to which history was replayed.
        twins_by_own_times: The twins that were replayed as if each reading had been recorded at its
            own time, and rightly. The others were as recorded.
        late_samples: Under a rule of the second edition, the samples of those others that were
            recorded after later ones.
        episode_count: The number of episodes, which depend on neither way of replaying.
        lasting_episodes: How many of them have `lasted`.
        episodes: Some of them, by twin and time. Those that have `lasted` are chosen first.
        not_checked: The first stretches of which it is not known whether they have episodes.
        twins_over_total: For `in total`, the twins whose episodes add up to it; else None.
    """

    text: str
    kind: str
    since_us: int
    until_us: int | None
    each_sample: bool
    twins: int
    replayed: int
    unseen_samples: int
    in_dead_time: int
    count: int
    failures: int
    outcomes: tuple[TrialOutcome, ...]
    complete: bool
    notes: tuple[str, ...]
    height: int
    twins_by_own_times: int = 0
    late_samples: int = 0
    episode_count: int = 0
    lasting_episodes: int = 0
    episodes: tuple[TrialEpisode, ...] = ()
    not_checked: tuple[UncheckedStretch, ...] = ()
    twins_over_total: int | None = None

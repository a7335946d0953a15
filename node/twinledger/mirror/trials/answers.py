"""The answers about a rule that nobody has added yet."""

from dataclasses import dataclass
from enum import StrEnum

from twinledger.mirror.reading.rules import RuleInput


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


class Verdict(StrEnum):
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

    verdict: Verdict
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
        outcomes: The first of them, by twin and then as recorded.
        complete: False if the replay was cut short, or could not judge everything; see `notes`.
        notes: What a reader should know about this replay, in sentences.
        height: The height up to which history was replayed.
        twins_by_own_times: Under a rule of the second edition, the twins that were replayed as if
            each reading had been recorded at its own time. The others were as recorded.
        late_samples: Under such a rule, the samples that were replayed after later ones.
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

"""The answers about firings."""

from dataclasses import dataclass
from typing import Any, cast

from twinledger.client import TwinUpdate
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.mirror.reading.series.corrected_causes import CorrectedCause
from twinledger.mirror.reading.series.past_values import UNKNOWN


@dataclass(frozen=True, slots=True)
class RuleInput:
    """A part of a twin that a rule reads, before and after the transaction that made it fire.

    Attributes:
        key: The path that the rule reads. A series stands for its latest sample.
        had_value: Whether there was a value before. If not, `before` is None.
        has_value: Whether there was one afterwards. If not, `after` is None.
        known: False if the value is too large, in a pruned block, or one of too many inputs; or if
            the history does not settle which value the rule read, or whether it could read it.
    """

    key: str
    before: CanonicalValue = None
    after: CanonicalValue = None
    had_value: bool = False
    has_value: bool = False
    known: bool = True

    @classmethod
    def of(cls, key: str, before: object, after: object) -> "RuleInput":
        """Returns the input with two values, each of which may be MISSING or UNKNOWN."""
        if before is UNKNOWN or after is UNKNOWN:
            return cls(key, known=False)
        old, new = (cast("CanonicalValue", None if x is MISSING else x) for x in (before, after))
        return cls(key, old, new, before is not MISSING, after is not MISSING)

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(
            self, before=value_to_json(self.before), after=value_to_json(self.after)
        )


@dataclass(frozen=True, slots=True)
class FiringEffect:
    """An update that a rule made, and the words that follow the rule's name in a sentence."""

    update: TwinUpdate
    sentence: str


@dataclass(frozen=True, slots=True)
class ExplainedFiring:
    """One time that a rule acted on a twin, or failed to.

    Attributes:
        rule: The rule's full name.
        failed: Whether it failed, and so had no effect.
        time_us: The time of the cause: the latest own time among the inputs that changed. In the
            second edition, that of the sample that fired it, or the end of its duration.
        transaction_id: The transaction that caused it.
        authors: That transaction's authors; none if the reader may read nothing that they did to
            the twin.
        effects: The updates that it made, as far as the reader may read them.
        code: The node's reason for a failure, which no proof covers; else None.
        detail: The particulars of a failure, only for those who read everything; else empty.
        condition: The rule's condition, or the expression that it derives, as text.
        inputs: The parts of the twin that `condition` reads, by key. In the second edition, as
            they were at `time_us`, with their previous values; `related/NAME/PATH` is of a related
            twin. A part and a notice have none.
        corrections: How many of the samples that the cause wrote to those parts were corrected
            later. The effects stay.
        corrected: The first of those corrections, the latest sample first.
        triggered: Whether a trigger caused it, and no update of the twin.
        related_id: The twin that it reached, if it is one part of an action on each related twin.
        notice: `rule-failed`, `rule-migrated` or `rule-unrelated`, if it only raised that event.
        fans_out: Whether it began an action on each related twin. The parts follow as firings.
        left_to_mirror: Whether it failed only since the ledger could not tell a duration, and its
            rule only raises alarms. A mirror judges those, so nothing was lost.
    """

    rule: str
    version: int
    twin_id: str
    failed: bool
    time_us: int
    block_time_us: int
    height: int
    transaction_index: int
    transaction_id: bytes
    authors: tuple[str, ...]
    effects: tuple[FiringEffect, ...]
    code: str | None
    detail: str
    condition: str
    inputs: tuple[RuleInput, ...]
    corrections: int = 0
    corrected: tuple[CorrectedCause, ...] = ()
    edition: int = 1
    triggered: bool = False
    related_id: str | None = None
    notice: str | None = None
    fans_out: bool = False
    left_to_mirror: bool = False

"""The decisions of rules: whether one holds or fires, and at what time. None needs a state.

Execution and ``twinledger rule try`` both decide with these functions.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, TypeAlias, final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.rules.evaluating import (
    MAX_STEPS,
    MISSING,
    EvaluationError,
    Meter,
    OutOfSteps,
    evaluate,
)
from twinledger.core.twins.rules.expressions import Node

CAUSES: Final = frozenset(
    {
        EventKind.TWIN_CREATED,
        EventKind.TWIN_UPDATED,
        EventKind.TWIN_MIGRATED,
        EventKind.SAMPLES_RECORDED,
        EventKind.SAMPLES_CORRECTED,
    }
)
"""The events after which a twin's rules run: all that can change what a rule reads."""

UNREADABLE: Final = "which lacks the right to read"
"""In the detail of a RULE_VIOLATED, the words before a path that the rule may not read."""

NOTICE_MIGRATED: Final = "rule-migrated"
NOTICE_UNRELATED: Final = "rule-unrelated"
NOTICE_FAILED: Final = "rule-failed"
NOTICES: Final = (NOTICE_FAILED, NOTICE_MIGRATED, NOTICE_UNRELATED)
"""The events that a rule with terms raises by itself. Their value is the rule's version."""

Read: TypeAlias = Callable[[str], object]
"""Returns the value at a path of a twin, or `MISSING`."""


@final
class Budget:
    """The work that a transaction may cause through the state, in the unit of `core.execution`."""

    __slots__ = ("is_spent", "limit", "used")

    def __init__(self, limit: int) -> None:
        self.limit: Final = limit
        self.used: int = 0
        self.is_spent: bool = False

    def charge(self, work: int) -> None:
        """Counts work, or raises RULE_TOO_COSTLY."""
        self.used += work
        if self.used > self.limit:
            self.used = self.limit  # the refused work is not done
            self.is_spent = True
            detail = f"the rules of one transaction may cause work of {self.limit:,}"
            raise LedgerError(Code.RULE_TOO_COSTLY, detail)

    def evaluate(self, node: Node, read: Read, now_us: int) -> CanonicalValue:
        """Returns the value of an expression, and counts each step as work.

        Raises:
            EvaluationError: it has no value.
            LedgerError: RULE_TOO_COSTLY.
        """
        meter = Meter(MAX_STEPS)
        try:
            return evaluate(node, read, now_us, meter)
        except OutOfSteps:
            detail = f"an expression may take {MAX_STEPS:,} steps"
            raise LedgerError(Code.RULE_TOO_COSTLY, detail) from None
        finally:
            self.charge(min(meter.used, MAX_STEPS))


def transaction_budget(limits: Limits) -> Budget:
    """Returns the budget of one transaction: for its rules, and the records that it replaces."""
    return Budget(limits.max_block_work // 2)


def acting_identity(version: str) -> IdentityRecord:
    """Returns the operator as which a rule's version reads and writes. It has no key."""
    return IdentityRecord(IdentityName(version), b"", Role.OPERATOR)


def leaf_keys(path: str) -> list[str]:
    """Returns the keys of the leaves that could hold a path: itself, then each map above it."""
    keys = [path]
    while path.count("/") > 1:
        path = path.rpartition("/")[0]
        keys.append(path)
    return keys


def entry_at(value: object, leaf_key: str, path: str) -> object:
    """Returns the part of a leaf's value at a path that begins with its key, or `MISSING`."""
    if len(path) > len(leaf_key):
        for name in path[len(leaf_key) + 1 :].split("/"):
            if not isinstance(value, dict) or name not in value:
                return MISSING
            value = value[name]
    return value


def stored_in_parts(path: str) -> EvaluationError:
    """Returns the error for reading a path that no leaf holds, but that has properties below it.

    If it were missing, a writer could hide a map from a rule by writing each entry at its own path.
    """
    return EvaluationError(f"{path} is stored in parts; a rule must read each by itself")


def is_true(condition: Node, read: Read, now_us: int, budget: Budget) -> bool:
    """Returns whether a condition is true. It is not if something that it needs is missing.

    Raises:
        EvaluationError: it fails for another reason, or its value is no bool.
        LedgerError: RULE_TOO_COSTLY.
    """
    try:
        value: object = budget.evaluate(condition, read, now_us)
    except EvaluationError as error:
        if error.missing:
            return False
        raise
    if value is True or value is False:
        return value is True
    raise EvaluationError("the condition is neither true nor false")


def holds(condition: Node, read: Read, now_us: int, budget: Budget) -> bool:
    """Returns whether a condition is true; False if it fails. Raises only RULE_TOO_COSTLY.

    It decides a `require`, and whether the condition of a `when` was true before.
    """
    try:
        return is_true(condition, read, now_us, budget)
    except EvaluationError:
        return False


def truth_of(part: Node, read: Read, now_us: int, budget: Budget) -> bool | None:
    """Returns the value of a part of a condition; None if it fails, or is no bool."""
    try:
        value: object = budget.evaluate(part, read, now_us)
    except EvaluationError:
        return None
    except LedgerError as refusal:
        as_failure(refusal, budget)
        return None
    return value if isinstance(value, bool) else None


def as_failure(error: LedgerError, budget: Budget) -> EvaluationError:
    """Returns the failure of a second-edition `when` with too many steps; raises any other error.

    Such a rule also reads earlier and related values, which the writer may be unable to repair. And
    an owner could keep every trigger out with one large value.
    """
    if error.code is not Code.RULE_TOO_COSTLY or budget.is_spent:
        raise error
    return EvaluationError(error.detail)


def time_of_cause(changed_at_us: Iterable[int], block_time_us: int) -> int:
    """Returns the time of a firing's cause, given the own times of the inputs that changed."""
    return min(max(changed_at_us, default=block_time_us), block_time_us)


def dead_time_is_over(dead_time_us: int, last_cause_us: int | None, cause_us: int) -> bool:
    """Returns whether a rule may fire again. `last_cause_us` is None if it never fired."""
    return dead_time_us == 0 or last_cause_us is None or cause_us - last_cause_us >= dead_time_us

"""The rules that act on twins: their versions, who accepted them, and when and why they fired.

Rules and acceptances are public, except that a twin's id is given only to those who see the twin.
"""

from dataclasses import dataclass
from typing import Any

from twinledger.client.records.twins import TwinUpdate
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.json_form import record_to_json, value_to_json
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.view import View


@dataclass(frozen=True, slots=True)
class RuleVersion:
    """One version of a rule.

    Attributes:
        id: Its full name, such as `acme/service@2`.
        kind: `require`, `derive` or `when`.
        model: The model whose twins it can bind; None if it is for one twin.
        twin_id: The one twin that it can bind; None if it is for a model.
        text: The rule, printed from the stored syntax tree.
        state: `active` if a member has accepted it, `added` if none has, or `disabled` if it was
            disabled everywhere or its member was removed.
        accepted_by: The members whose twins it binds, by name.
        authors: The identities that added it.
    """

    id: str
    version: int
    kind: str
    model: str | None
    twin_id: str | None
    text: str
    state: str
    accepted_by: tuple[str, ...]
    authors: tuple[str, ...]
    height: int
    block_time_us: int
    transaction_id: bytes


@dataclass(frozen=True, slots=True)
class RuleSummary:
    """A rule with its newest version and the older ones that members have accepted.

    Attributes:
        name: Its full name, such as `acme/service`.
        member: The member that added it, and with whose rights it acts.
        versions: The newest first.
    """

    name: str
    member: str
    versions: tuple[RuleVersion, ...]


@dataclass(frozen=True, slots=True)
class RuleInput:
    """A part of a twin that a rule reads, before and after the transaction that made it fire.

    Attributes:
        key: The path that the rule reads. A series stands for its latest sample.
        had_value: Whether there was a value before. If not, `before` is None.
        has_value: Whether there was one afterwards. If not, `after` is None.
        known: False if the value is hidden from the reader, too large, or in a pruned block.
    """

    key: str
    before: CanonicalValue = None
    after: CanonicalValue = None
    had_value: bool = False
    has_value: bool = False
    known: bool = True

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
class Firing:
    """One time that a rule acted on a twin, or failed to.

    Attributes:
        rule: The rule's full name.
        failed: Whether it failed, and so had no effect.
        time_us: The time of the cause: the latest own time among the inputs that changed.
        transaction_id: The transaction that caused it.
        authors: That transaction's authors.
        effects: The updates that it made, as far as the reader may read them.
        code: The node's reason for a failure, which no proof covers; else None.
        detail: The particulars of a failure, only for those who read everything; else empty.
        condition: The rule's condition, or the expression that it derives, as text.
        inputs: The parts of the twin that `condition` reads, by key.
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


def page(view: View, *, limit: int = 100, after: str | None = None) -> Page[RuleSummary]:
    """Returns rules by name, as they are now."""
    raise NotImplementedError


def get(view: View, name: str) -> RuleSummary:
    """Returns a rule with its newest 100 versions and all accepted ones. Raises RULE_NOT_FOUND."""
    raise NotImplementedError


def binding(view: View, twin_id: str) -> tuple[RuleVersion, ...]:
    """Returns the versions that bind a twin now, in the order of execution."""
    raise NotImplementedError


def firings(
    view: View,
    *,
    rule: str | None = None,
    twin_id: str | None = None,
    limit: int = 20,
    after: str | None = None,
) -> Page[Firing]:
    """Returns firings and failures, the newest first: all, or those of a rule, a twin or both."""
    raise NotImplementedError

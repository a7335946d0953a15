"""Finds the rules that bind a twin, and remembers them for the rest of a block."""

from __future__ import annotations

from functools import lru_cache
from typing import Final, final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import Overlay
from twinledger.core.twins.change import Detail
from twinledger.core.twins.private import contracts
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import binding, records
from twinledger.core.twins.rules.deciding import CAUSES, Budget, acting_identity
from twinledger.core.twins.rules.definitions import Definition, model_scope, twin_scope

_BYTES_PER_WORK: Final = 8
_NODE_WORK: Final = 5
_RULE_CHANGES: Final = frozenset(
    {
        EventKind.MODEL_REGISTERED,
        EventKind.RULE_ACCEPTED,
        EventKind.RULE_ENDED,
        EventKind.RULE_DISABLED,
        EventKind.TWIN_MIGRATED,
        EventKind.TWIN_TRANSFERRED,
    }
)
_FOLLOWED_WORK: Final = 10
"""The cost of each version that has followed a twin."""
_CACHED_VERSIONS: Final = 256
_CACHED_BYTES_MAX: Final = 2_048
"""The size of the largest record that stays decoded between blocks."""


@final
class ActiveRule:
    """A version of a rule that is in force.

    Attributes:
        name: Its name, such as ``acme/service@2``.
        full_name: That name without the version.
        member: The member that added it.
        definition: Its content.
        has_terms: Whether it follows its twins, or has parties.
        work: The cost of reading it from the state.
        paid_by: The index of the last transaction that paid for that. Each pays once.
    """

    __slots__ = (
        "_agreed_series",
        "_author",
        "_positions",
        "_relationships",
        "definition",
        "full_name",
        "has_terms",
        "member",
        "name",
        "paid_by",
        "work",
    )

    def __init__(self, name: str, definition: Definition, size: int) -> None:
        self.name: Final = name
        self.full_name: Final[str] = name.partition("@")[0]
        self.member: Final[MemberName] = names.member_of(IdentityName(name))
        self._author: IdentityRecord | None = None
        self._positions: Final[dict[str, int]] = {}
        self._relationships: list[str] | None = None
        self._agreed_series: list[tuple[str, str]] | None = None
        self.definition: Final = definition
        self.has_terms: Final[bool] = (
            definition.second is not None and definition.second.terms.binds
        )
        nodes = sum(len(expression.to_canonical()) for expression in definition.expressions) // 2
        self.work: Final[int] = size // _BYTES_PER_WORK + nodes * _NODE_WORK
        self.paid_by = -1

    def acceptance(self, state: Overlay, owner: str) -> int:
        """Returns the position in the chain at which an owner accepted the rule, or 0."""
        position = self._positions.get(owner)
        if position is None:
            position = records.acceptance_position(state, self.full_name, owner)
            self._positions[owner] = position
        return position

    @property
    def relationships(self) -> list[str]:
        """The relationships of its definition, which must walk all expressions to find them."""
        if self._relationships is None:
            self._relationships = self.definition.relationships
        return self._relationships

    @property
    def agreed_series(self) -> list[tuple[str, str]]:
        """The series that it reads, if it has parties."""
        if self._agreed_series is None:
            self._agreed_series = contracts.agreed_series(self.definition)
        return self._agreed_series

    @property
    def author(self) -> IdentityRecord:
        """The operator of its member as which it reads and writes. Most blocks never need it."""
        if self._author is None:
            self._author = acting_identity(self.name)
        return self._author


@final
class _Accepted:
    """The acceptances of one member, as far as they were needed."""

    __slots__ = ("by_family", "by_model", "has_families", "has_followed", "has_models", "has_twins")

    def __init__(self, state: Overlay, member: str, *, removed: bool) -> None:
        models = records.binding_count_key(member, "model")
        twins = records.binding_count_key(member, "twin")
        self.has_models: Final = not removed and state.tally(models) > 0
        self.has_twins: Final = not removed and state.tally(twins) > 0
        self.has_families: Final = not removed and state.tally(binding.families_key(member)) > 0
        followed = records.binding_count_key(member, "followed")
        self.has_followed: Final = not removed and state.tally(followed) > 0
        self.by_model: Final[dict[str, list[str]]] = {}
        self.by_family: Final[dict[str, tuple[list[str], int]]] = {}


@final
class RuleBook:
    """A cache of the rules in a block's state. It changes no outcome, and no charge of work.

    It is out of date after events for which `changes_rules` is true.
    """

    __slots__ = ("_accepted", "_agreed", "_none", "_rules")

    def __init__(self, agreed: Consortium) -> None:
        self._agreed: Final = agreed
        self._accepted: Final[dict[str, _Accepted]] = {}
        self._rules: Final[dict[str, ActiveRule | None]] = {}
        self._none: Final[list[str]] = []

    def accepted_for(self, state: Overlay, twin: TwinRecord, budget: Budget) -> list[str]:
        """Returns the versions for a twin, in their order. Some may not be in force."""
        accepted = self._accepted.get(twin.owner)
        if accepted is None:
            removed = self._agreed.member(twin.owner) is None  # nobody could disable its rules
            accepted = self._accepted[twin.owner] = _Accepted(state, twin.owner, removed=removed)
        versions = self._none
        if accepted.has_models:
            cached = accepted.by_model.get(twin.model)
            if cached is None:
                cached = records.load_binding(state, twin.owner, model_scope(twin.model))
                accepted.by_model[twin.model] = cached
            versions = cached
        if accepted.has_families:
            family = accepted.by_family.get(twin.model)
            if family is None:
                family = binding.family_versions(state, twin.owner, twin.model)
                accepted.by_family[twin.model] = family
            budget.charge(family[1])
            versions = versions + family[0]
        if accepted.has_twins:
            versions = versions + records.load_binding(state, twin.owner, twin_scope(twin.twin_id))
        if accepted.has_followed and (followed := binding.load_followed(state, twin.twin_id)):
            budget.charge(_FOLLOWED_WORK * len(followed))
            in_force = [
                followed_name
                for followed_name in followed
                if not self._has_ended(state, followed_name)
            ]
            return binding.with_followed(versions, in_force)
        return versions

    def _has_ended(self, state: Overlay, name: str) -> bool:
        if name in self._rules:
            return self._rules[name] is None
        return binding.has_ended(state, name, self._is_member)

    def _is_member(self, member: MemberName) -> bool:
        return self._agreed.member(member) is not None

    def find(self, state: Overlay, name: str) -> ActiveRule | None:
        """Returns an accepted version; None if it is not in force."""
        rule = self._rules.get(name)
        if rule is None and name not in self._rules:
            offer_interpreter_lock()
            rule = self._rules[name] = self._load(state, name)
        return rule

    def _load(self, state: Overlay, name: str) -> ActiveRule | None:
        if self._has_ended(state, name):
            return None
        raw = state.get(records.version_key(name))
        if raw is None:
            raise LedgerError(Code.DATA_DAMAGED, f"the accepted rule {name} is not in the state")
        return ActiveRule(name, decode_version(raw).definition, len(raw))


_decode_cached: Final = lru_cache(_CACHED_VERSIONS)(records.VersionRecord.decode)


def decode_version(raw: bytes) -> records.VersionRecord:
    """Returns a decoded version. The cache's key is the whole record, so it is never stale."""
    return (
        _decode_cached(raw) if len(raw) <= _CACHED_BYTES_MAX else records.VersionRecord.decode(raw)
    )


def changes_rules(events: list[Event]) -> bool:
    """Returns whether these events change which rules bind the twins of any owner and model."""
    return any(event.kind in _RULE_CHANGES for event in events)


@final
class Changed:
    """A twin that operations changed, and the versions that its owner accepted for it.

    Attributes:
        is_written: Whether its values may have changed. Else only its relationships did, or a rule
            was triggered for it.
    """

    __slots__ = ("accepted", "is_written", "last_operation", "twin")

    def __init__(
        self, twin: TwinRecord, accepted: list[str], last_operation: int, is_written: bool = True
    ) -> None:
        self.is_written: Final = is_written
        self.twin: Final = twin
        self.accepted: Final = accepted
        self.last_operation = last_operation


def changed_twins(
    book: RuleBook, state: Overlay, events: list[Event], budget: Budget
) -> list[Changed]:
    """Returns the twins with rules among the subjects of events, in the order of their first."""
    changed: list[Changed] = []
    by_id: dict[str, Changed | None] | None = None if len(events) == 1 else {}  # most have one
    for position, event in enumerate(events):
        if event.kind not in CAUSES:
            continue
        if by_id is not None and event.subject in by_id:
            if (earlier := by_id[event.subject]) is not None:
                earlier.last_operation = position
            continue
        twin = load_twin(state, TwinId(event.subject))
        accepted = book.accepted_for(state, twin, budget)
        if accepted:
            changed.append(Changed(twin, accepted, position))
        if by_id is not None:
            by_id[event.subject] = changed[-1] if accepted else None
    return changed


def touched_twins(
    book: RuleBook, state: Overlay, events: list[Event], details: list[Detail], budget: Budget
) -> list[Changed]:
    """Returns the other twins with rules whose relationships changed, or that have a trigger."""
    touched: list[Changed] = []
    seen: set[str] | None = None
    for detail in details:
        if detail.kind in CAUSES:
            continue
        if seen is None:
            seen = {event.subject for event in events if event.kind in CAUSES}
        if detail.twin_id not in seen:
            seen.add(detail.twin_id)
            twin = load_twin(state, TwinId(detail.twin_id))
            if accepted := book.accepted_for(state, twin, budget):
                touched.append(Changed(twin, accepted, detail.position, False))
    return touched

"""The part of a ledger that a transaction concerns, and what its operations make of it.

It is pure. It takes every operation to be allowed, since the ledger itself reports one that is not.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.rule_rights import Links
from twinledger.client.plans.consequences.rulebook import Rulebook, TwinFacts
from twinledger.client.plans.order import changed_twin
from twinledger.client.wire import batch_values, from_message
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import Subject, read_effect, read_rule, read_sign_off
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.numbers import add
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.policy import NO_POLICY, Policy

_WRITES: Final = ("create_twin", "update_twin", "record")


@dataclass(slots=True)
class TwinState:
    """A twin, as far as the caller may read it.

    Attributes:
        stored_model: Its model before the transaction.
        values: Its properties and latest samples, by the paths that rules read.
        latest_us: The time of each of those samples.
        writers: The identity that recorded each of them.
        contents: Its private values and files that are not erased.
        private_series: The names of its private series.
        hides_parts: Whether it has values or relationships that the caller may not read.
        hides_policy: Whether its policy has entries that the caller may not see.
        is_written: Whether the transaction writes to it, so that the ledger tests each `require`.
        relinked: The relationships that it changes, which has those tested that read along them.
        custodian: The member that has it, if that is not its owner.
    """

    facts: TwinFacts
    stored_model: str
    policy: Policy = NO_POLICY
    values: Mapping[str, Any] = field(default_factory=dict)
    latest_us: Mapping[str, int] = field(default_factory=dict)
    writers: Mapping[str, str] = field(default_factory=dict)
    links: Links = field(default_factory=dict)
    contents: Sequence[Content] = ()
    private_series: Sequence[str] = ()
    is_new: bool = False
    is_retired: bool = False
    hides_parts: bool = False
    hides_policy: bool = False
    is_written: bool = False
    relinked: frozenset[str] = frozenset()
    custodian: str | None = None

    def targets(self, relationship: str) -> list[str]:
        """Returns the twins to which it has a relationship."""
        return [target for name, target in self.links if name == relationship]


@dataclass(slots=True)
class Excerpt:
    """Some twins with all that decides about them. What is absent here is unknown.

    Attributes:
        fleets: Each owner's fleet rules by model; nothing under protocol 1.
        identities: The twins' writers and the parties of their sign-offs.
        members: The consortium's members, if sign-offs are examined.
        expected: The future twins of the models that the transaction registers or creates twins of.
    """

    now_us: int
    book: Rulebook
    twins: dict[str, TwinState] = field(default_factory=dict)
    fleets: dict[str, Mapping[str, Policy]] = field(default_factory=dict)
    identities: dict[str, IdentityRecord | None] = field(default_factory=dict)
    members: Collection[str] = ()
    expected: set[TwinFacts] = field(default_factory=set)

    def access(self, twin: TwinFacts) -> Access:
        """Returns what decides on access to a twin."""
        names = self.book.fleet_names(twin.model)
        fleet = {
            name: policy
            for name, policy in self.fleets.get(twin.owner, {}).items()
            if name in names
        }
        policy = self.twins[twin.id].policy if twin.id else NO_POLICY
        owner = MemberName(twin.owner)
        whole = policy.with_fleet(fleet, self.now_us)
        custodian = self.twins[twin.id].custodian if twin.id else None
        return Access(owner, whole, self.now_us, MemberName(custodian or owner))

    def after(self, operations: Sequence[Operation], member: str) -> "Excerpt":
        """Returns a copy to which a member's operations are applied."""
        book = Rulebook({**self.book.rules}, {**self.book.models})
        twins = {twin_id: replace(state) for twin_id, state in self.twins.items()}
        after = replace(self, book=book, twins=twins, fleets={**self.fleets}, expected=set())
        for operation in operations:
            book.apply(operation, member)
            if kind := operation.WhichOneof("kind"):
                _apply(after, kind, body := getattr(operation, kind), member)
                if twin := twins.get(changed_twin(operation)):
                    _change(twin, book, kind, body, member)
        return after


def _apply(excerpt: Excerpt, kind: str, body: Any, member: str) -> None:
    if kind == "register_model":
        owners = {member for rule in excerpt.book.rules.values() for member in rule.accepted_by}
        excerpt.expected |= {TwinFacts("", owner, body.model.id) for owner in owners}
    elif kind == "create_twin":
        excerpt.expected.add(TwinFacts("", member, body.model))
        facts = TwinFacts(body.twin_id, member, body.model)
        excerpt.twins[body.twin_id] = TwinState(facts, body.model, is_new=True)
    elif kind in ("put_fleet_rule", "delete_fleet_rule") and member in excerpt.fleets:
        fleet = excerpt.fleets[member]
        name = fleet_name(body.model)
        excerpt.fleets[member] = {**fleet, name: _policy(fleet.get(name, NO_POLICY), kind, body)}
    elif kind == "revoke_identity" and (record := excerpt.identities.get(body.identity)):
        excerpt.identities = {**excerpt.identities, body.identity: replace(record, revoked=True)}


def _change(twin: TwinState, book: Rulebook, kind: str, body: Any, member: str) -> None:
    twin.is_written |= kind in _WRITES
    match kind:
        case "create_twin" | "update_twin" | "record":
            _write(twin, body)
        case "migrate_twin":
            twin.facts = book.after_move(twin.facts, model=body.model)
            _write(twin, body)
        case "transfer_twin":
            twin.facts = book.after_move(twin.facts, owner=body.new_owner)
        case "hand_over":
            twin.custodian = body.receiver
        case "end_rule":
            kept = [version for version in twin.facts.followed if version.name != body.rule]
            twin.facts = twin.facts._replace(followed=kept)
        case "retire_twin":
            twin.is_retired = True
        case "relate" | "unrelate":
            link = body.name, body.target_id
            others = {key: maker for key, maker in twin.links.items() if key != link}
            twin.links = {link: member, **twin.links} if kind == "relate" else others
            twin.relinked |= {body.name}
        case _:
            twin.policy = _policy(twin.policy, kind, body)


def _policy(policy: Policy, kind: str, body: Any) -> Policy:
    match kind:
        case "put_access_rule" | "put_fleet_rule":
            return policy.with_rule(read_rule(body.rule, WIDEST_LIMITS))
        case "delete_access_rule" | "delete_fleet_rule":
            rule = policy.rule(body.path, Subject.parse(body.subject), read_effect(body.effect))
            return policy.without_rule(rule) if rule else policy
        case "put_sign_off":
            return policy.with_sign_off(read_sign_off(body.sign_off, WIDEST_LIMITS))
        case "delete_sign_off":
            return policy.without_sign_off(body.path)
    return policy


def _write(twin: TwinState, body: Any) -> None:
    twin.values, twin.latest_us = values, latest_us = {**twin.values}, {**twin.latest_us}
    for change in getattr(body, "changes", ()):
        old = values.pop(path := path_of(change), 0)
        if change.HasField("set"):
            values[path] = from_message(change.set)
        elif change.HasField("increment"):
            amount = from_message(change.increment)
            is_number = isinstance(old, int | float)
            values[path] = (
                add(old, amount) if is_number and isinstance(amount, int | float) else old
            )
    for batch in getattr(body, "batches", ()):
        path = f"telemetry/{batch.series}"
        for time_us, value in zip(batch.times_us[-1:], batch_values(batch)[-1:], strict=False):
            if time_us >= latest_us.get(path, 0):
                values[path], latest_us[path] = value, time_us

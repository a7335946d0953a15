"""Computes the effect of a change before anybody votes on it.

The same function previews a change for an operator and validates it in execution, so the change
that was reviewed is the one that happens.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import asdict, replace

from twinledger.consensus import NodeId
from twinledger.consensus.quorum import majority
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance import allowances
from twinledger.core.consortium.governance.changes import (
    AdmitMember,
    Change,
    ChangeProtocol,
    ChangeRules,
    GrantNamespaces,
    ReleaseSignOffs,
    RemoveMember,
)
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.consortium.members import Consortium, Member
from twinledger.core.consortium.namespaces import GRANTS_MAX, holder_of
from twinledger.core.consortium.nodes import Node
from twinledger.core.consortium.rules import (
    MEMBERS_MAX,
    RULE_RANGES,
    Rules,
    certificate_quorum,
)
from twinledger.core.consortium.storing import check_certified_without, check_distinct, check_quorum
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import RANGES, limits_fault
from twinledger.core.ledger.names import MemberName
from twinledger.core.ledger.untrusted import excerpt


@frozen
class Quorums:
    """The quorums of a consortium, for ordering and for certifying.

    Attributes:
        nodes: The nodes that order, one for each member.
        ordering: How many of them must respond to order a block: Raft's majority.
        cosigning: The nodes that cosign heads: all whose key is not disqualified.
        certifying: How many must cosign a head.
    """

    nodes: tuple[NodeId, ...]
    ordering: int
    cosigning: tuple[NodeId, ...]
    certifying: int

    @classmethod
    def of(cls, consortium: Consortium) -> Quorums:
        """Returns the quorums of a consortium, assuming that every member's node votes."""
        nodes = tuple(node.node_id for _, node in consortium.nodes)
        cosigning = tuple(n.node_id for _, n in consortium.nodes if not n.disqualified)
        certifying = certificate_quorum(consortium.rules, len(nodes))
        return cls(nodes, majority(len(nodes)), cosigning, certifying)

    def stop_ordering(self, answering: Collection[NodeId]) -> tuple[NodeId, ...]:
        """Returns the nodes whose loss, each on its own, would stop ordering."""
        return _fatal(self.nodes, answering, self.ordering)

    def stop_certifying(self, answering: Collection[NodeId]) -> tuple[NodeId, ...]:
        """Returns the nodes whose loss, each on its own, would stop certification."""
        return _fatal(self.cosigning, answering, self.certifying)


def _fatal(
    nodes: tuple[NodeId, ...], answering: Collection[NodeId], needed: int
) -> tuple[NodeId, ...]:
    """Returns the responding nodes if none can be spared, or all nodes if none responds."""
    up = [node for node in nodes if node in answering]
    return () if len(up) > needed else tuple(up or nodes)


@frozen
class Plan:
    """A change together with its ground, the state that it assumes.

    Attributes:
        ground: What ``agreed_terms_hash`` must still give when the change is proposed and decided,
            32 bytes.
        change: The change.
        before: The consortium now.
        after: The consortium once the change has taken effect and every member's node votes.
    """

    ground: bytes
    change: Change
    before: Consortium
    after: Consortium

    @property
    def hash(self) -> bytes:
        """The hash that a vote names."""
        return plan_hash(self.ground, self.change)

    def certifying(self, answering: Collection[NodeId]) -> tuple[int, int]:
        """Returns how many nodes can certify the block of the change, and how many must.

        The witnesses before the change certify it; nodes that it removes are not counted.
        """
        quorums = Quorums.of(self.before)
        remaining = {node.node_id for _, node in self.after.nodes}
        able = remaining.intersection(quorums.cosigning).intersection(answering)
        return len(able), quorums.certifying

    @property
    def newcomer(self) -> Member | None:
        """The member that is admitted, with its future record; None for other changes."""
        return _only_in(self.after, self.before)

    @property
    def removed(self) -> Member | None:
        """The member that is removed; None for other changes."""
        return _only_in(self.before, self.after)

    def namespace_holders(self) -> list[tuple[str, MemberName | None, MemberName | None]]:
        """Returns each namespace of a grant, with its holder before and after."""
        if not isinstance(self.change, GrantNamespaces):
            return []
        return [
            (namespace, holder_of(self.before, namespace)[1], holder_of(self.after, namespace)[1])
            for namespace in self.change.namespaces
        ]

    @property
    def percent(self) -> int:
        """More than this share of the members must approve."""
        return percent_of(self.before.rules, self.change)

    @property
    def approvals_needed(self) -> int:
        """The number of members that must approve."""
        return self.percent * len(self.before.members) // 100 + 1


def plan(before: Consortium, protocol: Protocol, change: Change, height: int) -> Plan:
    """Validates a change and returns its plan.

    Args:
        before: The consortium before the change.
        protocol: The agreed protocol.
        change: The change.
        height: The block in which it would be decided.

    Raises:
        LedgerError: NO_CHANGE, QUORUM_IMPOSSIBLE, BAD_PROPOSAL, PROTOCOL_NOT_LATER,
            MEMBER_NOT_FOUND, MEMBER_CONFLICT, JOIN_INVALID.
    """
    if isinstance(change, ChangeProtocol):
        protocol.changed(change, height)
        after = before
    elif isinstance(change, ReleaseSignOffs):
        if before.member(change.member) is not None:
            detail = f"{change.member} is still a member, and can sign for itself"
            raise LedgerError(Code.BAD_PROPOSAL, detail)
        after = before
    elif Feature.ALLOWANCES.is_in(protocol.at(height)) and allowances.settings_in(change):
        allowances.check_settings(allowances.settings_in(change), before)
        after = before
    else:
        after = _after(before, change)
        if after == before:
            raise LedgerError(Code.NO_CHANGE, "the proposal asks for what is in force already")
    return Plan(agreed_terms_hash(before, protocol), change, before, after)


def _only_in(consortium: Consortium, other: Consortium) -> Member | None:
    other_names = {member.name for member in other.members}
    return next((member for member in consortium.members if member.name not in other_names), None)


def agreed_terms_hash(consortium: Consortium, protocol: Protocol) -> bytes:
    """Returns the ground: the hash of the members' names and of all that they have agreed on.

    Admins and nodes are not part of it. A member changes those alone, and could otherwise
    invalidate every proposal that it dislikes.
    """
    ground: CanonicalValue = {
        "epoch": consortium.epoch,
        "members": [member.name for member in consortium.members],
        "limits": asdict(consortium.limits),
        "rules": asdict(consortium.rules),
        "namespaces": dict(consortium.namespaces),
        "protocol": protocol.encode(),
    }
    return domains.domain_hash(domains.GROUND, encode(ground))


def proposal_inputs_hash(consortium: Consortium, protocol: Protocol, change: Change) -> bytes:
    """Returns the hash of the part of the ground on which one change's plan depends.

    Every plan depends on who votes, and on how many must approve.
    """
    settings = {**asdict(consortium.rules), **asdict(consortium.limits)}
    replaced: CanonicalValue
    match change:
        case AdmitMember() | RemoveMember():
            replaced = consortium.rules.certificate_quorum
        case ChangeRules(rules, limits):
            replaced = {name: settings.get(name) for name, _ in (*rules, *limits)}
        case ChangeProtocol():
            replaced = protocol.encode()
        case ReleaseSignOffs():
            replaced = None
        case GrantNamespaces(namespaces, _):
            named = tuple([f"{namespace}:" for namespace in namespaces])
            replaced = {
                granted: member
                for granted, member in consortium.namespaces
                if f"{granted}:".startswith(named)
                or any(prefix.startswith(f"{granted}:") for prefix in named)
            }
    members: list[CanonicalValue] = [member.name for member in consortium.members]
    basis = [consortium.epoch, members, percent_of(consortium.rules, change), replaced]
    return domains.domain_hash(domains.PROPOSAL_BASIS, encode(basis))


def plan_hash(ground: bytes, change: Change) -> bytes:
    """Returns the hash of a change together with its ground."""
    return domains.domain_hash(domains.PLAN, encode([ground, change_value(change)]))


def percent_of(rules: Rules, change: Change) -> int:
    """Returns the percentage of the members that the approvals of this change must exceed."""
    match change:
        case AdmitMember():
            return rules.admit_member_percent
        case RemoveMember() | ReleaseSignOffs():
            return rules.remove_member_percent
        case ChangeRules() | GrantNamespaces():
            return rules.change_rules_percent
        case ChangeProtocol():
            return rules.change_protocol_percent


def change_value(change: Change) -> dict[str, CanonicalValue]:
    """Returns a change's canonical value, as it is hashed in plans and stored in proposals."""
    match change:
        case AdmitMember(join_file):
            return {"kind": "admit_member", "join_file": join_file}
        case RemoveMember(member):
            return {"kind": "remove_member", "member": member}
        case ChangeRules(rules, limits):
            return {"kind": "change_rules", "rules": dict(rules), "limits": dict(limits)}
        case ChangeProtocol(version, activation_height):
            return {
                "kind": "change_protocol",
                "version": version,
                "activation_height": activation_height,
            }
        case GrantNamespaces(namespaces, member):
            return {"kind": "grant_namespaces", "namespaces": list(namespaces), "member": member}
        case ReleaseSignOffs(member):
            return {"kind": "release_sign_offs", "member": member}


def _after(
    before: Consortium, change: AdmitMember | RemoveMember | ChangeRules | GrantNamespaces
) -> Consortium:
    match change:
        case AdmitMember(join_file):
            after = _admitted(before, JoinFile.parse(join_file).member)
        case RemoveMember(name):
            if before.member(name) is None:
                raise LedgerError(Code.MEMBER_NOT_FOUND, name)
            left = tuple(member for member in before.members if member.name != name)
            after = replace(before, members=left)
        case ChangeRules(rules, limits):
            after = replace(
                before,
                rules=replace(before.rules, **_numbers(rules, RULE_RANGES)),
                limits=replace(before.limits, **_numbers(limits, RANGES)),
            )
            if fault := limits_fault(after.limits):
                raise LedgerError(Code.BAD_PROPOSAL, fault)
        case GrantNamespaces(namespaces, member):
            after = _granted(before, namespaces, MemberName(member))
    check_quorum(after)
    if isinstance(change, RemoveMember):
        check_certified_without(before, change.member)
    return after


def _admitted(before: Consortium, member: Member) -> Consortium:
    # Its node counts only once it is promoted: until then it could not respond.
    learners: tuple[Node, ...] = tuple(replace(node, voter=False) for node in member.nodes)
    members = (*before.members, replace(member, nodes=learners))
    if len(members) > MEMBERS_MAX:
        raise LedgerError(Code.MEMBER_CONFLICT, f"a consortium has at most {MEMBERS_MAX} members")
    check_distinct(members)
    return replace(before, members=tuple(sorted(members, key=lambda member: member.name)))


def _granted(before: Consortium, namespaces: Iterable[str], member: MemberName) -> Consortium:
    if member and before.member(member) is None:
        raise LedgerError(Code.MEMBER_NOT_FOUND, member)
    grants = dict(before.namespaces)
    for namespace in namespaces:
        if member:
            grants[namespace] = member
        elif grants.pop(namespace, None) is None:
            raise LedgerError(Code.NO_CHANGE, f"no vote has granted {namespace}")
    if len(grants) > GRANTS_MAX:
        detail = f"at most {GRANTS_MAX} namespaces can be granted; take some back first"
        raise LedgerError(Code.BAD_PROPOSAL, detail)
    return replace(before, namespaces=tuple(sorted(grants.items())))


def _numbers(
    changes: Iterable[tuple[str, int]], ranges: Mapping[str, tuple[int, int]]
) -> dict[str, int]:
    for name, value in changes:
        if name not in ranges:
            raise LedgerError(Code.BAD_PROPOSAL, f"there is no rule or limit {excerpt(name)}")
        least, most = ranges[name]
        if not least <= value <= most:
            raise LedgerError(Code.BAD_PROPOSAL, f"{name} is from {least} to {most}")
    return dict(changes)

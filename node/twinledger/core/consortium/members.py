"""The consortium's record: its members at one height. Every header commits to this leaf."""

from __future__ import annotations

from dataclasses import asdict, field, fields, replace
from functools import lru_cache

from twinledger.core.consortium.nodes import Node, NodeCertificate, read_node, record_damaged
from twinledger.core.consortium.rules import DEFAULT_RULES, MEMBERS_MAX, Rules
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.state import StateView, decode_leaf

__all__ = [
    "CONSORTIUM_KEY",
    "Admin",
    "Consortium",
    "Member",
    "Node",
    "NodeCertificate",
    "consortium_hash",
    "load_consortium",
]

CONSORTIUM_KEY = b"consortium"


@frozen
class Admin:
    """An identity that acts for a member: its name within the member, and its public key."""

    name: str
    public_key: bytes


@frozen
class Member:
    """A member with its unrevoked admins and its nodes, each ordered by name."""

    name: MemberName
    admins: tuple[Admin, ...]
    nodes: tuple[Node, ...]
    entry: bytes = field(default=b"", init=False, repr=False, compare=False)
    """The bytes it was decoded from, kept to avoid encoding it again; empty in a changed copy."""

    def identity(self, admin: Admin) -> IdentityName:
        """Returns an admin's full name."""
        return IdentityName(f"{self.name}/{admin.name}")

    def to_json(self) -> object:
        """Returns its JSON form, with the admins' keys by name."""
        admins = {admin.name: admin.public_key for admin in self.admins}
        return {"name": self.name, "admins": admins, "nodes": self.nodes}


@frozen
class Consortium:
    """The whole consortium at one height.

    Attributes:
        name: Its name from the genesis file.
        members: The members, ordered by name.
        limits: The limits on transactions, twins and blocks.
        epoch: How often it has recovered from a lost quorum.
        set_number: How often its witness set has changed since genesis.
        rules: The thresholds for certificates and votes.
        leaving: Nodes that were replaced or whose member was removed, with their members, ordered
            by id. They take part in ordering until they have left the configuration, and count for
            nothing else.
        namespaces: The namespaces of models that votes have granted, with their members, ordered
            by namespace.
    """

    name: str
    members: tuple[Member, ...]
    limits: Limits
    epoch: int = 0
    set_number: int = 0
    rules: Rules = DEFAULT_RULES
    leaving: tuple[tuple[MemberName, Node], ...] = ()
    namespaces: tuple[tuple[str, MemberName], ...] = ()

    @property
    def nodes(self) -> tuple[tuple[MemberName, Node], ...]:
        """Every node with its member."""
        return tuple((member.name, node) for member in self.members for node in member.nodes)

    @property
    def peers(self) -> tuple[tuple[MemberName, Node], ...]:
        """All nodes that talk to each other, including leaving ones, with their members."""
        return (*self.nodes, *self.leaving)

    def member(self, name: MemberName) -> Member | None:
        """Returns the member of this name, if there is one."""
        for member in self.members:
            if member.name == name:
                return member
        return None

    def with_member(self, changed: Member) -> Consortium:
        """Returns the consortium with one member's record replaced."""
        members = tuple(changed if m.name == changed.name else m for m in self.members)
        return replace(self, members=members)

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
        members: dict[str, CanonicalValue] = {
            m.name: m.entry or _encode_member(m) for m in self.members
        }
        leaving: dict[str, CanonicalValue] = {
            node.node_id: {"member": member, "node": node.value()} for member, node in self.leaving
        }
        return encode(
            {
                "name": self.name,
                "members": members,
                "limits": asdict(self.limits),
                "epoch": self.epoch,
                "set_number": self.set_number,
                "rules": asdict(self.rules),
                **({"leaving": leaving} if leaving else {}),
                **({"namespaces": dict(self.namespaces)} if self.namespaces else {}),
            }
        )

    @classmethod
    @lru_cache(maxsize=8)  # it is read for every block and seldom changes
    def decode(cls, raw: bytes) -> Consortium:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        match decode_leaf(raw):
            case {
                "name": str(name),
                "members": dict(members),
                "limits": dict(limits),
                "epoch": int(epoch),
                "set_number": int(set_number),
                "rules": dict(rules),
                **other,
            } if (
                other.keys() <= {"leaving", "namespaces"} and type(epoch) is type(set_number) is int
            ):
                return cls(
                    name,
                    _read_members(members),
                    Limits(**_numbers(limits, Limits)),
                    epoch,
                    set_number,
                    Rules(**_numbers(rules, Rules)),
                    _read_leaving(other["leaving"]) if "leaving" in other else (),
                    _read_grants(other["namespaces"]) if "namespaces" in other else (),
                )
            case _:
                raise record_damaged()


def _encode_member(member: Member) -> bytes:
    admins: dict[str, CanonicalValue] = {a.name: a.public_key for a in member.admins}
    nodes: dict[str, CanonicalValue] = {node.node_id: node.value() for node in member.nodes}
    return encode({"admins": admins, "nodes": nodes})


@lru_cache(maxsize=2 * MEMBERS_MAX)  # after one member changes, all are read again
def _read_member(name: str, raw: bytes) -> Member:
    match decode_leaf(raw):
        case {"admins": dict(admins), "nodes": dict(nodes), **other} if not other:
            member = Member(
                MemberName(name),
                tuple(_read_admin(admin, key) for admin, key in admins.items()),
                tuple(read_node(node_id, node) for node_id, node in nodes.items()),
            )
            object.__setattr__(member, "entry", raw)  # safe: the object is not shared yet
            return member
        case _:
            raise record_damaged()


def _read_members(entries: dict[str, CanonicalValue]) -> tuple[Member, ...]:
    members = [_read_member(name, raw) for name, raw in entries.items() if isinstance(raw, bytes)]
    if len(members) != len(entries):
        raise record_damaged()
    return tuple(members)


def _read_leaving(value: object) -> tuple[tuple[MemberName, Node], ...]:
    if not isinstance(value, dict) or not value:
        raise record_damaged()
    return tuple(_read_leaver(node_id, leaver) for node_id, leaver in value.items())


def _read_leaver(node_id: str, value: object) -> tuple[MemberName, Node]:
    match value:
        case {"member": str(member), "node": dict(node), **other} if not other:
            return MemberName(member), read_node(node_id, node)
        case _:
            raise record_damaged()


def _read_grants(value: object) -> tuple[tuple[str, MemberName], ...]:
    if not isinstance(value, dict) or {type(item) for item in value.values()} != {str}:
        raise record_damaged()
    return tuple(sorted(value.items()))


def _read_admin(name: str, value: CanonicalValue) -> Admin:
    if not isinstance(value, bytes):
        raise record_damaged()
    return Admin(name, value)


def _numbers(value: dict[str, CanonicalValue], form: type[Limits | Rules]) -> dict[str, int]:
    numbers = {name: number for name, number in value.items() if type(number) is int}
    if numbers.keys() != {field.name for field in fields(form)} or len(numbers) != len(value):
        raise record_damaged()
    return numbers


def load_consortium(state: StateView) -> Consortium:
    """Returns the consortium in a state.

    Raises:
        LedgerError: DATA_DAMAGED if the state has none: genesis writes it, and nothing removes it.
    """
    raw = state.get(CONSORTIUM_KEY)
    if raw is None:
        raise LedgerError(Code.DATA_DAMAGED, "the state has no consortium record")
    return Consortium.decode(raw)


def consortium_hash(raw: bytes) -> bytes:
    """Returns the hash of the canonical leaf, to which a header commits."""
    return domains.domain_hash(domains.CONSORTIUM, raw)

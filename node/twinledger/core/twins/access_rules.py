"""Access rules as values, parsed from protobuf: subjects, paths, permissions and effects.

``docs/formats``, "Policy", defines their grammar. ``twins.access`` decides by them.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import IntEnum, IntFlag
from functools import lru_cache
from typing import Any, NewType

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.ledger import names
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.untrusted import excerpt
from twinledger.v1 import access_pb2

PolicyPath = NewType("PolicyPath", str)
"""A part of a twin, which begins with one of ``_TOPS``. Empty for the whole twin."""

WHOLE_TWIN = PolicyPath("")
RELATIONSHIPS = "relationship"
TELEMETRY = "telemetry"
COMMANDS = "command"
EVENTS = "event"
CUSTODIAN = "custodian"
"""The subject for the member that has a twin's thing."""


class Permission(IntFlag):
    """The permitted actions. The state stores the sum of their numbers."""

    READ = 1
    WRITE = 2
    RELATE = 4
    TRANSFER = 8
    ADMINISTER = 16
    COMMAND = 32
    CORRECT = 64
    """Since protocol 2. `~` never includes it, so that older programs grant what they did."""

    def __invert__(self) -> Permission:
        return Permission(~int(self) & (int(Permission.CORRECT) - 1))


def permissions_under(protocol: int) -> Permission:
    """Returns all permissions of a protocol version."""
    return ~Permission(0) | (
        Permission.CORRECT if Feature.CORRECTIONS.is_in(protocol) else Permission(0)
    )


class Effect(IntEnum):
    """Whether a rule grants or revokes. The numbers are used on the wire and in the state."""

    GRANT = 1
    REVOKE = 2


@dataclass(frozen=True, slots=True)
class Subject:
    """The identities that a rule applies to. A field that is None matches all.

    Attributes:
        text: The subject as written, which is how the state stores it.
        member: Only identities of this member.
        role: Only identities with this role.
        identity: Only this identity.
        of_custodian: Only identities of the member that has the twin's thing.
    """

    text: str
    member: MemberName | None = None
    role: Role | None = None
    identity: IdentityName | None = None
    of_custodian: bool = False

    def to_json(self) -> str:
        """Returns its JSON form: the subject as written."""
        return self.text

    @classmethod
    @lru_cache(maxsize=4096)  # the same few occur in nearly every policy
    def parse(cls, text: str) -> Subject:
        """Parses a subject, or raises BAD_SUBJECT."""
        parts = _SUBJECT.fullmatch(text)
        if parts is None:
            raise LedgerError(Code.BAD_SUBJECT, excerpt(text))
        member = parts["member"]
        identity = parts["identity"]
        role = parts["role"] or parts["any_role"] or parts["custodian_role"]
        return cls(
            text,
            MemberName(member) if member else None,
            Role[role.upper()] if role else None,
            IdentityName(identity) if identity else None,
            text.startswith(CUSTODIAN),
        )


@lru_cache(maxsize=4096)  # the same few identities sign nearly everything
def subjects_of(identity: IdentityName, role: Role) -> tuple[str, ...]:
    """Returns the texts of all subjects that match an identity in its role, narrowest first."""
    everyone = [f"everyone:{name}" for name in _role_names(role)]
    return tuple(dict.fromkeys([*parties_of(identity, role), *everyone, "everyone"]))


@lru_cache(maxsize=4096)
def subjects_of_custodian(identity: IdentityName, role: Role) -> tuple[str, ...]:
    """Returns what `subjects_of` does for an identity of a twin's custodian."""
    own = [f"{CUSTODIAN}:{name}" for name in _role_names(role)]
    return tuple(dict.fromkeys([*subjects_of(identity, role), *own, CUSTODIAN]))


@lru_cache(maxsize=4096)
def parties_of(identity: IdentityName, role: Role) -> tuple[str, str, str, str]:
    """Returns the subjects of its own member that match an identity. Each contains the one before.

    They are the identity, its role, the role that includes its own (or that again), and its member.
    """
    member, (own, wider) = names.member_of(identity), _role_names(role)
    of_member = f"member:{member}"
    return f"identity:{identity}", f"{of_member}:{own}", f"{of_member}:{wider}", of_member


def _role_names(role: Role) -> tuple[str, str]:
    """A delegate is an operator too. Otherwise it would escape every revocation for operators."""
    return role.name.lower(), (Role.OPERATOR if role is Role.DELEGATE else role).name.lower()


_ROLES = "|".join(role.name.lower() for role in Role)
_NAME = r"[A-Za-z0-9._-]{1,64}"
_SUBJECT = re.compile(
    rf"everyone(?::(?P<any_role>{_ROLES}))?"
    rf"|member:(?P<member>{_NAME})(?::(?P<role>{_ROLES}))?"
    rf"|identity:(?P<identity>{_NAME}/{_NAME})"
    rf"|{CUSTODIAN}(?::(?P<custodian_role>{_ROLES}))?"
)


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule that grants or revokes permissions for a subject at and below a path.

    Attributes:
        path: The path that it covers, with everything below.
        subject: The identities that it applies to.
        effect: Whether it grants or revokes.
        permissions: The permissions that it grants or revokes.
        expires_at_us: The first block time at which it no longer applies; None for never.
    """

    path: PolicyPath
    subject: Subject
    effect: Effect
    permissions: Permission
    expires_at_us: int | None = None


@dataclass(frozen=True, slots=True)
class FleetRule:
    """A rule of an owner for all its twins of a model, which is named without its version.

    Its other fields are those of a `Rule`. A compiled frozen dataclass cannot inherit them.
    """

    path: PolicyPath
    subject: Subject
    effect: Effect
    permissions: Permission
    expires_at_us: int | None
    model: str

    @staticmethod
    def of(rule: Rule, model: str) -> FleetRule:
        """Returns a rule as one for a model."""
        return FleetRule(
            rule.path, rule.subject, rule.effect, rule.permissions, rule.expires_at_us, model
        )


AnyRule = Rule | FleetRule


@dataclass(frozen=True, slots=True)
class SignOff:
    """A rule that requires several signatures at and below a path.

    Attributes:
        path: The path that it covers, with everything below.
        permissions: The actions that require it.
        required: The number of parties that must sign.
        parties: The parties that may sign. Each author counts for at most one.
        expires_at_us: The first block time at which it no longer applies; None for never.
    """

    path: PolicyPath
    permissions: Permission
    required: int
    parties: tuple[Subject, ...]
    expires_at_us: int | None = None


def in_force(item: AnyRule | SignOff, time_us: int) -> bool:
    """Returns whether a rule or sign-off has not expired at a block time."""
    return item.expires_at_us is None or time_us < item.expires_at_us


def upwards(path: str) -> Iterator[str]:
    """Yields the paths whose rules cover a path: itself, its ancestors, then the whole twin."""
    offer_interpreter_lock()
    while path:
        yield path
        path = path.rpartition("/")[0]
    yield WHOLE_TWIN


def _check_relationship(rest: str, _max_depth: int) -> None:
    name, slash, target = rest.partition("/")
    names.relationship(name)
    if slash:
        names.twin_id(target)


@dataclass(frozen=True, slots=True)
class _Top:
    """The first segment of a policy's path.

    Attributes:
        check_rest: Checks what follows the slash, given the greatest depth of a path.
        actions: What can be done at and below it, besides reading and administering.
    """

    check_rest: Callable[[str, int], object]
    actions: Permission


_TOPS: dict[str, _Top] = {
    names.Section.REPORTED: _Top(names.path, Permission.WRITE),
    names.Section.DESIRED: _Top(names.path, Permission.WRITE),
    RELATIONSHIPS: _Top(_check_relationship, Permission.RELATE),
    TELEMETRY: _Top(names.path, Permission.WRITE | Permission.CORRECT),
    COMMANDS: _Top(names.path, Permission.WRITE | Permission.COMMAND),
    EVENTS: _Top(names.path, Permission.WRITE),
    FILE: _Top(names.path, Permission.WRITE),
}


def read_path(text: str, max_depth: int) -> PolicyPath:
    """Checks a policy's path, or raises BAD_POLICY_PATH."""
    top, slash, rest = text.partition("/")
    if text != WHOLE_TWIN and top not in _TOPS:
        raise LedgerError(Code.BAD_POLICY_PATH, excerpt(text))
    if slash:
        try:
            _TOPS[top].check_rest(rest, max_depth)
        except LedgerError as error:
            raise LedgerError(Code.BAD_POLICY_PATH, error.detail) from None
    return PolicyPath(text)


def read_rule(message: access_pb2.AccessRule, limits: Limits) -> Rule:
    """Reads a rule from the wire.

    Raises:
        LedgerError: BAD_POLICY_PATH, BAD_SUBJECT or BAD_ACCESS_RULE.
    """
    path = read_path(message.path, limits.max_path_depth)
    return Rule(
        path,
        Subject.parse(message.subject),
        read_effect(message.effect),
        _read_permissions(message.permissions, path),
        _expiry(message),
    )


def read_effect(number: int) -> Effect:
    """Reads an effect from the wire, or raises BAD_ACCESS_RULE."""
    if number not in _EFFECTS:
        raise LedgerError(Code.BAD_ACCESS_RULE, "a rule grants or revokes")
    return Effect(number)


def read_sign_off(message: access_pb2.SignOff, limits: Limits) -> SignOff:
    """Reads a sign-off from the wire.

    Raises:
        LedgerError: BAD_POLICY_PATH, BAD_SUBJECT, BAD_ACCESS_RULE or BAD_SIGN_OFF.
    """
    path = read_path(message.path, limits.max_path_depth)
    permissions = _read_permissions(message.permissions, path)
    parties = tuple([Subject.parse(text) for text in message.parties])
    if Permission.READ in permissions:
        raise LedgerError(Code.BAD_SIGN_OFF, "reading takes no signature")
    if not all(party.member or party.identity for party in parties):
        raise LedgerError(Code.BAD_SIGN_OFF, "a party is a member or an identity")
    if len(set(parties)) != len(parties) or len(parties) > limits.max_authors:
        raise LedgerError(Code.BAD_SIGN_OFF, f"at most {limits.max_authors} parties, each once")
    if not 1 <= message.required <= len(parties):
        detail = f"{message.required} signatures of {len(parties)} parties"
        raise LedgerError(Code.BAD_SIGN_OFF, detail)
    return SignOff(path, permissions, message.required, parties, _expiry(message))


def protocol_of(subjects: Iterable[str], permissions: Iterable[int] = ()) -> int:
    """Returns the first protocol version that has these valid subjects and wire permissions."""
    features = features_of(subjects)
    if access_pb2.PERMISSION_CORRECT in permissions:
        features.add(Feature.CORRECTIONS)
    return max([feature.since for feature in features], default=FIRST_VERSION)


def features_of(subjects: Iterable[str]) -> set[Feature]:
    """Returns the features that these valid subjects need."""
    features = set[Feature]()
    for subject in map(Subject.parse, subjects):
        if subject.of_custodian:
            features.add(Feature.CUSTODY)
        if subject.role is Role.DELEGATE:
            features.add(Feature.DELEGATES)
    return features


def _expiry(message: Any) -> int | None:
    return message.expires_at_us if message.HasField("expires_at_us") else None


def _read_permissions(numbers: Iterable[int], path: PolicyPath) -> Permission:
    permissions = Permission(0)
    for number in numbers:
        permission = _PERMISSIONS.get(number)
        if permission is None or permission in permissions:
            raise LedgerError(
                Code.BAD_ACCESS_RULE, f"permission {number} is unknown, or named twice"
            )
        if not _can_apply(permission, path):
            where = excerpt(path) if path else "the whole twin"
            raise LedgerError(
                Code.BAD_ACCESS_RULE, f"there is nothing to {permission.name} at {where}"
            )
        permissions |= permission
    if not permissions:
        raise LedgerError(Code.BAD_ACCESS_RULE, "it names no permission")
    return permissions


def _can_apply(permission: Permission, path: PolicyPath) -> bool:
    """Returns whether a permission can matter at a path. A rule that cannot is refused."""
    if path == WHOLE_TWIN or permission in (Permission.READ, Permission.ADMINISTER):
        return True
    return permission in _TOPS[path.partition("/")[0]].actions


_EFFECTS = frozenset(effect.value for effect in Effect)
_PERMISSIONS: dict[int, Permission] = {
    access_pb2.PERMISSION_READ: Permission.READ,
    access_pb2.PERMISSION_WRITE: Permission.WRITE,
    access_pb2.PERMISSION_RELATE: Permission.RELATE,
    access_pb2.PERMISSION_TRANSFER: Permission.TRANSFER,
    access_pb2.PERMISSION_ADMINISTER: Permission.ADMINISTER,
    access_pb2.PERMISSION_COMMAND: Permission.COMMAND,
    access_pb2.PERMISSION_CORRECT: Permission.CORRECT,
}

"""Identities: who may sign, in which role, and how a member admits and revokes its own."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import TYPE_CHECKING

from twinledger.consortium.members import Admin, Consortium, Member, load_consortium
from twinledger.consortium.own_changes import count_own_change
from twinledger.consortium.rules import ADMINS_MAX
from twinledger.consortium.storing import (
    bring_in,
    bury_keys,
    check_distinct,
    check_keys_unused,
    is_removed,
    store,
)
from twinledger.ledger import keys, names
from twinledger.ledger.canonical import MapForm
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.governance_operations import KeyEndorsement
from twinledger.ledger.heads.checkpoint import origin_of
from twinledger.ledger.heads.endorsement import endorse
from twinledger.ledger.names import IdentityName, MemberName
from twinledger.ledger.operations import AdmitIdentity, RevokeIdentity, Role, RotateKey
from twinledger.ledger.receipt import Event, EventKind
from twinledger.ledger.state import StateDraft, StateView, split_leaf
from twinledger.ledger.transaction import Signer

if TYPE_CHECKING:  # what acts are identities
    from twinledger.consortium.operations.kind import Acting

_PREFIX = "identity/"


@dataclass(frozen=True, slots=True)
class IdentityRecord:
    """An identity as the state has it.

    Attributes:
        identity: The full name, member/name.
        public_key: Its Ed25519 public key, 32 bytes.
        role: What it may do.
        suite: The signature suite of its key.
        revoked: Whether it was revoked, or its member removed; it stays so for ever. What is kept
            of an identity says only the first.
        valid_from_us: From this block time on it may sign; 0 sets no bound.
        valid_until_us: At this block time and later it may not; 0 sets no bound.
    """

    identity: IdentityName
    public_key: bytes
    role: Role
    suite: int = keys.SUITE_ED25519
    revoked: bool = False
    valid_from_us: int = 0
    valid_until_us: int = 0

    def valid_at(self, time_us: int) -> bool:
        """Whether it may sign at this block time, unless it was revoked."""
        ended = self.valid_until_us != 0 and time_us >= self.valid_until_us
        return self.valid_from_us <= time_us and not ended

    def within(self, consortium: Consortium) -> IdentityRecord:
        """The identity as `find_identity` returns it, from its leaf and the consortium's."""
        return self if consortium.member(self.member) else replace(self, revoked=True)

    @property
    def member(self) -> MemberName:
        """The member it belongs to."""
        return names.member_of(self.identity)

    @property
    def name(self) -> str:
        """Its name within its member."""
        return self.identity.partition("/")[2]

    @property
    def key(self) -> bytes:
        """Where the state keeps it."""
        return identity_key(self.identity)

    def encode(self) -> bytes:
        """The canonical leaf."""
        return _IDENTITY.encode(
            self.public_key,
            self.revoked,
            self.role.value,
            self.suite,
            self.valid_from_us,
            self.valid_until_us,
        )

    @classmethod
    @lru_cache(maxsize=16_384)  # the same few identities sign nearly everything
    def decode(cls, identity: IdentityName, raw: bytes) -> IdentityRecord:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        public_key, revoked, role, suite, since_us, until_us = split_leaf(_IDENTITY, raw)
        if role not in _ROLES:
            raise LedgerError(Code.DATA_DAMAGED, f"the record of identity {identity}")
        return cls(identity, public_key, Role(role), suite, revoked, since_us, until_us)


_IDENTITY = MapForm(
    public_key=bytes, revoked=bool, role=int, suite=int, valid_from_us=int, valid_until_us=int
)
_ROLES = frozenset(role.value for role in Role)


def identity_key(identity: IdentityName) -> bytes:
    """Where the state keeps an identity."""
    return f"{_PREFIX}{identity}".encode()


def identities_at(keys: Iterable[bytes]) -> Iterator[IdentityName]:
    """The identities among what the state keeps at these keys."""
    prefix = _PREFIX.encode()
    return (IdentityName(key[len(prefix) :].decode()) for key in keys if key.startswith(prefix))


def find_identity(state: StateView, identity: IdentityName) -> IdentityRecord | None:
    """An identity, or None when it was never admitted.

    The identities of a removed member are all revoked by one look-up, so that removing it costs the
    same however many it had.
    """
    raw = state.get(identity_key(identity))
    if raw is None:
        return None
    record = IdentityRecord.decode(identity, raw)
    return replace(record, revoked=True) if is_removed(state, record.member) else record


def admit(state: StateDraft, operation: AdmitIdentity, acting: Acting) -> Event:
    """Admits an identity.

    Another admin has to be endorsed by one that is there: those who know only that one can then
    believe what the new one endorses.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_EXISTS; for an admin also TOO_MANY_CHANGES, KEY_USED,
            BAD_ENDORSEMENT or TOO_MANY_ADMINS.
    """
    acting.require_admin(names.member_of(operation.identity))
    if find_identity(state, operation.identity) is not None:
        raise LedgerError(Code.IDENTITY_EXISTS, operation.identity)
    record = IdentityRecord(
        operation.identity,
        operation.public_key,
        operation.role,
        valid_from_us=operation.valid_from_us,
        valid_until_us=operation.valid_until_us,
    )
    if record.role is Role.ADMIN:
        _put_admin(state, record, operation.endorsement, acting)
    state.put(record.key, record.encode())
    return Event(EventKind.IDENTITY_ADMITTED, record.identity, 0)


def revoke(state: StateDraft, operation: RevokeIdentity, acting: Acting) -> Event:
    """Revokes an identity for ever, and an admin's key with it.

    It is no change that is counted (``own_changes``): whoever is revoked was admitted before, and a
    thief who used up the day can be stopped.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_NOT_FOUND, IDENTITY_REVOKED or LAST_ADMIN.
    """
    acting.require_admin(names.member_of(operation.identity))
    record = find_identity(state, operation.identity)
    if record is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, operation.identity)
    if record.revoked:
        raise LedgerError(Code.IDENTITY_REVOKED, operation.identity)
    if record.role is Role.ADMIN:
        consortium, member = _member_of(state, record)
        left = tuple(admin for admin in member.admins if admin.name != record.name)
        if not left:
            raise LedgerError(Code.LAST_ADMIN, record.identity)
        bury_keys(state, [record.public_key], acting.height)
        store(state, consortium, consortium.with_member(replace(member, admins=left)))
    state.put(record.key, replace(record, revoked=True).encode())
    return Event(EventKind.IDENTITY_REVOKED, record.identity, 0)


def endorse_admin(
    consortium: Consortium, chain_id: bytes, signer: Signer, identity: IdentityName, key: bytes
) -> KeyEndorsement:
    """Signs, as an admin, what `admit` and `rotate` ask for where the identity is one too."""
    origin = origin_of(chain_id, consortium.epoch)
    signature = endorse(signer.key, origin, signer.key.public_key, key, identity)
    return KeyEndorsement(signer.identity.partition("/")[2], signature)


def rotate(state: StateDraft, operation: RotateKey, acting: Acting) -> Event:
    """Gives an identity another key; asked for by an admin of its member, or by itself.

    An admin's new key is endorsed like that of a new admin, and its old one is dead for ever.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_NOT_FOUND, IDENTITY_REVOKED, NO_CHANGE; for an admin
            also TOO_MANY_CHANGES, KEY_USED or BAD_ENDORSEMENT.
    """
    if all(author.identity != operation.identity for author in acting.authors):
        acting.require_admin(names.member_of(operation.identity))
    before = find_identity(state, operation.identity)
    if before is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, operation.identity)
    if before.revoked:
        raise LedgerError(Code.IDENTITY_REVOKED, operation.identity)
    if before.public_key == operation.public_key:
        raise LedgerError(Code.NO_CHANGE, operation.identity)
    record = replace(before, public_key=operation.public_key)
    if record.role is Role.ADMIN:
        _put_admin(state, record, operation.endorsement, acting)
        bury_keys(state, [before.public_key], acting.height)
    state.put(record.key, record.encode())
    return Event(EventKind.KEY_ROTATED, record.identity, 0)


def _member_of(state: StateView, record: IdentityRecord) -> tuple[Consortium, Member]:
    """The consortium, and in it the member of an identity that is not revoked: it is there."""
    consortium = load_consortium(state)
    (member,) = [member for member in consortium.members if member.name == record.member]
    return consortium, member


def _put_admin(
    state: StateDraft, record: IdentityRecord, endorsement: KeyEndorsement | None, acting: Acting
) -> None:
    """Keeps an admin's new key in the consortium's leaf, and who endorsed it."""
    consortium, member = _member_of(state, record)
    count_own_change(state, member.name, acting.time_us)
    others = tuple(each for each in member.admins if each.name != record.name)
    if len(others) >= ADMINS_MAX:
        raise LedgerError(Code.TOO_MANY_ADMINS, f"{member.name} has {len(others)}")
    check_keys_unused(state, [record.public_key])
    admin = Admin(record.name, record.public_key)
    bring_in(state, member, admin, endorsement, origin_of(acting.chain_id, consortium.epoch))
    after = consortium.with_member(replace(member, admins=(*others, admin)))
    check_distinct(after.members)
    store(state, consortium, after)

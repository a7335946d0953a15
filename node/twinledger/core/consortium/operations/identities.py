"""Operations on identities: a member admits and revokes its own, and rotates their keys."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import Admin, Consortium, Member, load_consortium
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import OperationKind, read_endorsement
from twinledger.core.consortium.own_changes import count_own_change
from twinledger.core.consortium.rules import ADMINS_MAX
from twinledger.core.consortium.storing import (
    bury_keys,
    check_distinct,
    check_keys_unused,
    store,
    store_admin_endorsement,
)
from twinledger.core.ledger import keys, names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.key_proof import KeyProof
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.v1 import operation_pb2

_ADMIN_KEY_WORK: Final = 3_000
"""The additional cost of an admin's key, which is written into the consortium's record."""
_ROLES: Final[dict[int, Role]] = {role.value: role for role in Role}


@frozen
class AdmitIdentity:
    """Admits an identity of the author's member.

    It may sign from `valid_from_us` on and until before `valid_until_us`, block times in
    microseconds since 1970; 0 sets no bound.
    """

    identity: IdentityName
    public_key: bytes
    role: Role
    valid_from_us: int = 0
    valid_until_us: int = 0
    endorsement: KeyEndorsement | None = None
    """The endorsement of the key; only for an admin."""
    key_proof: bytes = b""


def _read_admit(message: operation_pb2.AdmitIdentity, _limits: Limits) -> AdmitIdentity:
    identity = names.identity(message.identity)
    keys.check_public_key(message.public_key)
    role = _ROLES.get(message.role)
    if role is None:
        raise LedgerError(Code.BAD_ROLE, f"role {message.role}")
    since_us, until_us = message.valid_from_us, message.valid_until_us
    if since_us < 0 or until_us < 0 or (until_us and until_us <= since_us):
        raise LedgerError(Code.BAD_VALIDITY, "it would end before it begins")
    if role is Role.ADMIN and (since_us or until_us):
        raise LedgerError(Code.BAD_VALIDITY, "an admin's validity cannot be limited; revoke it")
    endorsement = read_endorsement(message)
    return AdmitIdentity(
        identity, message.public_key, role, since_us, until_us, endorsement, message.key_proof
    )


def admit(state: StateDraft, operation: AdmitIdentity, context: Context) -> Event:
    """Admits an identity.

    A new admin must be endorsed by an existing one, so that verifiers who know only the existing
    admin can trust the new one's endorsements.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_EXISTS; for an admin also TOO_MANY_CHANGES, KEY_USED,
            BAD_ENDORSEMENT or TOO_MANY_ADMINS.
    """
    context.require_admin(names.member_of(operation.identity))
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
        _put_admin(state, record, operation.endorsement, context)
    state.put(record.key, record.encode())
    return Event(EventKind.IDENTITY_ADMITTED, record.identity, 0)


def _admit_work(operation: AdmitIdentity, _authors: int) -> int:
    return _ADMIN_KEY_WORK if operation.role is Role.ADMIN else 0


def _admit_proofs(operation: AdmitIdentity) -> list[KeyProof]:
    return [_key_proof(operation)] if operation.role is Role.ADMIN else []


@frozen
class RevokeIdentity:
    """Revokes an identity of the author's member."""

    identity: IdentityName


def _read_revoke(message: operation_pb2.RevokeIdentity, _limits: Limits) -> RevokeIdentity:
    return RevokeIdentity(names.identity(message.identity))


def revoke(state: StateDraft, operation: RevokeIdentity, context: Context) -> Event:
    """Revokes an identity permanently, and an admin's key with it.

    It does not count against the member's daily changes (``own_changes``): every revocation needs
    an earlier admission, and a thief who used up the day's changes can still be stopped.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_NOT_FOUND, IDENTITY_REVOKED or LAST_ADMIN.
    """
    context.require_admin(names.member_of(operation.identity))
    record = _load_unrevoked(state, operation.identity)
    if record.role is Role.ADMIN:
        consortium, member = _member_of(state, record)
        remaining = tuple(admin for admin in member.admins if admin.name != record.name)
        if not remaining:
            raise LedgerError(Code.LAST_ADMIN, record.identity)
        bury_keys(state, [record.public_key], context.height)
        store(state, consortium, consortium.with_member(replace(member, admins=remaining)))
    state.put(record.key, replace(record, revoked=True).encode())
    return Event(EventKind.IDENTITY_REVOKED, record.identity, 0)


@frozen
class RotateKey:
    """Gives an identity another key."""

    identity: IdentityName
    public_key: bytes
    endorsement: KeyEndorsement | None = None
    """The endorsement of the new key; only for an admin."""
    key_proof: bytes = b""


def _read_rotate(message: operation_pb2.RotateKey, _limits: Limits) -> RotateKey:
    keys.check_public_key(message.public_key)
    endorsement = read_endorsement(message)
    identity = names.identity(message.identity)
    return RotateKey(identity, message.public_key, endorsement, message.key_proof)


def rotate(state: StateDraft, operation: RotateKey, context: Context) -> Event:
    """Gives an identity another key. The author is an admin of its member, or the identity itself.

    An admin's new key is endorsed like that of a new admin, and its old key can never be used
    again.

    Raises:
        LedgerError: ACCESS_DENIED, IDENTITY_NOT_FOUND, IDENTITY_REVOKED, NO_CHANGE; for an admin
            also TOO_MANY_CHANGES, KEY_USED or BAD_ENDORSEMENT.
    """
    if all(author.identity != operation.identity for author in context.authors):
        context.require_admin(names.member_of(operation.identity))
    previous = _load_unrevoked(state, operation.identity)
    if previous.public_key == operation.public_key:
        raise LedgerError(Code.NO_CHANGE, f"{operation.identity} has this key already")
    record = replace(previous, public_key=operation.public_key)
    if record.role is Role.ADMIN:
        _put_admin(state, record, operation.endorsement, context)
        bury_keys(state, [previous.public_key], context.height)
    state.put(record.key, record.encode())
    return Event(EventKind.KEY_ROTATED, record.identity, 0)


def _rotate_work(operation: RotateKey, _authors: int) -> int:
    return 0 if operation.endorsement is None else _ADMIN_KEY_WORK


def _rotate_proofs(operation: RotateKey) -> list[KeyProof]:
    return [] if operation.endorsement is None else [_key_proof(operation)]


def _key_proof(operation: AdmitIdentity | RotateKey) -> KeyProof:
    return KeyProof(operation.identity, operation.public_key, operation.key_proof)


def _load_unrevoked(state: StateDraft, identity: IdentityName) -> IdentityRecord:
    record = find_identity(state, identity)
    if record is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, identity)
    if record.revoked:
        raise LedgerError(Code.IDENTITY_REVOKED, identity)
    return record


def _member_of(state: StateView, record: IdentityRecord) -> tuple[Consortium, Member]:
    """Returns the consortium and the identity's member, which exists unless it is revoked."""
    consortium = load_consortium(state)
    (member,) = [member for member in consortium.members if member.name == record.member]
    return consortium, member


def _put_admin(
    state: StateDraft, record: IdentityRecord, endorsement: KeyEndorsement | None, context: Context
) -> None:
    """Stores an admin's new key in the consortium's leaf, and its endorsement beside it."""
    consortium, member = _member_of(state, record)
    count_own_change(state, member.name, context.time_us)
    others = tuple(other_admin for other_admin in member.admins if other_admin.name != record.name)
    if len(others) >= ADMINS_MAX:
        detail = f"{member.name} would have {len(others) + 1} admins; the limit is {ADMINS_MAX}"
        raise LedgerError(Code.TOO_MANY_ADMINS, detail)
    check_keys_unused(state, [record.public_key])
    admin = Admin(record.name, record.public_key)
    store_admin_endorsement(
        state, member, admin, endorsement, origin_of(context.chain_id, consortium.epoch)
    )
    after = consortium.with_member(replace(member, admins=(*others, admin)))
    check_distinct(after.members)
    store(state, consortium, after)


KINDS: Final = (
    OperationKind(
        message=operation_pb2.AdmitIdentity,
        read=_read_admit,
        apply=admit,
        work=40,
        may_end_keys=False,
        extra_work=_admit_work,
        key_proofs=_admit_proofs,
        protocol=lambda message: Feature.DELEGATES.needed_if(
            message.role == operation_pb2.ROLE_DELEGATE
        ),
    ),
    OperationKind(
        message=operation_pb2.RevokeIdentity,
        read=_read_revoke,
        apply=revoke,
        work=3_000,
        may_end_keys=True,
    ),
    OperationKind(
        message=operation_pb2.RotateKey,
        read=_read_rotate,
        apply=rotate,
        work=400,
        may_end_keys=True,
        extra_work=_rotate_work,
        key_proofs=_rotate_proofs,
    ),
)

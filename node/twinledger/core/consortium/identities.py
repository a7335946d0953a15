"""Identities: who may sign, and in which role."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from functools import lru_cache

from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.storing import (
    is_removed,
)
from twinledger.core.ledger import keys, names
from twinledger.core.ledger.canonical import MapForm
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.endorsement import KeyEndorsement, endorse
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.state import StateView, split_leaf
from twinledger.core.ledger.transaction import Signer

IDENTITIES = b"identity/"


@dataclass(frozen=True, slots=True)
class IdentityRecord:
    """An identity's record in the state.

    Attributes:
        identity: The full name, member/name.
        public_key: Its Ed25519 public key, 32 bytes.
        role: Its role, which determines what it may do.
        suite: The signature suite of its key.
        revoked: Whether it was revoked or its member was removed; both are permanent. The stored
            leaf records only the former.
        valid_from_us: The first block time at which it may sign; 0 for no bound.
        valid_until_us: The first block time at which it may no longer sign; 0 for no bound.
    """

    identity: IdentityName
    public_key: bytes
    role: Role
    suite: int = keys.SUITE_ED25519
    revoked: bool = False
    valid_from_us: int = 0
    valid_until_us: int = 0

    def valid_at(self, time_us: int) -> bool:
        """Returns whether a block time lies within its validity. Revocation is not considered."""
        ended = self.valid_until_us != 0 and time_us >= self.valid_until_us
        return self.valid_from_us <= time_us and not ended

    def within(self, consortium: Consortium) -> IdentityRecord:
        """Returns the identity, marked as revoked if its member is not in this consortium."""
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
        """Its state key."""
        return identity_key(self.identity)

    def encode(self) -> bytes:
        """Returns the canonical leaf."""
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
    """Returns the state key of an identity."""
    return IDENTITIES + identity.encode()


def identities_at(keys: Iterable[bytes]) -> list[IdentityName]:
    """Returns the names of the identities whose state keys are among these keys."""
    matching = [key for key in keys if key.startswith(IDENTITIES)]
    return [IdentityName(key.removeprefix(IDENTITIES).decode()) for key in matching]


def find_identity(state: StateView, identity: IdentityName) -> IdentityRecord | None:
    """Returns an identity, or None if it was never admitted.

    The identities of a removed member are found to be revoked by one extra lookup, so that removing
    a member costs the same however many identities it had.
    """
    raw = state.get(identity_key(identity))
    if raw is None:
        return None
    record = IdentityRecord.decode(identity, raw)
    return replace(record, revoked=True) if is_removed(state, record.member) else record


def endorse_admin(
    consortium: Consortium, chain_id: bytes, signer: Signer, identity: IdentityName, key: bytes
) -> KeyEndorsement:
    """Signs, as an admin, the endorsement that admitting an admin or rotating its key needs."""
    origin = origin_of(chain_id, consortium.epoch)
    signature = endorse(signer.key, origin, signer.key.public_key, key, identity)
    return KeyEndorsement(signer.identity.partition("/")[2], signature)

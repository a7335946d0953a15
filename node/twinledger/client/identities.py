"""`ledger.identities`: admits, revokes and lists identities, and rotates their keys."""

import time
from collections.abc import AsyncGenerator

from twinledger.client import operations
from twinledger.client.connection.session import Session
from twinledger.client.operations import rotate_key
from twinledger.client.plans.consequences.needed_parties import check_revocation, settled
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.identities import IdentityRecord, endorse_admin
from twinledger.core.ledger import names
from twinledger.core.ledger.heads.endorsement import KeyEndorsement
from twinledger.core.ledger.roles import Role
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Seconds, Time
from twinledger.system.credentials.identity import Identity
from twinledger.v1 import consortium_service_pb2


@checked_methods
class Identities:
    """A ledger's identities, as `ledger.identities`. Changing them needs an admin of the member."""

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads

    async def admit(
        self,
        identity: str,
        public_key: bytes,
        role: Role,
        *,
        valid_from: Time = 0,
        valid_until: Time = 0,
        key_proof: bytes = b"",
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Admits an identity (member/name) with its Ed25519 public key, 32 bytes.

        It may sign at block times from `valid_from` up to, but excluding, `valid_until`. 0 sets no
        bound, and an admin has no bounds. A new admin is endorsed by this client's identity and
        needs its `Identity.key_proof`.
        """
        endorsement = await endorsement_for(
            self._writer, identity, public_key, role, timeout_seconds
        )
        operation = operations.admit_identity(
            identity, public_key, role, valid_from, valid_until, endorsement, key_proof
        )
        return await self._writer.commit(operation, timeout_seconds)

    async def revoke(
        self, identity: str, *, force: bool = False, timeout_seconds: Seconds | None = None
    ) -> TransactionReceipt:
        """Revokes an identity permanently; its name is never used again.

        With `force` it is sent at once, without a search for what needs it.

        Raises:
            LedgerError: IDENTITY_NEEDED, unless with `force`, if a sign-off on a twin of its own
                member could neither be met nor lifted without it, or if more of those name it than
                could be examined in time. `rotate` stops a stolen key too, and keeps the identity.
        """
        operation = operations.revoke_identity(identity)
        seconds = timeout_seconds
        if not force:
            began_s = time.monotonic()
            seconds = self._session.seconds(timeout_seconds)
            await check_revocation(self._session, [identity], seconds)
            seconds -= min(time.monotonic() - began_s, seconds / 2)
        with settled([identity]):
            return await self._writer.commit(operation, seconds)

    async def rotate(
        self,
        identity: str,
        public_key: bytes,
        *,
        author: Identity | None = None,
        key_proof: bytes = b"",
        timeout_seconds: Seconds | None = None,
    ) -> TransactionReceipt:
        """Replaces an identity's Ed25519 key, 32 bytes; the old key can no longer sign.

        The signer (`author`, by default this client's identity) must be the identity itself or an
        admin of its member. An admin's new key needs its `Identity.key_proof`.
        """
        signer = self._writer.sender.signer(author)
        name = names.identity(identity)
        state = await self._session.read(read_consortium, timeout_seconds)
        endorsement = None
        member = state.consortium.member(names.member_of(name))
        if member and name in map(member.identity, member.admins):
            endorsement = endorse_admin(
                state.consortium, self._session.chain_id, signer, name, public_key
            )
        operation = rotate_key(name, public_key, endorsement, key_proof)
        return await self._writer.commit(operation, timeout_seconds, [author] if author else [])

    def list(self, *, member: str = "", after: str = "") -> AsyncGenerator[IdentityRecord]:
        """Yields identities by name, including revoked ones; pages are fetched as needed.

        Each identity is proven, but the completeness of the list is not.
        """
        request = consortium_service_pb2.ListIdentitiesRequest(
            member=member,
            page_size=PAGE_SIZE,
            after_identity=after,
        )
        return self._reads.identities(request)


async def endorsement_for(
    writer: Writer, identity: str, public_key: bytes, role: Role, timeout_seconds: float | None
) -> KeyEndorsement | None:
    """Returns a client's endorsement of a new identity, if its role needs one."""
    if role is not Role.ADMIN:
        return None
    signer = writer.sender.signer()
    name = names.identity(identity)
    state = await writer.session.read(read_consortium, timeout_seconds)
    return endorse_admin(state.consortium, writer.session.chain_id, signer, name, public_key)

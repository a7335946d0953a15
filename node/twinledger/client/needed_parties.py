"""Finds what cannot be done any more once a member is removed or an identity is revoked.

Both are permanent, and so is the damage to a sign-off: lifting it needs the same signatures as the
changes that it guards. A party that is a role or a member lasts as long as the member, whose admins
can admit somebody for it. The reads are one node's word, so they work while nothing is certified.
"""

import asyncio
from collections.abc import Iterable
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.best_effort import some
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.wire import PAGE_SIZE
from twinledger.consortium.identities import IdentityRecord
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.names import MemberName
from twinledger.twins.access import READ_ALL
from twinledger.twins.access_rules import Subject, in_force
from twinledger.twins.approvals import ApprovalRecord, ApprovalStatus
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

_SECONDS_MAX: Final = 10.0
"""The time for all reads; a stolen key must be revoked quickly."""
_FOUND_MAX: Final = 1_000


@dataclass(slots=True)
class Losses:
    """What needs a member or an identity.

    Attributes:
        name: The member, or the identity as member/name.
        sign_offs: The twins, with paths, whose sign-offs could not be met any more.
        owned: The active twins of the member.
        approvals: The numbers of the open approvals that could not get enough answers any more.
        unchecked: Why there may be more; empty if all was examined.
    """

    name: str
    sign_offs: list[str] = field(default_factory=list)
    owned: list[str] = field(default_factory=list)
    approvals: list[str] = field(default_factory=list)
    unchecked: str = ""

    @property
    def frozen(self) -> str:
        """A clause that names the sign-offs."""
        return f"without {self.name} the sign-off of {some(self.sign_offs)} cannot be met"

    def warnings(self) -> list[str]:
        """Returns a warning for each kind of loss."""
        warnings = []
        if self.sign_offs:
            warnings.append(
                f"W{self.frozen[1:]}, nor lifted: what it guards is frozen until it expires, if"
                " ever. Have its parties lift or change it first (docs/operations/access.md)."
            )
        if self.owned:
            warnings.append(
                f"{self.name} owns {some(self.owned)}. Afterwards nobody has an owner's rights"
                " there, so have it transfer what others need first (docs/operations/access.md)."
            )
        if self.approvals:
            warnings.append(
                f"Without {self.name} the open approval {some(self.approvals)} cannot pass. Have it"
                " answered first, or ask other parties anew."
            )
        if self.unchecked:
            warnings.append(f"More sign-offs or twins may need {self.name}: {self.unchecked}.")
        return warnings


async def losses_without(
    session: Session, name: str, timeout_seconds: float | None = None
) -> Losses:
    """Returns what needs a member or an identity. A read that fails is noted, not raised."""
    losses = Losses(name)
    try:
        async with asyncio.timeout(min(session.seconds(timeout_seconds) / 3, _SECONDS_MAX)):
            await _Search(session, await session.read(read_consortium), losses).run()
    except LedgerError as error:
        losses.unchecked = f"not all could be read ({error.code})"
    except TimeoutError:
        losses.unchecked = "reading all of them took too long"
    return losses


class _Search:
    """Compares the parties that can sign now with those that can afterwards."""

    def __init__(self, session: Session, now: ConsortiumState, losses: Losses) -> None:
        self._session = session
        self._reads = PlainReads(session)
        self._now = now
        self._losses = losses
        self._identities: dict[str, IdentityRecord | None] = {}

    async def run(self) -> None:
        await self._sign_offs()
        if self._now.protocol_in_force > 1:
            await self._approvals()
        if "/" in self._losses.name:
            return  # an admin signs or approves a revocation, and sees everything
        await self._owned()
        caller = self._session.identity
        record = await self._identity(caller.name) if caller else None
        if record and record.role not in READ_ALL:
            self._losses.unchecked = "only an admin or an auditor sees all of them"

    async def _sign_offs(self) -> None:
        request = ListTwinsRequest(
            sign_off_party=self._losses.name, only_active=True, page_size=PAGE_SIZE
        )
        async with aclosing(self._reads.summaries(request)) as twins:
            async for twin in twins:
                for each in (await self._reads.policy(twin.id, None)).sign_offs:
                    is_in_force = in_force(each, self._session.time.now_us)
                    if is_in_force and await self._is_lost(each.parties, each.required):
                        where = f"{twin.id} at {each.path}" if each.path else twin.id
                        self._losses.sign_offs.append(where)
                if self._is_full(self._losses.sign_offs):
                    return

    async def _owned(self) -> None:
        request = ListTwinsRequest(owner=self._losses.name, only_active=True, page_size=PAGE_SIZE)
        async with aclosing(self._reads.summaries(request)) as twins:
            async for twin in twins:
                self._losses.owned.append(twin.id)
                if self._is_full(self._losses.owned):
                    return

    async def _approvals(self) -> None:
        request = pb.ListApprovalsRequest(open_only=True, page_size=100)

        async def read(node: RemoteNode, seconds: float) -> pb.ListApprovalsResponse:
            page: pb.ListApprovalsResponse
            page = await node.consortium.ListApprovals(request, timeout=seconds)
            return page

        while True:
            page = await self._session.read(read)
            for each in page.approvals:
                record = ApprovalRecord.decode(each.number, each.record)
                parties = [Subject.parse(seat.party) for seat in record.seats if not seat.declined]
                is_open = record.status_at(self._session.time.now_us) is ApprovalStatus.OPEN
                if is_open and await self._is_lost(parties, record.required):
                    self._losses.approvals.append(str(record.number))
            request.before_number = page.next_before_number
            if not request.before_number or self._is_full(self._losses.approvals):
                return

    def _is_full(self, found: list[str]) -> bool:
        if len(found) >= _FOUND_MAX:
            self._losses.unchecked = f"the search ends after {_FOUND_MAX:,}"
        return len(found) >= _FOUND_MAX

    async def _is_lost(self, parties: Iterable[Subject], required: int) -> bool:
        """Returns whether enough of the parties can sign now, but too few afterwards."""
        before = [each for each in parties if await self._can_sign(each)]
        after = [it for it in before if self._losses.name not in (_member_of(it), it.identity)]
        return len(after) < required <= len(before)

    async def _can_sign(self, party: Subject) -> bool:
        """An identity that does not exist yet may still be admitted."""
        if self._now.consortium.member(_member_of(party)) is None:
            return False
        record = await self._identity(party.identity) if party.identity else None
        if record is None:
            return True
        return not record.revoked and not 0 < record.valid_until_us <= self._session.time.now_us

    async def _identity(self, name: str) -> IdentityRecord | None:
        if name not in self._identities:
            # The list is ordered by name, so it reaches this one soon after its name's beginning.
            request = pb.ListIdentitiesRequest(
                member=name.partition("/")[0], after_identity=name[:-1], page_size=PAGE_SIZE
            )
            self._identities[name] = None
            async with aclosing(self._reads.identities(request)) as records:
                async for record in records:
                    self._identities[record.identity] = record
                    if record.identity >= name:
                        break
        return self._identities[name]


def _member_of(party: Subject) -> MemberName:
    return party.member or MemberName((party.identity or "").partition("/")[0])

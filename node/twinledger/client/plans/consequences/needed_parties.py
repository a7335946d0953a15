"""Finds what cannot be done any more once a member is removed or an identity is revoked.

Both are permanent, and so is the damage to a sign-off: lifting it needs the same signatures as the
changes that it guards. A party that is a role or a member lasts as long as the member, whose admins
can admit somebody for it. The reads are unverified, so they work while nothing is certified.
"""

import asyncio
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import aclosing, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.plans.consequences.cache import UNCHECKED
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.single_node import read_consortium
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import WIDEST_LIMITS
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.access_rules import SignOff, Subject, in_force, read_sign_off
from twinledger.core.twins.approvals import ApprovalRecord, ApprovalStatus
from twinledger.system.warning import warn
from twinledger.v1 import consortium_service_pb2 as pb
from twinledger.v1.twin_service_pb2 import ListTwinsRequest, ListTwinsResponse

VOTE_RELEASES: Final = (
    " Under protocol 3, a vote can let the others lift it without a removed member"
    " (docs/operations/governance.md)."
)
_FOUND_MAX: Final = 1_000
_NAMES_MAX: Final = 100
"""The most parties that a node looks for at once."""
_IDENTITIES_A_PAGE: Final = 100

_settled: Final = ContextVar[Collection[str]]("settled", default=())


@dataclass(slots=True)
class Losses:
    """What depends on the members or identities that leave.

    Attributes:
        name: The members, and the identities as member/name, for a sentence.
        sign_offs: The twins, with paths, whose sign-offs could not be met any more.
        of_others: The same, with their owners, for twins of other members than the identities'.
        owned: The active twins of the members.
        approvals: The numbers of the open approvals that could not get enough answers any more.
        unchecked: Why there may be more; empty if all was examined.
        is_in_doubt: Whether sign-offs of the identities' own members name them, and the search
            ended among those.
    """

    name: str
    sign_offs: list[str] = field(default_factory=list)
    of_others: list[str] = field(default_factory=list)
    owned: list[str] = field(default_factory=list)
    approvals: list[str] = field(default_factory=list)
    unchecked: str = ""
    is_in_doubt: bool = False

    def warnings(self) -> list[Finding]:
        """Returns a finding for each kind of loss."""
        name = self.name
        warnings = []
        lift = "Have its parties lift or change it first (docs/operations/access.md)"
        for twins, advice in ((self.sign_offs, lift), (self.of_others, "Tell its owner")):
            if twins:
                text = (
                    f"Without {name} the sign-off of {abbreviated_list(twins)} cannot be met, nor"
                    f" lifted: what it guards is frozen until it expires, if ever. {advice}."
                )
                if "/" not in name:
                    text += VOTE_RELEASES
                warnings.append(Finding("SIGN_OFF_UNMEETABLE", text, party=name))
        if self.owned:
            text = (
                f"{name} owns {abbreviated_list(self.owned)}. Afterwards nobody has an owner's"
                " rights there, so have it transfer what others need first"
                " (docs/operations/access.md)."
            )
            warnings.append(Finding("OWNER_LEAVES", text, party=name))
        if self.approvals:
            text = (
                f"Without {name} the open approval {abbreviated_list(self.approvals)} cannot pass."
                " Have it answered first, or ask other parties anew."
            )
            warnings.append(Finding("APPROVAL_VOIDED", text, approval=" ".join(self.approvals)))
        if self.unchecked:
            text = f"More sign-offs or twins may need {name}: {self.unchecked}."
            warnings.append(Finding(UNCHECKED, text, Weight.NOTE))
        return warnings


@contextmanager
def settled(identities: Collection[str]) -> Iterator[None]:
    """Leaves identities out of the searches of a block: they were checked, or are not to be."""
    token = _settled.set(identities)
    try:
        yield
    finally:
        _settled.reset(token)


async def losses_without(
    session: Session, names: Collection[str], timeout_seconds: float | None = None
) -> Losses:
    """Returns what needs members or identities that go together. A failed read is only noted."""
    leaving = frozenset(names).difference(_settled.get())
    if not leaving:
        return Losses("")
    losses = Losses(abbreviated_list(leaving))
    try:
        async with asyncio.timeout(session.seconds(timeout_seconds) / 2):
            await _Search(session, await session.read(read_consortium), leaving, losses).run()
    except LedgerError as error:
        losses.unchecked = f"not all could be read ({error.code})"
    except TimeoutError:
        losses.unchecked = "reading all of them took too long"
    return losses


async def check_revocation(
    session: Session, identities: Collection[str], timeout_seconds: float | None
) -> None:
    """Raises IDENTITY_NEEDED if a sign-off of their own member needs them. Warns of the rest."""
    losses = await losses_without(session, identities, timeout_seconds)
    if losses.sign_offs:
        detail = (
            f"without {losses.name} the sign-off of {abbreviated_list(losses.sign_offs)} cannot be"
            " met"
        )
        raise LedgerError(Code.IDENTITY_NEEDED, detail)
    if losses.is_in_doubt:
        detail = f"sign-offs name {losses.name}, and {losses.unchecked}; allow more time"
        raise LedgerError(Code.IDENTITY_NEEDED, detail)
    warn(losses.warnings())


class _Search:
    """Compares the parties that can sign now with those that can afterwards."""

    def __init__(
        self, session: Session, now: ConsortiumState, leaving: frozenset[str], losses: Losses
    ) -> None:
        self._leaving = leaving
        self._session = session
        self._reads = PlainReads(session)
        self._now = now
        self._losses = losses
        self._identities: dict[str, IdentityRecord | None] = {}

    async def run(self) -> None:
        removed = sorted(name for name in self._leaving if "/" not in name)
        own = {name.partition("/")[0] for name in self._leaving}
        # The own twins come first, so that no other member can use up the time for them.
        owners = sorted(
            (member.name for member in self._now.consortium.members), key=lambda n: n not in own
        )
        for owner in [""] if removed else owners:
            asked = self._leaving if len(self._leaving) <= _NAMES_MAX else own
            await self._sign_offs(owner, asked, is_own=not owner or owner in own)
            self._losses.is_in_doubt = False
        if Feature.APPROVALS.is_in(self._now.protocol_in_force):
            await self._approvals()
        if not removed:
            return  # an admin signs or approves a revocation, and sees everything
        for member in removed:
            await self._owned(member)
        caller = self._session.identity
        record = await read_identity(self._reads, caller.name, self._identities) if caller else None
        if record and record.role not in READ_ALL:
            self._losses.unchecked = "only an admin or an auditor sees all of them"

    async def _sign_offs(self, owner: str, asked: Collection[str], *, is_own: bool) -> None:
        found = self._losses.sign_offs if is_own else self._losses.of_others
        request = ListTwinsRequest(
            owner=owner, sign_off_parties=sorted(asked), only_active=True, page_size=PAGE_SIZE
        )
        parsed: dict[bytes, SignOff] = {}  # the twins of a fleet have the same

        async def read(node: RemoteNode, seconds: float) -> ListTwinsResponse:
            page: ListTwinsResponse = await node.twins.ListTwins(request, timeout=seconds)
            return page

        def sign_offs_at(page: ListTwinsResponse, index: int) -> Sequence[SignOff]:
            if len(page.sign_offs) != len(page.twins):
                raise LedgerError(Code.ANSWER_INCOMPLETE, "a list of twins lacks their sign-offs")
            messages = {
                sign_off.SerializeToString(): sign_off
                for sign_off in page.sign_offs[index].sign_offs
            }
            for raw in messages.keys() - parsed.keys():
                parsed[raw] = read_sign_off(messages[raw], WIDEST_LIMITS)
            return [parsed[raw] for raw in messages]

        while True:
            page = await self._session.read(read)
            self._losses.is_in_doubt |= is_own and bool(page.sign_offs)
            parsed.clear()
            for index, twin in enumerate(page.twins):
                for stored_sign_off in sign_offs_at(page, index):
                    is_in_force = in_force(stored_sign_off, self._session.time.now_us)
                    if is_in_force and await self._is_lost(
                        stored_sign_off.parties, stored_sign_off.required
                    ):
                        where = (
                            f"{twin.twin_id} at {stored_sign_off.path}"
                            if stored_sign_off.path
                            else twin.twin_id
                        )
                        found.append(where if is_own else f"{where} (owner {owner})")
            request.after_id = page.next_after_id
            if self._is_full(found) or not request.after_id:
                return

    async def _owned(self, member: str) -> None:
        request = ListTwinsRequest(owner=member, only_active=True, page_size=PAGE_SIZE)
        async with aclosing(self._reads.summaries(request)) as twins:
            async for twin in twins:
                self._losses.owned.append(twin.id)
                if self._is_full(self._losses.owned):
                    return

    async def _approvals(self) -> None:
        older = 0
        while True:
            records, older = await open_approvals(self._session, older)
            for record in records:
                parties = [Subject.parse(seat.party) for seat in record.seats if not seat.declined]
                if await self._is_lost(parties, record.required):
                    self._losses.approvals.append(str(record.number))
            if not older or self._is_full(self._losses.approvals):
                return

    def _is_full(self, found: list[str]) -> bool:
        if len(found) >= _FOUND_MAX:
            self._losses.unchecked = f"the search ends after {_FOUND_MAX:,}"
        return len(found) >= _FOUND_MAX

    async def _is_lost(self, parties: Sequence[Subject], required: int) -> bool:
        """Returns whether enough of the parties can sign now, but too few afterwards."""
        if all(
            self._leaving.isdisjoint((_member_of(subject), subject.identity)) for subject in parties
        ):
            return False
        members = [member.name for member in self._now.consortium.members]
        known = self._identities
        for party in parties:
            if party.identity and _member_of(party) in members:
                await read_identity(self._reads, party.identity, known)
        gone = ended(
            (known.get(subject.identity or "") for subject in parties), self._session.time.now_us
        )
        missing = partial(missing_parties, parties, required, members)
        return not missing(gone) and bool(missing(gone | self._leaving))


def missing_parties(
    parties: Sequence[Subject], required: int, members: Collection[str], gone: set[str]
) -> list[str]:
    """Returns the parties that cannot sign, if too few are left without those who are `gone`."""
    left = {*members} - gone
    missing = [
        party.text for party in parties if _member_of(party) not in left or party.identity in gone
    ]
    return missing if len(parties) - len(missing) < required else []


def ended(records: Iterable[IdentityRecord | None], now_us: int) -> set[str]:
    """Returns those that are revoked or expired. One that does not exist may still be admitted."""
    return {
        record.identity
        for record in records
        if record and (record.revoked or 0 < record.valid_until_us <= now_us)
    }


async def read_identity(
    reads: PlainReads, name: str, known: dict[str, IdentityRecord | None]
) -> IdentityRecord | None:
    """Returns an identity, and adds it to those that are known, with the others of its page."""
    if name not in known:
        # The list is ordered by name, so it reaches this one soon after its name's beginning.
        request = pb.ListIdentitiesRequest(
            member=name.partition("/")[0], after_identity=name[:-1], page_size=_IDENTITIES_A_PAGE
        )
        known[name], count = None, 0
        async with aclosing(reads.identities(request)) as records:
            async for record in records:
                known[record.identity] = record
                count += 1
                if record.identity >= name and count % _IDENTITIES_A_PAGE == 0:
                    break
    return known[name]


async def open_approvals(session: Session, before_number: int) -> tuple[list[ApprovalRecord], int]:
    """Returns a page of open approvals, and the number before which more follow; else 0."""
    request = pb.ListApprovalsRequest(open_only=True, page_size=100, before_number=before_number)

    async def read(node: RemoteNode, seconds: float) -> tuple[list[ApprovalRecord], int]:
        page = await node.consortium.ListApprovals(request, timeout=seconds)
        listed = (
            ApprovalRecord.decode(approval.number, approval.record) for approval in page.approvals
        )
        records = [
            record
            for record in listed
            if record.status_at(session.time.now_us) is ApprovalStatus.OPEN
        ]
        return records, page.next_before_number

    return await session.read(read)


def _member_of(party: Subject) -> MemberName:
    return party.member or MemberName((party.identity or "").partition("/")[0])

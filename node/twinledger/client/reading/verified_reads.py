"""Reads whose answers are proven: the client's default.

Every answer is as of a certified head that contains what this client itself was told. Each thing
that is returned was proven. That nothing was left out is proven of a twin, a block, the consortium
and the proposals; of lists, traces and watches it is not: a node can leave twins, identities or
updates out, but not make any up. Which twins are in a list or a trace is asked first, as a hint;
what they are is proven then. While certification waits, the hint is newer than the proof, and only
what both have is returned.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from typing import TypeAlias, TypeVar

from twinledger.client import proofs
from twinledger.client.connection.all_members import ReportedAnswer
from twinledger.client.connection.failures import RETRYABLE
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading import proven_trace, verified_access, verified_streams
from twinledger.client.reading.agreement import agreed
from twinledger.client.reading.light_client import KEYS_PER_QUESTION, LightClient
from twinledger.client.reading.plain_reads import PlainReads, get_transaction
from twinledger.client.reading.proven_records import block_of, check_receipt, twin_of, twins_of
from twinledger.client.reading.single_node import (
    PROPOSALS_MAX,
    read_block,
    read_consortium,
    read_proposals,
)
from twinledger.client.records.access import Explanation, TwinPolicy
from twinledger.client.records.chain import Block, Head
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.records.receipts import Cursor, Stage, TransactionStatus
from twinledger.client.records.twins import Trace, Twin, TwinUpdate
from twinledger.consortium import identities, members
from twinledger.consortium.governance.proposals import (
    COUNT_KEY,
    Proposal,
    proposal_count,
    proposal_key,
)
from twinledger.consortium.governance.protocol import GENESIS_PROTOCOL, PROTOCOL_KEY, Protocol
from twinledger.consortium.identities import IdentityRecord
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import header_hash
from twinledger.ledger.names import IdentityName
from twinledger.v1 import consortium_service_pb2, twin_service_pb2

Found = TypeVar("Found")

_FIRST_SECONDS = 4.0
"""How long members wait for the first certified head of all; connecting has waited as long."""
_WAITS = "cannot be proven while certification waits; commands show it with --unverified"


class VerifiedReads:
    """What nodes prove."""

    def __init__(self, session: Session, light: LightClient) -> None:
        self._session = session
        self._light = light
        self._plain = PlainReads(session)

    @property
    def uncertified_height(self) -> int:
        """See `Ledger.uncertified_height`."""
        return self._light.uncertified_height

    async def twin(self, twin_id: str, timeout_seconds: float | None) -> Twin:
        """A twin, or what this identity may read of it.

        Raises:
            LedgerError: TWIN_NOT_FOUND, proven to whoever may read everything.
        """
        for _ in range(2):
            try:
                found = await self._light.ask(proofs.readable_twin(twin_id), timeout_seconds)
                return twin_of(found.claim, found.height)
            except LedgerError as error:
                if error.code is not Code.TWIN_NOT_FOUND:
                    raise
            # This raises the same, with a proof. Otherwise the twin may have been created just now.
            await verified_access.twin_version(self._light, twin_id, timeout_seconds)
        raise LedgerError(Code.ANSWER_UNPROVEN, f"{twin_id} exists, and its content is refused")

    async def twins(self, request: twin_service_pb2.ListTwinsRequest) -> AsyncGenerator[Twin, None]:
        """Twins without properties and relationships; each is proven, that they are all is not."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[Iterable[Twin], str]:
            page = await node.twins.ListTwins(request, timeout=seconds)
            ids, following = [each.twin_id for each in page.twins], page.next_after_id
            _check_ascending(request.after_id, ids, following)
            # Where the next page begins there is a twin, too: so pages come to an end.
            wanted = dict.fromkeys([*ids, following] if following else ids, ())
            if not wanted:
                return (), ""
            found = await self._light.ask(proofs.parts(wanted), seconds, hint_height=page.height)
            twins = twins_of(found.claim, found.height)
            if following and following not in twins:
                if found.height >= page.height:
                    detail = f"the page ends at {following}: no twin"
                    raise LedgerError(Code.ANSWER_UNPROVEN, detail)
                following = _last_certified([each for each in ids if each in twins])
            return [twins[each] for each in ids if each in twins], following

        while True:
            twins, request.after_id = await self._session.read(attempt)
            for twin in twins:
                if _matches(twin, request):
                    yield twin
            if not request.after_id:
                return

    def history(
        self, request: twin_service_pb2.GetHistoryRequest
    ) -> AsyncGenerator[TwinUpdate, None]:
        """A twin's updates, up to the version that is proven when it is asked."""
        return verified_streams.history(self._light, request)

    async def trace(
        self, request: twin_service_pb2.TraceRequest, timeout_seconds: float | None
    ) -> Trace:
        """What lies up or down the relationships; each is proven, that they are all is not."""

        async def attempt(node: RemoteNode, seconds: float) -> Trace:
            hint = Trace.from_message(await node.twins.Trace(request, timeout=seconds))
            return await self._proven_trace(request, hint, seconds)

        return await self._session.read(attempt, timeout_seconds)

    async def _proven_trace(
        self, request: twin_service_pb2.TraceRequest, hint: Trace, seconds: float
    ) -> Trace:
        twins: dict[str, Twin] = {}
        keys = [(twin_id, key) for twin_id, key in proven_trace.keys_of(hint)]
        height = 0
        for start in range(0, len(keys), KEYS_PER_QUESTION):
            wanted: dict[str, list[str]] = {}
            for twin_id, key in keys[start : start + KEYS_PER_QUESTION]:
                wanted.setdefault(twin_id, []).extend([key] if key else [])
            found = await self._light.ask(
                proofs.parts(wanted), seconds, min_height=height, hint_height=hint.height
            )
            height = found.height
            proven_trace.merge(twins, found.claim, height)
        if request.twin_id not in twins:
            if height < hint.height:  # it may not be certified yet
                await verified_access.twin_version(self._light, request.twin_id, seconds)
            raise LedgerError(Code.ANSWER_UNPROVEN, f"no trace of {request.twin_id}")
        return proven_trace.walked(request, twins, hint, height)

    def watch(
        self, twin_ids: Sequence[str], prefix: str, after: Cursor | None
    ) -> AsyncGenerator[TwinUpdate, None]:
        """Updates as they are certified; each is proven, that they are all is not."""
        return verified_streams.watch(self._light, twin_ids, prefix, after)

    async def transaction(
        self, transaction_id: bytes, timeout_seconds: float | None
    ) -> TransactionStatus:
        """What is known of a transaction; a receipt is proven, that there is none is not."""
        return await get_transaction(
            self._session, transaction_id, timeout_seconds, self.prove_receipt
        )

    async def prove_receipt(
        self, status: TransactionStatus, timeout_seconds: float | None
    ) -> TransactionStatus:
        """What a node has told of a transaction, with its receipt proven once it is certified.

        Raises:
            LedgerError: ANSWER_UNPROVEN when another receipt is proven than the one told.
        """
        told = status.receipt
        if told is None:
            return status
        question = proofs.transaction(status.transaction_id)
        found = await self._light.ask(question, timeout_seconds, min_height=told.height, now=False)
        check_receipt(found.claim, told)
        stage = Stage.CERTIFIED if told.committed else Stage.REJECTED
        return TransactionStatus(status.transaction_id, stage, told)

    async def block(self, height: int, timeout_seconds: float | None) -> Block:
        """A block, whole."""
        if height > self._light.certified_height and height > (
            newest := await self._light.height()
        ):
            detail = f"the newest certified height is {newest}"
            raise LedgerError(Code.BLOCK_NOT_FOUND, detail)
        found = block_of(
            (await self._light.ask(proofs.block(height), timeout_seconds, now=False)).claim
        )
        if all(receipt.committed for receipt in found.receipts):
            return found

        async def attempt(node: RemoteNode, seconds: float) -> Block:
            # Why the others had no effect is the node's word: no hash covers it.
            answered = await read_block(node, seconds, height)
            if answered.receipts != found.receipts:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"block {height} has other receipts")
            return replace(found, refusals=answered.refusals)

        return await self._session.read(attempt, timeout_seconds)

    def blocks(self, from_height: int, to_height: int | None) -> AsyncGenerator[Block, None]:
        """Blocks in order, each once it is certified."""
        return verified_streams.blocks(self._light, from_height, to_height)

    async def head(self, timeout_seconds: float | None) -> Head:
        """The newest certified block."""
        found = await self._light.ask(proofs.head(), timeout_seconds)
        raw, chain_id = found.claim.block.header, self._session.chain_id
        return Head(chain_id, found.header, header_hash(raw), found.certificate, found.height)

    async def policy(self, twin_id: str, timeout_seconds: float | None) -> TwinPolicy:
        """A twin's policy; the node's word where this identity may not see all of it."""
        found = await verified_access.policy(self._light, twin_id, timeout_seconds)
        return found or await self._plain.policy(twin_id, timeout_seconds)

    async def explanation(
        self, twin_id: str, path: str, identity: str, timeout_seconds: float | None
    ) -> Explanation:
        """Which rule decides; the node's word where this identity may not see all rules."""
        found = await verified_access.explanation(
            self._light, twin_id, path, identity, timeout_seconds
        )
        return found or await self._plain.explanation(twin_id, path, identity, timeout_seconds)

    async def _uncertified(
        self,
        read: Callable[[RemoteNode, float], Awaitable[tuple[int, Found]]],
        timeout_seconds: float | None,
    ) -> ReportedAnswer[Found] | None:
        """What members' nodes agree on above the newest certified head, while certification waits.

        It is None when nothing lies there. Raises NOT_AGREED.
        """
        if self._light.standing is None and (found := await self._first(read, timeout_seconds)):
            return found
        standing = await self._light.fresh(0, timeout_seconds, seen=False)
        wanted = self._session.seen.height
        if wanted >= standing.size:
            # What this client has seen since may be certified by now, or not for long. Only a node
            # that has executed it can tell.
            await self._session.await_seen(timeout_seconds)
            standing = await self._light.fresh(0, timeout_seconds, seen=False, anew=True)
        # One node may deny that anything waits.
        if max(self.uncertified_height, min(wanted, self._session.seen.height)) < standing.size:
            return None
        members = len(standing.consortium.members)
        found = await agreed(self._session, members, read, timeout_seconds)
        return found if found.height >= standing.size else None

    async def _first(
        self,
        read: Callable[[RemoteNode, float], Awaitable[tuple[int, Found]]],
        timeout_seconds: float | None,
    ) -> ReportedAnswer[Found] | None:
        """The same where nothing was ever certified: some founders' nodes are not up yet.

        It is None when a node proves a head, or may only be slow to. Raises NOT_AGREED.
        """
        try:
            await self._light.fresh(0, _FIRST_SECONDS, seen=False)
        except LedgerError as error:
            if error.code not in RETRYABLE:
                raise
            missing = error.code is Code.NOT_CERTIFIED
        else:
            return None
        trusted = len(self._session.nodes.addresses)
        try:
            return await agreed(self._session, trusted, read, timeout_seconds)
        except LedgerError:
            if missing:
                raise
            return None

    async def consortium(
        self, timeout_seconds: float | None, *, allow_uncertified: bool
    ) -> ConsortiumState:
        """Returns the certified consortium or, if allowed, a newer one that nodes agree on."""

        async def read(node: RemoteNode, seconds: float) -> tuple[int, ConsortiumState]:
            found = await read_consortium(node, seconds)
            return found.height, found

        if allow_uncertified and (as_said := await self._uncertified(read, timeout_seconds)):
            return replace(as_said.answer, height=as_said.height, reported_by=as_said.nodes)
        keys = [members.CONSORTIUM_KEY, PROTOCOL_KEY]
        found, height = await self._light.state(keys, timeout_seconds)
        raw = found[PROTOCOL_KEY]
        protocol = GENESIS_PROTOCOL if raw is None else Protocol.decode(raw)
        record = members.Consortium.decode(found[members.CONSORTIUM_KEY] or b"")
        return ConsortiumState(record, protocol, height)

    async def proposals(self, timeout_seconds: float | None) -> list[Proposal]:
        """The newest proposals, each and that there are no newer ones; else as nodes agree."""
        if as_said := await self._uncertified(read_proposals, timeout_seconds):
            return as_said.answer
        found, height = await self._light.state([COUNT_KEY], timeout_seconds)
        raw = found[COUNT_KEY]
        newest = proposal_count(raw)
        numbers = range(newest, max(0, newest - PROPOSALS_MAX), -1)
        keys = {number: proposal_key(number) for number in numbers}
        records, _ = await self._light.state(keys.values(), timeout_seconds, min_height=height)
        return [Proposal.decode(number, records[key] or b"") for number, key in keys.items()]

    async def identities(
        self, request: consortium_service_pb2.ListIdentitiesRequest
    ) -> AsyncGenerator[IdentityRecord, None]:
        """Identities; each is proven, that they are all is not."""

        async def attempt(node: RemoteNode, seconds: float) -> tuple[Iterable[IdentityRecord], str]:
            page = await node.consortium.ListIdentities(request, timeout=seconds)
            names, following = [each.identity for each in page.identities], page.next_after_identity
            _check_ascending(request.after_identity, names, following)
            if following and following not in names:
                # Names that nobody has go on for ever.
                raise LedgerError(Code.ANSWER_UNPROVEN, f"the page ends at {following}, unlisted")
            proven = await self._identities(names, page.height, seconds)
            if following:
                following = _last_certified([each.identity for each in proven])
            return proven, following

        while True:
            found, request.after_identity = await self._session.read(attempt)
            for each in found:
                if not request.member or each.identity.startswith(f"{request.member}/"):
                    yield each
            if not request.after_identity:
                return

    async def _identities(
        self, names: Sequence[str], height: int, seconds: float
    ) -> list[IdentityRecord]:
        keys = {name: identities.identity_key(IdentityName(name)) for name in names}
        wanted = [members.CONSORTIUM_KEY, *keys.values()]
        try:
            values, certified = await self._light.state(wanted, seconds, hint_height=height)
        except LedgerError as error:
            # That a name is not there yet is proven only to those who may read everything.
            if error.code is Code.ACCESS_DENIED and self.uncertified_height:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"the list {_WAITS}") from error
            raise
        consortium = members.Consortium.decode(values[members.CONSORTIUM_KEY] or b"")
        found = list[IdentityRecord]()
        for name, key in keys.items():
            raw = values[key]
            if raw is None and certified < height:
                continue
            if raw is None:
                raise LedgerError(Code.ANSWER_UNPROVEN, f"it lists {name}, which is not there")
            record = IdentityRecord.decode(IdentityName(name), raw)
            found.append(record.within(consortium))
        return found


Reads: TypeAlias = VerifiedReads | PlainReads
"""The two kinds of reads, which have the same methods."""


def _matches(twin: Twin, request: twin_service_pb2.ListTwinsRequest) -> bool:
    return (
        twin.id.startswith(request.prefix)
        and (not request.owner or twin.owner == request.owner)
        and (not request.model or twin.model == request.model)
        and not (request.only_active and twin.retired)
    )


def _last_certified(names: Sequence[str]) -> str:
    """Returns where the next page begins: after a name that is proven, so that pages end."""
    if not names:
        raise LedgerError(Code.ANSWER_UNPROVEN, f"a whole page of the list {_WAITS}")
    return names[-1]


def _check_ascending(after: str, found: Sequence[str], following: str) -> None:
    """A page that goes back would be read for ever, or tell a thing twice."""
    order = [text.encode() for text in (after, *found)]
    if any(one >= other for one, other in pairwise(order)):
        raise LedgerError(Code.ANSWER_UNPROVEN, "a page is not in order")
    if following and (following == after or following.encode() < order[-1]):
        raise LedgerError(Code.ANSWER_UNPROVEN, "the next page does not lie behind this one")

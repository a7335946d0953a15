"""LedgerService: submitting, transaction status, blocks and the head."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Final

from twinledger.core.consortium.convictions import convictions
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.evidence import Evidence, decode_evidence
from twinledger.core.ledger.state import SortedState
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.wire import optional
from twinledger.core.proofs.building.sources import Location
from twinledger.core.twins.access import READ_ALL
from twinledger.server.calls.authentication import Caller, visibility_of
from twinledger.server.calls.methods import (
    FIELDS,
    LISTS,
    TRANSACTIONS,
    Audience,
    error_message,
    rpc,
)
from twinledger.server.calls.readers import ReaderThreads, serialized
from twinledger.server.certifying.heads import Heads
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.ordering.statuses import Outcome, SubmissionStatus, settled
from twinledger.server.ordering.submission import Submission
from twinledger.server.segments.reading.source import ReadableFiles, SeriesReads
from twinledger.server.services.outcomes import Outcomes, Result
from twinledger.server.services.path_checks import check_paths
from twinledger.server.services.private_names import find_private_names
from twinledger.server.services.proving import ClaimProver
from twinledger.server.services.rendering import block_message, render_status
from twinledger.server.services.simulating import simulate
from twinledger.server.storage.chain.past import height_at
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import block_pb2
from twinledger.v1 import ledger_service_pb2 as pb

MAX_BATCH: Final = 1000
TRANSACTION_ID_BYTES: Final = 32
MAX_STREAM_WAITING: Final = 8192
"""The most pending transactions of one stream. Beyond that the stream is not read further."""

CERTIFYING_S: Final = 3.0
"""How long a proof waits for a height to be certified, before the caller gets an error."""
_CATCH_UP_S: Final = 2.0


@dataclass(slots=True, kw_only=True)
class LedgerService:
    """The handlers of LedgerService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["LedgerService"]

    submission: Submission
    notifier: CommitNotifier[Outcome]
    chain: ChainStore
    chain_id: bytes
    reads: ReadHeights
    heads: Heads
    proving: ClaimProver
    readers: ReaderThreads
    series: SeriesReads | None = None

    @rpc(Audience.PER_CALLER, TRANSACTIONS, submits=True)
    async def submit(self, request: pb.SubmitRequest, caller: Caller) -> pb.SubmitResponse:
        """Submits one transaction. The call itself has been counted against the rate limit."""
        async with self._outcomes(caller) as outcomes:
            outcomes.offer([request.transaction], 0, request.wait_for)
            await outcomes.admit()
            _, transaction_id, outcome = await outcomes.next()
        if isinstance(outcome, LedgerError):
            raise outcome
        return pb.SubmitResponse(status=self._status(caller, transaction_id, outcome))

    @rpc(Audience.PER_CALLER, TRANSACTIONS, submits=True)
    async def submit_stream(
        self, requests: AsyncIterator[pb.SubmitStreamRequest], caller: Caller
    ) -> AsyncIterator[pb.SubmitStreamResponse]:
        """Submits a stream of transactions, and yields their results as they become known."""
        async with self._outcomes(caller) as outcomes:
            reader = asyncio.create_task(self._read_stream(requests, outcomes, caller))
            admitter = asyncio.create_task(outcomes.admit_always())
            reader.add_done_callback(outcomes.wake)
            admitter.add_done_callback(outcomes.wake)
            try:
                while (results := await outcomes.batch(reader, admitter)) is not None:
                    yield self._render(caller, results)
                await (admitter if admitter.done() else reader)
            finally:
                for task in (reader, admitter):
                    if not task.cancel() and not task.cancelled():
                        task.exception()  # if both failed, one error is enough

    def _outcomes(self, caller: Caller) -> Outcomes:
        """Returns a collector of outcomes. It reads stored ones in the caller's turn."""
        run, sender = self.readers.run, caller.sender
        return Outcomes(
            self.submission,
            lambda locations: run(sender, settled, self.chain, locations),
            Account(sender.party, sender.caller),
        )

    async def _read_stream(
        self, requests: AsyncIterator[pb.SubmitStreamRequest], outcomes: Outcomes, caller: Caller
    ) -> None:
        sequence = 0
        async for request in requests:
            count = len(request.transactions)
            if not 1 <= count <= MAX_BATCH:  # empty ones would escape the rate limit
                detail = f"from 1 to {MAX_BATCH} transactions in a message"
                raise LedgerError(Code.BAD_REQUEST, detail)
            await outcomes.room(MAX_STREAM_WAITING)
            passed = caller.take(count)  # as many as the rate limit allows
            outcomes.offer(request.transactions[:passed], sequence, request.wait_for)
            if passed < count:
                outcomes.refuse(sequence + passed, count - passed, caller.refusal())
            sequence += count

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    async def check_paths(
        self, request: pb.CheckPathsRequest, caller: Caller
    ) -> pb.CheckPathsResponse:
        """Says which paths are public. It tells nothing that a submission would not."""
        await self.notifier.reached_within(await self.reads.height(), _CATCH_UP_S)

        def read() -> pb.CheckPathsResponse:
            with self.chain.snapshot() as state:
                return check_paths(state, request, caller.record.member)

        return await self.readers.run(caller.sender, read)

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    async def find_private_names(
        self, request: pb.FindPrivateNamesRequest, caller: Caller
    ) -> pb.FindPrivateNamesResponse:
        """Says which names the caller's member has in private."""
        await self.notifier.reached_within(await self.reads.height(), _CATCH_UP_S)

        def read() -> pb.FindPrivateNamesResponse:
            with self.chain.snapshot() as state:
                return find_private_names(visibility_of(caller, state), request)

        return await self.readers.run(caller.sender, read)

    @rpc(Audience.PER_CALLER, TRANSACTIONS)
    def simulate(self, request: pb.SimulateRequest, caller: Caller) -> pb.SimulateResponse:
        """Returns what a transaction would do. It is a read, with the turns and limits of one."""
        with self.chain.snapshot() as state:
            return simulate(request, visibility_of(caller, state), self.chain_id)

    @rpc(Audience.PER_CALLER, FIELDS)
    def get_transaction(
        self, request: pb.GetTransactionRequest, caller: Caller
    ) -> pb.GetTransactionResponse:
        """Returns the status of a transaction that an identity of the caller's member signed."""
        if len(request.transaction_id) != TRANSACTION_ID_BYTES:
            raise LedgerError(Code.BAD_REQUEST, "a transaction id has 32 bytes")
        transaction_id = TransactionId(request.transaction_id)
        stored = self.submission.status(transaction_id)
        status = settled(self.chain, [stored])[0] if isinstance(stored, Location) else stored
        if caller.record.role not in READ_ALL and not self._signed(transaction_id, caller):
            status = None  # its receipt names twins that the caller may not be allowed to see
        return pb.GetTransactionResponse(status=self._status(caller, transaction_id, status))

    @rpc(Audience.LEDGER_READERS, FIELDS)
    def get_block(self, request: pb.GetBlockRequest, _: Caller) -> pb.GetBlockResponse:
        """Returns one block."""
        return pb.GetBlockResponse(block=self._block(request.height))

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def stream_blocks(
        self, request: pb.StreamBlocksRequest, caller: Caller
    ) -> AsyncIterator[bytes]:
        """Yields blocks in order. Without an end height, it follows the chain."""
        height = request.from_height
        last = optional(request, "to_height")
        while last is None or height <= last:
            await self.notifier.reached(height)
            yield await self.readers.run(caller.sender, self._streamed, height)
            height += 1

    @rpc(Audience.IDENTITIES, FIELDS)
    async def get_head(self, request: pb.GetHeadRequest) -> pb.GetHeadResponse:
        """Returns the newest executed block's header."""
        await self.notifier.reached(request.min_height)
        header = self.chain.header(self.notifier.height)
        certificate = self.heads.certificate
        return pb.GetHeadResponse(
            chain_id=self.chain_id,
            header=header.encode(),
            header_hash=header.hash(),
            height=header.height,
            certificate=certificate.raw if certificate else b"",
            certified_height=certificate.checkpoint.height if certificate else 0,
        )

    @rpc(Audience.IDENTITIES, FIELDS)
    def get_height_at(self, request: pb.GetHeightAtRequest) -> pb.GetHeightAtResponse:
        """Returns the height of the last block at or before a time."""
        with self.chain.snapshot() as state:
            return pb.GetHeightAtResponse(height=height_at(state, request.time_us))

    @rpc(Audience.IDENTITIES, FIELDS)
    def list_evidence(self, _: pb.ListEvidenceRequest) -> pb.ListEvidenceResponse:
        """Returns the evidence against witnesses that signed two histories."""
        evidence = tuple(self.heads.keeper.suspicions.evidence.values())
        with self.chain.snapshot() as state:
            return _evidence_response(evidence, state)

    @rpc(Audience.PER_CALLER, LISTS)
    async def prove(self, request: pb.ProveRequest, caller: Caller) -> bytes:
        """Returns the proof of a claim."""
        if request.min_height:
            await self._certified(request.min_height)
        # Do not wait for certification if members have been silent for a while.
        is_old = self.heads.certification_waits
        if request.settled and not is_old:
            try:
                await self._certified(self.notifier.height)
            except LedgerError:
                is_old = True
        read = partial(self._proven, request, caller, is_old)
        if self.series and request.WhichOneof("claim") in ("series", "false_seal"):
            return await self.series.run(caller, read)
        if request.HasField("twin") and request.under_size and not request.with_head:
            height = self.chain.applied_height
            return await self.readers.run_small(caller.sender, request, height, read)
        return await self.readers.run(caller.sender, read)

    @rpc(Audience.PER_CALLER, LISTS, repeats=True)
    async def prove_stream(self, request: pb.ProveRequest, caller: Caller) -> bytes:
        """Answers one request of a stream."""
        return await self.prove(request, caller)

    def _proven(
        self,
        request: pb.ProveRequest,
        caller: Caller,
        is_old: bool,
        files: ReadableFiles | None = None,
    ) -> bytes:
        response = self.proving.prove(request, caller, files)
        if is_old:
            response.uncertified_height = self.notifier.height
        return serialized(response)

    @rpc(Audience.PER_CALLER, LISTS)
    async def prove_twins(self, request: pb.ProveTwinsRequest, caller: Caller) -> bytes:
        """Returns the claims of several twins under one head."""
        allowed = caller.take_shared(len(request.twins))
        prove = self.proving.prove_twins
        return await self.readers.run(
            caller.sender, lambda: serialized(prove(request, allowed, caller))
        )

    async def _certified(self, height: int) -> None:
        try:
            async with asyncio.timeout(CERTIFYING_S):
                await self.notifier.certified(height)
        except TimeoutError:
            newest = self.notifier.certified_height
            detail = f"the members have signed up to block {newest}, not yet block {height}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail) from None

    @rpc(Audience.IDENTITIES, FIELDS)
    async def get_read_height(self, _: pb.GetReadHeightRequest) -> pb.GetReadHeightResponse:
        """Returns the height from which a read sees everything acknowledged before."""
        return pb.GetReadHeightResponse(height=await self.reads.height())

    def _signed(self, transaction_id: TransactionId, caller: Caller) -> bool:
        authors = self.submission.authors(transaction_id)
        return any(names.member_of(author) == caller.record.member for author in authors)

    def _streamed(self, height: int) -> bytes:
        return serialized(pb.StreamBlocksResponse(block=self._block(height)))

    def _block(self, height: int) -> block_pb2.Block:
        if height > self.notifier.height:
            raise LedgerError(Code.BLOCK_NOT_FOUND, f"the newest height is {self.notifier.height}")
        return block_message(self.chain.block(height))

    def _render(self, caller: Caller, results: list[Result]) -> pb.SubmitStreamResponse:
        """Returns the response with these results. A shared error is rendered once."""
        response = pb.SubmitStreamResponse()
        add = response.results.add
        errors = dict[LedgerError, pb.Error]()
        certified_height, reader = self.notifier.certified_height, caller.record
        for sequence, transaction_id, outcome in results:
            if isinstance(outcome, LedgerError):
                if outcome not in errors:
                    errors[outcome] = error_message(outcome)
                add(sequence=sequence, error=errors[outcome])
            else:
                result = add()
                result.sequence = sequence
                render_status(result.status, transaction_id, outcome, certified_height, reader)
        return response

    def _status(
        self, caller: Caller, transaction_id: TransactionId, status: SubmissionStatus | None
    ) -> pb.TransactionStatus:
        message = pb.TransactionStatus()
        certified_height = self.notifier.certified_height
        render_status(message, transaction_id, status, certified_height, caller.record)
        return message


def _evidence_response(local: Iterable[Evidence], state: SortedState) -> pb.ListEvidenceResponse:
    """Returns one piece of evidence for each convicted key, preferring the one on the ledger.

    Args:
        local: The evidence that this node found or received, and checked.
        state: The newest state.
    """
    listed = {
        local_evidence.public_key: _evidence_message(local_evidence, local_evidence.encode())
        for local_evidence in local
    }
    for conviction in convictions(state):
        evidence = decode_evidence(conviction.content)
        message = _evidence_message(evidence, conviction.content)
        message.disqualified_height = conviction.height
        listed[evidence.public_key] = message
    return pb.ListEvidenceResponse(evidence=[listed[key] for key in sorted(listed)])


def _evidence_message(evidence: Evidence, content: bytes) -> pb.Evidence:
    return pb.Evidence(witness=evidence.witness, public_key=evidence.public_key, content=content)

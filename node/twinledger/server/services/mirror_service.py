"""MirrorService: certified blocks with the records that they changed, and the whole state.

Every message is read in a reader thread, in the caller's turn. A stream of blocks holds nothing
between two messages. A stream of the state pins the chain, so it has a gate and time limits.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import ClassVar, Final, NamedTuple

from twinledger.core.consortium.witnesses import Certificate
from twinledger.core.ledger.block import executed_transactions
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.cosignature import log_line
from twinledger.core.ledger.heads.note import SignedNote
from twinledger.core.ledger.keys import MessageSigner
from twinledger.core.ledger.receipt import encode_refusals
from twinledger.server.calls.admission_control import Gate
from twinledger.server.calls.authentication import Caller
from twinledger.server.calls.methods import FIELDS, Audience, rpc
from twinledger.server.calls.readers import ReaderThreads, serialized
from twinledger.server.certifying.heads import Heads
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.statuses import Outcome
from twinledger.server.snapshots.archive import Archive
from twinledger.server.storage.chain.changed_records import read_part
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1 import mirror_service_pb2 as pb

MESSAGE_BYTES: Final = 1 << 20
"""A message ends with the body, part or record that brings it to this size."""
MESSAGE_BLOCKS: Final = 1000
GATHER_S: Final = 0.02
"""The pause of a stream that has caught up, so that a busy chain is sent in few messages."""

MAX_STATE_STREAMS: Final = 2
MAX_FOREIGN_STATE_STREAMS: Final = 1
"""The streams of all other members together.

The limit keeps them from blocking the start of this member's mirror.
"""
CERTIFYING_S: Final = 10.0
"""How long a pinned state waits for its block to be certified."""
STATE_MESSAGE_S: Final = 60.0
"""The time limit for a caller to take one message of the state."""
STATE_STREAM_S: Final = 6 * 3600.0
"""The time limit for all of them."""


class _Position(NamedTuple):
    """The next block to send, and the next part of its changed records."""

    height: int
    part: int = 0


@dataclass(slots=True, kw_only=True)
class MirrorService:
    """The handlers of MirrorService."""

    DESCRIPTOR: ClassVar = pb.DESCRIPTOR.services_by_name["MirrorService"]

    member: str
    chain: ChainStore
    notifier: CommitNotifier[Outcome]
    heads: Heads
    log_key: MessageSigner
    archive: Archive
    readers: ReaderThreads
    _state_streams: Gate = field(default_factory=lambda: Gate(MAX_STATE_STREAMS))
    _foreign_streams: Gate = field(default_factory=lambda: Gate(MAX_FOREIGN_STATE_STREAMS))

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def stream_certified_blocks(
        self, request: pb.StreamCertifiedBlocksRequest, caller: Caller
    ) -> AsyncIterator[bytes]:
        """Yields certified blocks in order, and follows the chain."""
        position = _Position(request.from_height)
        while True:
            newest = min(self.notifier.certified_height, self.notifier.height)
            message, position = await self.readers.run(
                caller.sender, self._next_blocks, position, newest, self.heads.certificate
            )
            yield message
            if position.height > newest:
                await asyncio.sleep(GATHER_S)
            await self.notifier.reached(position.height)
            await self.notifier.certified(position.height, hurry=False)

    def _next_blocks(
        self, position: _Position, newest: int, certificate: Certificate | None
    ) -> tuple[bytes, _Position]:
        """Returns the message that begins at a position, and the position after it."""
        message = pb.StreamCertifiedBlocksResponse(certified_height=max(newest, 0))
        with self.chain.snapshot() as chain:
            position = _add_blocks(message, chain, position, newest)
        if certificate is not None and position == _Position(certificate.checkpoint.size):
            message.checkpoint = _signed_checkpoint(certificate, self.log_key)
        return serialized(message), position

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def stream_state(self, _: pb.StreamStateRequest, caller: Caller) -> AsyncIterator[bytes]:
        """Yields the newest state in parts.

        Another task reads it: this one stands still at its `yield` while the caller takes nothing,
        so it could not release the pinned state in time.
        """
        messages = asyncio.Queue[bytes | Exception | None](1)
        reading = asyncio.create_task(self._read_state(caller, messages))
        try:
            while isinstance(message := await messages.get(), bytes):
                yield message
            if message is not None:
                raise message
        finally:
            reading.cancel()
            await asyncio.wait([reading])

    async def _read_state(
        self, caller: Caller, messages: "asyncio.Queue[bytes | Exception | None]"
    ) -> None:
        """Puts the messages of the state into a queue, and then None or the error."""
        outcome: Exception | None = None
        share = nullcontext() if caller.record.member == self.member else self._foreign_streams
        try:
            async with asyncio.timeout(STATE_STREAM_S):
                with share, self._state_streams, self.chain.snapshot() as state:
                    state.release_past()
                    await self._certified(state.applied_height or 0)
                    after: bytes | None = b""
                    while after is not None:
                        raw, after = await self.readers.run(caller.sender, _records, state, after)
                        async with asyncio.timeout(STATE_MESSAGE_S):
                            await messages.put(raw)
        except TimeoutError:
            outcome = LedgerError(Code.OVERLOADED, "the caller takes the state too slowly")
        except Exception as error:  # noqa: BLE001 - the stream raises it
            outcome = error
        await messages.put(outcome)

    async def _certified(self, height: int) -> None:
        try:
            async with asyncio.timeout(CERTIFYING_S):
                await self.notifier.certified(height)
        except TimeoutError:
            detail = f"the members have not yet signed block {height}"
            raise LedgerError(Code.HEIGHT_NOT_REACHED, detail) from None

    @rpc(Audience.LEDGER_READERS, FIELDS)
    async def confirm_archived(
        self, request: pb.ConfirmArchivedRequest, caller: Caller
    ) -> pb.ConfirmArchivedResponse:
        """Lets pruning go on, if the caller is this node's archive."""
        header = await self.readers.run(caller.sender, self.chain.header, request.height)
        if header.hash() != request.header_hash:
            raise LedgerError(Code.BAD_REQUEST, f"this node has another block {request.height}")
        awaited = self.archive.confirm(caller.record.identity, request.height)
        return pb.ConfirmArchivedResponse(awaited=awaited)


def _add_blocks(
    message: pb.StreamCertifiedBlocksResponse, chain: ChainReader, position: _Position, newest: int
) -> _Position:
    """Adds blocks up to the height `newest`, as many as fit; returns what is next."""
    room = MESSAGE_BYTES
    stop = min(position.height + MESSAGE_BLOCKS, newest + 1)
    while position.height < stop and room > 0:
        part = message.parts.add()
        if position.part == 0:
            part.header = chain.header_bytes(position.height)
            _add_body(part, chain, position.height)
        position = _add_changes(part, chain, position, room - part.ByteSize())
        if part.continued:
            break
        room -= part.ByteSize()
    return position


def _add_body(part: pb.BlockPart, chain: ChainReader, height: int) -> None:
    """Adds a block's body, unless it is pruned."""
    try:
        block = chain.block(height)
    except LedgerError as error:
        if error.code is Code.PRUNED:
            return
        raise
    part.body.transactions.extend(executed_transactions(block.payload, len(block.receipts)))
    part.body.receipts.extend(block.receipts)
    part.body.refusals = encode_refusals(block.refusals)


def _add_changes(
    part: pb.BlockPart, chain: ChainReader, position: _Position, room: int
) -> _Position:
    """Adds as many of a block's changed records as fit, if they are kept; returns what is next."""
    height, number = position
    records = read_part(chain.changed, height, number)
    if records is None and number:
        detail = f"the records that block {height} changed were dropped while they were being sent"
        raise LedgerError(Code.PRUNED, detail)
    while records is not None:
        part.changes.MergeFrom(records)
        room -= records.ByteSize()
        number += 1
        records = read_part(chain.changed, height, number)
        if records is not None and room <= 0:
            part.continued = True
            return _Position(height, number)
    return _Position(height + 1)


def _records(state: ChainReader, after: bytes) -> tuple[bytes, bytes | None]:
    """Returns the message of the records after a key, and its last key; None at the state's end."""
    message = pb.StreamStateResponse(height=state.applied_height or 0)
    room = MESSAGE_BYTES
    for key, value in state.scan_after(b"", after):
        message.records.add(key=key, value=value)
        room -= len(key) + len(value)
        if room <= 0:
            return serialized(message), key
    return serialized(message), None


def _signed_checkpoint(certificate: Certificate, log_key: MessageSigner) -> bytes:
    """Returns a certified head with the log's own signature before the cosignatures."""
    note = SignedNote.parse(certificate.raw)
    own = log_line(log_key, certificate.checkpoint)
    return SignedNote(note.text, (own, *note.lines)).encode()

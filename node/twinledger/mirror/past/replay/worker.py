"""The child process that replays one gap, or executes missed blocks."""

import os
import pickle
import queue
import signal
import threading
import time
from collections.abc import Iterable, Iterator
from contextlib import closing
from typing import IO, Any, Final

from sqlalchemy import Connection

from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.untrusted import printable
from twinledger.core.proofs.bundle import Bundle, GenesisAnchor
from twinledger.mirror import children
from twinledger.mirror.database import subtrees
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.failures import typed_errors
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.roots import SCRATCH_NAME, scratch_database
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.database.versions.states import PastState
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.following.replay_messages import (
    LENGTH,
    Answer,
    CatchUpRequest,
    ReplayRequest,
    pack,
)
from twinledger.mirror.past.replay.executing import (
    Replay,
    StoredBlock,
    execute_genesis,
    stored_blocks,
)
from twinledger.mirror.past.replay.scratch import ScratchState

BATCH_BYTES: Final = 512 << 10
"""Storing a batch holds up the following of new blocks, so it is small."""
_CATCH_UP_BYTES: Final = 4 << 20
_BATCH_SECONDS: Final = 2.0
_ROW_BYTES: Final = 200
_PROBLEM_LENGTH_MAX: Final = 300


def replayed(database: Database, heights: range) -> Iterator[ReplayedBlock]:
    """Yields the blocks at the start of a gap with their writes, each after checking its header.

    Raises:
        LedgerError: REPLAY_FAILED; BLOCK_OUT_OF_ORDER or MIRROR_NOT_READY if the database has
            changed meanwhile; or a failure of the database or of the folder for temporary files.
    """
    with scratch_database() as file, typed_errors(SCRATCH_NAME):
        state = ScratchState(file)
        start = max(heights.start - 1, 0)
        with database.reading(None) as connection:
            genesis = _stored_genesis(connection)
            covered = next((span for span in covered_ranges(connection) if start in span), None)
            headers = subtrees.headers(connection, range(start, start + 1))
            if not headers or (heights.start and covered is None):
                raise LedgerError(Code.BLOCK_OUT_OF_ORDER, f"block {start} is gone")
            if heights.start and covered:
                state.add(PastState(connection, covered, start).scan(b""))
        parent = BlockHeader.decode(headers[0])
        if heights.start:
            state.derive(parent)
        else:
            yield ReplayedBlock(parent, execute_genesis(state, genesis, parent).writes)
        replay = Replay(database, genesis.chain_id, state, parent)
        for block in stored_blocks(database, start + 1, heights[-1]):
            yield ReplayedBlock(block.header, replay.execute(block))


def caught_up(
    database: Database, batches: Iterable[list[CertifiedBlock]]
) -> Iterator[ReplayedBlock | None]:
    """Yields the blocks after the newest as `replayed` does, and None after each batch."""
    with scratch_database() as file, typed_errors(SCRATCH_NAME):
        state = ScratchState(file)
        with database.reading(None) as connection:
            genesis = _stored_genesis(connection)
            position = read_position(connection)
            if position.height is None or position.newest is None:
                raise LedgerError(Code.MIRROR_NOT_READY, "it has no state")
            state.add(StoredState(connection).scan(b""))
        state.derive(position.newest)
        replay = Replay(database, genesis.chain_id, state, position.newest)
        for batch in batches:
            for block in batch:
                yield ReplayedBlock(block.header, replay.execute(StoredBlock.of(block)))
            yield None


def _stored_genesis(connection: Connection) -> Genesis:
    proof = read_position(connection).proof
    if proof is None:
        raise LedgerError(Code.MIRROR_NOT_READY, "it has no proof of its blocks yet")
    anchor = Bundle.decode(proof).anchor
    if not isinstance(anchor, GenesisAnchor):
        raise LedgerError(Code.DATABASE_DAMAGED, "its proof does not begin with the genesis")
    return Genesis.of_anchor(anchor.genesis)


def answers(
    blocks: Iterable[ReplayedBlock | None], batch_bytes: int = BATCH_BYTES
) -> Iterator[Answer]:
    """Yields the blocks in batches, and then the error that ended them. None ends a batch."""
    batch = list[ReplayedBlock]()
    size = 0
    due = time.monotonic() + _BATCH_SECONDS
    failure = None
    try:
        for block in blocks:
            if block is not None:
                batch.append(block)
                size += _ROW_BYTES * (1 + len(block.writes))
                size += sum(len(raw or b"") for raw in block.writes.values())
            if batch and (block is None or size >= batch_bytes or time.monotonic() > due):
                yield batch
                batch, size, due = [], 0, time.monotonic() + _BATCH_SECONDS
    except LedgerError as error:
        failure = error
    except Exception as error:  # noqa: BLE001 - damaged rows can provoke any
        failure = LedgerError(Code.REPLAY_FAILED, printable(repr(error), _PROBLEM_LENGTH_MAX))
    if batch:
        yield batch
    if failure:
        yield failure


def main() -> None:
    """Reads a request from the mirror, and sends it the answers."""
    mirror = children.socket_to_mirror()
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    inbox = queue.SimpleQueue[Any]()  # the mirror sends one batch at a time
    threading.Thread(target=_receive, args=(mirror.makefile("rb"), inbox), daemon=True).start()
    request: ReplayRequest | CatchUpRequest = inbox.get()
    with closing(Database.open(request.database_url)) as database:
        if isinstance(request, ReplayRequest):
            results = answers(replayed(database, request.heights), BATCH_BYTES)
        else:
            results = answers(caught_up(database, iter(inbox.get, None)), _CATCH_UP_BYTES)
        for answer in results:
            mirror.sendall(pack(answer))


def _receive(source: IO[bytes], inbox: queue.SimpleQueue[Any]) -> None:
    """Passes the mirror's messages on, and ends the process when it ends, however it does."""
    try:
        while length := source.read(LENGTH.size):
            inbox.put(pickle.loads(source.read(*LENGTH.unpack(length))))  # noqa: S301
    finally:
        os._exit(0)


if __name__ == "__main__":
    main()

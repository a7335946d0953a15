"""Executes stored blocks again, and compares each result with the block's header."""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from itertools import chain, combinations, islice, pairwise
from typing import Final

from sqlalchemy import select

from twinledger.consensus import BadConfiguration, Configuration, Index, NodeId
from twinledger.consensus.changes import leave_joint, next_configuration
from twinledger.core.consortium.configuration import (
    Step,
    agreed_nodes,
    load_configuration,
    next_step,
    successors,
)
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, load_consortium
from twinledger.core.consortium.recovery.opening import configuration_of, load_recovery
from twinledger.core.execution.prepare import Prepared, read_transaction
from twinledger.core.execution.results import Block, Execution, Parent
from twinledger.core.execution.step import genesis_block, limits_of, step
from twinledger.core.ledger.block import EMPTY, BlockBody
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT
from twinledger.mirror.database import schema
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database, streamed
from twinledger.mirror.database.position import read_position
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.past.replay.scratch import ScratchState

_READ_BLOCKS: Final = 200
_READ_BYTES: Final = 2 << 20
_READ_HEADERS: Final = 10_000
_CONSORTIA_KEPT: Final = 8
_WARRANTS_GUESSED: Final = 10_000
"""A block may write the consortium without changing it, which no header shows."""

_SUBSETS_MAX: Final = 1 << 14
"""Enough for 14 nodes that join or are replaced at the same time."""


@dataclass(slots=True)
class StoredBlock:
    """A header with its transactions; `consumed` has those that used up their ids, by id."""

    header: BlockHeader
    transactions: list[bytes] = field(default_factory=list)
    consumed: dict[bytes, bytes] = field(default_factory=dict)

    @classmethod
    def of(cls, block: CertifiedBlock) -> "StoredBlock":
        """Returns a block as it will be stored."""
        body = block.body or Body((), ())
        pairs = zip(map(Receipt.decode, body.receipts), body.transactions, strict=True)
        consumed = {receipt.transaction_id: raw for receipt, raw in pairs if receipt.consumed}
        return cls(block.header, list(body.transactions), consumed)


def stored_blocks(database: Database, first: int, last: int) -> Iterator[StoredBlock]:
    """Yields the blocks of these heights, or raises BLOCK_OUT_OF_ORDER if they were cut off.

    It holds no snapshot while the caller works, which would keep SQLite's log from starting over.
    """
    while first <= last:
        blocks = _read_blocks(database, first, min(last, first + _READ_BLOCKS - 1))
        first += len(blocks)
        yield from blocks


def _read_blocks(database: Database, first: int, last: int) -> list[StoredBlock]:
    """Returns the first of these blocks, and as many more as fit into memory."""
    headers, rows = schema.blocks.c, schema.transactions.c
    with database.reading(None) as connection:
        query = select(headers.header).where(headers.height.between(first, last))
        stored = connection.scalars(query.order_by(headers.height))
        blocks = [StoredBlock(BlockHeader.decode(raw)) for raw in stored]
        if len(blocks) != last + 1 - first:
            raise LedgerError(Code.BLOCK_OUT_OF_ORDER, f"the blocks {first} to {last} are gone")
        bodies = (
            select(rows.height, rows.transaction_id, rows.signed)
            .where(rows.height.between(first, last))
            .order_by(rows.height, rows.transaction_index)
        )
        size = 0
        with closing(streamed(connection, bodies)) as parts:
            for height, transaction_id, raw in chain.from_iterable(parts):
                block = blocks[height - first]
                if size > _READ_BYTES and not block.transactions:
                    return blocks[: height - first]
                size += len(raw)
                block.transactions.append(raw)
                if transaction_id is not None:
                    block.consumed[bytes.fromhex(transaction_id)] = raw
    return blocks


def execute_genesis(state: ScratchState, genesis: Genesis, header: BlockHeader) -> Execution:
    """Gives an empty state the records of block 0; raises REPLAY_FAILED."""
    execution = genesis_block(genesis)
    if execution.header != header:
        raise _mismatch()
    state.take(execution)
    return execution


class Replay:
    """Executes the blocks after `parent`, on the state after it."""

    def __init__(
        self, database: Database, chain_id: bytes, state: ScratchState, parent: BlockHeader
    ) -> None:
        self._database = database
        self._chain_id = chain_id
        self._state = state
        self._parent = Parent.of(parent)
        self._consortia = deque([load_consortium(state)], _CONSORTIA_KEPT)
        self._written_at = deque[int](maxlen=_CONSORTIA_KEPT)

    def execute(self, block: StoredBlock) -> Mapping[bytes, bytes | None]:
        """Executes the next block and returns its writes.

        Raises:
            LedgerError: REPLAY_FAILED unless that gives the block's header; BLOCK_OUT_OF_ORDER if
                the database has other blocks by now; an error of `step` or of the database.
        """
        header = block.header
        parent = self._parent
        state = self._state
        if header.parent_hash != parent.header_hash:
            raise LedgerError(Code.BLOCK_OUT_OF_ORDER, f"block {header.height} has another parent")
        state.consumed = block.consumed
        limits = limits_of(state)
        # The certified receipts say that these have valid signatures, which cost most to check.
        prepared = [
            Prepared(raw, read_transaction(raw, limits), None, limits)
            for raw in block.consumed.values()
        ]
        for entry in self._entries(block):
            execution = step(parent, state, entry, self._chain_id, prepared=prepared)
            if execution.header == header:
                self._take(execution)
                return execution.writes
        raise _mismatch()

    def _take(self, execution: Execution) -> None:
        self._state.take(execution)
        self._parent = execution.as_parent()
        if CONSORTIUM_KEY in execution.writes:
            self._consortia.appendleft(load_consortium(self._state))
            self._written_at.appendleft(execution.header.height)

    def _entries(self, block: StoredBlock) -> Iterator[Block]:
        """Yields the log entries that a block may have been."""
        header = block.header
        if header.transactions_root != EMPTY_ROOT or header.state_root == self._parent.state_root:
            yield Block(header.term, BlockBody(header.time_us, tuple(block.transactions)))
        else:
            for configuration in self._configurations():
                yield Block(header.term, EMPTY, configuration.encode())

    def _configurations(self) -> Iterator[Configuration]:
        current = load_configuration(self._state)
        with self._database.reading(None) as connection:
            if read_position(connection).height is None:
                raise LedgerError(Code.MIRROR_NOT_READY, "it is copying the state")
            # The newest state has the files of all recoveries.
            recovery = load_recovery(StoredState(connection), self._consortia[0].epoch + 1)
        if recovery is not None and recovery.fork.height == self._parent.height:
            yield configuration_of(current, recovery)
        else:
            yield from next_configurations(
                current, self._consortia, self._warrants(current.warrant)
            )

    def _warrants(self, least: int) -> Iterator[int]:
        """Yields the heights that may have written the consortium, the likeliest first."""
        newest, blocks = self._parent.height, schema.blocks.c
        yield from self._written_at
        for last in range(newest, least, -_READ_HEADERS):
            heights = blocks.height.between(max(least, last - _READ_HEADERS), last)
            with self._database.reading(None) as connection:
                query = select(blocks.header).where(heights).order_by(blocks.height.desc())
                headers = [BlockHeader.decode(raw) for raw in connection.scalars(query)]
            for header, parent in pairwise(headers):
                if header.consortium_hash != parent.consortium_hash:
                    yield header.height
        yield least
        yield from range(newest, max(least, newest - _WARRANTS_GUESSED), -1)


def _mismatch() -> LedgerError:
    return LedgerError(
        Code.REPLAY_FAILED, "executing it gives another header than the certified one"
    )


def next_configurations(
    current: Configuration, consortia: Iterable[Consortium], warrants: Iterable[int]
) -> Iterator[Configuration]:
    """Yields the configurations that a correct leader may propose next, the likeliest first.

    A node does not send a block's Raft configuration to its mirror. A block without transactions
    that changes the state root had one. A leader derives it from the previous configuration, the
    consortium, and which nodes have caught up. Only the last is unknown, so there are few
    candidates, and the block's header tells which it was.

    Args:
        current: The configuration in force.
        consortia: The latest consortia, newest first: a leader may not have executed the newest.
        warrants: The heights at which the consortium changed, newest first.
    """
    if current.joint:
        yield leave_joint(current)
        return
    changes = dict.fromkeys(
        change for consortium in consortia for change in _possible_steps(current, consortium)
    )
    for warrant in warrants:
        for change in changes:
            with suppress(BadConfiguration):
                yield next_configuration(current, change.voters, change.learners, Index(warrant))


def _possible_steps(current: Configuration, consortium: Consortium) -> Iterator[Step]:
    agreed = agreed_nodes(consortium)
    succeeding = successors(consortium)
    uncertain = sorted({*current.learners, *succeeding})
    others = set(current.voters).difference(uncertain)
    # With nobody caught up, the voters stay as they are.
    choices = [
        set[NodeId](),
        *(others.union(subset) for subset in islice(_subsets(uncertain), _SUBSETS_MAX)),
    ]
    return filter(
        None, (next_step(agreed, current, caught_up, succeeding) for caught_up in choices)
    )


def _subsets(nodes: list[NodeId]) -> Iterator[tuple[NodeId, ...]]:
    """Yields every subset, beginning with the smallest and the largest."""
    for size in sorted(range(len(nodes) + 1), key=lambda size: min(size, len(nodes) - size)):
        yield from combinations(nodes, size)

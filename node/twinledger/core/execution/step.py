"""Executes a block: the pure function on which every node must agree.

`step` judges the block's transactions one by one (``judge``), records a change of the voters,
updates the Merkle trees (``trees``), and derives the header from the result.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from twinledger.consensus import BadConfiguration, Configuration
from twinledger.core.consortium.configuration import CONFIGURATION_KEY, with_votes
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.governance.features import FIRST_VERSION
from twinledger.core.consortium.governance.protocol import (
    KNOWN_VERSIONS,
    PROTOCOL_KEY,
    Protocol,
    refuse_unknown_protocol,
)
from twinledger.core.consortium.members import (
    CONSORTIUM_KEY,
    Consortium,
    consortium_hash,
    load_consortium,
)
from twinledger.core.consortium.recovery.opening import open_epoch
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.judge import BlockJudge
from twinledger.core.execution.metering import Meter
from twinledger.core.execution.prepare import Prepared, prepare
from twinledger.core.execution.results import Block, Execution, Parent, StateReader
from twinledger.core.execution.trees import update_trees
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader, header_hash
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.receipt import NOT_CONSUMED_BYTES, receipts_root
from twinledger.core.ledger.state import Overlay, StateView
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT, tree_hash
from twinledger.core.ledger.trees.state_tree import TreeUpdate, update
from twinledger.core.ledger.trees.state_tree_page import Branch, Page, PageKey


def limits_of(state: StateView) -> Limits:
    """Returns the limits in a state, under which the next block is executed."""
    return load_consortium(state).limits


def step(
    parent: Parent,
    state: StateReader,
    block: Block,
    chain_id: bytes,
    *,
    prepared: Iterable[Prepared] = (),
    knows: Collection[int] = KNOWN_VERSIONS,
) -> Execution:
    """Executes a committed block. The node, recovery, audit and benchmarks all call this.

    The first transaction for which the limits in force leave no room is not executed, and none
    after it: their ids stay free, and the leader may order them again.

    Args:
        parent: The block that this one follows.
        state: The agreed state exactly after the parent.
        block: The decoded log entry.
        chain_id: This chain's id.
        prepared: Transactions that were prepared ahead, for this chain. They only save time: any
            that is missing, or was prepared under other limits, is prepared here.
        knows: The protocol versions that this program implements.

    Raises:
        LedgerError: DATA_DAMAGED if the state is not what execution wrote, PROTOCOL_UNKNOWN if the
            members agreed on a protocol version that this program does not implement; also
            anything that the state's reader raises. Nothing in the block can make it raise.
    """
    agreed = load_consortium(state)
    height = parent.height + 1
    time_us = max(parent.time_us, block.body.time_us)
    protocol = refuse_unknown_protocol(state, height, knows)
    own_state = OwnState(state)
    judge = BlockJudge(
        own_state, height, time_us, chain_id, agreed, Meter.of(state, height, time_us)
    )

    for transaction in _candidates(block, prepared, agreed.limits, chain_id):
        if not judge.has_room_for(transaction):
            break
        judge.execute(transaction)
    if block.configuration is not None:
        _record_voters(own_state, judge, block.configuration, parent, chain_id)
    _limit_set_number(judge.draft, state)

    # An agreed protocol version may begin now, unless this block has agreed on another one.
    next_protocol = protocol.after_block(height)
    if next_protocol is not protocol and judge.draft.changed(PROTOCOL_KEY) is None:
        judge.draft.put(PROTOCOL_KEY, next_protocol.encode())

    tree = update_trees(state, Branch(parent.state_root, parent.height), height, judge.draft)
    return _finish_block(parent, block, time_us, judge, tree)


def _candidates(
    block: Block, prepared: Iterable[Prepared], limits: Limits, chain_id: bytes
) -> list[Prepared]:
    """Returns the transactions within the limits on size, prepared under these limits."""
    reusable = {
        item.raw: item for item in prepared if item.limits is limits or item.limits == limits
    }
    return [reusable.get(raw) or prepare(raw, limits, chain_id) for raw in block.within(limits)]


def _limit_set_number(draft: Overlay, state: StateReader) -> None:
    """Raises the witness set's number by at most one, however many operations changed the set.

    A proof follows the witness sets from each change to the next, and needs consecutive numbers.
    """
    leaf = draft.changed(CONSORTIUM_KEY)
    if leaf is None:
        return
    changed = Consortium.decode(leaf)
    next_number = load_consortium(state).set_number + 1
    if changed.set_number > next_number:
        draft.put(CONSORTIUM_KEY, replace(changed, set_number=next_number).encode())


def _record_voters(
    own_state: OwnState, judge: BlockJudge, payload: bytes, parent: Parent, chain_id: bytes
) -> None:
    """Stores a Raft configuration, and records in the consortium's leaf which nodes vote."""
    try:
        configuration = Configuration.decode(payload)
    except BadConfiguration:
        return  # followers refuse it; if it is in a log anyway, all nodes ignore it alike
    if configuration.record:  # a recovery file
        _open_epoch(own_state, judge, configuration, parent, chain_id)
        return
    draft = judge.draft
    draft.put(CONFIGURATION_KEY, encode(payload))
    previous = load_consortium(draft)
    changed = with_votes(previous, configuration)
    if changed != previous:
        draft.put(CONSORTIUM_KEY, changed.encode())


def _open_epoch(
    own_state: OwnState,
    judge: BlockJudge,
    configuration: Configuration,
    parent: Parent,
    chain_id: bytes,
) -> None:
    """Opens a new epoch from a recovery file. A file that fails its checks has no effect."""
    epoch_draft = Overlay(judge.draft)
    fork = (parent.height, parent.header_hash)
    result = own_state.attempt(open_epoch, epoch_draft, configuration, fork, chain_id)
    if isinstance(result, LedgerError):
        judge.note_fault(b"", result)
        return
    judge.draft.merge(epoch_draft)


def _finish_block(
    parent: Parent, block: Block, time_us: int, judge: BlockJudge, tree: TreeUpdate
) -> Execution:
    """Derives the header, and returns it with everything that the block changed."""
    transactions = block.body.transactions
    left_over = transactions[len(judge.receipts) :]
    receipts = tuple(judge.receipts + [NOT_CONSUMED_BYTES] * len(left_over))
    consortium = judge.draft.changed(CONSORTIUM_KEY)
    header = BlockHeader(
        height=parent.height + 1,
        term=block.term,
        time_us=time_us,
        parent_hash=parent.header_hash,
        transactions_root=tree_hash(transactions),
        receipts_root=receipts_root(receipts),
        state_root=tree.root,
        consortium_hash=consortium_hash(consortium) if consortium else parent.consortium_hash,
    )
    header_bytes = header.encode()
    return Execution(
        header=header,
        header_bytes=header_bytes,
        header_hash=header_hash(header_bytes),
        transactions=transactions,
        receipts=receipts,
        writes={key: judge.draft.changed(key) for key in sorted(judge.draft.entries)},
        tree=tree,
        consumed=tuple(judge.consumed),
        expiries=tuple(judge.expiries),
        updates=tuple(judge.updates),
        tallies=dict(sorted(judge.draft.tallies.items())),
        left_over=left_over,
        refusals=tuple(judge.refusals),
        faults=tuple(judge.faults),
        work=tuple(judge.work.values()),
    )


def genesis_block(genesis: Genesis) -> Execution:
    """Returns the block at height 0: no transactions, and the writes of the genesis file."""
    records = genesis.writes()
    if genesis.protocol != FIRST_VERSION:
        records[PROTOCOL_KEY] = Protocol(genesis.protocol).after_block(0).encode()
    writes: dict[bytes, bytes | None] = dict(sorted(records.items()))
    tree = update(_NoPages(), None, 0, writes)
    header = BlockHeader(
        height=0,
        term=0,
        time_us=genesis.time_us,
        parent_hash=genesis.chain_id,
        transactions_root=EMPTY_ROOT,
        receipts_root=EMPTY_ROOT,
        state_root=tree.root,
        consortium_hash=consortium_hash(genesis.consortium.encode()),
    )
    header_bytes = header.encode()
    return Execution(
        header=header,
        header_bytes=header_bytes,
        header_hash=header_hash(header_bytes),
        transactions=(),
        receipts=(),
        writes=writes,
        tree=tree,
        consumed=(),
        updates=(),
    )


class _NoPages:
    """The page reader for genesis, before which there is no tree."""

    def tree_page(self, key: PageKey) -> Page:
        raise LedgerError(Code.INTERNAL, f"genesis has no page {key!r} to read")

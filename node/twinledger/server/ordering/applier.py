"""Executes committed entries in a thread of their own, stores the blocks, and reports them.

This is where the node calls `core.execution.step`. A block is stored before anybody hears of it.
"""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from itertools import zip_longest

from twinledger.consensus import Entry
from twinledger.core.execution.prepare import Prepared
from twinledger.core.execution.results import Execution, Parent
from twinledger.core.execution.step import limits_of, step
from twinledger.server.open_files import when_files_open
from twinledger.server.ordering.decoded_blocks import DecodedBlocks
from twinledger.server.ordering.pacing import Pace
from twinledger.server.ordering.preparation import Preparation
from twinledger.server.storage.chain.store import ChainStore

logger = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class Applier:
    """Executes committed entries in order."""

    chain: ChainStore
    blocks: DecodedBlocks
    preparation: Preparation
    thread: Executor
    """One thread: blocks are executed in order."""
    chain_id: bytes
    parent: Parent
    knows: Collection[int]
    """The protocol versions that this program can execute."""
    before_store: Callable[[Execution], None]
    """Called in the thread, before a block is stored."""
    certified_height: Callable[[], int]
    """Returns the newest certified height, whose state must not be pruned."""
    pace: Pace
    """Learns how long blocks take. Changed only by the executing thread."""

    async def run(
        self,
        committed: asyncio.Queue[Sequence[Entry]],
        executed: Callable[[Execution], Awaitable[None]],
    ) -> None:
        """Executes entries until cancelled, and awaits `executed` with each stored block."""
        loop = asyncio.get_running_loop()
        while True:
            entries = await committed.get()
            for entry, next_entry in zip_longest(entries, entries[1:]):
                execution = await loop.run_in_executor(
                    self.thread, when_files_open, self._apply, entry, next_entry
                )
                self.preparation.forget(execution.transactions)
                await executed(execution)

    def _apply(self, entry: Entry, next_entry: Entry | None = None) -> Execution:
        """Executes and stores a block, while other threads check the signatures of the next."""
        block = self.blocks.pop(entry)
        limits = limits_of(self.chain.parent_state)
        prepared = self.preparation.collect(block.within(limits))
        if next_entry is not None:
            self.preparation.start(self.blocks.get(next_entry).within(limits))
        began_s = time.thread_time()
        execution = step(
            self.parent,
            self.chain.parent_state,
            block,
            self.chain_id,
            prepared=prepared,
            knows=self.knows,
        )
        _log_faults(execution)
        self.before_store(execution)
        self.chain.apply(execution, self.certified_height())
        self.parent = execution.as_parent()
        self.pace.executed(_work_done(execution, prepared), time.thread_time() - began_s)
        return execution


def _work_done(execution: Execution, prepared: Sequence[Prepared]) -> int:
    """Returns the work of the transactions that a block had room for, and of their rules."""
    executed = prepared[: len(execution.transactions) - len(execution.left_over)]
    own = sum(item.transaction.work for item in executed if item.transaction is not None)
    return own + sum(work.rules for work in execution.work)


def _log_faults(execution: Execution) -> None:
    """Logs the bugs that a block exposed in this program: one line per block, however many."""
    if not execution.faults:
        return
    first = execution.faults[0]
    height = execution.header.height
    logger.error(
        "unexpected error in a block: the input was refused, please report this bug",
        extra={
            "height": height,
            "transaction": first.transaction_id.hex(),
            "refused": len(execution.faults),
        },
        exc_info=first.error,
    )

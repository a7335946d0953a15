"""Executes committed entries in a dedicated thread, stores the blocks, and reports them."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from itertools import zip_longest

from twinledger.consensus import Entry
from twinledger.core.execution.results import Execution, Parent
from twinledger.core.execution.step import limits_of, step
from twinledger.server.open_files import when_files_open
from twinledger.server.ordering.decoded_blocks import DecodedBlocks
from twinledger.server.ordering.preparation import Preparation
from twinledger.server.ordering.proposer import Pace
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
    """The protocol versions that this program has."""
    before_store: Callable[[Execution], None]
    """Called in the thread, before a block is stored."""
    certified_height: Callable[[], int]
    """Returns the newest certified height, whose state must not be pruned."""
    pace: Pace
    """Learns how long blocks take. Changed only by the executing thread."""

    async def run(
        self,
        pages: "asyncio.Queue[Sequence[Entry]]",
        executed: Callable[[Execution], Awaitable[None]],
    ) -> None:
        """Executes pages for ever; awaits `executed` with each block after it is stored."""
        loop = asyncio.get_running_loop()
        while True:
            page = await pages.get()
            for entry, following in zip_longest(page, page[1:]):
                execution = await loop.run_in_executor(
                    self.thread, when_files_open, self._apply, entry, following
                )
                self.preparation.forget(execution.transactions)
                await executed(execution)

    def _apply(self, entry: Entry, following: Entry | None = None) -> Execution:
        """Executes and stores a block, while other threads check the signatures of the next."""
        block, limits = self.blocks.pop(entry), limits_of(self.chain.parent_state)
        prepared = self.preparation.collect(block.within(limits))
        if following is not None:
            self.preparation.start(self.blocks.get(following).within(limits))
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
        executed = prepared[: len(execution.transactions) - len(execution.left_over)]
        work = sum(each.transaction.work for each in executed if each.transaction is not None)
        work += sum(each.rules for each in execution.work)
        self.pace.executed(work, time.thread_time() - began_s)
        return execution


def _log_faults(execution: Execution) -> None:
    """Logs the bugs that a block exposed in this program: one line per block, however many."""
    if not execution.faults:
        return
    first, height = execution.faults[0], execution.header.height
    logger.error(
        "unexpected error in a block: the input was refused, please report this bug",
        extra={
            "height": height,
            "transaction": first.transaction_id.hex(),
            "refused": len(execution.faults),
        },
        exc_info=first.error,
    )

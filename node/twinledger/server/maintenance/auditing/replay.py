"""Executes a log again, into a scratch chain.

The same code writes the scratch chain and the node's, so it contains everything that blocks
produce: headers, receipts, state, trees, indexes, and whatever is added later.
"""

from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from twinledger.consensus import Entry
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.execution.prepare import Prepared, prepare
from twinledger.core.execution.results import Block, Execution, Parent
from twinledger.core.execution.step import genesis_block, limits_of, step
from twinledger.server.storage.chain.reader import NoBodies
from twinledger.server.storage.chain.store import ChainStore, open_database
from twinledger.server.storage.disk.database import Database
from twinledger.server.storage.snapshots.files import SnapshotFiles
from twinledger.server.storage.snapshots.install import install_chain

_AHEAD: Final = 32
"""The number of blocks whose signatures are checked ahead of their execution."""


@dataclass(slots=True)
class Replay:
    """A scratch chain that grows block by block."""

    genesis: Genesis
    chain: ChainStore
    database: Database
    """The scratch chain's records, to compare."""
    written: Database
    """The height (u64) that last wrote each state key."""
    checks: Executor
    start: int = 0
    """The height that execution began from."""
    transactions: int = 0
    latest_expiry_us: int = 0
    applied: Callable[[Execution], None] | None = None
    """Called with each block after it is stored."""
    _ahead: list[tuple[Block, list[Future[Prepared]]]] = field(default_factory=list)

    @classmethod
    def create(
        cls, folder: Path, genesis: Genesis, kept_heights: int, checks: Executor
    ) -> "Replay":
        """Returns a replay that starts with the genesis block, in an existing folder.

        Raises:
            StorageFailure: the disk refused.
        """
        database = open_database(folder / "expected", create=True)
        written = open_database(folder / "written", create=True)
        chain = ChainStore(database, NoBodies(), kept_heights, 0)
        replay = cls(genesis, chain, database, written, checks)
        replay._apply(genesis_block(genesis))
        return replay

    @classmethod
    def upon(
        cls,
        folder: Path,
        genesis: Genesis,
        files: SnapshotFiles,
        kept_heights: int,
        checks: Executor,
    ) -> "Replay":
        """Returns a replay that starts at a snapshot, which is verified except for its head.

        Raises:
            LedgerError: SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        header = genesis_block(genesis).header_bytes
        install_chain(folder / "expected", files, header, NoBodies(), check_room=None)
        database = open_database(folder / "expected")
        chain = ChainStore(database, NoBodies(), kept_heights, 0)
        chain.resume()
        written = open_database(folder / "written", create=True)
        return cls(genesis, chain, database, written, checks, files.manifest.height)

    @property
    def height(self) -> int:
        """The height that was reached."""
        return self.chain.applied_height or 0

    def run(self, entries: Iterator[Entry]) -> Iterator[int]:
        """Executes entries and yields the heights reached.

        Raises:
            LedgerError: an error from reading the entries, after the earlier ones were executed.
        """
        try:
            for entry in entries:
                self._ahead.append(self._prepared(entry))
                if len(self._ahead) > _AHEAD:
                    yield self._execute_next()
        finally:
            while self._ahead:
                self._execute_next()
        yield self.height

    def close(self) -> None:
        """Closes the scratch stores."""
        self.chain.close()
        self.written.close()

    def _prepared(self, entry: Entry) -> tuple[Block, list[Future[Prepared]]]:
        """Starts preparing a block under the current limits; execution redoes it if they change."""
        block = Block.of(entry)
        limits = limits_of(self.chain)
        chain_id = self.genesis.chain_id
        transactions = block.within(limits)
        return block, [self.checks.submit(prepare, raw, limits, chain_id) for raw in transactions]

    def _execute_next(self) -> int:
        block, futures = self._ahead.pop(0)
        prepared = [future.result() for future in futures]
        parent = Parent.of(self.chain.header(self.height))
        self.transactions += len(block.within(limits_of(self.chain)))
        self._apply(
            step(parent, self.chain.parent_state, block, self.genesis.chain_id, prepared=prepared)
        )
        return self.height

    def _apply(self, execution: Execution) -> None:
        self.chain.apply(execution)
        height = execution.header.height.to_bytes(8, "big")
        self.written.write([(key, height) for key in execution.writes], sync=False)
        self.latest_expiry_us = max([self.latest_expiry_us, *execution.expiries])
        if self.applied is not None:
            self.applied(execution)

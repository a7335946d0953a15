"""Measures the cost of updating the trees for each changed twin, by the number of twins.

    scripts/bench trees

It changes one property in each of some random twins, few or many at once. It reports the median
time of updating the twins' own trees and the state tree, which is part of execution, and of writing
a whole block into LevelDB, with its values and its history.
"""

import gc
import random
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median

import click
from rich import box
from rich.console import Console
from rich.table import Table

from twinledger.core.execution.results import Execution
from twinledger.core.execution.trees import update_trees
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import IdentityName, MemberName, Section, TwinId
from twinledger.core.ledger.state import Overlay
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.ledger.trees.merkle import EMPTY_ROOT
from twinledger.core.ledger.trees.state_tree import TreeUpdate
from twinledger.core.ledger.trees.state_tree_page import EMPTY, Branch, Page, PageKey
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import Origin, TwinRecord, encode_property
from twinledger.core.twins.state_keys import property_key, twin_key
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.log.store import LogStore

GENESIS_HASH = bytes(32)
PROPERTIES = [f"sensor-{number}" for number in range(8)]


class Memory:
    """A store that keeps records and pages in dicts, to measure the update alone."""

    def __init__(self) -> None:
        self._records: dict[bytes, bytes | None] = {}
        self._pages: dict[PageKey, Page] = {}
        self._newest: Branch | None = None

    def tree_page(self, key: PageKey) -> Page:
        """Returns a page of the newest tree."""
        return self._pages[key]

    def get(self, key: bytes) -> bytes | None:
        """Returns the newest record at a key."""
        return self._records.get(key)

    def tally(self, key: bytes) -> int:
        """Fails: updating trees must not read a tally."""
        raise AssertionError(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Fails: updating trees must not scan, since that cost grows with the properties."""
        raise AssertionError(prefix)

    def draft(self) -> Overlay:
        """Returns an overlay for the next block's changes."""
        return Overlay(self)

    def timed(self, draft: Overlay) -> tuple[float, float]:
        """Returns the seconds that the update took, and zero for writing."""
        height = self._newest.height + 1 if self._newest else 0
        started = time.perf_counter()
        done = update_trees(self, self._newest, height, draft)
        seconds = time.perf_counter() - started
        self._newest = Branch(done.root, height)
        self._records.update(draft.changes)
        self._pages.update(done.pages)
        for key in done.stale:
            self._pages.pop(key)
        return seconds, 0.0


class Disk:
    """A chain in LevelDB whose blocks contain nothing but their writes."""

    def __init__(self, folder: Path) -> None:
        LogStore.create(folder / "log", folder / "marker", GENESIS_HASH)
        ChainStore.create(folder / "chain")
        log = LogStore.open(folder / "log", folder / "marker", GENESIS_HASH)
        self._chain = ChainStore.open(folder / "chain", log)
        self._newest: BlockHeader | None = None

    def draft(self) -> Overlay:
        """Returns an overlay for the next block's changes."""
        return Overlay(self._chain.parent_state)

    def timed(self, draft: Overlay) -> tuple[float, float]:
        """Returns the seconds that the update took, and those of storing the block."""
        newest = self._newest
        parent = Branch(newest.state_root, newest.height) if newest else None
        started = time.perf_counter()
        tree = update_trees(
            self._chain.parent_state, parent, newest.height + 1 if newest else 0, draft
        )
        updated = time.perf_counter()
        block = _block(newest, draft, tree)
        ready = time.perf_counter()
        self._chain.apply(block)
        self._newest = block.header
        return updated - started, time.perf_counter() - ready


def _block(parent: BlockHeader | None, draft: Overlay, tree: TreeUpdate) -> Execution:
    height, parent_hash = (parent.height + 1, parent.hash()) if parent else (0, GENESIS_HASH)
    zero = bytes(32)
    header = BlockHeader(height, 0, 0, parent_hash, EMPTY_ROOT, EMPTY_ROOT, tree.root, zero)
    raw, writes = header.encode(), dict(sorted(draft.changes.items()))
    return Execution(header, raw, header.hash(), (), (), writes, tree, (), ())


@dataclass(frozen=True, slots=True)
class Row:
    """Microseconds for each changed twin."""

    store: str
    twins: int
    at_once: int
    update_us: float
    writing_us: float


@click.command()
@click.option("--twins", default="1000,10000,100000", show_default=True, help="How many there are.")
@click.option("--changes", default=2_000, show_default=True, help="Twins changed in each run.")
def main(twins: str, changes: int) -> None:
    """Measures the cost of the trees for each changed twin."""
    rows: list[Row] = []
    for size in [int(number) for number in twins.split(",")]:
        rows += _measured("memory", Memory(), size, changes)
        with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
            rows += _measured("LevelDB", Disk(Path(folder)), size, changes)
    table = Table(title="Microseconds for each changed twin", box=box.SIMPLE_HEAD)
    for name in ("", "twins", "changed at once", "update", "writing"):
        table.add_column(name, justify="right" if name else "left")
    for row in rows:
        numbers = (row.twins, row.at_once, row.update_us, row.writing_us)
        table.add_row(row.store, *(f"{number:,.0f}" for number in numbers))
    Console().print(table)


def _measured(name: str, store: Memory | Disk, size: int, changes: int) -> list[Row]:
    source = random.Random(size)  # noqa: S311 - which twins are changed is no secret
    twins = [TwinId(f"pump-{number}") for number in range(size)]
    for start in range(0, size, 1_000):
        store.timed(_block_of(store, twins[start : start + 1_000], PROPERTIES, source))
    gc.collect()
    gc.freeze()  # a node holds a bounded number of pages, Memory all of them
    rows = [_run(name, store, twins, at_once, changes, source) for at_once in (2, 200)]
    gc.unfreeze()
    return rows


def _run(
    name: str,
    store: Memory | Disk,
    twins: list[TwinId],
    at_once: int,
    changes: int,
    source: random.Random,
) -> Row:
    times = []
    for _ in range(changes // at_once):
        changed, paths = source.sample(twins, at_once), [source.choice(PROPERTIES)]
        times.append(store.timed(_block_of(store, changed, paths, source)))
    # Use the median: a block that waited for another process or for compaction is an outlier.
    update_us, writing_us = (median(column) * 1e6 / at_once for column in zip(*times, strict=True))
    return Row(name, len(twins), at_once, update_us, writing_us)


def _block_of(
    store: Memory | Disk, twins: list[TwinId], paths: list[str], source: random.Random
) -> Overlay:
    """Returns the records, without their roots, written by one update of each of these twins."""
    draft = store.draft()
    transaction = TransactionId(source.randbytes(32))
    origin = Origin(transaction, (IdentityName("utility/gateway"),), None, 0, 1, 0).encode()
    for twin_id in twins:
        previous = find_twin(draft, twin_id) or _new_twin(twin_id)
        updated = replace(previous, version=previous.version + 1, history_head=source.randbytes(32))
        draft.put(twin_key(twin_id), updated.encode())
        for path in paths:
            key = property_key(twin_id, Section.REPORTED, path)
            draft.put(key, encode_property(source.random(), origin, source.randbytes(16)))
    return draft


def _new_twin(twin_id: TwinId) -> TwinRecord:
    owner, zero = MemberName("utility"), bytes(32)
    return TwinRecord(twin_id, "", owner, 0, zero, False, None, len(PROPERTIES), EMPTY, 0)

"""Measures how much disk one sensor reading takes on a node, by how readings are sent.

    scripts/bench disk --readings 20000

It executes signed readings of 200 sensors directly into a folder's stores, without a cluster, and
measures how much the compacted stores and a snapshot grow: with all blocks kept, and with old
blocks pruned. What does not grow with time (the state, its recent heights) is left out by measuring
between two points of one chain, and by keeping no changed records for mirrors.
"""

import random
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from itertools import count, islice
from pathlib import Path

import click
import plyvel

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from twinledger.client import operations as op
from twinledger.consensus import EntryKind, Index
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.receipt import Receipt
from twinledger.server.storage.log.records import Position
from twinledger.server.storage.snapshots.content import take_snapshot
from twinledger.server.storage.snapshots.format import raft_snapshot

SENSORS = 200
DAY_S = 86_400
KEPT_HEIGHTS = 4
LIFETIME_US = RANGES["max_lifetime_us"][0]
_FIRST_BLOCKS = 20
"""Blocks before the first measurement: more than the kept heights and a transaction's lifetime."""


@dataclass(frozen=True, slots=True)
class Sending:
    """How readings are packed into transactions, and those into blocks."""

    readings_in_transaction: int
    transactions_in_block: int

    @property
    def readings_in_block(self) -> int:
        """The number of readings in one block."""
        return self.readings_in_transaction * self.transactions_in_block


SENDINGS = (Sending(1, 1), Sending(1, 10), Sending(1, SENSORS), Sending(SENSORS, 1))


def bytes_per_reading(sending: Sending, readings: int, *, pruned: bool) -> float:
    """Returns by how much a data folder grows with each of about so many readings."""
    blocks = max(1, readings // sending.readings_in_block)
    first = _FIRST_BLOCKS + SENSORS // sending.readings_in_block  # every sensor has reported
    before, after = (
        folder_bytes(partial(_report, sending, each), pruned) for each in (first, first + blocks)
    )
    return (after - before) / (blocks * sending.readings_in_block)


def folder_bytes(fill: Callable[[Chain], None], pruned: bool) -> int:
    """Returns the size of a compacted data folder whose blocks a function appends."""
    with tempfile.TemporaryDirectory() as directory:
        folder = Path(directory) / "data"
        chain = Chain.create(
            folder, kept_heights=KEPT_HEIGHTS, kept_changes_bytes=0, lifetime_us=LIFETIME_US
        )
        try:
            fill(chain)
            _take_snapshot(chain, pruned)
        finally:
            chain.close()
        for store, compression in (("log", "snappy"), ("chain", None)):  # as a node has them
            with plyvel.DB(str(folder / store), compression=compression) as database:
                database.compact_range(start=b"", stop=b"\xff" * 64)
        files = (*folder.glob("*/*.ldb"), *folder.glob("snapshots/**/*"))
        return sum(file.stat().st_size for file in files if file.is_file())


def _report(sending: Sending, blocks: int, chain: Chain) -> None:
    """Creates the sensors, and appends blocks in which they report in turn."""
    chance = random.Random(0)  # noqa: S311 - values and salts that compress no better than real ones
    names = [f"sensor-{number:03}" for number in range(SENSORS)]
    readings = (
        op.update_twin(names[turn % SENSORS], [op.set_property("flow", chance.uniform(0, 100))])
        for turn in count()
    )
    chain.configuration()
    commit(chain, [chain.sign(2, *map(op.create_twin, names))])
    for height in range(3, 3 + blocks):
        transactions = [
            chain.sign(
                height,
                *islice(readings, sending.readings_in_transaction),
                salt=chance.getrandbits(128),
            )
            for _ in range(sending.transactions_in_block)
        ]
        commit(chain, transactions)


def commit(chain: Chain, transactions: list[bytes]) -> None:
    """Appends a block, whose transactions must all take effect."""
    body = encode_body(TIME_US + (chain.height + 1) * BLOCK_US, transactions)
    (executed,) = chain.extend([(EntryKind.BLOCK, body)])
    if not all(Receipt.decode(raw).committed for raw in executed.receipts):
        raise RuntimeError(f"a transaction in block {chain.height} was rejected")


def _take_snapshot(chain: Chain, pruned: bool) -> None:
    """Takes a snapshot, as every node does, and prunes the blocks before it if asked to."""
    stores, newest = chain.stores, Index(chain.height)
    position = Position(newest, stores.log.term(newest), stores.log.hash(newest))
    with stores.chain.snapshot() as pinned:
        taken = take_snapshot(chain.folder.snapshots, pinned, chain.genesis.chain_id, position)
    if pruned:
        stores.log.compact(newest, raft_snapshot(taken.manifest))
        stores.log.prune(newest)
        stores.chain.prune_receipts(newest)


@click.command()
@click.option("--readings", default=20_000, show_default=True, help="How many for each row.")
def main(readings: int) -> None:
    """Prints the bytes of a reading, and what 200 sensors at 1 Hz come to in a day."""
    click.echo(
        "| readings in a transaction | transactions in a block | bytes a reading | of these, for"
        f" ever | GB a day, {SENSORS} sensors at 1 Hz | of these, for ever |\n" + "|--:" * 6 + "|"
    )
    for sending in SENDINGS:
        sizes = [bytes_per_reading(sending, readings, pruned=pruned) for pruned in (False, True)]
        cells = [
            str(sending.readings_in_transaction),
            str(sending.transactions_in_block),
            *(f"{size:,.0f}" for size in sizes),
            *(f"{size * SENSORS * DAY_S / 1e9:.1f}" for size in sizes),
        ]
        click.echo(f"| {' | '.join(cells)} |")

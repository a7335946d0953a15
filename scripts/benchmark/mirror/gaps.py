"""How fast a mirror replays blocks that it has stored without their writes."""

import asyncio
import resource
import tempfile
import time
from contextlib import closing
from pathlib import Path

import click

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.block import encode_body
from twinledger.core.proofs.bundle import Bundle, GenesisAnchor, HeadProof
from twinledger.core.proofs.claims import BlockProof, HeadClaim
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.following.progress import Tracker
from twinledger.mirror.following.storing import Store
from twinledger.mirror.past.replay.filling import GapFiller

_STORED_AT_ONCE = 5_000


def record(chain: Chain, writer: Writer, twins: int, blocks: int, per_block: int) -> None:
    """Stores blocks of one update per transaction as release 1.0.0 did: without their writes."""
    genesis = genesis_block(chain.genesis)
    # A replay reads only the genesis from the proof.
    claim = HeadClaim(BlockProof(genesis.header_bytes, b""), b"")
    proof = Bundle(GenesisAnchor(chain.genesis.anchor), (), HeadProof(b"", b""), claim).encode()
    batch = [CertifiedBlock(genesis.header, (), Body((), ()), None)]
    for height in range(1, blocks + 1):
        signed = []
        for number in range((height - 1) * per_block, height * per_block):
            write = op.create_twin if number < twins else op.update_twin
            operation = write(f"pump-{number % twins}", set={"flow": number / 2})
            signed.append(chain.sign(height, operation, salt=number))
        (done,) = chain.extend(
            [(EntryKind.BLOCK, encode_body(TIME_US + height * BLOCK_US, signed))]
        )
        if len(done.updates) != per_block:
            raise click.ClickException(f"a block cannot take {per_block} updates")
        batch.append(CertifiedBlock(done.header, (), Body(done.transactions, done.receipts), None))
        if len(batch) * per_block >= _STORED_AT_ONCE or height == blocks:
            writer.append(batch, None, proof)
            batch = []
    writer.replace_state(blocks, chain.stores.chain.scan(b""))


async def fill(database: Database, url: str, chain_id: bytes) -> None:
    """Closes the gap as a running mirror does."""
    tracker = Tracker()
    store = Store(database, chain_id, tracker.note_position)
    try:
        await store.position()
        if not await GapFiller(database, url, store, tracker).fill():
            raise click.ClickException("the replay has failed")
    finally:
        await store.close()


@click.command()
@click.option("--twins", default=10_000, show_default=True)
@click.option("--blocks", default=1_000, show_default=True)
@click.option("--per-block", default=100, show_default=True, help="Updates in each block.")
@click.option("--database", "url", help="An empty PostgreSQL database. By default SQLite.")
def main(twins: int, blocks: int, per_block: int, url: str | None) -> None:
    """Measures the replay of a mirror's history, as after an upgrade from 1.0.0."""
    with tempfile.TemporaryDirectory() as folder:
        url = url or f"{folder}/mirror.sqlite"
        with closing(Database.open(url)) as database:
            with closing(Chain.create(Path(folder) / "node")) as chain:
                chain.checks_signatures, chain_id = False, chain.genesis.chain_id
                with closing(Writer(database, chain_id)) as writer:
                    record(chain, writer, twins, blocks, per_block)
            started, own_before = time.monotonic(), time.process_time()
            asyncio.run(fill(database, url, chain_id))
            seconds, own = time.monotonic() - started, time.process_time() - own_before
    child, updates = resource.getrusage(resource.RUSAGE_CHILDREN), blocks * per_block
    click.echo(
        f"{blocks:,} blocks with {updates:,} updates in {seconds:.1f} s: "
        f"{blocks / seconds:,.0f} blocks/s, {updates / seconds:,.0f} updates/s. Processor time: "
        f"{child.ru_utime + child.ru_stime:.1f} s in the child, {own:.1f} s in the mirror."
    )

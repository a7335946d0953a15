"""Measures the start, the rate and the memory of nodes by the number of twins in their ledger.

Such a ledger is built once, without consensus: blocks are executed straight into the first node's
stores. That devnet stays in the cache folder, and each run gives every node a copy of them.

The copies are hard links, so the nodes share the kernel's cache. Each twin was written only once.
A run lasts seconds: caches are not full yet, and LevelDB's compactions may not have settled. The
goal for memory leaves out the files that LevelDB has mapped, because the kernel can drop those.
"""

import itertools
import os
import random
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from typing import Final

import click
import plyvel

from scripts.benchmark.chain import Chain
from scripts.benchmark.load import VALUE_BYTES, Load
from scripts.benchmark.machine import cache_folder, memory_mb
from scripts.benchmark.measuring import measure as measure_load
from scripts.benchmark.speed.results import Size
from scripts.benchmark.systems import ledger
from twinledger.client import SignedTransaction
from twinledger.client.operations import create_twin
from twinledger.consensus import EntryKind
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout
from twinledger.ledger.block import encode_body
from twinledger.ledger.names import IdentityName
from twinledger.ledger.transaction import SALT_SIZE, Signer, sign
from twinledger.storage.folder.migrations import FORMAT

IN_FLIGHT: Final = 256
_TWINS_IN_TRANSACTION: Final = 500
_TRANSACTIONS_IN_BLOCK: Final = 5
"""As many as the default limits allow, because large blocks rewrite fewer pages of the trees."""
_LIFETIME_US: Final = 60_000_000
_QUIET_SECONDS: Final = 0.5
_STORES: Final = ("log", "log.marker", "chain")


async def measure(
    folder: Path, twins: int, seconds: float, warm_up: float, profile: Path | None
) -> Size:
    """Starts three nodes with so many twins, and streams updates to twins chosen at random."""
    devnet = Devnet(copy_of(built(twins), folder))
    chance = random.Random(twins)  # noqa: S311 - which twins are updated is no secret
    files = [file for store in _STORES for file in (_data(devnet.layout) / store).glob("*")]
    disk_mb = sum(file.stat().st_size for file in files) / 1e6
    started = time.perf_counter()
    async with ledger.running(devnet) as nodes:
        start_seconds = time.perf_counter() - started

        def supply(count: int) -> list[SignedTransaction]:
            names = (ledger.twin_name(chance.randrange(twins), twins) for _ in range(count))
            return [nodes.client.sign(ledger.update(name)) for name in names]

        workload, servers = ledger.streamed(nodes.client, supply), nodes.servers
        load = Load(IN_FLIGHT, seconds)
        figures = await measure_load(workload, load, warm_up, servers, profile=profile)
        pids = (servers.leader, *servers.followers)
        resident, own = (max(memory_mb(pid, each) for pid in pids) for each in ("VmRSS", "RssAnon"))
    return Size(twins, start_seconds, resident, own, disk_mb, figures)


def built(twins: int) -> Layout:
    """Returns the cached devnet whose first node has so many twins; builds it if there is none."""
    cached = cache_folder() / f"twins-{twins}-{_format_name()}"
    if not cached.exists():
        click.echo(f"Building a ledger of {twins:,} twins in {cached}, once.", err=True)
        cached.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cached.parent, prefix="building-") as folder:
            layout = create(Path(folder) / "devnet", ledger.NODES, name="growth")
            _fill(layout, twins)
            layout.path.rename(cached)
    return Layout.load(cached)


def _format_name() -> str:
    """Returns a name that changes with what the stores hold, even if FORMAT was not raised yet."""
    digest = sha256()
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        with closing(Chain.create(Path(folder) / "data")) as chain:
            chain.grow(blocks=3, twins=200)
        for store in ("log", "chain"):
            with closing(plyvel.DB(f"{folder}/data/{store}")) as database:
                digest.update(repr(list(database)).encode())
    return f"format-{FORMAT.version}-{digest.hexdigest()[:8]}"


def _data(layout: Layout, position: int = 0) -> Path:
    return layout.node_folder(layout.nodes[position]) / "data"


def _fill(layout: Layout, twins: int) -> None:
    with closing(Chain.open(_data(layout), kept_heights=0, kept_changes_bytes=0)) as chain:
        chain.begin()
        for body in _bodies(layout, twins):
            (done,) = chain.extend([(EntryKind.BLOCK, body)])
            if done.refusals or done.left_over:
                raise RuntimeError("a block of new twins no longer fits the default limits")
        _wait_for_compactions()


def _wait_for_compactions() -> None:
    """Waits until LevelDB's thread is idle, or every run would begin with the rest of its work."""
    used = float("-inf")
    while time.process_time() - used > _QUIET_SECONDS / 20:
        used = time.process_time()
        time.sleep(_QUIET_SECONDS)


def _bodies(layout: Layout, twins: int) -> Iterator[bytes]:
    """Yields blocks that create the twins, each with the property that the workload replaces."""
    admin = layout.identity()
    authors = [Signer(IdentityName(admin.name), admin.key)]
    operations = (
        create_twin(ledger.twin_name(number, twins), set={"value": os.urandom(VALUE_BYTES)})
        for number in range(twins)
    )
    groups = iter(lambda: list(itertools.islice(operations, _TWINS_IN_TRANSACTION)), [])
    while block := list(itertools.islice(groups, _TRANSACTIONS_IN_BLOCK)):
        now_us = time.time_ns() // 1000
        expiry_us = now_us + _LIFETIME_US
        signed = [
            sign(layout.chain_id, authors, each, expiry_us, os.urandom(SALT_SIZE)) for each in block
        ]
        yield encode_body(now_us, signed)


def copy_of(cached: Layout, folder: Path) -> Layout:
    """Copies a cached devnet into a new folder, and gives every node the first one's stores."""
    shutil.copytree(cached.path, folder, copy_function=_link_or_copy)
    layout = Layout.load(folder)
    for position, store in itertools.product(range(1, len(layout.nodes)), _STORES):
        source, target = _data(layout) / store, _data(layout, position) / store
        if source.is_dir():
            shutil.rmtree(target)
            shutil.copytree(source, target, copy_function=_link_or_copy)
        else:
            shutil.copy(source, target)
    os.sync()  # or the nodes' first syncs would wait for the copies
    return layout


def _link_or_copy(source: str, target: str) -> None:
    """Links LevelDB's tables, which never change, where the file system allows; copies the rest."""
    if source.endswith(".ldb") and Path(source).stat().st_dev == Path(target).parent.stat().st_dev:
        os.link(source, target)
    else:
        shutil.copy2(source, target)

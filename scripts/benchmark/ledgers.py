"""Builds large and aged ledgers once, without consensus, and hands out copies of them.

Blocks are executed straight into the stores of a devnet's first node. That devnet stays in the
cache folder, and a copy gives every node those stores. The copies of LevelDB's tables are hard
links, so the nodes share the kernel's cache.

Twins are created in the largest blocks, and nothing of those blocks' past is kept. Updates come as
under a stream: one in each transaction, a hundred in each block, and with as much of the past as a
node keeps by default. Every transaction is signed, but building does not check the signatures.

These nodes take no snapshots. One is due once in 10,000 blocks, but on a ledger that has never had
one it would fall into every run.
"""

import itertools
import os
import random
import re
import shutil
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Final

import click
import plyvel

from scripts.benchmark.chain import Chain
from scripts.benchmark.load import KEYS, VALUE_BYTES
from scripts.benchmark.machine import cache_folder
from scripts.benchmark.systems import ledger
from twinledger.client import Operation
from twinledger.client.operations import create_twin
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import SALT_SIZE, Signer, sign
from twinledger.devnet.creation import create
from twinledger.devnet.layout import Layout
from twinledger.server.storage.chain.store import KEPT_HEIGHTS

UPDATES_IN_BLOCK: Final = 100
_TWINS_IN_TRANSACTION: Final = 500
_TRANSACTIONS_IN_BLOCK: Final = 5
"""As many as the default limits allow, because large blocks rewrite fewer pages of the trees."""
_LIFETIME_US: Final = 300_000_000
"""As the SDK's default."""
_QUIET_SECONDS: Final = 0.25
_STORES: Final = ("log", "log.marker", "chain")
_OF_LEVELDB: Final = re.compile(r"CURRENT|LOCK|LOG(\.old)?|MANIFEST-\d+|\d+\.(log|ldb)")


def built(twins: int, updates: int = 0) -> Layout:
    """Returns the cached devnet with so many twins and updates; builds it if there is none.

    An aged ledger continues the oldest one in the cache that is younger.
    """
    stem = f"{_format_name()}-twins-{twins}-updates-"
    cached = cache_folder() / f"{stem}{updates}"
    if not cached.exists():
        cached.parent.mkdir(parents=True, exist_ok=True)
        ages = (int(each.name.removeprefix(stem)) for each in cached.parent.glob(f"{stem}*"))
        age = max((each for each in ages if each < updates), default=0)
        younger = built(twins, age) if updates else None
        click.echo(f"Building {cached}, once.", err=True)
        with tempfile.TemporaryDirectory(dir=cached.parent, prefix="building-") as folder:
            path = Path(folder) / "devnet"
            if younger:
                _age(first_copy_of(younger, path), twins, updates - age)
            else:
                settings = {"storage": {"snapshot_every": 0}}
                _fill(create(path, ledger.NODES, name="growth", settings=settings), twins)
            if not cached.exists():  # another process may have built it meanwhile
                path.rename(cached)
    return Layout.load(cached)


@cache
def _format_name() -> str:
    """Returns a name that changes with what the stores hold, even if the format's number stays."""
    digest = sha256()
    with tempfile.TemporaryDirectory(prefix="twinledger-bench-") as folder:
        data = Path(folder) / "data"
        with closing(Chain.create(data)) as chain:
            chain.grow(blocks=40, twins=200)
        digest.update((data / "folder").read_bytes())
        for file in _files(data):
            if file.name == "CURRENT":
                with closing(plyvel.DB(str(file.parent))) as database:
                    digest.update(repr(list(database)).encode())
            elif not _OF_LEVELDB.fullmatch(file.name):
                digest.update(f"{file.relative_to(data)} {file.stat().st_size}".encode())
    return f"format-{digest.hexdigest()[:8]}"


def _files(data: Path) -> list[Path]:
    return sorted(file for store in _STORES for file in (data / store).rglob("*") if file.is_file())


def _data(layout: Layout, position: int = 0) -> Path:
    return layout.node_folder(layout.nodes[position]) / "data"


def disk_mb(layout: Layout) -> float:
    """Returns the size of the first node's log and chain."""
    return sum(file.stat().st_size for file in _files(_data(layout))) / 1e6


@contextmanager
def chain_of(layout: Layout) -> Iterator[Chain]:
    """Opens the first node's stores as the node would."""
    with closing(Chain.open(_data(layout), kept_heights=KEPT_HEIGHTS)) as chain:
        yield chain


def _fill(layout: Layout, twins: int) -> None:
    """Creates the twins, each with the property that the workload replaces."""
    operations = (
        create_twin(ledger.twin_name(number, twins), set={"value": os.urandom(VALUE_BYTES)})
        for number in range(twins)
    )
    with closing(Chain.open(_data(layout), kept_heights=0, kept_changes_bytes=0)) as chain:
        chain.begin()
        _append(chain, _bodies(layout, operations, _TWINS_IN_TRANSACTION, _TRANSACTIONS_IN_BLOCK))


def _age(layout: Layout, twins: int, updates: int) -> None:
    with chain_of(layout) as chain:
        _append(chain, update_bodies(layout, twin_names(twins), updates))


def _append(chain: Chain, bodies: Iterable[bytes]) -> None:
    chain.checks_signatures = False
    for body in bodies:
        (done,) = chain.extend([(EntryKind.BLOCK, body)])
        require_committed(done)
    wait_for_compactions()


def require_committed(done: Execution) -> None:
    """Raises RuntimeError unless every transaction of a block took effect."""
    if done.refusals or done.left_over:
        raise RuntimeError(f"a block was not executed in full: {done.refusals[:1]}")


def wait_for_compactions() -> None:
    """Waits until LevelDB's thread is idle, so that no work is left to whatever comes next."""
    used = float("-inf")
    while time.process_time() - used > _QUIET_SECONDS / 100:
        used = time.process_time()
        time.sleep(_QUIET_SECONDS)


def twin_names(twins: int) -> Iterator[str]:
    """Yields the twins to update: up to a thousand in turn, as the workloads do; more at random."""
    chance = random.Random()  # noqa: S311 - which twins are updated is no secret
    for number in itertools.count():
        yield ledger.twin_name(chance.randrange(twins) if twins > KEYS else number, twins)


def update_bodies(layout: Layout, names: Iterator[str], updates: int) -> Iterator[bytes]:
    """Yields the blocks in which the next so many twins are updated."""
    operations = map(ledger.update, itertools.islice(names, updates))
    return _bodies(layout, operations, 1, UPDATES_IN_BLOCK)


def _bodies(
    layout: Layout, operations: Iterator[Operation], in_transaction: int, in_block: int
) -> Iterator[bytes]:
    admin = layout.identity()
    authors = [Signer(IdentityName(admin.name), admin.key)]

    def signed(group: Sequence[Operation], now_us: int) -> bytes:
        return sign(layout.chain_id, authors, group, now_us + _LIFETIME_US, os.urandom(SALT_SIZE))

    groups = iter(lambda: list(itertools.islice(operations, in_transaction)), [])
    while block := list(itertools.islice(groups, in_block)):
        now_us = time.time_ns() // 1000
        yield encode_body(now_us, [signed(group, now_us) for group in block])


def first_copy_of(cached: Layout, folder: Path) -> Layout:
    """Copies a cached devnet into a new folder. Only its first node has the ledger."""
    shutil.copytree(cached.path, folder, copy_function=_link_or_copy)
    return Layout.load(folder)


def copy_of(cached: Layout, folder: Path) -> Layout:
    """Copies a cached devnet into a new folder, and gives every node the first one's stores."""
    layout = first_copy_of(cached, folder)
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
    """Links LevelDB's tables and the disk reserve, if the file system allows; copies the rest."""
    never_changes = source.endswith((".ldb", "/reserve"))
    if never_changes and Path(source).stat().st_dev == Path(target).parent.stat().st_dev:
        os.link(source, target)
    else:
        shutil.copy2(source, target)

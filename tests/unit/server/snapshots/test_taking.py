"""Snapshots are taken on time, old blocks are pruned as configured, and their space is freed."""

import asyncio
import shutil
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from scripts.benchmark.chain import BLOCK_US, NODE, Chain
from tests.support.ledger.refusals import refused
from tests.support.node_parts.reading import a_caller, new_readers
from tests.support.storage.snapshots import backing_up
from twinledger.consensus import Index, NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.peers.node_records import NodeRecords
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.server.services.ledger_service import LedgerService
from twinledger.server.services.peer_service import PeerService
from twinledger.server.services.updates import Updates
from twinledger.server.snapshots.archive import Archive
from twinledger.server.snapshots.taking import SnapshotTaker, SnapshotThreads
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.server.storage.snapshots.content import remembered_blocks
from twinledger.server.storage.snapshots.files import SnapshotFolder
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1.operator_service_pb2 import BackupRequest
from twinledger.v1.peer_service_pb2 import FetchSnapshotRequest, PeerHello

pytestmark = pytest.mark.slow

LIFETIME_US = 20 * BLOCK_US
"""Twenty blocks are remembered."""


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    chain = Chain.create(tmp_path / "data", lifetime_us=LIFETIME_US)
    yield chain
    chain.close()


Grown = Callable[[int], Chain]


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory) -> Callable[[int], Path]:
    """Folders of so many blocks, each made once: that takes longer than what is tested."""

    @cache
    def make(blocks: int) -> Path:
        path = tmp_path_factory.mktemp("grown") / "data"
        chain = Chain.create(path, lifetime_us=LIFETIME_US)
        chain.grow(blocks)
        chain.close()
        return path

    return make


@pytest.fixture
def grown(made: Callable[[int], Path], tmp_path: Path) -> Iterator[Grown]:
    """Opens a copy of a chain of so many blocks."""
    opened = list[Chain]()

    def open_copy(blocks: int) -> Chain:
        opened.append(Chain.open(shutil.copytree(made(blocks), tmp_path / "data")))
        return opened[-1]

    yield open_copy
    for chain in opened:
        chain.close()


def taking(
    chain: Chain,
    *,
    every: int = 100,
    keep_blocks: int = 0,
    certified: int = 1 << 60,
    archive: Archive | None = None,
) -> SnapshotTaker:
    newest = chain.folder.snapshots.newest()
    return SnapshotTaker(
        stores=chain.stores,
        folder=chain.folder.snapshots,
        chain_id=chain.genesis.chain_id,
        threads=SnapshotThreads(
            snapshots=ThreadPoolExecutor(1),
            disk=ThreadPoolExecutor(1),
            execution=ThreadPoolExecutor(1),
        ),
        every=every,
        keep_blocks=keep_blocks,
        archive=archive or Archive(None),
        certified=lambda: certified,
        newest=newest.manifest if newest else None,
    )


def looked(taking: SnapshotTaker, times: int = 1) -> None:
    async def look() -> None:
        for _ in range(times):
            await taking.look()

    asyncio.run(look())


def test_a_snapshot_is_taken_every_so_many_blocks(chain: Chain) -> None:
    work = taking(chain)
    chain.grow(99)
    looked(work)
    assert chain.folder.snapshots.newest() is None
    chain.grow(1)
    looked(work, 2)
    newest = chain.folder.snapshots.newest()
    assert newest is not None
    assert newest.manifest.height == 100
    chain.grow(60)
    looked(taking(chain))
    assert chain.folder.snapshots.newest() == newest, "a restarted node counts on from the newest"


@pytest.mark.parametrize("more", [0, 1])
def test_one_that_was_found_damaged_is_replaced_at_once(chain: Chain, more: int) -> None:
    work = taking(chain)
    chain.grow(100)
    looked(work)
    first = chain.folder.snapshots.newest()
    assert first is not None
    (first.path / "00000001").write_bytes(b"?")
    with pytest.raises(LedgerError):
        first.served_chunk(1)
    chain.grow(more)
    looked(work, 2)
    offered = chain.stores.log.snapshot()
    assert offered is not None
    assert offered.index == 100 + more
    assert not chain.folder.snapshots.find(offered.data).missing
    assert not list(chain.folder.snapshots.check())
    looked(work)
    assert chain.stores.log.snapshot() == offered


def test_none_is_taken_on_a_disk_that_is_nearly_full_until_as_much_has_happened_again(
    chain: Chain,
) -> None:
    """It would stop the node, also at the next start, and all nodes reach it at the same height."""
    chain.grow(100)
    work, room = taking(chain), [True, False]
    snapshots = chain.folder.path / "snapshots"
    work.folder = SnapshotFolder(snapshots, lambda: not room.pop(0))
    looked(work, 3)
    assert room == []
    assert not list(snapshots.iterdir())
    room += [True] * 100
    chain.grow(99)
    looked(work)
    assert len(room) == 100
    chain.grow(1)
    looked(work)
    newest = work.folder.newest()
    assert newest is not None
    assert newest.manifest.height == 200


def test_none_is_taken_when_snapshots_are_turned_off(chain: Chain) -> None:
    chain.grow(100)
    looked(taking(chain, every=0))
    assert chain.folder.snapshots.newest() is None


def test_consensus_sees_less_of_the_log_and_every_block_stays(grown: Grown) -> None:
    chain = grown(1100)
    looked(taking(chain))
    assert chain.stores.log.first_index() == 1100 - 1024 + 1
    snapshot = chain.stores.log.snapshot()
    assert snapshot is not None
    assert snapshot.index == 1100
    assert chain.stores.chain.block(1).payload
    assert chain.stores.log.oldest == 1


def test_a_snapshot_that_is_not_certified_yet_is_not_offered(grown: Grown) -> None:
    chain = grown(1100)
    looked(taking(chain, certified=1099))
    assert chain.stores.log.snapshot() is None
    assert chain.stores.log.first_index() == 1
    looked(taking(chain, certified=1100))
    assert chain.stores.log.snapshot() is not None


def test_old_blocks_are_pruned_and_the_data_for_proofs_stays(grown: Grown) -> None:
    chain = grown(1100)
    work = taking(chain, keep_blocks=40)
    looked(work, 3)
    oldest = chain.stores.log.oldest
    assert oldest == 1100 - 1024 + 1, "never what consensus may still send"
    assert chain.stores.chain.receipts_from == oldest
    for read in (chain.stores.chain.block, chain.stores.chain.receipts):
        with pytest.raises(LedgerError, match=f"keeps (is|are of) {oldest}") as raised:
            read(oldest - 1)
        assert raised.value.code is Code.PRUNED
    assert chain.stores.chain.block(oldest).receipts
    proofs = ChainProofs(chain.stores.chain)
    assert proofs.inclusion(3, 1101)
    assert proofs.consistency(4, 1101)
    assert chain.stores.chain.header(3).height == 3
    assert [u.version for u in chain.stores.chain.updates("pump-1", 0, 3)] == [1, 2, 3]


def test_the_prunable_height_is_computed_seldom_and_off_the_event_loop(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    """It reads all changes of the consortium within a week, and each member may make hundreds."""
    asked = list[threading.Thread]()

    def noted(*arguments: Any) -> range:
        asked.append(threading.current_thread())
        return remembered_blocks(*arguments)

    monkeypatch.setattr("twinledger.server.snapshots.taking.remembered_blocks", noted)
    work = taking(chain, keep_blocks=1)
    for _ in range(3):
        chain.grow(1)
        looked(work)
    assert len(asked) == 1
    assert asked[0] is not threading.current_thread()


def test_a_history_that_needs_a_pruned_block_names_the_oldest(grown: Grown) -> None:
    chain = grown(1100)
    looked(taking(chain, keep_blocks=40), 3)
    updates = Updates(chain.stores.chain)
    with pytest.raises(LedgerError, match="oldest") as raised:
        updates.history(chain.stores.chain, TwinId("pump-1"), 0, 10)
    assert raised.value.code is Code.PRUNED
    newest = chain.stores.chain.updates("pump-1", 0, 10_000)[-1].version
    assert updates.history(chain.stores.chain, TwinId("pump-1"), newest - 1, 10)


def test_nothing_is_pruned_for_a_snapshot_above_the_certified_height(grown: Grown) -> None:
    """After a restart consensus sees the log from that snapshot on; a recovery needs the rest."""
    chain = grown(1100)
    looked(taking(chain))
    looked(taking(chain, keep_blocks=1, certified=50), 3)
    assert chain.stores.log.oldest == 1


@pytest.fixture
def always_due(monkeypatch: pytest.MonkeyPatch) -> None:
    """Snapshots are due and blocks are pruned however little the log has grown."""
    monkeypatch.setattr("twinledger.server.snapshots.taking.renewed_bytes", lambda _: 0)
    monkeypatch.setattr("twinledger.server.snapshots.taking.PRUNED_AT_ONCE", 4)
    monkeypatch.setattr("twinledger.server.storage.snapshots.format.TRAILING", 2)


@pytest.mark.usefixtures("always_due")
def test_the_newest_certified_snapshot_is_kept_while_nothing_is_certified(chain: Chain) -> None:
    work = taking(chain, every=1, certified=2)
    for _ in range(5):
        chain.grow(1)
        looked(work)
    assert [int(path.name[:20]) for path in chain.folder.snapshots.complete_folders()] == [2, 3]
    (chain.folder.snapshots.complete_folders()[-1] / "damaged").touch()
    looked(work)
    assert [int(path.name[:20]) for path in chain.folder.snapshots.complete_folders()] == [2, 5]


@pytest.mark.usefixtures("always_due")
def test_pruning_goes_on_while_certification_is_always_behind_the_snapshots(chain: Chain) -> None:
    work = taking(chain, every=1, keep_blocks=1)
    work.certified = lambda: chain.height - 7
    for _ in range(8):
        chain.grow(5)
        looked(work)
    assert chain.stores.log.oldest > 1


def test_pruning_waits_for_the_archive_and_says_so(grown: Grown) -> None:
    chain, archive = grown(1100), Archive("utility/mirror")
    work = taking(chain, keep_blocks=40, archive=archive)
    assert not archive.confirm("maintenance/mirror", 1100)
    looked(work, 2)
    assert (chain.stores.log.oldest, chain.stores.chain.receipts_from) == (1, 0)
    assert (
        "confirmed nothing since this node started (blocks held back: 77)" in archive.warnings()[0]
    )

    assert archive.confirm("utility/mirror", 30)
    looked(work, 2)
    assert chain.stores.log.oldest == chain.stores.chain.receipts_from == 31
    assert "only the blocks up to 30 (blocks held back: 46)" in archive.warnings()[0]

    archive.confirm("utility/mirror", 1100)
    looked(work, 2)
    assert chain.stores.log.oldest == 77, "the other limits still hold"
    assert archive.warnings() == []


def test_transactions_that_could_be_replayed_keep_their_receipts(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data", lifetime_us=1150 * BLOCK_US)
    chain.grow(1200)
    looked(taking(chain, keep_blocks=1), 3)
    assert chain.stores.chain.receipts_from == 50
    chain.close()


def test_a_pruned_folder_opens_again_and_goes_on(grown: Grown, tmp_path: Path) -> None:
    chain = grown(1100)
    looked(taking(chain, keep_blocks=40), 3)
    oldest = chain.stores.log.oldest
    chain.close()
    again = Chain.open(tmp_path / "data")
    assert again.stores.log.oldest == oldest
    assert again.height == 1100
    again.grow(10)
    assert again.stores.chain.block(1110).receipts
    again.close()


def folder_bytes(path: Path) -> int:
    return sum(file.stat().st_size for file in path.rglob("*") if file.is_file())


async def half_read(stream: Any) -> None:
    for _ in range(20):
        await anext(stream)


@pytest.mark.parametrize("served", ["blocks", "a snapshot", "a backup"])
def test_the_folder_shrinks_while_a_stream_is_being_served(grown: Grown, served: str) -> None:
    chain = grown(3000)
    work = taking(chain)
    looked(work)
    data = chain.folder.path

    async def story() -> tuple[int, int]:
        stream = _streams(chain)[served]()
        await half_read(stream) if served == "blocks" else await anext(stream)
        before = folder_bytes(data / "log") + folder_bytes(data / "chain")
        work.keep_blocks = 40
        for _ in range(8):
            await work.look()
        after = folder_bytes(data / "log") + folder_bytes(data / "chain")
        if served == "blocks":
            with pytest.raises(LedgerError, match="oldest"):
                await anext(stream)
        else:
            assert [part async for part in stream]
        return before, after

    before, after = asyncio.run(story())
    assert chain.stores.log.oldest == 3000 - 1024 + 1
    assert after < before * 0.7, (before, after)


def test_a_node_that_is_shut_out_gets_no_more_of_a_snapshot(grown: Grown) -> None:
    chain = grown(1100)
    looked(taking(chain))
    newest = chain.folder.snapshots.newest()
    assert newest is not None
    peers, request = _peer_service(chain), _request(chain, newest.manifest.id)

    async def story() -> None:
        stream = peers.fetch_snapshot(request, None)
        assert (await anext(stream)).manifest
        peers.resources.records.shut(frozenset(member.name for member in chain.genesis.members))
        with refused(Code.SHUT_OUT):
            await anext(stream)

    asyncio.run(story())


def _streams(chain: Chain) -> dict[str, Callable[[], Any]]:
    notifier: CommitNotifier[Any] = CommitNotifier(chain.height)
    unused: dict[str, Any] = dict.fromkeys(("submission", "reads", "heads", "proving"))
    store, readers = chain.stores.chain, new_readers()
    service = LedgerService(notifier=notifier, chain=store, chain_id=b"", readers=readers, **unused)
    newest = chain.folder.snapshots.newest()
    assert newest is not None
    peers = _peer_service(chain)
    request = _request(chain, newest.manifest.id)
    return {
        "blocks": lambda: service.stream_blocks(pb.StreamBlocksRequest(from_height=1), a_caller()),
        "a snapshot": lambda: peers.fetch_snapshot(request, None),
        "a backup": lambda: backing_up(chain).parts(BackupRequest()),
    }


def _peer_service(chain: Chain) -> Any:
    nothing = cast("Any", None)
    peers = SimpleNamespace(transport=SimpleNamespace(peers={NODE: nothing}))
    records = NodeRecords(NodeId("me"), chain.genesis.nodes, 0, insecure=True)
    resources: Any = SimpleNamespace(folder=chain.folder, records=records, hello=PeerHello)
    parts = ("submission", "heads", "proofs", "called", "thread", "readers")
    unused: dict[str, Any] = dict.fromkeys(parts)
    return PeerService(resources=resources, replica=cast("Any", peers), **unused)


def _request(chain: Chain, snapshot_id: bytes) -> FetchSnapshotRequest:
    hello = PeerHello(
        node_id=NODE, chain_id=chain.genesis.chain_id, protocol_version=PROTOCOL_VERSION
    )
    return FetchSnapshotRequest(hello=hello, snapshot_id=snapshot_id)


def test_pruning_waits_for_nothing_and_takes_turns(grown: Grown) -> None:
    """Many blocks are pruned in steps, so that other writes can run in between."""
    chain = grown(3000)
    work = taking(chain)
    looked(work)
    work.keep_blocks = 40
    looked(work)
    assert chain.stores.log.oldest == 513
    assert chain.stores.log.entry(Index(513)).index == 513

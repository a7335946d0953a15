"""A snapshot is fetched in chunks, and chunks already on the disk are not requested again."""

import asyncio
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.storage.snapshot_files import MANIFEST, PAIRS, written
from twinledger.consensus import Configuration, NodeId, SnapshotToInstall
from twinledger.core.ledger.errors import Code
from twinledger.server.snapshots import fetching as snapshot_fetching
from twinledger.server.snapshots.fetching import _PAUSE_FULL_S, SnapshotFetcher, _PartReader
from twinledger.server.storage.snapshots import manifest_parts
from twinledger.server.storage.snapshots.files import SnapshotFolder
from twinledger.server.storage.snapshots.format import Manifest, Pair, raft_snapshot
from twinledger.v1.peer_service_pb2 import FetchSnapshotResponse

LEADER = NodeId("leader")
ORDERING = Configuration((LEADER,)).encode()


@dataclass
class Leader:
    """Serves snapshots, and notes which chunks it has sent."""

    folder: SnapshotFolder
    ends_after: int = 1 << 30
    """The connection breaks after this many chunks."""
    sent: list[int] = field(default_factory=list)

    def offer(self, height: int, pairs: list[Pair]) -> SnapshotToInstall:
        manifest = replace(MANIFEST, height=height, configuration=ORDERING)
        made = written(self.folder, pairs, manifest)
        self.sent.clear()
        return SnapshotToInstall(LEADER, raft_snapshot(made.manifest))

    async def fetch_snapshot(
        self, snapshot_id: bytes, first_chunk: int
    ) -> AsyncGenerator[FetchSnapshotResponse]:
        files = self.folder.find(snapshot_id)
        for fields in manifest_parts.split(files.manifest_bytes):
            yield FetchSnapshotResponse(**fields)
        for number in range(first_chunk, len(files.manifest.chunks)):
            if len(self.sent) == self.ends_after:
                return
            self.sent.append(number)
            yield FetchSnapshotResponse(chunk=files.chunk(number))


def fetching(leader: Leader, path: Path, offer: SnapshotToInstall) -> SnapshotFetcher:
    nothing = cast("Any", None)
    replica = SimpleNamespace(
        core=SimpleNamespace(pending_snapshot=offer.snapshot, leader=LEADER),
        transport=SimpleNamespace(peers={LEADER: leader}),
    )
    disk = SimpleNamespace(free_bytes=1 << 40)
    folder = SimpleNamespace(snapshots=SnapshotFolder(path), disk=disk, path=path.parent)
    built = SnapshotFetcher(cast("Any", replica), cast("Any", folder), nothing, nothing)
    built.offered(offer)
    return built


@looped
async def test_a_broken_fetch_resumes_where_it_stopped(tmp_path: Path) -> None:
    leader = Leader(SnapshotFolder(tmp_path / "there"), ends_after=2)
    offer = leader.offer(5, PAIRS)
    with refused(Code.CONNECTION_LOST):
        await fetching(leader, tmp_path / "here", offer)._fetch(offer)
    leader.ends_after = 1 << 30
    files = await fetching(leader, tmp_path / "here", offer)._fetch(offer)
    assert leader.sent == list(range(6))
    assert files is not None
    assert list(files.pairs()) == PAIRS


@looped
async def test_an_offer_is_given_up_when_its_leader_is_gone(tmp_path: Path) -> None:
    """Otherwise this node would ignore the next leader's snapshot if that one is older."""
    leader = Leader(SnapshotFolder(tmp_path / "there"), ends_after=2)
    offer = leader.offer(5, PAIRS)
    following, failed = fetching(leader, tmp_path / "here", offer), list[SnapshotToInstall]()
    cast("Any", following.replica).snapshot_failed = failed.append
    await following._attempt(offer)
    assert failed == [offer]
    begun = following.folder.snapshots.begun(offer.snapshot.data)
    assert begun is not None
    assert begun.missing == (2, 3, 4, 5)


@looped
async def test_a_snapshot_that_would_fill_the_disk_is_given_up(tmp_path: Path) -> None:
    """The sender decides how large a snapshot is."""
    leader = Leader(SnapshotFolder(tmp_path / "there"))
    offer = leader.offer(5, PAIRS)
    following, failed = fetching(leader, tmp_path / "here", offer), list[SnapshotToInstall]()
    cast("Any", following.replica).snapshot_failed = failed.append
    full = iter([False, False, True])
    following.folder.snapshots._is_full = lambda: next(full)
    assert await following._attempt(offer) == _PAUSE_FULL_S
    assert failed == [offer]
    assert leader.sent == [0, 1, 2]
    assert following.folder.snapshots.begun(offer.snapshot.data) is None


@looped
async def test_a_snapshot_is_given_up_when_its_chain_would_not_fit_beside_it(
    tmp_path: Path,
) -> None:
    leader = Leader(SnapshotFolder(tmp_path / "there"))
    offer = leader.offer(5, PAIRS)
    following, failed = fetching(leader, tmp_path / "here", offer), list[SnapshotToInstall]()
    cast("Any", following.replica).snapshot_failed = failed.append
    cast("Any", following.folder).disk.free_bytes = 1
    assert await following._attempt(offer) == _PAUSE_FULL_S
    assert failed == [offer]
    assert following.folder.snapshots.begun(offer.snapshot.data) is None


def test_a_manifest_of_over_a_million_chunks_is_valid() -> None:
    count = (1 << 20) + 1
    raw = replace(MANIFEST, kinds=b"s" * count, chunks=(bytes(32),) * count).encode()
    assert len(Manifest.decode(raw).chunks) == count
    assert [list(each) for each in manifest_parts.split(raw)] == [["manifest"]]


@looped
async def test_a_large_manifest_comes_in_parts_as_far_as_disk_and_memory_allow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(manifest_parts, "WHOLE_BYTES_MAX", 100)
    monkeypatch.setattr(manifest_parts, "PART_BYTES", 50)
    leader = Leader(SnapshotFolder(tmp_path / "there"))
    offer = leader.offer(5, PAIRS)
    for factor, limit in (("CHUNK_BYTES", "disk"), ("_MEMORY_SHARE", "memory")):
        with monkeypatch.context() as small, refused(Code.SNAPSHOT_INVALID, limit):
            small.setattr(manifest_parts, factor, 1 << 60)
            await fetching(leader, tmp_path / "here", offer)._fetch(offer)
    files = await fetching(leader, tmp_path / "here", offer)._fetch(offer)
    assert files is not None
    assert list(files.pairs()) == PAIRS


@dataclass
class Liar:
    """Offers a snapshot, and sends this instead."""

    manifest: bytes = b""
    raises: Exception | None = None

    async def fetch_snapshot(self, *_: object) -> AsyncGenerator[FetchSnapshotResponse]:
        if self.raises is not None:
            raise self.raises
        yield FetchSnapshotResponse(manifest=self.manifest)


@pytest.mark.parametrize(
    "liar",
    [
        Liar(),
        Liar(b"nonsense"),
        Liar(replace(MANIFEST, kinds=b"s", chunks=(bytes(32),), configuration=b"none").encode()),
        Liar(raises=KeyError("whatever there is that nobody thought of")),
    ],
    ids=["nothing", "nonsense", "a bad configuration", "a fault of this program"],
)
@looped
async def test_a_bad_snapshot_from_a_leader_only_fails_its_offer(
    liar: Liar, tmp_path: Path
) -> None:
    offer = Leader(SnapshotFolder(tmp_path / "there")).offer(5, PAIRS)
    following, failed = fetching(cast("Any", liar), tmp_path, offer), list[SnapshotToInstall]()
    cast("Any", following.replica).snapshot_failed = failed.append
    pauses = [await following._attempt(offer) for _ in range(6)]
    assert failed == [offer] * 6
    assert pauses == [0.5, 1, 2, 4, 8, 10]


@looped
async def test_a_leader_earns_time_by_sending_data_and_is_given_up_when_it_runs_out() -> None:
    async def parts() -> AsyncGenerator[FetchSnapshotResponse]:
        yield FetchSnapshotResponse(chunk=b"a byte now and then")
        yield FetchSnapshotResponse(chunk=bytes(1 << 20))
        await asyncio.Event().wait()

    patience, sent = _PartReader(LEADER, lambda: LEADER, left_s=15), parts()
    await patience.next(sent)
    assert patience.left_s < 15.01
    patience.left_s = 15
    await patience.next(sent)
    assert patience.left_s > 15
    patience.left_s = 0
    with refused(Code.CONNECTION_LOST, "too slow"):
        await patience.next(sent)


@looped
async def test_nobody_waits_for_a_silent_leader_once_another_one_leads(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A leader that lost power does not close its connection."""
    monkeypatch.setattr(snapshot_fetching, "_SILENT_S", 0.001)
    leaders = iter([LEADER, None, NodeId("another")])
    closed = asyncio.Event()

    async def parts() -> AsyncGenerator[FetchSnapshotResponse]:
        try:
            await asyncio.Event().wait()
            yield FetchSnapshotResponse()
        finally:
            closed.set()

    sent = parts()
    with refused(Code.CONNECTION_LOST, "too slow"):
        await _PartReader(LEADER, lambda: next(leaders), left_s=1 << 20).next(sent)
    await sent.aclose()
    assert closed.is_set()


@looped
async def test_of_a_newer_snapshot_only_what_is_new_is_fetched(tmp_path: Path) -> None:
    """As when another leader offers its own while one is being fetched."""
    leader = Leader(SnapshotFolder(tmp_path / "there"))
    first = leader.offer(5, PAIRS)
    assert await fetching(leader, tmp_path / "here", first)._fetch(first)
    changed = [*PAIRS]
    changed[1] = (PAIRS[1][0], PAIRS[1][1] + b"!")
    changed[4] = (PAIRS[4][0], PAIRS[4][1] + b"!")
    second = leader.offer(6, [*changed, (b"i", b"")])
    files = await fetching(leader, tmp_path / "here", second)._fetch(second)
    assert leader.sent == [1, 4, 6]
    assert files is not None
    assert list(files.pairs()) == [*changed, (b"i", b"")]

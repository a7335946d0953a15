"""Snapshots on the disk: complete ones are served, others are collected chunk by chunk."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from tests.support.storage.snapshot_files import MANIFEST, PAIRS, written
from twinledger.core.ledger.errors import Code
from twinledger.server.storage.snapshots.files import SnapshotFiles, SnapshotFolder
from twinledger.server.storage.snapshots.format import Manifest


def made(folder: SnapshotFolder, height: int) -> SnapshotFiles:
    return written(folder, PAIRS, replace(MANIFEST, height=height))


def test_the_newest_whole_snapshot_is_found_and_two_are_kept(tmp_path: Path) -> None:
    folder = SnapshotFolder(tmp_path / "snapshots")
    assert folder.newest() is None
    all_made = [made(folder, height) for height in (9, 100, 1000)]
    newest = folder.newest()
    assert newest is not None
    assert newest.manifest == all_made[2].manifest
    assert folder.find(all_made[1].manifest.id).manifest.height == 100
    with refused(Code.SNAPSHOT_GONE):
        folder.find(all_made[0].manifest.id)


def test_a_half_written_snapshot_is_ignored(tmp_path: Path) -> None:
    folder = SnapshotFolder(tmp_path / "snapshots")
    with pytest.raises(ZeroDivisionError):
        written(folder, ((b"h", bytes(1 // number)) for number in (1, 0)), MANIFEST)
    assert folder.newest() is None
    assert made(folder, 5).manifest.height == 5


def test_fetching_resumes_where_it_stopped(tmp_path: Path) -> None:
    whole = made(SnapshotFolder(tmp_path / "there"), 5)
    assert len(whole.manifest.chunks) == 6
    folder = SnapshotFolder(tmp_path / "here")
    files = folder.incoming(whole.manifest_bytes)
    for number in (0, 1):
        files.keep(number, whole.chunk(number))
    again = folder.begun(whole.manifest.id)
    assert again is not None
    assert again.missing == (2, 3, 4, 5)
    for number in range(2, 6):
        again.keep(number, whole.chunk(number))
    assert not again.missing
    adopted = folder.adopt(again)
    assert list(adopted.pairs()) == PAIRS
    assert folder.begun(whole.manifest.id) is None


def test_fetched_chunks_of_another_snapshot_are_dropped(tmp_path: Path) -> None:
    folder = SnapshotFolder(tmp_path / "here")
    first, second = (replace(MANIFEST, height=h, kinds=b"h", chunks=(bytes(32),)) for h in (5, 6))
    folder.incoming(first.encode())
    folder.incoming(second.encode())
    assert folder.begun(first.id) is None
    assert folder.begun(second.id) is not None


def test_a_wrong_chunk_is_not_kept(tmp_path: Path) -> None:
    whole = made(SnapshotFolder(tmp_path / "there"), 5)
    files = SnapshotFolder(tmp_path / "here").incoming(whole.manifest_bytes)
    for number, chunk in ((0, whole.chunk(1)), (6, whole.chunk(0)), (0, b"")):
        with refused(Code.SNAPSHOT_INVALID):
            files.keep(number, chunk)
    assert files.missing == tuple(range(6))


def test_a_manifest_is_read_strictly() -> None:
    good = replace(MANIFEST, kinds=b"hr", chunks=(bytes(32), bytes(32)))
    assert Manifest.decode(good.encode()) == good
    bad = [
        replace(good, height=0),
        replace(good, term=0),
        replace(good, kinds=b"h"),
        replace(good, kinds=b"rh"),
        replace(good, chunks=()),
        replace(good, chunks=(bytes(31),)),
        replace(good, chain_id=bytes(31)),
        replace(good, entry_hash=b""),
    ]
    for raw in [b"", b"\x00", good.encode() + b"\x00", *(manifest.encode() for manifest in bad)]:
        with refused(Code.SNAPSHOT_INVALID):
            Manifest.decode(raw)


def test_a_snapshot_reuses_the_chunks_that_never_change(tmp_path: Path) -> None:
    """It reuses all chunks of a kind but the last, and equals one written from scratch."""
    folder = SnapshotFolder(tmp_path / "snapshots")
    earlier = made(folder, 5)
    making = folder.start_writing()
    following = making.reuse(earlier, b"h")
    assert following == PAIRS[5][0]
    more = [*PAIRS, (b"h006", b"x")]
    making.write(pair for pair in more if pair[0] >= following)
    later = making.finish(replace(MANIFEST, height=9))
    assert list(later.pairs()) == more
    afresh = written(SnapshotFolder(tmp_path / "other"), more, replace(MANIFEST, height=9))
    assert later.manifest == afresh.manifest
    shared = {path.name for path in later.path.iterdir() if path.stat().st_nlink == 2}
    assert shared == {f"{number:08d}" for number in range(5)}


@pytest.mark.parametrize("damaged", [2, 5])
def test_nothing_is_reused_from_a_snapshot_that_lost_a_chunk(damaged: int, tmp_path: Path) -> None:
    folder = SnapshotFolder(tmp_path / "snapshots")
    earlier = made(folder, 5)
    path = earlier.path / f"{damaged:08d}"
    path.write_bytes(b"?" + path.read_bytes()[1:])
    with refused(Code.SNAPSHOT_GONE):
        earlier.served_chunk(damaged)
    assert folder.start_writing().reuse(earlier, b"h") is None


def test_chunks_shared_by_several_snapshots_are_fetched_once(tmp_path: Path) -> None:
    there, here = SnapshotFolder(tmp_path / "there"), SnapshotFolder(tmp_path / "here")
    here.adopt(here.copy(made(there, 5)))
    other = [*PAIRS[:3], *((key, value[::-1] + b"x") for key, value in PAIRS[3:])]
    second = written(there, other, replace(MANIFEST, height=6))
    third = written(there, [*PAIRS[:4], *other[4:]], replace(MANIFEST, height=7))
    begun = here.incoming(second.manifest_bytes)
    assert begun.missing == (3, 4, 5)
    begun.keep(4, second.chunk(4))
    again = here.incoming(third.manifest_bytes)
    assert again.missing == (5,), "one comes from the whole snapshot, one from what was begun"
    again.keep(5, third.chunk(5))
    assert list(again.pairs()) == list(third.pairs())


def test_a_damaged_chunk_is_not_shared(tmp_path: Path) -> None:
    there, here = SnapshotFolder(tmp_path / "there"), SnapshotFolder(tmp_path / "here")
    whole = made(there, 5)
    mine = here.adopt(here.copy(whole))
    (mine.path / "00000002").write_bytes(b"?")
    later = written(there, [*PAIRS, (b"i", b"")], replace(MANIFEST, height=6))
    assert here.incoming(later.manifest_bytes).missing == (2, 6)

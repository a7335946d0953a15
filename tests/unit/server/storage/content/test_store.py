"""The content store keeps what it acknowledged, shows nothing on disk, and destroys for good."""

import errno
import os
import shutil
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from tests.support.storage.items import CHAIN_ID, files_in, flip, sample
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.server.storage.content import store as store_module
from twinledger.server.storage.content.files import ItemFiles
from twinledger.server.storage.content.store import ContentStore, Listing

LARGE = sample(b"a" * CHUNK_BYTES + b"b" * CHUNK_BYTES + b"the end")
SMALL = sample()
UNIT = 20 << 10


def store_in(folder: Path, **options: Any) -> ContentStore:
    options.setdefault("min_free_bytes", 0)
    return ContentStore(CHAIN_ID, folder / "content", folder / "keys", **options)


@pytest.fixture
def store(tmp_path: Path) -> ContentStore:
    return store_in(tmp_path)


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES, CHUNK_BYTES + 1])
def test_content_reads_back_after_a_restart(tmp_path: Path, size: int) -> None:
    content = sample(os.urandom(size))
    content.put(store_in(tmp_path))
    item = store_in(tmp_path).open(content.reference)
    assert (item.complete, item.raw_header) == (True, content.header)
    assert [item.read(index) for index in range(item.chunks)] == content.chunks


def test_a_store_without_content_makes_no_folder(store: ContentStore, tmp_path: Path) -> None:
    assert (list(store.all_items()), store.usage()) == ([], {})
    assert not store.destroy(SMALL.reference)
    assert not any(tmp_path.iterdir())


def test_nothing_of_the_content_or_its_header_is_readable_on_disk(
    store: ContentStore, tmp_path: Path
) -> None:
    content = sample(b"a secret marker")
    content.put(store, content.staged())
    on_disk = b"".join(path.read_bytes() for path in files_in(tmp_path))
    header = Header.decode(content.header)
    for secret in (b"marker", b"original-name", b"application/pdf", header.salt, header.chunks):
        assert secret not in on_disk
    assert files_in(tmp_path, "*.key")[0].stat().st_mode & 0o077 == 0


def test_only_what_was_committed_to_is_stored(store: ContentStore) -> None:
    with refused(Code.CONTENT_MISMATCH):
        store.begin(replace(LARGE.reference, twin_id=TwinId("mine")), LARGE.header)
    item = store.begin(LARGE.reference, LARGE.header)
    with refused(Code.CONTENT_MISMATCH):
        item.append(0, LARGE.chunks[1])
    with refused(Code.BAD_CONTENT):
        item.append(1, LARGE.chunks[1])
    with refused(Code.BAD_CONTENT):
        item.read(0)
    with refused(Code.BAD_CONTENT):
        item.finish()
    assert list(store.all_items()) == [Listing(LARGE.reference, None, complete=False)]


def test_a_copied_commitment_opens_nothing(store: ContentStore) -> None:
    SMALL.put(store)
    with refused(Code.CONTENT_NOT_FOUND):
        store.open(replace(SMALL.reference, twin_id=TwinId("mine")))


@pytest.mark.parametrize(
    ("tear", "kept"),
    [
        (lambda _: None, 2),
        (lambda path: os.truncate(path, path.stat().st_size - 1), 1),
        (lambda path: flip(path, -1), 1),
        (lambda path: flip(path, CHUNK_BYTES), 0),
    ],
)
def test_a_partial_item_resumes_after_its_last_intact_chunk(
    tmp_path: Path, tear: Callable[[Path], None], kept: int
) -> None:
    item = store_in(tmp_path).begin(LARGE.reference, LARGE.header)
    item.append(0, LARGE.chunks[0])
    item.append(1, LARGE.chunks[1])
    tear(files_in(tmp_path, "*.part")[0])
    restarted = store_in(tmp_path)
    assert restarted.begin(LARGE.reference, LARGE.header).chunks == kept
    item = LARGE.put(restarted)
    assert [item.read(index) for index in range(3)] == LARGE.chunks


def test_writers_of_one_item_do_not_disturb_each_other(store: ContentStore) -> None:
    with ThreadPoolExecutor(4) as threads:
        items = list(threads.map(LARGE.put, [store] * 4))
    assert [items[0].read(index) for index in range(3)] == LARGE.chunks
    assert store.usage() == {"maker": 2 * CHUNK_BYTES + UNIT}


def test_a_damaged_chunk_is_refused_and_repaired_under_another_nonce(
    store: ContentStore, tmp_path: Path
) -> None:
    item = LARGE.put(store)
    [path] = files_in(tmp_path, "*.item")
    before = path.read_bytes()
    os.truncate(path, len(before) - 30)
    assert item.read(1) == LARGE.chunks[1]
    with refused(Code.CONTENT_DAMAGED):
        item.read(2)
    item.repair(2, LARGE.chunks[2])
    assert item.read(2) == LARGE.chunks[2]
    assert path.read_bytes()[-35:-23] != before[-35:-23]


def test_chunks_that_changed_places_are_damaged(store: ContentStore, tmp_path: Path) -> None:
    content = sample(b"a" * CHUNK_BYTES + b"b" * CHUNK_BYTES)
    item = content.put(store)
    [path] = files_in(tmp_path, "*.item")
    raw, length = path.read_bytes(), CHUNK_BYTES + 28
    path.write_bytes(raw[: -2 * length] + raw[-length:] + raw[-2 * length : -length])
    with refused(Code.CONTENT_DAMAGED):
        item.read(0)


@pytest.mark.parametrize(
    ("pattern", "damage"),
    [
        ("*.key", Path.unlink),
        ("*.key", lambda path: flip(path, -1)),
        ("*.item", Path.unlink),
        ("*.item", lambda path: flip(path, -40)),
    ],
)
def test_an_item_whose_key_or_header_is_damaged_is_listed_and_starts_afresh(
    store: ContentStore, tmp_path: Path, pattern: str, damage: Callable[[Path], None]
) -> None:
    SMALL.put(store)
    damage(files_in(tmp_path, pattern)[0])
    assert [each.reference for each in store.all_items()] == [SMALL.reference]
    with refused(Code.CONTENT_DAMAGED):
        store.open(SMALL.reference)
    assert SMALL.put(store).read(0) == b"4200"
    assert store.usage() == {"maker": UNIT}


def test_destroying_overwrites_the_key_so_that_a_copy_of_the_bytes_is_worthless(
    store: ContentStore, tmp_path: Path
) -> None:
    item = SMALL.put(store, SMALL.staged())
    shutil.copytree(tmp_path / "content", tmp_path / "copy")
    (tmp_path / "blocks of the key").hardlink_to(files_in(tmp_path, "*.key")[0])
    assert store.destroy(SMALL.reference)
    assert set((tmp_path / "blocks of the key").read_bytes()) == {0}
    assert files_in(tmp_path / "content") + files_in(tmp_path / "keys") == []
    assert store.usage() == {}
    shutil.copytree(tmp_path / "copy", tmp_path / "content", dirs_exist_ok=True)
    with refused(Code.CONTENT_NOT_FOUND):
        item.read(0)
    with refused(Code.CONTENT_DAMAGED):
        store.open(SMALL.reference)


def test_a_writer_cannot_continue_an_item_that_was_destroyed(store: ContentStore) -> None:
    stale = store.begin(SMALL.reference, SMALL.header)
    store.destroy(SMALL.reference)
    fresh = store.begin(SMALL.reference, SMALL.header)
    with refused(Code.CONTENT_NOT_FOUND):
        stale.append(0, b"4200")
    assert fresh.chunks == 0


def test_expiry_spares_what_was_staged_anew_or_fetched(store: ContentStore) -> None:
    SMALL.put(store, SMALL.staged(1))
    SMALL.put(store, SMALL.staged(2))
    assert not store.destroy(SMALL.reference, if_staged=SMALL.staged(1))
    assert store.find(SMALL.reference) == Listing(SMALL.reference, SMALL.staged(2), complete=True)
    store.destroy(SMALL.reference)
    SMALL.put(store)
    SMALL.put(store, SMALL.staged(3))
    assert store.find(SMALL.reference) == Listing(SMALL.reference, None, complete=True)
    other = sample()
    other.put(store, other.staged())
    assert store.destroy(other.reference, if_staged=other.staged())


def test_items_are_listed_by_path_and_never_those_of_another_chain(
    store: ContentStore, tmp_path: Path
) -> None:
    versions = [sample(), sample(), sample(path="reported/price")]
    for each in versions:
        each.put(store)
    listed = {each.reference for each in store.items("pump-7", "file/manual.pdf")}
    assert listed == {each.reference for each in versions[:2]}
    assert len(list(store.all_items())) == 3
    assert not list(ContentStore(bytes(32), tmp_path / "content", tmp_path / "keys").all_items())


def test_files_that_no_erasure_could_find_are_destroyed_when_listed(
    store: ContentStore, tmp_path: Path
) -> None:
    SMALL.put(store)
    for path in files_in(tmp_path):
        flip(path, 20)
    assert (list(store.all_items(tidy=False)), len(files_in(tmp_path))) == ([], 2)
    assert (list(store.items("pump-7", "file/manual.pdf")), files_in(tmp_path)) == ([], [])


def test_a_quota_counts_what_a_members_headers_announce_also_after_a_restart(
    tmp_path: Path,
) -> None:
    limits = {"quota_bytes": 2 * CHUNK_BYTES + UNIT, "quotas": {"guest": 0}}
    store_in(tmp_path, **limits).begin(LARGE.reference, LARGE.header)
    store = store_in(tmp_path, **limits)
    for author in ("maker/colleague", "guest/admin"):
        with refused(Code.CONTENT_QUOTA):
            sample(b"", author=author).put(store)
    sample(author="utility/admin").put(store)
    LARGE.put(store)
    store.destroy(LARGE.reference)
    SMALL.put(store)
    assert store.usage() == {"maker": UNIT, "utility": UNIT}


def test_content_leaves_a_margin_of_the_disk_free_and_resumes_when_there_is_room(
    tmp_path: Path,
) -> None:
    free = [11 << 20]
    store = store_in(tmp_path, min_free_bytes=10 << 20, free=lambda _: free[0])
    with refused(Code.CONTENT_DISK_FULL):
        LARGE.put(store)
    assert store.usage() == {}
    free[0] = 20 << 20
    item = store.begin(LARGE.reference, LARGE.header)
    free[0] = 10 << 20
    with refused(Code.CONTENT_DISK_FULL):
        item.append(0, LARGE.chunks[0])
    with refused(Code.CONTENT_DISK_FULL):
        store.keep_statement("pump-7", "file/manual.pdf", "maker", b"body", b"signature")
    free[0] = 20 << 20
    assert LARGE.put(store).complete


def test_a_small_item_counts_all_the_blocks_that_it_takes(store: ContentStore, tmp_path) -> None:
    SMALL.put(store, SMALL.staged())
    files = files_in(tmp_path)
    assert store.usage()["maker"] >= 4096 * len({*files, *(each.parent for each in files)})


def test_keys_leave_the_margin_of_their_own_disk_free(tmp_path: Path) -> None:
    (tmp_path / "keys").mkdir()
    store = store_in(
        tmp_path, min_free_bytes=1 << 20, free=lambda at: 1 << (20 if at.name == "keys" else 30)
    )
    with refused(Code.CONTENT_DISK_FULL):
        SMALL.put(store)


def test_content_leaves_inodes_for_the_chain(store: ContentStore, monkeypatch) -> None:
    sizes = dict.fromkeys(("f_blocks", "f_bfree", "f_bavail", "f_frsize"), 1 << 20)
    disk = SimpleNamespace(f_files=1000, f_favail=49, **sizes)
    monkeypatch.setattr(os, "statvfs", lambda _: disk)
    with refused(Code.CONTENT_DISK_FULL):
        SMALL.put(store)
    disk.f_files = disk.f_favail = 0  # a file system without a fixed number
    assert SMALL.put(store).complete


def test_a_listing_has_the_item_that_was_permitted_before_it_began(store: ContentStore) -> None:
    with ThreadPoolExecutor(1) as thread:
        listings = []

        def permit() -> None:
            listings.append(thread.submit(list, store.items("pump-7", "file/manual.pdf")))
            with suppress(TimeoutError):
                listings[0].result(0.05)

        store.begin(SMALL.reference, SMALL.header, permit=permit)
        assert [each.reference for each in listings[0].result()] == [SMALL.reference]


def test_counting_the_items_after_a_start_delays_no_erasure_and_parks_no_thread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    SMALL.put(store_in(tmp_path))
    others = [sample(path=f"file/{name}") for name in "abcd"]
    for each in others:
        each.put(store_in(tmp_path))
    store, read_label = store_in(tmp_path), ItemFiles.read_label
    counting, go_on = threading.Event(), threading.Event()

    def slowly(files: ItemFiles) -> object:
        if files.name == ItemFiles.name_of(SMALL.reference):
            counting.set()
            assert go_on.wait(30)
        return read_label(files)

    monkeypatch.setattr(ItemFiles, "read_label", slowly)
    monkeypatch.setattr(store_module, "_COUNTING_S", 0)
    with ThreadPoolExecutor(1) as thread:
        usage = thread.submit(store.usage)
        assert counting.wait(30)
        assert all(store.destroy(each.reference) for each in others)
        with refused(Code.OVERLOADED):
            others[0].put(store)
        go_on.set()
        assert usage.result() == {"maker": UNIT}


class Killed(BaseException):
    """Stands for the end of the process."""


@pytest.mark.slow
@pytest.mark.parametrize("fault", [Killed(), OSError(errno.ENOSPC, "No space left on device")])
def test_a_fault_at_any_sync_leaves_what_can_be_resumed_and_destroyed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: BaseException
) -> None:
    remaining = [0]

    def sync(_: int) -> None:
        remaining[0] -= 1
        if remaining[0] == 0:
            raise fault

    monkeypatch.setattr(os, "fsync", sync)
    for step in count(1):
        folder, remaining[0] = tmp_path / str(step), step
        with suppress(Killed, LedgerError):
            SMALL.put(store_in(folder), SMALL.staged())
            store_in(folder).destroy(SMALL.reference)
        if remaining[0] > 0:
            assert step > 10
            break
        store = store_in(folder)
        assert all(each.staged for each in store.all_items()), "it would never expire"
        assert SMALL.put(store, SMALL.staged()).read(0) == b"4200"
        assert store.usage() == {"maker": UNIT}
        store.destroy(SMALL.reference)
        assert files_in(folder) == []


def test_a_chunk_whose_sync_failed_is_written_again(
    store: ContentStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    item = store.begin(SMALL.reference, SMALL.header)
    item.append(0, b"4200")
    monkeypatch.setattr(os, "fsync", fail)
    with refused(Code.CONTENT_DISK_FULL):
        item.finish()
    assert (item.chunks, item.complete) == (0, False)


def test_the_newest_statement_of_each_holder_outlives_the_content_and_a_restart(
    store: ContentStore, tmp_path: Path
) -> None:
    SMALL.put(store)
    for member, body in (("maker", b"old"), ("maker", b"new\n"), ("utility", b"other")):
        store.keep_statement("pump-7", "file/manual.pdf", member, body, b"signature")
    store.destroy(SMALL.reference)
    assert list(store.all_items()) == []
    assert store_in(tmp_path).kept_statements("pump-7", "file/manual.pdf") == {
        "maker": (b"new\n", b"signature"),
        "utility": (b"other", b"signature"),
    }
    assert store.kept_statements("pump-7", "reported/price") == {}

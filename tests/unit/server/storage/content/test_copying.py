"""A backup follows what a store destroys, but not what it loses."""

import os
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from twinledger.core.ledger.errors import LedgerError
from twinledger.server.storage.content import copying
from twinledger.server.storage.content.copying import Folders, back_up, restore
from twinledger.server.storage.content.files import ItemFiles, seal_record

ITEM = Path("a/one.item")
SECRET = bytes(range(32))


def put(folders: Folders, name: Path = ITEM) -> None:
    for path in (folders.content / name, folders.key_of(name)):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(seal_record(b"label") + os.urandom(32))


def destroy(folders: Folders) -> None:
    ItemFiles(*(each / ITEM.parent for each in folders), ITEM.stem).destroy()


def lose(folders: Folders) -> None:
    folders.key_of(ITEM).unlink()
    (folders.content / ITEM).unlink()


def files(folders: Folders) -> dict[Path, bytes | None]:
    """Returns all files, with the keys decrypted."""
    names = {it.relative_to(top): it for top in folders for it in top.glob("*/[!.]*")}
    return {
        name: folders.read_key(name) if name.suffix == ".key" else path.read_bytes()
        for name, path in names.items()
    }


@pytest.fixture
def store(tmp_path: Path) -> Folders:
    put(store := Folders(tmp_path / "content", tmp_path / "keys"))
    return store


@pytest.fixture
def backup(tmp_path: Path, store: Folders) -> Folders:
    back_up(store, backup := Folders(tmp_path / "b/content", tmp_path / "b/keys", SECRET))
    return backup


def test_a_backup_has_no_key_that_can_be_read_without_its_secret(store, backup):
    assert store.key_of(ITEM).read_bytes()[-32:] not in backup.key_of(ITEM).read_bytes()
    assert copying.unreadable_keys(backup) == 0
    for secret in (None, bytes(32)):
        assert copying.unreadable_keys(replace(backup, secret=secret)) == 1


def test_a_backup_with_plain_keys_is_restored_and_then_encrypted(store, tmp_path: Path):
    whole = files(store)
    back_up(store, plain := Folders(tmp_path / "p/content", tmp_path / "p/keys"))
    assert plain.key_of(ITEM).read_bytes() == store.key_of(ITEM).read_bytes()
    lose(store)
    assert restore(plain, store) == 1
    assert files(store) == whole

    lose(store)  # so the backup's key is the only one
    with plain.key_of(ITEM).open("rb") as former:
        back_up(store, encrypted := replace(plain, secret=SECRET))
        assert not any(former.read())
    assert plain.read_key(ITEM) is None
    restore(encrypted, store)
    assert files(store) == whole


def test_encrypting_a_backup_leaves_the_keys_of_its_linked_copy(store, tmp_path: Path):
    back_up(store, plain := Folders(tmp_path / "p/content", tmp_path / "p/keys"))
    (linked := tmp_path / "linked.key").hardlink_to(plain.key_of(ITEM))
    back_up(store, replace(plain, secret=SECRET))
    assert linked.read_bytes() == store.key_of(ITEM).read_bytes()


def test_the_key_of_a_destroyed_item_is_overwritten_in_the_backup(store, backup):
    assert backup.key_of(ITEM).stat().st_mode & 0o077 == 0
    destroy(store)
    with backup.key_of(ITEM).open("rb") as key:
        back_up(store, backup)
        assert not any(key.read())
    assert not files(backup)


@pytest.mark.parametrize("loss", ["key", "bytes", "end", "bit"])
def test_a_damaged_item_stays_whole_in_the_backup_and_is_restored(store, backup, loss: str):
    whole, path = files(store), store.content / ITEM
    if loss == "bit":
        about = path.stat()
        path.write_bytes(bytes(about.st_size))
        os.utime(path, ns=(about.st_atime_ns, about.st_mtime_ns))
    elif loss == "end":
        os.truncate(path, 9)
    else:
        (path if loss == "bytes" else store.key_of(ITEM)).unlink()
    back_up(store, backup)
    assert restore(backup, store) == 1
    assert files(store) == whole


@pytest.mark.parametrize("lost", [0, 1])
def test_a_lost_folder_does_not_empty_the_backup(store, backup, lost: int):
    whole = files(store)
    shutil.rmtree([*store][lost])
    with pytest.raises(LedgerError, match="BACKUP_INVALID"):
        back_up(store, backup)
    restore(backup, store)
    back_up(store, backup)
    assert files(backup) == whole


def test_a_restore_leaves_what_the_node_has_fetched_again(store, backup):
    put(store)
    fetched = files(store)
    assert restore(backup, store) == 0
    assert files(store) == fetched


def test_an_item_that_is_replaced_while_it_is_copied_is_saved_as_its_successor(
    store, backup, monkeypatch
):
    def copy_and_replace(source, target) -> None:
        monkeypatch.undo()
        shutil.copyfileobj(source, target)
        put(store, Path("a/two.item"))
        destroy(store)

    put(store)
    monkeypatch.setattr(copying.shutil, "copyfileobj", copy_and_replace)
    back_up(store, backup)
    assert files(backup) == files(store)


def test_restoring_an_older_backup_does_not_empty_a_newer_one(store, backup, tmp_path: Path):
    put(store, Path("a/two.item"))
    back_up(store, newer := Folders(tmp_path / "n/content", tmp_path / "n/keys"))
    for folder in store:
        shutil.rmtree(folder)
    restore(backup, store)
    with pytest.raises(LedgerError, match="BACKUP_INVALID"):
        back_up(store, newer)


def test_an_item_that_both_folders_have_lost_stays_in_the_backup(store, backup):
    whole = files(store)
    lose(store)
    back_up(store, backup)
    assert copying.lost_items(store, backup) == {ITEM}
    restore(backup, store)
    assert files(store) == whole

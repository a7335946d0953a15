"""A file is written completely and durably, or not at all."""

import errno
import os
import stat
from collections.abc import Callable
from pathlib import Path

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import durable, user_files


@pytest.fixture
def steps(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The syncs and renames, in order."""
    recorded, rename = list[str](), Path.replace

    def record_sync(descriptor: int) -> None:
        status = os.fstat(descriptor)
        recorded.append("folder" if stat.S_ISDIR(status.st_mode) else f"{status.st_size} bytes")

    def record_rename(path: Path, target: Path) -> Path:
        recorded.append("rename")
        return rename(path, target)

    monkeypatch.setattr(os, "fsync", record_sync)
    monkeypatch.setattr(Path, "replace", record_rename)
    return recorded


def disk_full(*_: object) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


def test_a_new_file_is_synced_and_then_its_folder(tmp_path: Path, steps: list[str]) -> None:
    user_files.write_new_file(tmp_path / "genesis.json", b"new")
    assert steps == ["3 bytes", "folder"]


def test_a_replacement_is_synced_before_the_rename_and_its_folder_after(tmp_path, steps) -> None:
    user_files.replace_file(tmp_path / "genesis.json", b"new")
    assert steps == ["3 bytes", "rename", "folder"]


def test_a_new_file_never_overwrites_another(tmp_path: Path) -> None:
    durable.create(tmp_path / "x", b"old")
    with pytest.raises(LedgerError, match="x: File exists") as raised:
        user_files.write_new_file(tmp_path / "x", b"new")
    assert raised.value.code is Code.CONFIG_INVALID
    assert (tmp_path / "x").read_bytes() == b"old"


def test_a_new_file_that_cannot_be_written_does_not_block_the_next_try(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", disk_full)
    with pytest.raises(OSError, match="No space"):
        durable.create(tmp_path / "x", b"new")
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize("sole_writer", [False, True])
@pytest.mark.parametrize("failing", [(os, "fsync"), (Path, "replace")], ids=["sync", "rename"])
def test_a_failed_replacement_leaves_only_the_old_file(tmp_path, monkeypatch, failing, sole_writer):
    durable.create(tmp_path / "x", b"old")
    monkeypatch.setattr(*failing, disk_full)
    with pytest.raises(OSError, match="No space"):
        durable.replace(tmp_path / "x", b"new", sole_writer=sole_writer)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"x": b"old"}


def test_a_private_file_stays_private_when_it_is_replaced(tmp_path: Path) -> None:
    durable.create(tmp_path / "x", b"old", 0o600)
    durable.replace(tmp_path / "x", b"new")
    assert stat.S_IMODE((tmp_path / "x").stat().st_mode) == 0o600


def test_only_the_owner_may_write_a_replaced_file_whatever_the_umask_is(tmp_path: Path) -> None:
    umask = os.umask(0)
    try:
        durable.create(tmp_path / "open", b"old", 0o666)
        durable.replace(tmp_path / "open", b"new")
        durable.replace(tmp_path / "new", b"new")
    finally:
        os.umask(umask)
    assert {stat.S_IMODE(path.stat().st_mode) for path in tmp_path.iterdir()} == {0o644}


def test_a_new_file_whose_folder_cannot_be_synced_is_removed(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(durable, "sync_directory", disk_full)
    with pytest.raises(OSError, match="No space"):
        durable.create(tmp_path / "x", b"new")
    assert list(tmp_path.iterdir()) == []


def test_two_writers_at_once_do_not_share_a_temporary_file(tmp_path, monkeypatch) -> None:
    def interrupt(_descriptor: int) -> None:
        monkeypatch.undo()
        durable.replace(tmp_path / "x", b"of the second writer")

    monkeypatch.setattr(os, "fsync", interrupt)
    durable.replace(tmp_path / "x", b"first")
    assert (tmp_path / "x").read_bytes() == b"first"


@pytest.mark.parametrize("link", [Path.symlink_to, Path.hardlink_to])
def test_a_link_in_place_of_the_temporary_file_is_not_written_through(
    tmp_path: Path, link: Callable[[Path, Path], None]
) -> None:
    (tmp_path / "other").write_bytes(b"precious")
    link(tmp_path / "x.new", tmp_path / "other")
    durable.replace(tmp_path / "x", b"new", sole_writer=True)
    assert [(tmp_path / name).read_bytes() for name in ("x", "other")] == [b"new", b"precious"]


def test_a_sole_writer_removes_the_temporary_file_that_a_crash_left(tmp_path: Path) -> None:
    (tmp_path / "x.new").write_bytes(b"half of something longer")
    durable.replace(tmp_path / "x", b"new", sole_writer=True)
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"x": b"new"}

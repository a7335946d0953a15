"""Replaced files and folders with Linux's access lists."""

import os
import struct
from pathlib import Path

import pytest

from twinledger.system.files import durable, platform
from twinledger.system.files.access_lists import ACCESS, DEFAULT

pytestmark = pytest.mark.skipif(not hasattr(os, "setxattr"), reason="only Linux has these lists")


def share(path: Path, name=ACCESS, *, user=4, group=4, mask=4, other=0) -> None:
    entries = ((1, 6), (2, user), (4, group), (16, mask), (32, other))
    packed = (struct.pack("<HHI", *each, os.getuid()) for each in entries)
    os.setxattr(path, name, b"\2\0\0\0" + b"".join(packed))


def mode_of(file: Path | int) -> int:
    return os.stat(file).st_mode & 0o7777  # noqa: PTH116 - it may be a descriptor


def folder(path: Path, *names: str) -> Path:
    path.mkdir()
    for name in names:
        (path / name).touch()
        (path / name).chmod(0o644)
    return path


def test_a_further_file_is_private_if_the_earlier_ones_have_different_readers(tmp_path):
    old, new = folder(tmp_path / "old", "a", "b"), folder(tmp_path / "new", "a", "c")
    share(old / "a")
    platform.copy_permissions(old, new)
    assert (mode_of(new / "a"), mode_of(new / "c")) == (0o640, 0o600)


def test_an_empty_folder_keeps_its_sticky_bit_and_gives_its_default_list_to_the_files(tmp_path):
    old, new = folder(tmp_path / "old"), folder(tmp_path / "new", "a")
    share(old, DEFAULT)
    old.chmod(0o1700)
    platform.copy_permissions(old, new)
    assert (mode_of(new), mode_of(new / "a")) == (0o1700, 0o640)
    assert os.getxattr(new, DEFAULT) == os.getxattr(new / "a", ACCESS) == os.getxattr(old, DEFAULT)


@pytest.mark.parametrize(("user", "mode"), [(4, 0o644), (0, 0o600)])
def test_without_its_list_a_file_keeps_what_everybody_had(tmp_path, monkeypatch, user, mode):
    def refuse(*_):
        raise PermissionError

    share(path := folder(tmp_path / "f", "a") / "a", user=user, other=4)
    monkeypatch.setattr(os, "setxattr", refuse)
    durable.replace(path, b"")
    assert mode_of(path) == mode


def test_a_list_never_makes_the_replacement_writable_by_others(tmp_path, monkeypatch):
    share(path := folder(tmp_path / "f", "a") / "a", user=6, mask=6, other=4)
    modes = []
    monkeypatch.setattr(os, "chmod", lambda file, _mode: modes.append(mode_of(file)))
    durable.replace(path, b"")
    assert modes == [0o644]


@pytest.mark.parametrize(("mask", "mode"), [(2, 0o600), (0, 0o604)])
def test_a_denied_user_stays_denied_when_the_mask_becomes_empty(tmp_path, mask, mode):
    share(path := folder(tmp_path / "f", "a") / "a", user=0, mask=mask, other=4)
    durable.replace(path, b"")
    assert mode_of(path) == mode


def test_only_its_owner_may_empty_a_sticky_folder(tmp_path, monkeypatch):
    (path := folder(tmp_path / "f", "a")).chmod(0o1777)
    assert platform.may_empty(path)
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    assert not platform.may_empty(path)

"""The locks and folders are those of release 1.1.0, and a sync on macOS reaches the drive."""

import errno
import fcntl
import os
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from twinledger.system.files import platform


def test_the_locks_exclude_an_earlier_release(tmp_path) -> None:
    with platform.locked(tmp_path), (tmp_path / "lock").open("wb") as file:
        assert platform.try_lock(file.fileno())
        for path in (tmp_path, tmp_path / "lock"):
            other = os.open(path, os.O_RDONLY)
            with pytest.raises(BlockingIOError):
                fcntl.flock(other, fcntl.LOCK_EX | fcntl.LOCK_NB)
            os.close(other)


@pytest.mark.parametrize("name", ["Linux", "macOS"])
def test_the_folders_are_those_of_an_earlier_release(name, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(platform, "NAME", name)
    monkeypatch.setenv("HOME", str(tmp_path))
    for variable in ("XDG_STATE_HOME", "XDG_CACHE_HOME"):
        monkeypatch.delenv(variable, raising=False)
    assert platform.state_folder() == tmp_path / ".local/state/twinledger"
    assert platform.cache_folder() == tmp_path / ".cache/twinledger"


@pytest.mark.parametrize("failure", [None, errno.ENOTSUP, errno.EIO])
def test_macos_settles_for_fsync_only_on_a_drive_without_a_full_sync(failure, monkeypatch) -> None:
    monkeypatch.setattr(platform, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(
        fcntl, "fcntl", full := Mock(side_effect=failure and OSError(failure, "no"))
    )
    monkeypatch.setattr(os, "fsync", plain := Mock())
    with pytest.raises(OSError, match="no") if failure == errno.EIO else nullcontext():
        platform.sync_data(-1)
    full.assert_called_once_with(-1, 51)
    assert plain.called == (failure == errno.ENOTSUP)

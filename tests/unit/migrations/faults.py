"""Interrupts the migration of a store at every step. A program, because it forks and mounts.

    python -m tests.unit.migrations.faults FAULT SUBJECT LOCATION

After each fault the store must be whole in one version, and the next start must finish the work.
It prints the versions that the faults left behind, counted from the first.
"""

import gc
import itertools
import logging
import os
import shutil
import signal
import subprocess
import sys
import traceback
from functools import partial
from pathlib import Path
from unittest.mock import patch

from tests.support.mirror.story import execute, story
from tests.unit.migrations import next_versions
from tests.unit.migrations.next_versions import NOTE, NOTES, STEPS, SUBJECTS, Folder, Subject
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.server.storage.disk.failure import StorageFailure
from twinledger.system.files.migration import Format

PAGE = 4096
EFFECTS = {"execute", "commit", "exec_driver_sql", "fsync", "mkdir", "rmdir", "unlink", "link"}
EFFECTS |= {"replace", "rename", "write", "sendfile", "__exit__"}
"""The calls around which a kill leaves different things on the disk."""


def forked(function):
    """Calls a function in a fork. After LevelDB has started its thread, a process cannot fork."""
    reading, writing = os.pipe()
    if (child := os.fork()) == 0:
        try:
            with os.fdopen(writing, "wb") as pipe:
                pipe.write(repr(function()).encode())
        except BaseException:  # noqa: BLE001 - it must not return to the parent's loop
            traceback.print_exc()
            os._exit(1)
        os._exit(0)
    os.close(writing)
    with os.fdopen(reading) as pipe:
        result = pipe.read()
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    assert code in (0, -signal.SIGKILL)
    return None if code else result


class Trial:
    """A store that can be set back to what the earlier release left."""

    def __init__(self, subject: Subject) -> None:
        self.subject = subject
        self.first = subject.format.version
        forked(subject.create)
        self.data = forked(subject.start)
        self._on_server = "://" in subject.location
        self._saved = subject.path.parent.with_name("saved")
        if not self._on_server:
            shutil.copytree(subject.path.parent, self._saved)

    def reset(self) -> None:
        if self._on_server:
            execute(self.subject.location, f"UPDATE notes SET note = '{NOTE}'")
            execute(self.subject.location, f"UPDATE mirror SET schema_version = {self.first}")
        else:
            shutil.rmtree(self.subject.path.parent)
            shutil.copytree(self._saved, self.subject.path.parent)

    def recover(self) -> int:
        """Checks the store after a fault, and returns the number of migrations that it had."""
        subject = self.subject
        # A committed draft may still wait in the folder. Only the earlier release cannot know that.
        done = (
            subject.version() if isinstance(subject, Folder) else subject.state()[0]
        ) - self.first
        if done == 0 or not isinstance(subject, Folder):
            assert subject.state() == (self.first + done, [NOTE + "+" * done] * NOTES)
        data = None
        while data is None:
            with suppress_codes(Code.DATABASE_IN_USE):  # until the server has noticed the kill
                data = subject.start()
        assert repr(data) == self.data
        assert subject.state() == (self.first + STEPS, [NOTE + "+" * STEPS] * NOTES)
        assert not [*subject.path.glob("*.new")]
        return done


def _start_and_die(subject: Subject, step: int) -> None:
    """Kills this process after so many calls of the migration that store something."""
    steps, migrate = itertools.count(), Format.migrate

    def count(frame, event, function):
        if event not in ("return", "c_return"):
            return
        name = function.__name__ if event == "c_return" else frame.f_code.co_name
        if name not in EFFECTS:
            return
        if event == "c_return":
            owner = getattr(function, "__self__", None)
            stores = type(owner).__module__ == "sqlite3" or owner is sys.modules["posix"]
        else:
            stores = name in ("exec_driver_sql", "commit") or next_versions.__file__ == (
                frame.f_back and frame.f_back.f_code.co_filename
            )
        if stores and next(steps) == step:
            os.kill(os.getpid(), signal.SIGKILL)

    def watched(*arguments):
        sys.setprofile(count)
        migrate(*arguments)
        sys.setprofile(None)

    with patch.object(Format, "migrate", watched):
        subject.start()


def _killed(trial: Trial):
    """Yields each step, while the store is as a kill at that step has left it."""
    for step in itertools.count():
        trial.reset()
        if forked(partial(_start_and_die, trial.subject, step)) is not None:
            return
        yield step


def kills(trial: Trial):
    if not isinstance(trial.subject, Folder):
        return [trial.recover() for _ in _killed(trial)]
    # This process must not open LevelDB while it still forks, so the folders wait until the end.
    path = trial.subject.path
    left = [path.rename(path.parent.with_name(f"killed-{step}")) for step in _killed(trial)]
    versions = []
    for folder in left:
        shutil.rmtree(path)
        folder.rename(path)
        versions.append(trial.recover())
    return versions


def full_disks(trial: Trial):
    disk = trial.subject.path.parent.parent
    for pages in itertools.count():
        trial.reset()
        with (disk / "filler").open("wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, shutil.disk_usage(disk).free - pages * PAGE)
        try:
            trial.subject.start()
        except (LedgerError, StorageFailure) as error:
            code = str(error.code)
        else:
            return
        (disk / "filler").unlink()
        assert code in ("DISK_FULL", "DATABASE_FULL", "DATABASE_UNAVAILABLE", "OUTBOX_UNWRITABLE")
        yield trial.recover()


def main(fault: str, name: str, location: str) -> None:
    logging.disable()
    subject = SUBJECTS[name](location)
    if fault == "full_disks":  # in a mount namespace of its own, which ends with this process
        disk = str(Path(location).parent.parent)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", disk], check=True)
    if "://" not in location:
        subject.path.parent.mkdir()
    story()  # once, for all forks
    gc.freeze()  # a collection in a fork would copy all memory
    trial = Trial(subject)
    with subject.next_release():
        print(*{"kills": kills, "full_disks": full_disks}[fault](trial))


if __name__ == "__main__":
    main(*sys.argv[1:])

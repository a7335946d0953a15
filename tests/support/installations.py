"""Installations of twinledger in fresh virtual environments, which use nothing of the checkout."""

import fcntl
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest


def without_settings() -> dict[str, str]:
    """Returns the environment of a user: nothing of the checkout may be used by accident."""
    ours = ("PYTHONPATH", "TWINLEDGER_COMPILE", "TWINLEDGER_INTERPRETED")
    return {key: value for key, value in os.environ.items() if key not in ours}


@dataclass(frozen=True)
class Installation:
    """A virtual environment, whose programs run in their own folder."""

    programs: Path

    def run(self, *command: str) -> subprocess.CompletedProcess[str]:
        program, *arguments = command
        return subprocess.run(
            [self.programs / program, *arguments],
            cwd=self.programs,
            env=without_settings(),
            capture_output=True,
            text=True,
            check=False,
        )

    def twinledger(self, *arguments: str) -> str:
        """Returns the output of a command that must succeed."""
        done = self.run("twinledger", *arguments)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def packages(self) -> set[str]:
        names = "from importlib.metadata import *; print(*(each.name for each in distributions()))"
        return set(self.run("python", "-c", names).stdout.lower().split())

    @contextmanager
    def devnet(self, folder: Path) -> Iterator[str]:
        """Runs three nodes, and yields the value for `--devnet`."""
        try:
            self.twinledger("devnet", "up", "--nodes", "3", "--dir", str(folder), "--detach")
            yield str(folder)
        finally:
            self.twinledger("devnet", "down", "--dir", str(folder))


def made_once(factory: pytest.TempPathFactory, name: str, make: Callable[[Path], None]) -> Path:
    """Returns a folder that the first worker creates while the others wait."""
    ours = factory.getbasetemp()
    base = ours.parent if "PYTEST_XDIST_WORKER" in os.environ else ours
    folder, done = base / name, base / f"{name}.made"
    with (base / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not done.exists():
            make(folder)
            done.touch()
    return folder

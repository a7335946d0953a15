"""The two sides of a comparison: the working tree, and a commit from git.

Both are measured by the working tree's benchmarks. For a commit these run in a process that finds
the commit's packages first, and its nodes inherit that. So the nodes and the SDK are the commit's,
and ``worker`` may import only what every commit since release 1.0.0 has.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import IO, Any, Final, Self, cast

import click

from scripts.benchmark.machine import cache_folder, cores_are_compiled
from scripts.benchmark.targets.turns import kill_stopped

TREE: Final = "working tree"
_REPOSITORY: Final = Path(__file__).resolve().parents[3]
_ROOTS: Final = ("node", "consensus", "proto")


class WorkerFailed(click.ClickException):
    """A worker exited with an error, which it has printed."""


@dataclass(frozen=True, slots=True)
class Side:
    """One version of the program.

    Attributes:
        name: Its name in tables.
        folder: The folder of a commit's sources and ledgers; None for the working tree.
    """

    name: str = TREE
    folder: Path | None = None

    @classmethod
    def of_commit(cls, commit: str) -> Self:
        """Takes a commit into the cache folder and compiles it, unless that was done.

        Raises:
            ClickException: git does not know it, or it cannot run in the working tree's form.
        """
        full_name = _git(
            "rev-parse", "--verify", "--quiet", "--end-of-options", f"{commit}^{{commit}}"
        )
        if not full_name:
            raise click.ClickException(f"git knows no commit {commit} in {_REPOSITORY}")
        side = cls(commit, _extracted(full_name.decode().strip()))
        if cores_are_compiled():
            with side.started("twinledger.compiled") as compiler:
                compiler.wait()  # if it fails, it says why, and the forms differ
        ours, theirs = cls().ask("form"), side.ask("form")
        if (ours == "compiled") != (theirs == "compiled"):
            raise click.ClickException(f"the {TREE} runs {ours}, but {commit} runs {theirs}")
        return side

    def environment(self) -> dict[str, str]:
        """Returns the variables with which Python finds this side's packages."""
        environment = dict(os.environ)
        if self.folder:
            environment["PYTHONPATH"] = os.pathsep.join(str(self.folder / root) for root in _ROOTS)
            environment["XDG_CACHE_HOME"] = str(self.folder)
        return environment

    @contextmanager
    def started(self, module: str, *arguments: str) -> Iterator["subprocess.Popen[bytes]"]:
        """Runs a module with this side's packages; at the end, asks it to stop and waits."""
        with subprocess.Popen(  # noqa: S603 - this Python, with our own arguments
            [sys.executable, "-m", module, *arguments],
            cwd=_REPOSITORY,
            env=self.environment(),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            start_new_session=True,  # a second signal, from Ctrl-C, would interrupt its cleaning
        ) as process:
            try:
                yield process
            finally:
                process.terminate()
                cast("IO[bytes]", process.stdin).close()  # it may be waiting for its turn
                process.wait()

    @contextmanager
    def working(self, *arguments: object) -> Iterator["subprocess.Popen[bytes]"]:
        """Runs a command of ``worker``."""
        folder = [f"--sources={self.folder}"] if self.folder else []
        with self.started(f"{__package__}.worker", *folder, *map(str, arguments)) as process:
            yield process

    def answer_of(self, process: "subprocess.Popen[bytes]") -> Any:
        """Waits for a worker, and returns its answer or raises WorkerFailed."""
        output = cast("IO[bytes]", process.stdout).read()
        if process.wait():
            raise WorkerFailed(f"the benchmark failed with {self.name}; see above")
        return json.loads(output)

    def turns(self, count: int, *arguments: object) -> Generator[Any]:
        """Runs a command of ``worker``, and yields the answer of each of its turns.

        Raises:
            WorkerFailed: it exited with an error.
        """
        stopped = list[int]()
        try:
            with self.working(*arguments) as process:
                answers = cast("IO[bytes]", process.stdout)
                for answer in islice(answers, count - 1):
                    figures, stopped = json.loads(answer)
                    yield figures
                    with suppress(BrokenPipeError):  # its exit code tells
                        os.write(cast("IO[bytes]", process.stdin).fileno(), b"\n")
                yield self.answer_of(process)
        finally:
            if stopped and process.returncode < 0:  # it was killed, and could not end its nodes
                kill_stopped(stopped)

    def ask(self, *arguments: object) -> Any:
        """Runs a command of ``worker``, and returns its answer or raises WorkerFailed."""
        with self.working(*arguments) as process:
            return self.answer_of(process)


def _extracted(commit: str) -> Path:
    folder = cache_folder().resolve() / "commits" / commit
    if not folder.exists():
        archive = _git("archive", commit, *_ROOTS)
        if not archive:
            raise click.ClickException(f"{commit} lacks one of the folders {', '.join(_ROOTS)}")
        folder.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=folder.parent, prefix="extracting-") as partial:
            sources = Path(partial) / "sources"
            sources.mkdir()
            subprocess.run(["tar", "-x"], input=archive, cwd=sources, check=True)  # noqa: S607
            sources.rename(folder)
    return folder


def _git(*arguments: str) -> bytes:
    """Returns git's output; nothing if it fails."""
    command = ["git", *arguments]
    done = subprocess.run(command, cwd=_REPOSITORY, stdout=subprocess.PIPE, check=False)  # noqa: S603
    return b"" if done.returncode else done.stdout

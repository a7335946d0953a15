"""Runs the real code of a release, unpacked from git history, or that of this checkout."""

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.cli.user import WITHIN_S

ROOT: Final = Path(__file__).parents[3]
RELEASES: Final = {"1.0.0": "2134acd5", "1.1.0": "1c6fd19f", "1.2.0": "a7ce5837"}
"""Each release's commit."""
OF_1_0_0: Final = pytest.mark.parametrize("release", ["1.0.0"], indirect=True)
"""Marks a test that needs a release without protocol 2."""
OF_1_2_0: Final = pytest.mark.parametrize("release", ["1.2.0"], indirect=True)
"""Marks a test in which a release runs together with this code. No earlier one can."""
SOURCES: Final = ("node", "consensus", "proto")
_EARLIER_CLOCK: Final = """import sys, time
real_ns = time.time_ns
time.time_ns = lambda: real_ns() - {seconds} * 10**9
def seconds():
    caller = sys._getframe(1).f_globals["__name__"]
    return (time.time_ns() if caller.endswith(".light_client") else real_ns()) / 1e9
time.time = seconds
"""
"""Sets the ledger's clocks back, but not the one by which gRPC computes deadlines."""


def unpack(release: str, folder: Path) -> Path:
    """Puts a release's sources into a folder, or skips the test if this clone lacks them."""
    commit = RELEASES[release]
    git = ["git", "-C", str(ROOT)]
    try:
        subprocess.run([*git, "cat-file", "-e", commit], capture_output=True, check=True)
    except FileNotFoundError, subprocess.CalledProcessError:
        pytest.skip(f"release {release} is not in this clone's history: git fetch --unshallow")
    archive = subprocess.run([*git, "archive", commit, *SOURCES], capture_output=True, check=True)
    subprocess.run(["tar", "-x", "-C", str(folder)], input=archive.stdout, check=True)
    return folder


class Program:
    """`user_program.py` on one release. What it starts, nodes included, is of that release too."""

    def __init__(self, process: subprocess.Popen[str], folder: Path, variables: dict[str, str]):
        self._process = process
        self._folder = folder
        self._variables = variables

    def call(self, name: str, *arguments: object) -> Any:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        print(json.dumps([name, *arguments]), file=self._process.stdin, flush=True)
        answer = self._process.stdout.readline()
        assert answer, f"{name}{arguments} failed; see standard error"
        return json.loads(answer)

    def run(self, lines: str, text: str | None = None) -> str:
        """Runs commands, and returns the last one's output. One that must fail begins with "!"."""
        output = ""
        for line in map(str.strip, lines.strip().splitlines()):
            code, output, errors = self.call("command", line.removeprefix("!"), text)
            assert code == int(line.startswith("!")), f"{line}: {output} {errors}"
        return str(output)

    def ask(self, line: str) -> Any:
        """Returns a command's exit code, and the documents that it prints with --json."""
        code, output, errors = self.call("command", f"{line} --json")
        text, documents = (output or errors).strip(), []
        while text:
            document, end = json.JSONDecoder().raw_decode(text)
            documents.append(document)
            text = text[end:].strip()
        return code, documents

    def execute(self, source: str) -> None:
        """Runs Python that uses what only this release has."""
        command = [sys.executable, "-P", "-c", source]
        subprocess.run(command, cwd=self._folder, env=self._variables, check=True, timeout=WITHIN_S)

    def popen(self, command: list[str], **options: Any) -> subprocess.Popen[Any]:
        """Starts a process in the folder. Whatever `env` says, its Python runs this release."""
        variables = {name: text for name, text in self._variables.items() if "PYTEST" not in name}
        return subprocess.Popen(command, **options | {"cwd": self._folder, "env": variables})

    @contextmanager
    def mirror(self, options: str) -> Iterator[str]:
        """Runs a mirror, and yields its address."""
        words = ["mirror", "run", "--listen", "127.0.0.1:0", *shlex.split(options)]
        with subprocess.Popen(
            [sys.executable, "-m", "twinledger.cli", *words],
            cwd=self._folder,
            env=self._variables,
            stdout=subprocess.PIPE,
            text=True,
        ) as process:
            try:
                assert process.stdout is not None
                announced = re.search(r"serves at (\S+)", process.stdout.readline())
                assert announced, "the mirror did not start; see standard error"
                yield announced[1].rstrip("/")
            finally:
                process.terminate()
                process.wait(WITHIN_S)


@contextmanager
def program(
    sources: Path, folder: Path, *, seconds_ago: int = 0, passphrase: str = "correct horse"
) -> Iterator[Program]:
    """Yields the program of a release, at work in a folder whose devnet is `D`."""
    paths = [sources / each for each in SOURCES]
    if seconds_ago:
        paths.append(folder / "clock")
        paths[-1].mkdir(exist_ok=True)
        (paths[-1] / "sitecustomize.py").write_text(_EARLIER_CLOCK.format(seconds=seconds_ago))
    variables = os.environ | {
        "PYTHONPATH": os.pathsep.join(map(str, paths)),
        "TWINLEDGER_DEVNET": "D",
        "TWINLEDGER_PASSPHRASE": passphrase,
        "GRPC_VERBOSITY": "NONE",
    }
    with subprocess.Popen(
        [sys.executable, "-P", str(Path(__file__).with_name("user_program.py"))],
        cwd=folder,
        env=variables,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as process:
        try:
            running = Program(process, folder, variables)
            assert Path(running.call("source")).is_relative_to(sources)
            yield running
        finally:
            process.kill()

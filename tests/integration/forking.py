"""Starts the nodes of tests as forks of one process that has imported the program.

Importing is most of what a node costs in a short test, and the suite starts hundreds of them. A
fork runs the same `main` with the same arguments, as a process and a session of its own. Nodes that
a test or a real command starts by other means begin in a new interpreter, as all do with --soak.
"""

import ctypes
import gc
import json
import os
import signal
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Final

from twinledger.cli.__main__ import main, prepare
from twinledger.devnet.process import PROGRAM, child_environment, log_tail, start_detached

_IMPORTED: Final = (
    "twinledger.cli.nodes.group",
    "twinledger.cli.nodes.run",
    "twinledger.node.main",
)
_READ_AT_IMPORT: Final = ("PYTHON", "GRPC_", "LD_", "LC_", "LANG", "TZ", "TWINLEDGER_INTERPRETED")
"""The beginnings of the variables that would come too late for a fork."""
_SEARCHED_BYTES: Final = 64 << 10
_SHOWN: Final = 2_500
_ROOM: Final = " " * 16_384
"""An argument that a fork overwrites with its own."""


class Forker:
    """The process that forks. It is started for the first node, and ends with its input."""

    def __init__(self, failures: Path) -> None:
        """To `failures` it adds the exit code and the end of the log of each node that fails."""
        self._failures = failures
        self._variables: dict[str, str] = {}
        self._process: subprocess.Popen[str] | None = None
        self._lock = threading.Lock()

    def start_detached(self, arguments: Sequence[str], log: Path, cwd: Path | None = None) -> int:
        """Does what the devnet's function of this name does, by a fork for an ordinary node."""
        if cwd or tuple(arguments[: len(PROGRAM)]) != PROGRAM:
            return start_detached(arguments, log, cwd)
        log.touch()
        environment = child_environment()
        with self._lock:
            process = self._process_for(environment)
            assert process.stdin is not None
            assert process.stdout is not None
            request = [list(arguments), str(log), str(Path.cwd()), environment]
            print(json.dumps(request), file=process.stdin, flush=True)
            return int(process.stdout.readline())

    def close(self) -> None:
        """Ends the process. Its forks go on."""
        process, self._process = self._process, None
        if process is not None:
            with process:  # closes its input and waits
                pass

    def _process_for(self, environment: dict[str, str]) -> subprocess.Popen[str]:
        variables = {n: text for n, text in environment.items() if n.startswith(_READ_AT_IMPORT)}
        if self._process is None or variables != self._variables:
            self.close()
            self._variables = variables
            self._process = subprocess.Popen(
                [sys.executable, "-m", __name__, self._failures, _ROOM],
                cwd=Path(__file__).parents[2],
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                start_new_session=True,
            )
        return self._process


def _serve() -> None:
    prepare()
    for module in _IMPORTED:
        import_module(module)
    gc.freeze()
    assert len(list(Path("/proc/self/task").iterdir())) == 1, "a fork would lose the other threads"
    logs = dict[int, Path]()
    signal.signal(signal.SIGCHLD, lambda *_: _reap(logs, Path(sys.argv[1])))
    for line in sys.stdin:
        arguments, log, folder, environment = json.loads(line)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])  # until its log is noted
        pid = os.fork()
        logs[pid] = Path(folder, log)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
        if pid == 0:
            _become(arguments, log, folder, environment)
            main()
            return


def _reap(logs: Mapping[int, Path], failures: Path) -> None:
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            log, code = logs[ended[0]], os.waitstatus_to_exitcode(ended[1])
            if code:
                with failures.open("a") as file:
                    print(f"Exit code {code}: {log}\n{_last_words(log)}", file=file)


def _last_words(log: Path) -> str:
    """Returns the beginning of a crash report, which has the guilty thread, or the log's end."""
    text = log_tail(log, _SEARCHED_BYTES)
    _, fatal, report = text.rpartition("Fatal Python error")
    current = report[max(0, report.find("Current thread")) :]
    return f"{fatal}{report[:40]}\n{current[:_SHOWN]}" if fatal else text[-_SHOWN:]


def _become(arguments: list[str], log: str, folder: str, environment: dict[str, str]) -> None:
    """Makes this fork what `start_detached` would have started, and answers with its id."""
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        os.chdir(folder)
        os.environ.clear()
        os.environ.update(environment)
        sys.argv[1:] = arguments[2:]
        _show_arguments([sys.executable, *arguments])
    finally:
        os.write(1, b"%d\n" % os.getpid())  # else the test would wait for ever
    with Path(os.devnull).open("rb") as nothing, Path(log).open("ab") as output:
        for number, file in enumerate((nothing, output, output)):
            os.dup2(file.fileno(), number)


def _show_arguments(words: list[str]) -> None:
    """Overwrites the arguments that /proc shows, by which a devnet recognises its nodes."""
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[45:47])
    text = b"\0".join(map(os.fsencode, words))
    assert len(text) < end - start
    ctypes.memmove(start, text.ljust(end - start, b"\0"), end - start)


if __name__ == "__main__":
    _serve()

"""Starts the nodes and mirrors of tests as forks of a process that has imported the program.

Importing is most of what they cost in a short test, and the suite starts hundreds of them. A fork
runs the same `main` or script with the same arguments, as a process and a session of its own. Those
that a test or a real command starts by other means begin in a new interpreter, as all do with
--soak.
"""

import ctypes
import gc
import json
import os
import runpy
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import IO, Final, Self

from twinledger.cli.__main__ import main, prepare
from twinledger.core.ledger.deferred import import_deferred
from twinledger.devnet.process import PROGRAM, child_environment, log_tail, start_detached

_HERE: Final = Path(__file__).parent
_IMPORTED: Final = {
    "node": ("cli.nodes.group", "cli.nodes.run", "server.main"),
    "mirror": ("cli.mirror.run", "portal.running"),
}
"""The modules of each command."""
_READ_AT_IMPORT: Final = ("PYTHON", "GRPC_", "LD_", "LC_", "LANG", "TZ", "TWINLEDGER_INTERPRETED")
"""The beginnings of the variables that would come too late for a fork."""
_SEARCHED_BYTES: Final = 64 << 10
_SHOWN: Final = 2_500
_POLL_S: Final = 0.02
_ROOM: Final = " " * 16_384
"""An argument that a fork overwrites with its own."""


class Fork:
    """Has those parts of `Popen` that `MirrorRun` uses, for a child of the forker."""

    def __init__(self, pid: int, exit_file: Path, stdout: IO[str]) -> None:
        self.pid, self.stdout = pid, stdout
        self._exit_file = exit_file

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.stdout.close()
        self.wait()

    def poll(self) -> int | None:
        text = self._exit_file.read_text() if self._exit_file.exists() else ""
        return int(text) if text else None

    def wait(self, timeout: float = float("inf")) -> int:
        deadline = time.monotonic() + timeout
        while (code := self.poll()) is None:
            if time.monotonic() > deadline:
                raise subprocess.TimeoutExpired(f"process {self.pid}", timeout)
            time.sleep(_POLL_S)
        return code

    def send_signal(self, number: int) -> None:
        if self.poll() is None:
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class Forker:
    """The processes that fork: one for each command, from its first use until their input ends."""

    def __init__(self, failures: Path) -> None:
        """To `failures` it adds the exit code and the end of the log of each fork that fails."""
        self._failures = failures
        self._processes: dict[object, subprocess.Popen[str]] = {}
        self._lock = threading.Lock()

    def start_detached(self, arguments: Sequence[str], log: Path, cwd: Path | None = None) -> int:
        """Does what the devnet's function of this name does, by a fork where that is the same.

        Scripts in this folder are nodes that import the program first and then change it.
        """
        is_script = Path(arguments[0]).is_relative_to(_HERE)
        if not is_script and tuple(arguments[:2]) != PROGRAM[:2]:
            return start_detached(arguments, log, cwd)
        log.touch()
        name = str(log.absolute())
        command = "node" if is_script else arguments[2]
        return self._fork(command, arguments, name, name, cwd or Path.cwd(), child_environment())

    def popen(
        self,
        command: Sequence[str],
        *,
        env: Mapping[str, str],
        stdout: int,
        stderr: IO[str],
        text: bool,
    ) -> Fork:
        """Does what `Popen` does for `python -m twinledger.cli` with a pipe of text and a log."""
        assert (*command[:3], stdout, text) == (sys.executable, *PROGRAM[:2], subprocess.PIPE, True)
        env = {**env, "PYTHONPATH": child_environment()["PYTHONPATH"]}  # as a devnet's mirror has
        reading, writing = os.pipe()
        with os.fdopen(writing, "wb"):
            output, log = f"/proc/{os.getpid()}/fd/{writing}", str(Path(stderr.name).absolute())
            pid = self._fork(command[3], command[1:], output, log, Path.cwd(), env)
        return Fork(pid, _exit_file(self._failures, pid), os.fdopen(reading))

    def close(self) -> None:
        """Ends the processes. Their forks go on."""
        while self._processes:
            with self._processes.popitem()[1]:  # closes its input and waits
                pass

    def _fork(
        self,
        command: str,
        arguments: Sequence[str],
        output: str,
        log: str,
        folder: Path,
        environment: Mapping[str, str],
    ) -> int:
        request = [list(arguments), output, log, str(folder), dict(environment)]
        with self._lock:
            process = self._process_for(command, environment)
            assert process.stdin is not None
            assert process.stdout is not None
            print(json.dumps(request), file=process.stdin, flush=True)
            return int(process.stdout.readline())

    def _process_for(self, command: str, environment: Mapping[str, str]) -> subprocess.Popen[str]:
        key = command, frozenset(v for v in environment.items() if v[0].startswith(_READ_AT_IMPORT))
        if key not in self._processes:
            # NiceGUI behaves differently if it sees pytest's variable.
            variables = {name: text for name, text in environment.items() if "PYTEST" not in name}
            self._processes[key] = subprocess.Popen(
                [sys.executable, "-m", __name__, self._failures, command, _ROOM],
                cwd=_HERE.parents[1],
                env=variables | {"OPENBLAS_NUM_THREADS": "1"},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                start_new_session=True,
            )
        return self._processes[key]


def _exit_file(failures: Path, pid: int) -> Path:
    return failures.with_name(f"{pid}.exit")


def _serve(failures: Path, command: str) -> None:
    prepare()
    for module in _IMPORTED[command]:
        import_module(f"twinledger.{module}")
    import_deferred()
    gc.freeze()
    assert len(list(Path("/proc/self/task").iterdir())) == 1, "a fork would lose the other threads"
    logs = dict[int, Path]()
    signal.signal(signal.SIGCHLD, lambda *_: _reap(logs, failures))
    for line in sys.stdin:
        arguments, output, log, folder, environment = json.loads(line)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])  # until its log is noted
        pid = os.fork()
        logs[pid] = Path(log)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
        if pid == 0:
            _exit_file(failures, os.getpid()).unlink(missing_ok=True)  # of an earlier process
            _become(arguments, (output, log), folder, environment)
            _run(arguments)
            return


def _run(arguments: list[str]) -> None:
    if arguments[0] == "-m":
        sys.argv[1:] = arguments[2:]
        main()
    else:
        sys.argv[:] = arguments
        runpy.run_path(arguments[0], run_name="__main__")


def _reap(logs: Mapping[int, Path], failures: Path) -> None:
    with suppress(ChildProcessError):
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            log, code = logs[ended[0]], os.waitstatus_to_exitcode(ended[1])
            if code:
                with failures.open("a") as file:
                    print(f"Exit code {code}: {log}\n{_last_words(log)}", file=file)
            _exit_file(failures, ended[0]).write_text(str(code))


def _last_words(log: Path) -> str:
    """Returns the beginning of a crash report, which has the guilty thread, or the log's end."""
    text = log_tail(log, _SEARCHED_BYTES)
    _, fatal, report = text.rpartition("Fatal Python error")
    current = report[max(0, report.find("Current thread")) :]
    return f"{fatal}{report[:40]}\n{current[:_SHOWN]}" if fatal else text[-_SHOWN:]


def _become(
    arguments: list[str], outputs: tuple[str, str], folder: str, environment: dict[str, str]
) -> None:
    """Makes this fork what `start_detached` would have started, and answers with its id."""
    answer = os.dup(1)
    try:
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        os.setsid()
        os.chdir(folder)
        os.environ.clear()
        os.environ.update(environment)
        _show_arguments([sys.executable, *arguments])
        for number, name in enumerate((os.devnull, *outputs)):
            with Path(name).open("ab" if number else "rb") as file:
                os.dup2(file.fileno(), number)
    finally:
        os.write(answer, b"%d\n" % os.getpid())  # else the test would wait for ever
        os.close(answer)


def _show_arguments(words: list[str]) -> None:
    """Overwrites the arguments that /proc shows, by which a devnet recognises its nodes."""
    start, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[45:47])
    text = b"\0".join(map(os.fsencode, words))
    assert len(text) < end - start
    ctypes.memmove(start, text.ljust(end - start, b"\0"), end - start)


if __name__ == "__main__":
    _serve(Path(sys.argv[1]), sys.argv[2])

"""Starts, finds and ends one node's process.

A process id alone proves nothing: after a crash or a reboot it may belong to another process. So
node.pid also records the start time, and a process counts as this node only if it started at that
time and has this node's settings file among its arguments.

node.pid cannot say that a node is down: it may have been started by hand, or its folder moved. So
without a match there, all processes are searched for a `node run` that works in the folder.
"""

import itertools
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform
from twinledger.system.files.settings import all_setting_variables

PROGRAM: Final = ("-m", "twinledger.cli", "node", "run")
_POLL_SECONDS: Final = 0.02
_KILLED_SECONDS: Final = 10.0
_DELETED: Final = " (deleted)"
_CONFIG: Final = "node.toml"
_LOG_TAIL_BYTES: Final = 2_000
_TICKS_PER_SECOND: Final = os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class Process:
    """A process, known by its id together with its start time.

    Attributes:
        pid: Its id.
        started: Its start in clock ticks since boot, as node.pid of every release records it.
            Unlike a time of day, this stays the same when the clock is set. macOS records the
            time of day instead, and never changes it.
    """

    pid: int
    started: str

    @classmethod
    def of(cls, pid: int) -> "Process":
        """Returns the process that has this id now; if there is none, one that has exited."""
        return cls(pid, _start_of(pid) or "")

    @property
    def runs(self) -> bool:
        """Whether it has not exited."""
        return _start_of(self.pid) == self.started

    def send(self, number: signal.Signals) -> None:
        """Sends it a signal, if it runs."""
        if self.runs:
            # The process may exit between the check and the signal.
            with suppress(ProcessLookupError):
                os.kill(self.pid, number)

    def end(self, deadline: float) -> bool:
        """Waits for its exit until `deadline` (monotonic); returns whether it had to be killed."""
        if self._await_end(deadline):
            return False
        self.send(signal.SIGKILL)
        self._await_end(time.monotonic() + _KILLED_SECONDS)
        return True

    def _await_end(self, deadline: float) -> bool:
        while self.runs:
            if time.monotonic() >= deadline:
                return False
            time.sleep(_POLL_SECONDS)
        return True


@dataclass(frozen=True, slots=True)
class NodeRun:
    """A `node run` on this machine, whoever started it.

    Attributes:
        process: Its process.
        folder: The folder of its settings, as it is called now.
        data_dir: Its data folder, as it is called now.
        deleted: Whether its data was deleted while it ran.
    """

    process: Process
    folder: Path
    data_dir: Path
    deleted: bool


def running_nodes() -> list[NodeRun]:
    """Returns every `node run` that this user may inspect."""
    runs = []
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):  # it has exited meanwhile, or is another user's
            if run := _node_run(process):
                runs.append(run)
    return runs


def running_commands(program: Sequence[str]) -> list[tuple[Process, Path]]:
    """Returns the Pythons whose arguments begin with these, each with its working folder."""
    runs = []
    for process in psutil.process_iter():
        with suppress(psutil.Error, OSError):  # it has exited meanwhile, or is another user's
            matches = _arguments(process)[1 : 1 + len(program)] == [*program]
            if matches and (started := _start_of(process.pid)):
                runs.append((Process(process.pid, started), _working_folder(process)))
    return runs


def _working_folder(process: psutil.Process) -> Path:
    if not (folder := process.cwd()):  # it is exiting; Path("") would be our own folder
        raise psutil.NoSuchProcess(process.pid)
    return Path(folder)


def _node_run(process: psutil.Process) -> NodeRun | None:
    pid = process.pid
    config = _config_of(_arguments(process))
    if config is None or (started := _start_of(pid)) is None:
        return None
    settings = Path(_working_folder(process), config).resolve()
    folder = settings.parent
    lock = _lock_of(process)
    if lock is None:  # it is still starting, or the lock is deleted, which only /proc would show
        deleted = not platform.has_proc() and not settings.exists()
        return NodeRun(Process(pid, started), folder, folder / "data", deleted)
    # The arguments keep the old name of a folder that was moved; an open file has the new one.
    if lock.parent.name == "data" and (lock.parent.parent / _CONFIG).exists():
        folder = lock.parent.parent
    return NodeRun(Process(pid, started), folder, lock.parent, lock.name.endswith(_DELETED))


def _config_of(arguments: list[str]) -> str | None:
    """Returns the settings file of `twinledger node run`; None for any other command."""
    if ("node", "run") not in itertools.pairwise(arguments):
        return None
    *before, program = arguments[: arguments.index("node")] or [""]
    # Only the interpreter is the node, not a wrapper such as `timeout` that has the same arguments.
    # On macOS it is called Python.
    in_python = any(Path(word).name.lower().startswith("python") for word in before[:1])
    if not in_python or Path(program).name not in ("twinledger", "twinledger.cli"):
        return None
    for word, following in itertools.pairwise([*arguments, ""]):
        if word.partition("=")[0] == "--config":
            return word.partition("=")[2] or following
    return None


def _lock_of(process: psutil.Process) -> Path | None:
    """Returns the lock of its data folder, which a node opens before the other files there."""
    if not platform.has_proc():
        files = (
            Path(open_file.path)
            for open_file in sorted(process.open_files(), key=lambda file: file.fd)
        )
        return next((file for file in files if file.name == "lock"), None)
    # psutil's open_files omits a deleted file, or takes a new one of that name for it.
    for link in sorted(Path(f"/proc/{process.pid}/fd").iterdir(), key=lambda path: int(path.name)):
        with suppress(FileNotFoundError):  # closed meanwhile
            if (file := link.readlink()).name.removesuffix(_DELETED) == "lock":
                return file
    return None


def _arguments(process: psutil.Process) -> list[str]:
    """Returns a process's command line, which is empty while it starts or exits."""
    try:
        return [word for word in process.cmdline() if word]
    except psutil.ZombieProcess:
        return []
    except psutil.Error, SystemError:
        # macOS refuses the question at those moments, and psutil may turn that into a SystemError.
        if platform.is_linux():
            raise
        return []


@dataclass(frozen=True, slots=True)
class NodeProcess:
    """The process of the node in `folder`, which may or may not be running."""

    folder: Path

    @property
    def config(self) -> Path:
        """The node's settings."""
        return self.folder / _CONFIG

    @property
    def log(self) -> Path:
        """The node's log file, over all its runs."""
        return self.folder / "node.log"

    @property
    def _pid_file(self) -> Path:
        return self.folder / "node.pid"

    @property
    def pid(self) -> int | None:
        """Its process id; None when it is not running."""
        return process.pid if (process := self.find()) else None

    def find(self) -> Process | None:
        """Returns its process; None when it is not running."""
        if recorded := self._read_pid_file():
            return recorded
        folder = self.folder.resolve()
        runs = (node for node in running_nodes() if node.folder == folder and not node.deleted)
        return next((run.process for run in runs), None)

    def _read_pid_file(self) -> Process | None:
        try:
            content = json.loads(self._pid_file.read_text(encoding="utf-8"))
            process = Process(int(content["pid"]), str(content["started"]))
        except FileNotFoundError:
            return None
        except (ValueError, KeyError, TypeError) as error:
            detail = f"{self._pid_file} is damaged; make sure that no node runs, then delete it"
            raise LedgerError(Code.CONFIG_INVALID, detail) from error
        return process if process.runs and self._is_ours(process.pid) else None

    def start(self, program: Sequence[str] = PROGRAM) -> int:
        """Starts the node in its own session and returns its process id at once.

        `program` is Python's arguments before `--config`. Passing another program lets two versions
        run side by side.

        Raises:
            LedgerError: DATA_IN_USE if the node is already running.
        """
        running = self.pid
        if running is not None:
            raise LedgerError(Code.DATA_IN_USE, f"{self.folder.name} runs as process {running}")
        pid = start_detached([*program, "--config", str(self.config)], self.log)
        content = {"pid": pid, "started": _start_of(pid)}
        self._pid_file.write_text(json.dumps(content) + "\n", encoding="utf-8")
        return pid

    def kill(self) -> int:
        """Ends the node with SIGKILL, as a crash would, and waits until it is gone.

        Raises:
            LedgerError: NO_SUCH_NODE when it is not running.
        """
        process = self.find()
        if process is None:
            raise LedgerError(Code.NO_SUCH_NODE, f"{self.folder.name} is not running")
        process.end(deadline=0)
        return process.pid

    def ask_to_stop(self) -> None:
        """Sends SIGTERM to the node, if it runs."""
        if process := self.find():
            process.send(signal.SIGTERM)

    def end(self, deadline: float) -> bool:
        """Waits for the node to exit until `deadline` (monotonic), then sends SIGKILL.

        Returns:
            Whether SIGKILL was needed.
        """
        process = self.find()
        return process is not None and process.end(deadline)

    def log_tail(self, bytes_max: int = _LOG_TAIL_BYTES) -> str:
        """Returns the end of the node's log."""
        return log_tail(self.log, bytes_max)

    def _is_ours(self, pid: int) -> bool:
        try:
            arguments = _arguments(psutil.Process(pid))
        except psutil.Error, OSError:
            return False
        # A process that is exiting has no command line any more; its start time must suffice.
        return not arguments or str(self.config) in arguments


def start_detached(arguments: Sequence[str], log: Path, cwd: Path | None = None) -> int:
    """Starts this Python in its own session, with its output in a log; returns its process id."""
    # Not os.posix_spawn: on the Pythons of conda it cannot begin a session.
    with log.open("ab") as output:
        child = subprocess.Popen(  # noqa: S603 - this Python, with our own arguments
            [sys.executable, *arguments],
            cwd=cwd,
            env=child_environment(),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            # So that Ctrl-C at the terminal reaches the devnet and not its processes.
            start_new_session=True,
        )
    # The process outlives `child`, which would warn of that; `_reap` waits for it instead.
    child.returncode = 0
    # Until its exec is complete it has no arguments, by which it could be found.
    with suppress(psutil.Error, OSError):
        while _start_of(child.pid) and not _arguments(psutil.Process(child.pid)):
            time.sleep(_POLL_SECONDS)
    return child.pid


def log_tail(log: Path, bytes_max: int = _LOG_TAIL_BYTES) -> str:
    """Returns the end of a log."""
    try:
        with log.open("rb") as file:
            file.seek(max(0, log.stat().st_size - bytes_max))
            return file.read().decode(errors="replace")
    except FileNotFoundError:
        return ""


def child_environment() -> dict[str, str]:
    """Returns an environment in which a child imports the same sources as this process.

    It lacks the variables that override settings, which are meant for the user's own programs.
    """
    paths = (str(Path(entry).absolute()) for entry in sys.path if entry)
    kept = {name: os.environ[name] for name in os.environ.keys() - all_setting_variables()}
    return {**kept, "PYTHONPATH": os.pathsep.join(paths)}


def _start_of(pid: int) -> str | None:
    """Returns a process's start, as in `Process`; None if it is absent or has exited."""
    if pid <= 0:  # to the system, these numbers mean groups of processes
        return None
    _reap(pid)
    try:
        # On Linux psutil adds the time of boot, which moves when the clock is set. Subtracting it
        # is exact only if it has not moved meanwhile.
        while True:
            process = psutil.Process(pid)
            booted = psutil.boot_time()
            seconds = process.create_time() - (booted if platform.is_linux() else 0)
            if psutil.boot_time() == booted:
                break
        # The status is the first thread's. Another that waits for the disk keeps the files locked.
        ended = process.status() in (psutil.STATUS_ZOMBIE, psutil.STATUS_DEAD)
        if ended and process.num_threads() <= 1:
            return None
    except psutil.Error, OSError:
        return None
    return str(round(seconds * _TICKS_PER_SECOND))


def _reap(pid: int) -> None:
    # Our own child stays a zombie until we wait for it; we cannot wait for other processes.
    with suppress(ChildProcessError):
        os.waitpid(pid, os.WNOHANG)

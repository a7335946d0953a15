"""Syncs, locks, private files and signals on Linux, macOS and Windows.

Every command imports this module, so a function imports what only it needs. Failures are OSErrors.
The locks and folders of Linux and macOS must stay as they are, because an earlier release may be
running beside this one.

That is why it uses neither filelock nor platformdirs. filelock locks another byte on Windows, and
would slow each command that reads a head file. platformdirs names other folders on macOS, and
ignores the documented XDG variables on Windows.
"""
# ruff: noqa: PLC0415

import errno
import io
import os
import re
import stat
import sys
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.system.files import access_lists

if sys.platform == "win32":
    from twinledger.system.files import windows
if TYPE_CHECKING:
    from concurrent.futures import Future


NAME: Final = {"linux": "Linux", "darwin": "macOS", "win32": "Windows"}.get(
    sys.platform, sys.platform
)
PRIVATE: Final = 0o600
DEFAULT_SSH_AGENT: Final = r"\\.\pipe\openssh-ssh-agent" if NAME == "Windows" else ""

_BINARY: Final = getattr(os, "O_BINARY", 0)
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY)
_POLL_SECONDS: Final = 0.01
_IN_USE_TRIES: Final = 200
_SIGNAL_SECONDS: Final = 0.2
"""No signal ends a wait on Windows, so a long wait is cut into pieces of this length."""


def is_windows() -> bool:
    """Returns whether this is Windows, where only the client side runs."""
    return NAME == "Windows"


def is_linux() -> bool:
    """Returns whether this is Linux, the only platform for servers in production."""
    return NAME == "Linux"


def has_proc() -> bool:
    """Returns whether /proc lists the open files of processes."""
    return is_linux() and Path("/proc/self/fd").is_dir()


# Durable writes


def sync(descriptor: int) -> None:
    """Returns when a file would survive a power cut. Windows needs it open for writing."""
    if sys.platform == "darwin":
        import fcntl

        # There, fsync leaves the data in the drive's cache.
        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            # After a real failure, a second sync could succeed over lost data.
            if error.errno not in _NOT_SUPPORTED:
                raise
        else:
            return
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Syncs a file's content to the disk, and leaves out its times where that is faster."""
    (getattr(os, "fdatasync", sync) if sys.platform == "linux" else sync)(descriptor)


def sync_directory(path: Path) -> None:
    """Makes the names in a directory durable; on Unix, a file's sync does not cover its name."""
    if sys.platform != "win32":
        descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
        try:
            sync(descriptor)
        finally:
            os.close(descriptor)


def allocate(descriptor: int, size: int) -> None:
    """Extends a file with zeros to this size. Unlike a sparse file, it takes room on the disk."""
    if reserve := getattr(os, "posix_fallocate", None):
        reserve(descriptor, 0, size)
        return
    while (missing := size - os.lseek(descriptor, 0, os.SEEK_END)) > 0:
        os.write(descriptor, bytes(min(missing, 1 << 20)))


def rename(source: Path, target: Path) -> None:
    """Puts a closed file in the place of another. Call `sync_directory` afterwards."""
    _refuse_stream(target)
    if sys.platform == "win32":
        when_free(lambda: windows.move(source, target))
    else:
        source.replace(target)


def when_free[Result](action: Callable[[], Result]) -> Result:
    """Repeats an action for two seconds while Windows refuses it.

    It does so as long as another process, such as a virus scanner, has the file open.
    """
    for _ in range(_IN_USE_TRIES if is_windows() else 0):
        with suppress(PermissionError):
            return action()
        time.sleep(_POLL_SECONDS)
    return action()


# Locks


def try_lock(descriptor: int) -> bool:
    """Locks a file until it is closed or the process ends; False if another holds the lock."""
    if sys.platform == "win32":
        return windows.try_lock(descriptor)
    import fcntl

    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


@contextmanager
def locked(folder: Path) -> Iterator[None]:
    """Locks out other threads and processes that read and then replace a file of this folder.

    The lock is on the folder, because every replacement creates a new file. Windows cannot lock a
    folder, so a file stands for it. The lock is released when the process ends, however it ends.
    """
    if sys.platform == "win32":
        descriptor = os.open(folder / ".twinledger.lock", os.O_RDONLY | os.O_CREAT)
    else:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        if sys.platform == "win32":
            while not try_lock(descriptor):
                time.sleep(_POLL_SECONDS)
        else:
            import fcntl

            fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


# Private files and keys


def create(path: Path, mode: int) -> int:
    """Creates a file that has its permissions from the start, and opens it to read and write.

    On Windows a file that is not `PRIVATE` gets the permissions of its folder.
    """
    _refuse_stream(path)
    if sys.platform == "win32" and not mode & 0o077:
        return windows.create_private(path)
    return os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL | _BINARY, mode)


def reopen(path: Path) -> int:
    """Opens an existing file to read and write, but never through a symbolic link."""
    if is_windows() and path.is_symlink():
        raise OSError(errno.ELOOP, "it is a symbolic link")
    return os.open(path, os.O_RDWR | getattr(os, "O_NOFOLLOW", 0) | _BINARY)


def set_permissions(descriptor: int, path: Path, mode: int, like: Path) -> None:
    """Gives a new file this mode and `like`'s group; on Windows, unless private, its list."""
    if sys.platform != "win32":
        _set_mode_and_group(descriptor, mode, like)
    elif mode & 0o077:
        copy_permissions(like, path)


def copy_permissions(source: Path, target: Path) -> None:
    """Gives a file or folder the permissions and the group of another.

    A file in the folder gets those of its namesake, or else those of the most private file. Where
    groups or lists differ, no file is the most private, and it is closed to others.
    """
    earlier = sorted(source.iterdir(), key=_openness) if source.is_dir() else []
    audiences = {
        (sibling.stat().st_gid, *access_lists.read(sibling).values()) for sibling in earlier
    }
    default = access_lists.read(source).get(access_lists.DEFAULT)
    for file in target.iterdir() if target.is_dir() else ():
        if source / file.name in earlier:
            copy_permissions(source / file.name, file)
        elif len(audiences) > 1:
            file.chmod(PRIVATE)
        elif earlier:
            copy_permissions(earlier[0], file)
        elif sys.platform == "linux" and default:
            inherited = access_lists.narrowed(default, file.stat().st_mode)
            os.setxattr(file, access_lists.ACCESS, inherited)
        elif is_windows():  # there, a folder's list keeps nobody from opening a file in it
            copy_permissions(source, file)
    if sys.platform == "win32":
        windows.copy_access_list(source, target)
    else:
        mode = source.stat().st_mode & (0o3777 if source.is_dir() else 0o777)
        _set_mode_and_group(target, mode, source)


def _set_mode_and_group(target: Path | int, mode: int, like: Path) -> None:
    """Also copies access lists. Where that or the group is refused, nobody gains access."""
    if sys.platform != "win32":
        lists = access_lists.read(like)
        access = lists.pop(access_lists.ACCESS, b"")
        common = access_lists.common_rights(access)
        if access and mode & 0o070:
            lists[access_lists.ACCESS] = access_lists.narrowed(access, mode)
        elif access and like.stat().st_mode & 0o070:
            mode &= 0o7770 | common  # with an empty mask Linux ignores the entries that deny
        try:
            if os.stat(target).st_gid != (group := like.stat().st_gid):  # noqa: PTH116
                os.chown(target, -1, group)
            if sys.platform == "linux":
                for name in access_lists.read(target):  # inherited from the folder
                    os.removexattr(target, name)
                for name, raw in lists.items():
                    os.setxattr(target, name, raw)
        except OSError:
            of_everybody = mode & mode >> 3 & common
            mode = mode & 0o1700 | of_everybody * 0o011
        os.chmod(target, mode)  # noqa: PTH101 - it may be a descriptor


def may_empty(folder: Path) -> bool:
    """Returns whether this user may delete the files of a folder."""
    status = folder.stat()
    if sys.platform != "win32" and status.st_mode & stat.S_ISVTX:
        user = os.geteuid()
        owners = {file.lstat().st_uid for file in folder.iterdir()}
        if user not in (0, status.st_uid) and owners - {user}:
            return False
    return os.access(folder, os.W_OK)


def _openness(path: Path) -> tuple[int, int]:
    """Returns a key by which the most private file comes first."""
    if sys.platform == "win32":
        with path.open("rb") as file:
            return len(windows.strangers(file.fileno(), windows.READING)), 0
    mode = path.stat().st_mode
    return mode & 0o007, mode & 0o070


def is_private(descriptor: int) -> bool:
    """Returns whether a file is this user's, and closed to all others."""
    if sys.platform == "win32":
        return not windows.strangers(descriptor, windows.READING | windows.WRITING)
    status = os.fstat(descriptor)
    return status.st_uid == os.geteuid() and not status.st_mode & 0o077


def exposure(descriptor: int, path: Path) -> str:
    """Says how a file with a secret is open to other users; empty if it is not."""
    if sys.platform == "win32":
        return _access_of_strangers(descriptor, path, windows.READING | windows.WRITING)
    status = os.fstat(descriptor)
    # macOS gives the mode 0660 to a pipe without a name, which no other user can open.
    is_unnamed_pipe = stat.S_ISFIFO(status.st_mode) and not status.st_nlink
    if not status.st_mode & 0o077 or is_mounted_secret(status) or is_unnamed_pipe:
        return ""
    return f"the mode of {path} is {stat.S_IMODE(status.st_mode):04o}"


def write_exposure(descriptor: int, path: Path) -> str:
    """Says what to do about a file that another user can change; empty if none can."""
    if sys.platform == "win32":
        return _access_of_strangers(descriptor, path, windows.WRITING)
    status = os.fstat(descriptor)
    is_open = status.st_mode & 0o022 or status.st_uid not in (0, os.geteuid())
    return "it must be yours or root's, with mode 0644 or less" if is_open else ""


def is_writable_by_all(path: Path) -> bool:
    """Returns whether every user of the machine can change a file."""
    if sys.platform == "win32":
        with path.open("rb") as file:
            return bool(windows.ALL_USERS & windows.strangers(file.fileno(), windows.WRITING))
    return bool(path.stat().st_mode & 0o002)


def is_mounted_secret(status: os.stat_result) -> bool:
    """Returns whether a file is read-only to this process, and shared only with a group of its own.

    That is how Kubernetes mounts a Secret for a pod with an `fsGroup`. On a Mac, all users share
    one group.
    """
    if sys.platform != "linux":
        return False
    forbidden = 0o037 | (stat.S_IWUSR if status.st_uid == os.geteuid() else 0)
    return not status.st_mode & forbidden and status.st_gid in (os.getegid(), *os.getgroups())


if sys.platform == "win32":

    def _access_of_strangers(descriptor: int, path: Path, rights: int) -> str:
        is_file = stat.S_ISREG(os.fstat(descriptor).st_mode)
        if not (is_file and (others := sorted(windows.strangers(descriptor, rights)))):
            return ""
        names = ", ".join(map(windows.account_name, others))
        user = windows.user()
        removed = " ".join(f"*{account}" for account in others)
        command = f'icacls "{path}" /inheritance:r /grant:r *{user}:F /remove {removed}'
        remedy = f"copy it into your own folder or, if you own it, close it with `{command}`"
        return f"{path} is open to {names}; {remedy}"


@contextmanager
def memory_file(content: bytes) -> Iterator[str | None]:
    """Yields the name of a file that is on no disk, or None if the platform has no such files."""
    import ctypes

    # The Pythons of conda have no os.memfd_create.
    make = is_linux() and getattr(ctypes.CDLL(None), "memfd_create", None)
    close_on_exec = 1
    descriptor = make(b"twinledger", close_on_exec) if make else -1
    if descriptor < 0:
        yield None
        return
    try:
        os.write(descriptor, content)
        name = f"/proc/self/fd/{descriptor}"
        yield name if os.access(name, os.R_OK) else None
    finally:
        os.close(descriptor)


@contextmanager
def local_connection(address: str, timeout_seconds: float) -> Iterator[Any]:
    """Yields a connected Unix socket, or on Windows a named pipe that acts as one."""
    if sys.platform == "win32":
        with closing(windows.Pipe(address, timeout_seconds)) as pipe:
            yield pipe
    else:
        import socket

        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(timeout_seconds)
            connection.connect(address)
            yield connection


# Names of files


def state_folder() -> Path:
    """Returns the folder for what this user's commands remember; relative if there is no home."""
    return _user_folder("XDG_STATE_HOME", "~/.local/state")


def cache_folder() -> Path:
    """Returns the folder for this user's cached files, which backups may leave out."""
    return _user_folder("XDG_CACHE_HOME", "~/.cache")


def _user_folder(variable: str, default: str) -> Path:
    if is_windows():
        default = os.environ.get("LOCALAPPDATA") or "~/AppData/Local"
    home = os.environ.get(variable) or os.path.expanduser(default)  # noqa: PTH111 - never raises
    return Path(home, "twinledger")


def file_name(name: str) -> str:
    """Turns a name from the ledger into a file's. To Windows, `aux.pdf` is a device."""
    if not is_windows():
        return name
    name = re.sub(r'[\x00-\x1f<>:"/\\|?*]|[. ]$', "_", name)
    is_device = re.match(r"(?i)(con|conin\$|conout\$|prn|aux|nul|(com|lpt)[0-9¹²³]) *(\.|$)", name)
    return f"_{name}" if is_device else name


def _refuse_stream(path: Path) -> None:
    """NTFS takes `a:b` for a hidden stream of the file `a`, which most copies leave behind."""
    if is_windows() and ":" in path.name:
        raise OSError(errno.EINVAL, "on Windows a file's name cannot have a colon")


# Signals, waiting and time


def run_with_sockets[Result](work: Coroutine[Any, Any, Result]) -> Result:
    """Is `asyncio.run` with a loop that has `add_reader`, which the default of Windows lacks."""
    import asyncio

    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
        return runner.run(work)


async def until_stopped(work: Coroutine[Any, Any, object]) -> None:
    """Runs a process's main work, and cancels it at SIGTERM, Ctrl-C or Ctrl-Break."""
    import asyncio
    import signal

    loop = asyncio.get_running_loop()
    task = asyncio.create_task(work)
    if sys.platform == "win32":
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGBREAK):
            signal.signal(number, lambda *_: task.done() or loop.call_soon_threadsafe(task.cancel))
        while not task.done():
            await asyncio.wait([task], timeout=_SIGNAL_SECONDS)
    else:
        for number in (signal.SIGTERM, signal.SIGINT):
            loop.add_signal_handler(number, task.cancel)
    with suppress(asyncio.CancelledError):
        await task


def result_of[Result](future: Future[Result]) -> Result:
    """Waits for another thread in a way that Ctrl-C interrupts."""
    while sys.platform == "win32" and not future.done():
        with suppress(TimeoutError):
            future.exception(_SIGNAL_SECONDS)
    return future.result()


async def until_readable(file: io.IOBase) -> None:
    """Waits for input or its end, without blocking the event loop."""
    import asyncio

    await asyncio.sleep(0)
    with suppress(OSError):  # what cannot be watched is always readable
        descriptor = file.fileno()
        if sys.platform == "win32":
            while not windows.has_input(descriptor):  # noqa: ASYNC110 - it has no event for this
                await asyncio.sleep(_POLL_SECONDS)
        elif not stat.S_ISREG(os.fstat(descriptor).st_mode):  # macOS never reports a file's end
            loop = asyncio.get_running_loop()
            readable = asyncio.Event()
            loop.add_reader(descriptor, readable.set)
            try:
                await readable.wait()
            finally:
                loop.remove_reader(descriptor)


def now_us() -> int:
    """Returns the microseconds since 1970."""
    return time.time_ns() // 1000


# Standard streams


def prepare_streams() -> None:
    """Makes pipes and redirections on Windows carry UTF-8 with LF, as they do elsewhere."""
    if sys.platform == "win32":
        for name in ("stdin", "stdout", "stderr"):
            old = getattr(sys, name)
            if (
                not old
                or old is not getattr(sys, f"__{name}__")
                or windows.is_console(old.fileno())
            ):
                continue
            raw = windows.RedirectedStream(old.fileno(), old.mode, closefd=False)
            raw.name = old.name
            new = io.TextIOWrapper(
                io.BufferedReader(raw) if raw.readable() else io.BufferedWriter(raw),
                old.encoding if os.environ.get("PYTHONIOENCODING") else "utf-8",
                "backslashreplace",
                newline=None if raw.readable() else "\n",
                line_buffering=old.line_buffering or old.write_through,
            )
            setattr(sys, name, new)
            setattr(sys, f"__{name}__", new)


def termination_signals() -> list[int]:
    """Returns SIGTERM, and the signal of a closed terminal where there is one."""
    import signal

    return [number for number in signal.Signals if number.name in ("SIGTERM", "SIGHUP")]


def signal_this_process(number: int) -> None:
    """Sends a signal from any thread, so that it interrupts a wait of the main thread."""
    os.kill(os.getpid(), number)  # Windows ends the process at once


def limit_memory(size: int) -> None:
    """On Linux, limits this process's data to `size` bytes, and has a crash leave no core file."""
    if sys.platform != "win32" and is_linux():
        import resource

        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        with suppress(ValueError):  # there is a lower limit already
            resource.setrlimit(resource.RLIMIT_DATA, (size, size))

"""Takes away what only Linux has from every Python that has this folder on its PYTHONPATH.

This is no Mac: the kernel, gRPC, LevelDB and psutil remain those of Linux. So psutil may still read
/proc, and only the module that knows the platform is told that this is macOS.
"""

import _socket
import errno
import fcntl
import os
import resource
import select
import selectors
import subprocess
import sys
import time
from types import SimpleNamespace

ABSENT = {
    os: (
        *("fdatasync", "posix_fallocate", "posix_fadvise", "memfd_create", "pidfd_open", "pipe2"),
        *("eventfd", "sched_getaffinity", "sched_setaffinity", "copy_file_range", "splice"),
        *("getrandom", "getxattr", "setxattr", "listxattr", "O_TMPFILE", "O_DIRECT", "O_PATH"),
    ),
    time: ("CLOCK_BOOTTIME", "CLOCK_TAI", "pthread_getcpuclockid"),
    resource: ("prlimit", "RUSAGE_THREAD"),
    select: ("epoll",),
    _socket: ("TCP_INFO", "TCP_KEEPIDLE", "TCP_USER_TIMEOUT", "TCP_QUICKACK", "SO_PEERCRED"),
}
ABSENT_IN_C = {"memfd_create", "adjtimex", "prctl", "fallocate", "malloc_trim"}
ABSENT_FOLDERS = ("/proc/", "/sys/", "/dev/shm/")
SO_ATTACH_FILTER, SO_ATTACH_REUSEPORT_CBPF = 26, 51
F_FULLFSYNC = 51
FILES_AT_START, OPEN_MAX = 256, 10_240


def before(owner, name, check):
    real = getattr(owner, name)

    def checked(*arguments, **options):
        check(*arguments)
        return real(*arguments, **options)

    setattr(owner, name, checked)
    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if real in functions:
            functions.add(checked)


def check_path(path=None, *_):
    if not isinstance(path, str | bytes | os.PathLike):
        return
    if f"{os.fsdecode(path)}/".startswith(ABSENT_FOLDERS):
        frame = sys._getframe()
        while frame and not frame.f_globals.get("__name__", "").startswith("psutil"):
            frame = frame.f_back
        if frame is None:
            raise FileNotFoundError(errno.ENOENT, "macOS has no such file", path)


def check_symbol(_library, name):
    if name in ABSENT_IN_C:
        raise AttributeError(f"symbol not found: {name}")


def check_option(_sock, level, option, *_):
    absent = _socket.SO_ACCEPTCONN, SO_ATTACH_FILTER, SO_ATTACH_REUSEPORT_CBPF
    if level == _socket.SOL_SOCKET and option in absent:
        raise OSError(errno.ENOPROTOOPT, "macOS has no such option")


def check_bind(sock, address):
    if sock.family == _socket.AF_INET:
        host, port = address
        if host.startswith("127.") and host != "127.0.0.1":
            raise OSError(errno.EADDRNOTAVAIL, "macOS has one loopback address")
        if port == 0:  # there, SO_REUSEADDR does not share a port that is bound
            sock.setsockopt(_socket.SOL_SOCKET, _socket.SO_REUSEADDR, 0)


def check_limit(which, limits):
    if which == resource.RLIMIT_NOFILE and limits[0] > OPEN_MAX:
        raise ValueError("current limit exceeds maximum limit")


CHECKS = {
    **dict.fromkeys(("open", "os.listdir", "os.scandir"), check_path),
    "ctypes.dlsym": check_symbol,
    "socket.bind": check_bind,
    "resource.setrlimit": check_limit,
}


def audit(event, arguments):
    if event in CHECKS:
        CHECKS[event](*arguments)


def take_linux_away():
    for module, names in ABSENT.items():
        for name in names:
            vars(module).pop(name, None)
    import socket

    selectors.DefaultSelector = selectors.PollSelector
    sys.addaudithook(audit)
    for name in ("stat", "lstat", "readlink"):
        before(os, name, check_path)
    for name in ("getsockopt", "setsockopt"):
        before(socket.socket, name, check_option)
    subprocess._USE_VFORK = False  # unlike vfork, fork runs gRPC's handlers
    os.environ["GRPC_POLL_STRATEGY"] = "poll"
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (FILES_AT_START, hard))


def name_it_macos():
    from twinledger.system.files import platform

    def control(file, command, *rest, real=fcntl.fcntl):
        return os.fsync(file) if command == F_FULLFSYNC else real(file, command, *rest)

    fcntl.F_FULLFSYNC, fcntl.fcntl = F_FULLFSYNC, control
    platform.NAME, platform.sys = "macOS", SimpleNamespace(**vars(sys) | {"platform": "darwin"})


take_linux_away()
name_it_macos()
os.process_cpu_count = os.cpu_count  # as `os` defines it where there is no sched_getaffinity

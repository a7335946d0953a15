"""Describes this machine, and reads what a process on it has used."""

import os
import platform
import time
from pathlib import Path
from typing import Final

import psutil

from twinledger.compiled import FORM
from twinledger.core.ledger.keys import SigningKey, verify

_CHECKS: Final = 500
_MESSAGE_BYTES: Final = 512
"""About the size of a transaction with a value of 256 bytes."""


def cores() -> int:
    """Returns the number of cores that this process may use."""
    return len(os.sched_getaffinity(0))


def machine() -> str:
    """Returns a one-line description of this machine."""
    memory = round(psutil.virtual_memory().total / 2**30)
    return f"{cores()} cores, {memory} GiB, {platform.system()}, Python {platform.python_version()}"


def cores_are_compiled() -> bool:
    """Returns whether the cores run compiled here, and so in the nodes that start from here."""
    return FORM == "compiled"


def cache_folder() -> Path:
    """Returns the folder for what takes long to build. It can be deleted at any time."""
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "twinledger-bench"


def seconds_per_check() -> float:
    """Returns the CPU time of one signature check as execution does it: the best of five runs."""
    key = SigningKey.generate()
    message = os.urandom(_MESSAGE_BYTES)
    signature = key.sign(message)
    return min(_timed(key.public_key, message, signature) for _ in range(5)) / _CHECKS


def _timed(public_key: bytes, message: bytes, signature: bytes) -> float:
    started = time.process_time()
    for _ in range(_CHECKS):
        verify(public_key, message, signature)
    return time.process_time() - started


def cpu_seconds(pid: int) -> float:
    """Returns the CPU time that all threads of a process have used, in user and kernel mode."""
    # The clock of clock_getcpuclockid(3). /proc counts in ticks, too coarse for an idle node.
    return time.clock_gettime(~pid << 3 | 2)


def written_bytes(pid: int) -> int:
    """Returns the bytes that a process has written to files on a disk."""
    return psutil.Process(pid).io_counters().write_bytes


def memory_mb(pid: int, field: str = "VmRSS") -> float:
    """Returns a process's resident megabytes, or another field of its status.

    RssAnon leaves out mapped files, which the kernel can drop at any time.
    """
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(f"{field}:")) * 1024 / 1e6

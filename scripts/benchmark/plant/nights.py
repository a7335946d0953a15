"""Lets the nights pass at once, for this process and for all that it starts afterwards.

Each of them imports a copy of this file as `sitecustomize`, and then sees its machine wake up from
a suspension whenever `Nights.skip` is called.
"""

import mmap
import shutil
import struct
import sys
import time
from pathlib import Path
from typing import Final

_FILE: Final = "skipped"
_SKIPPED: Final = struct.Struct("q")


def _shift_clocks(folder: Path) -> mmap.mmap:
    with (folder / _FILE).open("r+b") as file:
        shared = mmap.mmap(file.fileno(), _SKIPPED.size)
    real_ns, timer_ns = time.time_ns, time.clock_gettime_ns

    def skipped_ns() -> int:
        return int(_SKIPPED.unpack_from(shared)[0])

    time.time_ns = lambda: real_ns() + skipped_ns()
    time.time = lambda: time.time_ns() / 1e9
    time.clock_gettime_ns = lambda it: timer_ns(it) + skipped_ns() * (it == time.CLOCK_BOOTTIME)
    return shared


class Nights:
    """The clocks stay shifted until the process ends."""

    def __init__(self, folder: Path) -> None:
        folder.mkdir()
        (folder / _FILE).write_bytes(_SKIPPED.pack(0))
        shutil.copy(__file__, folder / "sitecustomize.py")
        sys.path.insert(0, str(folder))  # a devnet passes it on
        self._shared = _shift_clocks(folder)

    def skip(self, seconds: int) -> None:
        """Advances the clocks."""
        (skipped_ns,) = _SKIPPED.unpack_from(self._shared)
        self._shared[:] = _SKIPPED.pack(skipped_ns + seconds * 10**9)


if __name__ == "sitecustomize":
    _shift_clocks(Path(__file__).parent)

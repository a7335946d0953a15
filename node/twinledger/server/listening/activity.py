"""Waits until the connections are worth inspecting, at almost no cost to an idle node.

A port can be harmed in two ways, and each leaves a trace that takes one system call to see, however
many connections there are. Filling a port opens files, and a flood of bytes or handshakes uses CPU
time. Traffic that leaves neither trace is harmless, and is counted by a regular inspection.
"""

import os
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

FILES: Final = "/proc/self/fd"
GLANCE_EVERY_S: Final = 0.05
GLANCES_MAX: Final = 20
"""After this many glances the connections are inspected anyway."""
BUSY_S: Final = GLANCE_EVERY_S / 10
"""The CPU time between two glances that an idle node stays below."""


def count_files() -> int:
    """Returns the number of open files. Linux 6.2 and later tell it without listing them.

    Raises:
        OSError: no more files can be opened, and listing needs one.
    """
    return os.stat(FILES).st_size or len(os.listdir(FILES))  # noqa: PTH116, PTH208 - cheaper


@dataclass(slots=True)
class Activity:
    """The signs of activity in this process. `wait` is used by one thread at a time."""

    cpu_s: Callable[[], float] = time.process_time
    files: Callable[[], int] = count_files
    sleep: Callable[[float], None] = time.sleep
    _closed: bool = False
    _files: int = 0

    def close(self) -> None:
        """Ends the wait at its next glance. Any thread may call it."""
        self._closed = True

    def wait(self) -> None:
        """Blocks until the process is busy, its files have changed, or an inspection is due.

        Raises:
            OSError: the files cannot be counted.
        """
        used_s = self.cpu_s()
        for _ in range(GLANCES_MAX):
            self.sleep(GLANCE_EVERY_S)
            previous_s = used_s
            used_s = self.cpu_s()
            previous = self._files
            self._files = self.files()
            if self._closed or self._files != previous or used_s - previous_s > BUSY_S:
                return

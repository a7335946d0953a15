"""Turns whatever a node's process prints outside its logger into lines of its JSON log.

Libraries in C, the interpreter and the report of a crash write straight to file descriptors 1 and
2. This file runs as a small process of its own that reads them from a pipe. A thread could not do
that: it would die with the node, before it has passed on the crash report.

It runs without site-packages, so it imports only the standard library.
"""

import json
import os
import signal
import sys
import time
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final

_LINE_BYTES_MAX: Final = 512
"""Longer lines are split, so that even escaped they reach a pipe in one piece (PIPE_BUF)."""


def log_line(time_s: float, level: str, node_id: str, logger: str, message: str) -> dict[str, str]:
    """Returns the fields that every line of the log has."""
    return {
        "time": datetime.fromtimestamp(time_s, UTC).isoformat(timespec="milliseconds"),
        "level": level,
        "node": node_id,
        "logger": logger,
        "message": message,
    }


def start_relay(node_id: str) -> None:
    """Sends this process's standard output and error through a relay to its standard error."""
    reading, writing = os.pipe()
    os.posix_spawn(
        sys.executable,
        [sys.executable, "-I", "-S", __file__, node_id],
        os.environ,
        file_actions=[(os.POSIX_SPAWN_DUP2, reading, 0), (os.POSIX_SPAWN_DUP2, 2, 1)],
        # It ends when the pipe closes. Signals meant for the node must not end it sooner.
        setsigmask=(signal.SIGHUP, signal.SIGINT, signal.SIGTERM),
    )
    os.dup2(writing, 1)
    os.dup2(writing, 2)
    os.close(reading)
    os.close(writing)


def _relay(node_id: str) -> None:
    while raw := sys.stdin.buffer.readline(_LINE_BYTES_MAX):
        if text := raw.decode(errors="replace").rstrip():
            line = log_line(time.time(), "warning", node_id, "output", text)
            # Go on reading while the log's disk is full, or the node would block on the pipe.
            with suppress(OSError):
                os.write(1, f"{json.dumps(line)}\n".encode())


if __name__ == "__main__":
    _relay(sys.argv[1])

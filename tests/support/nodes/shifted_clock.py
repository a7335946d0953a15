"""A node on a machine whose clock is wrong. Only tests start it, by `process.start(PROGRAM)`.

`shift(process.folder, 60)` sets its clock a minute ahead, before it starts or while it runs.
`sleep(process.folder, 60)` advances its time by a minute, as if the machine had been suspended.
"""

import sys
import time
from pathlib import Path
from typing import Final

PROGRAM: Final = (str(Path(__file__)),)
"""For `NodeProcess.start`."""
_AHEAD: Final = "clock_ahead_s"
_SLEPT: Final = "slept_s"


def shift(node_folder: Path, ahead_s: float) -> None:
    """Sets the clock of a node's machine ahead by some seconds, or back if they are negative."""
    _write(node_folder / _AHEAD, ahead_s)


def sleep(node_folder: Path, slept_s: float) -> None:
    """Sets the total time for which a node's machine has been suspended."""
    _write(node_folder / _SLEPT, slept_s)


def _write(file: Path, seconds: float) -> None:
    new = file.with_suffix(".new")
    new.write_text(f"{seconds}\n", encoding="ascii")
    new.rename(file)  # so that the node never reads a partial file


def _read_ns(file: Path) -> int:
    return round(float(file.read_text(encoding="ascii")) * 1e9) if file.exists() else 0


def _run(config: Path, peers: Path | None) -> int:
    ahead, slept = config.with_name(_AHEAD), config.with_name(_SLEPT)
    right_ns, timer_ns = time.time_ns, time.clock_gettime_ns

    def shifted_ns() -> int:
        return right_ns() + _read_ns(ahead) + _read_ns(slept)

    def shifted_timer_ns(which: int) -> int:
        return timer_ns(which) + (_read_ns(slept) if which == time.CLOCK_BOOTTIME else 0)

    time.time_ns, time.clock_gettime_ns = shifted_ns, shifted_timer_ns
    time.time = lambda: shifted_ns() / 1e9
    from twinledger.server.main import run  # imported only after the clock is patched

    return run(config, peers=peers)


if __name__ == "__main__":
    named = dict(zip(sys.argv[1::2], map(Path, sys.argv[2::2]), strict=True))
    sys.exit(_run(named["--config"], named.get("--peers")))

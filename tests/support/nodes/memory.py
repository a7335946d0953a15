"""Measures the memory use of other processes."""

from pathlib import Path


def peak_memory(pid: int) -> int:
    """Returns the peak resident memory of a process, in bytes."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM"))

"""Searches what a folder holds on disk, and makes small disks that a test can fill."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

TMPFS_MIB = 192


def on_disk(folder: Path) -> bytes:
    contents = []
    for path in folder.rglob("*"):
        try:
            contents.append(path.read_bytes())
        except IsADirectoryError, FileNotFoundError:
            continue
    return b"".join(contents)


@contextmanager
def small_disk(folder: Path) -> Iterator[Path]:
    """Moves a folder's content onto its own file system, mounted at the same path."""
    kept = folder.with_name("kept")
    folder.rename(kept)
    folder.mkdir()
    options = ["-o", f"size={TMPFS_MIB}m"]
    subprocess.run(["mount", "-t", "tmpfs", *options, "tmpfs", str(folder)], check=True)
    try:
        shutil.copytree(kept, folder, dirs_exist_ok=True)
        yield folder
    finally:
        subprocess.run(["umount", str(folder)], check=True)


def fill(disk: Path, leave_mib: int) -> Path:
    ballast = disk / "ballast"
    free = shutil.disk_usage(disk).free
    # Unbuffered, so that it fills whatever space is left if a node has used some meanwhile.
    with ballast.open("ab", buffering=0) as file:
        file.write(bytes(max(0, free - (leave_mib << 20))))
    return ballast

"""Tells whether a file is there, and raises OSError if the disk does not tell.

From Python 3.14 on, ``Path.exists`` and its siblings answer False for every error. A node that took
an unreadable file for an absent one would start afresh over its own data, so whatever looks at a
node's data or keys asks here.
"""

import stat
from pathlib import Path


def exists(path: Path) -> bool:
    """Returns whether anything has this name."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Returns whether a folder has this name."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Returns whether a regular file has this name."""
    return stat.S_ISREG(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except FileNotFoundError, NotADirectoryError:
        return None

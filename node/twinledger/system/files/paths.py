"""Tells whether a file exists, and raises OSError if that cannot be determined.

``Path.exists`` and its siblings answer False for every error. A node that took an unreadable file
for an absent one would start afresh over its own data, a mirror would confirm an erasure, and an
import would leave the file out. So whatever looks at stored data, keys or input asks here.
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

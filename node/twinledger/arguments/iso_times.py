"""Reads the ISO 8601 of users, their files and their devices."""

import re
from datetime import datetime
from typing import Final

_COARSE_FRACTION: Final = re.compile(r"(?<![0-9]{2}:[0-9]{2}:[0-9]{2})(?<![0-9]{6})[.,][0-9]")


def read_iso(text: str) -> datetime:
    """Reads a time in ISO 8601, or raises ValueError.

    It refuses a fraction of an hour or a minute, which Python would take for one of a second.
    """
    if _COARSE_FRACTION.search(text):
        raise ValueError(f"{text} has a fraction without seconds")
    return datetime.fromisoformat(text)

"""Chooses how SHA-256 is called: through ``hashing.c`` where that works, else through hashlib."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from typing import Final

from twinledger.compiled.loading import ENTRY

_PROBE: Final = b"twinledger", b"", bytes(range(256))


def through_hashlib(first: bytes, second: bytes, third: bytes = b"") -> bytes:
    """Returns the SHA-256 of the parts, one after the other."""
    return sha256(first + second + third).digest()


def fastest_sha256() -> Callable[..., bytes]:
    """Returns `through_hashlib`, or a faster function with the same results."""
    entry = sys.modules.get(ENTRY)
    path = getattr(sys.modules.get("_hashlib"), "__file__", None)
    if entry is not None and path is not None:
        direct: Callable[..., bytes] | None = entry.find_sha256(os.fsencode(path))
        with suppress(MemoryError):  # this OpenSSL refuses direct calls
            if direct is not None and direct(*_PROBE) == through_hashlib(*_PROBE):
                return direct
    return through_hashlib

"""The messages between a mirror and its lake's writer, and the two files that others leave them.

The writer sends a `Call`, or its `News`. The mirror sends a `Reply`, or None after new blocks.
"""

import json
import pickle
import secrets
from pathlib import Path
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.lake.manifest import Head
from twinledger.mirror.lake.report import LakeReport
from twinledger.system.files import durable, paths

LENGTH_BYTES: Final = 4
NAME_FILE: Final = "lake-name"
_REQUEST_FILE: Final = "seal-request.json"


class Start(NamedTuple):
    """The mirror's first message."""

    database_url: str
    folder: Path
    identity: IdentityName
    quota_bytes: int | None


class Call(NamedTuple):
    """A method of `NodeCalls`, with its arguments."""

    number: int
    method: str
    arguments: tuple[object, ...]


class Reply(NamedTuple):
    """The outcome of a call."""

    number: int
    result: object = None
    error: LedgerError | None = None


class News(NamedTuple):
    """How far the writer has come."""

    head: Head
    report: LakeReport


def framed(message: object) -> bytes:
    """Returns a message after its length."""
    raw = pickle.dumps(message)
    return len(raw).to_bytes(LENGTH_BYTES) + raw


def unframed(raw: bytes) -> Any:
    """Reads a message without its length."""
    return pickle.loads(raw)  # noqa: S301 - only a mirror and its own child have the socket


def mirror_name(mirror_folder: Path) -> str:
    """Returns the name under which a mirror confirms erasures. It outlasts a deleted lake."""
    path = mirror_folder / NAME_FILE
    if not paths.exists(path):
        durable.replace(path, secrets.token_hex(8).encode())
    return path.read_text().strip()


class SealRequest(NamedTuple):
    """An operator's wish that all segments up to a block be sealed now."""

    height: int = 0
    omits_missing: bool = False

    def save(self, mirror_folder: Path) -> None:
        """Leaves it for the running mirror."""
        durable.replace(mirror_folder / _REQUEST_FILE, json.dumps(self).encode())

    @classmethod
    def load(cls, mirror_folder: Path) -> "SealRequest":
        """Returns the last request, or one for nothing."""
        try:
            height, omits_missing = json.loads((mirror_folder / _REQUEST_FILE).read_bytes())
            return cls(int(height), omits_missing is True)
        except FileNotFoundError, ValueError, TypeError:
            return cls()

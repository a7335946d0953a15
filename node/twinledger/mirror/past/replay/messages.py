"""The messages between the mirror and its replaying child. Both ends are this program."""

import pickle
import struct
from typing import Final, NamedTuple, TypeAlias

from twinledger.ledger.errors import LedgerError
from twinledger.mirror.database.versions.storing import ReplayedBlock

LENGTH: Final = struct.Struct(">Q")


class ReplayRequest(NamedTuple):
    """The child's input. It is no argument of the command, as the address may have a password."""

    database_url: str
    heights: range


Answer: TypeAlias = list[ReplayedBlock] | LedgerError


def pack(message: ReplayRequest | Answer) -> bytes:
    """Returns a message with its length in front."""
    raw = pickle.dumps(message)
    return LENGTH.pack(len(raw)) + raw

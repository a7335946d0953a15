"""The messages between the mirror and its replaying child. Both ends are this program."""

import asyncio
import pickle
import struct
from typing import Final, NamedTuple, TypeAlias

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror import children
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.versions.storing import ReplayedBlock

WORKER: Final = ("-m", "twinledger.mirror.past.replay.worker")
LENGTH: Final = struct.Struct(">Q")


class ReplayRequest(NamedTuple):
    """The child's input. It is no argument of the command, as the address may have a password."""

    database_url: str
    heights: range


class CatchUpRequest(NamedTuple):
    """Asks it to execute new blocks on the newest state instead. Lists of those blocks follow."""

    database_url: str


Answer: TypeAlias = list[ReplayedBlock] | LedgerError


def pack(message: ReplayRequest | CatchUpRequest | list[CertifiedBlock] | Answer) -> bytes:
    """Returns a message with its length in front."""
    raw = pickle.dumps(message)
    return LENGTH.pack(len(raw)) + raw


async def next_answer(child: children.Child) -> Answer:
    """Returns a child's next answer, or REPLAY_FAILED if it has ended."""
    try:
        (length,) = LENGTH.unpack(await child.reader.readexactly(LENGTH.size))
        answer: Answer = pickle.loads(await child.reader.readexactly(length))  # noqa: S301
    except asyncio.IncompleteReadError, ConnectionError:
        detail = f"its process ended with the status {await child.status()}"
        return LedgerError(Code.REPLAY_FAILED, detail)
    return answer

"""The content of each path: the checkpoint, the tiles and the entries of the history tree."""

import struct
from dataclasses import dataclass
from typing import Final

from sqlalchemy import Connection, select

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.heads.checkpoint import head_of
from twinledger.mirror.database import schema, subtrees
from twinledger.mirror.tiles.naming import Tile

CHECKPOINT: Final = "checkpoint"
_LENGTH: Final = struct.Struct(">H")


@dataclass(frozen=True, slots=True)
class Answer:
    """The bytes at a path, and whether they stay the same for ever."""

    content: bytes
    media_type: str
    immutable: bool


def answer(connection: Connection, path: str) -> Answer:
    """Returns the content of a path below the log's prefix, under the newest stored checkpoint.

    Raises:
        LedgerError: TILE_NOT_FOUND; MIRROR_NOT_READY, before the mirror has a checkpoint.
    """
    checkpoint = connection.scalar(select(schema.mirror.c.checkpoint))
    if checkpoint is None:
        raise LedgerError(Code.MIRROR_NOT_READY, "it has no signed checkpoint yet")
    if path == CHECKPOINT:
        return Answer(checkpoint, "text/plain; charset=utf-8", immutable=False)
    tile, size = Tile.parse(path), head_of(checkpoint).size
    if tile is None:
        raise LedgerError(Code.TILE_NOT_FOUND, "the path names no tile")
    if not tile.within(size):
        raise LedgerError(Code.TILE_NOT_FOUND, f"the certified tree has {size} leaves")
    numbers = range(tile.first, tile.first + tile.width)
    if tile.level is None:
        items = [_LENGTH.pack(len(each)) + each for each in subtrees.headers(connection, numbers)]
    else:
        items = subtrees.hashes(connection, tile.level, numbers)
    if len(items) != tile.width:  # a client would keep the short tile for ever
        raise LedgerError(Code.INTERNAL, f"rows of {path} are missing from the mirror's database")
    return Answer(b"".join(items), "application/octet-stream", immutable=True)

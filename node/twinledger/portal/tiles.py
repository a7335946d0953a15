"""The history tree over HTTP, in the layout of c2sp.org/tlog-tiles, for transparency-log clients.

With it, programs that know nothing of this ledger can follow its log, check that it only grows, and
find every header in it. It discloses no more than a node's GetBlock, and only to the same roles.
The mirror has no log key: it passes on the checkpoint that its node signed.

`tile/L/N` holds hashes 256 N to 256 N + 255 of level 8 L of the tree, and `tile/entries/N` the
entries of those leaves. A partial tile is requested with its width, as `.p/W`. N is written in
groups of three digits, each but the last after an x: 1234067 is x001/x234/067.
"""

import re
import struct
from dataclasses import dataclass
from typing import Final

from fastapi import APIRouter, Request, Response
from sqlalchemy import Connection, select

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.mirror.database import schema, subtrees
from twinledger.mirror.database.subtrees import WIDTH
from twinledger.mirror.reading.view import View
from twinledger.portal.web.principals import identity_of, mirror_of

_PATH: Final = re.compile(
    r"tile/(?P<level>entries|[0-9]|[1-5][0-9]|6[0-3])/"
    # Eighteen digits: more leaves than there can be.
    r"(?P<number>(?:x[0-9]{3}/){0,5}[0-9]{3})(?:\.p/(?P<width>[1-9][0-9]{0,2}))?"
)


@dataclass(frozen=True, slots=True)
class Tile:
    """A tile.

    Attributes:
        level: Its level among tiles, counted from the leaves; None for a tile of entries.
        number: Its position in that level, from 0.
        width: The number of its hashes or entries, 1 to 256.
    """

    level: int | None
    number: int
    width: int

    @classmethod
    def parse(cls, path: str) -> "Tile | None":
        """Parses a path below the log's prefix; None unless it is a tile's canonical path."""
        match = _PATH.fullmatch(path)
        if match is None:
            return None
        number = int(match["number"].replace("x", "").replace("/", ""))
        width = int(match["width"] or WIDTH)
        if number_path(number) != match["number"] or (match["width"] and width >= WIDTH):
            return None
        return cls(None if match["level"] == "entries" else int(match["level"]), number, width)

    @property
    def first(self) -> int:
        """The number of its first hash in the tree's level."""
        return WIDTH * self.number

    def within(self, size: int) -> bool:
        """Returns whether a tree of `size` leaves contains the whole tile."""
        leaves_each: int = WIDTH ** (self.level or 0)
        return (self.first + self.width) * leaves_each <= size


def number_path(number: int) -> str:
    """Returns a tile's number as it is written in a path."""
    digits = f"{number:d}"
    digits = digits.zfill(-(-len(digits) // 3) * 3)
    groups = [digits[start : start + 3] for start in range(0, len(digits), 3)]
    return "/".join([*(f"x{group}" for group in groups[:-1]), groups[-1]])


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
    tile = Tile.parse(path)
    size = head_of(checkpoint).size
    if tile is None:
        raise LedgerError(Code.TILE_NOT_FOUND, "the path names no tile")
    if not tile.within(size):
        raise LedgerError(Code.TILE_NOT_FOUND, f"the certified tree has {size} leaves")
    numbers = range(tile.first, tile.first + tile.width)
    if tile.level is None:
        items = [
            _LENGTH.pack(len(header)) + header for header in subtrees.headers(connection, numbers)
        ]
    else:
        items = subtrees.hashes(connection, tile.level, numbers)
    if len(items) != tile.width:  # a client would keep the short tile for ever
        raise LedgerError(Code.INTERNAL, f"rows of {path} are missing from the mirror's database")
    return Answer(b"".join(items), "application/octet-stream", immutable=True)


router: Final = APIRouter(prefix="/tiles", include_in_schema=False)


@router.api_route("/{path:path}", methods=["GET", "HEAD"])
async def tile(request: Request, path: str) -> Response:
    """Returns the checkpoint or a tile. The caller may cache it, but a shared cache must not."""
    result = await mirror_of(request).ask(identity_of(request), _permitted, path)
    caching = "private, max-age=31536000, immutable" if result.immutable else "private, no-cache"
    headers = {"Cache-Control": caching, "Content-Type": result.media_type}
    return Response(result.content, headers=headers)


def _permitted(view: View, path: str) -> Answer:
    if not view.visibility.sees_all:
        raise LedgerError(Code.ACCESS_DENIED, "it is for admins and auditors")
    return answer(view.connection, path)

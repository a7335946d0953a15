"""The paths of tiles.

`tile/L/N` holds hashes 256 N to 256 N + 255 of level 8 L of the tree, and `tile/entries/N` the
entries of those leaves. A partial tile is requested with its width, as `.p/W`. N is written in
groups of three digits, each but the last after an x: 1234067 is x001/x234/067.
"""

import re
from dataclasses import dataclass
from typing import Final

from twinledger.mirror.database.subtrees import WIDTH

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

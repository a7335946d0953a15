"""The passing versions that a checkpoint holds, packed into a sixth of the size of their rows."""

import struct
import zlib
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.mirror.database.versions.lookups import query_rows

_ENTRY: Final = struct.Struct(">QHI")
"""The height of a version, and the sizes of the key and the value that follow."""
_STEP_BYTES: Final = 64 << 10
_LAST: Final = """SELECT height, passing FROM version_checkpoints
    WHERE height BETWEEN ? AND ? AND passing IS NOT NULL ORDER BY height DESC LIMIT 1"""


class Passing(NamedTuple):
    """A height, and the packed versions that give its state together with the rows.

    A row that is as new as a key's packed version, or newer, counts instead of it.
    """

    height: int
    packed: bytes = b""

    def versions(self) -> Iterator[tuple[bytes, int, bytes]]:
        """Yields each key with the height that wrote it and its value, or raises DATA_DAMAGED."""
        stream = zlib.decompressobj()
        rest = b""
        try:
            for step in range(0, len(self.packed), _STEP_BYTES):
                raw = rest + stream.decompress(self.packed[step : step + _STEP_BYTES])
                at = 0
                while (start := at + _ENTRY.size) <= len(raw):
                    height, key_size, size = _ENTRY.unpack_from(raw, at)
                    if (end := start + key_size + size) > len(raw):
                        break
                    yield raw[start : start + key_size], height, raw[end - size : end]
                    at = end
                rest = raw[at:]
        except zlib.error, TypeError:
            rest = b"?"
        if rest or (self.packed and not stream.eof):
            raise LedgerError(Code.DATA_DAMAGED, f"the totals of checkpoint {self.height}")

    def heights(self) -> dict[bytes, int]:
        """Returns the height that wrote each key, or raises DATA_DAMAGED."""
        return {key: height for key, height, _ in self.versions()}


def last_passing(connection: Connection, covered: range, height: int) -> Passing:
    """Returns those of the last checkpoint up to a height, or else the start of its range."""
    rows = query_rows(connection, _LAST, (covered.start, height))
    return Passing(*rows[0]) if rows else Passing(covered.start)


def pack_passing(pages: Iterable[Iterable[tuple[bytes, int, bytes]]]) -> bytes:
    """Packs versions, which come in pages."""
    stream = zlib.compressobj()
    parts = list[bytes]()
    for page in pages:
        entries = [_ENTRY.pack(at, len(key), len(raw)) + key + raw for key, at, raw in page]
        parts.append(stream.compress(b"".join(entries)))
    return b"".join([*parts, stream.flush()]) if parts else b""

"""The file with the entries of a day's segments. It is only appended to, and is read from its end.

A row is its entry's length, the entry, the day's digest after it, its number, and the length again.
So the newest rows cost the same however long the day is. The caller checks rows against the state,
and holds the day's lock.
"""

import os
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from twinledger.server.storage.content.files import LENGTH_BYTES, make_folder
from twinledger.system.files import durable, platform

_NAME: Final = "entries"
_END: Final = struct.Struct(">32sQI")
ENTRY_BYTES_MAX: Final = 16 << 10


class Row(NamedTuple):
    """An encoded entry, the digest after it, and the offset at which its row ends."""

    number: int
    entry: bytes
    digest: bytes
    end: int = 0


BEFORE_FIRST: Final = Row(0, b"", bytes(32))


def newest_first(folder: Path) -> Iterator[Row]:
    """Yields the rows from the last, and then `BEFORE_FIRST`. It stops at one that is torn."""
    with suppress(FileNotFoundError), (folder / _NAME).open("rb") as file:
        end = file.seek(0, os.SEEK_END)
        while end:
            if end < _END.size:
                return
            file.seek(end - _END.size)
            digest, number, length = _END.unpack(file.read(_END.size))
            start = end - _END.size - length - LENGTH_BYTES
            if start < 0 or not 0 < length <= ENTRY_BYTES_MAX:
                return
            file.seek(start)
            if int.from_bytes(file.read(LENGTH_BYTES)) != length:
                return
            yield Row(number, file.read(length), digest, end)
            end = start
    yield BEFORE_FIRST


def oldest_first(folder: Path) -> Iterator[Row]:
    """Yields the rows from the first, up to one that is torn."""
    with suppress(FileNotFoundError), (folder / _NAME).open("rb") as file:
        while 0 < (length := int.from_bytes(file.read(LENGTH_BYTES))) <= ENTRY_BYTES_MAX:
            entry = file.read(length)
            ending = file.read(_END.size)
            if len(ending) < _END.size:
                return
            digest, number, again = _END.unpack(ending)
            if again != length:
                return
            yield Row(number, entry, digest, file.tell())


def write_after(folder: Path, last: Row, rows: Iterable[Row]) -> None:
    """Durably makes these the only rows after one that was read."""
    if not last.end:
        make_folder(folder)
        (folder / _NAME).touch(0o600)
        durable.sync_directory(folder)
    with (folder / _NAME).open("r+b") as file:
        file.seek(last.end)
        for number, entry, digest, _ in rows:
            length = len(entry)
            file.write(length.to_bytes(LENGTH_BYTES) + entry + _END.pack(digest, number, length))
        file.truncate()
        file.flush()
        platform.sync(file.fileno())

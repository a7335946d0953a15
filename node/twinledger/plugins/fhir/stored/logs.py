"""Reads and appends to a log: lines of JSON in the numbered, compressed private files of a twin.

An import adds lines to the last file until that is full. So it rewrites little, and the limit on a
twin's files is far away. Nobody can erase a part of a file, so to destroy lines it adds the others
of their file again, and erases that file. The last file is erased only with the whole log.
"""

import gzip
import io
import re
import zlib
from collections.abc import Iterable, Iterator
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.content.fetching import Download
from twinledger.client.content.staging import Source
from twinledger.client.reading.holders import Holders
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.records import Content
from twinledger.plugins.fhir.documents.resources import RESOURCE_BYTES_MAX

FULL_BYTES = 4 << 20
_BYTES_MAX: Final = 8 * RESOURCE_BYTES_MAX
"""More than a file that is not quite full, and one more line with all its escapes."""
_PATH: Final = re.compile(r"file/([a-z]+)/([0-9]{4})\.ndjson\.gz")
_GZIP: Final = 31


def parts_of(twin: Twin | None, folder: str) -> list[Content]:
    """Returns the records of a log's files in their order, erased ones too."""
    paths = (
        (content, _PATH.fullmatch(content.path)) for content in (twin.contents if twin else ())
    )
    return [content for content, path in paths if path and path[1] == folder]


@dataclass(slots=True)
class Log:
    """The end of one log, and its changes.

    Attributes:
        folder: The folder of its files.
        number: The number of its last file.
        last: The text of that file.
        readers: The readers of that file; none if it has no file.
        added: The lines to add, as an ordered set.
        discarded: The paths of the files to erase.
    """

    folder: str
    number: int = 1
    last: bytes = b""
    readers: tuple[str, ...] = ()
    added: dict[str, None] = field(default_factory=dict)
    discarded: list[str] = field(default_factory=list)

    async def read(
        self, session: Session, holders: Holders, twin: Twin | None, timeout_seconds: float | None
    ) -> list[tuple[str, bytes]]:
        """Returns the lines of the files that are not erased, each after the path of its file.

        Raises:
            LedgerError: NOT_A_READER, BAD_CONTENT, or as `Download.chunks`.
        """
        lines: list[tuple[str, bytes]] = []
        for content in (part for part in parts_of(twin, self.folder) if not part.erased):
            members = frozenset(content.present_holders)
            if holders.own not in members:
                raise LedgerError(Code.NOT_A_READER, str(content.reference))
            download = Download(session, holders, content.reference, members, timeout_seconds)
            self.last = await _unpacked(download, content)
            self.readers = content.readers
            self.number = int(content.path.rpartition("/")[2][:4])
            lines += ((content.path, line) for line in self.last.splitlines())
        return lines

    def discard(self, paths: Iterable[str]) -> None:
        """Notes that the files at `paths` are to be erased. None of them gets a line."""
        self.discarded = sorted(paths)
        if self._path(self.number) in self.discarded:
            self.number = self.number + 1
            self.last = b""

    def sources(self) -> Iterator[Source]:
        """Yields the files that change."""
        for number, lines in self._changed():
            packed = gzip.compress(b"".join(lines), compresslevel=6, mtime=0)
            yield Source(self._path(number), io.BytesIO(packed), len(packed), "application/gzip")

    def _path(self, number: int) -> str:
        return f"file/{self.folder}/{number:04}.ndjson.gz"

    @property
    def change_count(self) -> int:
        """The number of files that change."""
        return sum(1 for _ in self._changed())

    def _changed(self) -> Iterator[tuple[int, Iterable[bytes]]]:
        number = self.number
        lines = [self.last]
        size = len(self.last)
        for line in (f"{line}\n".encode() for line in self.added):
            if size >= FULL_BYTES:
                yield from [(number, lines)] if lines[1:] else ()
                number = number + 1
                lines = [b""]
                size = 0
            lines.append(line)
            size += len(line)
        yield from [(number, lines)] if lines[1:] else ()


async def _unpacked(download: Download, content: Content) -> bytes:
    unpacker = zlib.decompressobj(_GZIP)
    raw = b""
    size = 0
    async with aclosing(download.chunks()) as chunks:
        async for chunk in chunks:
            size += len(chunk)
            try:
                raw += unpacker.decompress(chunk, _BYTES_MAX + 1 - len(raw))
            except zlib.error:
                raise damaged(content.reference) from None
            if max(size, len(raw)) > _BYTES_MAX:
                raise damaged(content.reference)
    if not unpacker.eof or unpacker.unused_data or not raw.endswith(b"\n"):
        raise damaged(content.reference)
    return raw


def damaged(subject: object) -> LedgerError:
    """Returns the error for a file that somebody has replaced."""
    return LedgerError(Code.BAD_CONTENT, f"{subject} is not as an import of FHIR writes it")

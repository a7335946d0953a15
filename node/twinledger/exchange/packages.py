"""Opens zip and tar files within limits. Spreadsheets and AASX files are zip files too.

Nothing is unpacked to disk, so no name in a package can reach outside a folder. A package with
such a name is refused all the same, since it was not made by an honest program.
"""

import bz2
import gzip
import lzma
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path, PureWindowsPath
from typing import IO, Any, Final

from twinledger.files.user_files import errors_naming
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt

MEMBERS_MAX: Final = 100_000
UNPACKED_BYTES_ALLOWED: Final = 256 * 2**20
"""What any package may unpack to. A larger one must also keep to `RATIO_MAX`."""
RATIO_MAX: Final = 100
"""Tables of samples shrink to about a twentieth, and files that are made to fill memory to a
thousandth."""
_XML_START_BYTES: Final = 65_536
_ZIP_ENTRY_START: Final = b"PK\x01\x02"
_READ_BYTES_MAX: Final = 8 * 2**20
_COMPRESSIONS: Final = {b"\x1f\x8b": gzip.open, b"BZh": bz2.open, b"\xfd7zXZ\0": lzma.open}
"""How a compressed tar file begins, and what opens it."""
_DAMAGE: Final = (
    *(zipfile.BadZipFile, tarfile.TarError, zlib.error, lzma.LZMAError),
    *(EOFError, OSError, NotImplementedError, UnicodeDecodeError),
)


@contextmanager
def open_zip(path: Path, name: str) -> Iterator[zipfile.ZipFile]:
    """Opens a zip file after checking its directory. `name` is what errors call it.

    Python reads no more of a member than the directory declares.

    Raises:
        LedgerError: FILE_TOO_LARGE; FILE_UNREADABLE, also for damage that shows inside the `with`.
    """
    with _damage_reported(name), _opened_zip(path, name) as package:
        members = package.infolist()
        _check_size(path, name, len(members), sum(each.file_size for each in members))
        for member in members:
            _check_name(name, member.filename)
            if _ZIP_ENTRY_START in member.comment + member.extra:
                raise zipfile.BadZipFile("an entry of its directory covers the next")
            if member.flag_bits & 1:
                raise LedgerError(Code.FILE_UNREADABLE, f"{name} is protected by a password")
            if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                detail = f"{name} is not compressed with Deflate, the usual method of zip files"
                raise LedgerError(Code.FILE_UNREADABLE, detail)
        yield package


def _opened_zip(path: Path, name: str) -> zipfile.ZipFile:
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        return zipfile.ZipFile(path)


def refuse_xml_entities(package: zipfile.ZipFile, name: str) -> None:
    """Raises FILE_UNREADABLE if an XML member has a document type, which may define entities."""
    for member in package.infolist():
        with package.open(member) as stream:
            start = stream.read(_XML_START_BYTES).replace(b"\0", b"")  # also in UTF-16
        is_xml = member.filename.lower().endswith((".xml", ".rels"))
        if is_xml and (b"<!DOCTYPE" in start or b"<!ENTITY" in start):
            detail = f"{name} defines XML entities in {excerpt(member.filename)}; none are allowed"
            raise LedgerError(Code.FILE_UNREADABLE, detail)


def files_in(
    path: Path, name: str, is_wanted: Callable[[str], bool], bytes_max: int
) -> list[tuple[str, bytes]]:
    """Returns the name and content of each wanted file in a zip or tar file.

    Of a file with more than `bytes_max` it reads one byte more, so that the caller can refuse it.
    Together they may have `UNPACKED_BYTES_ALLOWED`.

    Raises:
        LedgerError: FILE_TOO_LARGE or FILE_UNREADABLE.
    """
    files, total = [], 0
    members = _zip_members if zipfile.is_zipfile(path) else _tar_members
    # tarfile follows a chain of headers by recursion, and trusts the numbers of sparse files.
    with (
        _damage_reported(name, RecursionError, ValueError),
        closing(members(path, name)) as streams,
    ):
        for member, stream in streams:
            if is_wanted(member):
                files.append((member, stream.read(bytes_max + 1)))
                if (total := total + len(files[-1][1])) > UNPACKED_BYTES_ALLOWED:
                    detail = f"{name} unpacks to more than {UNPACKED_BYTES_ALLOWED >> 20} MiB"
                    raise LedgerError(Code.FILE_TOO_LARGE, detail)
    return files


def _zip_members(path: Path, name: str) -> Generator[tuple[str, IO[bytes]], None, None]:
    with open_zip(path, name) as package:
        for member in package.infolist():
            if not member.is_dir():
                with package.open(member) as stream:
                    yield member.filename, stream


class _SmallReads:
    """A stream that refuses a huge header, which tarfile would read, at once or in pieces."""

    def __init__(self, stream: Any, name: str) -> None:
        self._stream, self._name = stream, name
        self.seek, self.tell = stream.seek, stream.tell
        self.header_bytes: int | None = 0
        """How much was read since the last member; None while a member's content is read."""

    def read(self, size: int) -> bytes:
        if self.header_bytes is not None:
            self.header_bytes += size
        if size < 0 or max(size, self.header_bytes or 0) > _READ_BYTES_MAX:
            detail = f"{self._name} has a header of more than {_READ_BYTES_MAX >> 20} MiB"
            raise LedgerError(Code.FILE_TOO_LARGE, detail)
        content: bytes = self._stream.read(size)
        return content


def _tar_members(path: Path, name: str) -> Generator[tuple[str, IO[bytes]], None, None]:
    with errors_naming(Path(name), Code.FILE_UNREADABLE), path.open("rb") as file:
        start = file.read(8)
    opener: Any = next((it for mark, it in _COMPRESSIONS.items() if start.startswith(mark)), open)
    with opener(path, "rb") as stream:
        reads: Any = _SmallReads(stream, name)
        with tarfile.TarFile(fileobj=reads) as package:
            for count, member in enumerate(package, start=1):
                _check_size(path, name, count, member.offset_data + member.size)
                _check_name(name, member.name)
                if member.isfile() and (content := package.extractfile(member)):
                    reads.header_bytes = None
                    yield member.name, content
                reads.header_bytes = 0
            end = stream.seek(package.offset)
        # tarfile takes a damaged header for the end, and never reaches the stream's checksum.
        while padding := stream.read(_READ_BYTES_MAX):
            _check_size(path, name, 0, stream.tell())
            if padding.strip(b"\0"):
                raise tarfile.TarError("a header is invalid")
        if stream.tell() < end + tarfile.BLOCKSIZE:
            raise EOFError


def _check_size(path: Path, name: str, members: int, unpacked_bytes: int) -> None:
    if members > MEMBERS_MAX:
        raise LedgerError(Code.FILE_TOO_LARGE, f"{name} holds more than {MEMBERS_MAX:,} files")
    if unpacked_bytes > UNPACKED_BYTES_ALLOWED and unpacked_bytes > RATIO_MAX * path.stat().st_size:
        detail = (
            f"{name} unpacks to {unpacked_bytes >> 20:,} MiB; the limit is"
            f" {UNPACKED_BYTES_ALLOWED >> 20} MiB or {RATIO_MAX} times its own size"
        )
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


def _check_name(name: str, member: str) -> None:
    path = PureWindowsPath(member)  # it knows both kinds of slash
    if path.anchor or ".." in path.parts:
        detail = f"{name} holds {excerpt(member)}, which would unpack outside its folder"
        raise LedgerError(Code.FILE_UNREADABLE, detail)


@contextmanager
def _damage_reported(name: str, *more: type[Exception]) -> Iterator[None]:
    try:
        yield
    except _DAMAGE + more as error:
        reason = str(error).partition("\n")[0].rstrip(":") or "it ends early"
        detail = f"{name} is truncated or damaged ({reason})"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None

"""Opens zip, tar and compressed files within limits. Spreadsheets and AASX are zip files too.

What is unpacked to disk gets a number for its name, so no name in a package can reach outside a
folder. A package with such a name is refused all the same, since no honest program made it.
"""

import bz2
import gzip
import lzma
import re
import tarfile
import zipfile
import zlib
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path, PureWindowsPath
from typing import IO, Any, Final, TypeAlias

from twinledger.bulk.temporary import TemporaryFolder
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files.user_files import errors_naming

MEMBERS_MAX: Final = 100_000
UNPACKED_BYTES_ALLOWED: Final = 256 * 2**20
"""Any package may unpack to this size. A larger one must also keep to `RATIO_MAX`."""
RATIO_MAX: Final = 100
"""Tables of samples shrink to about a twentieth, and files that are made to fill memory to a
thousandth."""
ZIP_STARTS: Final = (b"PK\x03\x04", b"PK\x05\x06")
_TAR_MARK: Final = slice(257, 262)
_XML_START_BYTES: Final = 65_536
_ZIP_ENTRY_START: Final = b"PK\x01\x02"
_READ_BYTES_MAX: Final = 8 * 2**20
_COMPRESSIONS: Final = {
    rb"\x1f\x8b": gzip.open,
    rb"BZh\d(1AY|\x17rE)": bz2.open,
    rb"\xfd7zXZ\0": lzma.open,
}
"""How a compressed file begins, and what opens it."""
_DAMAGE: Final = (
    *(zipfile.BadZipFile, tarfile.TarError, zlib.error, lzma.LZMAError),
    *(EOFError, OSError, NotImplementedError, UnicodeDecodeError),
)

_Members: TypeAlias = Generator[tuple[str, IO[bytes] | None]]
"""The name and the content of each file. A link has none."""


class Scratch:
    """Temporary files with what one source unpacks to. The limits count for all of them together.

    They are deleted by `close`, or when nothing refers to this object any more.

    Attributes:
        packed_bytes: The size of the source.
    """

    def __init__(self, source: Path, name: str) -> None:
        with errors_naming(Path(name), Code.FILE_UNREADABLE):
            self.packed_bytes = source.stat().st_size
            self._folder = TemporaryFolder()
        self._name = name
        self._files = self._bytes = 0

    def close(self) -> None:
        """Deletes the files."""
        self._folder.close()

    def kept_for[Item](self, read: Callable[[], Iterator[Item]]) -> Callable[[], Iterator[Item]]:
        """Returns a function like `read`, which keeps the files for as long as it exists."""

        def reading(_scratch: Scratch = self) -> Iterator[Item]:
            yield from read()

        return reading

    def count(self, unpacked_bytes: int) -> None:
        """Counts bytes towards the limit, and raises FILE_TOO_LARGE beyond it."""
        self._bytes += unpacked_bytes
        _check_size(self.packed_bytes, self._name, self._files, self._bytes, "at least ")

    def add(self, pieces: Iterable[bytes]) -> Path:
        """Writes a new file."""
        self._files += 1
        self.count(0)
        path = self._folder.path / str(self._files)
        with errors_naming(path, Code.FILE_UNREADABLE), path.open("wb") as file:
            for piece in pieces:
                self.count(len(piece))
                file.write(piece)
        return path

    def decompress(self, path: Path, name: str) -> Path:
        """Returns a file with the content of a compressed one."""
        with _decompressed(path, name) as stream:
            return self.add(_pieces(stream, name))

    def unpack(self, path: Path, name: str) -> Generator[tuple[str, Path | None]]:
        """Yields the name and a copy of each file in a zip or tar file. A link has no copy."""
        with _members(path, name) as members:
            for member, stream in members:
                copy = self.add(_pieces(stream, name) if stream else ())
                yield member.replace("\\", "/"), copy if stream else None


def _pieces(stream: IO[bytes], name: str) -> Iterator[bytes]:
    with _damage_reported(name):
        yield from iter(lambda: stream.read(2**20), b"")


def is_compressed(start: bytes) -> bool:
    """Returns whether a file begins like gzip, bzip2 or xz."""
    return any(re.match(compression, start) for compression in _COMPRESSIONS)


def is_tar(path: Path, name: str) -> bool:
    """Returns whether a file is a tar file, compressed or not, or raises FILE_UNREADABLE."""
    with _damage_reported(name), _decompressed(path, name) as stream:
        start = stream.read(tarfile.BLOCKSIZE)
    try:
        tarfile.TarInfo.frombuf(start, "utf-8", "replace")
    except tarfile.TarError:
        return start[_TAR_MARK] == b"ustar" and b"\0" in start
    return True


def _start_of(path: Path, name: str) -> bytes:
    with errors_naming(Path(name), Code.FILE_UNREADABLE), path.open("rb") as file:
        return file.read(8)


def _decompressed(path: Path, name: str) -> IO[bytes]:
    start = _start_of(path, name)
    opener: Any = next(
        (opener for mark, opener in _COMPRESSIONS.items() if re.match(mark, start)), open
    )
    stream: IO[bytes] = opener(path, "rb")
    return stream


@contextmanager
def open_zip(path: Path, name: str) -> Iterator[zipfile.ZipFile]:
    """Opens a zip file after checking its directory. `name` is what errors call it.

    Python reads no more of a member than the directory declares.

    Raises:
        LedgerError: FILE_TOO_LARGE; FILE_UNREADABLE, also for damage that shows inside the `with`.
    """
    with _damage_reported(name), _opened_zip(path, name) as package:
        members = package.infolist()
        _check_size(
            path.stat().st_size, name, len(members), sum(member.file_size for member in members)
        )
        for member in members:
            _check_name(name, member.filename)
            if _ZIP_ENTRY_START in member.comment + member.extra:
                raise zipfile.BadZipFile("an entry of its directory covers the next")
            if member.flag_bits & 1:
                raise LedgerError(Code.FILE_UNREADABLE, f"{name} is protected by a password")
            if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
                detail = f"{name} is not compressed with Deflate, the usual method of zip files"
                raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; unpack it first")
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
    files = []
    total = 0
    with _members(path, name) as streams:
        for member, stream in streams:
            if stream and is_wanted(member):
                files.append((member, stream.read(bytes_max + 1)))
                if (total := total + len(files[-1][1])) > UNPACKED_BYTES_ALLOWED:
                    detail = f"{name} unpacks to more than {UNPACKED_BYTES_ALLOWED >> 20} MiB"
                    raise LedgerError(Code.FILE_TOO_LARGE, detail)
    return files


@contextmanager
def _members(path: Path, name: str) -> Iterator[_Members]:
    members = _zip_members if _start_of(path, name).startswith(ZIP_STARTS) else _tar_members
    # tarfile follows a chain of headers by recursion, and trusts the numbers of sparse files.
    with (
        _damage_reported(name, RecursionError, ValueError),
        closing(members(path, name)) as member_files,
    ):
        yield member_files


def _zip_members(path: Path, name: str) -> _Members:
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


def _tar_members(path: Path, name: str) -> _Members:
    packed_bytes = path.stat().st_size
    with _decompressed(path, name) as stream:
        reads: Any = _SmallReads(stream, name)
        with tarfile.TarFile(fileobj=reads) as package:
            for count, member in enumerate(package, start=1):
                _check_size(packed_bytes, name, count, member.offset_data + member.size)
                _check_name(name, member.name)
                if member.isfile() and (content := package.extractfile(member)):
                    reads.header_bytes = None
                    yield member.name, content
                elif not member.isdir():
                    yield member.name, None
                reads.header_bytes = 0
            end = stream.seek(package.offset)
        # tarfile takes a damaged header for the end, and never reaches the stream's checksum.
        while padding := stream.read(_READ_BYTES_MAX):
            _check_size(packed_bytes, name, 0, stream.tell())
            if padding.strip(b"\0"):
                raise tarfile.TarError("a header is invalid")
        if stream.tell() < end + tarfile.BLOCKSIZE:
            raise EOFError


def _check_size(
    packed_bytes: int, name: str, members: int, unpacked_bytes: int, qualifier: str = ""
) -> None:
    if members > MEMBERS_MAX:
        raise LedgerError(Code.FILE_TOO_LARGE, f"{name} holds more than {MEMBERS_MAX:,} files")
    if unpacked_bytes > UNPACKED_BYTES_ALLOWED and unpacked_bytes > RATIO_MAX * packed_bytes:
        detail = (
            f"{name} unpacks to {qualifier}{unpacked_bytes >> 20:,} MiB; the limit is"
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

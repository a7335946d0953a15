"""Makes values that can be recognized, and finds them in answers and in files of any kind."""

import re
import struct
import zipfile
from contextlib import suppress
from io import BytesIO
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from twinledger.core.ledger.errors import LedgerError
from twinledger.server.segments.held import open_copy
from twinledger.server.storage.content.files import ItemFiles
from twinledger.server.storage.content.segment_files import Copy, DayId

_MARK = bytes.fromhex("5a17c3e9")
"""The last four bytes of every value as a double."""
_DECIMAL = re.compile(rb"\.[0-9]{10,16}")


def marked(whole: int, serial: int) -> float:
    """Returns a value a little above a whole number from 4 to 15.

    No two serials give the same, and no value is the sum of two others.
    """
    return struct.unpack(">d", struct.pack(">d", whole + (2 * serial + 1) / 8192)[:4] + _MARK)[0]


def values_in(raw: bytes) -> set[float]:
    """Returns the marked values that some bytes have as doubles of either order, or as text."""
    doubles = [raw[max(it.start() - 4, 0) : it.end()] for it in re.finditer(re.escape(_MARK), raw)]
    backwards = re.finditer(re.escape(_MARK[::-1]), raw)
    doubles += [raw[it.start() : it.end() + 4][::-1] for it in backwards]
    for it in _DECIMAL.finditer(raw):
        for start in (it.start() - 1, it.start() - 2):
            if raw[start : it.start()].isdigit():
                doubles.append(struct.pack(">d", float(raw[start : it.end()])))
    return {struct.unpack(">d", it)[0] for it in doubles if len(it) == 8 and it.endswith(_MARK)}


class Search:
    """Reads folders again and again, and each version of a file only once."""

    def __init__(self) -> None:
        self._known = {}

    def values(self, folders: list[Path]) -> dict[float, Path]:
        """Returns each value with one file that has it."""
        result = {}
        for path in (it for folder in folders for it in folder.rglob("*")):
            with suppress(FileNotFoundError, IsADirectoryError):  # its program goes on working
                status = path.stat()
                version = path, status.st_mtime_ns, status.st_size
                if version not in self._known or path.suffix == ".key":
                    self._known[version] = values_of_file(path)
                result |= dict.fromkeys(self._known[version], path)
        return result


def values_of_file(path: Path) -> set[float]:
    if path.suffix == ".key" and "segments" in path.parts:
        return values_in(_segment_text(path).encode())
    raw = path.read_bytes()
    if raw.startswith(b"PAR1"):
        with suppress(pa.ArrowException, OSError):  # it is being written or overwritten
            raw = repr(pq.ParquetFile(BytesIO(raw)).read(use_threads=False).to_pydict()).encode()
    elif path.suffix == ".zip":
        with zipfile.ZipFile(path) as archive:
            raw = b"\n".join(map(archive.read, archive.namelist()))
    return values_in(raw)


def _segment_text(key: Path) -> str:
    """Returns all that a node could decrypt with one of its keys, whether or not it uses it."""
    folder = Path(*("content" if it == "secrets" else it for it in key.parent.parts))
    files = ItemFiles(folder, key.parent, key.stem)
    with suppress(LedgerError):  # it is being destroyed
        if copy := Copy.load(DayId(key.parts[-3], int(key.parts[-2])), files, 0):
            pages = open_copy(copy.label, copy.read).pages()
            return repr([(it.values, it.notes) for _, page in pages if page for it in page.leaves])
    return ""

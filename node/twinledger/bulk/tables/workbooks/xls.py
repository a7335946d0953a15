"""Reads xls, the format of Excel 5 to 2003 ([MS-XLS]), also without its container.

xlrd 2.0.2 gives errors, formats and merged cells too, but its memory has no bound: it follows a
circular chain of small sectors for ever, so a damaged upload of 6 kB would end the explorer. It
also loads a whole sheet before a limit can be checked, and fails on a wrong count of shared texts.
"""

import struct
from collections.abc import Iterator
from dataclasses import replace
from enum import IntEnum
from pathlib import Path
from typing import Final

from twinledger.bulk.file_kinds import COMPOUND_START
from twinledger.bulk.packages import UNPACKED_BYTES_ALLOWED
from twinledger.bulk.tables.text.code_pages import WESTERN, code_page_of, decoded
from twinledger.bulk.tables.workbooks import number_formats
from twinledger.bulk.tables.workbooks.compound import CompoundFile
from twinledger.bulk.tables.workbooks.grid import CELLS_MAX, UNCALCULATED, Grid, Grids
from twinledger.core.ledger.errors import Code, LedgerError

_ERRORS: Final = {0: "#NULL!", 7: "#DIV/0!", 23: "#REF!", 29: "#NAME?", 36: "#NUM!", 42: "#N/A"}
_CODE_PAGES: Final = {367: "ascii", 10000: "mac-roman", 32768: "mac-roman", 32769: "cp1252"}
_EXCEL_97: Final = b"\0\x06"
_WORKSHEET: Final = b"\x10\0"


class _Record(IntEnum):
    FORMULA = 0x06
    END = 0x0A
    FROM_1904 = 0x22
    PASSWORD = 0x2F
    CONTINUE = 0x3C
    CODE_PAGE = 0x42
    SHEET = 0x85
    SHORT_NUMBERS = 0xBD
    RICH_TEXT = 0xD6
    STYLE = 0xE0
    MERGED = 0xE5
    SHARED_TEXTS = 0xFC
    SHARED_TEXT = 0xFD
    NUMBER = 0x203
    TEXT = 0x204
    BOOLEAN_OR_ERROR = 0x205
    FORMULA_TEXT = 0x207
    SHORT_NUMBER = 0x27E
    FORMAT = 0x41E
    BEGIN = 0x809


def read_xls(path: Path, name: str, encoding: str | None) -> dict[str, Grid]:
    """Returns the sheets. `encoding` counts only for files older than Excel 97.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE, or FILE_AMBIGUOUS for the encoding.
    """
    if path.stat().st_size > UNPACKED_BYTES_ALLOWED:
        detail = f"{name} has more than {UNPACKED_BYTES_ALLOWED >> 20} MiB, the limit of xls"
        raise LedgerError(Code.FILE_TOO_LARGE, detail)
    try:
        reader = _Reader(_stream(path.read_bytes(), name), name, encoding)
        sheets = reader.sheets().items()
        return {
            key: replace(grid, is_encoding_assumed=reader.is_encoding_assumed)
            for key, grid in sheets
        }
    except ValueError, LookupError, struct.error:
        detail = f"{name} begins like an old xls spreadsheet, but is truncated or damaged"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None


def _stream(raw: bytes, name: str) -> bytes:
    if not raw.startswith(COMPOUND_START):
        return raw
    file = CompoundFile(raw)
    for stream_name in ("workbook", "book"):
        if stream_name in file.streams:
            return file.read(stream_name)
    if "encryptedpackage" in file.streams:
        raise _protected(name)
    what = "a Word document" if "worddocument" in file.streams else "an OLE file without sheets"
    detail = f"{name} is {what}, which is not read; save its table as xlsx or CSV"
    raise LedgerError(Code.FILE_UNREADABLE, detail)


def _protected(name: str) -> LedgerError:
    detail = f"{name} is protected by a password; save it without one"
    return LedgerError(Code.FILE_UNREADABLE, detail)


def _records(stream: bytes) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yields the offset and type of each record, and its content with the continuations."""
    offset = 0
    while offset + 4 <= len(stream):
        start = offset
        kind = struct.unpack_from("<H", stream, offset)[0]
        parts: list[bytes] = []
        while not parts or stream[offset : offset + 2] == bytes((_Record.CONTINUE, 0)):
            end = offset + 4 + struct.unpack_from("<H", stream, offset + 2)[0]
            parts.append(stream[offset + 4 : end])
            offset = end
        yield start, kind, parts


class _Texts:
    """Reads texts of Excel 97. In each continuation, a text says again how wide its letters are."""

    def __init__(self, parts: list[bytes], offset: int) -> None:
        self._parts = parts
        self._index = 0
        self._offset = offset

    def has_more(self) -> bool:
        while self._index < len(self._parts) and self._offset >= len(self._parts[self._index]):
            self._offset -= len(self._parts[self._index])
            self._index += 1
        return self._index < len(self._parts)

    def next(self, length_bytes: int = 2) -> str:
        length = self._number(length_bytes)
        flags = self._number(1) if length or self.has_more() else 0
        skipped = 4 * self._number(2) if flags & 8 else 0  # fonts
        skipped += self._number(4) if flags & 4 else 0  # pronunciation
        pieces = []
        while length:
            width = 1 + (flags & 1)
            piece = self._parts[self._index][self._offset : self._offset + length * width]
            pieces.append(piece if flags & 1 else piece.decode("latin-1").encode("utf-16-le"))
            self._offset += len(piece)
            if length := length - len(piece) // width:
                flags = self._number(1)
        self._offset += skipped
        return b"".join(pieces).decode("utf-16-le", "replace")

    def _number(self, size: int) -> int:
        self.has_more()
        start = self._offset
        self._offset = self._offset + size
        return int.from_bytes(self._parts[self._index][start : self._offset], "little")


class _Reader:
    """Goes once through the records: those of the workbook, and then those of each sheet."""

    def __init__(self, stream: bytes, name: str, encoding: str | None) -> None:
        self._stream = stream
        self._grids = Grids(name)
        self._encoding = encoding
        self.is_encoding_assumed = False
        self._is_unicode = stream[4:6] == _EXCEL_97
        self._names: dict[int, str] = {}
        self._formats = dict(number_formats.BUILT_IN)
        self._styles: dict[int, str] = {}
        self._shared: list[str] = []
        self._formula = (1, 0)

    def sheets(self) -> dict[str, Grid]:
        are_sheets: list[bool] = []  # a chart lies inside its sheet, and has numbers of its own
        for offset, kind, parts in _records(self._stream):
            if kind == _Record.BEGIN:
                name = self._names.pop(offset, "")
                are_sheets.append(parts[0][2:4] == _WORKSHEET)
                if are_sheets[-1]:
                    self._grids.begin_sheet(name)
            elif kind == _Record.END:
                are_sheets.pop()
                if not are_sheets and len(self._names) == 0:
                    return self._grids.sheets
            elif are_sheets and not (are_sheets[-1] and self._add_cells(kind, parts)):
                self._add_setting(kind, parts)
        raise ValueError("a sheet is missing, or has no end")

    def _add_setting(self, kind: int, parts: list[bytes]) -> None:
        first = int.from_bytes(parts[0][:2], "little")
        match kind:
            case _Record.PASSWORD:
                raise _protected(self._grids.name)
            case _Record.FROM_1904:
                self._grids.is_from_1904 = bool(first)
            case _Record.CODE_PAGE:
                self._encoding = self._encoding or _CODE_PAGES.get(first, f"cp{first}")
            case _Record.SHEET if parts[0][5] == 0:  # no chart and no macro
                self._names[struct.unpack_from("<I", parts[0])[0]] = self._text(parts, 6, 1)
            case _Record.FORMAT:
                text = self._text(parts, 2, 1 + self._is_unicode)
                self._formats[str(first)] = text[: number_formats.FORMAT_CHARACTERS_MAX]
            case _Record.STYLE:
                self._styles[len(self._styles)] = str(struct.unpack_from("<H", parts[0], 2)[0])
            case _Record.SHARED_TEXTS:
                texts = _Texts(parts, 8)
                while texts.has_more() and len(self._shared) < CELLS_MAX:
                    self._shared.append(texts.next())

    def _add_cells(self, kind: int, parts: list[bytes]) -> bool:
        """Returns False if the record is not about cells."""
        content = parts[0]
        grids = self._grids
        row, column, style = struct.unpack("<3H", content[:6].ljust(6))
        row += 1
        match kind:
            case _Record.FORMULA if content[12:14] == b"\xff\xff":
                self._formula = row, column  # a text follows in a record of its own
                results = UNCALCULATED, bool(content[8]), _error(content[8]), ""
                grids.put(row, column, results[content[6]])
            case _Record.NUMBER | _Record.FORMULA:
                self._add_numbers(row, column, [(style, *struct.unpack_from("<d", content, 6))])
            case _Record.SHORT_NUMBER | _Record.SHORT_NUMBERS:
                pairs = struct.iter_unpack("<Hi", content[4 : 4 + (len(content) - 4) // 6 * 6])
                self._add_numbers(row, column, [(style, _widened(bits)) for style, bits in pairs])
            case _Record.SHARED_TEXT:
                grids.put(row, column, self._shared[struct.unpack_from("<I", content, 6)[0]])
            case _Record.TEXT | _Record.RICH_TEXT:
                grids.put(row, column, self._text(parts, 6, 2))
            case _Record.FORMULA_TEXT:
                grids.put(*self._formula, self._text(parts, 0, 2) or " ")
            case _Record.BOOLEAN_OR_ERROR:
                grids.put(row, column, _error(content[6]) if content[7] else bool(content[6]))
            case _Record.MERGED:
                for top, bottom, left, _ in struct.iter_unpack("<4H", b"".join(parts)[2:]):
                    grids.merge(top + 1, left, bottom + 1)
            case _:
                return False
        return True

    def _add_numbers(self, row: int, first: int, numbers: list[tuple[int, float]]) -> None:
        for column, (style, number) in enumerate(numbers, first):
            number_format = self._formats.get(self._styles.get(style, ""), "")
            self._grids.put_number(row, column, number, number_format)

    def _text(self, parts: list[bytes], offset: int, length_bytes: int) -> str:
        if self._is_unicode:
            return _Texts(parts, offset).next(length_bytes)
        content = b"".join(parts)
        start = offset + length_bytes
        raw = content[start : start + int.from_bytes(content[offset:start], "little")]
        if raw.isascii():
            return raw.decode()
        if self._encoding is None:
            texts = (
                parts[0][8:] for _, kind, parts in _records(self._stream) if kind == _Record.TEXT
            )
            self._encoding = code_page_of([raw, *texts], self._grids.name)
            self.is_encoding_assumed = self._encoding == WESTERN
        return decoded(raw, self._encoding)


def _error(code: int) -> str:
    return _ERRORS.get(code, "#VALUE!")


def _widened(bits: int) -> float:
    """Returns a number of 30 bits: an integer or the start of a double, perhaps in hundredths."""
    number = bits >> 2 if bits & 2 else struct.unpack("<d", struct.pack("<4xi", bits & ~3))[0]
    return float(number / 100 if bits & 1 else number)

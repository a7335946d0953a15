"""Finds the encoding of a text file, and refuses a file that is no text."""

import codecs
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.bulk.tables.table import quoted
from twinledger.bulk.tables.text.code_pages import MIXED, WESTERN, code_page_of, decoded
from twinledger.core.ledger.errors import Code, LedgerError

ASSUMED: Final = WESTERN
LINE_CHARACTERS_MAX: Final = 2**21
_PIECE_BYTES: Final = 2**20
_MARKS: Final = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    codecs.BOM_UTF8: "utf-8-sig",
}
_START_BYTES: Final = 4096


def encoding_of(path: Path, name: str, given: str | None) -> str:
    """Returns the encoding in which the whole file is text with lines of a bounded length.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE, FILE_AMBIGUOUS, or BAD_REQUEST for an
            unknown encoding.
    """
    with path.open("rb") as file:
        start = file.read(_START_BYTES)
    stated = _marked(start) or (given and _known(given))
    encoding = stated or _unmarked(start)
    if (fault := _first_fault(path, name, encoding)) is None:
        return encoding
    if not stated and encoding == "utf-8":
        encoding = code_page_of(pieces_of(path), name, fault)
        if (fault := _first_fault(path, name, encoding)) is None:
            return encoding
    raise _damaged(f"{name}, line {fault}", encoding)


def pieces_of(path: Path) -> Iterator[bytes]:
    """Yields the bytes of a text file in pieces that end between words."""
    rest = b""
    with path.open("rb") as file:
        while piece := file.read(_PIECE_BYTES):
            end = max(piece.rfind(b"\n"), piece.rfind(b"\r")) + 1 or len(piece)
            yield rest + piece[:end]
            rest = piece[end:]
    yield rest


def unicode_form(path: Path) -> str:
    """Returns the encoding of a file if it is Unicode, judged by its start."""
    with path.open("rb") as file:
        start = file.read(_START_BYTES)
    return _marked(start) or _unmarked(start)


def text_of(raw: bytes, name: str, given: str | None, declared: str) -> tuple[str, bool]:
    """Returns a page's text and whether CP1252 was assumed, or raises as `encoding_of` does."""
    if given and given.startswith(MIXED):
        encoding: str | None = MIXED + _known(given.removeprefix(MIXED))
    else:
        encoding = _marked(raw) or (given and _known(given))
    if not encoding:
        # Templates declare a western encoding whatever they hold.
        is_western = re.search(r"(?i)1252|8859-1$|latin-?1|utf", declared)
        for candidate in (_unmarked(raw[:_START_BYTES]), "ascii" if is_western else declared):
            with suppress(ValueError, LookupError):
                return raw.decode(candidate or "ascii"), False
        encoding = code_page_of([raw], name)
    try:
        return decoded(raw, encoding), encoding == ASSUMED and not given
    except UnicodeError:
        raise _damaged(name, encoding) from None


def _damaged(where: str, encoding: str) -> LedgerError:
    detail = f"{where}: not {encoding.removesuffix('-sig').upper()}"
    detail += "; it is damaged, or needs --encoding"
    return LedgerError(Code.FILE_UNREADABLE, detail, fields={"options": "encoding"})


def _marked(start: bytes) -> str | None:
    return next((encoding for mark, encoding in _MARKS.items() if start.startswith(mark)), None)


def _unmarked(start: bytes) -> str:
    """In UTF-16, digits and separators have one zero byte, always on the same side."""
    pairs = [(bool(a), bool(b)) for a, b in zip(start[::2], start[1::2], strict=False) if a or b]
    little = pairs.count((True, False))
    big = pairs.count((False, True))
    if 3 * abs(little - big) > len(pairs):
        return "utf-16-le" if little > big else "utf-16-be"
    return "utf-8"


def _known(given: str) -> str:
    try:
        "a".encode(given)
    except LookupError, ValueError:
        detail = f"there is no encoding {quoted(given)}; --encoding takes one such as cp1250"
        raise LedgerError(Code.BAD_REQUEST, detail) from None
    return codecs.lookup(given).name


def _first_fault(path: Path, name: str, encoding: str) -> int | None:
    """Returns the first line that is not in this encoding."""
    decoder = codecs.getincrementaldecoder(encoding)()
    line = 1
    open_length = 0
    with path.open("rb") as file:
        while True:
            piece = file.read(_PIECE_BYTES)
            try:
                text = decoder.decode(piece, final=not piece)
            except UnicodeError as error:
                if "16" not in encoding and "32" not in encoding and b"\0" in piece:
                    raise _binary(name, line + piece.count(b"\n", 0, piece.index(0))) from None
                return line + piece.count(b"\n", 0, getattr(error, "start", 0))
            if (nul := text.find("\0")) >= 0:
                raise _binary(name, line + text.count("\n", 0, nul))
            if not piece:
                return None
            ends = [at for at in (text.find("\n"), text.find("\r")) if at >= 0]
            if open_length + min(ends, default=len(text)) > LINE_CHARACTERS_MAX:
                detail = f"{name}, line {line}: more than {LINE_CHARACTERS_MAX:,} characters"
                raise LedgerError(Code.FILE_TOO_LARGE, f"{detail}, which is the limit of a line")
            last_end = max(text.rfind("\n"), text.rfind("\r"))
            open_length = len(text) - last_end - 1 + (0 if ends else open_length)
            line += text.count("\n")


def _binary(name: str, line: int) -> LedgerError:
    detail = (
        f"{name} is damaged, or in a binary format that is not read: line {line} has a NUL byte"
    )
    advice = "mend that line, or export the data as CSV"
    return LedgerError(Code.FILE_UNREADABLE, f"{detail}; {advice}", fields={"options": "encoding"})

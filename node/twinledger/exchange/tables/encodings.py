"""Finds the encoding of a text file, and refuses a file that is no text."""

import codecs
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from twinledger.exchange.tables.table import quoted
from twinledger.ledger.errors import Code, LedgerError

ASSUMED: Final = "cp1252"
"""What Windows writes in western Europe and the Americas."""
LINE_CHARACTERS_MAX: Final = 2**21
_PIECE_BYTES: Final = 2**20
_MARKS: Final = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    codecs.BOM_UTF8: "utf-8-sig",
}
_OTHER_SCRIPT: Final = re.compile(rb"[\x80-\xff]{4}|(?:[\x81-\x9f][\x40-\xfc]){3}")
"""Western words have no such runs of letters beyond ASCII."""


def encoding_of(path: Path, name: str, given: str | None) -> str:
    """Returns the encoding in which the whole file is text with lines of a bounded length.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE, FILE_AMBIGUOUS, or BAD_REQUEST for an
            unknown encoding.
    """
    with path.open("rb") as file:
        start = file.read(64)
    stated = _marked(start) or (given and _known(given))
    encoding = stated or _unmarked(start)
    if (fault := _first_fault(path, name, encoding)) is None:
        return encoding
    if stated or encoding != "utf-8":
        detail = f"{name}, line {fault[0]}: not {encoding.removesuffix('-sig').upper()}"
        raise LedgerError(
            Code.FILE_UNREADABLE,
            f"{detail}; it is damaged, or needs --encoding",
            fields={"options": "encoding"},
        )
    line, piece = fault
    has_utf8 = not piece.decode(errors="ignore").isascii()
    if has_utf8 or _OTHER_SCRIPT.search(piece) or _first_fault(path, name, ASSUMED):
        detail = f"{name}, line {line}: not UTF-8, and the file does not look like CP1252 either"
        advice = f"add --encoding, such as --encoding {_likely(piece)}"
        raise LedgerError(
            Code.FILE_AMBIGUOUS, f"{detail}: {advice}", fields={"options": "encoding"}
        )
    return ASSUMED


def _marked(start: bytes) -> str | None:
    return next((each for mark, each in _MARKS.items() if start.startswith(mark)), None)


def _unmarked(start: bytes) -> str:
    for encoding, high_bytes in (("utf-16-le", start[1::2]), ("utf-16-be", start[::2])):
        if 2 * high_bytes.count(0) > len(high_bytes) and 3 * start.count(0) < 2 * len(start):
            return encoding
    return "utf-8"


def _known(given: str) -> str:
    try:
        "a".encode(given)
    except (LookupError, ValueError):
        detail = f"there is no encoding {quoted(given)}; --encoding takes one such as cp1250"
        raise LedgerError(Code.BAD_REQUEST, detail) from None
    return codecs.lookup(given).name


def _first_fault(path: Path, name: str, encoding: str) -> tuple[int, bytes] | None:
    """Returns the first line that is not in this encoding, and the bytes around it."""
    decoder, line, open_length = codecs.getincrementaldecoder(encoding)(), 1, 0
    with path.open("rb") as file:
        while True:
            piece = file.read(_PIECE_BYTES)
            try:
                text = decoder.decode(piece, final=not piece)
            except UnicodeError as error:
                if "16" not in encoding and "32" not in encoding and b"\0" in piece:
                    raise _binary(name, line + piece.count(b"\n", 0, piece.index(0))) from None
                return line + piece.count(b"\n", 0, getattr(error, "start", 0)), piece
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
    detail = f"{name} is damaged, or not CSV, xlsx or Parquet: line {line} has a NUL byte"
    return LedgerError(Code.FILE_UNREADABLE, detail)


def _likely(piece: bytes) -> str:
    """Returns an example for a message. The guess is too weak to be used without the user."""
    with suppress(ModuleNotFoundError):
        from charset_normalizer import from_bytes  # noqa: PLC0415

        lines = [each for each in piece.splitlines() if not each.isascii()]
        if best := from_bytes(b"\n".join(lines)[:65_536]).best():
            return best.encoding
    return "cp1250"

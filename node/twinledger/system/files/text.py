"""Undoes the changes of encoding and line ends that editors, shells and mail programs make.

They add a byte-order mark (Windows PowerShell also writes UTF-16), end lines with CRLF, and add or
drop the last newline. Whatever reads a file that people save or mail passes it through here. The
parsers stay strict, because the same bytes also travel in blocks and proofs.
"""

import codecs
import re
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError

_UTF_16_MARKS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
_SIGNATURES: Final = "\n\n\u2014 ".encode()
"""What separates the body of a signed file from its signature lines."""
_ADDED_BYTES_MAX: Final = 6
"""The most bytes of line ends that are taken off a binary file."""


def as_utf8(raw: bytes) -> bytes:
    """Returns a text without its byte-order mark, and in UTF-8 if the mark is that of UTF-16."""
    if raw.startswith(_UTF_16_MARKS):
        with suppress(UnicodeDecodeError):  # the caller refuses it, as it is not UTF-8 either
            return raw.decode("utf-16").encode()
    return raw.removeprefix(codecs.BOM_UTF8)


def plain_text(raw: bytes) -> bytes:
    """Returns a text as `as_utf8` does, with LF as line end and no blank line at its end."""
    text = re.sub(rb"\r\r\n|\r\n?", b"\n", as_utf8(raw))
    end = text.find(b"\n", len(text.rstrip()))
    return (text if end < 0 else text[:end]) + b"\n"


def as_signed(raw: bytes, parse: Callable[[bytes], object]) -> bytes:
    """Returns the bytes of a genesis, join, statement or recovery file as they were signed.

    That is its plain text without spaces at the ends of lines, as twinledger writes it. But a body
    may have been signed as an editor left it, so the first form that `parse` accepts is taken.
    """
    if b"\n\x97 " in raw and not raw.startswith(_UTF_16_MARKS):  # a signature's dash
        raw = raw.decode("windows-1252", "replace").encode()
    plain = b"\n".join(line.rstrip() for line in plain_text(raw).split(b"\n"))
    body, separator, signatures = plain.partition(_SIGNATURES)
    if not separator:
        return plain.lstrip(b"\n")
    with_crlf = body.replace(b"\n", b"\r\n") + b"\r"
    untouched = as_utf8(raw).partition(_SIGNATURES)[0]
    # Not every `parse` checks signatures. CRLF in the body alone cannot be the work of a mail.
    bodies = [with_crlf] if untouched == with_crlf else []
    bodies += [body, with_crlf, untouched, body.lstrip(b"\n")]
    candidates = (body + separator + signatures for body in dict.fromkeys(bodies))
    return _first_valid(candidates, parse) or plain


def as_written(raw: bytes, parse: Callable[[bytes], object]) -> bytes:
    """Returns the bytes of a binary file that was taken for text; `raw` if `parse` accepts none."""
    return _first_valid(_binary_originals(raw), parse) or raw


def _binary_originals(raw: bytes) -> Iterator[bytes]:
    unmarked = raw.removeprefix(codecs.BOM_UTF8)
    for content in dict.fromkeys((unmarked, unmarked.replace(b"\r\n", b"\n"))):
        added = min(len(content) - len(content.rstrip(b"\r\n")), _ADDED_BYTES_MAX)
        for count in range(added + 1):
            yield content[: len(content) - count]
        yield content + b"\n"


def _first_valid(candidates: Iterator[bytes], parse: Callable[[bytes], object]) -> bytes | None:
    for candidate in candidates:
        with suppress(LedgerError):  # if none is valid, the caller's own parsing says why
            parse(candidate)
            return candidate
    return None


class LineSplitter:
    """Cuts a text that arrives in pieces into lines of UTF-8, in bounded memory."""

    def __init__(self, line_bytes_max: int) -> None:
        self._line_bytes_max = line_bytes_max
        self._rest = bytearray()
        self._has_begun = False
        self._utf16: codecs.IncrementalDecoder | None = None

    def feed(self, piece: bytes) -> Iterator[bytes]:
        """Yields the lines that a piece completes, without their ends; an empty piece is the end.

        Raises:
            LedgerError: TOO_LARGE for the next line; BAD_REQUEST for broken UTF-16.
        """
        is_end = not piece
        if not self._has_begun:
            self._rest += piece
            if len(self._rest) < len(codecs.BOM_UTF16) and not is_end:
                return
            piece = bytes(self._rest)
            self._rest = bytearray()
            self._has_begun = True
            if piece.startswith(_UTF_16_MARKS):
                self._utf16 = codecs.getincrementaldecoder("utf-16")()
        if self._utf16 is not None:
            try:
                piece = self._utf16.decode(piece, is_end).encode()
            except UnicodeDecodeError:
                raise LedgerError(Code.BAD_REQUEST, "the UTF-16 from here on is broken") from None
        *lines, rest = piece.split(b"\n")
        for line in lines:
            yield self._take(line)
        self._rest += rest
        if len(self._rest) > self._line_bytes_max:
            raise LedgerError(Code.TOO_LARGE, f"it has more than {self._line_bytes_max} bytes")
        if is_end and self._rest:
            yield self._take(b"")

    def _take(self, end: bytes) -> bytes:
        line = bytes(self._rest) + end
        self._rest = bytearray()
        # Files that were joined with `cat` have a mark wherever one of them began.
        return line.removeprefix(codecs.BOM_UTF8).rstrip(b"\r")

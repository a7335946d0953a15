"""Reads JSON as people save it: one document, several in a row, or one on each line."""

import json
import re
from collections import Counter
from collections.abc import Callable, Generator, Iterator
from pathlib import Path
from typing import Any, Final, TextIO

from twinledger.bulk.records import Position
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.system.files.user_files import errors_naming

DOCUMENT_CHARACTERS_MAX: Final = 128 * 2**20
"""Of what is parsed in one piece, which then takes several times as much memory."""

_BLANK: Final = " \t\r\n\ufeff\x1a"
"""Files that were joined have a byte-order mark inside, and `copy` ends them with Ctrl-Z."""
_BLANKS: Final = re.compile(f"[{_BLANK}]*")
_START: Final = re.compile(r"""\{\s*(?:["'}]|/[/*]|$)|\[\s*(?:[]{[]|$)""")
_SUFFIXES: Final = (".json", ".jsonl", ".jsonld", ".ndjson")


class _RepeatedKeyError(ValueError):
    """An object has two values for one key."""


def _unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    entries = dict(pairs)
    if len(entries) != len(pairs):
        raise _RepeatedKeyError(Counter(key for key, _ in pairs).most_common(1)[0][0])
    return entries


class JsonReading:
    """How a format reads JSON. NaN and long numbers pass, since they spoil only their property.

    Attributes:
        decode: Returns the value at an index of a text, and its end.
    """

    def __init__(self, number: Callable[[str], Any] = float, *, is_private: bool = False) -> None:
        decoder = json.JSONDecoder(object_pairs_hook=_unique_keys, parse_float=number)
        self.decode, self._is_private = decoder.raw_decode, is_private

    def near(self, text: str) -> str:
        """Returns the words that show where a fault is. They quote no private file."""
        return "" if self._is_private else f" at {excerpt(text)}"


PLAIN: Final = JsonReading()


def begins_like_json(start: bytes, name: str) -> bool:
    """Returns whether a file is JSON. A table may begin with ``[Time]`` or a GUID in braces."""
    text = start.decode(json.detect_encoding(start), errors="replace").lstrip(_BLANK)
    is_named_so = name.lower().endswith(_SUFFIXES) and text.startswith(("{", "[", "/", "`"))
    return is_named_so or _START.match(text) is not None


def json_values(
    path: Path, name: str, reading: JsonReading = PLAIN
) -> Generator[tuple[Position, Any]]:
    """Yields the outermost values of a file. If each is on one line, it holds one at a time.

    Raises:
        LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE):
        with path.open("rb") as file:
            encoding = json.detect_encoding(file.read(4))
        with path.open(encoding=encoding) as stream:
            try:
                yield from _values_of_stream(stream, name, reading)
            except UnicodeDecodeError as error:
                near = error.object[max(error.start - 12, 0) : error.start + 12].decode("latin-1")
                detail = f"{name} is not {error.encoding.upper()}{reading.near(near)}"
                raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; save it as UTF-8") from None


def _values_of_stream(
    stream: TextIO, name: str, reading: JsonReading
) -> Iterator[tuple[Position, Any]]:
    number, has_values = 0, False
    while line := stream.readline(DOCUMENT_CHARACTERS_MAX + 1):
        number += 1
        check_size(len(line), name)
        if not (text := line.strip(_BLANK)):
            continue
        try:
            value, end = reading.decode(text)
        except ValueError, RecursionError:
            value, end = None, 0
        if end == len(text):
            yield Position(name, number), value
        elif has_values:
            yield from values_of_text(line, Position(name, number), reading)
        else:
            line += stream.read(DOCUMENT_CHARACTERS_MAX + 1 - len(line))
            check_size(len(line), name)
            yield from values_of_text(line, Position(name, number), reading)
        has_values = True


def check_size(size: int, name: str) -> None:
    """Raises FILE_TOO_LARGE for a document that is too large to parse in one piece."""
    if size > DOCUMENT_CHARACTERS_MAX:
        limit = f"{DOCUMENT_CHARACTERS_MAX >> 20} MiB"
        detail = f"{name} has a document of more than {limit}; JSON lines may be longer in all"
        raise LedgerError(Code.FILE_TOO_LARGE, detail)


def values_of_text(
    text: str, start: Position, reading: JsonReading = PLAIN
) -> Iterator[tuple[Position, Any]]:
    """Yields the values that follow each other in a text, or raises FILE_UNREADABLE."""
    position = start
    counted = 0
    index = 0
    while (blanks := _BLANKS.match(text, index)) and (index := blanks.end()) < len(text):
        position = position._replace(line=position.line + text.count("\n", counted, index))
        counted = index
        try:
            value, index = reading.decode(text, index)
        except (ValueError, RecursionError) as error:
            where, problem = _fault(error, start, position, reading)
            fields = {"problem": problem}
            raise LedgerError(Code.FILE_UNREADABLE, f"{where}: {problem}", fields=fields) from None
        yield position, value


def _fault(
    error: Exception, start: Position, position: Position, reading: JsonReading
) -> tuple[Position, str]:
    if isinstance(error, _RepeatedKeyError):
        return position, f"in the JSON from here, an object has {excerpt(error.args[0])} twice"
    if isinstance(error, RecursionError):
        return position, "the JSON is nested hundreds of levels deep"
    if not isinstance(error, json.JSONDecodeError):
        return position, "in the JSON from here, a number has thousands of digits"
    rest = error.doc[error.pos :].rstrip(_BLANK)
    line = start.line + error.doc.count("\n", 0, error.pos if rest else len(error.doc.rstrip()))
    if not rest or (error.msg.startswith("Unterminated") and "\n" not in rest):
        return start._replace(line=line), "the JSON ends early, so it is truncated"
    reason = error.msg.removesuffix(" at").lower()
    return start._replace(line=line), f"the JSON is broken{reading.near(rest)} ({reason})"

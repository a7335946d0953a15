"""Opens any text file, also one with a logger's padding, or with odd bytes in its titles.

Such a file is read from a mended copy. NUL bytes in the middle of a value stay a reason to refuse
it: a card that loses power leaves them in place of data.
"""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import Final

from twinledger.bulk.packages import Scratch
from twinledger.bulk.records import advised_options
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import HEAD_ROWS, Table, first_block
from twinledger.bulk.tables.text.code_pages import MIXED
from twinledger.bulk.tables.text.delimited import open_delimited
from twinledger.bulk.tables.text.encodings import (
    LINE_CHARACTERS_MAX,
    pieces_of,
    text_of,
    unicode_form,
)
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.patterns import lazy_pattern

_PADDING: Final = lazy_pattern(
    r"^[\0\x1a]++|^\xff{2,}+\Z|(?<![\0\x1a])(?:[\0\x1a]++\Z|[\0\x1a]{1,255}+(?=[\r\n])"
    r'|\0{1,32}+(?=[,;|\t"]))'
)
"""A lost sector has at least 512 bytes, so it never passes for the padding of a cell or a line."""
_UNKNOWN: Final = "\ufffd"


def open_text(path: Path, name: str, mapping: TableMapping) -> Table:
    """Opens a text file as `open_delimited` does."""
    if mapping.encoding and mapping.encoding.startswith(MIXED):
        return _open_mixed(path, name, mapping)
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - 6))
        is_padded = file.read().rstrip(b"\0\r\n").endswith((b"\x1a", b"\xff\xff"))
    result = None if is_padded else _opened(path, name, mapping)
    if isinstance(result, Table):
        return result
    scratch = Scratch(path, name)
    copy = scratch.add(_unpadded(path))
    padding = path.stat().st_size - copy.stat().st_size
    if padding or result is None:
        result = _opened(copy, name, mapping)
    if isinstance(result, Table):
        table = result
    elif mended := _below_odd_titles(copy, name, mapping, scratch):
        table = mended
    else:
        scratch.close()
        raise result
    if padding:
        table.notes.append(f"bytes of padding, such as NUL or Ctrl-Z, are ignored: {padding:,}")
    table.blocks = scratch.kept_for(table.blocks)
    return table


def _open_mixed(path: Path, name: str, mapping: TableMapping) -> Table:
    scratch = Scratch(path, name)
    copy = scratch.add(
        text_of(piece, name, mapping.encoding, "")[0].encode() for piece in pieces_of(path)
    )
    table = open_text(copy, name, replace(mapping, encoding="utf-8"))
    table.blocks = scratch.kept_for(table.blocks)
    return table


def _opened(path: Path, name: str, mapping: TableMapping) -> Table | LedgerError:
    """Returns the table, or the error if it is about the encoding."""
    try:
        return open_delimited(path, name, mapping)
    except LedgerError as error:
        if "encoding" not in advised_options(error):
            raise
        return error


def _unpadded(path: Path) -> Iterator[bytes]:
    form = unicode_form(path)
    codec = "latin-1" if form.startswith("utf-8") else form
    if codec != "latin-1":
        with path.open("rb") as raw:
            codec += "" if codec.endswith("e") else "-le" if raw.read(1) == b"\xff" else "-be"
    with path.open(encoding=codec, errors="replace", newline="") as file:
        while line := file.readline(LINE_CHARACTERS_MAX):
            if "\0" in line or "\x1a" in line or line[-1] not in "\r\n":
                # In UTF-16, a last byte of padding is half a character.
                line = _PADDING.sub("", line.removesuffix(_UNKNOWN))
            yield line.replace(_UNKNOWN, "\0").encode(codec)  # other damage stays damage


def _below_odd_titles(
    path: Path, name: str, mapping: TableMapping, scratch: Scratch
) -> Table | None:
    """Returns the table if all that is not UTF-8 stands above its header."""
    if mapping.encoding or not unicode_form(path).startswith("utf-8"):
        return None
    with path.open("rb") as file:
        lines = file.read(LINE_CHARACTERS_MAX).splitlines(keepends=True)
        head = [line.decode(errors="replace").replace("\0", _UNKNOWN) for line in lines[:HEAD_ROWS]]
        last = max((line for line, text in enumerate(head, 1) if _UNKNOWN in text), default=0)
        if last in (0, len(head)):
            return None
        rest = iter(lambda: file.read(LINE_CHARACTERS_MAX), b"")
        copy = scratch.add(chain(map(str.encode, head), lines[HEAD_ROWS:], rest))
    with suppress(LedgerError):  # the question about the encoding comes first
        table = open_delimited(copy, name, mapping)
        names = "".join(chain(table.header, *table.units))
        block = first_block(table)
        first = min([*block.lines[:1], *(line for line, _ in block.misfits)], default=0)
        if names and _UNKNOWN not in names and first > last:
            table.notes.append(f"line {last} is not UTF-8, but holds neither names nor data")
            return table
    return None

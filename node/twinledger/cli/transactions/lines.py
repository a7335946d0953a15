"""Reads the input of `tx submit` and `tx sign`: one transaction on each line of JSON."""

import io
import json
from collections.abc import AsyncIterator, Iterator
from typing import Final, NamedTuple

import click

from twinledger.client import Code, LedgerError, Operation, Screening, operations
from twinledger.core.ledger import json_form
from twinledger.system.files import platform
from twinledger.system.files.text import LineSplitter

_PIECE_BYTES: Final = 65_536


class Line(NamedTuple):
    """A transaction, and the number of its line from 1."""

    number: int
    operations: list[Operation]


class _Parser:
    """Parses the pieces of one input."""

    def __init__(self) -> None:
        self._splitter = LineSplitter(json_form.MAX_CHARACTERS)
        self._number = 1

    def feed(self, piece: bytes) -> Iterator[Line]:
        """Yields the lines that a piece completes, but no blank one; an empty piece is the end."""
        try:
            for text in self._splitter.feed(piece):
                if text.strip():
                    yield Line(self._number, _operations(text))
                self._number += 1
        except LedgerError as error:
            raise _in_line(error, self._number) from error


def _operations(line: bytes) -> list[Operation]:
    try:
        content = json_form.parse(line.decode())
    except UnicodeDecodeError:
        raise LedgerError(Code.BAD_REQUEST, "it is not UTF-8") from None
    except LedgerError as error:
        if not isinstance(syntax := error.__cause__, json.JSONDecodeError):
            raise
        # The parser's own text counts lines too, and it has seen only this one.
        detail = f"not JSON: {syntax.msg.removesuffix(' at')} at column {syntax.colno}"
        raise LedgerError(error.code, detail) from None
    if not isinstance(content, list):
        return [operations.from_json(content)]
    if not content:
        raise LedgerError(Code.NO_OPERATIONS)
    return [
        operations.from_json(operation_json, f"[{index}]")
        for index, operation_json in enumerate(content)
    ]


def _in_line(error: LedgerError, number: int) -> LedgerError:
    detail = f"line {number}: {error.detail}" if error.detail else f"line {number}"
    return LedgerError(error.code, detail)


async def check_file(screening: Screening, file: io.BufferedIOBase) -> None:
    """Checks every line of a file, and goes back to where it began."""
    start = file.tell()

    def read_lines() -> Iterator[Line]:
        file.seek(start)
        return _lines(file)

    await screening.check_file(read_lines)
    file.seek(start)


def _lines(file: io.BufferedIOBase) -> Iterator[Line]:
    parser = _Parser()
    piece = None
    while piece != b"":
        piece = file.read1(_PIECE_BYTES)
        yield from parser.feed(piece)


def only_transaction(file: io.BufferedIOBase, option: str) -> list[Operation]:
    """Returns the transaction of an input that must have exactly one."""
    lines = _lines(file)
    first = next(lines, None)
    count = sum(1 for _ in lines) + (first is not None)
    if first is None or count > 1:
        raise click.UsageError(f"{option} is for one transaction, not {count}")
    return first.operations


async def groups_of(file: io.BufferedIOBase, size: int) -> AsyncIterator[list[Line]]:
    """Yields at most `size` lines at a time, and never holds one back to wait for more input.

    Raises:
        LedgerError: A line is invalid. The error names it, and follows the lines before it.
    """
    parser = _Parser()
    piece = None
    while piece != b"":
        await platform.until_readable(file)  # the loop has outcomes to report meanwhile
        piece = file.read1(_PIECE_BYTES)
        group = []
        try:
            for line in parser.feed(piece):
                group.append(line)
                if len(group) == size:
                    yield group
                    group = []
        except LedgerError:
            if group:
                yield group
            raise
        if group:
            yield group

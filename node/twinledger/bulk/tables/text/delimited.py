"""Opens CSV and TSV files, with Python's own libraries only."""

import csv
import re
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, islice, repeat
from pathlib import Path
from typing import Final, TextIO

from twinledger.bulk.tables.headings.body import headed_table
from twinledger.bulk.tables.headings.header import (
    TITLE_ROWS_MAX,
    find_heading,
    names_a_column,
)
from twinledger.bulk.tables.headings.heading import Heading
from twinledger.bulk.tables.headings.shapes import DIGITS, NUMBER, TIME, WORD, Shape
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import (
    CELL_CHARACTERS_MAX,
    HEAD_ROWS,
    Block,
    Row,
    Table,
    check_width,
    quoted,
)
from twinledger.bulk.tables.text.aligned import cells_in, has_remarks, head_rows
from twinledger.bulk.tables.text.encodings import ASSUMED, LINE_CHARACTERS_MAX, encoding_of
from twinledger.bulk.tables.text.nem import open_nem
from twinledger.bulk.tables.text.wrappers import as_quoted, may_be_wrapped, unwrapped, unwrapper
from twinledger.core.inputs.dates import looks_like_time
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.system.files.user_files import errors_naming

NO_LINE_END: Final = "its last line has no line end; check that the file is complete"
_BLOCK_CHARACTERS: Final = 2**19
_HEAD_CHARACTERS: Final = 2**18
_TAIL_BYTES: Final = 2**14
_SEPARATORS: Final = ("\t", ";", ",", "|")
"""The first wins a tie: a comma between semicolons is a decimal mark more often than not."""
_SPACES: Final = "  "
"""Stands for any run of spaces and tabs."""
_REMARKS: Final = {"\t": "separator tab", _SPACES: "separator spaces"}
_SPACE_AFTER_QUOTE: Final = r'(?<=[^"{0}]") +(?=[{0}\r\n])'
_BY_NAME: Final = {
    "spaces": _SPACES,
    "tab": "\t",
    "\\t": "\t",
    "space": " ",
    "comma": ",",
    "semicolon": ";",
}
_STATED: Final = re.compile(r'"?sep=(.)"?\s*', re.IGNORECASE)
_UNSPLIT: Final = lazy_pattern(r"\d\d?:\d\d[\d:.]*(?i: ?[ap]m)?[;\t|] *-?\d+(?![\d:])")
"""Matches the text after the comma in 07.08.25,00:20;22;55."""
_WEIGHT_OF_HEADER: Final = 5
_LINES_TRIED: Final = 30


def open_delimited(path: Path, name: str, mapping: TableMapping) -> Table:
    """Finds the encoding, the separator and the header of a text file."""
    encoding = encoding_of(path, name, mapping.encoding)
    with path.open(encoding=encoding, newline="") as file:
        start = file.readlines(_HEAD_CHARACTERS)[:TITLE_ROWS_MAX]
    if meters := open_nem(path, name, encoding, start, mapping):
        meters.is_encoding_assumed = encoding == ASSUMED and not mapping.encoding
        return meters
    stated = _STATED.fullmatch(start[0]) if start else None
    separator = _given(mapping) or (stated[1] if stated else _separator(start, mapping))
    text = _Text(path, name, encoding, separator, unwrapper("".join(start[:1])))
    heading = find_heading(name, text.head(1 if stated else 0, mapping.header_row or 0), mapping)
    if separator[0] == " " and heading.short_width and not heading.is_confirmed:
        raise heading.misfit_error(name, heading.short_width)
    if separator == _SPACES and has_remarks(start[heading.first_line - 1 :], len(heading.header)):
        heading.header.append("")
        heading.widths.add(len(heading.header))
    check_width(name, len(heading.header))
    remarks = [] if encoding.startswith("utf-8") else [f"encoding {encoding.upper()}"]
    remarks.append(_REMARKS.get(separator, f'separator "{separator}"'))
    table = headed_table(heading, name, lambda: text.blocks(heading), remarks, text.tail())
    table.separator = separator
    table.is_encoding_assumed = encoding == ASSUMED and not mapping.encoding
    if not text.has_last_line_end():
        table.notes.append(NO_LINE_END)
    return table


def _given(mapping: TableMapping) -> str | None:
    separator = mapping.separator and _BY_NAME.get(mapping.separator.lower(), mapping.separator)
    if separator and separator != _SPACES and (len(separator) != 1 or separator in '"\r\n'):
        detail = f"--separator takes one character, tab, space or spaces, not {quoted(separator)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return separator


def _separator(lines: Sequence[str], mapping: TableMapping) -> str:
    """Returns the separator that gives the most rows of one width, with times and a header."""
    if len(lines) > HEAD_ROWS and not (
        mapping.id or any('"' in line and line.count('"') % 2 for line in lines)
    ):
        lines = [*lines[: HEAD_ROWS // 4], *lines[-HEAD_ROWS * 3 // 4 :]]  # titles may be many
    lines = lines[:HEAD_ROWS]

    def score(separator: str) -> int:
        rows: list[list[str]] = []
        with suppress(csv.Error):  # it is reported when the file is read
            rows.extend(csv.reader(lines, delimiter=separator, skipinitialspace=True))
        begins_with_time = bool(rows and rows[0][1:]) and looks_like_time(rows[0][0])
        rows = [[*map(unwrapped, row[:100])] for row in rows if len(row) > 1]
        return (
            max(Counter(map(len, rows)).values(), default=0)
            + sum(any(map(looks_like_time, row)) for row in rows)
            - _WEIGHT_OF_HEADER * sum(bool(_UNSPLIT.match(row[1])) for row in rows)
            + begins_with_time
            + (_WEIGHT_OF_HEADER if any(names_a_column(row, mapping) for row in rows) else 0)
        )

    scores = {
        separator: score(separator)
        for separator in _SEPARATORS
        if any(separator in line for line in lines)
    }
    best = max(scores, key=scores.__getitem__) if any(scores.values()) else ","
    return (
        _SPACES if not (mapping.id or mapping.source_column) and _is_aligned(lines, best) else best
    )


def _is_aligned(lines: Sequence[str], separator: str) -> bool:
    """Returns whether spaces set the numbers of most lines apart, and this separator does not."""
    votes = 0
    for line in lines[:: 1 + len(lines) // _LINES_TRIED]:
        spaced = Shape((0, cells_in(line))).forms
        other = Shape(
            (0, [unwrapped(part.strip()).strip('"') for part in line.split(separator)])
        ).forms
        numbers = spaced.count(NUMBER)
        is_split = other.count(NUMBER) > numbers or (NUMBER in other and DIGITS not in other[:1])
        if len(other) > 1 and (TIME in other or is_split):
            votes -= TIME in other[:1] or 2 * other.count(WORD) < len(other) or len(other) > 2  # noqa: PLR2004
        elif (
            numbers
            and 2 * spaced.count(WORD) < len(spaced)
            and DIGITS not in spaced[:2]
            and len(spaced) > 1
        ):
            votes += 1
    return votes > 0


@dataclass(frozen=True, slots=True)
class _Text:
    """A text file whose lines are known to be bounded."""

    path: Path
    name: str
    encoding: str
    separator: str
    unwrap: Callable[[str], str]

    def head(self, lines_skipped: int, header_line: int) -> Iterator[Row]:
        """Yields the first rows that are not empty. A title may have any quotes."""
        line = max(lines_skipped, header_line - TITLE_ROWS_MAX)
        with self._opened(line) as file:
            lines = [
                *islice(file, max(0, header_line - line)),
                *file.readlines(LINE_CHARACTERS_MAX),
            ]
        if self.separator == _SPACES:
            filled = (numbered for numbered in enumerate(lines, line + 1) if numbered[1].strip())
            yield from head_rows(list(islice(filled, TITLE_ROWS_MAX // 3)))
            return
        index = 0
        while index < len(lines):
            text = lines[index]
            rest = map(lines.__getitem__, range(index + 1, len(lines)))
            try:
                (row,), end = self._parsed([text], rest, line + index)
            except LedgerError:  # in a row of data, it is raised again when that is read
                if len(text) > CELL_CHARACTERS_MAX:
                    raise
                end = line + index + 1
                row = end, next(csv.reader([text], delimiter=self.separator, skipinitialspace=True))
            index = end - line
            if any(map(str.strip, row[1])):
                check_width(self.name, len(row[1]))
                yield row

    def tail(self) -> list[Row]:
        """Returns the last rows, without their line numbers."""
        with self.path.open("rb") as file:
            mark = file.read(4)  # it may give the byte order
            file.seek(max(4, (self.path.stat().st_size - _TAIL_BYTES) // 4 * 4))
            text = (mark + file.read(_TAIL_BYTES + 4)).decode(self.encoding, "replace")
        lines = text.splitlines(keepends=True)[1:]
        if self.separator == _SPACES:
            return [(0, cells_in(line)) for line in lines]
        # Each line is read alone, since the first may begin within quotes.
        rows = (
            next(csv.reader([line], delimiter=self.separator, skipinitialspace=True))
            for line in lines
        )
        return [(0, [*map(self.unwrap, row)]) for row in rows]

    def has_last_line_end(self) -> bool:
        with self.path.open("rb") as file:
            file.seek(max(0, self.path.stat().st_size - 4))
            return file.read().rstrip(b"\0").endswith((b"\n", b"\r"))

    def blocks(self, heading: Heading) -> Iterator[Block]:
        width = len(heading.header)
        line = heading.first_line - 1
        with errors_naming(Path(self.name), Code.FILE_UNREADABLE), self._opened(line) as file:
            while lines := file.readlines(_BLOCK_CHARACTERS):
                if columns := self._split(lines, width):
                    yield Block(range(line + 1, line + 1 + len(lines)), columns)
                    line += len(lines)
                else:
                    rows, line = self._parsed(lines, file, line)
                    yield self._block(rows, heading, is_cut=lines[-1][-1] not in "\r\n")

    def _opened(self, lines_skipped: int) -> TextIO:
        file = self.path.open(encoding=self.encoding, newline="")
        for _ in islice(iter(file.readline, ""), lines_skipped):
            pass
        return file

    def _split(self, lines: list[str], width: int) -> list[list[str]] | None:
        """Returns the columns of lines without quotes or faults. It takes half the time of csv."""
        separator = self.separator
        text = "".join(lines)
        if '"' in text or separator[0] == " " or max(map(len, lines)) > CELL_CHARACTERS_MAX:
            return None
        if may_be_wrapped(text) or set(map(str.count, lines, repeat(separator))) != {width - 1}:
            return None
        if "\r" in text:
            text = text.replace("\r\n", "\n").replace("\r", "\n")
        if f"\n{separator * (width - 1)}\n" in f"\n{text}\n":
            return None
        cells = text.removesuffix("\n").replace("\n", separator).split(separator)
        return [cells[index::width] for index in range(width)]

    def _parsed(self, lines: list[str], file: Iterator[str], line: int) -> tuple[list[Row], int]:
        """Returns the rows that begin in these lines, and the number of the last line read."""
        if not may_be_wrapped("".join(lines)):
            return self._rows(lines, file, line)
        bare = (line.lstrip("\ufeff") or "\n" for line in lines)  # appended with a mark each
        rows, line = self._rows([as_quoted(text, self.separator) for text in bare], file, line)
        return [(number, [*map(self.unwrap, cells)]) for number, cells in rows], line

    def _rows(self, lines: list[str], file: Iterator[str], line: int) -> tuple[list[Row], int]:
        if self.separator == _SPACES:
            return list(enumerate(map(cells_in, lines), line + 1)), line + len(lines)
        if any('" ' in line for line in lines):
            padding = re.compile(_SPACE_AFTER_QUOTE.format(re.escape(self.separator)))
            lines = lines if self.separator == " " else [padding.sub("", line) for line in lines]
        rows: list[Row] = []
        source = chain(lines, self._rest_of_row(file, line))
        reader = csv.reader(source, delimiter=self.separator, skipinitialspace=True, strict=True)
        done = 0
        try:
            while done < len(lines):
                rows.append((line + done + 1, next(reader)))
                done = reader.line_num
        except csv.Error as error:
            raise self._damage(error, line + done + 1) from None
        return rows, line + done

    def _rest_of_row(self, file: Iterator[str], line: int) -> Iterator[str]:
        size = 0
        for text in file:
            if (size := size + len(text)) > LINE_CHARACTERS_MAX:
                detail = f"{self.name}: a row after line {line} has more than the limit of"
                raise LedgerError(
                    Code.FILE_TOO_LARGE, f"{detail} {LINE_CHARACTERS_MAX:,} characters"
                )
            yield text

    def _damage(self, error: csv.Error, line: int) -> LedgerError:
        code = Code.FILE_UNREADABLE
        cause = f"a quote is misplaced ({error})"
        if "field limit" in str(error):
            code = Code.FILE_TOO_LARGE
            cause = (
                f"a cell has more than the limit of {CELL_CHARACTERS_MAX:,} characters, or its"
                " quote is never closed"
            )
        elif "end of data" in str(error):
            cause = "a quote is never closed; the file may be truncated"
        return LedgerError(code, f"{self.name}, line {line}: {cause}")

    def _block(self, rows: list[Row], heading: Heading, *, is_cut: bool) -> Block:
        block = heading.block(row for row in rows if any(map(str.strip, row[1])))
        check_width(self.name, max((len(cells) for _, cells in block.misfits), default=0))
        line, cells = rows[-1]
        if (
            is_cut
            and 1 < len(cells) < min(heading.widths)
            and any(cells)
            and heading.is_data(cells)
        ):
            detail = f"{self.name}, line {line}: the file ends in the middle of a row"
            raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; it may be truncated")
        return block

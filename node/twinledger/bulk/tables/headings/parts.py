"""Reads a file whose heading changes as one table for each heading, in one pass."""

import pickle
import tempfile
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from hashlib import sha256
from itertools import chain, islice
from typing import IO, Final

from twinledger.bulk.records import Record, SampleRun
from twinledger.bulk.tables.columns import column_in
from twinledger.bulk.tables.headings.body import Body, HeadedTable, headed_table, rows_of
from twinledger.bulk.tables.headings.column_groups import footer_in, group_units
from twinledger.bulk.tables.headings.header import find_heading
from twinledger.bulk.tables.headings.heading import Heading, essence
from twinledger.bulk.tables.headings.shapes import Shape
from twinledger.bulk.tables.headings.titles import stated_sensor, unit_titles
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.row_counts import rows_read
from twinledger.bulk.tables.table import BLOCK_CELLS, Block, Row, Table, quoted
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes

PARTS_MAX: Final = 10_000
LATER_PARTS: Final = "rows after the first part"
_ROWS_AHEAD: Final = 20
_LABEL_MAX: Final = 40
_NOTED_MAX: Final = 8
_BY_COLUMN: Final = (
    "time",
    "column",
    "ignore",
    "text",
    "number",
    "unit",
    "convert",
    "rename",
    "group_by",
)


def read_parts(
    table: Table, mapping: TableMapping, read: Callable[[Table, TableMapping], Iterator[Record]]
) -> Iterator[Record]:
    """Yields the records of the parts that --parts chooses, each read by `read`."""
    if mapping.parts not in ("join", "apart", "first"):
        detail = f"--parts takes join, apart or first, not {quoted(mapping.parts)}"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not isinstance(table, HeadedTable):
        yield from read(table, replace(mapping, parts=None))
        return
    heading = table.heading
    rows = _Rows(chain.from_iterable(map(rows_of, table.unsorted())))
    options = _Options(table, mapping)
    labels = dict[str, object]()
    for number in range(1, PARTS_MAX + 1):
        body = Body(heading)
        with tempfile.TemporaryFile(prefix="twinledger-import-") as spool:
            footer = _fill(spool, body, rows, len(heading.header))
            # Where the first part has no title, the lines between two parts end the earlier one.
            footer += (
                shape.row for shape in body.next_part if not (table.titles or shape.filled[1:])
            )
            part = table if number == 1 else _table(table, heading)
            texts = [*footer_in(footer, heading), *footer_in(table.tail, heading)]
            units = group_units(heading, texts)[0]
            part = replace(
                part, blocks=partial(_spooled, spool), group_units=units, sheet=table.sheet
            )
            is_alone = number == 1 and not body.next_part
            if not is_alone and number <= _NOTED_MAX:
                titles = f", below {quoted(' '.join(part.titles))}" if part.titles else ""
                yield table.note(f"part {number} begins in line {heading.first_line}{titles}")
            if number > 1 and mapping.start:
                raise _start_error(table.name, heading.first_line)
            label = _label(heading, number, labels)
            for record in read(part, options.of(part)):
                if mapping.parts == "apart" and isinstance(record, SampleRun):
                    record.add_prefix(f"{label}/")
                yield record
        # Where the times begin again, the same title is that of another sensor.
        labels = dict.fromkeys(labels) if body.begins_again else labels
        rows.put_back([shape.row for shape in body.next_part])
        if mapping.parts == "first":
            yield from _left_out(table, rows, LATER_PARTS)
        if mapping.parts == "first" or not body.next_part:
            options.check_all_used()
            return
        head = list(islice(rows, len(body.next_part) + _ROWS_AHEAD))
        heading = _next_heading(table.name, heading, body.next_part, head, mapping)
        rows.put_back([row for row in head if row[0] >= heading.first_line])
        above = (row for row in head if row[0] < heading.first_line)
        yield from _left_out(table, above, "rows of a further heading")
    detail = f"{table.name} has more than the limit of {PARTS_MAX:,} parts"
    raise LedgerError(Code.FILE_TOO_LARGE, detail)


def _start_error(name: str, line: int) -> LedgerError:
    detail = f"{name}, line {line}: a further part begins, and --start is that of one"
    advice = "add --parts first, and --header-row for a later one"
    return LedgerError(Code.BAD_REQUEST, f"{detail}: {advice}")


def _label(heading: Heading, number: int, labels: dict[str, object]) -> str:
    """Returns a part's name: its title if it has one, so that the parts' order does not matter."""
    rows = [*heading.titles, *(row for row in heading.rows[1:] if len(row.filled) == 1)]
    titles = [heading.title(row).strip("#/*-=: ") for row in rows]
    text = " ".join(" ".join(titles).replace("/", " ").split())
    if len(text) > _LABEL_MAX:
        text = stated_sensor(titles) or f"part {sha256(text.encode()).hexdigest()[:8]}"
    own = titles, [row.texts for row in heading.rows]
    return text if text and labels.setdefault(text, own) == own else f"{text} part {number}".strip()


class _Rows:
    """The rows of a file. Those that were read ahead can be put back."""

    def __init__(self, rows: Iterator[Row]) -> None:
        self._rows = rows
        self._ahead = deque[Row]()

    def __iter__(self) -> "_Rows":
        return self

    def __next__(self) -> Row:
        return self._ahead.popleft() if self._ahead else next(self._rows)

    def put_back(self, rows: list[Row]) -> None:
        self._ahead.extendleft(reversed(rows))


class _Options:
    """Gives each part the options for the columns that it has."""

    def __init__(self, first: Table, mapping: TableMapping) -> None:
        self._first, self._mapping = first, mapping
        self._unused = {(key, option) for key in _BY_COLUMN for option in getattr(mapping, key)}

    def of(self, part: Table) -> TableMapping:
        kept = {
            key: tuple(
                option for option in getattr(self._mapping, key) if self._applies(part, option)
            )
            for key in _BY_COLUMN
        }
        self._unused -= {(key, option) for key in kept for option in kept[key]}
        kept["column"] = kept["column"] or self._mapping.column  # none would mean all
        return TableMapping.of(self._mapping.given() | kept | {"parts": None})

    def check_all_used(self) -> None:
        if self._unused:
            key, text = min(self._unused)
            detail = (
                f"{self._first.name} has no column for --{key.replace('_', '-')} {quoted(text)}"
            )
            raise LedgerError(Code.BAD_REQUEST, detail)

    def _applies(self, part: Table, text: str) -> bool:
        wanted = column_in(part, text)[0]
        if (index := part.find(wanted)) is None:
            return text.startswith("*") or bool(self._mapping.series_column)
        name = part.header[index]
        first = self._first.header[index : index + 1]
        if wanted.isdecimal() and part.reference(index) != wanted and [name] != list(first):
            detail = f"{part.name}: column {wanted} differs between the parts; give its name"
            raise LedgerError(Code.BAD_REQUEST, detail)
        return True


def _fill(spool: IO[bytes], body: Body, rows: _Rows, width: int) -> list[Row]:
    """Writes a part, and returns the remarks below it."""
    while not body.next_part and (row := next(rows, None)):
        _write(spool, body.sort(chain([row], islice(rows, BLOCK_CELLS // width))))
    _write(spool, end := body.end())
    return [row for row, _ in end.remarks]


def _write(spool: IO[bytes], block: Block) -> None:
    if block.lines or block.misfits or block.remarks:
        raw = pickle.dumps(block)  # unlike marshal, it keeps `Unwrapped` cells
        spool.write(len(raw).to_bytes(8) + raw)


def _spooled(spool: IO[bytes]) -> Iterator[Block]:
    position = spool.seek(0)
    while size := int.from_bytes(spool.read(8)):
        yield pickle.loads(spool.read(size))  # noqa: S301 - written by `_write`
        position = spool.seek(position + 8 + size)  # another pass may have run meanwhile


def _table(first: HeadedTable, heading: Heading) -> Table:
    own = headed_table(heading, first.name, first.blocks, first.remarks, first.tail)
    own.separator, own.titles = first.separator, own.titles or first.titles
    if not unit_titles(own.titles) and own.header == first.header:
        own.titles = [
            *own.titles,
            *(
                title
                for title in first.titles
                if not stated_sensor([title]) and (unit_titles([title]) or title in own.header)
            ),
        ]
    return own


def _next_heading(
    name: str, last: Heading, start: list[Shape], head: list[Row], mapping: TableMapping
) -> Heading:
    """Returns a part's heading. Below a title or units alone, the last header still holds."""
    *above, first = start
    like = [shape.line for shape in above if last.rows and shape.label == last.rows[0].label]
    columns = range(1, len(first.texts))
    units = [
        shape for shape in above if 2 * shape.unit_share(columns) >= 1 and not shape.names_times(0)
    ]
    labels = {title.label for title in last.titles}
    if not like and all(
        len(shape.filled) == 1 or shape in units or shape.label in labels for shape in above
    ):
        titles = [shape for shape in above if shape not in units] or last.titles
        rows = [*last.rows[:1], *units] if units else [row for row in last.rows if row.filled[1:]]
        return replace(
            last,
            first_line=first.line,
            titles=titles,
            rows=rows,
            units=units or last.units,
            strays=(),
        )
    end = next(
        (i for i in range(len(start), len(head)) if Shape(head[i]).anchor != first.anchor), None
    )
    with suppress_codes(Code.FILE_AMBIGUOUS):  # --header-row could answer for one part only
        heading = find_heading(
            name, head[:end], replace(mapping, header_row=like[-1] if like else None)
        )
        if last.is_confirmed or all(_fits(row, first) for row in heading.rows[:1]):
            return heading
    detail = f"{name}, line {start[0].line}: the heading does not fit the rows below it"
    raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; correct it, or add --parts first")


def _fits(header: Shape, row: Shape) -> bool:
    return len(essence(header)) <= row.width and len(essence(row)) <= header.width


def _left_out(table: Table, rows: Iterator[Row], kind: str) -> Iterator[Record]:
    for row in rows:
        yield from rows_read(table, Block([], [], remarks=[(row, kind)]), 0)

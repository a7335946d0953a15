"""Reads the samples of one series from a table, and writes them as CSV.

What is written can be read again, with the same times, values and types. CSV needs no extra.
"""

import math
import re
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from twinledger.cli.shell.arguments import value_of
from twinledger.cli.shell.numerals import doubtful_numerals
from twinledger.client.samples import Samples, sample_of
from twinledger.client.wire import PropertyValue
from twinledger.exchange.records import Gaps, Loss, Note, Refusal, SampleRun
from twinledger.exchange.tables import times, values
from twinledger.exchange.tables.cells import cell_text, written
from twinledger.exchange.tables.delimited import NO_LINE_END
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.reading import open_table
from twinledger.exchange.tables.samples import SampleReader
from twinledger.exchange.tables.table import WRONG_WIDTH, Table, quoted
from twinledger.files.user_files import errors_naming, read_file
from twinledger.ledger import json_form
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import shortened

_INT: Final = re.compile(r"[+-]?\d{1,19}", re.ASCII)
_DOUBLE: Final = re.compile(r"(?ai)[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)")
"""More than JSON's numbers, because spreadsheets and loggers write more."""
_STANDARD_INPUT: Final = "standard input"
_FILE_CODES: Final = (Code.FILE_AMBIGUOUS, Code.FILE_UNREADABLE, Code.FILE_TOO_LARGE)
"""Programs know these faults of a file of samples as BAD_REQUEST."""
_REFUSALS: Final = {
    times.NO_TIME: (
        Code.BAD_REQUEST,
        "is not a time like 2027-03-01 08:00:00; --time-format takes another pattern",
    ),
    values.NO_NUMBER: (
        Code.BAD_VALUE,
        "is not a number, but other values are; --gap TEXT leaves it out",
    ),
    values.NOT_FINITE: (Code.NOT_FINITE, "is not finite; --gap TEXT leaves it out"),
}


@dataclass(slots=True)
class SampleFile:
    """The samples of a file, in its order.

    Attributes:
        name: What errors call the file.
        times_us: The times, microseconds since 1970.
        values: The values.
        texts: The values as they were written.
        lines: The number of each sample's line, from 1.
        zoneless: Whether any time had no zone, and was read as UTC.
        gaps: The number of rows that are left out for having no reading.
        notes: How the file was read, if it is more than plain CSV with a time and a value.
    """

    name: str
    times_us: list[int] = field(default_factory=list)
    values: list[PropertyValue] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    zoneless: bool = False
    gaps: int = 0
    notes: list[str] = field(default_factory=list)

    @property
    def numerals(self) -> list[str]:
        """The values that were read as numbers, as they were written."""
        return [text for text, v in zip(self.texts, self.values, strict=True) if _is_number(v)]

    def as_texts(self) -> "SampleFile":
        """Returns the same samples, with each number as the text that was written."""
        pairs = zip(self.texts, self.values, strict=True)
        return replace(self, values=[text if _is_number(v) else v for text, v in pairs])


def read_samples(
    path: Path, mapping: TableMapping | None = None, series: str = "", *, as_text: bool = False
) -> SampleFile:
    """Reads a file as `parse_samples` does; `-` is standard input."""
    if str(path) == "-":
        name, raw = _STANDARD_INPUT, sys.stdin.buffer.read()
    else:
        name, raw = str(path), read_file(path, Code.BAD_REQUEST)
    return parse_samples(name, raw, mapping, series, as_text=as_text)


def parse_samples(
    name: str,
    raw: bytes,
    mapping: TableMapping | None = None,
    series: str = "",
    *,
    as_text: bool = False,
) -> SampleFile:
    """Parses and checks a whole table. Of several columns, it takes the one named like `series`.

    With `as_text` every value is the text that was written.

    Raises:
        LedgerError: BAD_REQUEST, BAD_VALUE, or as `sample_of`; it names the line.
    """
    if not raw.strip():
        raise LedgerError(Code.BAD_REQUEST, f"{name} has no samples")
    mapping = replace(mapping or TableMapping(), text=("*",) * as_text, number=(), tags=None)
    with errors_naming(Path(name), Code.BAD_REQUEST), tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "samples")  # the reader goes through a file several times
        path.write_bytes(raw)
        try:
            return _samples_in(open_table(path, name, mapping), mapping, series)
        except LedgerError as error:
            if error.code in _FILE_CODES:
                raise LedgerError(Code.BAD_REQUEST, error.detail) from None
            raise


def _samples_in(table: Table, mapping: TableMapping, series: str) -> SampleFile:
    if table.name == _STANDARD_INPUT and NO_LINE_END in table.notes:
        table.notes.remove(NO_LINE_END)
    samples, reader = SampleFile(table.name), SampleReader(table, mapping, None, series or "value")
    names = set()
    for record in reader.records():
        match record:
            case SampleRun():
                names.add((record.twin, record.series))
                _add(samples, record)
            case Refusal():
                raise _error_of(record, table)
            case Gaps(number):
                samples.gaps += number
            case Loss(what, _) if (note := f"left out: {what}") not in samples.notes:
                samples.notes.append(note)
            case Note(text) if not text.startswith("line ") and not _is_plain(text, table):
                samples.notes.append(text)
    if len(names) > 1:
        detail = f"{table.name} has {len(names):,} series; only an import takes more than one"
        raise LedgerError(Code.BAD_REQUEST, detail)
    if not samples.lines:
        gaps = ", only gaps" if samples.gaps else ""
        raise LedgerError(Code.BAD_REQUEST, f"{table.name} has no samples{gaps}")
    (column,) = reader.layout.values
    cells = {
        line: cell
        for block in table.blocks()
        for line, cell in zip(block.lines, block.columns[column], strict=True)
    }
    samples.texts = [written(cells[each]) for each in samples.lines]
    samples.zoneless = reader.times.is_utc_assumed
    return samples


def _is_plain(note: str, table: Table) -> bool:
    return note.removesuffix(", no header") == f'{table.name}: separator ","'


def _add(samples: SampleFile, run: SampleRun) -> None:
    for line, *sample in zip(run.lines, run.times_us, run.values, strict=True):
        try:
            time_us, value = sample_of(*sample)
        except LedgerError as error:
            raise LedgerError(error.code, f"{run.file}, line {line}: {error.detail}") from None
        samples.times_us.append(time_us)
        samples.values.append(value)
        samples.lines.append(line)


def _error_of(refusal: Refusal, table: Table) -> LedgerError:
    code, words = _REFUSALS.get(refusal.cause) or (
        Code.BAD_VALUE if refusal.cause in values.CAUSES else Code.BAD_REQUEST,
        f"is one of the {refusal.cause}",
    )
    detail = f"{refusal.detail} {words}"
    if refusal.cause == WRONG_WIDTH:
        expected = f"{len(table.header)} cells"
        if (len(table.header), table.separator) == (len(("time", "value")), ","):
            expected = "a time, a comma and a value"
        detail = f"expected {expected}, not {quoted(table.separator.join(refusal.cells))}"
    elif table.is_encoding_assumed and not refusal.detail.isascii():
        code, detail = Code.BAD_REQUEST, f"not UTF-8, and in CP1252 {detail}"
    return LedgerError(code, f"{refusal.position}: {detail}")


def sample_value(text: str, *, as_text: bool = False) -> PropertyValue:
    """Parses a sample's value: a number, or else as `value_of` does; or takes it `as_text`.

    Raises:
        LedgerError: NOT_FINITE, or BAD_VALUE for an empty text or an int beyond 64 bits.
    """
    if not text:
        raise LedgerError(Code.BAD_VALUE, "the value is missing")
    if as_text:
        return text
    if _INT.fullmatch(text):
        return json_form.value_from_json(int(text))
    if text.lstrip("+-").isdigit() or not _DOUBLE.fullmatch(text):
        return value_of(text)
    if not math.isfinite(float(text)):
        raise LedgerError(Code.NOT_FINITE, _quoted(text))
    return float(text)


def numerals_in(text: str, value: PropertyValue) -> list[str]:
    """Returns a text that was read as a number, or the doubtful numbers in its list or map."""
    if isinstance(value, list | dict):
        return doubtful_numerals(text)
    return [text] if _is_number(value) else []


def _is_number(value: PropertyValue) -> bool:
    return type(value) in (int, float)


def _quoted(text: str) -> str:
    return ascii(shortened(text, 60, "..."))


def sample_lines(samples: Samples) -> Iterator[str]:
    """Yields a header and each sample as a line of ASCII."""
    has_numbers = any(map(_is_number, samples.values))
    yield "time,value"
    for time_us, value in samples:
        text = cell_text(value, has_numbers)
        if '"' in text or "," in text:
            text = '"' + text.replace('"', '""') + '"'
        yield f"{Timestamp(time_us).isoformat()},{text}"

"""Reads and writes the samples of one series as CSV: a time and a value on each line.

What is written can be read again, with the same times, values and types. Reading needs no extra.
"""

import csv
import io
import json
import math
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from twinledger.cli.shell.arguments import value_of
from twinledger.cli.shell.numerals import doubtful_numerals
from twinledger.client.samples import Samples, sample_of
from twinledger.client.typed_times import parse_time
from twinledger.client.wire import PropertyValue
from twinledger.files.text import as_utf8
from twinledger.files.user_files import read_file
from twinledger.ledger import json_form
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import shortened

_INT: Final = re.compile(r"[+-]?\d{1,19}", re.ASCII)
_DOUBLE: Final = re.compile(r"(?ai)[+-]?((\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?|nan|inf|infinity)")
"""More than JSON's numbers, because spreadsheets and loggers write more."""
_BEFORE_FORMULA: Final = re.compile(r";(?= *[=+\-@])")
"""A spreadsheet that splits at semicolons would begin a cell here, whatever the quotes say."""
_WORD: Final = re.compile(r"[A-Za-z][\w -]*\w", re.ASCII)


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
    """

    name: str
    times_us: list[int] = field(default_factory=list)
    values: list[PropertyValue] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    zoneless: bool = False

    @property
    def numerals(self) -> list[str]:
        """The values that were read as numbers, as they were written."""
        return [text for text, v in zip(self.texts, self.values, strict=True) if _is_number(v)]

    def as_texts(self) -> "SampleFile":
        """Returns the same samples, with each number as the text that was written."""
        pairs = zip(self.texts, self.values, strict=True)
        return replace(self, values=[text if _is_number(v) else v for text, v in pairs])


def read_samples(path: Path, *, as_text: bool = False) -> SampleFile:
    """Reads a file as `parse_samples` does; `-` is standard input."""
    if str(path) == "-":
        return parse_samples("standard input", sys.stdin.buffer.read(), as_text=as_text)
    return parse_samples(str(path), read_file(path, Code.BAD_REQUEST), as_text=as_text)


def parse_samples(name: str, raw: bytes, *, as_text: bool = False) -> SampleFile:
    """Parses and checks a whole file. The first line may be a header.

    With `as_text` every value is the text that was written.

    Raises:
        LedgerError: BAD_REQUEST, or as `sample_of`; it names the line.
    """
    samples = SampleFile(name)
    raw = as_utf8(raw)
    try:
        rows = csv.reader(io.StringIO(raw.decode(), newline=""), strict=True)
    except UnicodeDecodeError as error:
        line = raw.count(b"\n", 0, error.start) + 1
        raise LedgerError(Code.BAD_REQUEST, f"{samples.name}, line {line}: not UTF-8") from None
    first_word = ""
    try:
        for position, row in enumerate(filter(None, rows)):
            is_header = position == 0 and not any(map(str.isdigit, row[0]))
            if not is_header and _add(samples, row, rows.line_num, as_text):
                first_word = first_word or f"line {rows.line_num}: {_quoted(row[1])}"
    except (csv.Error, LedgerError) as error:
        code, detail = (
            error.args[:2] if isinstance(error, LedgerError) else (Code.BAD_REQUEST, error)
        )
        raise LedgerError(code, f"{samples.name}, line {rows.line_num}: {detail}") from None
    if not samples.lines:
        raise LedgerError(Code.BAD_REQUEST, f"{samples.name} has no samples")
    # A gap that a logger marks with N/A must not be recorded as a text.
    if first_word and any(map(_is_number, samples.values)):
        detail = f"{samples.name}, {first_word} is not a number, but other values are"
        raise LedgerError(Code.BAD_VALUE, detail)
    return samples


def _add(samples: SampleFile, row: list[str], line: int, as_text: bool) -> bool:
    """Adds the sample of a row, and returns whether its value is a text without JSON's quotes."""
    try:
        time_text, value_text = map(str.strip, row)
    except ValueError:
        detail = f"expected a time, a comma and a value, not {_quoted(','.join(row))}"
        raise LedgerError(Code.BAD_REQUEST, detail) from None
    try:
        time_us, zoneless = parse_time(time_text)
    except ValueError:
        detail = f"{_quoted(time_text)} is not a time like 2027-03-01 08:00:00"
        raise LedgerError(Code.BAD_REQUEST, detail) from None
    time_us, value = sample_of(time_us, sample_value(value_text, as_text=as_text))
    samples.times_us.append(time_us)
    samples.values.append(value)
    samples.texts.append(value_text)
    samples.lines.append(line)
    samples.zoneless |= zoneless
    return value == value_text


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
        yield f"{Timestamp(time_us).isoformat()},{_value_text(value, has_numbers)}"


def _value_text(value: PropertyValue, among_numbers: bool) -> str:
    if _is_number(value):
        return repr(value)
    is_word = isinstance(value, str) and _WORD.fullmatch(value) and not _DOUBLE.fullmatch(value)
    if is_word and not among_numbers and value not in ("true", "false", "null"):
        return str(value)
    # As JSON, another member's text cannot pass for a number or for a spreadsheet's formula.
    text = _BEFORE_FORMULA.sub(r"\\u003b", json.dumps(json_form.value_to_json(value)))
    return '"' + text.replace('"', '""') + '"' if '"' in text or "," in text else text

"""Reads the samples of one series from a table. CSV needs no extra.

A plain file, with a time, a comma and a value on each line, is the format of release 1.0.0. Its
words stay texts, unless the reader of tables finds that they are booleans or numbers.
"""

import csv
import io
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from twinledger.bulk.readings.file_samples import STANDARD_INPUT, SampleFile
from twinledger.bulk.records import (
    Record,
    advised_options,
)
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.text.wrappers import unwrapped
from twinledger.bulk.temporary import TemporaryFolder, delete_abandoned
from twinledger.client.samples import sample_of
from twinledger.core.inputs.cells import (
    GAPS_AMONG_NUMBERS,
    SHEET_ERROR,
    Kind,
    kind_of,
)
from twinledger.core.inputs.headers import beyond_name, unit_in
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.times import parse_time
from twinledger.core.inputs.values import LOGGER_NUMBERS, read_number, read_sample
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import shortened
from twinledger.system.files.text import as_utf8
from twinledger.system.files.user_files import errors_naming, read_file

if TYPE_CHECKING:
    from twinledger.bulk.readings import from_tables, questions
    from twinledger.bulk.tables import reading as table_reading
else:
    from_tables = deferred("twinledger.bulk.readings.from_tables")
    questions = deferred("twinledger.bulk.readings.questions")
    table_reading = deferred("twinledger.bulk.tables.reading")

_FOREIGN_SEPARATOR: Final = re.compile(r"[;|\t]")
"""ISO 8601 would read the date and the value in 2026-03-01;12,5 as a time."""
_EARLIEST_BARE_US: Final = 10**14
"""A smaller bare number is a row's number or a compact date rather than a time before 1973."""
_NEVER_MEANT: Final = re.compile(r'^=".*"$|^[\0\x1a]|[\0\x1a]$')
"""A formula or padding. Any other text of a plain file keeps all its characters."""
_FILE_CODES: Final = (Code.FILE_AMBIGUOUS, Code.FILE_UNREADABLE, Code.FILE_TOO_LARGE)
"""Programs know these faults of a file of samples as BAD_REQUEST."""


@dataclass(frozen=True)
class SampleSource:
    """A table of one series, and the ways to read it.

    A reading checks the whole table. It raises BAD_REQUEST, BAD_VALUE or as `sample_of`, and names
    the line.

    Attributes:
        name: What errors call the file.
        raw: Its content.
        mapping: The options for tables.
        series: Of several columns, the one with this name is taken.
        as_text: Whether every value is the text that was written.
        twin: If given, a table may hold several series, and `series` of this twin is taken.
        default_zone: The zone of times for which nothing states one; empty to refuse them.
    """

    name: str
    raw: bytes
    mapping: TableMapping = field(default_factory=TableMapping)
    series: str = ""
    as_text: bool = False
    twin: str = ""
    default_zone: str = ""

    @classmethod
    def read(
        cls,
        path: Path | str,
        series: str = "",
        *,
        as_text: bool = False,
        options: Mapping[str, object] | None = None,
        default_zone: str = "",
    ) -> Self:
        """Loads a file; `-` is standard input. `options` are those of docs/tables.md, by name."""
        mapping = TableMapping.of(options or {})
        if str(path) == "-":
            name = STANDARD_INPUT
            raw = sys.stdin.buffer.read()
        else:
            name = str(path)
            raw = read_file(Path(path), Code.BAD_REQUEST)
        return cls(name, raw, mapping, series, as_text, default_zone=default_zone)

    def check(self) -> None:
        """Raises the error of a file that no series could take. It needs no ledger."""
        try:
            self.usual()
        except LedgerError as error:
            try:
                replace(self, as_text=True).usual()
            except LedgerError:
                raise error from None

    def usual(self) -> SampleFile:
        """Returns the samples as they are read if nothing is known about their series."""
        plain = self.plain if self.plain and not self.plain.has_small_times else None
        if isinstance(self._table, LedgerError):
            has_totals = "totals" in advised_options(self._table)
            if plain is None or has_totals or (not self.as_text and _has_faulty_numbers(plain)):
                raise self._refusal(self._table)
            return plain
        if plain is not None:
            return self._table if _is_refinement(self._table, plain) else plain
        are_numbers = (
            read_number(word, LOGGER_NUMBERS) is not None for word in self._table.words.values()
        )
        if (fault := self._plain_fault) and any(are_numbers) and not self.as_text:
            raise fault  # NaN among texts
        return self._table

    def readings(self) -> list[SampleFile]:
        """Returns the valid readings, for a caller that can tell which one is right."""
        return [reading for reading in (self.plain, self._table) if isinstance(reading, SampleFile)]

    @cached_property
    def plain(self) -> SampleFile | None:
        """The samples by the rules for plain files; None if it is none, or needs options."""
        if not isinstance(plain := self._plain, SampleFile):
            return None
        if plain.zoneless and self.default_zone != "UTC":  # these rules know no other zone
            return None
        return None if any(map(_NEVER_MEANT.search, plain.words.values())) else plain

    @property
    def _plain_fault(self) -> LedgerError | None:
        return self._plain if isinstance(self._plain, LedgerError) else None

    @cached_property
    def _plain(self) -> SampleFile | LedgerError | None:
        """A file without the plain form gives None, and one with an invalid sample its error."""
        if not self.mapping.given():
            with suppress(ValueError, csv.Error):
                try:
                    return _plain_samples(self.name, self.raw, self.series, as_text=self.as_text)
                except LedgerError as error:
                    return None if error.code is Code.BAD_REQUEST else error
        return None

    @cached_property
    def _table(self) -> SampleFile | LedgerError:
        if not self.raw.strip():
            return LedgerError(Code.BAD_REQUEST, f"{self.name} has no samples")
        mapping = self._options
        with self._on_disk() as path:
            try:
                return from_tables.samples_in(
                    table_reading.open_table(path, self.name, mapping),
                    mapping,
                    self.series,
                    self.twin,
                )
            except LedgerError as error:
                if error.code is Code.FILE_AMBIGUOUS and self.plain is None:
                    error.detail = questions.all_questions(
                        partial(self._records, path), mapping, error
                    )
                code = Code.BAD_REQUEST if error.code in _FILE_CODES else error.code
                return LedgerError(code, error.detail, fields=error.fields)

    @property
    def _options(self) -> TableMapping:
        return replace(
            self.mapping.without_sensor_renames(),
            text=("*",) * self.as_text,
            number=(),
            tags=None,
            profile_zone=self.default_zone,
        )

    @contextmanager
    def _on_disk(self) -> Iterator[Path]:
        naming = errors_naming(Path(self.name), Code.BAD_REQUEST)
        delete_abandoned()
        with naming, closing(TemporaryFolder()) as folder:
            path = folder.path / "samples"  # the reader goes through a file several times
            path.write_bytes(self.raw)
            yield path

    def _records(self, path: Path, mapping: TableMapping) -> Iterator[Record]:
        mapping = replace(mapping, profile_zone=self.default_zone)
        table = table_reading.open_table(path, self.name, mapping)
        return from_tables.reader_of(table, mapping, self.series).records()

    def _refusal(self, error: LedgerError) -> LedgerError:
        """Returns an error of the reader of tables with the code that a plain file has for it."""
        fault = self._plain_fault
        if fault is None or fault.code is error.code:
            return error
        if fault.code is Code.BAD_SAMPLE_TIME:
            return fault
        if (cells := replace(self, as_text=True).plain) is None:
            return error  # there is a second fault
        are_gaps = {text.lower() in GAPS_AMONG_NUMBERS for text in cells.texts}
        if len(are_gaps) > 1:
            return error  # the plain rules may have stopped at a mere gap
        return LedgerError(fault.code, error.detail) if error.code is Code.BAD_REQUEST else fault


def _plain_samples(name: str, raw: bytes, series: str, *, as_text: bool) -> SampleFile | None:
    """Reads a plain file. Another form gives None, a ValueError or a csv.Error."""
    samples = SampleFile(name)
    unit = ""
    rows = csv.reader(io.StringIO(as_utf8(raw).decode(), newline=""), strict=True)
    for position, row in enumerate(filter(None, rows)):
        if position == 0 and not any(map(str.isdigit, row[0])):
            unit = beyond_name(series, unit_in(row[-1].strip()))
            continue
        time_text, text = map(str.strip, row)
        if _FOREIGN_SEPARATOR.search(time_text):
            return None
        time_us, zoneless = parse_time(time_text)
        try:
            time_us, value = sample_of(time_us, read_sample(text, as_text=as_text))
        except LedgerError as error:
            raise LedgerError(error.code, f"{name}, line {rows.line_num}: {error.detail}") from None
        samples.times_us.append(time_us)
        samples.values.append(value)
        samples.texts.append(text)
        samples.lines.append(rows.line_num)
        samples.zoneless |= zoneless
        samples.has_small_times |= time_text.isdecimal() and time_us < _EARLIEST_BARE_US
    words = samples.words
    samples.units = dict.fromkeys(samples.lines if unit else (), unit)
    if words and samples.numerals:
        line = min(words)
        detail = f"{_quoted(words[line])} is not a number, but other values are"
        raise LedgerError(Code.BAD_VALUE, f"{name}, line {line}: {detail}")
    if not as_text and (word := next(filter(_is_more_than_a_word, words.values()), None)):
        samples.notes.append(f"{name}: values such as {_quoted(word)} are read as texts")
    if samples.has_small_times:
        samples.notes.append(f"{name}: times that are bare numbers are microseconds since 1970")
    return samples if samples.lines else None


def _is_more_than_a_word(text: str) -> bool:
    return text.lower() in GAPS_AMONG_NUMBERS or kind_of(text) is not Kind.WORD


def _has_faulty_numbers(plain: SampleFile) -> bool:
    """Returns whether the words are measurements with a fault, such as "73,9" beside Bad."""
    words = plain.words.values()
    numbers = [numeral for numeral in map(numeral_of, words) if numeral and not numeral.unit]
    return any(map(SHEET_ERROR.fullmatch, words)) or 2 * len(numbers) >= len(words) > 0


def _is_refinement(table: SampleFile, plain: SampleFile) -> bool:
    """Returns whether both have the same samples, or the table has a type for a plain word."""
    if (table.times_us, table.values) == (plain.times_us, plain.values):
        return True
    words = plain.words
    rows = zip(table.lines, table.texts, table.values, strict=True)
    return any(
        line in words and unwrapped(words[line]) == text != value != words[line]
        for line, text, value in rows
    )


def _quoted(text: str) -> str:
    return ascii(shortened(text, 60, "..."))

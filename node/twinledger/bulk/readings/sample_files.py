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
from typing import Final, Self

from twinledger.bulk.readings.questions import all_questions
from twinledger.bulk.records import (
    PRIVATE_COLUMNS,
    Gaps,
    Loss,
    Note,
    Record,
    Refusal,
    SampleRun,
    Tally,
    advised_options,
    code_of,
)
from twinledger.bulk.tables import values
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.reading import open_table
from twinledger.bulk.tables.samples.reader import SampleReader
from twinledger.bulk.tables.table import (
    WRONG_WIDTH,
    Table,
    first_block,
    folded,
    quoted,
)
from twinledger.bulk.tables.text.delimited import NO_LINE_END
from twinledger.bulk.tables.text.wrappers import unwrapped
from twinledger.bulk.tables.times import reader as times
from twinledger.bulk.temporary import TemporaryFolder, delete_abandoned
from twinledger.client.samples import sample_of
from twinledger.client.wire import PropertyValue
from twinledger.core.inputs.cells import (
    GAPS_AMONG_NUMBERS,
    SHEET_ERROR,
    Kind,
    kind_of,
    written,
)
from twinledger.core.inputs.headers import beyond_name, unit_in
from twinledger.core.inputs.numerals import numeral_of
from twinledger.core.inputs.times import parse_time
from twinledger.core.inputs.values import LOGGER_NUMBERS, read_number, read_sample
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import short_path_name, short_twin_name
from twinledger.core.ledger.untrusted import shortened
from twinledger.system.files.text import as_utf8
from twinledger.system.files.user_files import errors_naming, read_file

_FOREIGN_SEPARATOR: Final = re.compile(r"[;|\t]")
"""ISO 8601 would read the date and the value in 2026-03-01;12,5 as a time."""
_EARLIEST_BARE_US: Final = 10**14
"""A smaller bare number is a row's number or a compact date rather than a time before 1973."""
_NEVER_MEANT: Final = re.compile(r'^=".*"$|^[\0\x1a]|[\0\x1a]$')
"""A formula or padding. Any other text of a plain file keeps all its characters."""
_STANDARD_INPUT: Final = "standard input"
_FILE_CODES: Final = (Code.FILE_AMBIGUOUS, Code.FILE_UNREADABLE, Code.FILE_TOO_LARGE)
"""Programs know these faults of a file of samples as BAD_REQUEST."""
_REFUSALS: Final[dict[str, str]] = {
    times.EMPTY_TIME: "is not a time like 2027-03-01 08:00:00",
    times.NO_TIME: "is not a time like 2027-03-01 08:00:00; --time-format takes another pattern",
    values.NO_NUMBER: "is not a number, but other values are; --gap TEXT leaves it out",
    values.NOT_FINITE: "is not finite; --gap TEXT leaves it out",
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
        zoneless: Whether neither the file nor an option states the zone of some time.
        gaps: The number of rows that are left out for having no reading.
        notes: How the file was read, if it is more than plain CSV with a time and a value.
        has_small_times: Whether a time is a bare number that hardly means microseconds.
        units: The unit that the file states for a line, if any.
        is_private: Whether it is an export of private samples.
    """

    name: str
    times_us: list[int] = field(default_factory=list)
    values: list[PropertyValue] = field(default_factory=list)
    texts: list[str] = field(default_factory=list)
    lines: list[int] = field(default_factory=list)
    zoneless: bool = False
    gaps: int = 0
    notes: list[str] = field(default_factory=list)
    has_small_times: bool = False
    units: dict[int, str] = field(default_factory=dict)
    is_private: bool = False

    @property
    def words(self) -> dict[int, str]:
        """The values that were read as the text that was written, by their lines."""
        rows = zip(self.lines, self.texts, self.values, strict=True)
        return {line: text for line, text, value in rows if value == text}

    @property
    def numerals(self) -> list[str]:
        """The values that were read as numbers, as they were written."""
        return [text for text, v in zip(self.texts, self.values, strict=True) if _is_number(v)]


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
            name, raw = _STANDARD_INPUT, sys.stdin.buffer.read()
        else:
            name, raw = str(path), read_file(Path(path), Code.BAD_REQUEST)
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
            read_number(it, LOGGER_NUMBERS) is not None for it in self._table.words.values()
        )
        if (fault := self._plain_fault) and any(are_numbers) and not self.as_text:
            raise fault  # NaN among texts
        return self._table

    def readings(self) -> list[SampleFile]:
        """Returns the valid readings, for a caller that can tell which one is right."""
        return [each for each in (self.plain, self._table) if isinstance(each, SampleFile)]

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
                return _samples_in(
                    open_table(path, self.name, mapping), mapping, self.series, self.twin
                )
            except LedgerError as error:
                if error.code is Code.FILE_AMBIGUOUS and self.plain is None:
                    error.detail = all_questions(partial(self._records, path), mapping, error)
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
        table = open_table(path, self.name, mapping)
        return _reader(table, mapping, self.series).records()

    def _refusal(self, error: LedgerError) -> LedgerError:
        """Returns an error of the reader of tables with the code that a plain file has for it."""
        fault = self._plain_fault
        if fault is None or fault.code is error.code:
            return error
        if fault.code is Code.BAD_SAMPLE_TIME:
            return fault
        if (cells := replace(self, as_text=True).plain) is None:
            return error  # there is a second fault
        are_gaps = {each.lower() in GAPS_AMONG_NUMBERS for each in cells.texts}
        if len(are_gaps) > 1:
            return error  # the plain rules may have stopped at a mere gap
        return LedgerError(fault.code, error.detail) if error.code is Code.BAD_REQUEST else fault


def _without_hours(table: Table, columns: list[int]) -> tuple[str, ...]:
    """Returns the columns of a time but for those of bare numbers, such as an hour."""
    cells = first_block(table).columns
    kept = (i for i in columns if not all(written(it).isdecimal() for it in cells[i][:1]))
    return tuple(map(table.reference, kept))


def _plain_samples(name: str, raw: bytes, series: str, *, as_text: bool) -> SampleFile | None:
    """Reads a plain file. Another form gives None, a ValueError or a csv.Error."""
    samples, unit = SampleFile(name), ""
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
    words, samples.units = samples.words, dict.fromkeys(samples.lines if unit else (), unit)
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
    numbers = [each for each in map(numeral_of, words) if each and not each.unit]
    return any(map(SHEET_ERROR.fullmatch, words)) or 2 * len(numbers) >= len(words) > 0


def _is_refinement(table: SampleFile, plain: SampleFile) -> bool:
    """Returns whether both have the same samples, or the table has a type for a plain word."""
    if (table.times_us, table.values) == (plain.times_us, plain.values):
        return True
    words, rows = plain.words, zip(table.lines, table.texts, table.values, strict=True)
    return any(
        line in words and unwrapped(words[line]) == text != value != words[line]
        for line, text, value in rows
    )


def _reader(table: Table, mapping: TableMapping, series: str) -> SampleReader:
    reader = SampleReader(table, mapping, None, series or "value")
    if (layout := reader.layout).series is None and not (mapping.column or mapping.value_column):
        # A series called "hour" or "unit" means that column, and not the one beside it.
        hours = [i for i in layout.times[1:] if not (mapping.time or _without_hours(table, [i]))]
        taken = (*hours, *layout.units.values())
        named = [i for i in taken if folded(table.header[i]) == folded(series)]
        if not named and len(layout.values) > 1:
            named = [i for i in layout.values if i == table.find_below(series)]
        if series and named:
            mapping = replace(mapping, column=(table.reference(named[0]),))
            reader = SampleReader(table, mapping, None, series)
    return reader


def _samples_in(table: Table, mapping: TableMapping, series: str, twin: str) -> SampleFile:
    if table.name == _STANDARD_INPUT and NO_LINE_END in table.notes:
        table.notes.remove(NO_LINE_END)
    samples, reader = SampleFile(table.name), _reader(table, mapping, series)
    runs = []
    for record in reader.records():
        match record:
            case SampleRun():
                runs.append(record)
            case Refusal():
                raise _error_of(record, table)
            case Gaps(number):
                samples.gaps += number
            case Loss(what=what) | Tally(what=what) if what:
                samples.notes += {f"left out: {what}"}.difference(samples.notes)
            case Note(text, is_routine=False):
                samples.notes.append(text)
    for run in _of_one_series(runs, table.name, (twin, series)):
        _add(samples, run)
    if not samples.lines:
        gaps = ", only gaps; --text reads words as texts" if samples.gaps else ""
        raise LedgerError(Code.BAD_REQUEST, f"{table.name} has no samples{gaps}")
    (column,) = reader.layout.values
    cells = {
        line: cell
        for block in table.blocks()
        for line, cell in zip(block.lines, block.columns[column], strict=True)
    }
    samples.texts = [written(cells[each]) for each in samples.lines]
    samples.zoneless = reader.times.is_profile_zone_used
    samples.is_private = PRIVATE_COLUMNS[-1] in table.header
    return samples


def _of_one_series(runs: list[SampleRun], name: str, wanted: tuple[str, str]) -> list[SampleRun]:
    """Returns the runs of a wanted twin and series if there are such, or else of the only one."""
    names = {(each.twin, each.series) for each in runs}
    if wanted[0] and wanted not in names:
        wanted = next((each for each in names if _is_shortened_to(each, wanted)), wanted)
    if wanted[0] and wanted in names:
        return [each for each in runs if (each.twin, each.series) == wanted]
    if len(names) > 1:
        detail = f"{name} has {len(names):,} series; only an import takes more than one"
        raise LedgerError(Code.BAD_REQUEST, detail)
    return runs


def _is_shortened_to(names: tuple[str, str], wanted: tuple[str, str]) -> bool:
    """Returns whether an import gives a twin and a series the wanted names."""
    (twin, series), depth = names, wanted[1].count("/") + 1
    with suppress(LedgerError):
        is_twin = wanted[0] == twin or wanted[0] == short_twin_name(twin)
        return is_twin and wanted[1] in (series, short_path_name(series, depth))
    return False


def _add(samples: SampleFile, run: SampleRun) -> None:
    samples.units |= dict.fromkeys(run.lines if run.unit else (), run.unit)
    for line, *sample in zip(run.lines, run.times_us, run.values, strict=True):
        try:
            time_us, value = sample_of(*sample)
        except LedgerError as error:
            raise LedgerError(error.code, f"{run.file}, line {line}: {error.detail}") from None
        samples.times_us.append(time_us)
        samples.values.append(value)
        samples.lines.append(line)


def _error_of(refusal: Refusal, table: Table) -> LedgerError:
    code = Code(code_of(refusal.cause) or Code.BAD_REQUEST)
    words = _REFUSALS.get(refusal.cause, f"is one of the {refusal.cause}")
    detail = f"{refusal.detail} {words}"
    if refusal.cause == WRONG_WIDTH:
        expected = f"{len(table.header)} cells"
        if (len(table.header), table.separator) == (len(("time", "value")), ","):
            expected = "a time, a comma and a value"
        detail = f"expected {expected}, not {quoted(table.separator.join(refusal.cells))}"
    elif table.is_encoding_assumed and not refusal.detail.isascii():
        code, detail = Code.BAD_REQUEST, f"not UTF-8, and in CP1252 {detail}"
    return LedgerError(code, f"{refusal.position}: {detail}")


def _is_number(value: PropertyValue) -> bool:
    return type(value) in (int, float)


def _quoted(text: str) -> str:
    return ascii(shortened(text, 60, "..."))

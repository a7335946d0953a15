"""Extracts the samples of one series from a table, with the table reader that imports use."""

from contextlib import suppress
from dataclasses import replace
from typing import Final

from twinledger.bulk.readings.file_samples import STANDARD_INPUT, SampleFile
from twinledger.bulk.records import (
    PRIVATE_COLUMNS,
    Gaps,
    Loss,
    Note,
    Refusal,
    SampleRun,
    Tally,
    code_of,
)
from twinledger.bulk.tables import values
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.reader import SampleReader
from twinledger.bulk.tables.table import (
    WRONG_WIDTH,
    Table,
    first_block,
    folded,
    quoted,
)
from twinledger.bulk.tables.text.delimited import NO_LINE_END
from twinledger.bulk.tables.times import reader as times
from twinledger.client.samples import sample_of
from twinledger.core.inputs.cells import (
    written,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import short_path_name, short_twin_name

_REFUSALS: Final[dict[str, str]] = {
    times.EMPTY_TIME: "is not a time like 2027-03-01 08:00:00",
    times.NO_TIME: "is not a time like 2027-03-01 08:00:00; --time-format takes another pattern",
    values.NO_NUMBER: "is not a number, but other values are; --gap TEXT leaves it out",
    values.NOT_FINITE: "is not finite; --gap TEXT leaves it out",
}


def reader_of(table: Table, mapping: TableMapping, series: str) -> SampleReader:
    """Returns a reader that takes the column named like the series, if there are several."""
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


def samples_in(table: Table, mapping: TableMapping, series: str, twin: str) -> SampleFile:
    """Reads a whole table. Raises for its first refused line, or if it has no samples."""
    if table.name == STANDARD_INPUT and NO_LINE_END in table.notes:
        table.notes.remove(NO_LINE_END)
    samples = SampleFile(table.name)
    reader = reader_of(table, mapping, series)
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
    samples.texts = [written(cells[line]) for line in samples.lines]
    samples.zoneless = reader.times.is_profile_zone_used
    samples.is_private = PRIVATE_COLUMNS[-1] in table.header
    return samples


def _of_one_series(runs: list[SampleRun], name: str, wanted: tuple[str, str]) -> list[SampleRun]:
    """Returns the runs of a wanted twin and series if there are such, or else of the only one."""
    names = {(run.twin, run.series) for run in runs}
    if wanted[0] and wanted not in names:
        wanted = next(
            (header_name for header_name in names if _is_shortened_to(header_name, wanted)), wanted
        )
    if wanted[0] and wanted in names:
        return [run for run in runs if (run.twin, run.series) == wanted]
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
    for line, raw_time, raw_value in zip(run.lines, run.times_us, run.values, strict=True):
        try:
            time_us, value = sample_of(raw_time, raw_value)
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
        code = Code.BAD_REQUEST
        detail = f"not UTF-8, and in CP1252 {detail}"
    return LedgerError(code, f"{refusal.position}: {detail}")


def _without_hours(table: Table, columns: list[int]) -> tuple[str, ...]:
    """Returns the columns of a time but for those of bare numbers, such as an hour."""
    cells = first_block(table).columns
    kept = (i for i in columns if not all(written(cell).isdecimal() for cell in cells[i][:1]))
    return tuple(map(table.reference, kept))

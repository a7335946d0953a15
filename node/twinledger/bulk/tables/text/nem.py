"""Reads the meter data of the Australian electricity market, NEM12 and NEM13, as a long table.

The first cell of a line is its type. In NEM12, 200 names a channel of a connection point (NMI),
each 300 holds one day of it, and 400 gives the quality of a part of that day. In NEM13, 250 holds
two readings of a register. 100 opens a file and 900 closes it.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from twinledger.bulk.records import Position, Refusal, advising
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import BLOCK_CELLS, Block, Row, Table, folded
from twinledger.bulk.tables.times.intervals import LongTable
from twinledger.bulk.tables.times.time_numbers import DAY_MINUTES
from twinledger.core.inputs.findings import Weight
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.system.files.user_files import errors_naming

BROKEN_RECORD: Final = "records of meter data that are incomplete or do not fit their channel"
_START: Final = lazy_pattern(r"(?i)\s*(?:100,(NEM1[23])\b|200,\w+,.*\s+300,\d{8},)")
_MARKET_TIME: Final = "+10:00"
_QUALITY: Final = lazy_pattern(r"[AEFNSV]\d{0,2}")
_COUNT: Final = lazy_pattern(r"0?[1-9][0-9]{0,3}")
_FIRST_ZEROS: Final = lazy_pattern(r"^0+(?=\d)")
_INEXACT: Final = {"E": "estimated", "S": "substituted", "F": "substituted for good"}
_UNITS: Final = {
    (prefix + unit).lower(): prefix + unit
    for prefix in ("", "k", "M")
    for unit in ("Wh", "W", "varh", "var", "VAh", "VA", "V", "A")
} | {"pf": ""}
"""The format ignores case, and has no milli."""
_WITHOUT_READINGS: Final = ("100", "500", "550", "900")


class _Channel(NamedTuple):
    nmi: str
    suffix: str
    unit: str
    minutes: int = 0


class _Readings(NamedTuple):
    line: int
    channel: _Channel
    times: Sequence[str]
    values: Sequence[str]
    qualities: list[str]


def open_nem(
    path: Path, name: str, encoding: str, start: Sequence[str], mapping: TableMapping
) -> Table | None:
    """Returns the table of a file that begins with these lines, or None if it is no NEM file."""
    if not (match := _START.match("".join(start[:5]).replace('"', ""))):
        return None
    form = (match[1] or "NEM12").upper()
    file = _File(path, name, encoding, mapping)
    where = f"each sample stands at the {'end' if file.is_end else 'start'} of its interval"
    what = where if form == "NEM12" else "the samples are the readings of the registers"
    return LongTable(
        name,
        file.header,
        file.blocks,
        remarks=[form],
        notes=[f"{what}, in market time (UTC{_MARKET_TIME})", *file.notes()],
        separator=",",
        misfit=lambda row: Refusal(Position(name, row[0]), BROKEN_RECORD, cells=row[1]),
    )


class _File:
    def __init__(self, path: Path, name: str, encoding: str, mapping: TableMapping) -> None:
        self._path = path
        self._name = name
        self._encoding = encoding
        self.is_end = mapping.intervals == "end"
        self._has_twins = folded(mapping.twin_column or "") == "nmi"
        self._has_qualities = bool(mapping.good or mapping.quality)
        self.header = ["time", "series", "value", "unit"]
        if self._has_twins:
            self.header.append("NMI")
        if self._has_qualities:
            self.header.append("quality")

    def notes(self) -> Iterator[str]:
        counts: Counter[str] = Counter()
        last = ""
        for record in self._records():
            if isinstance(record, _Readings):
                counts.update(record.qualities)
            last = "" if isinstance(record, _Readings) else record[0][1][0]
        inexact = [
            f"{counts[flag]:,} {word} ({flag})" for flag, word in _INEXACT.items() if counts[flag]
        ]
        if inexact and not self._has_qualities:
            sentence = f"readings that were not measured are taken too: {', '.join(inexact)}"
            yield advising(f"{sentence}; --good A leaves them out", "good", weight=Weight.NOTE)
        if last != "900":
            yield "it lacks the closing record 900; check that the file is complete"

    def blocks(self) -> Iterator[Block]:
        rows: list[Row] = []
        misfits: list[Row] = []
        remarks: list[tuple[Row, str]] = []
        width = len(self.header)
        for record in self._records():
            if isinstance(record, _Readings):
                rows += self._rows(record)
            elif record[1]:
                remarks.append((record[0], "records without readings"))
            else:
                misfits.append(record[0])
            if (len(rows) + len(misfits) + len(remarks)) * width > BLOCK_CELLS:
                yield Block.of(rows, width, misfits)._replace(remarks=remarks)
                rows = []
                misfits = []
                remarks = []
        yield Block.of(rows, width, misfits)._replace(remarks=remarks)

    def _rows(self, readings: _Readings) -> Iterator[Row]:
        nmi, suffix, unit, _ = readings.channel
        series = suffix if self._has_twins else f"{nmi} {suffix}"
        beside = [_UNITS.get(unit.lower(), unit)]
        if self._has_twins:
            beside.append(nmi)
        for time, value, quality in zip(*readings[2:], strict=True):
            # Null data is written as 0.
            cells = [time, series, "" if quality == "N" else _FIRST_ZEROS.sub("", value), *beside]
            yield readings.line, [*cells, quality] if self._has_qualities else cells

    def _lines(self) -> Iterator[tuple[int, list[str]]]:
        with (
            errors_naming(Path(self._name), Code.FILE_UNREADABLE),
            self._path.open(encoding=self._encoding) as file,
        ):
            for line, text in enumerate(file, start=1):
                # The format allows no comma within a field.
                if any(cells := [part.strip(' "\t\n\x1a\ufeff') for part in text.split(",")]):
                    yield line, cells

    def _records(self) -> Iterator[_Readings | tuple[Row, bool]]:
        """Yields the readings, and each other line with whether it is valid."""
        channel, day = None, None
        for line, cells in self._lines():
            kind = cells[0]
            if day and kind != "400":
                yield day
                day = None
            if kind == "200":
                channel = _channel(cells)
                yield (line, cells), channel is not None
            elif kind == "400":
                yield (line, cells), day is not None and _set_qualities(day, cells)
            elif kind == "250":
                yield _register(line, cells) or ((line, cells), False)
            elif kind != "300":
                # An unknown line may be a damaged 200, after which the days are another channel's.
                channel = channel if kind == "500" else None
                yield (line, cells), kind in _WITHOUT_READINGS
            elif not (day := self._day(line, cells, channel) if channel else None):
                yield (line, cells), False
        yield from [day] if day else []

    def _day(self, line: int, cells: list[str], channel: _Channel) -> _Readings | None:
        count = DAY_MINUTES // channel.minutes
        quality = "".join(cells[2 + count : 3 + count]).upper()
        if not _QUALITY.fullmatch(quality) or not re.fullmatch(r"\d{8}", day := cells[1]):
            return None
        date = f"{day[:4]}-{day[4:6]}-{day[6:]}"
        times = [date + clock for clock in _clocks(channel.minutes)[self.is_end :][:count]]
        return _Readings(line, channel, times, cells[2 : 2 + count], [quality[0]] * count)


@cache
def _clocks(minutes: int) -> list[str]:
    starts = range(0, DAY_MINUTES + 1, minutes)
    return [f"T{start // 60:02}:{start % 60:02}{_MARKET_TIME}" for start in starts]


def _channel(cells: list[str]) -> _Channel | None:
    _, nmi, _, register, suffix, _, _, unit, minutes, *_ = cells + [""] * 8
    is_valid = nmi and (suffix or register) and _COUNT.fullmatch(minutes)
    if not is_valid or DAY_MINUTES % int(minutes):
        return None
    return _Channel(nmi, suffix or register, unit, int(minutes))


def _set_qualities(day: _Readings, cells: list[str]) -> bool:
    """Applies a record 400, and returns whether it is valid."""
    _, first, last, quality, *_ = cells + [""] * 3
    is_valid = _COUNT.fullmatch(first) and _COUNT.fullmatch(last) and _QUALITY.fullmatch(quality)
    if not is_valid or not int(first) <= int(last) <= len(day.qualities):
        return False
    day.qualities[int(first) - 1 : int(last)] = [quality[0]] * (int(last) - int(first) + 1)
    return True


def _register(line: int, cells: list[str]) -> _Readings | None:
    """Returns the previous and the current reading of a record 250."""
    if not cells[19:]:
        return None
    values, times, qualities = zip(cells[8:11], cells[13:16], strict=True)
    spelled = [f"{time[:8]}T{time[8:]:0<6}{_MARKET_TIME}" for time in times]
    channel = _Channel(cells[1], cells[4], cells[19])
    return _Readings(line, channel, spelled, values, [quality[:1] for quality in qualities])

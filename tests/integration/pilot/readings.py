"""The pilot's measurements, their files, and the totals that the ledger must have for them."""

import random
from collections import defaultdict
from datetime import UTC, datetime, time, timedelta
from itertools import product
from pathlib import Path
from zoneinfo import ZoneInfo

import xlsxwriter

Readings = dict[datetime, float]
Totals = tuple[int, float, float, float]
"""The count, minimum, maximum and sum."""

TODAY = datetime.combine(datetime.now(UTC), time(), UTC)
ZONE = "Europe/Berlin"
_PERIODS = {
    "hour": {"minute": 0},
    "day": {"minute": 0, "hour": 0},
    "month": {"minute": 0, "hour": 0, "day": 1},
}


def days_ago(days: int, hour: int = 0, minute: int = 0) -> datetime:
    return TODAY + timedelta(days=-days, hours=hour, minutes=minute)


def measured(series: str, first_day: int, last_day: int) -> Readings:
    """Returns six readings a day, for days counted back from today. Their sums are exact."""
    times = product(range(first_day, last_day - 1, -1), (8, 14), (0, 20, 40))
    return {days_ago(*at): random.Random(f"{series} {at}").randint(80, 160) / 4 for at in times}


def totals_of(readings: Readings, period: str) -> dict[datetime, Totals]:
    """Returns the totals of each hour, day or month, by its start."""
    groups = defaultdict(list)
    for at, value in readings.items():
        groups[at.replace(**_PERIODS[period])].append(value)
    return {start: (len(it), min(it), max(it), sum(it)) for start, it in groups.items()}


def write_csv(file: Path, readings: Readings) -> None:
    file.write_text("".join(f"{at.isoformat()},{value}\n" for at, value in readings.items()))


def write_spreadsheet(file: Path, columns: dict[str, Readings]) -> None:
    """Writes a logger's sheet: local times without a zone, and a column for each series."""
    with xlsxwriter.Workbook(file, {"default_date_format": "dd.mm.yyyy hh:mm"}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, ["Time", *columns])
        for row, at in enumerate(sorted(set().union(*columns.values())), 1):
            local = at.astimezone(ZoneInfo(ZONE)).replace(tzinfo=None)
            sheet.write_row(row, 0, [local, *(each.get(at) for each in columns.values())])


def write_logger_table(file: Path, readings: Readings) -> None:
    """Writes a logger's export: titles, semicolons, decimal commas, local times and a footer."""
    lines = ["Logger report", "Serial number;TL-4471", "", "#;Time;Temp"]
    for number, (at, value) in enumerate(readings.items(), 1):
        local = at.astimezone(ZoneInfo(ZONE))
        lines.append(f"{number};{local:%d.%m.%Y %H:%M:%S};{str(value).replace('.', ',')}")
    file.write_text("\r\n".join([*lines, "", "End of report", ""]))

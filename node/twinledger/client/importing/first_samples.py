"""The lines of a plan by which its user checks the names, units and first values of the series."""

from collections.abc import Iterator
from typing import Final

from twinledger.exchange.records import Note, SampleRun
from twinledger.exchange.tables.cells import value_label
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.untrusted import printable

_SERIES_MAX: Final = 8
_VALUES: Final = 3


class FirstSamples:
    """Keeps the beginning of the first few series that tables have."""

    def __init__(self) -> None:
        self._series: dict[tuple[str, str], tuple[str, str, str]] = {}
        self._has_more = False

    def add(self, run: SampleRun) -> None:
        """Takes in some samples."""
        if run.is_from_ledger or not run.values or (run.twin, run.series) in self._series:
            return
        if len(self._series) == _SERIES_MAX:
            self._has_more = True
            return
        try:
            time = Timestamp(run.times_us[0]).isoformat()
        except (LedgerError, OverflowError, ValueError):  # the plan refuses this sample
            return
        values = ", ".join(value_label(each, 20) for each in run.values[:_VALUES])
        self._series[run.twin, run.series] = (
            printable(run.unit.strip("[]"), 20) or "-",
            time,
            values,
        )

    def notes(self) -> Iterator[Note]:
        """Yields a table, unless the plan's example of a row says as much."""
        if [unit for unit, _, _ in self._series.values()] in ([], ["-"]):
            return
        is_one_twin = len({twin for twin, _ in self._series}) == 1
        rows = [("SERIES", "UNIT", "FIRST TIME", "FIRST VALUES")] + [
            (printable(series if is_one_twin else f"{series} of {twin}", 50), *cells)
            for (twin, series), cells in self._series.items()
        ]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            yield Note("  " + "  ".join(map(str.ljust, row, widths)).rstrip())
        if self._has_more:
            yield Note("  and further series")

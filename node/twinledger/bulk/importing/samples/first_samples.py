"""Words the plan's lines that show the name, unit and first value of each series for checking."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.staging import StagedSeries
from twinledger.bulk.records import SampleRun
from twinledger.core.inputs.cells import value_label
from twinledger.core.inputs.fitting import Slot
from twinledger.core.inputs.temperatures import Mark
from twinledger.core.inputs.units import quoted_unit
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import printable


def first_samples(comparison: Comparison) -> Iterator[str]:
    """Yields a table, unless the plan's example of a row says as much."""
    staging = comparison.staging
    runs = [*staging.first_runs.values()]
    if not runs[1:] and all(
        not run.unit and any(f"   {run.series} = " in note for note in staging.notes)
        for run in runs
    ):
        return
    is_one_twin = len({twin_id for twin_id, _ in staging.first_runs}) == 1
    rows = [("SERIES", "UNIT", "FIRST VALUES", "FIRST TIME")]
    for key, run in staging.first_runs.items():
        series = staging.series[key]
        time = Timestamp(run.times_us[0]).isoformat()
        name = printable(path_name(series.path) if is_one_twin else str(series), 70)
        unit = quoted_unit(run.unit)[1:-1]
        unit = unit[1:-1] if unit[:1] + unit[-1:] in ("()", "[]", "{}") else unit
        if Mark.LABEL in run.unit:
            unit += "?"
        rows.append((name, unit or "-", _labels(run.values), time))
        rows += _converted(comparison, series, run)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    yield from (
        "  " + "  ".join(map(str.ljust, row, widths, strict=False)).rstrip() for row in rows
    )
    if more := len(staging.series) - len(staging.first_runs):
        yield f"  and {more:,} more series"


def _converted(
    comparison: Comparison, series: StagedSeries, run: SampleRun
) -> Iterator[tuple[str, str, str, str]]:
    if series.twin_id in comparison.models and (model := comparison.model_of(series.twin_id)):
        with suppress(LedgerError):  # the plan refuses these samples
            values = [
                model.fit(Slot.SERIES, series.path, value, unit=run.unit) for value in run.values
            ]
            if values != run.values and (unit := model.unit_of(Slot.SERIES, series.path)):
                yield "  stored as", unit, _labels(values), ""


def _labels(values: Iterable[Any]) -> str:
    return ", ".join(value_label(value, 20) for value in values)

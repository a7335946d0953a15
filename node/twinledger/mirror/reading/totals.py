"""The totals that the ledger itself keeps of a series: the figures that a proof can cover."""

from dataclasses import dataclass

from twinledger.ledger.errors import Code, LedgerError
from twinledger.mirror.reading.view import View
from twinledger.twins.range_totals import Totals, combined, covering_keys, of_periods


@dataclass(frozen=True, slots=True)
class SeriesTotals:
    """The totals that the ledger itself keeps of a series.

    Attributes:
        totals: Those of the whole range.
        periods: The months, days and hours that make it up, in order.
        height: The height at which they were read.
    """

    twin_id: str
    series: str
    totals: Totals
    periods: tuple[Totals, ...]
    height: int


def of_series(
    view: View, twin_id: str, series: str, from_us: int, to_us: int, hourly: bool
) -> SeriesTotals:
    """Returns the totals from one full hour until before another, or raises ACCESS_DENIED."""
    keys = covering_keys(twin_id, series, from_us, to_us, hourly=hourly)
    if not view.visibility.reads_series(view.twin(twin_id).twin_id, series):
        detail = f"telemetry/{series} of {twin_id} is hidden from this identity"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    periods = tuple(of_periods(keys, view.state.get))
    return SeriesTotals(twin_id, series, combined(periods), periods, view.height)

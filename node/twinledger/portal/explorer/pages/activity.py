"""The chart of how fast the ledger grows."""

from datetime import datetime, timedelta
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.mirror.reading import overview
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, viewer_zone, words
from twinledger.portal.explorer.charts import TimeChart
from twinledger.portal.explorer.visit import Region, Visit

_BARS_MIN: Final = 24
"""The chart leaves out the silence before its first bar, but stays this wide."""


class _Scale(NamedTuple):
    title: str
    per: str
    every_us: int
    periods: int


_SCALES: Final = {
    "minutes": _Scale("10 min", "per 5 seconds", 5 * SECOND_US, 120),
    "hour": _Scale("1 h", "per minute", MINUTE_US, 60),
    "day": _Scale("24 h", "per hour", HOUR_US, 24),
    "month": _Scale("30 d", "per day", DAY_US, 30),
}


class _Activity(NamedTuple):
    scale: _Scale
    until_us: int
    rates: tuple[overview.Rate, ...]


def _activity(view: View, scale: _Scale, zone: ZoneInfo) -> _Activity:
    until_us = overview.last_active_us(view)
    offset = datetime.fromtimestamp(until_us // SECOND_US, zone).utcoffset() or timedelta()
    offset_us = offset // timedelta(microseconds=1)
    rates = overview.rates(
        view, every_us=scale.every_us, periods=scale.periods, until_us=until_us, offset_us=offset_us
    )
    return _Activity(scale, until_us, rates)


class Rates:
    """The card with the chart, which ends when something last happened."""

    def __init__(self, visit: Visit) -> None:
        self._visit, self._scale = visit, "minutes"
        with elements.card(classes="rates"):
            with elements.line(classes="card-head"):
                self._title = elements.Tag("h2")
                titles = {key: scale.title for key, scale in _SCALES.items()}
                elements.chips("Period", titles, self._scale, self._choose)
            self._chart = TimeChart("The ledger's activity over time", bars=True)
            self._region = Region("the rates", self._load, self._draw, "")
        self.reload = self._region.reload

    async def _choose(self, scale: str) -> None:
        self._scale = scale
        await self.reload()

    async def _load(self) -> _Activity:
        return await self._visit.ask(_activity, _SCALES[self._scale], viewer_zone.current())

    def _draw(self, answer: _Activity) -> None:
        scale, until_us, rates = answer
        title = "Blocks"
        figures = [rate.blocks for rate in rates]
        if any(rate.samples for rate in rates):
            title = "Readings"
            figures = [rate.samples or 0 for rate in rates]
        elif any(rate.transactions for rate in rates):
            title = "Transactions"
            figures = [rate.transactions or 0 for rate in rates]
        self._title.write(f"{title} {scale.per}, until {words.moment(until_us)}")
        bars = list(zip((rate.from_us for rate in rates), figures, strict=True))
        first = next((index for index, figure in enumerate(figures) if figure), 0)
        self._chart.show(bars[min(first, len(bars) - _BARS_MIN) :])

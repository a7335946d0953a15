"""The card of one number of a twin: its value at the slider's time, and its chart."""

from itertools import pairwise
from statistics import median
from typing import Final, NamedTuple

from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.explorer import claims, elements, verifying, words
from twinledger.mirror.explorer.charts import TimeChart
from twinledger.mirror.explorer.visit import Region, Visit
from twinledger.mirror.reading import samples
from twinledger.mirror.reading.answers import Chart, TwinDetail, Value, is_series
from twinledger.proofs.wording.phrases import plural

_LENGTHS_US: Final = {"1 h": HOUR_US, "24 h": DAY_US, "30 d": 30 * DAY_US, "All": None}
_GAP: Final = 5
"""A pause of so many usual intervals is a gap in a series."""


class _Window(NamedTuple):
    from_us: int | None
    to_us: int | None


class ValueChart:
    """A card whose chart ends at the newest value, and turns back with the slider.

    Attributes:
        key: The property or series.
    """

    def __init__(self, visit: Visit, twin: TwinDetail, newest: Value) -> None:
        self.key = newest.key
        self._visit, self._id, self._newest = visit, twin.id, newest
        self._value: Value | None = newest
        self._at_us: int | None = None
        self._loaded: tuple[object, Chart] | None = None
        self._series = is_series(self.key)
        self._length = visit.parameter("range")
        if self._length not in _LENGTHS_US:
            self._length = "24 h" if self._series else "All"
        with elements.card():
            with elements.line(classes="apart top"):
                self._figure = Region("the value", self._load_figure, self._draw_figure, "")
                titles = {each: each for each in _LENGTHS_US}
                elements.chips("Length of the chart", titles, self._length, self._choose)
            self._chart = TimeChart(f"{words.key(self.key)} of {twin.id} over time")
            self._caption = Region("the chart", self._load, self._draw, "")

    async def show(self, twin: TwinDetail | None, at_us: int | None) -> None:
        """Shows the twin as it was at a time; None is now."""
        self._value, self._at_us = twin.values.get(self.key) if twin else None, at_us
        if at_us is None and self._value:
            self._newest = self._value
        await self._figure.reload()
        await self._caption.reload()

    async def _choose(self, length: str) -> None:
        self._length = length
        self._visit.remember(range=length)
        await self._caption.reload()

    async def _load_figure(self) -> tuple[Value | None, bool]:
        return self._value, self._at_us is None

    def _draw_figure(self, answer: tuple[Value | None, bool]) -> None:
        (value, present), name = answer, words.key(self.key)
        if value is None:
            elements.figure("None yet", f"no {name} had been reported by this time")
            return
        with elements.figure(words.value(value.value, value.unit), f"{name}, "):
            if present:
                self._visit.age(value.time_us)
            else:
                elements.text(words.moment(value.time_us))
            elements.authors(", by ", value.origin.authors)
            claim = claims.of_value(self._visit, self._id, value)
            verifying.button(self._visit, claim, classes="button slight")

    def _window(self) -> _Window:
        length_us, to_us = _LENGTHS_US[self._length], self._newest.time_us + 1
        if length_us is None:
            return _Window(None, None)
        if self._at_us is not None and self._at_us < to_us:
            to_us -= (to_us - 1 - self._at_us) // length_us * length_us
        return _Window(to_us - length_us, to_us)

    async def _load(self) -> tuple[Chart, int | None]:
        window = self._window()
        if self._loaded is None or self._loaded[0] != (window, self._newest):
            chart = await self._visit.ask(
                samples.chart, self._id, self.key, from_us=window.from_us, to_us=window.to_us
            )
            self._loaded = (window, self._newest), chart
        return self._loaded[1], self._at_us

    def _draw(self, answer: tuple[Chart, int | None]) -> None:
        chart, at_us = answer
        if not chart.buckets:  # the stylesheet then hides the chart
            advice = "" if self._length == "All" else "Choose a longer one, or move the slider."
            elements.empty("Nothing to draw in this stretch of time.", advice)
            return
        gap_us, marks_us = _gap_us(chart), [] if at_us is None else [at_us]
        self._chart.show(points(chart), marks_us=marks_us, stepped=not self._series)
        with elements.note():
            elements.text(_caption(chart))
            newest, now_us = self._newest, words.now_us()
            if gap_us and now_us - newest.time_us > gap_us:
                silence = f" No readings since {words.moment(newest.time_us)}."
                if now_us - newest.origin.block_time_us > gap_us:
                    quiet = words.duration(now_us - newest.origin.block_time_us)
                    silence += f" {words.authors(newest.origin.authors)} has sent none for {quiet}."
                    elements.text(silence, "attention")
                else:
                    elements.text(silence)


def _gap_us(chart: Chart) -> float | None:
    """Returns the length from which a pause in a series is a gap."""
    pauses_us = [later.from_us - earlier.from_us for earlier, later in pairwise(chart.buckets)]
    return _GAP * median(pauses_us) if pauses_us and is_series(chart.key) else None


def points(chart: Chart, *, extremes: bool = False) -> list[tuple[int, float | None]]:
    """Returns the times and means to draw, with None in each gap.

    With `extremes` each bucket gives its least and greatest value, since a mean hides a short dip.
    """
    drawn, gap_us = list[tuple[int, float | None]](), _gap_us(chart)
    for bucket in chart.buckets:
        if drawn and gap_us and bucket.from_us - drawn[-1][0] > gap_us:
            drawn.append((bucket.from_us - 1, None))
        if extremes and bucket.min != bucket.max:
            drawn += [(bucket.from_us, bucket.max), (bucket.from_us, bucket.min)]
        else:
            drawn.append((bucket.from_us, bucket.mean))
    return drawn


def _caption(chart: Chart) -> str:
    count = sum(each.count for each in chart.buckets)
    low, high = min(each.min for each in chart.buckets), max(each.max for each in chart.buckets)
    lowest = f"{words.number(low)} to " if low < high else ""
    caption = f"{plural(count, 'reading')}, {lowest}{words.value(high, chart.unit)}"
    if count > len(chart.buckets):
        caption += f", drawn as means over {words.duration(chart.every_us)}"
    return f"{caption}."

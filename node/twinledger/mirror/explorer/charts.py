"""Charts over time. They take numbers only, so no text of the ledger can reach a formatter."""

from collections.abc import Iterable
from typing import Any, Final

from nicegui import ui

from twinledger.ledger.canonical import Timestamp

DATA_COLOUR: Final = "#2b6a94"
"""Not the accent, which means proven."""
PREDICTED_COLOUR: Final = "#8a4fa3"
GREY: Final = "#5d6b66"
_ALARM_COLOUR: Final = "#d9730d"
_LINE_COLOUR: Final = "#e9eeec"
_LARGEST: Final = 1e300
"""ECharts cannot lay out an axis whose length overflows."""
_DOTS_MAX: Final = 24
_NUMBER: Final = """(number) => number == null ? "none" : number.toLocaleString("en", {
    maximumSignificantDigits: 6, notation: Math.abs(number) < 1e9 ? "standard" : "scientific"})"""
_TIME_LABELS: Final = {
    "year": "{yyyy}",
    "month": "{d} {MMM}",
    "day": "{d} {MMM}",
    "hour": "{HH}:{mm}",
    "minute": "{HH}:{mm}",
    "second": "{HH}:{mm}:{ss}",
    "millisecond": "{HH}:{mm}:{ss}",
}


class TimeChart:
    """A line over time in UTC with the area below it, or bars."""

    def __init__(
        self,
        label: str,
        *,
        bare: bool = False,
        bars: bool = False,
        low: bool = False,
        colour: str = DATA_COLOUR,
    ) -> None:
        """Adds it. `label` is for screen readers; a `bare` chart is small and has no axes.

        `low` charts stand one above the other, so their times begin at the same distance.
        """
        options = _options(bare=bare, bars=bars)
        options["series"][0]["color"] = colour
        if low:
            options["grid"]["left"] = 48
        self._chart = ui.echart(options, renderer="svg")
        self._chart.classes("chart bare" if bare else "chart low" if low else "chart")
        self._chart.props.update({"role": "img", "aria-label": label})

    def show(
        self,
        points: Iterable[tuple[int, float | None]],
        *,
        span_us: tuple[int, int] | None = None,
        marks_us: Iterable[int] = (),
        level: float | None = None,
        stepped: bool = False,
    ) -> None:
        """Draws times and numbers, where None is a gap.

        Args:
            points: In order of time. Those beyond the calendar are left out.
            span_us: The ends of the axis; by default those of the points.
            marks_us: Times to draw as vertical lines: a slider's, or those of firings.
            level: A number to draw as a dashed horizontal line.
            stepped: Whether a value holds until the next one, as a property's does.
        """
        data = _data(points)
        ends = [each // 1000 if _in_calendar(each) else None for each in span_us or ()]
        marks: list[object] = [{"xAxis": each // 1000} for each in marks_us if _in_calendar(each)]
        if level is not None:
            marks.append({"yAxis": level, "lineStyle": {"type": "dashed"}})
        options = self._chart.options
        options["xAxis"].update(zip(("min", "max"), ends or (None, None), strict=True))
        options["series"][0].update(
            data=data, step="end" if stepped else False, showSymbol=len(data) <= _DOTS_MAX
        )
        options["series"][0]["markLine"]["data"] = marks

    def dots(self, points: Iterable[tuple[int, float]]) -> None:
        """Adds points that call for attention."""
        dots = {"type": "scatter", "data": _data(points), "color": _ALARM_COLOUR, "symbolSize": 10}
        self._chart.options["series"].append(dots | {"itemStyle": {"opacity": 1}, "z": 9})

    def overlay(self, points: Iterable[tuple[int, float]], own_name: str, name: str) -> None:
        """Adds a dashed line of predicted values, and a legend with the names of both lines."""
        options, data = self._chart.options, _data(points)
        options["series"][0].update(
            name=own_name, showSymbol=len(options["series"][0]["data"]) == 1
        )
        options["series"].append(
            {
                "type": "line",
                "name": name,
                "data": data,
                "color": PREDICTED_COLOUR,
                "symbol": "circle",
                "showSymbol": len(data) == 1,
                "lineStyle": {"width": 2, "type": "dashed"},
            }
        )
        options["legend"] = {"top": 4, "right": 0, "textStyle": {"color": GREY}}
        options["grid"]["top"] = 32


def _data(points: Iterable[tuple[int, float | None]]) -> list[list[float | None]]:
    return [
        [time_us // 1000, None if figure is None else max(-_LARGEST, min(_LARGEST, figure))]
        for time_us, figure in points
        if _in_calendar(time_us)
    ]


def _in_calendar(time_us: int) -> bool:
    return Timestamp(time_us).in_calendar() is not None


def _options(*, bare: bool, bars: bool) -> dict[str, Any]:
    labels = {"color": GREY, "fontSize": 12, "hideOverlap": True}
    return {
        "useUTC": True,
        "animation": False,
        "textStyle": {"fontFamily": "Roboto, sans-serif"},
        "grid": {"left": 2, "right": 2, "top": 12, "bottom": 8},
        "tooltip": {"trigger": "axis", "confine": True, ":valueFormatter": _NUMBER},
        "xAxis": {
            "type": "time",
            "show": not bare,
            "axisLine": {"onZero": False, "lineStyle": {"color": _LINE_COLOUR}},
            "axisTick": {"show": False},
            "axisLabel": {**labels, "formatter": _TIME_LABELS, "showMinLabel": False},
        },
        "yAxis": {
            "type": "value",
            "show": not bare,
            "scale": not bars,
            "splitNumber": 3,
            "minInterval": int(bars),  # bars count things
            "splitLine": {"lineStyle": {"color": _LINE_COLOUR}},
            "axisLabel": {**labels, ":formatter": _NUMBER},
        },
        "series": [
            {
                "type": "bar" if bars else "line",
                "data": [],
                "color": DATA_COLOUR,
                "barMaxWidth": 24,
                "barCategoryGap": "15%",
                "symbol": "circle",
                "symbolSize": 5,
                "lineStyle": {"width": 2},
                "areaStyle": {"opacity": 0.1, "origin": "start"},
                "markLine": {
                    "silent": True,
                    "symbol": "none",
                    "precision": 20,
                    "label": {"show": False},
                    "lineStyle": {"color": "#17211e", "type": "solid", "width": 1},
                    "data": [],
                },
            }
        ],
    }

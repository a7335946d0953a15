"""Charts over time, in the viewer's zone. Text of the ledger is data to them, never a formatter."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from nicegui import ui
from nicegui.events import GenericEventArguments

from twinledger.ledger.canonical import Timestamp
from twinledger.portal.explorer import viewer_zone

DATA_COLOUR: Final = "#2b6a94"
"""Not the accent, which means proven."""
PREDICTED_COLOUR: Final = "#8a4fa3"
GREY: Final = "#5d6b66"
_ALARM_COLOUR: Final = "#d9730d"
_LINE_COLOUR: Final = "#e9eeec"
_LARGEST: Final = 1e300
"""ECharts cannot lay out an axis whose length overflows."""
_DOTS_MAX: Final = 24
_LABELS_MAX: Final = 5
_FAR: Final = 5
"""An old value is off the scale if it lies so many ranges of the other values away from them."""
_CROSS: Final = "path://M2 0L5 3L8 0L10 2L7 5L10 8L8 10L5 7L2 10L0 8L3 5L0 2Z"
_NAME_LINE_MAX: Final = 14
_NAME_WIDTH_PX: Final = 88
_NUMBER: Final = """(number) => number == null ? "none" : number.toLocaleString("en", {
    maximumSignificantDigits: 12, useGrouping: "min2",
    notation: Math.abs(number) < 1e12 ? "standard" : "scientific"})"""
_TIME_LABELS: Final = {
    "year": "{yyyy}",
    "month": "{MMM} {yyyy}",
    "day": "{d} {MMM}",
    "hour": "{HH}:{mm}",
    "minute": "{HH}:{mm}",
    "second": "{HH}:{mm}:{ss}",
    "millisecond": "{HH}:{mm}:{ss}.{SSS}",
}
_TOOLTIP: Final = """(items) => Object.assign(document.createElement("div"), {
    className: "chart-tip",
    textContent: [...new Set(items.map((item) => item.value[2]).filter(Boolean))].join("\\n")})"""
_DRAGGING: Final = {
    "pointerdown": """(e) => { if (!e.button) e.currentTarget.dragFrom = e.clientX; }""",
    "pointermove": """({currentTarget: box, clientX: x, pointerId, buttons}) => {
        if (!buttons) box.dragFrom = undefined;
        if (!(Math.abs(x - box.dragFrom) > 8)) return;
        box.setPointerCapture(pointerId);
        const left = Math.min(x, box.dragFrom) - box.getBoundingClientRect().left;
        box.style.backgroundPositionX = `${left}px`;
        box.style.backgroundSize = `${Math.abs(x - box.dragFrom)}px 100%`; }""",
    "lostpointercapture": """(e) => { e.currentTarget.style.backgroundSize = ""; }""",
}
"""Not ECharts' brush, over which a phone could not scroll the page."""
_DRAGGED: Final = """({currentTarget: box, clientX: x}) => {
    const from = box.dragFrom, left = box.getBoundingClientRect().left;
    const time = (at) => Math.round(getElement(box).chart.convertFromPixel("xAxis", at - left));
    box.dragFrom = undefined;
    if (Math.abs(x - from) > 8) emit(time(Math.min(x, from)), time(Math.max(x, from))); }"""


class Extent(NamedTuple):
    """The least and greatest value at a time, which for one reading are the same, and a tooltip."""

    time_us: int
    low: float
    high: float
    tip: str


class OldValue(NamedTuple):
    """A number that a correction replaced or withdrew, with its label and its tooltip."""

    time_us: int
    number: float
    label: str
    tip: str


class Drawing(NamedTuple):
    """Reported values, ready to be drawn.

    Attributes:
        runs: The stretches between gaps.
        is_band: Whether they are of buckets, not of single readings.
        late: Readings to draw hollow.
        irregular: Readings to draw in amber.
        names: If the values are codes, the name of each, in the order of the axis.
        stepped: Whether a value holds until the next one.
        replaced: Old values, to draw as crosses.
    """

    runs: Sequence[Sequence[Extent]]
    is_band: bool
    late: Sequence[Extent]
    irregular: Sequence[Extent]
    names: Mapping[float, str]
    stepped: bool
    replaced: Sequence[OldValue] = ()


class TimeChart:
    """Reported values as points or a band; or a line with the area below it, or bars."""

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

    def clear_drawing(self) -> None:
        """Forgets what it has drawn, here and in the browser."""
        for each in self._chart.options["series"]:
            each["data"] = []

    def draw(
        self,
        drawing: Drawing,
        *,
        span_us: tuple[int, int] | None = None,
        marks_us: Iterable[int] = (),
    ) -> None:
        """Draws reported values. The other arguments are those of `show`."""
        self.show((), span_us=span_us, marks_us=marks_us, stepped=drawing.stepped)
        options, ranks = self._chart.options, {code: n for n, code in enumerate(drawing.names)}

        def height(number: float) -> float:
            return ranks.get(number, _bounded(number))

        def dots(extents: Iterable[Extent], size: int, **style: object) -> dict[str, Any]:
            data = [
                [each.time_us / 1000, height(number), each.tip]
                for each in extents
                for number in {each.low, each.high}
                if _in_calendar(each.time_us)
            ]
            style = {"color": DATA_COLOUR, "opacity": 1, **style}
            return {"type": "scatter", "data": data, "symbolSize": size, "itemStyle": style, "z": 5}

        lows, widths = list[list[object]](), list[list[object]]()
        for run in drawing.runs:
            for time_us, low, high, tip in (each for each in run if _in_calendar(each.time_us)):
                lows.append([time_us / 1000, height(low), tip])
                widths.append([time_us / 1000, height(high) - height(low), tip])
            for data in (lows, widths):
                data.extend([last[0], None] for last in data[-1:])
        edge = {"stack": "band", "stackStrategy": "all", "showSymbol": False}
        line = options["series"][0] | edge | {"lineStyle": {"width": 1.25}}
        band = {"data": widths if drawing.is_band else [], "areaStyle": {"opacity": 0.3}}
        single = [e for run in drawing.runs for e in run if len(run) == 1 or not drawing.is_band]
        size = 6 if len(single) <= 2 * _DOTS_MAX else 3
        options["series"] = [
            line | {"data": lows, "areaStyle": {"opacity": 0}},
            line | band | {"markLine": {"data": []}},
            dots(single, size),
            dots(drawing.late, max(size, 5), color="#fff", borderColor=DATA_COLOUR),
            dots(drawing.irregular, 12, color=_ALARM_COLOUR) | {"symbol": "diamond"},
        ]
        if drawing.replaced and drawing.runs:
            options["series"].append(_crosses(drawing, height))
        options["tooltip"][":formatter"] = _TOOLTIP
        named = f"(rank) => getElement({self._chart.id}).options.yAxis.data[rank] ?? ''"
        options["yAxis"]["axisLabel"][":formatter"] = named if ranks else _NUMBER
        if ranks:
            names = [*drawing.names.values()]
            options["yAxis"].update(data=names, interval=1, min=0, max=max(1, len(names) - 1))
            if max(map(len, names)) > _NAME_LINE_MAX:  # the width is taken whether needed or not
                options["yAxis"]["axisLabel"].update(width=_NAME_WIDTH_PX, overflow="break")

    def on_drag(self, choose: Callable[[int, int], object]) -> None:
        """Calls a function with the period across which the user has dragged."""

        def dragged(event: GenericEventArguments) -> object:
            match event.args:
                case [int(from_ms), int(to_ms)] if from_ms < to_ms:
                    return choose(from_ms * 1000, to_ms * 1000)
            return None

        for name, script in _DRAGGING.items():
            self._chart.on(name, js_handler=script)
        self._chart.classes("zooms").on("pointerup", dragged, js_handler=_DRAGGED)

    def dots(self, points: Iterable[tuple[int, float]]) -> None:
        """Adds points that call for attention."""
        dots = {"type": "scatter", "data": _data(points), "color": _ALARM_COLOUR, "symbolSize": 10}
        self._chart.options["series"].append(dots | {"itemStyle": {"opacity": 1}, "z": 9})

    def overlay(self, points: Iterable[Extent], own_name: str, name: str) -> None:
        """Adds a dashed line of predicted values, and a legend with the names of both lines."""
        options = self._chart.options
        data = [[us / 1000, _bounded(low), tip] for us, low, _, tip in points if _in_calendar(us)]
        for each in options["series"]:
            each["name"] = own_name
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


def _crosses(drawing: Drawing, height: Callable[[float], float]) -> dict[str, Any]:
    """Returns the series of old values. One far off stands nearer, or it would flatten all."""
    heights = [height(n) for run in drawing.runs for each in run for n in (each.low, each.high)]
    low, high = min(heights), max(heights)
    room = high - low or abs(high) or 1
    data = []
    for time_us, number, label, tip in drawing.replaced:
        is_far = not low - _FAR * room <= height(number) <= high + _FAR * room
        drawn = (
            min(max(height(number), low - room / 2), high + room / 2) if is_far else height(number)
        )
        is_late = 2 * time_us > drawing.runs[0][0].time_us + drawing.runs[-1][-1].time_us
        shows = is_far or len(drawing.replaced) <= _LABELS_MAX
        text = f"{label} (off the scale)" if is_far else label
        side = {"show": shows, "position": "left" if is_late else "right"}
        data.append({"value": [time_us / 1000, drawn, tip, text], "label": side})
    return {
        "type": "scatter",
        "data": data,
        "symbol": _CROSS,
        "symbolSize": 11,
        "itemStyle": {"color": _ALARM_COLOUR, "opacity": 1},
        "label": {"color": GREY, "fontSize": 12, ":formatter": "(item) => item.value[3]"},
        "labelLayout": {"hideOverlap": True},
        "z": 6,
    }


def _data(points: Iterable[tuple[int, float | None]]) -> list[list[float | None]]:
    return [
        [time_us // 1000, None if figure is None else _bounded(figure)]
        for time_us, figure in points
        if _in_calendar(time_us)
    ]


def _bounded(number: float) -> float:
    return max(-_LARGEST, min(_LARGEST, number))


def _in_calendar(time_us: int) -> bool:
    return Timestamp(time_us).in_calendar() is not None


def _options(*, bare: bool, bars: bool) -> dict[str, Any]:
    labels = {"color": GREY, "fontSize": 12, "lineHeight": 14, "hideOverlap": True}
    return {
        "useUTC": viewer_zone.current().key == "UTC",  # any other zone is the browser's own
        "animation": False,
        "textStyle": {"fontFamily": "Roboto, sans-serif"},
        # With less room at the right, the edge cuts `Dec 2026` to `Dec 20`.
        "grid": {"left": 2, "right": 8 if bare else 28, "top": 12, "bottom": 8 if bare else 24},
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

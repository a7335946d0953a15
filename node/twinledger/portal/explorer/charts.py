"""Charts over time, in the viewer's zone. Text of the ledger is data to them, never a formatter."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from string import Template
from typing import Any, Final, NamedTuple

from nicegui import ui
from nicegui.events import GenericEventArguments

from twinledger.core.ledger.canonical import Timestamp
from twinledger.portal.explorer import viewer_zone

DATA_COLOUR: Final = "#2b6a94"
"""Not the accent, which means proven."""
PREDICTED_COLOUR: Final = "#8a4fa3"
GREY: Final = "#5d6b66"
_ALARM_COLOUR: Final = "#d9730d"
_LIMIT_COLOUR: Final = "#8a4b08"
_LINE_COLOUR: Final = "#e9eeec"
_LARGEST: Final = 1e300
"""ECharts cannot lay out an axis whose length overflows."""
_DOTS_MAX: Final = 24
_LABELS_MAX: Final = 5
_FAR: Final = 10
_FAR_LIMIT: Final = 100
"""An old value or a limit is off the scale if it lies so many times the scale's size beyond it."""
_OFF_SCALE: Final = " (off the scale)"
_LABEL: Final = {
    "fontSize": 12,
    "textBorderColor": "#fff",
    "textBorderWidth": 3,
    ":formatter": "(item) => item.value[3]",
}
_SPAN: Final = Template("""({coordSys: grid, seriesIndex, dataIndex}, api) => {
    const [x, end] = [0, 1].map((n) => api.coord([api.value(n), 0])[0]), width = end - x;
    const text = getElement($chart).options.series[seriesIndex]?.data[dataIndex]?.name;
    const shade = (opacity) => ({type: "rect", style: {fill: "#d9730d", opacity},
        shape: {x, width: Math.max(width, 2), y: grid.y, height: grid.height}});
    return $shape; }""")
_SHADE, _FAINT = "shade(0.22)", "shade(0.08)"
_STRIP: Final = """{type: "group", children: [
    {type: "rect", shape: {x, width: Math.max(width - 2, 1), y: 2, height: 20, r: 3},
        style: {fill: dataIndex % 2 ? "#d5dfe6" : "#e8eef2"}},
    {type: "line", shape: {x1: x, x2: x, y1: 22, y2: grid.y + grid.height},
        style: {stroke: dataIndex ? "#c3cdc9" : "none"}},
    {type: "text", style: {text, x: x + 4, y: 7, width: Math.max(width - 8, 0), fill: "#17211e",
        overflow: "truncate", ellipsis: "…", font: "12px Roboto, sans-serif"}}]}"""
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


class LimitStep(NamedTuple):
    """From which time a limit has a number, or none."""

    time_us: int
    number: float | None
    label: str


class Span(NamedTuple):
    """A stretch of time with a label."""

    from_us: int
    to_us: int
    label: str = ""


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
        episodes: Times to shade.
        brief: Episodes that are too short for their rule, to shade faintly.
        custody: Who had the twin when, to draw as a strip above the values.
    """

    runs: Sequence[Sequence[Extent]]
    is_band: bool
    late: Sequence[Extent]
    irregular: Sequence[Extent]
    names: Mapping[float, str]
    stepped: bool
    replaced: Sequence[OldValue] = ()
    limits: Sequence[Sequence[LimitStep]] = ()
    episodes: Sequence[Span] = ()
    brief: Sequence[Span] = ()
    custody: Sequence[Span] = ()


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
    ) -> None:
        """Draws times and numbers, where None is a gap.

        Args:
            points: In order of time. Those beyond the calendar are left out.
            span_us: The ends of the axis; by default those of the points.
            marks_us: Times to draw as vertical lines: a slider's, or those of firings.
            level: A number to draw as a dashed horizontal line.
        """
        data = _data(points)
        ends = [time_us // 1000 if _in_calendar(time_us) else None for time_us in span_us or ()]
        marks: list[object] = [
            {"xAxis": mark_us // 1000} for mark_us in marks_us if _in_calendar(mark_us)
        ]
        if level is not None:
            marks.append({"yAxis": level, "lineStyle": {"type": "dashed"}})
        options = self._chart.options
        options["xAxis"].update(zip(("min", "max"), ends or (None, None), strict=True))
        options["series"][0].update(data=data, showSymbol=len(data) <= _DOTS_MAX)
        options["series"][0]["markLine"]["data"] = marks

    def clear_drawing(self) -> None:
        """Forgets what it has drawn, here and in the browser."""
        for series in self._chart.options["series"]:
            series["data"] = []

    def draw(
        self,
        drawing: Drawing,
        *,
        span_us: tuple[int, int] | None = None,
        marks_us: Iterable[int] = (),
    ) -> None:
        """Draws reported values. The other arguments are those of `show`."""
        self.show((), span_us=span_us, marks_us=marks_us)
        options = self._chart.options
        ranks = {code: n for n, code in enumerate(drawing.names)}

        def height(number: float) -> float:
            return ranks.get(number, _bounded(number))

        def dots(extents: Iterable[Extent], size: int, **style: object) -> dict[str, Any]:
            data = [
                [extent.time_us / 1000, height(number), extent.tip]
                for extent in extents
                for number in {extent.low, extent.high}
                if _in_calendar(extent.time_us)
            ]
            style = {"color": DATA_COLOUR, "opacity": 1, **style}
            return {"type": "scatter", "data": data, "symbolSize": size, "itemStyle": style, "z": 5}

        lows = list[list[object]]()
        widths = list[list[object]]()
        for run in drawing.runs:
            for time_us, low, high, tip in (
                extent for extent in run if _in_calendar(extent.time_us)
            ):
                lows.append([time_us / 1000, height(low), tip])
                widths.append([time_us / 1000, height(high) - height(low), tip])
            for data in (lows, widths):
                data.extend([last[0], None] for last in data[-1:])
        edge = {"stack": "band", "stackStrategy": "all", "showSymbol": False}
        line = options["series"][0] | edge | {"lineStyle": {"width": 1.25}}
        line["step"] = "end" if drawing.stepped else False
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
        options["yAxis"].update(min=None, max=None)
        if drawing.runs:
            times_us = [drawing.runs[0][0].time_us, drawing.runs[-1][-1].time_us]
            times_us += [value.time_us for value in drawing.replaced]
            self._annotate(drawing, height, span_us or (min(times_us), max(times_us)))
        options["tooltip"][":formatter"] = _TOOLTIP
        self._name_codes([*drawing.names.values()])

    def _name_codes(self, names: list[str]) -> None:
        """Labels the axis with the names of codes; without any, with numbers."""
        axis = self._chart.options["yAxis"]
        named = f"(rank) => getElement({self._chart.id}).options.yAxis.data[rank] ?? ''"
        axis["axisLabel"][":formatter"] = named if names else _NUMBER
        if names:
            axis.update(data=names, interval=1, min=0, max=max(1, len(names) - 1))
            if max(map(len, names)) > _NAME_LINE_MAX:  # the width is taken whether needed or not
                axis["axisLabel"].update(width=_NAME_WIDTH_PX, overflow="break")

    def _annotate(
        self, drawing: Drawing, height: Callable[[float], float], span_us: tuple[int, int]
    ) -> None:
        """Adds old values, limits, episodes and custody, and makes room for them."""
        options = self._chart.options
        own = [
            height(n) for run in drawing.runs for extent in run for n in (extent.low, extent.high)
        ]
        limits = [_bounded(n) for limit in drawing.limits for _, n, _ in limit if n is not None]
        old = [height(value.number) for value in drawing.replaced]
        scale = Scale(min(own), max(own)).widened(limits, _FAR_LIMIT).widened(old, _FAR)
        if old:
            options["series"].append(_crosses(drawing.replaced, old, scale, span_us))
        options["series"] += [_limit(limit, scale, span_us) for limit in drawing.limits]
        pins = [scale.pinned(number) for number in (*limits, *old, *scale)]
        for end, edge, last in (("Min", min(pins), scale.low), ("Max", max(pins), scale.high)):
            options["yAxis"][end.lower()] = None if edge == last else edge
            options["yAxis"]["axisLabel"][f"show{end}Label"] = None if edge == last else False
        shapes = (drawing.episodes, _SHADE), (drawing.brief, _FAINT), (drawing.custody, _STRIP)
        for spans, shape in shapes:
            if spans:
                script = _SPAN.substitute(chart=self._chart.id, shape=shape)
                options["series"].append(_spans(spans, span_us, script))
        options["grid"]["top"] = 40 if drawing.custody else 20 if limits else 12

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
        for series in options["series"]:
            series["name"] = own_name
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


class Scale(NamedTuple):
    """The numbers that an axis must reach. An absurd outlier is pinned just beyond them."""

    low: float
    high: float

    def widened(self, numbers: Iterable[float], sizes: int) -> "Scale":
        """Returns a scale widened to the numbers that lie within `sizes` times its size of it."""
        reach = sizes * max(self.high - self.low, *map(abs, self)) or math.inf
        near = [number for number in numbers if self.low - reach <= number <= self.high + reach]
        return Scale(min([self.low, *near]), max([self.high, *near]))

    def pinned(self, number: float) -> float:
        """Returns the number if it is on the scale, and else the edge on its side."""
        room = (self.high - self.low or abs(self.high)) / 4
        if number > self.high:
            return self.high + room
        return self.low - room if number < self.low else number


def _cross(old: OldValue, height: float, scale: Scale, *, is_late: bool, named: bool) -> object:
    drawn = scale.pinned(height)
    label = {"show": named or drawn != height, "position": "left" if is_late else "right"}
    text = old.label if drawn == height else old.label + _OFF_SCALE
    cross = {"value": [old.time_us / 1000, drawn, old.tip, text], "label": label}
    arrow = {"symbol": "triangle", "symbolRotate": 0 if drawn < height else 180}
    return cross if drawn == height else cross | arrow


def _crosses(
    replaced: Sequence[OldValue], heights: Sequence[float], scale: Scale, span_us: tuple[int, int]
) -> dict[str, Any]:
    """Returns the series of old values. Of many, only the lowest and the highest have a label."""
    named = {heights.index(min(heights)), heights.index(max(heights))}
    data = [
        _cross(
            *(value, heights[n], scale),
            is_late=2 * value.time_us > sum(span_us),
            named=n in named or len(replaced) <= _LABELS_MAX,
        )
        for n, value in enumerate(replaced)
    ]
    return {
        "type": "scatter",
        "data": data,
        "symbol": _CROSS,
        "symbolSize": 10,
        "itemStyle": {"color": _ALARM_COLOUR, "opacity": 1},
        "label": _LABEL | {"color": GREY},
        "labelLayout": {"hideOverlap": True},
        "z": 6,
    }


def _limit(steps: Sequence[LimitStep], scale: Scale, span_us: tuple[int, int]) -> dict[str, Any]:
    """Returns a dashed line with its label above its end."""
    data = list[dict[str, Any]]()
    end = dict[str, Any]()
    from_us, to_us = span_us
    ends_us = [*(step.time_us for step in steps[1:]), to_us]
    for (time_us, number, label), end_us in zip(steps, ends_us, strict=True):
        left_us, right_us = max(time_us, from_us), min(end_us, to_us)
        if left_us <= right_us:
            drawn = None if number is None else scale.pinned(_bounded(number))
            text = label if drawn == number else label + _OFF_SCALE
            data += [{"value": [at_us / 1000, drawn, "", text]} for at_us in (left_us, right_us)]
            end = end if number is None else data[-1]
    end["label"] = {"show": True}
    return {
        "type": "line",
        "data": data,
        "color": _LIMIT_COLOUR,
        "symbolSize": 0,
        "lineStyle": {"width": 1.25, "type": "dashed"},
        "label": _LABEL | {"color": _LIMIT_COLOUR, "align": "right", "distance": 3},
        "labelLayout": {"moveOverlap": "shiftY"},
        "tooltip": {"show": False},
        "silent": True,
        "z": 7,
    }


def _spans(spans: Iterable[Span], span_us: tuple[int, int], script: str) -> dict[str, Any]:
    """Returns a series that a script draws from the parts of spans that lie within the chart."""
    from_us, to_us = span_us
    parts = [
        ([max(span.from_us, from_us) / 1000, min(span.to_us, to_us) / 1000], span.label)
        for span in spans
        if span.from_us <= to_us and span.to_us > from_us
    ]
    return {
        "type": "custom",
        "data": [{"value": ends, "name": label} for ends, label in parts],
        "encode": {"x": [0, 1], "y": -1},
        ":renderItem": script,
        "tooltip": {"show": False},
        "silent": True,
        "z": 1,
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

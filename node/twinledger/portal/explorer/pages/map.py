"""The map: twins where they are, coloured by a number that moves with the time slider."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.wording import phrases, units
from twinledger.core.proofs.wording.phrases import capital, plural
from twinledger.mirror.alarms import silences, silent_twins
from twinledger.mirror.alarms.conditions import Calm, Troubled, troubled
from twinledger.mirror.graphs import maps, routes
from twinledger.mirror.graphs.maps import Map, Scale
from twinledger.mirror.graphs.routes import Route
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import Quantity, TwinDetail, Value
from twinledger.mirror.reading.filtering.filters import Filter, parse_search
from twinledger.mirror.reading.series import plots
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import (
    claims,
    conditions,
    drawings,
    elements,
    frame,
    map_canvas,
    verifying,
    viewer_zone,
    vocabulary,
    words,
)
from twinledger.portal.explorer.charts import Drawing, TimeChart
from twinledger.portal.explorer.conditions import WordedCondition
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.map_canvas import Background, MapCanvas, Reading
from twinledger.portal.explorer.pages import twin_route
from twinledger.portal.explorer.slider import TimeSlider
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.explorer.vocabulary import Vocabulary

_NONE: Final = "none"
_RETIRED: Final = "Retired twins are left out; retired=true shows them."
_CODES_MAX: Final = 20
_LISTED: Final = 4
_EXAMINED_MAX: Final = 50


async def show(visit: Visit) -> None:
    """Fills the page."""
    heading = frame.heading("Map")
    search = visit.parameter("q")
    where = parse_search(search)
    where = replace(where, retired=bool(where.retired))
    plan = await visit.ask(maps.draw, where, (await visit.ask(troubled, where)).twin_ids)
    elements.warnings(plan.warnings)
    if not plan.dots:
        with elements.card():
            if search:
                elements.empty("No twin matches.", f"Empty the filter to see others. {_RETIRED}")
            else:
                elements.empty("There are no twins that you may see.", "They will appear here.")
        if search:
            _filter(visit)
        return
    models = await visit.ask(vocabulary.of_models, plan.models.values())
    page = _MapPage(visit, where, plan, await visit.ask(map_canvas.background, plan), models)
    await page.troubled.reload()
    await page.choose_quantities(heading.actions.classes("map-choices"))
    await page.card.choose(visit.twin())
    await page.paint()


def _usual_quantity(view: View, plan: Map, twin_ids: list[str]) -> Quantity | None:
    examples = map(view.twin, twin_ids[:: len(twin_ids) // _EXAMINED_MAX + 1])
    rules = (rule for twin in examples for rule in silences.watching(view, twin).values())
    return maps.usual_quantity(
        view, plan, twin_ids, {key for condition in rules for key in condition.paths}
    )


class _Attention(NamedTuple):
    troubled: Troubled
    first: list[WordedCondition]
    unknown: list[WordedCondition]
    is_whole: bool


def _attention(view: View, where: Filter, plan: Map) -> _Attention:
    """Returns the troubled twins, and the map's others that are silent, hidden or not checked."""
    troubled_twins = troubled(view, where)
    outlook = silent_twins.outlook(view, where, _EXAMINED_MAX + 1)
    others = {*plan.twin_ids}.difference(troubled_twins.twin_ids)
    has_suspects = outlook.silent or troubled_twins.doubts or not outlook.sees_all
    ids = sorted(
        others if has_suspects else (), key=lambda twin_id: (twin_id not in outlook.silent, twin_id)
    )
    visible = twins.page(view, Filter(twin_ids=tuple(ids[:_EXAMINED_MAX])), limit=_EXAMINED_MAX)
    unknown = [
        description
        for twin_id, description in conditions.of_twins(
            view, [twin.id for twin in visible.items]
        ).items()
        if description.condition.calm in (Calm.HIDDEN, Calm.NOT_CHECKED)
        or (description.condition.silence and silences.watching(view, view.twin(twin_id)))
    ]
    first = [*conditions.of_twins(view, troubled_twins.twin_ids[:_LISTED]).values()]
    is_whole = not ids[_EXAMINED_MAX:] and (outlook.is_whole or not outlook.has_rules)
    return _Attention(troubled_twins, first, unknown, is_whole)


class _MapPage:
    """The picture with its slider, the troubled twins, the chosen one, and the legend."""

    def __init__(
        self,
        visit: Visit,
        where: Filter,
        plan: Map,
        land: Background | None,
        models: Mapping[str, Vocabulary],
    ) -> None:
        self._visit = visit
        self._plan = plan
        self._models = models
        self._scales: dict[str, Scale | None] = {"colour": None, "width": None}
        if plan.retired:
            elements.warnings(["Every dot on this map is a retired twin."])
        if plan.cut:
            elements.alarm(
                f"This map shows only {plural(len(plan.twin_ids), 'twin')}. There are more.",
                "Narrow it down under “Only these twins” to see the others.",
            )
        with frame.columns() as (wide, narrow):
            with wide, elements.card(classes="map-card"):
                self._canvas = MapCanvas(plan, land, models, self._ready, self._choose)
                earliest_us = plan.span.earliest_us if plan.span else words.now_us()
                self._slider = TimeSlider(visit, earliest_us, self.paint, playable=True)
                self._legend = Region("the values", self._read, self._draw_legend, "map-legend")
            with narrow:
                self.card = _TwinCard(visit, plan, self._slider, self._scales, self._canvas)
                with elements.card(classes="map-troubled"):
                    load = partial(visit.ask, _attention, where, plan)
                    self.troubled = Region("alarms", load, self._draw_troubled, "")
                with elements.card(classes="stack close"):
                    _filter(visit)
                    elements.note(" ".join(_remarks(plan)))
        visit.follow(self._keep_up)

    async def choose_quantities(self, box: Tag) -> None:
        """Adds the menus for colour and width, with the choices of the address or usual ones."""
        plan = self._plan
        options = {quantity.key: _title(quantity, plan.quantities) for quantity in plan.quantities}
        for role, ids in (("colour", plan.dots), ("width", plan.lines)):
            if not (ids and options):
                continue
            key = self._visit.parameter(role)
            if key not in (_NONE, *options):
                usual = await self._visit.ask(_usual_quantity, plan, list(ids))
                key = usual.key if usual else _NONE
            await self._rescale(role, key)
            with box:
                change = partial(self._change, role)
                elements.choice(role.capitalize(), role, options | {_NONE: "None"}, key, change)

    async def paint(self) -> None:
        """Shows the values of the slider's time."""
        await self._legend.reload()
        await self.card.refresh()

    async def _keep_up(self) -> None:
        await self.troubled.keep_up()
        await self._legend.keep_up()
        await self.card.keep_up()

    def _draw_troubled(self, answer: _Attention) -> None:
        (twin_ids, has_more, doubts), listed, unknown, is_whole = answer
        self._canvas.flag(
            troubled=twin_ids, unknown=[description.condition.twin_id for description in unknown]
        )
        count = plural(len(twin_ids), "twin")
        if has_more:
            count = f"More than {count}"
        verb = "needs" if len(twin_ids) == 1 else "need"
        Tag("h2", text=f"{count} {verb} attention now" if twin_ids else "No alarm that you may see")
        self._list(listed)
        if missing := len({*twin_ids}.difference(self._plan.twin_ids)):
            elements.note(f"Not on this map: {missing:,} of them.")
        if unknown:
            Tag("h2", text=f"Condition unknown: {plural(len(unknown), 'twin')}, marked “?”")
            self._list(unknown[:_LISTED])
        if not is_whole:
            elements.note("Other twins may be silent, hidden or not checked without a mark.")
        if twin_ids[_LISTED:] or unknown[_LISTED:] or not is_whole:
            address = elements.address("/twins", {"q": self._visit.parameter("q")})
            elements.link("List them all", address, "note")
        elements.warnings(doubts)

    def _list(self, listed: Sequence[WordedCondition]) -> None:
        for description in listed:
            twin_id = description.condition.twin_id
            with elements.line(classes="entry"):
                elements.button(twin_id, partial(self._point_out, twin_id), "button slight")
                conditions.mark(description)
                elements.note(
                    " ".join([*conditions.causes(description), conditions.holder(description)])
                )

    async def _ready(self) -> None:
        self._canvas.encircle(self._visit.twin())
        await self._legend.reload()

    async def _choose(self, twin_id: str) -> None:
        self._visit.remember(twin=twin_id)
        await self.card.choose(twin_id)

    async def _point_out(self, twin_id: str) -> None:
        self._canvas.encircle(twin_id)
        await self._choose(twin_id)

    async def _change(self, role: str, key: str) -> None:
        self._visit.remember(**{role: key})
        await self.paint()

    async def _rescale(self, role: str, key: str) -> None:
        plan = self._plan
        known = self._scales[role]
        quantity = next((candidate for candidate in plan.quantities if candidate.key == key), None)
        if quantity is None:
            self._scales[role] = None
        elif known is None or known.quantity.key != key:
            ids = plan.twin_ids if role == "colour" else list(plan.lines)
            self._scales[role] = await self._visit.ask(maps.scale, quantity, ids, plan.span)

    async def _read(self) -> tuple[Reading, Scale | None, Scale | None]:
        for role in self._scales:
            if (key := self._visit.parameter(role)) in self._keys():
                await self._rescale(role, key)
        colour, width = self._scales.values()
        at_us = self._slider.at_us
        try:
            reading = await self._visit.ask(map_canvas.read, self._plan, colour, width, at_us)
        except LedgerError:
            self._canvas.paint(Reading({}, {}, None), None, None)  # not another time's colours
            raise
        await self._visit.reload_after_loss(reading.private)
        self._canvas.paint(reading, colour, width)
        self._canvas.overlay(past=at_us is not None)
        return reading, colour, width

    def _keys(self) -> list[str]:
        return [_NONE, *(quantity.key for quantity in self._plan.quantities)]

    def _draw_legend(self, answer: tuple[Reading, Scale | None, Scale | None]) -> None:
        reading, colour, width = answer
        if colour:
            with elements.line(classes="legend-scale"):
                Tag("h2", text=_title(colour.quantity, self._plan.quantities))
                models = (self._models[self._plan.models[twin]] for twin in reading.colour)
                if reading.colour and all(model.is_enum(colour.quantity.key) for model in models):
                    self._codes(reading.colour, colour)
                elif reading.private and not reading.colour:
                    elements.note("It is private, and you can see no reading at this time.")
                else:
                    _colour_legend(colour)
                    self._extremes(reading.colour, colour)
            elements.warnings(colour.warnings)
        if width:
            _width_legend(width, self._plan)
            elements.warnings(width.warnings)
        if not (colour or width):
            advice = "Choose a number under “Colour”."
            none = "These twins have no numbers by which to colour them."
            elements.note(advice if self._plan.quantities else none)
        _shape_legend(self._plan, self._models, reading, colour)

    def _codes(self, numbers: dict[str, float], scale: Scale) -> None:
        """Adds the colour of each value of an enum."""
        codes = {(numbers[t], name) for t, name in self._canvas.labels(scale, numbers).items()}
        with elements.line(classes="legend-shapes note"):
            for number, name in sorted(codes)[:_CODES_MAX]:
                colour = map_canvas.colour_at(scale.part(number))
                elements.text(name, "swatch").style(f"--swatch: {colour}")

    def _extremes(self, numbers: dict[str, float], scale: Scale) -> None:
        if not numbers:
            elements.note("No twin had such a value at this time.")
            return
        for label, pick in (("Lowest", min), ("Highest", max)):
            twin_id = pick(numbers, key=numbers.__getitem__)
            with elements.fact(label):
                elements.button(twin_id, partial(self._point_out, twin_id), "button slight")
                elements.text(f" {map_canvas.label(scale, numbers[twin_id])}")


def _filter(visit: Visit) -> None:
    with elements.form("/map", role="search"):
        example = "part of a name, or model=…"
        elements.field("Only these twins", "q", visit.parameter("q"), "search", placeholder=example)


def _title(quantity: Quantity, among: Sequence[Quantity]) -> str:
    """Returns `Pressure, m`; with the section if another quantity has the same path."""
    name = quantity.label or quantity.path
    if any(other.path == quantity.path and other.key != quantity.key for other in among):
        name += f" ({quantity.key.partition('/')[0]})"
    unit = units.symbol(quantity.unit)
    return capital(name) + (f", {unit}" if unit else "")


def _colour_legend(scale: Scale) -> None:
    write = "{:.0f}".format if scale.is_whole else words.exact
    middle = (scale.low + scale.high) / 2
    elements.line(classes="legend-colours").style(f"background: {map_canvas.GRADIENT}")
    with elements.line(classes="legend-ends note"):
        elements.text(f"≤ {write(scale.low)}")
        elements.text("" if scale.is_whole and middle % 1 else write(middle))
        elements.text(f"≥ {write(scale.high)}")


def _width_legend(scale: Scale, plan: Map) -> None:
    with elements.line():
        Tag("h2", text=_title(scale.quantity, plan.quantities))
        elements.line(classes="legend-widths")
        with elements.line(classes="legend-ends note"):
            elements.text("0")
            most = words.number(max(abs(scale.low), abs(scale.high)))
            elements.text(f"≥ {most}" + (", either way" if scale.low < 0 else ""))


def _shape_legend(
    plan: Map, models: Mapping[str, Vocabulary], reading: Reading, colour: Scale | None
) -> None:
    entries = {
        shape: ", ".join(models[model].kind for model in map_canvas.rare_models(plan, ids))
        for shape, ids in (("large", plan.dots), ("square", plan.lines))
    }
    blank = {plan.models[twin] for twin in plan.dots.keys() - reading.colour.keys()}
    if colour and blank.difference(map_canvas.rare_models(plan, plan.dots)):
        entries["hollow"] = f"no {colour.quantity.label or colour.quantity.path}"
        entries["hollow"] += " that you can see" if reading.private else ""
    with elements.line(classes="legend-shapes note"):
        for shape, meaning in entries.items():
            if meaning:
                elements.text(meaning, shape)


def _remarks(plan: Map) -> list[str]:
    """Returns sentences on how the twins were placed, and which are missing."""
    drawn = plural(len(plan.twin_ids), "twin")
    if not plan.sources:
        remarks = [
            f"{drawn}, arranged by their relationships.",
            "With x and y, or longitude and latitude, they would be drawn where they are.",
        ]
    else:
        paths = [key.partition("/")[2] for source in plan.sources for key in source.keys]
        remarks = [f"{drawn}, placed by {phrases.listing(paths)}."]
    if outside := plan.outside:
        others = f" and {plural(len(outside) - 1, 'other')}" if outside[1:] else ""
        remarks.append(f"Too far away to be in the picture: {outside[0]}{others}.")
    if plan.unplaced and not plan.cut:
        remarks.append(f"{plural(plan.unplaced, 'other')} cannot be placed.")
    return remarks if plan.retired else [*remarks, _RETIRED]


class _Chosen(NamedTuple):
    twin: TwinDetail
    condition: WordedCondition
    route: Route | None
    value: Value | None
    at: str


class _TwinCard:
    """The chosen twin: its condition and route, one value, who reported it, and a small chart."""

    def __init__(
        self,
        visit: Visit,
        plan: Map,
        slider: TimeSlider,
        scales: dict[str, Scale | None],
        canvas: MapCanvas,
    ) -> None:
        self._canvas = canvas
        self._routed: tuple[object, Route | None] = None, None
        self._visit = visit
        self._plan = plan
        self._slider = slider
        self._scales = scales
        self._twin_id = ""
        self._charted: tuple[str, str, object] | None = None
        self._drawing: Drawing | None = None
        with elements.card(classes="map-twin stack close"):
            self._region = Region("the twin", self._load, self._draw, "stack close")
            self._chart_box = elements.line()
            with self._chart_box:
                self._chart = TimeChart("The value over time", bare=True)
        self.refresh, self.keep_up = self._region.reload, self._region.keep_up

    async def choose(self, twin_id: str) -> None:
        """Shows another twin; none if the id is empty."""
        self._twin_id = twin_id
        await self.refresh()

    async def _route(self, twin: TwinDetail) -> Route | None:
        if self._routed[0] != (state := (twin.id, twin.version, twin.series, twin.private_series)):
            self._routed = state, await self._visit.ask(routes.of_twin, twin.id)
        return self._routed[1]

    async def _load(self) -> _Chosen | None:
        twin_id, at_us = self._twin_id, self._slider.at_us
        wanted = [scale.quantity.key for scale in self._scales.values() if scale]
        route = None
        try:
            if not twin_id:
                return None
            twin, key, value = await self._visit.ask(_value_of, twin_id, wanted, self._plan, at_us)
            condition = (await self._visit.ask(conditions.of_twins, [twin.id]))[twin.id]
            model = condition.model
            route = await self._route(twin)
            await self._visit.reload_after_loss(
                (twin_id, series.key) for series in twin.private_series
            )
            if not key:  # its series may have expired
                self._charted = self._drawing = None
            if key and self._charted != (twin_id, key, (twin.version, twin.series)):
                plot = await self._visit.ask(plots.plot, twin_id, key, zone=viewer_zone.current())
                self._drawing = drawings.of_plot(plot, model) if plot.chart.buckets[1:] else None
                self._charted = twin_id, key, (twin.version, twin.series)
            return _Chosen(twin, condition, route, value, self._slider.at)
        finally:
            self._canvas.trace(route, at_us)
            current = self._charted is not None and self._charted[0] == twin_id
            self._chart_box.set_visibility(current and self._drawing is not None)
            if self._drawing:
                self._chart.draw(self._drawing, marks_us=[] if at_us is None else [at_us])

    def _draw(self, answer: _Chosen | None) -> None:
        if answer is None:
            elements.empty("Choose a twin", "Click it, or use the arrow keys on the map.")
            return
        (twin, condition, route, value, at), model = answer, answer.condition.model
        with elements.line(classes="card-head"):
            with elements.line():
                Tag("h2", "name", twin.id)
                elements.note(words.kind(twin.model_label or twin.model, twin.owner))
                if twin.retired:
                    elements.retired_mark()
            elements.link("Open", elements.address(f"/twins/{twin.id}", {"at": at}), "button")
        with elements.line("Now: " if at else ""):
            conditions.mark(condition)
        elements.note(" ".join([*conditions.causes(condition), conditions.holder(condition)]))
        if route:
            twin_route.whereabouts(route, self._slider.at_us)
            elements.note(twin_route.caption(route))
        if value is None and twin.private_series:
            elements.note("It has private readings, but no number that you can see.")
            elements.warnings(
                [*filter(None, (series.doubt(None) for series in twin.private_series))][:1]
            )
            return
        if value is None:
            elements.note("It had no numbers at this time." if at else "It has no numbers.")
            return
        with elements.line(classes="apart"):
            name = model.enum_name(value.key, value.value)
            elements.line(name or words.value(value.value, value.unit), "figure")
            verifying.button(self._visit, claims.of_value(self._visit, twin.id, value, model))
        elements.note(f"{model.name(value.key)} at {words.moment(value.time_us)}")
        elements.authors("reported by ", value.origin.authors, classes="note")
        doubts = (series.doubt(value) for series in twin.private_series if series.key == value.key)
        elements.warnings(filter(None, doubts))


def _value_of(
    view: View, twin_id: str, wanted: Sequence[str], plan: Map, time_us: int | None
) -> tuple[TwinDetail, str, Value | None]:
    """Returns a twin as it is, the key of its most telling number, and that number at a time."""
    twin = twins.get(view, twin_id)
    positions = {key for source in plan.sources for key in source.keys}
    keys = [key for key in _numbers_of(twin) if key not in positions]
    key = next((candidate for candidate in (*wanted, *keys) if candidate in keys), "")
    if time_us is None or not key:
        return twin, key, _numbers_of(twin).get(key)
    if not twins.values_at(view, key, time_us=time_us, twin_ids=[twin_id]):
        return twin, key, None
    return twin, key, _numbers_of(twins.get(view, twin_id, time_us=time_us)).get(key)


def _numbers_of(twin: TwinDetail) -> dict[str, Value]:
    return {key: value for key, value in twin.values.items() if words.is_number(value.value)}

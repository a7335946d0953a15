"""The picture of the map. ``map_canvas.js`` draws it, zooms, and finds the twin under a finger.

The shapes are sent once. A move of the slider sends only colours, widths and labels.
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from nicegui.element import Element
from nicegui.events import GenericEventArguments

from twinledger.mirror.graphs import maps
from twinledger.mirror.graphs.layout import Point
from twinledger.mirror.graphs.maps import Map, Scale
from twinledger.mirror.graphs.routes import Route
from twinledger.mirror.reading.sql.bindings import among
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import atlas, words
from twinledger.portal.explorer.vocabulary import PLAIN, Vocabulary

_RAMP: Final = ((143, 216, 232), (66, 153, 214), (48, 84, 190), (16, 24, 88))
"""From light to dark, so that it needs no colour vision. Only blues, since red means trouble."""
GRADIENT: Final = f"linear-gradient(to right, {', '.join(f'rgb{channels}' for channels in _RAMP)})"
_RARE: Final = 0.1
"""Twins of a model that has at most this share of the dots or lines stand out."""
_SURROUNDINGS: Final = 3.0
"""The background reaches so many sizes of the picture from its middle, and as many degrees."""
_DETAILS: Final = 300
_COARSEST: Final = 0.3
"""The outlines have `_DETAILS` steps across a picture, each of at most so many degrees."""
_TOWNS: Final = 150


@dataclass(frozen=True, slots=True)
class Reading:
    """The numbers of a map at one time, by twin, and the positions if they move.

    Attributes:
        private: The private series among the numbers, each as a twin's id and a key.
    """

    colour: dict[str, float]
    width: dict[str, float]
    positions: dict[str, Point] | None
    private: frozenset[tuple[str, str]] = frozenset()


def read(
    view: View, plan: Map, colour: Scale | None, width: Scale | None, time_us: int | None
) -> Reading:
    """Returns the numbers for the colours and widths at a time."""

    def numbers(scale: Scale, twin_ids: list[str]) -> dict[str, float]:
        return maps.numbers(view, scale.quantity.key, twin_ids, time_us, scale.quantity.unit)

    keys = {chosen_scale.quantity.key for chosen_scale in (colour, width) if chosen_scale}
    return Reading(
        numbers(colour, plan.twin_ids) if colour else {},
        numbers(width, list(plan.lines)) if width else {},
        maps.positions(view, plan.sources, list(plan.dots), time_us) if plan.moving else None,
        frozenset(
            (series.twin_id, key) for key in keys for series in among(view, key, plan.twin_ids)
        ),
    )


def label(scale: Scale, number: float, model: Vocabulary = PLAIN) -> str:
    """Returns a number of a scale: `6.68 m`, `2003`, or the name that its enum gives it."""
    key, unit = scale.quantity.key, scale.quantity.unit
    if number % 1 == 0 and (scale.is_whole or model.is_enum(key)):
        return model.value(key, int(number))
    return words.value(number, unit)


def colour_at(part: float) -> str:
    """Returns the colour for a share of the scale."""
    position = part * (len(_RAMP) - 1)
    first = min(int(position), len(_RAMP) - 2)
    pairs = zip(_RAMP[first], _RAMP[first + 1], strict=True)
    return "#" + bytes(round(a + (b - a) * (position - first)) for a, b in pairs).hex()


def rare_models(plan: Map, twin_ids: Iterable[str]) -> list[str]:
    """Returns the models that few of these twins have."""
    counts = Counter(plan.models[twin] for twin in twin_ids)
    rare = sorted(model for model, count in counts.items() if count <= _RARE * counts.total())
    return rare if sum(counts[model] for model in rare) <= 2 * _RARE * counts.total() else []


class Background(NamedTuple):
    """The outlines and towns around a map, and how many degrees of latitude they reach."""

    outlines: str
    towns: tuple[atlas.Town, ...]
    reach: float


def background(_view: View, plan: Map) -> Background | None:
    """Returns the surroundings of a geographic map. As a query, it holds up no other page."""
    if not plan.geographic:
        return None
    (x, y), squeeze, sides = _frame(plan)
    size = max(*sides, 1)

    def around(reach: float) -> tuple[Point, Point]:
        aside = min(reach / squeeze, 360)
        return (x - aside, y - reach), (x + aside, y + reach)

    reach = _SURROUNDINGS * size
    towns = (town for part in (0.6 * size, reach) for town in atlas.towns_in(around(part), _TOWNS))
    outlines = atlas.outlines_in(around(reach), min(size / _DETAILS, _COARSEST))
    return Background(outlines, tuple(dict.fromkeys(towns)), reach)


def _frame(plan: Map) -> tuple[Point, float, Point]:
    """Returns a map's middle, the factor for its x, and its width and height in units of y."""
    (left, bottom), (right, top) = plan.extent
    middle = (left + right) / 2, (bottom + top) / 2
    # A degree of longitude is shorter than one of latitude, the more so towards the poles.
    squeeze = max(math.cos(math.radians(middle[1])), 0.01) if plan.geographic else 1
    sides = (right - left) * squeeze, top - bottom
    return middle, squeeze, sides if any(sides) or not plan.geographic else (1, 1)


class MapCanvas(Element, component="map_canvas.js"):
    """The dots and lines of a map."""

    def __init__(
        self,
        plan: Map,
        land: Background | None,
        models: Mapping[str, Vocabulary],
        on_ready: Callable[[], Awaitable[object]] | None = None,
        on_choice: Callable[[str], Awaitable[object]] | None = None,
    ) -> None:
        """Adds it. Whatever is painted or encircled before `on_ready` is called may be lost."""
        super().__init__()
        self._plan = plan
        self._ids = plan.twin_ids
        self._on_choice = on_choice
        self._models = models
        self._numbers = numbers = {twin: number for number, twin in enumerate(self._ids)}
        self._middle, self._squeeze, sides = _frame(plan)
        self._length = max(sides) or 1
        marks = [
            numbers[twin]
            for twins in (plan.dots, plan.lines)
            for rare in [rare_models(plan, twins)]
            for twin in twins
            if plan.models[twin] in rare
        ]
        self.props.update(
            ids=self._ids,
            dots=self._projected(plan.dots),
            lines=[[numbers[end] for end in ends] for ends in plan.lines.values()],
            links=[[numbers[end] for end in ends] for ends in plan.links],
            marks=marks,
            extent=[side / self._length for side in sides],
        )
        if land:
            self.props["land"] = {
                "outlines": land.outlines,
                "origin": self._project((0, 0)),
                "step": [self._squeeze / 100 / self._length, -1 / 100 / self._length],
                "towns": [[town.name, self._project(town.point)] for town in land.towns],
                "reach": land.reach / self._length,
                "km": self._length * atlas.KM_PER_DEGREE,
                "credit": atlas.CREDIT,
            }
        self._layers: dict[str, object] = {}
        self.on("ready", lambda: self.run_method("overlay", self._layers), [])
        if on_ready:
            self.on("ready", on_ready, [])
        self.on("choose", self._choose, throttle=0.1)

    def paint(self, reading: Reading, colour: Scale | None, width: Scale | None) -> None:
        """Shows the numbers of one time."""
        colours = {}
        widths = {}
        labels = {}
        if width:
            widths = {twin: round(width.strength(n), 3) for twin, n in reading.width.items()}
            labels = self.labels(width, reading.width)
        if colour:
            colours = {twin: colour_at(colour.part(n)) for twin, n in reading.colour.items()}
            labels |= self.labels(colour, reading.colour)
        self.run_method(
            "paint",
            [colours.get(twin) for twin in self._ids],
            [widths.get(twin) for twin in self._plan.lines],
            [labels.get(twin) for twin in self._ids],
            None if reading.positions is None else self._projected(reading.positions),
        )

    def labels(self, scale: Scale, numbers: Mapping[str, float]) -> dict[str, str]:
        """Returns each twin's number in the words of its model."""
        return {t: label(scale, n, self._models[self._plan.models[t]]) for t, n in numbers.items()}

    def encircle(self, twin_id: str) -> None:
        """Draws the ring around a twin, or around none if that one is not on the map."""
        self.run_method("encircle", self._numbers.get(twin_id, -1))

    def flag(self, **layers: Iterable[str]) -> None:
        """Marks the twins that are `troubled` or whose condition is `unknown`, and no others."""
        for name, ids in layers.items():
            self.overlay(
                **{
                    name: [
                        self._numbers[identifier]
                        for identifier in ids
                        if identifier in self._numbers
                    ]
                }
            )

    def trace(self, route: Route | None, until_us: int | None = None) -> None:
        """Draws a route up to a time, in place of any other."""
        is_alike = route and self._plan.sources and route.source.geographic == self._plan.geographic
        stretches = [
            [
                self._project(fix.point)
                for fix in stretch
                if until_us is None or fix.time_us <= until_us
            ]
            for stretch in (route.stretches if route and is_alike and route.is_moving else ())
        ]
        self.overlay(route=stretches)

    def overlay(self, **layers: object) -> None:
        """Sets data of the picture. Not as props, with which the outlines would be sent again."""
        if self._layers != self._layers | layers:
            self._layers |= layers
            self.run_method("overlay", layers)

    def _project(self, point: Point) -> Point:
        """Returns a position around (0, 0) in a picture of size 1, with y downwards."""
        longitude, latitude = point
        middle_longitude, middle_latitude = self._middle
        x = (longitude - middle_longitude) * self._squeeze
        y = middle_latitude - latitude
        return round(x / self._length, 7), round(y / self._length, 7)

    def _projected(self, positions: Mapping[str, Point]) -> list[Point | None]:
        return [
            self._project(positions[twin_id]) if twin_id in positions else None
            for twin_id in self._plan.dots
        ]

    async def _choose(self, event: GenericEventArguments) -> None:
        if self._on_choice and isinstance(event.args, int) and 0 <= event.args < len(self._ids):
            await self._on_choice(self._ids[event.args])

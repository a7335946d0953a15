"""The picture of the map. ``map_canvas.js`` draws it, zooms, and finds the twin under a finger.

The shapes are sent once. A move of the slider sends only colours, widths and labels.
"""

import math
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from nicegui.element import Element
from nicegui.events import GenericEventArguments

from twinledger.mirror.graphs import maps
from twinledger.mirror.graphs.layout import Point
from twinledger.mirror.graphs.maps import Map, Scale
from twinledger.mirror.reading.sql.bindings import among
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import words
from twinledger.portal.explorer.vocabulary import PLAIN, Vocabulary

_RAMP: Final = ((143, 216, 232), (66, 153, 214), (84, 92, 196), (134, 42, 150), (92, 8, 56))
"""From light to dark, so that it needs no colour vision. It has neither the accent nor amber."""
GRADIENT: Final = f"linear-gradient(to right, {', '.join(f'rgb{each}' for each in _RAMP)})"
_RARE: Final = 0.1
"""Twins of a model that has at most this share of the dots or lines stand out."""


@dataclass(frozen=True, slots=True)
class Reading:
    """The numbers of a map at one time, by twin, and the positions if they move.

    Attributes:
        private: Those of its series that are private, each as a twin and a key.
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

    keys = {each.quantity.key for each in (colour, width) if each}
    return Reading(
        numbers(colour, plan.twin_ids) if colour else {},
        numbers(width, list(plan.lines)) if width else {},
        maps.positions(view, plan.sources, list(plan.dots), time_us) if plan.moving else None,
        frozenset((it.twin_id, key) for key in keys for it in among(view, key, plan.twin_ids)),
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


class MapCanvas(Element, component="map_canvas.js"):
    """The dots and lines of a map."""

    def __init__(
        self,
        plan: Map,
        models: Mapping[str, Vocabulary],
        on_ready: Callable[[], Awaitable[object]],
        on_choice: Callable[[str], Awaitable[object]],
    ) -> None:
        """Adds it. Whatever is painted or encircled before `on_ready` is called may be lost."""
        super().__init__()
        self._plan, self._ids, self._on_choice = plan, plan.twin_ids, on_choice
        self._models = models
        self._numbers = numbers = {twin: number for number, twin in enumerate(self._ids)}
        (left, bottom), (right, top) = plan.extent
        self._middle = (left + right) / 2, (bottom + top) / 2
        # A degree of longitude is shorter than one of latitude, the more so towards the poles.
        self._squeeze = math.cos(math.radians(self._middle[1])) if plan.geographic else 1
        sides = (right - left) * self._squeeze, top - bottom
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
        self.on("ready", on_ready, [])
        self.on("choose", self._choose, throttle=0.1)

    def paint(self, reading: Reading, colour: Scale | None, width: Scale | None) -> None:
        """Shows the numbers of one time."""
        colours, widths, labels = {}, {}, {}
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

    def _projected(self, positions: Mapping[str, Point]) -> list[Point | None]:
        """Returns each dot's position around (0, 0) in a picture of size 1, with y downwards."""
        projected = {
            twin: (
                round((x - self._middle[0]) * self._squeeze / self._length, 7),
                round((self._middle[1] - y) / self._length, 7),
            )
            for twin, (x, y) in positions.items()
        }
        return [projected.get(twin) for twin in self._plan.dots]

    async def _choose(self, event: GenericEventArguments) -> None:
        if isinstance(event.args, int) and 0 <= event.args < len(self._ids):
            await self._on_choice(self._ids[event.args])

"""Decides what a map shows: dots and lines, and the numbers that colour them at a time.

The twins and relationships are always today's. Values follow the time, and so do positions if
they have changed.
"""

import math
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from fractions import Fraction
from functools import partial
from typing import Final

from twinledger.core.inputs.units import SAME, conversion
from twinledger.mirror.graphs import coordinates, layout
from twinledger.mirror.graphs.answers import Scope
from twinledger.mirror.graphs.coordinates import Source
from twinledger.mirror.graphs.layout import Link, Point
from twinledger.mirror.graphs.loading import Direction, Search
from twinledger.mirror.graphs.routes import Route
from twinledger.mirror.reading import facets, twins, warnings
from twinledger.mirror.reading.answers import Quantity, Span, number_in
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.series import units
from twinledger.mirror.reading.sql.private import gaps
from twinledger.mirror.reading.view import View

DOTS_MAX: Final = 1_000
LINES_MAX: Final = 2_000
"""The most twins that are drawn as lines, and the most plain relationships."""
_ENDS: Final = 2
_NEIGHBOURS_MAX: Final = 10_000
_CANDIDATES_MAX: Final = 30
_EXAMPLES: Final = 100
_MOMENTS: Final = 8
_OUTLIERS: Final = 0.05
_MANY: Final = 200
"""With this many values, the share `_OUTLIERS` at each end does not stretch the scale."""
_CROWD: Final = 10
_FAR: Final = 100
"""Among `_CROWD` positions or more, one is left outside the picture if it lies this many times
further from the others than they are from each other."""
_LARGEST: Final = 1e300
_WHOLE_MAX: Final = 1e15
_UNITS_NAMED_MAX: Final = 5
_GOLDEN: Final = (math.sqrt(5) - 1) / 2


@dataclass(frozen=True, slots=True)
class Map:
    """The twins of a map.

    Attributes:
        dots: The position of each twin that is a dot. North and y point up.
        lines: The two dots of each twin that lies between them.
        links: The pairs of dots that are directly related.
        models: The model of each dot and line.
        sources: Where the positions come from; empty if they were computed.
        extent: The lower left and the upper right corner of the positions over time.
        moving: Whether positions change with time.
        unplaced: How many twins match the filter but are not drawn, counted up to 10,000.
        cut: Whether a limit left twins or relationships out.
        quantities: The numbers by which it can be coloured.
        span: The times of all values; None without any.
        retired: Whether its dots are retired twins. If not, it has no retired twin at all.
        warnings: Why the twins may not be those that the filter meant.
    """

    dots: dict[str, Point]
    lines: dict[str, Link]
    links: tuple[Link, ...]
    models: dict[str, str]
    sources: tuple[Source, ...]
    extent: tuple[Point, Point]
    moving: bool
    unplaced: int
    cut: bool
    quantities: tuple[Quantity, ...]
    span: Span | None
    retired: bool
    warnings: tuple[str, ...]

    @property
    def twin_ids(self) -> list[str]:
        """The dots, then the lines."""
        return [*self.dots, *self.lines]

    @property
    def outside(self) -> list[str]:
        """The dots that lie so far from the others that the picture leaves them out."""
        return [twin for twin, point in self.dots.items() if not _is_inside(point, self.extent)]

    @property
    def geographic(self) -> bool:
        """Whether positions are longitudes and latitudes."""
        return any(source.geographic for source in self.sources)


@dataclass(frozen=True, slots=True)
class Scale:
    """The round numbers between which nearly all values of a quantity lie, at all times.

    Attributes:
        quantity: Its unit is that of most values. The others are converted to it.
        is_whole: Whether all values are whole numbers without a unit, as years are.
        warnings: Which values cannot be converted, or may not be the last.
    """

    quantity: Quantity
    low: float
    high: float
    is_whole: bool
    warnings: tuple[str, ...]

    def part(self, number: float) -> float:
        """Returns 0 for `low` and less, 1 for `high` and more, and the share between them."""
        return (min(max(number, self.low), self.high) - self.low) / (self.high - self.low)

    def strength(self, number: float) -> float:
        """Returns a number's size from 0 to 1, whatever its sign."""
        return min(1, abs(number) / max(abs(self.low), abs(self.high)))


def draw(view: View, where: Filter = EVERY_TWIN, first: Sequence[str] = ()) -> Map:
    """Returns the map of the twins that match a filter, and of the twins between them.

    `first` are matching twins that a map with too many leaves out last.
    """
    where = replace(where, retired=bool(where.retired))
    quantities = facets.most_held(view)
    span = facets.span(view)
    every_source = coordinates.sources(view, quantities, where)
    sources, dots = _placed(view, where, every_source)
    dots |= positions(view, sources, first, None) if first else {}
    ids = sorted(dots) or [twin.id for twin in twins.page(view, where, limit=DOTS_MAX).items]
    total = twins.count(view, where)
    cut = len(ids) > DOTS_MAX if dots else total > DOTS_MAX
    if cut:
        ids = [*dict.fromkeys([*(twin for twin in first if twin in dots or not dots), *ids])]
    ids = ids[:DOTS_MAX]
    scope = Scope(twins=_NEIGHBOURS_MAX, skip_retired=not where.retired)
    search = Search(view, scope).load_around(ids)
    models, _ = search.fields(list(search.depths))
    chosen = set(ids)
    links = sorted({(s, t) for s, _, t in search.edges if s != t and {s, t} <= chosen})
    lines = _lines(search, chosen, models) if dots else {}
    cut = cut or search.cut is not None or max(len(lines), len(links)) > LINES_MAX
    lines = dict(sorted(lines.items())[:LINES_MAX])
    dots = {twin: dots[twin] for twin in ids} if dots else layout.radial(ids, links)
    earlier = [positions(view, sources, ids, time_us) for time_us in _moments(span)]
    used = {key for source in every_source for key in source.keys}
    colours = [quantity for quantity in quantities if quantity.numeric and quantity.key not in used]
    return Map(
        dots,
        lines,
        tuple(links[:LINES_MAX]),
        {twin: models[twin] for twin in (*dots, *lines)},
        sources,
        _extent([point for by_twin in (dots, *earlier) for point in by_twin.values()]),
        any(point != dots[twin] for by_twin in earlier for twin, point in by_twin.items()),
        max(0, total - len(dots) - len(lines)),
        cut,
        tuple(sorted(colours, key=lambda quantity: quantity.key)),
        span,
        bool(where.retired),
        warnings.of_filter(view, where, is_empty=not total) + gaps.extra_warnings(view),
    )


def of_route(route: Route) -> Map:
    """Returns a map of one twin, with room for its route."""
    points = [fix.point for fix in route.fixes]
    dots = {route.twin_id: points[-1]}
    models = {route.twin_id: route.model}
    extent = _extent(points)
    return Map(dots, {}, (), models, (route.source,), extent, False, 0, False, (), None, False, ())


def _placed(
    view: View, where: Filter, sources: Sequence[Source]
) -> tuple[tuple[Source, ...], dict[str, Point]]:
    """Returns the geographic or the plane coordinates, whichever more twins have."""
    best: tuple[tuple[Source, ...], dict[str, Point]] = (), {}
    for geographic in (True, False):
        alike = tuple(source for source in sources if source.geographic == geographic)
        points = (source.read(view, where, DOTS_MAX + 1) for source in reversed(alike))
        dots = {twin_id: point for by_twin in points for twin_id, point in by_twin.items()}
        if len(dots) > len(best[1]):
            best = alike, dots
    return best


def _lines(search: Search, dots: Collection[str], models: Mapping[str, str]) -> dict[str, Link]:
    """Returns the twins that are related to exactly two dots.

    A gateway that happens to read two sensors does not lie between them. So unless one relationship
    arrives and the other leaves, no twin of the same model may have more than two like them.
    """
    before = defaultdict[str, set[str]](set)
    after = defaultdict[str, set[str]](set)
    for source, _, target in search.edges:
        if source not in dots:
            after[source].add(target)
        elif target not in dots:
            before[target].add(source)
    ends = {twin: sorted(before[twin] | after[twin]) for twin in {*before, *after}}
    one_sided = {twin for twin in ends if not (before[twin] and after[twin])}
    own = Counter(edge[:2] for edge in search.leaving(sorted(one_sided), Direction.DOWN))
    hubs = {models[twin] for (twin, _), count in own.items() if count > _ENDS}
    hubs |= {models[twin] for twin in one_sided if len(ends[twin]) > _ENDS}
    return {
        twin: (own_ends[0], own_ends[1])
        for twin, own_ends in ends.items()
        if len(own_ends) == _ENDS and not (twin in one_sided and models[twin] in hubs)
    }


def _extent(points: Sequence[Point]) -> tuple[Point, Point]:
    """Returns the corners around the points, without a few that would shrink all others to one."""
    corners = _corners(points or [(0.0, 0.0)])
    if len(points) < _CROWD:
        return corners
    (left, bottom), (right, top) = _corners(points, math.ceil(len(points) * _OUTLIERS))
    reach = _FAR * max(right - left, top - bottom)
    near = (left - reach, bottom - reach), (right + reach, top + reach)
    return _corners([point for point in points if _is_inside(point, near)]) if reach else corners


def _corners(points: Sequence[Point], skipped: int = 0) -> tuple[Point, Point]:
    """Returns the lower left and the upper right corner, without `skipped` points at each side."""
    xs, ys = map(sorted, zip(*points, strict=True))
    return (xs[skipped], ys[skipped]), (xs[-1 - skipped], ys[-1 - skipped])


def _is_inside(point: Point, corners: tuple[Point, Point]) -> bool:
    return all(
        low <= coordinate <= high for coordinate, low, high in zip(point, *corners, strict=True)
    )


def _moments(span: Span | None) -> list[int]:
    """Returns times all over a span, at uneven distances so that they miss no daily rhythm."""
    if span is None:
        return []
    length_us = span.latest_us - span.earliest_us
    return sorted({span.earliest_us + int(length_us * (n * _GOLDEN % 1)) for n in range(_MOMENTS)})


def positions(
    view: View, sources: Sequence[Source], twin_ids: Sequence[str], time_us: int | None
) -> dict[str, Point]:
    """Returns where twins were at a time. Before its first position, a twin has no other."""
    points = dict[str, Point]()
    rest = twin_ids
    for source in sources:
        read = partial(source.read, view, EVERY_TWIN, DOTS_MAX, rest)
        points |= read(time_us) if rest else {}
        present = read(None) if rest and time_us is not None and source != sources[-1] else {}
        rest = [twin_id for twin_id in rest if twin_id not in points and twin_id not in present]
    return points


def numbers(
    view: View, key: str, twin_ids: Sequence[str], time_us: int | None, unit: str = ""
) -> dict[str, float]:
    """Returns the numbers that twins had at a key at a time; with a unit, those that convert."""
    measured = _measured(view, key, twin_ids, time_us)
    figures = {twin: _converted(*measurement, unit) for twin, measurement in measured.items()}
    return {twin: figure for twin, figure in figures.items() if figure is not None}


def _measured(
    view: View, key: str, twin_ids: Sequence[str], time_us: int | None
) -> dict[str, tuple[float, str]]:
    """Returns each twin's number at a time, with the unit in which it was written."""
    values = twins.values_at(view, key, time_us=time_us, twin_ids=twin_ids)
    result = {}
    by_twin = view.once(("eras", key, *values), lambda: units.eras_by_twin(view, [*values], key))
    for twin, point in values.items():
        if (number := number_in(point.value)) is not None:
            eras = by_twin.get(twin) or units.eras_of(view, twin, key)
            result[twin] = number, units.unit_at(eras, point.version, point.segment_height)
    return result


def _converted(number: float, unit: str, wanted: str) -> float | None:
    change = conversion(unit, wanted)
    if change is None:
        return None
    largest = Fraction(_LARGEST)
    return number if change is SAME else float(min(max(change.exact(number), -largest), largest))


def usual_quantity(
    view: View, plan: Map, twin_ids: Sequence[str], watched: Collection[str] = ()
) -> Quantity | None:
    """Returns the quantity that says most: it varies, a rule watches it, and many twins have it."""
    examples = twin_ids[:: len(twin_ids) // _EXAMPLES + 1]
    moments = _moments(plan.span)[1::3]

    def merit(quantity: Quantity) -> int:
        newest = numbers(view, quantity.key, examples, None)
        earlier = (numbers(view, quantity.key, list(newest), time_us) for time_us in moments)
        changing = any(by_twin.items() - newest.items() for by_twin in earlier)
        differing = len(set(newest.values())) > 1
        return len(newest) * (3 if changing else differing)

    ordered = sorted(
        plan.quantities, key=lambda quantity: (quantity.key in watched, quantity.key), reverse=True
    )
    merits = {
        quantity: points for quantity in ordered[:_CANDIDATES_MAX] if (points := merit(quantity))
    }
    return max(
        merits, key=lambda quantity: (quantity.key in watched, merits[quantity]), default=None
    )


def scale(view: View, quantity: Quantity, twin_ids: Sequence[str], span: Span | None) -> Scale:
    """Returns a scale for all times, from the values at a few of them and without outliers."""
    measured = [
        measurement
        for time_us in (*_moments(span), None)
        for measurement in _measured(view, quantity.key, twin_ids, time_us).values()
    ]
    used = Counter(unit for _, unit in measured)
    unit = max(sorted(filter(None, used)), key=used.__getitem__, default="")
    figures = (_converted(*measurement, unit) for measurement in measured)
    seen = sorted(min(max(x, -_LARGEST), _LARGEST) for x in figures if x is not None) or [0.0]
    is_whole = not unit and all(x.is_integer() and abs(x) < _WHOLE_MAX for x in seen)
    low, high = _round_ends(seen, is_whole=is_whole)
    notes = *_unit_warnings(used, unit), *warnings.of_last_samples(view, twin_ids, [quantity.key])
    return Scale(replace(quantity, unit=unit), low, high, is_whole, notes)


def _unit_warnings(used: Collection[str], unit: str) -> Iterator[str]:
    if others := sorted(other_unit for other_unit in used if conversion(other_unit, unit) is None):
        named = ", ".join(others[:_UNITS_NAMED_MAX]) + (", …" if others[_UNITS_NAMED_MAX:] else "")
        yield f"Values in {named} are left out: they cannot be converted to {unit}."
    if unit and "" in used:
        yield f"Some values have no unit. They are drawn as if they were in {unit}."


def _round_ends(seen: Sequence[float], *, is_whole: bool) -> tuple[float, float]:
    """Returns round numbers below and above nearly all of the ascending numbers `seen`."""
    skipped = int(len(seen) * _OUTLIERS) if len(seen) >= _MANY else 0
    low = seen[skipped]
    high = seen[-1 - skipped]
    if math.isclose(low, high, abs_tol=1 / _LARGEST):
        low = seen[0]
        high = seen[-1]
    if math.isclose(low, high, abs_tol=1 / _LARGEST):
        high = low + (1 if is_whole else max(1, abs(low) / 10))
    step = 10.0 ** math.floor(math.log10((high - low) / 2))
    step = max(step, 1) if is_whole else step
    return math.floor(low / step) * step, math.ceil(high / step) * step

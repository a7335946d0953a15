"""Lists the models, quantities and times in use, for menus and sliders.

They describe the newest height. In a large ledger they are taken from the first twins of each
model, by id: enough for a menu, and any other path or time can still be asked for by name.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import FromClause, Select, func, select, true

from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.database import schema
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.answers import SERIES_PREFIX, ModelInUse, Quantity, Span
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.sql import bindings, rights, sample_values
from twinledger.mirror.reading.sql.aliases import Sql, alias
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.fetching import link_key
from twinledger.mirror.reading.sql.lookups import Rows
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
)
from twinledger.mirror.reading.sql.periods import ALWAYS, Period
from twinledger.mirror.reading.sql.private import fleet
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

MODELS_MAX: Final = 500
QUANTITIES_MAX: Final = 500
MODELS_EXAMINED: Final = 50
TWINS_EXAMINED: Final = 5_000
"""The twins whose quantities are examined; the models share them equally."""
TWINS_TIMED: Final = 1_000
"""The twins that are examined to find the span of times."""

_PRIVATE_EXAMPLES: Final = 5
_EARLIEST_US: Final = 4_018 * DAY_US
"""The year 1981. Clocks that were never set begin in 1970, or in 1980 if they are GPS clocks."""
_STRAY_TIMES_MAX: Final = 2
_STRAY_GAP_US: Final = 366 * DAY_US


def models_in_use(view: View) -> tuple[ModelInUse, ...]:
    """Returns the models of visible twins, the most used first."""
    models = models_of(view)
    used = twins_by_model(view)[:MODELS_MAX]
    return tuple(ModelInUse(model, models.label(model), twins) for model, twins in used)


def twins_by_model(view: View) -> list[tuple[str, int]]:
    """Returns each model with the number of its visible twins, the most used first."""
    used = view.once(twins_by_model, partial(_counts_by_model, view))
    return sorted((+used).items(), key=lambda pair: (-pair[1], pair[0]))


def _counts_by_model(view: View) -> Counter[str]:
    """Reads a restricted reader's own twins from the stored counts, and examines the exceptions."""
    counts = schema.twin_counts.c
    twin = alias(schema.twins, "twins_by_model").c
    stored = select(counts.model, func.sum(counts.count)).group_by(counts.model)
    counted = select(twin.model, func.count()).group_by(twin.model)
    if view.visibility.sees_all:
        terms: list[tuple[int, Select[Any]]] = [(1, stored)]
    elif (exceptions := rights.exceptions(view)) is None:
        counted = counted.where(twin.twin_id.in_(rights.candidates(view)))
        terms = [(1, counted.where(rights.sees(view, twin.twin_id)))]
    else:
        counted = counted.where(twin.twin_id.in_(exceptions))
        member = view.reader.member
        terms = [
            (1, stored.where(counts.owner == member)),
            (-1, counted.where(twin.owner + "" == member)),  # so that no index of owners is used
            (1, counted.where(rights.sees(view, twin.twin_id))),
        ]
    total = Counter[str]()
    for sign, query in terms:
        total.update({model: sign * int(twins) for model, twins in view.rows(query)})
    return total


def quantities(view: View, where: Filter = EVERY_TWIN) -> tuple[Quantity, ...]:
    """Returns the properties and series that such twins have, by key."""
    return tuple(sorted(most_held(view, where), key=attrgetter("key")))


def most_held(view: View, where: Filter = EVERY_TWIN) -> list[Quantity]:
    """Returns the properties and series that such twins have, those of the most twins first.

    Cut a menu in this order, so that one twin with many early names cannot crowd out all others.
    A unit is given only if all models that name one agree.
    """
    models = models_of(view)
    by_key = dict[str, list[Quantity]]()
    holders = Counter[str]()
    for model, ids in _examined(view, where, TWINS_EXAMINED):
        for table, key in _holders():
            held = select(key.label("key"), table.c.number).where(
                table.c.twin_id.in_(ids), rights.reads(view, table.c.twin_id, key)
            )
            name, number = held.subquery().c
            query = select(name, func.count(number), func.count()).group_by(name)
            query = query.order_by(func.count().desc(), name).limit(QUANTITIES_MAX)
            for quantity_key, numbers, twins in view.rows(query):
                holders[quantity_key] += twins
                quantity = Quantity(
                    quantity_key, numbers > 0, *models.unit_and_label(model, quantity_key)
                )
                by_key.setdefault(quantity_key, []).append(quantity)
        for quantity_key, twins, is_numeric in _private_quantities(view, ids):
            holders[quantity_key] += twins
            quantity = Quantity(
                quantity_key, is_numeric, *models.unit_and_label(model, quantity_key)
            )
            by_key.setdefault(quantity_key, []).append(quantity)
    keys = sorted(by_key, key=lambda key: (-holders[key], key))
    return [_united(by_key[key]) for key in keys[:QUANTITIES_MAX]]


def _private_series(
    view: View, ids: Select[Any] | list[str]
) -> tuple[Counter[str], list[ReadableSeries]]:
    """Returns how many of the twins `ids` have each private series, and a few of each name."""
    counts = Counter[str]()
    examples = list[ReadableSeries | None]()
    for twin_id, key in bindings.keys_by_twin(view, ids):
        counts[key] += 1
        if counts[key] <= _PRIVATE_EXAMPLES and len(examples) < QUANTITIES_MAX:
            examples.append(bindings.find(view, twin_id, key))
    return counts, [example for example in examples if example]


def _private_quantities(view: View, ids: Select[Any]) -> Iterator[tuple[str, int, bool]]:
    """Yields each private series of the twins `ids`, how many have it, and if it may be numeric."""
    counts, examples = _private_series(view, ids)
    sums = fleet.sums(view, examples, ALWAYS)
    seen = {
        (example.key, sums[example.number].numbers > 0)
        for example in examples
        if example.number in sums
    }
    for key, twins in counts.most_common(QUANTITIES_MAX):
        yield key, twins, (key, True) in seen or (key, False) not in seen


def span(view: View, twin_id: str | None = None) -> Span | None:
    """Returns the span of effective times of one twin's parts, or of all twins'; None without any.

    Absurd times are left out: those before 1981, those more than a day after the newest block, and
    up to two that lie more than a year before all others, or the early times of up to two twins.
    """
    groups: list[Select[Any] | list[str]]
    if twin_id is None:
        groups = [ids for _, ids in _examined(view, EVERY_TWIN, TWINS_TIMED)]
    else:
        groups = [[view.twin(twin_id).twin_id]]
    pairs = sorted({pair for ids in groups for pair in _outer_times(view, ids)})
    if not pairs:
        return None
    times = sorted({time_us for time_us, _ in pairs})
    beginnings = sorted({twin: time_us for time_us, twin in reversed(pairs)}.values())
    return Span(
        max(_after_strays(times_us, times[-1]) for times_us in (times, beginnings)), times[-1]
    )


def _after_strays(times: Sequence[int], latest_us: int) -> int:
    """Returns the first of the ascending `times`, skipping any that are far too early."""
    first = 0
    for index in range(1, min(_STRAY_TIMES_MAX, len(times) - 2) + 1):
        if times[index] - times[index - 1] > max(_STRAY_GAP_US, 10 * (latest_us - times[index])):
            first = index
    return times[first]


def _examined(view: View, where: Filter, twins: int) -> Iterator[tuple[str, Select[Any]]]:
    """Yields the most used models, each with a query for the first ids of its share of `twins`."""
    view = view.at(view.newest_height)
    wanted = model_scope.wanted(view, where)
    models = [model for model, _ in twins_by_model(view) if wanted is None or model in wanted]
    del models[MODELS_EXAMINED:]
    for model in models:
        ids = Selection.of(view, replace(where, model=model, subtypes=False)).ids()
        yield model, ids.order_by(*ids.selected_columns).limit(twins // len(models))


def _holders() -> list[tuple[FromClause, Sql]]:
    """Returns the tables of properties and of series, each with the key of a row."""
    properties = alias(schema.properties, "holders")
    series = alias(schema.series, "holders")
    return [
        (properties, properties.c.section + "/" + properties.c.path),
        (series, SERIES_PREFIX + series.c.name),
    ]


def _united(quantities: Sequence[Quantity]) -> Quantity:
    units = {quantity.unit for quantity in quantities if quantity.unit}
    label = next((quantity.label for quantity in quantities if quantity.label), "")
    numeric = any(quantity.numeric for quantity in quantities)
    return Quantity(quantities[0].key, numeric, units.pop() if len(units) == 1 else "", label)


def _outer_times(view: View, ids: Select[Any] | list[str]) -> Iterator[tuple[int, str]]:
    """Yields the first three and the last plausible time of each readable part, with its twin."""
    latest_us = chain.block(view, view.height).time_us + DAY_US
    _, private = _private_series(view, ids)
    sums = fleet.sums(view, private, Period.of(_EARLIEST_US, None))
    for private_series in private:
        if own := sums.get(private_series.number):
            yield from (
                (own.earliest_us, private_series.twin_id),
                (own.latest_us, private_series.twin_id),
            )
    links, changes = (
        alias(table, "outer_times") for table in (schema.relationships, schema.changes)
    )
    twins = tuple(ids) if isinstance(ids, list) else ids
    plausible = (_EARLIEST_US, latest_us + 1)
    first = Need(twins, plausible, Take.FIRST, _STRAY_TIMES_MAX + 1)
    samples = sample_values.at_height(
        view, "outer_times", [first, Need(twins, plausible, Take.LAST)]
    )
    (properties, property_key), (series, series_key) = _holders()
    for twin_id, key, log in (
        (properties.c.twin_id, property_key, Rows(changes, changes.c.key == property_key)),
        (links.c.source_id, link_key(links), Rows(changes, changes.c.key == link_key(links))),
        (series.c.twin_id, series_key, Rows(samples, true(), series.c.name)),
    ):
        time_us = log.table.c.time_us
        times = log.of(twin_id, time_us).where(time_us.between(_EARLIEST_US, latest_us)).limit(1)
        ends = [times.order_by(time_us).offset(skipped) for skipped in range(_STRAY_TIMES_MAX + 1)]
        ends.append(times.order_by(time_us.desc()))
        query = select(twin_id, *(end.scalar_subquery() for end in ends))
        query = query.where(twin_id.in_(ids), rights.reads(view, twin_id, key))
        for twin, *row in view.rows(query.distinct()):
            yield from ((time_us, twin) for time_us in row if time_us is not None)

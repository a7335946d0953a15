"""Compares twins over a period: which had the most, who reported it, and the proof of both."""

import math
from collections.abc import Sequence
from dataclasses import replace
from datetime import tzinfo
from typing import Final, NamedTuple

from twinledger.core.inputs.steps import Steps
from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording import units
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.reading import facets
from twinledger.mirror.reading.answers import (
    Quantity,
    RankedTwin,
    Ranking,
    UnrankedReason,
    is_series,
)
from twinledger.mirror.reading.filtering import filters, model_scope
from twinledger.mirror.reading.filtering.filters import Filter
from twinledger.mirror.reading.holding import ANYBODY, Holding
from twinledger.mirror.reading.series import held_ranking, plots, ranking, unranked
from twinledger.mirror.reading.series.plots import Plot
from twinledger.mirror.reading.series.ranking import Statistic
from twinledger.mirror.reading.sql.counters import CounterKind
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import (
    claims,
    drawings,
    elements,
    frame,
    holding_field,
    verifying,
    viewer_zone,
    vocabulary,
    words,
)
from twinledger.portal.explorer.pages import twins
from twinledger.portal.explorer.period_fields import PeriodFields, bound_us
from twinledger.portal.explorer.visit import Region, Visit

_LISTED: Final = 20
_CANDIDATES: Final = 100
_AMOUNT: Final = "amount"
_AMOUNT_READINGS_MIN: Final = 3
"""Fewer readings do not show whether they are evenly spaced."""
_ORDERS: Final = {
    _AMOUNT: "Amount",
    Statistic.MEAN: "Mean",
    Statistic.MAX: "Highest",
    Statistic.MIN: "Lowest",
    Statistic.SUM: "Sum of readings",
    Statistic.INCREASE: "Increase of a counter",
}
_COUNTER_KINDS: Final = {
    "": "Judge by the readings",
    CounterKind.RESETS: "Resets",
    CounterKind.NEVER_RESETS: "Never resets",
}
_PERIODS: Final = {
    "today": ("Today", "1d", 0, 0),
    "yesterday": ("Yesterday", "1d", 1, 1),
    "week": ("Last 7 days", "1d", 6, 0),
    "month": ("Last 30 days", "1d", 29, 0),
    "this-week": ("This week", "1w", 0, 0),
    "previous-week": ("Previous week", "1w", 1, 1),
    "this-month": ("This month", "1mo", 0, 0),
    "previous-month": ("Previous month", "1mo", 1, 1),
}
"""Each with its title, a step of the calendar, and how many steps ago its first and last lie."""
_CUSTOM: Final = "custom"


class _Choice(NamedTuple):
    """A number that twins have, with the word and the units of their models."""

    key: str
    name: str
    units: tuple[str, ...]

    @property
    def converts(self) -> bool:
        return all(conversion(unit, self.units[0]) for unit in self.units)

    @property
    def is_rate(self) -> bool:
        return is_series(self.key) and bool(self.units) and all(map(units.amount_of, self.units))


class _Query(NamedTuple):
    quantity: _Choice
    order: str
    unit: str
    period: str
    from_us: int
    to_us: int
    counter_kind: CounterKind | None = None
    holding: Holding = ANYBODY

    @property
    def statistic(self) -> Statistic:
        return Statistic.MEAN if self.order == _AMOUNT else Statistic(self.order)

    @property
    def has_whole_hours(self) -> bool:
        return not (self.from_us % HOUR_US or self.to_us % HOUR_US)

    @property
    def dates(self) -> str:
        named = f"{self.period}, " if self.period in ("today", "yesterday") else ""
        return named + words.period(self.from_us, self.to_us)

    def figure(self, twin: RankedTwin, order: str = "") -> tuple[float, str]:
        """Returns a twin's figure and its unit; by default the one by which it is ranked."""
        if (order or self.order) == _AMOUNT:
            return claims.amount(twin, self.to_us - self.from_us) or (0, "")
        return getattr(twin, order or self.order) or 0, twin.unit

    def text(self, twin: RankedTwin) -> str:
        """Returns the figure by which a twin is ranked. One reading covers no known time."""
        is_unknown = self.order == _AMOUNT and twin.count == 1 and twin.span is not None
        return "unknown" if is_unknown else words.value(*self.figure(twin))


class _Answer(NamedTuple):
    """A ranking, the twins to list in the page's order, and the readings of the first."""

    ranking: Ranking
    ranked: list[RankedTwin]
    plot: Plot | None


def _comparable(view: View, where: Filter, held: Sequence[Quantity]) -> list[_Choice]:
    """Returns the numbers among what a filter's twins hold, series first, without enums."""
    wanted = model_scope.wanted(view, where)
    result = []
    used = [model for model, _ in facets.twins_by_model(view) if wanted is None or model in wanted]
    models = [vocabulary.of_model(view, model_id) for model_id in used[: facets.MODELS_EXAMINED]]
    for key in (quantity.key for quantity in held if quantity.numeric):
        named = tuple(
            dict.fromkeys(unit for model_words in models if (unit := model_words.unit(key)))
        )
        if named or not any(model_words.is_enum(key) for model_words in models):
            names = {model_words.name(key) for model_words in models} - {words.key(key)}
            result.append(_Choice(key, names.pop() if len(names) == 1 else words.key(key), named))
    return sorted(result, key=lambda choice: (not is_series(choice.key), choice.key))


def _usual_quantity(quantities: Sequence[_Choice]) -> _Choice:
    """Returns the default quantity. Prefers a quantity whose units convert, and then a rate."""
    return max(quantities, key=lambda choice: (choice.converts, choice.is_rate))


def key_named(path: str, keys: Sequence[str]) -> str | None:
    """Returns the key that a path means, in the order of REST; a desired value comes last."""
    meant = (path, *(f"{section}/{path}" for section in ("reported", "telemetry", "desired")))
    return next((key for key in meant if key in keys), None)


def bounds_us(period: str, now_us: int, zone: tzinfo) -> tuple[int, int]:
    """Returns the beginning and the excluded end of a named period, by a zone's calendar."""
    _, bucket_size, first, last = _PERIODS[period]
    steps = Steps.parse(bucket_size, zone)
    earlier = [steps.around(now_us)]
    for _ in range(first):
        start_us, _ = earlier[-1]
        earlier.append(steps.around(start_us - 1))
    from_us, _ = earlier[first]
    _, to_us = earlier[last]
    return from_us, to_us


def usual_period(view: View, key: str, where: Filter, zone: tzinfo) -> tuple[str, int, int]:
    """Returns yesterday if the twins have values then, and else a period with their latest."""
    now_us = words.now_us()
    yesterday = bounds_us("yesterday", now_us, zone)
    latest_us = ranking.latest_us(view, key, where, *yesterday)
    if latest_us is None:
        latest_us = ranking.latest_us(view, key, where, None, now_us + DAY_US)
    if latest_us is None:
        return "yesterday", *yesterday
    for period in ("yesterday", "today", "week", "month"):
        from_us, to_us = bounds_us(period, now_us, zone)
        if from_us <= latest_us < to_us:
            return period, from_us, to_us
    return _CUSTOM, *bounds_us("this-month", latest_us, zone)


async def _query(visit: Visit, quantities: list[_Choice]) -> _Query:
    """Reads the address. A choice that does not fit the others gives way to one that does."""
    path = visit.parameter("of")
    order = visit.parameter("by", _AMOUNT)
    unit = visit.parameter("unit")
    by_key = {choice.key: choice for choice in quantities}
    key = key_named(path, [*by_key])
    quantity = by_key[key] if key else _usual_quantity(quantities)
    if path and not key:
        lacking = f"These twins have no number {excerpt(words.key(path))}"
        elements.warnings([f"{lacking}, so they are compared by {quantity.name}."])
    holding = holding_field.chosen(visit)
    if order not in _ORDERS or (order == _AMOUNT and (holding or not quantity.is_rate)):
        order = Statistic.MEAN
    unit = unit if unit in quantity.units else ""
    stated = visit.parameter("counter_kind") if order == Statistic.INCREASE else ""
    kind = next((counter_kind for counter_kind in CounterKind if counter_kind == stated), None)
    return _Query(quantity, order, unit, *await _period(visit, quantity.key), kind, holding)


async def _period(visit: Visit, key: str) -> tuple[str, int, int]:
    period = visit.parameter("period")
    zone = viewer_zone.current()
    if period in _PERIODS:
        return period, *bounds_us(period, words.now_us(), zone)
    from_us = bound_us(visit, "from")
    to_us = bound_us(visit, "to")
    if from_us is not None and to_us is not None:
        return _CUSTOM, from_us, to_us
    usual = await visit.ask(usual_period, key, filters.parse(twins.chosen_terms(visit)), zone)
    if not period:
        return usual
    _, usual_from_us, usual_to_us = usual
    return (
        _CUSTOM,
        usual_from_us if from_us is None else from_us,
        usual_to_us if to_us is None else to_us,
    )


async def show(visit: Visit) -> None:
    """Fills the page."""
    model = visit.parameter("model")
    choices = await visit.ask(twins.load_facets, model)
    where = Filter(model=model or None, subtypes=True)
    quantities = await visit.ask(_comparable, where, choices.quantities)
    subtitle = "Which twin had the most in a period, who reported it, and the proof."
    with frame.heading("Compare", subtitle).actions:
        twins.switch(visit, "List these twins", "/twins")
    twins.kinds(visit, choices)
    with elements.form("/compare") as form:
        twins.model_and_owner(visit, choices, is_past=True)
    if not quantities:
        with elements.card():
            advice = "Choose another kind." if model else ""
            elements.empty("There are no numbers to compare.", advice)
        return
    query = await _query(visit, quantities)
    with form:
        _choices(visit, query, quantities, choices.owners)

    async def load() -> _Answer:
        answer = await _rank(visit, query)
        await visit.reload_after_loss((twin.id, twin.key) for twin in answer.ranked)
        return answer

    await Region("the comparison", load, lambda loaded: _draw(visit, query, loaded)).reload()


def _choices(visit: Visit, query: _Query, quantities: list[_Choice], members: list[str]) -> None:
    quantity = query.quantity
    elements.choice("Value", "of", {choice.key: choice.name for choice in quantities}, quantity.key)
    periods = {key: title for key, (title, *_) in _PERIODS.items()} | {_CUSTOM: "From … to …"}
    elements.choice("Period", "period", periods, query.period)
    holding_field.add(visit, members)
    has_amount = quantity.is_rate and not query.holding
    orders = {key: title for key, title in _ORDERS.items() if key != _AMOUNT or has_amount}
    elements.choice("Rank by", "by", orders, query.order)
    if query.order == Statistic.INCREASE:
        elements.choice("Kind of counter", "counter_kind", _COUNTER_KINDS, query.counter_kind or "")
    if len(quantity.units) > 1:
        symbols = {unit: units.symbol(unit) or unit for unit in quantity.units}
        elements.choice("Unit", "unit", {"": "Most used", **symbols}, query.unit)
    if visit.parameter("q"):
        elements.field("Search", "q", visit.parameter("q"), "search")
    if query.period == _CUSTOM:
        with elements.line(classes="filters whole-row"):
            PeriodFields("Compare").fill(query.from_us, query.to_us)


async def _rank(visit: Visit, query: _Query) -> _Answer:
    if query.from_us >= query.to_us:
        raise LedgerError(Code.BAD_REQUEST, "the period must end after it begins")
    answer = await visit.ask(
        held_ranking.rank,
        query.quantity.key,
        filters.parse(twins.chosen_terms(visit)),
        query.holding,
        from_us=query.from_us,
        to_us=query.to_us,
        by=query.statistic,
        ascending=query.order == Statistic.MIN,
        limit=_CANDIDATES if query.order == _AMOUNT else _LISTED,
        unit=query.unit,
        counter_kind=query.counter_kind,
    )
    ranked = list(answer.twins)
    plot = None
    if query.order == _AMOUNT:
        ranked = sorted(ranked, key=lambda twin: -query.figure(twin)[0])[:_LISTED]
    if len({ranked.unit for ranked in answer.twins}) == 1:  # else some have none, and nobody wins
        first = ranked[0]
        from_us = query.from_us
        to_us = query.to_us
        plot = await visit.ask(plots.plot, first.id, first.key, from_us=from_us, to_us=to_us)
    return _Answer(answer, ranked, plot)


def doubts(plot: Plot, *, of_amount: bool) -> list[str]:
    """Returns the reasons why a figure that comes from these readings may mislead."""
    texts = []
    count = sum(bucket.count for bucket in plot.chart.buckets)
    if plot.irregular:
        some = f"{'' if plot.examined else 'At least '}{plot.irregular:,} of its readings"
        texts.append(f"{some} came out of order, or for a time that had a value.")
    if of_amount and count < _AMOUNT_READINGS_MIN:
        texts.append(f"Its amount is a guess from only {plural(count, 'reading')}.")
    elif of_amount and (gap := drawings.longest_gap(plot)):
        gap_from_us, gap_to_us = gap
        pause = f"{words.duration(gap_to_us - gap_from_us)} after {words.moment(gap_from_us)}"
        texts.append(f"Its amount is a guess: it has no readings for {pause}.")
    return texts


def _draw(visit: Visit, query: _Query, loaded: _Answer) -> None:
    name, (answer, ranked, plot) = query.quantity.name, loaded
    elements.warnings(answer.warnings)
    if not ranked:
        with elements.card():
            advice = "Choose another period, or another kind of twin."
            is_private = any(
                unranked_twin.reason is UnrankedReason.PRIVATE for unranked_twin in answer.unranked
            )
            verb = "is open to you" if is_private or answer.gaps else "was reported"
            elements.empty(f"No value of {name} {verb} for {query.dates}.", advice)
        if visit.parameter("period"):
            latest = visit.address(period=None, tz=None, to=None, **{"from": None})
            with elements.note():
                elements.link("Go to the latest values", latest)
        return
    if plot:
        _first(visit, query, ranked, answer.total, plot)
    if not is_series(query.quantity.key):
        with elements.note(f"Only twins that were given a value of {name} in the period count. "):
            order = f"{'' if query.order == Statistic.MIN else '-'}{query.quantity.key}"
            kept = {name: visit.parameter(name) for name in ("q", "model", "owner")}
            address = elements.address("/twins", kept | {"sort": order})
            elements.link("List all by their present value", address)
    if answer.members:
        _members(query, answer)
    with elements.card():
        _table(visit, query, ranked)
    _footnote(visit, query, answer, ranked)


def _footnote(visit: Visit, query: _Query, answer: Ranking, ranked: list[RankedTwin]) -> None:
    name = query.quantity.name
    noun = "row" if answer.members else "twin"
    with elements.note(f"{len(ranked):,} of {plural(answer.total, noun)}. "):
        for text in unranked.other_kinds_warning(answer, name):
            elements.text(f"{text} ")
        if query.order == _AMOUNT:
            elements.text("An amount is the mean of the readings times the time that they cover. ")
            if answer.total > len(answer.twins):
                elements.text(f"The {len(answer.twins)} with the highest mean were compared. ")
        if query.order == Statistic.INCREASE:
            elements.text("An increase counts from the last reading up to the period's start. ")
        elif query.holding:
            elements.text("A twin's evidence proves the readings of a member's time. ")
        elif is_series(query.quantity.key) and not query.has_whole_hours:
            elements.text("Figures have proofs only for ")
            elements.link("whole hours of UTC", _in_whole_hours(visit, query))
            elements.text(". ")
        elements.link("Download as CSV", _export(visit, query, answer), download="")


def _in_whole_hours(visit: Visit, query: _Query) -> str:
    start = query.from_us // HOUR_US * HOUR_US
    end = -(-query.to_us // HOUR_US) * HOUR_US
    bounds = {"from": words.time_parameter(start), "to": words.time_parameter(end)}
    return visit.address(period=_CUSTOM, **bounds)


def _export(visit: Visit, query: _Query, answer: Ranking) -> str:
    options = {
        "from": words.time_parameter(query.from_us),
        "to": words.time_parameter(query.to_us),
        "by": query.statistic.value,
        "ascending": "true" if query.order == Statistic.MIN else "",
        "to_unit": query.unit,
        "counter_kind": query.counter_kind or "",
        "limit": str(_CANDIDATES),
        "all_columns": "true",
        "partial": "true" if answer.gaps else "",  # the page has named them
        "format": "csv",
    }
    path = f"/api/v1/ranking/{query.quantity.key}"
    terms = [*twins.chosen_terms(visit), *holding_field.parameters(query.holding)]
    return elements.address(path, [*terms, *options.items()])


def _as_recorded(twin: RankedTwin) -> RankedTwin:
    """Returns a twin with the figures that proofs have. Mixed units are left unnamed."""
    if (own := twin.unconverted) is None:
        return twin
    unit = "" if own.units[1:] else own.units[0]
    return replace(twin, unit=unit, min=own.min, max=own.max, sum=own.sum, mean=own.mean)


def _claim(visit: Visit, query: _Query, twin: RankedTwin) -> claims.Claim | None:
    """Returns the claim of a twin's figure, if that follows from the ledger's totals."""
    has_totals = is_series(twin.key) and query.has_whole_hours and not query.holding
    own = twin.unconverted
    if not has_totals or query.order == Statistic.INCREASE or (own and own.units[1:]):
        return None
    claim = claims.of_totals(visit, _as_recorded(twin), query.from_us, query.to_us)
    converted = (f"The mirror's conversion to {units.symbol(twin.unit)}.",) if own else ()
    return claim._replace(limits=(*claim.limits, *converted))


def _reporters(twin: RankedTwin) -> str:
    others = "" if twin.reporters.complete else ", perhaps among others"
    return words.authors(twin.reporters.authors) + others if twin.span else "authors unknown here"


def _first(visit: Visit, query: _Query, ranked: list[RankedTwin], total: int, plot: Plot) -> None:
    """Adds the answer in one sentence, and the doubts about it."""
    twin, *others = ranked
    best = query.figure(twin)[0]
    tied = [other.id for other in others if math.isclose(query.figure(other)[0], best)]
    tied = [twin_id for twin_id in tied if twin_id != twin.id]
    name = query.quantity.name
    lead = {
        _AMOUNT: f"the most {name} in total",
        Statistic.MEAN: f"the highest mean {name}",
        Statistic.MAX: f"the highest {name}",
        Statistic.MIN: f"the lowest {name}",
        Statistic.SUM: f"the highest sum of {name} readings",
        Statistic.INCREASE: f"the greatest increase of {name}",
    }[query.order]
    with elements.card(classes="apart"):
        with elements.line(classes="answer"):
            elements.line(query.text(twin), "figure")
            with elements.line():
                holding = query.holding
                elements.text("" if holding.group_by else f"Of {plural(total, 'twin')}, ")
                elements.twin_link(twin.id, retired=twin.retired)
                elements.text(f" had {lead}{holding.of_member(twin.member).words}, {query.dates}.")
                if tied:
                    elements.text(f" So had {tied[0]}{' and others' if tied[1:] else ''}.")
            readings = plural(twin.count, "reading") if twin.count else "Only the closing reading"
            after = f", after {plural(twin.corrections, 'correction')}" if twin.corrections else ""
            elements.line(f"{readings}{after}, reported by {_reporters(twin)}.", "quiet")
            if texts := doubts(plot, of_amount=query.order == _AMOUNT):
                start, end = map(words.time_parameter, (query.from_us, query.to_us))
                chart = {"chart": twin.key, "from": start, "to": end}
                with elements.line(f"{' '.join(texts)} ", "attention"):
                    elements.link("See its chart", elements.address(f"/twins/{twin.id}", chart))
        with elements.line(classes="beside"):
            if claim := _claim(visit, query, twin):
                verifying.button(visit, claim, "Verify the figure")
            reporter = claims.of_reporter(visit, _as_recorded(twin))
            verifying.button(visit, reporter, "Verify who reported the last")


def _members(query: _Query, answer: Ranking) -> None:
    """Adds the figures of each custodian or owner, over all twins."""
    orders = [*dict.fromkeys((query.statistic, Statistic.MEAN, Statistic.MIN, Statistic.MAX))]
    is_lowest = query.order == Statistic.MIN
    headings = (
        str(query.holding.group_by).title(),
        *(_ORDERS[statistic] for statistic in orders),
        "Twins",
    )
    last = f"{_ORDERS[Statistic.MIN if is_lowest else Statistic.MAX]} in"
    with elements.card(), elements.table((*headings, last), range(1, len(headings))) as cell:
        for member in answer.members:
            cell().classes("name").write(member.member)
            for order in orders:
                text = words.value(getattr(member, order) or 0, answer.unit)
                cell().classes("value" if order == query.order else "quiet").write(text)
            cell().classes("quiet").write(f"{member.twins:,}")
            with cell():
                elements.twin_link(member.min_twin if is_lowest else member.max_twin)


def _table(visit: Visit, query: _Query, ranked: list[RankedTwin]) -> None:
    others = [
        statistic
        for statistic in (Statistic.MEAN, Statistic.MIN, Statistic.MAX)
        if statistic != query.order
    ]
    headings = ("Twin", _ORDERS[query.order], "", *map(_ORDERS.__getitem__, others))
    largest = max(abs(query.figure(twin)[0]) for twin in ranked) or 1
    with elements.table((*headings, "Reported by"), [1, *range(3, len(headings) + 1)]) as cell:
        for twin in ranked:
            figure = query.figure(twin)[0]
            with cell(), elements.line():
                elements.twin_link(twin.id, retired=twin.retired)
                if twin.member:
                    elements.text(query.holding.of_member(twin.member).words, "quiet")
                if twin.corrections:
                    elements.text(" ")
                    elements.badge(plural(twin.corrections, "correction"), "attention")
            with cell(), elements.line():
                elements.text(query.text(twin), "value")
                if claim := _claim(visit, query, twin):
                    verifying.button(visit, claim, classes="button slight")
            with cell():
                elements.line(classes="meter").style(f"--part: {abs(figure) / largest:.3f}")
            for order in others:
                cell().classes("quiet").write(words.value(*query.figure(twin, order)))
            with cell().classes("wraps"), elements.line():
                elements.text(_reporters(twin))
                reporter = claims.of_reporter(visit, _as_recorded(twin))
                verifying.button(visit, reporter, "Verify the last", classes="button slight")

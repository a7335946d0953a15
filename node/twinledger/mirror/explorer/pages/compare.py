"""Compares twins over a period: which had the most, who reported it, and the proof of both."""

import math
from collections.abc import Sequence
from typing import Final, NamedTuple

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.explorer import claims, elements, frame, units, verifying, words
from twinledger.mirror.explorer.elements import Tag
from twinledger.mirror.explorer.pages import twins
from twinledger.mirror.explorer.visit import Region, Visit
from twinledger.mirror.reading import filters, menus, ranking
from twinledger.mirror.reading.answers import Quantity, RankedTwin, Ranking, Span, is_series
from twinledger.mirror.reading.ranking import Statistic
from twinledger.mirror.reading.view import View
from twinledger.proofs.wording.phrases import plural

_LISTED: Final = 20
_CANDIDATES: Final = 100
_INVITED_MODELS: Final = 6
_AMOUNT: Final = "amount"
_ORDERS: Final = {
    _AMOUNT: "Amount",
    Statistic.MEAN: "Mean",
    Statistic.MAX: "Highest",
    Statistic.MIN: "Lowest",
    Statistic.SUM: "Sum of readings",
}
_PERIODS: Final = {
    "today": ("Today", 0, 1),
    "yesterday": ("Yesterday", -1, 0),
    "week": ("Last 7 days", -6, 1),
    "month": ("Last 30 days", -29, 1),
}
"""Each with its title, and its bounds in days from the last midnight."""
_CUSTOM: Final = "custom"


class _Question(NamedTuple):
    quantity: Quantity
    order: str
    period: str
    from_us: int
    to_us: int

    @property
    def dates(self) -> str:
        named = f"{self.period}, " if self.period in ("today", "yesterday") else ""
        return named + words.period(self.from_us, self.to_us)

    def figure(self, twin: RankedTwin, order: str = "") -> tuple[float, str]:
        """Returns a twin's figure and its unit; by default the one by which it is ranked."""
        if (order or self.order) == _AMOUNT:
            return claims.amount(twin, self.to_us - self.from_us) or (0, "")
        return getattr(twin, order or self.order), twin.unit


def _is_rate(quantity: Quantity) -> bool:
    return is_series(quantity.key) and units.amount_of(quantity.unit) is not None


def _usual_quantity(quantities: Sequence[Quantity]) -> Quantity:
    return next(filter(_is_rate, quantities), quantities[0])


def _bounds_us(period: str) -> tuple[int, int]:
    (_, first, last), midnight_us = _PERIODS[period], words.now_us() // DAY_US * DAY_US
    return midnight_us + first * DAY_US, midnight_us + last * DAY_US


def usual_period(span: Span | None) -> str:
    """Returns yesterday, unless all values of the ledger are newer or older."""
    for period in ("yesterday", *_PERIODS):
        from_us, to_us = _bounds_us(period)
        if span and span.earliest_us < to_us and from_us <= span.latest_us:
            return period
    return "yesterday"


def invitations(view: View) -> dict[str, str]:
    """Returns a question for each of the most used models with a series, by its address."""
    questions = {}
    for kind in menus.models_in_use(view)[:_INVITED_MODELS]:
        held = menus.quantities(view, filters.parse([("model", kind.model)])) if kind.model else ()
        series = [each for each in held if each.numeric and is_series(each.key)]
        if series and kind.twins > 1:
            quantity = _usual_quantity(series)
            lead = f"{'most' if _is_rate(quantity) else 'highest'} {words.key(quantity.key)}"
            address = elements.address("/compare", {"model": kind.model, "of": quantity.key})
            questions[address] = f"Which {words.model(kind.model)} had the {lead}?"
    return questions


def _question(visit: Visit, quantities: list[Quantity], period: str) -> _Question:
    """Reads the address. A choice that does not fit the others gives way to one that does."""
    chosen = (each for each in quantities if visit.parameter("of") in (each.key, each.path))
    quantity = next(chosen, None) or _usual_quantity(quantities)
    order = visit.parameter("by", _AMOUNT)
    if order not in _ORDERS or (order == _AMOUNT and not _is_rate(quantity)):
        order = Statistic.MEAN
    from_us, to_us = _bounds_us(period if period in _PERIODS else "yesterday")
    if period not in _PERIODS:  # totals are proven for whole hours
        period, start_us, end_us = _CUSTOM, visit.time("from"), visit.time("to")
        from_us = from_us if start_us is None else start_us // HOUR_US * HOUR_US
        to_us = to_us if end_us is None else -(-end_us // HOUR_US) * HOUR_US
    return _Question(quantity, order, period, from_us, to_us)


async def show(visit: Visit) -> None:
    """Fills the page."""
    choices = await visit.ask(twins.load_menus, visit.parameter("model"))
    quantities = [each for each in choices.quantities if each.numeric]
    subtitle = "Which twin had the most in a period, who reported it, and the proof."
    with frame.heading("Compare", subtitle).actions:
        twins.switch(visit, "List these twins", "/twins")
    twins.kinds(visit, choices)
    with elements.form("/compare") as form:
        twins.model_and_owner(visit, choices)
    if not quantities:
        with elements.card():
            advice = "Choose another kind." if visit.parameter("model") else ""
            elements.empty("There are no numbers to compare.", advice)
        return
    period = visit.parameter("period") or usual_period(await visit.ask(menus.span))
    question = _question(visit, quantities, period)
    with form:
        _choices(visit, question, quantities)
    await Region(
        "the comparison", lambda: _rank(visit, question), lambda each: _draw(visit, question, each)
    ).reload()


def _choices(visit: Visit, question: _Question, quantities: list[Quantity]) -> None:
    names = {each.key: words.key(each.key) for each in quantities}
    elements.choice("Value", "of", names, question.quantity.key)
    periods = {key: each[0] for key, each in _PERIODS.items()} | {_CUSTOM: "From … to …"}
    elements.choice("Period", "period", periods, question.period)
    orders = {key: title for key, title in _ORDERS.items() if key != _AMOUNT}
    orders = _ORDERS if _is_rate(question.quantity) else orders
    elements.choice("Rank by", "by", orders, question.order)
    if visit.parameter("q"):
        elements.field("Search", "q", visit.parameter("q"), "search")
    if question.period == _CUSTOM:
        with elements.line(classes="filters whole-row"):
            for name, time_us in (("from", question.from_us), ("to", question.to_us)):
                hour = words.time_parameter(time_us).removesuffix(":00Z")
                elements.field(f"{name.title()}, UTC", name, hour, "datetime-local")
            Tag("button", "button", "Compare", type="submit")


async def _rank(visit: Visit, question: _Question) -> Ranking:
    if question.from_us >= question.to_us:
        raise LedgerError(Code.BAD_REQUEST, "the period must end after it begins")
    by_amount = question.order == _AMOUNT
    return await visit.ask(
        ranking.rank,
        question.quantity.key,
        filters.parse(twins.chosen_terms(visit)),
        from_us=question.from_us,
        to_us=question.to_us,
        by=Statistic.MEAN if by_amount else Statistic(question.order),
        ascending=question.order == Statistic.MIN,
        limit=_CANDIDATES if by_amount else _LISTED,
    )


def _draw(visit: Visit, question: _Question, answer: Ranking) -> None:
    name, ranked = words.key(question.quantity.key), list(answer.twins)
    if not ranked:
        with elements.card():
            advice = "Choose another period, or another kind of twin."
            elements.empty(f"No value of {name} was reported for {question.dates}.", advice)
        return
    if question.order == _AMOUNT:
        ranked = sorted(ranked, key=lambda twin: -question.figure(twin)[0])[:_LISTED]
    if len({each.unit for each in answer.twins}) > 1:
        advice = "Their numbers are ranked as they are. Choose one kind of twin."
        elements.alarm(f"These twins give their {name} in different units.", advice)
    else:
        _first(visit, question, ranked, answer.total)
    with elements.card():
        _table(visit, question, ranked)
    with elements.note(f"{len(ranked):,} of {plural(answer.total, 'twin')}. "):
        if question.order == _AMOUNT:
            elements.text("An amount is the mean of the readings times the time that they cover. ")
            if answer.total > len(answer.twins):
                elements.text(f"The {len(answer.twins)} with the highest mean were compared. ")
        export = [*twins.chosen_terms(visit), ("limit", str(_CANDIDATES)), ("format", "csv")]
        export += [("from", words.time_parameter(question.from_us))]
        export += [("to", words.time_parameter(question.to_us))]
        elements.link(
            "Download as CSV",
            elements.address(f"/api/v1/ranking/{question.quantity.key}", export),
            download="",
        )


def _reporters(twin: RankedTwin) -> str:
    others = "" if twin.reporters.complete else ", perhaps among others"
    return words.authors(twin.reporters.authors) + others if twin.span else "authors unknown here"


def _first(visit: Visit, question: _Question, ranked: list[RankedTwin], total: int) -> None:
    """Adds the answer in one sentence."""
    twin, *others = ranked
    best = question.figure(twin)[0]
    tied = [each.id for each in others if math.isclose(question.figure(each)[0], best)]
    name, period = words.key(twin.key), (question.from_us, question.to_us)
    lead = {
        _AMOUNT: f"the most {name} in total",
        Statistic.MEAN: f"the highest mean {name}",
        Statistic.MAX: f"the highest {name}",
        Statistic.MIN: f"the lowest {name}",
        Statistic.SUM: f"the highest sum of {name} readings",
    }[question.order]
    with elements.card(classes="apart"):
        with elements.line(classes="answer"):
            elements.line(words.value(*question.figure(twin)), "figure")
            with elements.line():
                elements.text(f"Of {plural(total, 'twin')}, ")
                elements.twin_link(twin.id)
                elements.text(f" had {lead}, {question.dates}.")
                if tied:
                    elements.text(f" So had {tied[0]}{' and others' if tied[1:] else ''}.")
            readings = plural(twin.count, "reading")
            elements.line(f"{readings}, reported by {_reporters(twin)}.", "quiet")
        with elements.line(classes="beside"):
            if is_series(twin.key):
                claim = claims.of_totals(visit, twin, *period)
                verifying.button(visit, claim, "Verify the figure")
            reporter = claims.of_reporter(visit, twin)
            verifying.button(visit, reporter, "Verify who reported the last")


def _table(visit: Visit, question: _Question, ranked: list[RankedTwin]) -> None:
    others = [
        each for each in (Statistic.MEAN, Statistic.MIN, Statistic.MAX) if each != question.order
    ]
    headings = ("Twin", _ORDERS[question.order], "", *map(_ORDERS.__getitem__, others))
    largest = max(abs(question.figure(twin)[0]) for twin in ranked) or 1
    with elements.table((*headings, "Reported by"), [1, *range(3, len(headings) + 1)]) as cell:
        for twin in ranked:
            figure, unit = question.figure(twin)
            with cell():
                elements.twin_link(twin.id)
            with cell(), elements.line():
                elements.text(words.value(figure, unit), "value")
                if is_series(twin.key):
                    claim = claims.of_totals(visit, twin, question.from_us, question.to_us)
                    verifying.button(visit, claim, classes="button slight")
            with cell():
                elements.line(classes="meter").style(f"--part: {abs(figure) / largest:.3f}")
            for order in others:
                cell().classes("quiet").write(words.value(*question.figure(twin, order)))
            with cell().classes("wraps"), elements.line():
                elements.text(_reporters(twin))
                reporter = claims.of_reporter(visit, twin)
                verifying.button(visit, reporter, "Verify the last", classes="button slight")

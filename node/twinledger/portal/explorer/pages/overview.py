"""The first page: how much there is, how fast it grows, who certifies it, what happened last."""

from datetime import datetime, time, timedelta
from typing import Final, NamedTuple
from zoneinfo import ZoneInfo

from twinledger.consortium.members import Consortium
from twinledger.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.mirror.alarms.queries import open_count
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import consortium, facets, history, overview
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, updates, viewer_zone, words
from twinledger.portal.explorer.acting.waiting import Waiting, find
from twinledger.portal.explorer.charts import TimeChart
from twinledger.portal.explorer.pages import compare, members, sentences
from twinledger.portal.explorer.pages.acting import alarms, inbox
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.proofs.wording.phrases import noun, plural

_RECENT: Final = 6
_QUESTIONS: Final = 4
_BARS_MIN: Final = 24
"""The chart leaves out the silence before its first bar, but stays this wide."""


class _Scale(NamedTuple):
    title: str
    per: str
    every_us: int
    periods: int


_SCALES: Final = {
    "minutes": _Scale("10 min", "per 5 seconds", 5 * SECOND_US, 120),
    "hour": _Scale("1 h", "per minute", MINUTE_US, 60),
    "day": _Scale("24 h", "per hour", HOUR_US, 24),
    "month": _Scale("30 d", "per day", DAY_US, 30),
}


class _Summary(NamedTuple):
    overview: overview.Overview
    consortium: Consortium
    models: int
    readings_today: int | None
    waiting: Waiting
    open_alarms: tuple[int, bool]
    has_private_series: bool


def _summary(view: View, progress: Progress, zone: ZoneInfo) -> _Summary:
    figures, models = overview.overview(view, progress), facets.models_in_use(view)
    kinds = sum(bool(each.model) for each in models)
    midnight = datetime.combine(datetime.now(zone), time(), zone)
    today = overview.samples_since(view, int(midnight.timestamp()) * SECOND_US)
    current, is_partial = consortium.current(view), view.has_private_series
    return _Summary(figures, current, kinds, today, find(view), open_count(view), is_partial)


def _recent(view: View) -> list[updates.Update]:
    return updates.described(view, history.recent(view, limit=_RECENT))


async def show(visit: Visit) -> None:
    """Fills the page, and keeps it up to date."""
    summary = await visit.ask(_summary, visit.mirror.follower.progress, viewer_zone.current())

    async def latest() -> _Summary:
        return summary

    async def reloaded() -> _Summary:
        nonlocal summary
        summary = await visit.ask(_summary, visit.mirror.follower.progress, viewer_zone.current())
        return summary

    companies = plural(len(summary.consortium.members), "company", "companies")
    subtitle = f"{companies}, one history. The members have signed every record."
    with frame.heading(summary.overview.name, subtitle).actions:
        frame.search_box()
    figures = Region("the numbers", reloaded, lambda each: _figures(visit, each))
    figures.draw(summary)
    questions = Region("questions", lambda: visit.ask(compare.invitations), _questions, "")
    with elements.line(classes="columns level"):
        rates = _Rates(visit)
        with elements.card("Members", "who signed the newest block"):
            signers = Region("members", latest, lambda each: _members(visit, each), "")
    with elements.card("What happened last", f"times in {viewer_zone.name()}"):
        recent = Region("updates", lambda: visit.ask(_recent), lambda each: _last(visit, each), "")
    for reload in (signers.reload, questions.reload, rates.reload, recent.reload):
        await reload()
    for reload in (figures.keep_up, signers.keep_up, rates.reload, recent.keep_up):
        visit.follow(reload)


def _figures(visit: Visit, summary: _Summary) -> None:
    counts, newest = summary.overview.counts, summary.overview.newest
    for alarm in summary.overview.alarms:
        if alarm.kind not in ("mirror_waiting", "mirror_behind"):  # the frame says those
            elements.alarm(alarm.text, alarm.advice)
    inbox.overview_link(summary.waiting)
    alarms.overview_link(summary.open_alarms)
    with elements.line(classes="tiles"):
        with elements.link("", "/twins", "card"):
            kinds = f" of {plural(summary.models, 'kind')}" if summary.models else ""
            retired = f", {counts.retired_twins:,} retired" if counts.retired_twins else ""
            elements.figure(f"{counts.twins:,}", noun(counts.twins, "twin") + kinds + retired)
        counted = "public reading" if summary.has_private_series else "reading"
        _second_figure(counts, summary.readings_today, counted)
        with elements.link("", "/blocks", "card"):
            label = f"{noun(newest.height, 'block')}, the newest "
            with elements.figure(f"{newest.height:,}", label):
                visit.age(newest.time_us)
        with elements.link("", "/members", "card"):
            signed = f"{len(newest.certified_by)} of {counts.members}"
            elements.figure(signed, "members signed the newest block")


def _second_figure(counts: overview.Counts, today: int | None, counted: str) -> None:
    """Adds the number of readings or, in a ledger without series, of relationships."""
    if not counts.samples:
        links = counts.relationships
        with elements.link("", "/graph", "card"):
            elements.figure(f"{links:,}", noun(links, "relationship"))
        return
    detail = f" in {counts.series:,} series"
    if today is not None:
        detail = f", {'all' if today == counts.samples else f'{today:,}'} recorded today"
    with elements.link("", "/compare", "card"):
        elements.figure(f"{counts.samples:,}", noun(counts.samples, counted) + detail)


def _questions(invitations: dict[str, str]) -> None:
    if invitations:
        with elements.Tag("div", "chips kinds", role="group", aria_label="Questions"):
            for address, question in list(invitations.items())[:_QUESTIONS]:
                elements.link(question, address, "chip")


def _members(visit: Visit, summary: _Summary) -> None:
    for member in summary.consortium.members:
        members.entry(visit, member, summary.overview.newest)
    if waiting := summary.overview.counts.open_proposals:
        with elements.line(classes="entry"):
            title = f"{plural(waiting, 'proposal')} to vote on"
            elements.link(title, "/proposals", "attention")


def _last(visit: Visit, entries: list[updates.Update]) -> None:
    if not entries:
        elements.empty(
            "Nothing has happened yet that you may read.",
            "Updates of twins appear here as soon as they are certified.",
        )
    for each in entries:
        sentences.update(visit, each)


class _Activity(NamedTuple):
    scale: _Scale
    until_us: int
    rates: tuple[overview.Rate, ...]


def _activity(view: View, scale: _Scale, zone: ZoneInfo) -> _Activity:
    until_us = overview.last_active_us(view)
    offset = datetime.fromtimestamp(until_us // SECOND_US, zone).utcoffset() or timedelta()
    offset_us = offset // timedelta(microseconds=1)
    rates = overview.rates(
        view, every_us=scale.every_us, periods=scale.periods, until_us=until_us, offset_us=offset_us
    )
    return _Activity(scale, until_us, rates)


class _Rates:
    """The card with the chart, which ends when something last happened."""

    def __init__(self, visit: Visit) -> None:
        self._visit, self._scale = visit, "minutes"
        with elements.card(classes="rates"):
            with elements.line(classes="card-head"):
                self._title = elements.Tag("h2")
                titles = {key: each.title for key, each in _SCALES.items()}
                elements.chips("Period", titles, self._scale, self._choose)
            self._chart = TimeChart("The ledger's activity over time", bars=True)
            self._region = Region("the rates", self._load, self._draw, "")
        self.reload = self._region.reload

    async def _choose(self, scale: str) -> None:
        self._scale = scale
        await self.reload()

    async def _load(self) -> _Activity:
        return await self._visit.ask(_activity, _SCALES[self._scale], viewer_zone.current())

    def _draw(self, answer: _Activity) -> None:
        scale, until_us, rates = answer
        title, figures = "Blocks", [each.blocks for each in rates]
        if any(each.samples for each in rates):
            title, figures = "Readings", [each.samples or 0 for each in rates]
        elif any(each.transactions for each in rates):
            title, figures = "Transactions", [each.transactions or 0 for each in rates]
        self._title.write(f"{title} {scale.per}, until {words.moment(until_us)}")
        bars = list(zip((each.from_us for each in rates), figures, strict=True))
        first = next((index for index, figure in enumerate(figures) if figure), 0)
        self._chart.show(bars[min(first, len(bars) - _BARS_MIN) :])

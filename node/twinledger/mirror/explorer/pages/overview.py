"""The first page: how much there is, how fast it grows, who certifies it, what happened last."""

from typing import Final, NamedTuple

from twinledger.consortium.members import Consortium
from twinledger.mirror.explorer import elements, frame, words
from twinledger.mirror.explorer.charts import TimeChart
from twinledger.mirror.explorer.pages import members, sentences
from twinledger.mirror.explorer.visit import Region, Visit
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import consortium, history, menus, overview
from twinledger.mirror.reading.view import View

_RECENT: Final = 6


class _Scale(NamedTuple):
    title: str
    per: str
    every_us: int
    periods: int


_SCALES: Final = {
    "minutes": _Scale("10 min", "per 5 seconds", 5 * words.SECOND_US, 120),
    "hour": _Scale("1 h", "per minute", words.MINUTE_US, 60),
    "day": _Scale("24 h", "per hour", words.HOUR_US, 24),
    "month": _Scale("30 d", "per day", words.DAY_US, 30),
}


class _Summary(NamedTuple):
    overview: overview.Overview
    consortium: Consortium
    models: int
    readings_today: int | None


def _summary(view: View, progress: Progress) -> _Summary:
    figures, models = overview.overview(view, progress), menus.models_in_use(view)
    (today,) = overview.rates(view, every_us=words.DAY_US, periods=1)
    return _Summary(figures, consortium.current(view), len(models), today.samples)


def _recent(view: View) -> list[sentences.Update]:
    return sentences.with_units(view, history.recent(view, limit=_RECENT))


async def show(visit: Visit) -> None:
    """Fills the page, and keeps it up to date."""
    summary = await visit.ask(_summary, visit.mirror.follower.progress)

    async def latest() -> _Summary:
        return summary

    async def reloaded() -> _Summary:
        nonlocal summary
        summary = await visit.ask(_summary, visit.mirror.follower.progress)
        return summary

    companies = words.count(len(summary.consortium.members), "company", "companies")
    subtitle = f"{companies}, one history. Everything below is certified."
    with frame.heading(summary.overview.name, subtitle).actions:
        frame.search_box()
    figures = Region("the numbers", reloaded, lambda each: _figures(visit, each))
    figures.draw(summary)
    with elements.line(classes="columns level"):
        rates = _Rates(visit, summary.overview.newest.time_us)
        with elements.card("Members", "who signed the newest block"):
            signers = Region("members", latest, lambda each: _members(visit, each), "")
    with elements.card("What happened last", "times in UTC"):
        recent = Region("updates", lambda: visit.ask(_recent), lambda each: _last(visit, each), "")
    for reload in (signers.reload, rates.reload, recent.reload):
        await reload()
    for reload in (figures.keep_up, signers.keep_up, rates.reload, recent.keep_up):
        visit.follow(reload)


def _figures(visit: Visit, summary: _Summary) -> None:
    counts, newest = summary.overview.counts, summary.overview.newest
    for alarm in summary.overview.alarms:
        if alarm.kind != "mirror_waiting":  # the frame says that, on every page
            elements.alarm(alarm.text, alarm.advice)
    with elements.line(classes="tiles"):
        with elements.link("", "/twins", "card"):
            kinds = words.count(summary.models, "kind")
            elements.figure(f"{counts.twins:,}", f"{words.noun(counts.twins, 'twin')} of {kinds}")
        with elements.link("", "/compare", "card"):
            today, detail = summary.readings_today, f" in {counts.series:,} series"
            if today is not None and counts.samples:
                detail = f", {'all' if today == counts.samples else f'{today:,}'} recorded today"
            elements.figure(f"{counts.samples:,}", words.noun(counts.samples, "reading") + detail)
        with elements.link("", "/blocks", "card"):
            label = f"{words.noun(newest.height, 'block')}, the newest "
            with elements.figure(f"{newest.height:,}", label):
                visit.age(newest.time_us)
        with elements.link("", "/members", "card"):
            signed = f"{len(newest.certified_by)} of {counts.members}"
            elements.figure(signed, "members signed the newest block")


def _members(visit: Visit, summary: _Summary) -> None:
    for member in summary.consortium.members:
        members.entry(visit, member, summary.overview.newest)


def _last(visit: Visit, entries: list[sentences.Update]) -> None:
    if not entries:
        elements.empty(
            "Nothing has happened yet that you may read.",
            "Updates of twins appear here as soon as they are certified.",
        )
    for each in entries:
        sentences.update(visit, each, named=True)


class _Rates:
    """The card with the chart. It begins with the shortest scale on which something happened."""

    def __init__(self, visit: Visit, newest_us: int) -> None:
        quiet_us = words.now_us() - newest_us
        fitting = (
            key for key, each in _SCALES.items() if 2 * quiet_us < each.every_us * each.periods
        )
        self._visit, self._scale = visit, next(fitting, "month")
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

    async def _load(self) -> tuple[_Scale, tuple[overview.Rate, ...]]:
        scale = _SCALES[self._scale]
        rates = self._visit.ask(overview.rates, every_us=scale.every_us, periods=scale.periods)
        return scale, await rates

    def _draw(self, answer: tuple[_Scale, tuple[overview.Rate, ...]]) -> None:
        scale, rates = answer
        title, figures = "Blocks", [each.blocks for each in rates]
        if any(each.samples for each in rates):
            title, figures = "Readings", [each.samples or 0 for each in rates]
        elif any(each.transactions for each in rates):
            title, figures = "Transactions", [each.transactions or 0 for each in rates]
        self._title.write(f"{title} {scale.per}")
        self._chart.show(zip((each.from_us for each in rates), figures, strict=True))

"""The first page: what needs attention, how much there is, and what happened last."""

from typing import Final, NamedTuple

from twinledger.core.proofs.wording.phrases import noun, plural
from twinledger.mirror.alarms import conditions as alarm_conditions
from twinledger.mirror.alarms import silent_twins
from twinledger.mirror.alarms.conditions import Troubled
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading import consortium, history, overview
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import conditions, elements, frame, updates, viewer_zone
from twinledger.portal.explorer.acting import waiting
from twinledger.portal.explorer.conditions import WordedCondition
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.pages.acting import inbox
from twinledger.portal.explorer.visit import Region, Visit

_TROUBLED: Final = 5
_SILENT_NAMED: Final = 5
_RECENT: Final = 6


class _Attention(NamedTuple):
    troubled: Troubled
    first: list[WordedCondition]
    outlook: silent_twins.Outlook


def _attention(view: View) -> _Attention:
    troubled = alarm_conditions.troubled(view)
    first = conditions.of_twins(view, troubled.twin_ids[:_TROUBLED])
    return _Attention(
        troubled, [*first.values()], silent_twins.outlook(view, limit=_SILENT_NAMED + 1)
    )


def _counts(view: View, progress: Progress) -> tuple[overview.Overview, str]:
    counts = overview.overview(view, progress)
    return counts, "public reading" if view.has_private_series else "reading"


def _recent(view: View) -> list[updates.Update]:
    return updates.describe_all(view, history.recent(view, limit=_RECENT))


async def show(visit: Visit) -> None:
    """Fills the page, and keeps it up to date."""
    with frame.heading((await visit.ask(consortium.current)).name).actions:
        frame.search_box()
    attention = Region("what needs attention", lambda: visit.ask(_attention), _draw_attention)
    inbox_link = Region("your inbox", lambda: visit.ask(waiting.find), inbox.overview_link)
    figures = Region(
        "the numbers",
        lambda: visit.ask(_counts, visit.mirror.follower.progress),
        _figures,
    )
    with elements.card("What happened last", f"times in {viewer_zone.name()}"):
        recent = Region(
            "updates", lambda: visit.ask(_recent), lambda loaded: _last(visit, loaded), ""
        )
    await visit.show(attention)
    await visit.present()
    await visit.show(inbox_link, figures, recent)


def _headline(troubled: Troubled, outlook: silent_twins.Outlook) -> tuple[str, str]:
    """Returns the first words of the page, and the state that they stand for."""
    if twin_ids := troubled.twin_ids:
        count = plural(len(twin_ids), "twin")
        if troubled.has_more:
            count = f"At least {count}"
        verb = "needs" if len(twin_ids) == 1 else "need"
        return f"{count} {verb} attention", "trouble"
    cases = (
        (not outlook.has_twins, "There are no twins that you may read", "empty"),
        (outlook.silent, "No open alarm, but some readings are missing", "stale"),
        (troubled.doubts, "No open alarm, but not all is checked", "not_checked"),
        (not outlook.has_rules, "No open alarm, and no rule that raises one", "unwatched"),
        (not outlook.sees_all, "No open alarm that you may read", "hidden"),
        (
            not outlook.is_whole,
            "No open alarm, but not every twin's readings were examined",
            "unwatched",
        ),
    )
    return next(
        ((title, state) for fits, title, state in cases if fits), ("No open alarm", "clear")
    )


def _draw_attention(attention: _Attention) -> None:
    (twin_ids, _, doubts), first, outlook = attention
    title, state = _headline(attention.troubled, outlook)
    with elements.card(classes="condition"):
        elements.Tag("h2", "state", title, data_state=state)
        for description in first:
            conditions.entry(description)
        if len(twin_ids) > len(first):
            with elements.line(classes="entry"):
                elements.link("Show them all", "/twins", "button")
        _silent(outlook.silent)
        for doubt in doubts:
            with elements.line(classes="entry"):
                elements.Tag("span", "state", doubt, data_state="not_checked")


def _silent(twin_ids: list[str]) -> None:
    if not twin_ids:
        return
    with elements.line(classes="entry"), elements.line():
        elements.Tag("span", "state", "No recent readings from ", data_state="stale")
        elements.twin_links(twin_ids[:_SILENT_NAMED])
        others = " and others" if len(twin_ids) > _SILENT_NAMED else ""
        elements.text(f"{others}. Next: check the devices.")


def _figures(answer: tuple[overview.Overview, str]) -> None:
    summary, counted = answer
    counts = summary.counts
    for alarm in summary.alarms:
        if alarm.kind not in ("mirror_waiting", "mirror_behind"):  # the frame says those
            elements.alarm(alarm.text, alarm.advice)
    with elements.line(classes="tiles"):
        with elements.link("", "/twins", "card"):
            retired = f", {counts.retired_twins:,} retired" if counts.retired_twins else ""
            elements.figure(f"{counts.twins:,}", noun(counts.twins, "twin") + retired)
        if counts.samples:
            with elements.link("", "/compare", "card"):
                elements.figure(f"{counts.samples:,}", noun(counts.samples, counted))
        if links := counts.relationships:
            with elements.link("", "/graph", "card"):
                elements.figure(f"{links:,}", noun(links, "relationship"))
        with elements.link("", "/members", "card"):
            elements.figure(f"{counts.members}", noun(counts.members, "member"))


def _last(visit: Visit, entries: list[updates.Update]) -> None:
    if not entries:
        elements.empty(
            "Nothing has happened yet that you may read.",
            "Updates of twins appear here as soon as they are certified.",
        )
    for entry in entries:
        sentences.update(visit, entry)

"""The time out of range of a rule's twins in a period, and one twin's episodes."""

from functools import partial
from typing import Final

from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.alarms import coverage, exposure
from twinledger.mirror.alarms import sentences as alarm_sentences
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.alarms.exposure_sums import Exposure
from twinledger.mirror.reading.answers import Page
from twinledger.portal.explorer import elements, frame, holding_field, viewer_zone, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.period_fields import PeriodFields, bound_us
from twinledger.portal.explorer.visit import Region, Visit

_PAGE: Final = 50


def address(rule: str, twin_id: str = "") -> str:
    """Returns the page's address for a rule or one of its versions."""
    return elements.address(f"/rules/{rule.partition('@')[0]}/episodes", {"twin": twin_id})


async def show(visit: Visit) -> None:
    """Fills the page. Parameters choose a `twin`, and a period `from` and `to`."""
    rule = "{member}/{rule}".format_map(visit.request.path_params)
    twin_id = visit.twin() or None
    from_us = bound_us(visit, "from")
    to_us = bound_us(visit, "to")
    after = visit.parameter("after") or None
    period = {"from_us": from_us, "to_us": to_us}
    holding = holding_field.chosen(visit)
    frame.heading(
        f"Time out of range of {twin_id}" if twin_id else "Time out of range",
        f"When the condition of {rule} held, by the corrected readings.",
        above="Rules",
    )

    async def load() -> tuple[Exposure, Page[EpisodeOrGap] | None]:
        sums = partial(exposure.time_out_of_range, twin_id=twin_id, holding=holding)
        if twin_id is None:
            return await visit.ask(sums, rule, limit=_PAGE, after=after, **period), None
        return (
            await visit.ask(sums, rule, limit=1, after=None, **period),
            await visit.ask(exposure.episodes, rule, twin_id, limit=_PAGE, after=after, **period),
        )

    is_chosen = from_us is not None or to_us is not None
    path = visit.request.scope["path"]
    members = await visit.ask(holding_field.members_of)
    with elements.form(path):
        _keep(visit, "twin", "from", "to", "tz")
        holding_field.add(visit, members)
    with elements.details("Choose a period", open=is_chosen or None), elements.form(path):
        _keep(visit, "twin", "during")
        end_us = words.now_us() if to_us is None else to_us
        PeriodFields("Show").fill(end_us - 7 * DAY_US if from_us is None else from_us, end_us)
    region = Region("the episodes", load, lambda loaded: _draw(visit, *loaded))
    await coverage.wait(visit.mirror, visit.identity)
    await visit.show(region, is_live=bool(twin_id) and not after)


def _keep(visit: Visit, *names: str) -> None:
    for name in filter(visit.parameter, names):
        Tag("input", type="hidden", name=name, value=visit.parameter(name))


def _draw(visit: Visit, total: Exposure, spells: Page[EpisodeOrGap] | None) -> None:
    elements.line(total.summary, "name")
    elements.warnings(total.warnings)
    if total.members:
        _members(total)
    if spells is None:
        _twins(visit, total)
    elif spells.items:
        _spells(spells)
        if total.holding:
            elements.note("These are all episodes of the period, whoever had the twin.")
    sentences.more(visit, (spells or total).next, "More", "First page")


def _members(total: Exposure) -> None:
    headings = ("Member", "Minutes", "Twins affected", "Remarks")
    with elements.card(), elements.table(headings, numeric=(1, 2)) as cell:
        for member in total.members:
            cell().classes("name").write(member.member)
            cell().classes("value").write(alarm_sentences.minutes(member.held_us))
            cell().write(f"{member.affected:,} of {member.twins:,}")
            cell().classes("wraps").write(member.remarks)


def _twins(visit: Visit, total: Exposure) -> None:
    if not total.items:
        return
    headings = ("Twin", "Minutes", "Episodes", "Remarks")
    with elements.card(), elements.table(headings, numeric=(1, 2)) as cell:
        for item in total.items:
            with cell(), elements.line():
                elements.link(item.twin_id, visit.address(twin=item.twin_id, after=None), "name")
                if item.member:
                    elements.text(f" with {item.member}", "quiet")
            for text in (alarm_sentences.minutes(item.held_us), f"{item.episodes:,}", item.remarks):
                cell().write(text)


def _spells(spells: Page[EpisodeOrGap]) -> None:
    headings = ("Start", "End", "Minutes", "Peak", "Remarks")
    with (
        elements.card("Episodes", f"the newest first, times in {viewer_zone.name()}"),
        elements.table(headings, numeric=(2, 3)) as cell,
    ):
        for spell in spells.items:
            texts = [
                words.moment(time_us) if time_us else ""
                for time_us in (spell.start_us, spell.end_us)
            ]
            texts += ["" if spell.not_checked else alarm_sentences.minutes(spell.held_us)]
            for text in (*texts, alarm_sentences.peak(spell), alarm_sentences.remarks(spell)):
                cell().write(text)

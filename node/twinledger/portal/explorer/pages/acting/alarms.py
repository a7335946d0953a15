"""The page of alarms, and the open ones on a twin's page."""

from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final

from twinledger.core.ledger.escapes import escape_path
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.proofs.wording.phrases import capital
from twinledger.mirror.alarms import coverage, queries
from twinledger.mirror.alarms import sentences as alarm_sentences
from twinledger.mirror.alarms.answers import AlarmClosing, AlarmFilter, AlarmGroup, RaisedAlarm
from twinledger.mirror.episodes.alarm_rows import AlarmState
from twinledger.mirror.reading import contents, custody, details
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import conditions, elements, frame, vocabulary, words
from twinledger.portal.explorer.acting import advice, closing, rule_terms
from twinledger.portal.explorer.conditions import Trigger
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import corrected, episodes, sentences, twin_contents
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.web.principals import can_sign

_PAGE: Final = 25
_ON_A_TWIN: Final = 5
_VIEWS: Final = {"": "Open", "closed": "Closed", "dismissed": "Dismissed"}
_FIELDS: Final = {
    "twin": "Twin",
    "name": "Event",
    "rule": "Rule",
    "model": "Model",
    "owner": "Owner",
}


@dataclass(frozen=True, slots=True)
class AlarmPage:
    """A page of alarms. It compares equal until they change.

    Attributes:
        groups: A single alarm is a group of one.
        retired: The ids of the alarms' twins that are retired.
        closable: The twins and names of the open alarms that the reader has the right to close.
        files: The files that came with closings, by the twin and version of each alarm.
        corrections: By the same keys, the sentence for an event without an episode whose reading
            was corrected.
        triggers: What the rule of an alarm looks for, by twin and rule.
        custodians: Who has each twin with an open alarm now.
    """

    groups: Sequence[AlarmGroup]
    cursor: str | None
    warnings: tuple[str, ...]
    retired: frozenset[str]
    closable: frozenset[tuple[str, str]]
    files: Mapping[tuple[str, int], ContentDetail]
    corrections: Mapping[tuple[str, int], str]
    triggers: Mapping[tuple[str, str], Trigger]
    custodians: Mapping[str, str]


def _read_page(
    view: View, where: AlarmFilter, limit: int, after: str | None, *, singly: bool
) -> AlarmPage:
    if singly:
        alarms = queries.page(view, where, limit=limit, after=after)
        groups = tuple(AlarmGroup(1, alarm) for alarm in alarms.items)
        cursor, warnings = alarms.next, alarms.warnings
    else:
        page = queries.groups(view, where, limit=limit, after=after)
        groups = page.items
        cursor = page.next
        warnings = page.warnings
    return replace(_describe_groups(view, groups), cursor=cursor, warnings=warnings)


def _describe_groups(view: View, groups: Sequence[AlarmGroup]) -> AlarmPage:
    alarms = [group.newest for group in groups]
    retired = details.retired_among(view, [alarm.twin_id for alarm in alarms])
    keys = {(alarm.twin_id, alarm.name) for alarm in alarms if alarm.state is AlarmState.OPEN}
    closable = frozenset(key for key in keys if queries.may_close(view, *key))
    files = {
        (alarm.twin_id, alarm.version): ContentDetail(record)
        for alarm in alarms
        if (record := closing.file_of(view, alarm))
    }
    by_rules = [
        (alarm.twin_id, alarm.version)
        for alarm in alarms
        if alarm.rule and alarm.firings and not alarm.correction
    ]
    corrections = {alarm_key: corrected.of_alarm(view, *alarm_key) for alarm_key in by_rules}
    custodians = {
        twin_id: leg.member
        for twin_id in {twin_id for twin_id, _ in keys}
        for leg in custody.of_twin(view, twin_id, limit=1).items
    }
    triggers = {
        (alarm.twin_id, alarm.rule): conditions.trigger(
            view, alarm, vocabulary.of_twin(view, alarm.twin_id)
        )
        for alarm in (alarm_group.current for alarm_group in groups)
        if alarm.rule
    }
    return AlarmPage(groups, None, (), retired, closable, files, corrections, triggers, custodians)


def of_groups(view: View, keys: Sequence[tuple[str, str]]) -> AlarmPage:
    """Returns the open groups with these twins and names."""
    filters = (AlarmFilter(twin_id=twin_id, name=name) for twin_id, name in keys)
    return _describe_groups(
        view,
        [group for topic_filter in filters for group in queries.groups(view, topic_filter).items],
    )


async def _with_files(visit: Visit, listing: Awaitable[AlarmPage]) -> AlarmPage:
    listed = await listing
    records = [file.record for file in listed.files.values()]
    opened = await contents.open_all(visit.mirror, visit.identity, records)
    return replace(listed, files=dict(zip(listed.files, opened, strict=True)))


async def show(visit: Visit) -> None:
    """Fills the page. With `show`, or with both `twin` and `name`, it lists single alarms."""
    chosen, after, name = (visit.parameter(name) for name in ("show", "after", "name"))
    where = AlarmFilter.of(
        closed=chosen == "closed",
        dismissed=chosen == "dismissed",
        twin_id=visit.twin(),
        name=name and escape_path(name),
        rule=visit.parameter("rule"),
        model=visit.parameter("model"),
        owner=visit.parameter("owner"),
    )
    singly = bool(_view_key(where) or (where.twin_id and where.name))
    frame.heading("Alarms", "What rules and devices have reported, until somebody closes it.")
    with Tag("div", "chips kinds", role="group", aria_label="Which alarms"):
        for key, title in _VIEWS.items():
            link = elements.link(title, visit.address(show=key, after=None), "chip")
            link.set(aria_current="page" if key == _view_key(where) else None)
    with elements.details("Filter", open=_is_filtered(where) or None), elements.form("/alarms"):
        Tag("input", type="hidden", name="show", value=chosen)
        for parameter, label in _FIELDS.items():
            elements.field(label, parameter, visit.parameter(parameter))
        Tag("button", "button", "Show", type="submit")
    region = Region(
        "alarms",
        lambda: _with_files(
            visit, visit.ask(_read_page, where, _PAGE, after or None, singly=singly)
        ),
        lambda listed: _list(visit, where, listed),
    )
    await coverage.wait(visit.mirror, visit.identity)
    await visit.show(region, is_live=not after)


def _view_key(where: AlarmFilter) -> str:
    return "closed" if where.closed else "dismissed" if where.dismissed else ""


def _is_filtered(where: AlarmFilter) -> bool:
    return replace(where, closed=False, dismissed=False) != queries.OPEN


def _list(visit: Visit, where: AlarmFilter, listed: AlarmPage) -> None:
    elements.warnings(map(advice.in_browser, listed.warnings))
    title = _VIEWS[_view_key(where)]
    with elements.card(classes="inbox"):
        if not listed.groups:
            kind = title.lower()
            matching = " meets this filter" if _is_filtered(where) else ""
            elements.empty(f"No {kind} alarm that you may read{matching}.")
        entries(visit, listed, names_twin=True)
    sentences.more(visit, listed.cursor, "Older", "Newest")


def holds(group: AlarmGroup) -> bool:
    """Returns whether the cause of an open group goes on."""
    alarm = group.current
    return bool(alarm.holds) and alarm.state is AlarmState.OPEN


def entries(visit: Visit, listed: AlarmPage, *, names_twin: bool) -> None:
    """Adds the groups whose cause goes on, and then the others."""
    for alarm_group in sorted(listed.groups, key=lambda group: not holds(group)):
        entry(visit, alarm_group, listed, names_twin=names_twin)


def entry(visit: Visit, group: AlarmGroup, listed: AlarmPage, *, names_twin: bool) -> None:
    """Adds a group of alarms, with its closing or the means to close it."""
    alarm = group.current
    with elements.line(classes="entry"):
        with elements.line(classes="grows"):
            if names_twin:
                elements.twin_link(alarm.twin_id, retired=alarm.twin_id in listed.retired)
                elements.text(": ")
            elements.text(alarm.name, "value")
            elements.text(_value_text(alarm))
            if alarm.explanation:
                elements.line(words.without_versions(alarm.explanation))
            _episode(alarm, listed.triggers.get((alarm.twin_id, alarm.rule or ""), Trigger()))
            _holders(alarm, listed.custodians.get(alarm.twin_id), names_present=names_twin)
            _source(group)
            correction = listed.corrections.get((alarm.twin_id, alarm.version))
            if correction := alarm_sentences.correction(alarm) or correction:
                elements.line(correction, "note attention")
            if outdated := alarm_sentences.outdated(alarm, "the link “episodes”"):
                elements.line(outdated, "note attention")
            if alarm.closing:
                _add_closing(visit, alarm.closing, listed.files.get((alarm.twin_id, alarm.version)))
            elif alarm.state is AlarmState.OPEN:
                seen = replace(group.newest, time_us=alarm.time_us, episode=alarm.episode)
                _means_to_close(visit, replace(seen, holds=alarm.holds), listed)
        if group.count > 1:
            rule = visit.parameter("rule") if names_twin else ""
            parameters = {"twin": alarm.twin_id, "name": alarm.name, "rule": rule}
            address = elements.address("/alarms", parameters)
            elements.link(f"{group.count:,} open", address, "badge attention fixed-size")


def _episode(alarm: RaisedAlarm, trigger: Trigger) -> None:
    if alarm.episode and not alarm.explanation:
        elements.line(conditions.cause(alarm, trigger))
    else:
        why = f"{trigger.text}, " if trigger.text else ""
        elements.line(capital(f"{why}on {words.moment(alarm.time_us)}{conditions.status(alarm)}."))


def _holders(alarm: RaisedAlarm, present: str | None, *, names_present: bool) -> None:
    is_unmoved = {custodian.member for custodian in alarm.custodians} == {present}
    then = "" if is_unmoved else capital(alarm_sentences.custody(alarm))
    verbs = "had it then, and has it now" if is_unmoved else "has it now"
    now = f"{capital(present or '')} {verbs}."
    now *= bool(present and names_present)
    if then or now:
        elements.line(f"{then} {now}".strip())


def _means_to_close(visit: Visit, alarm: RaisedAlarm, listed: AlarmPage) -> None:
    if not can_sign(visit.request):
        elements.note(advice.why_no_buttons(visit))
    elif (alarm.twin_id, alarm.name) in listed.closable:
        closing.button(visit, alarm).classes("below")
    else:
        elements.note("You have no right to close it.")


def _add_closing(visit: Visit, closed: AlarmClosing, file: ContentDetail | None) -> None:
    moment = words.moment(closed.origin.block_time_us)
    elements.line(f"Closed by {words.authors(closed.origin.authors)}, {moment}")
    if closed.reason:
        elements.line(f"“{closed.reason}”", "exact")
    if file:
        twin_contents.inline_file(visit, file)


def _value_text(alarm: RaisedAlarm) -> str:
    if alarm.value_left_out:
        return " (a large value, which the twin's history has)"
    has_peak = alarm.episode is not None and alarm.episode.peak is not None
    is_shown = alarm.value is not None and not alarm.explanation and not has_peak
    return f" ({words.exact(alarm.value)})" if is_shown else ""


def _source(group: AlarmGroup) -> None:
    alarm = group.current
    origin = alarm.origin
    with elements.note():
        elements.text("The newest by " if group.count > 1 else "By ")
        if origin.authors and is_rule_version(origin.authors[0]):
            rule_terms.link(origin.authors[0])
        else:
            elements.link(words.authors(origin.authors), f"/blocks/{origin.height}", "subtle")
        if not (alarm.firings or alarm.explanation):
            elements.text(", from private readings" if alarm.is_private else ", from the readings")
        if alarm.rule and (alarm.episode or alarm.correction or alarm.is_outdated):
            elements.text(", ")
            elements.link("episodes", episodes.address(alarm.rule, alarm.twin_id))
        if alarm.rule and not alarm.firings and alarm.explanation:
            elements.text(", ")
            elements.link(
                "why?", elements.rule_address(alarm.rule, failed="true", twin=alarm.twin_id)
            )
        elif alarm.rule and alarm.firings:
            elements.text(", ")
            cause = origin.transaction_id.hex()
            elements.link(
                "why?", elements.rule_address(alarm.rule, cause=cause, twin=alarm.twin_id)
            )


def of_twin(view: View, twin_id: str) -> AlarmPage:
    """Returns a twin's newest groups of open alarms."""
    listed = _read_page(view, AlarmFilter(twin_id=twin_id), _ON_A_TWIN, None, singly=False)
    return replace(listed, cursor=listed.cursor and "more")


def twin_entries(visit: Visit, twin_id: str, listed: AlarmPage) -> None:
    """Adds a twin's open alarms if it has any, and what was not checked."""
    elements.warnings(
        advice.in_browser(warning)
        for warning in listed.warnings
        if warning.startswith(coverage.NOT_CHECKED)
    )
    entries(visit, listed, names_twin=False)
    if listed.cursor:
        elements.last_link("There are more", elements.address("/alarms", {"twin": twin_id}))

"""The page of alarms, and the open ones on a twin's page."""

from collections.abc import Awaitable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.escapes import escape_path
from twinledger.mirror.alarms import queries
from twinledger.mirror.alarms.answers import AlarmClosing, AlarmFilter, AlarmGroup, RaisedAlarm
from twinledger.mirror.reading import consortium, contents, details
from twinledger.mirror.reading.contents import ContentDetail
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, viewer_zone, words
from twinledger.portal.explorer.acting import advice, closing
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import corrected, sentences, twin_contents
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.web.principals import can_sign
from twinledger.proofs.wording.phrases import plural

_PAGE: Final = 25
_ON_A_TWIN: Final = 5
_VIEWS: Final = {"": "Open", "closed": "Closed"}
_FIELDS: Final = {
    "twin": "Twin",
    "name": "Event",
    "rule": "Rule",
    "model": "Model",
    "owner": "Owner",
}


class Listed(NamedTuple):
    """A page of alarms. It compares equal until they change.

    Attributes:
        groups: A single alarm is a group of one.
        retired: Those of their twins that are retired.
        can_close: Whether the ledger's protocol has the operation.
        closable: The twins and names of the open ones that the reader has the right to close.
        files: The files that came with closings, by the twin and version of each alarm.
        corrections: By the same keys, the sentence for an alarm whose reading was corrected.
    """

    groups: Sequence[AlarmGroup]
    cursor: str | None
    warnings: tuple[str, ...]
    retired: frozenset[str]
    can_close: bool
    closable: frozenset[tuple[str, str]]
    files: Mapping[tuple[str, int], ContentDetail]
    corrections: Mapping[tuple[str, int], str]


def _listed(
    view: View, where: AlarmFilter, limit: int, after: str | None, *, singly: bool
) -> Listed:
    if singly:
        alarms = queries.page(view, where, limit=limit, after=after)
        groups = tuple(AlarmGroup(1, each) for each in alarms.items)
        cursor, warnings = alarms.next, alarms.warnings
    else:
        page = queries.groups(view, where, limit=limit, after=after)
        groups, cursor, warnings = page.items, page.next, page.warnings
    return _described(view, groups)._replace(cursor=cursor, warnings=warnings)


def _described(view: View, groups: Sequence[AlarmGroup]) -> Listed:
    alarms, can_close = [each.newest for each in groups], consortium.protocol_in_force(view) > 1
    retired = details.retired_among(view, [each.twin_id for each in alarms])
    keys = {(each.twin_id, each.name) for each in alarms if not each.closing}
    closable = frozenset(each for each in keys if queries.may_close(view, *each))
    files = {
        (each.twin_id, each.version): ContentDetail(record)
        for each in alarms
        if (record := closing.file_of(view, each))
    }
    by_rules = [(each.twin_id, each.version) for each in alarms if each.rule]
    corrections = {each: corrected.of_alarm(view, *each) for each in by_rules}
    return Listed(groups, None, (), retired, can_close, closable, files, corrections)


def of_groups(view: View, keys: Sequence[tuple[str, str]]) -> Listed:
    """Returns the open groups with these twins and names."""
    filters = (AlarmFilter(twin_id=twin_id, name=name) for twin_id, name in keys)
    return _described(view, [it for each in filters for it in queries.groups(view, each).items])


async def _with_files(visit: Visit, listing: Awaitable[Listed]) -> Listed:
    listed = await listing
    records = [each.record for each in listed.files.values()]
    opened = await contents.open_all(visit.mirror, visit.identity, records)
    return listed._replace(files=dict(zip(listed.files, opened, strict=True)))


async def show(visit: Visit) -> None:
    """Fills the page. With `show=closed`, or both `twin` and `name`, it lists single alarms."""
    chosen, after, name = (visit.parameter(each) for each in ("show", "after", "name"))
    where = AlarmFilter.of(
        closed=chosen == "closed",
        twin_id=visit.twin(),
        name=name and escape_path(name),
        rule=visit.parameter("rule"),
        model=visit.parameter("model"),
        owner=visit.parameter("owner"),
    )
    singly = where.closed or bool(where.twin_id and where.name)
    frame.heading("Alarms", "Every event that a rule or a device raised, until somebody closes it.")
    with Tag("div", "chips kinds", role="group", aria_label="Which alarms"):
        for key, title in _VIEWS.items():
            link = elements.link(title, visit.address(show=key, after=None), "chip")
            link.set(aria_current="page" if bool(key) == where.closed else None)
    is_filtered = replace(where, closed=False) != queries.OPEN
    with elements.details("Filter", open=is_filtered or None), elements.form("/alarms"):
        Tag("input", type="hidden", name="show", value=chosen)
        for parameter, label in _FIELDS.items():
            elements.field(label, parameter, visit.parameter(parameter))
        Tag("button", "button", "Show", type="submit")
    region = Region(
        "alarms",
        lambda: _with_files(visit, visit.ask(_listed, where, _PAGE, after or None, singly=singly)),
        lambda each: _list(visit, where, each),
    )
    await region.reload()
    if not after:
        visit.follow(region.keep_up)


def _list(visit: Visit, where: AlarmFilter, listed: Listed) -> None:
    elements.warnings(listed.warnings)
    title = "Closed" if where.closed else "Open"
    with elements.card(title, f"the newest first, times in {viewer_zone.name()}"):
        if not listed.groups:
            kind = title.lower()
            matching = "" if replace(where, closed=False) == queries.OPEN else " meets this filter"
            elements.empty(f"No {kind} alarm that you may read{matching}.")
        for each in listed.groups:
            entry(visit, each, listed, names_twin=True)
    sentences.more(visit, listed.cursor, "Older", "Newest")


def entry(visit: Visit, group: AlarmGroup, listed: Listed, *, names_twin: bool) -> None:
    """Adds a group of alarms, with its closing or the means to close it."""
    alarm = group.newest
    with elements.line(classes="entry update"):
        sentences.when(alarm.time_us)
        with elements.line(classes="grows"):
            if names_twin:
                elements.twin_link(alarm.twin_id, retired=alarm.twin_id in listed.retired)
                elements.text(": ")
            elements.text(alarm.name, "value")
            elements.text(_value_text(alarm))
            if alarm.explanation:
                elements.line(alarm.explanation)
            _source(group)
            if correction := listed.corrections.get((alarm.twin_id, alarm.version)):
                elements.line(correction, "note attention")
            if alarm.closing:
                _closing(visit, alarm.closing, listed.files.get((alarm.twin_id, alarm.version)))
            elif not (listed.can_close and can_sign(visit.request)):
                _how_to_close(visit, alarm, can_close=listed.can_close)
            elif (alarm.twin_id, alarm.name) in listed.closable:
                closing.button(visit, alarm).classes("below")
            else:
                elements.note("You have no right to close it.")
        if group.count > 1:
            rule = visit.parameter("rule") if names_twin else ""
            parameters = {"twin": alarm.twin_id, "name": alarm.name, "rule": rule}
            address = elements.address("/alarms", parameters)
            elements.link(f"{group.count:,} open", address, "badge attention fixed-size")


def _closing(visit: Visit, closed: AlarmClosing, file: ContentDetail | None) -> None:
    moment = words.moment(closed.origin.block_time_us)
    elements.line(f"Closed by {words.authors(closed.origin.authors)}, {moment}")
    if closed.reason:
        elements.line(f"“{closed.reason}”", "exact")
    if file:
        twin_contents.inline_file(visit, file)


def _value_text(alarm: RaisedAlarm) -> str:
    if alarm.value_left_out:
        return " (a large value, which the twin's history has)"
    return "" if alarm.value is None or alarm.explanation else f" ({words.exact(alarm.value)})"


def _source(group: AlarmGroup) -> None:
    alarm, origin = group.newest, group.newest.origin
    with elements.note():
        elements.authors("the newest by " if group.count > 1 else "by ", origin.authors, ", ")
        elements.block_link(origin.height).classes("subtle")
        if alarm.rule:
            elements.text(", ")
            cause = origin.transaction_id.hex()
            elements.link(
                "why?", elements.rule_address(alarm.rule, cause=cause, twin=alarm.twin_id)
            )


def _how_to_close(visit: Visit, alarm: RaisedAlarm, *, can_close: bool) -> None:
    with elements.details("How to close it"):
        if not can_close:
            elements.note("Alarms can be closed once the members have voted for protocol 2.")
            return
        elements.note(advice.why_no_buttons(visit))
        command = Step.CLOSE_ALARM.command(
            twin=alarm.twin_id, event=alarm.name, version=alarm.version
        )
        Tag("pre", text=command, tabindex=0)
        elements.note(
            "Run it with your own profile, and add --reason if you like. It closes this alarm and"
            " all earlier ones of this twin and name, but no later one."
        )


def of_twin(view: View, twin_id: str) -> Listed:
    """Returns a twin's newest groups of open alarms."""
    listed = _listed(view, AlarmFilter(twin_id=twin_id), _ON_A_TWIN, None, singly=False)
    return listed._replace(cursor=listed.cursor and "more")


def twin_card(visit: Visit, twin_id: str, listed: Listed) -> None:
    """Adds a twin's open alarms, if it has any."""
    if not listed.groups:
        return
    with elements.card("Open alarms", "now, whatever time the slider shows"):
        for each in listed.groups:
            entry(visit, each, listed, names_twin=False)
        if listed.cursor:
            with elements.line(classes="entry note"):
                elements.link("There are more", elements.address("/alarms", {"twin": twin_id}))


def overview_link(counted: tuple[int, bool]) -> None:
    """Adds the result of `queries.open_count` as a link, unless there is no open alarm."""
    count, has_more = counted
    if count:
        with Tag("div", "alarm warning", role="status"):
            elements.link("At least " * has_more + plural(count, "open alarm"), "/alarms", "name")

"""The questions about alarms. Each is for those who may read event/NAME of its twin."""

from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, islice
from typing import Final

from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.access_rules import EVENTS, Permission
from twinledger.mirror.alarms import access, closing_times, coverage, descriptions
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup, RaisedAlarm
from twinledger.mirror.alarms.coverage import Store, opened_stores
from twinledger.mirror.alarms.listings import Entry, Key, Listing, listings_of, merged
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.reading import rules, warnings
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.view import View

PAGE_MAX: Final = 200
GROUPS_COUNTED: Final = 10_000
OPEN: Final = AlarmFilter()
_CLOSABLE_EXAMINED: Final = 300
_IN_GROUP_COUNTED: Final = 1_000_000


def page(
    view: View, where: AlarmFilter = OPEN, *, limit: int = 100, after: str | None = None
) -> Page[RaisedAlarm]:
    """Returns alarms, those of the newest block first.

    Raises:
        LedgerError: TWIN_NOT_FOUND, INVALID_RULE, UNKNOWN_RULE, BAD_CURSOR or BAD_REQUEST.
    """
    paging, position = _resume(view, where, "alarms", limit, after)
    with opened_stores(view) as stores:
        every = merged(it.entries(where, position, limit + 1) for it in listings_of(view, stores))
        entries, last = split([*islice(every, limit + 1)], limit, lambda it: it.key)
        notes = () if position else _warnings(view, stores, where, is_empty=not entries)
        seen = [closing_times.seen_us(view, stores, it) for it in entries]
    items = [described(view, *it) for it in zip(entries, seen, strict=True)]
    return replace(paging.page(items, last), warnings=notes)


def groups(
    view: View, where: AlarmFilter = OPEN, *, limit: int = 100, after: str | None = None
) -> Page[AlarmGroup]:
    """Returns alarms by twin and name, the group with the newest first. It raises as `page` does.

    A group that gets a new alarm moves to the first page.
    """
    paging, position = _resume(view, where, "alarm groups", limit, after)
    with opened_stores(view) as stores:
        listings = listings_of(view, stores)
        every = _heads(listings, where, position)
        heads, last = split([*islice(every, limit + 1)], limit, lambda it: it.key)
        items = [_group(view, stores, listings, _of_group(where, it), it) for it in heads]
        notes = () if position else _warnings(view, stores, where, is_empty=not heads)
    return replace(paging.page(items, last), warnings=notes)


def _group(
    view: View, stores: list[Store], listings: list[Listing], own: AlarmFilter, head: Entry
) -> AlarmGroup:
    count = sum(it.total(own, _IN_GROUP_COUNTED)[0] for it in listings)
    newest, latest = described(view, head, closing_times.seen_us(view, stores, head)), None
    if count > 1:
        rows = (islice(it.entries(own, None, PAGE_MAX), PAGE_MAX) for it in listings[1:])

        def rank(it: Entry) -> tuple[bool, int, bool]:
            if not it.row:
                return True, newest.time_us, False
            is_left = not descriptions.is_corrected_away(view, it.row)
            holds = bool(it.row.holds) and access.reads_figures(view, it.row)
            return is_left, descriptions.reach_us(view, it.row), holds

        last = max(chain([head], *rows), key=rank)
        latest = None if last is head else described(view, last, None)
    return AlarmGroup(count, newest, latest)


def _heads(listings: list[Listing], where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
    """Yields the newest alarm of each group that no earlier page had."""
    seen: set[tuple[str, str]] = set()
    for head in merged(it.heads(where, position) for it in listings):
        if (group := (head.key.twin_id, head.name)) not in seen:
            seen.add(group)
            own = _of_group(where, head)
            if not position or next(merged(it.heads(own, None) for it in listings)) == head:
                yield head


def _of_group(where: AlarmFilter, entry: Entry) -> AlarmFilter:
    return replace(where, twin_id=entry.key.twin_id, name=entry.name, twins=EVERY_TWIN)


def get(view: View, twin_id: str, version: int) -> RaisedAlarm:
    """Returns the event that gave a twin a version. It must exist, and be readable."""
    return descriptions.of_event(view, twin_id, version)


def open_count(view: View) -> tuple[int, bool]:
    """Returns the number of readable open alarms, and whether there are more than were counted."""
    with opened_stores(view) as stores:
        totals = [it.total(OPEN, GROUPS_COUNTED) for it in listings_of(view, stores)]
    return sum(count for count, _ in totals), any(has_more for _, has_more in totals)


def closable(view: View, limit: int) -> tuple[list[tuple[str, str]], bool]:
    """Returns twin and name of the newest groups that the reader may close, and if more may be."""
    result: list[tuple[str, str]] = []
    with opened_stores(view) as stores:
        heads = _heads(listings_of(view, stores), replace(OPEN, writable=True), None)
        for examined, it in enumerate(heads):
            if examined == _CLOSABLE_EXAMINED or len(result) > limit:
                return result[:limit], True
            result += [(it.key.twin_id, it.name)] * may_close(view, it.key.twin_id, it.name)
    return result[:limit], len(result) > limit


def may_close(view: View, twin_id: str, name: str) -> bool:
    """Returns whether the reader has the right to close alarms, if perhaps only with others."""
    rights = view.visibility.access(view.twin(twin_id))
    return rights.decide(view.reader, Permission.WRITE, f"{EVENTS}/{name}").allowed


def covered(view: View, alarm: RaisedAlarm) -> tuple[bool, int]:
    """Returns whether closing an alarm would close any, and how many later ones among them.

    Alarms without an event can share a version, and then no closing tells them apart.
    """
    where = AlarmFilter(twin_id=alarm.twin_id, name=alarm.name)
    position = Key(
        alarm.origin.height if alarm.firings else view.height, alarm.twin_id, alarm.version + 1
    )
    with opened_stores(view) as stores:
        every = merged(it.entries(where, position, PAGE_MAX) for it in listings_of(view, stores))
        own = [it for it in islice(every, PAGE_MAX) if it.key.version <= alarm.version]
    rows = (
        it.row for it in own if it.row and (alarm.is_private or it.key.version == alarm.version)
    )
    spell = alarm.episode
    # The alarm of an earlier version can be dated later, within the same episode.
    start_us, end_us = (spell.start_us, spell.end_us or END_US) if spell else (0, 0)
    rule = (alarm.rule or "").partition("@")[0]
    later = (it for it in rows if not (it.rule == rule and start_us <= it.from_us < end_us))
    return bool(own), sum(it.time_us > alarm.time_us for it in later)


def _resume(
    view: View, where: AlarmFilter, what: str, limit: int, after: str | None
) -> tuple[Paging, Key | None]:
    check_limit(limit, PAGE_MAX)
    if where.twin_id:
        view.twin(where.twin_id)
    if where.rule:
        rules.require_rule(view, where.rule)
    paging = Paging.resume(view, after, (what, where), int, str, int, int, str)
    return paging, Key(*paging.position) if paging.position else None


def _warnings(
    view: View, stores: list[Store], where: AlarmFilter, *, is_empty: bool
) -> tuple[str, ...]:
    notes: list[str] = []
    if where.twins != EVERY_TWIN:
        notes += warnings.of_filter(view, where.twins, is_empty=is_empty)
    if where.name and is_empty:
        states = (False, False), (True, False), (False, True)
        anywhere = [AlarmFilter(closed, name=where.name, dismissed=it) for closed, it in states]
        if not any(each.total(it, 1)[0] for it in anywhere for each in listings_of(view, stores)):
            notes.append(f"No event that you may read is named {excerpt(where.name)}.")
    return (*notes, *doubts(view, stores, where))


def doubts(view: View, stores: list[Store], where: AlarmFilter) -> list[str]:
    """Returns why the alarms of a twin, of a rule or of all twins may be incomplete."""
    notes = coverage.doubts(view, stores, where.twin_id, where.rule)
    if view.history_from > 1:
        notes.insert(
            0,
            f"The mirror lacks some blocks before {view.history_from:,}. Their alarms are missing,"
            " and those that they closed count as open.",
        )
    return notes


def described(view: View, entry: Entry, seen_us: int | None) -> RaisedAlarm:
    """Returns the alarm of a listing's entry."""
    if entry.row:
        alarm = descriptions.of_row(view, entry.row, is_private=entry.is_private)
    else:
        alarm = descriptions.of_event(view, entry.key.twin_id, entry.key.version)
    return replace(alarm, seen_at_us=seen_us)

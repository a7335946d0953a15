"""The queries about alarms. An identity sees an alarm if it may read event/NAME of its twin."""
# ruff: noqa: S608 - only constants become part of a statement

import json
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, islice
from typing import Final

from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.access_rules import EVENTS, Permission
from twinledger.core.twins.rules.deciding import NOTICE_FAILED
from twinledger.mirror.alarms import access, coverage, descriptions
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup, RaisedAlarm
from twinledger.mirror.alarms.coverage import Store, opened_stores
from twinledger.mirror.alarms.listings import Entry, Key, Listing, listings_of, merged
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.alarm_rows import AlarmState
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading import rules, warnings
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.view import View

PAGE_MAX: Final = 200
OPEN: Final = AlarmFilter()
_CLOSABLE_EXAMINED: Final = 300
_IN_GROUP_COUNTED: Final = 1_000_000

NOT_YET: Final = 0
_TRACKS: Final = "SELECT rule, rule_version, backlog, sources FROM episode_tracks WHERE twin_id = ?"
_PENDING: Final = f"""SELECT known_us - 1 FROM episode_alarms
    WHERE state = '{AlarmState.PENDING}' AND twin_id = ? AND name = ?"""


def page(
    view: View, where: AlarmFilter = OPEN, *, limit: int = 100, after: str | None = None
) -> Page[RaisedAlarm]:
    """Returns alarms, those of the newest block first.

    Raises:
        LedgerError: TWIN_NOT_FOUND, INVALID_RULE, UNKNOWN_RULE, BAD_CURSOR or BAD_REQUEST.
    """
    paging, position = _resume(view, where, "alarms", limit, after)
    with opened_stores(view) as stores:
        newest_first = merged(
            listing.entries(where, position, limit + 1) for listing in listings_of(view, stores)
        )
        entries, last = split([*islice(newest_first, limit + 1)], limit, lambda entry: entry.key)
        notes = () if position else _warnings(view, stores, where, is_empty=not entries)
        times_us = [_closing_time_us(view, stores, entry) for entry in entries]
    items = [
        described(view, entry, time_us) for entry, time_us in zip(entries, times_us, strict=True)
    ]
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
        newest_first = _heads(listings, where, position)
        heads, last = split([*islice(newest_first, limit + 1)], limit, lambda head: head.key)
        items = [_group(view, stores, listings, _of_group(where, head), head) for head in heads]
        notes = () if position else _warnings(view, stores, where, is_empty=not heads)
    return replace(paging.page(items, last), warnings=notes)


def _group(
    view: View, stores: list[Store], listings: list[Listing], own: AlarmFilter, head: Entry
) -> AlarmGroup:
    """Returns a group's size, its newest alarm, and the alarm whose episode reaches furthest."""
    count = sum(listing.total(own, _IN_GROUP_COUNTED)[0] for listing in listings)
    newest = described(view, head, _closing_time_us(view, stores, head))
    latest = None
    if count > 1:
        rows = (islice(listing.entries(own, None, PAGE_MAX), PAGE_MAX) for listing in listings[1:])

        def rank(entry: Entry) -> tuple[bool, int, bool]:
            if not entry.row:
                return True, newest.time_us, False
            still_stands = not descriptions.is_corrected_away(view, entry.row)
            holds = bool(entry.row.holds) and access.reads_figures(view, entry.row)
            return still_stands, descriptions.reach_us(view, entry.row), holds

        last = max(chain([head], *rows), key=rank)
        latest = None if last is head else described(view, last, None)
    return AlarmGroup(count, newest, latest)


def _heads(listings: list[Listing], where: AlarmFilter, position: Key | None) -> Iterator[Entry]:
    """Yields the newest alarm of each group that no earlier page had."""
    seen_groups: set[tuple[str, str]] = set()
    for head in merged(listing.heads(where, position) for listing in listings):
        group = head.key.twin_id, head.name
        if group in seen_groups:
            continue
        seen_groups.add(group)
        if not position or _newest(listings, _of_group(where, head)) == head:
            yield head


def _newest(listings: list[Listing], where: AlarmFilter) -> Entry:
    return next(merged(listing.heads(where, None) for listing in listings))


def _of_group(where: AlarmFilter, entry: Entry) -> AlarmFilter:
    return replace(where, twin_id=entry.key.twin_id, name=entry.name, twins=EVERY_TWIN)


def get(view: View, twin_id: str, version: int) -> RaisedAlarm:
    """Returns the event that gave a twin a version. It must exist, and be readable."""
    return descriptions.of_event(view, twin_id, version)


def closable(view: View, limit: int) -> tuple[list[tuple[str, str]], bool]:
    """Returns the newest groups that the reader may close, and whether there may be more."""
    result: list[tuple[str, str]] = []
    with opened_stores(view) as stores:
        heads = _heads(listings_of(view, stores), replace(OPEN, writable=True), None)
        for examined, head in enumerate(heads):
            if examined == _CLOSABLE_EXAMINED or len(result) > limit:
                return result[:limit], True
            if may_close(view, head.key.twin_id, head.name):
                result.append((head.key.twin_id, head.name))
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
        newest_first = merged(
            listing.entries(where, position, PAGE_MAX) for listing in listings_of(view, stores)
        )
        own = [
            entry for entry in islice(newest_first, PAGE_MAX) if entry.key.version <= alarm.version
        ]
    rows = (
        entry.row
        for entry in own
        if entry.row and (alarm.is_private or entry.key.version == alarm.version)
    )
    spell = alarm.episode
    # The alarm of an earlier version can be dated later, within the same episode.
    start_us, end_us = (spell.start_us, spell.end_us or END_US) if spell else (0, 0)
    rule = (alarm.rule or "").partition("@")[0]
    later = (row for row in rows if not (row.rule == rule and start_us <= row.from_us < end_us))
    return bool(own), sum(row.time_us > alarm.time_us for row in later)


def _resume(
    view: View, where: AlarmFilter, listed_kind: str, limit: int, after: str | None
) -> tuple[Paging, Key | None]:
    check_limit(limit, PAGE_MAX)
    if where.twin_id:
        view.twin(where.twin_id)
    if where.rule:
        rules.require_rule(view, where.rule)
    paging = Paging.resume(view, after, (listed_kind, where), int, str, int, int, str)
    return paging, Key(*paging.position) if paging.position else None


def _warnings(
    view: View, stores: list[Store], where: AlarmFilter, *, is_empty: bool
) -> tuple[str, ...]:
    notes: list[str] = []
    if where.twins != EVERY_TWIN:
        notes += warnings.of_filter(view, where.twins, is_empty=is_empty)
    if where.name and is_empty:
        anywhere = [
            AlarmFilter(name=where.name),
            AlarmFilter(closed=True, name=where.name),
            AlarmFilter(name=where.name, dismissed=True),
        ]
        listings = listings_of(view, stores)
        if not any(listing.total(wanted, 1)[0] for wanted in anywhere for listing in listings):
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


def _closing_time_us(view: View, stores: list[Store], entry: Entry) -> int | None:
    """Returns the time with which to close a listed alarm, so that no unlisted one is closed.

    Every member learns that time. So it never follows from a private reading: it is the time of a
    block, a whole minute, or that of a public alarm. If none of these will do, it is `NOT_YET`. It
    is None for an event of a name that no rule of its twin raises.
    """
    tracks = {store: _unfinished_tracks(view, store, entry) for store in stores}
    if (row := entry.row) is None:
        return block_time_us(view, entry.key.height) if any(tracks.values()) else None
    heights = row.height, row.peak_height, row.last_height
    listed_us = max(row.known_us, *(block_time_us(view, known_height) for known_height in heights))
    (own,) = (store for store in stores if store.is_private == entry.is_private)
    time_us = own.head.time_us
    height = min(own.head.height, view.height)
    if own.is_private:
        time_us = max(time_us - time_us % MINUTE_US, block_time_us(view, own.head.height))
    limits_us = [time_us if own.is_private else max(time_us, listed_us)]
    for store, are_under_way in tracks.items():
        waiting_us = [
            known_us for (known_us,) in all_rows(store.connection, _PENDING, row.twin_id, row.name)
        ]
        may_lack = bool(store.head.unchecked) and any(are_under_way)
        if not store.is_private:
            limits_us += waiting_us
        elif own.is_private:
            may_lack = may_lack or any(pending_us < time_us for pending_us in waiting_us)
        else:
            may_lack = bool(are_under_way)  # whatever they have, which the reader may not know
        if may_lack:
            limits_us.append(NOT_YET if own.is_private else listed_us)
        if are_under_way and store.head.height < height:
            limits_us.append(block_time_us(view, store.head.height + 1) - 1)
    return min(limits_us) if min(limits_us) >= listed_us else NOT_YET


def _unfinished_tracks(view: View, store: Store, entry: Entry) -> list[bool]:
    """Returns, for each track that may raise an entry's name, whether it has work left."""
    result = []
    for rule, version, backlog, sources in all_rows(store.connection, _TRACKS, entry.key.twin_id):
        has_later_term = "last" in json.loads(sources or "{}")
        names = NOTICE_FAILED, *condition_of(view, rule, version).names
        if has_later_term or entry.name in names:
            result.append(has_later_term or bool(backlog))
    return result

"""Finds how far the readings are checked for a reader, and so what a list of alarms may lack."""
# ruff: noqa: S608 - only constants become part of a statement

import asyncio
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final, NamedTuple

from sqlalchemy import Connection

from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import first_few
from twinledger.mirror.alarms import access
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes.pieces import State
from twinledger.mirror.episodes.sources import PRUNED, block_time_us
from twinledger.mirror.episodes.stores import Head, private_store, read_head
from twinledger.mirror.episodes.terms import unknown_before
from twinledger.mirror.reading import hidden_parameters
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View

WAIT_S: Final = 3.0
"""For how long a question about alarms waits for the newest readings to be checked."""
POLL_S: Final = 0.05
UNDER_WAY: Final = "The mirror has not yet checked all readings, so alarms may still change."
NOT_CHECKED: Final = "Not fully checked"
_NO_FOLDER: Final = (
    "Private series are not checked: that needs the mirror's folder and its primary database."
)
_ONLY_FOR_READERS: Final = "Alarms of private series are listed only for their readers."
_ONLY_WITH_INPUTS: Final = "Some alarms are listed only for those who may read their rule's inputs."
_LAG_US: Final = round(WAIT_S * SECOND_US)
"""At most the wait, so that an answer mentions a block that was awaited in vain."""
_AWAITED_MAX: Final = 200
"""A longer backlog does not end while anybody waits."""
_TRACKS_EXAMINED: Final = 50
_NAMED_MAX: Final = 5


class Store(NamedTuple):
    """A snapshot of the public or of the private tables of episodes."""

    connection: Connection
    head: Head
    is_private: bool


@contextmanager
def opened_stores(view: View) -> Iterator[list[Store]]:
    """Yields the stores that belong to the view's chain, the public one first."""
    with private_store(view) as private:
        connections = [view.connection]
        # The twins that are looked up next give away which of them have private alarms.
        if private is not None and hidden_parameters.hide(view.connection):
            connections.append(private)
        stores = (
            Store(connection, read_head(connection), connection is private)
            for connection in connections
        )
        yield [
            store
            for store in stores
            if store.head.height > view.newest_height or store.head.is_on_chain(view.connection)
        ]


def _heads(view: View, stores: list[Store]) -> list[Head]:
    """Returns how far each store that has anything to do has come."""
    if not all_rows(view.connection, "SELECT 1 FROM rule_versions LIMIT 1"):
        return []
    heads = {store.is_private: store.head for store in stores}
    return [heads.get(is_private, Head()) for is_private in {False, view.has_private_series}]


def waits_for(view: View, height: int | None = None) -> int | None:
    """Returns a height, by default the view's, if its readings are about to be checked."""
    height = view.height if height is None else height
    with opened_stores(view) as stores:
        heads = _heads(view, stores)
    is_near = any(head.height < height or 0 < head.unchecked <= _AWAITED_MAX for head in heads)
    return height if is_near else None


def has_checked(view: View, height: int, twin_ids: Collection[str]) -> bool:
    """Returns whether the alarms of `twin_ids` rest on all their readings up to a height."""
    if not all_rows(view.connection, "SELECT 1 FROM rule_versions LIMIT 1"):
        return True
    is_private = any(bindings.keys_of_twin(view, twin_id) for twin_id in twin_ids)
    query = "SELECT twin_id FROM episode_tracks WHERE backlog != ''"
    with opened_stores(view) as stores:
        by_kind = {store.is_private: store for store in stores}
        for kind in {False, is_private and not bindings.lacks_lake(view)}:
            if (store := by_kind.get(kind)) is None or store.head.height < height:
                return False
            behind = all_rows(store.connection, query) if store.head.unchecked else []
            if store.head.unchecked > len(behind) or any(
                twin_id in twin_ids for (twin_id,) in behind
            ):
                return False
    return True


async def wait(mirror: Mirror, identity: str) -> None:
    """Waits a moment until the blocks that a mirror has now show in its alarms."""
    until_s = time.monotonic() + WAIT_S
    height = None
    while time.monotonic() < until_s:
        if (report := mirror.follower.progress.episodes) and report.problem:
            return
        if (height := await mirror.ask(identity, waits_for, height)) is None:
            return
        await asyncio.sleep(POLL_S)


def lateness(view: View, stores: list[Store]) -> list[str]:
    """Returns a warning if blocks or twins wait to be checked. It ignores the tracks' backlogs."""
    heads = _heads(view, stores)
    query = "SELECT count(*) FROM episode_tracks WHERE backlog != ''"
    if heads and view.has_private_series and not any(store.is_private for store in stores):
        return [_NO_FOLDER]
    due_us = view.visibility.time_us - _LAG_US
    is_late = any(
        head.height < view.height
        and (not head.height or block_time_us(view, head.height + 1) < due_us)
        for head in heads
    ) or any(
        store.head.unchecked and store.head.unchecked > all_rows(store.connection, query)[0][0]
        for store in stores
    )
    return [UNDER_WAY] if is_late else []


def doubts(view: View, stores: list[Store], twin_id: str | None, rule: str | None) -> list[str]:
    """Returns why a list may lack alarms. It does not depend on whether any is hidden."""
    wanted = {name: value for name, value in (("twin_id", twin_id), ("rule", rule)) if value}
    where = " AND ".join([*(f"{column} = ?" for column in wanted), "1 = 1"])
    notes = lateness(view, stores)
    if (height := unknown_before(view, rule)) > view.history_from:  # which has a warning of its own
        notes.append(f"{NOT_CHECKED}, since the mirror lacks earlier rules, before block {height}.")
    for store in stores:
        query = f"SELECT 1 FROM episode_tracks WHERE {where} AND backlog != '' LIMIT 1"
        if store.head.unchecked and all_rows(store.connection, query, *wanted.values()):
            notes.append(UNDER_WAY)
        if store.is_private or twin_id or not view.visibility.sees_all:
            only = "1 = 1" if store.is_private or twin_id else access.IS_GUARDED
            query = f"""SELECT twin_id, rule, rule_version FROM episode_tracks WHERE {where}
                AND {only}
                LIMIT {_TRACKS_EXAMINED + 1}"""
            notes += _blind_spots(view, store, all_rows(store.connection, query, *wanted.values()))
    return [*dict.fromkeys(notes)]


def _blind_spots(view: View, store: Store, tracks: list[tuple[str, str, int]]) -> Iterator[str]:
    if len(tracks) > _TRACKS_EXAMINED:
        yield _ONLY_FOR_READERS if store.is_private else _ONLY_WITH_INPUTS
        return
    query = f"""SELECT DISTINCT reason FROM episodes
        WHERE twin_id = ? AND rule = ? AND NOT as_recorded AND state = '{State.UNKNOWN}'"""
    reasons: dict[str, dict[str, None]] = {}
    for twin_id, rule, version in tracks:
        if not (view.visibility.sees_all or view.visibility.knows(TwinId(twin_id))):
            continue
        inputs = access.inputs_for(view, twin_id, rule, version)
        if not inputs.condition.names:
            continue
        sources = inputs.sources if store.is_private else ()
        own = {
            why for source in sources for _, _, why in access.unreadable(view, source, store.head)
        }
        if not access.reads_inputs(view, twin_id, inputs):
            own = (
                {"you may not read the rule's inputs"}
                if store.is_private or access.is_guarded(inputs)
                else set()
            )
        elif not own:
            own = {value for (value,) in all_rows(store.connection, query, twin_id, rule)}
        for reason in own - {PRUNED}:  # which has a warning of its own
            reasons.setdefault(reason, {})[twin_id] = None
    for reason, twin_ids in sorted(reasons.items()):
        yield f"{NOT_CHECKED}, since {reason}: {first_few([*twin_ids], _NAMED_MAX)}."

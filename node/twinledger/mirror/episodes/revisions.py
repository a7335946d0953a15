"""Updates stored episodes after an erasure, a correction, a change of term or a recovery."""

from collections.abc import Sequence
from typing import Any, Final

from sqlalchemy import Connection, delete, insert, select, true, update

from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.episodes import shifts
from twinledger.mirror.episodes.alarm_rows import Alarm, Kind
from twinledger.mirror.episodes.losses import holes, possibly_used
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.sources import block_time_us, inputs_of
from twinledger.mirror.episodes.stores import Head
from twinledger.mirror.episodes.terms import added_height
from twinledger.mirror.episodes.tracks import Track, condition_of
from twinledger.mirror.reading.view import View

STRETCHES: Final = (episode_schema.pieces, episode_schema.episodes)


def erase(
    track: Track, from_us: int, to_us: int, store: Connection, *, is_overhang: bool = False
) -> list[Alarm]:
    """Deletes all of a track and its version that rests on the private samples of a period.

    Returns:
        The deleted alarms that other samples may still bear out, in whole or in part.
    """
    pieces, episodes = STRETCHES
    key = {"twin_id": track.twin_id, "rule": track.rule}
    rests = (
        episodes.c.basis_us < to_us,
        episodes.c.end_us.is_(None) | (episodes.c.end_us > from_us),
    )
    query = select(episodes.c.as_recorded, episodes.c.start_us, episodes.c.end_us)
    for as_recorded, start_us, end_us in store.execute(query.filter_by(**key).where(*rests)).all():
        for table in (pieces, episodes):
            within = table.c.start_us.between(start_us, (end_us or END_US) - 1)
            store.execute(delete(table).filter_by(**key, as_recorded=as_recorded).where(within))
        track.outdate(start_us, end_us or END_US)
    track.prefixes.clear()
    gone = _erase_alarms(store, key | {"rule_version": track.rule_version}, [(from_us, to_us)])
    return [alarm for alarm in gone if is_overhang or _has_rest(alarm, [(from_us, to_us)])]


def erase_former(view: View, head: Head, store: Connection) -> list[Alarm]:
    """Deletes those alarms of replaced versions that rest on samples which the mirror has lost.

    Args:
        view: The mirror's own.
        head: How far the store has come. An overhang takes its alarms only if it is lost after
            that, since those of the next binding return there.
        store: The private tables.

    Returns:
        The deleted alarms that other samples may still bear out.
    """
    doubtful: list[Alarm] = []
    stored, present = (
        select(table.c.twin_id, table.c.rule, table.c.rule_version)
        for table in (episode_schema.alarms, episode_schema.tracks)
    )
    for twin_id, rule, version in store.execute(stored.except_(present)).all():
        key = {"twin_id": twin_id, "rule": rule, "rule_version": version}
        inputs = inputs_of(view, condition_of(view, rule, version), twin_id)
        if inputs.doubt_us == END_US:  # it has too many sources to list them
            store.execute(delete(episode_schema.alarms).filter_by(**key))
        for source in inputs.sources:
            if lost := [stretch[:2] for stretch in possibly_used(view, source.private)]:
                gone = _erase_alarms(store, key, lost, holes=holes(view, source.private, head))
                doubtful += (alarm for alarm in gone if _has_rest(alarm, lost))
            for overhang in (
                overhang for overhang in source.overhangs if overhang.is_unchecked(head)
            ):
                doubtful += _erase_alarms(store, key, [overhang[:2]], overhang.height or END_US)
    return doubtful


def erase_taken(view: View, track: Track, height: int, store: Connection) -> list[Alarm]:
    """Deletes and returns other versions' alarms of the time that bindings after a height took.

    The height 0 stands for an unknown one. A total around such time was then made without it.
    """
    gone: list[Alarm] = []
    key = {"twin_id": track.twin_id, "rule": track.rule}
    column = episode_schema.alarms.c.rule_version
    query = select(column).filter_by(**key).where(column != track.rule_version).distinct()
    for version in store.scalars(query).all():
        if not added_height(view, track.rule, version):  # a recovery has cut it off
            continue
        inputs = inputs_of(view, condition_of(view, track.rule, version), track.twin_id)
        taken = [
            (shift.from_us, shift.to_us)
            for source in inputs.sources
            for shift in shifts.of_series(source.private, height)
            if shift.is_taken
        ]
        if taken:
            own = key | {"rule_version": version}
            gone += _erase_alarms(store, own, taken, holes=() if height else taken)
    return gone


def _has_rest(alarm: Alarm, lost: list[tuple[int, int]]) -> bool:
    return not any(a <= alarm.basis_us and alarm.reach_us <= b for a, b in lost)


def _erase_alarms(
    store: Connection,
    key: dict[str, Any],
    periods: list[tuple[int, int]],
    height: int = END_US,
    holes: Sequence[tuple[int, int]] = (),
) -> list[Alarm]:
    """Returns what it deletes. It leaves those that were raised after a block."""
    alarms = episode_schema.alarms
    end_us = max(period[1] for period in periods)
    query = (
        select(alarms).filter_by(**key).where(alarms.c.basis_us < end_us, alarms.c.height <= height)
    )
    rows = map(Alarm._make, store.execute(query))
    gone = [row for row in rows if any(row.rests_on(*period, holes) for period in periods)]
    bulk.delete(store, alarms, [(alarm.alarm_id,) for alarm in gone])
    return gone


def copy_layer(track: Track, store: Connection) -> None:
    """Stores a track's stretches once more, as the recorded ones."""
    for table in STRETCHES:
        query = select(*(true() if column.name == "as_recorded" else column for column in table.c))
        query = query.where(table.c.twin_id == track.twin_id, table.c.rule == track.rule)
        store.execute(insert(table).from_select([*table.c], query))


def take_over(track: Track, store: Connection) -> None:
    """Has a past term judge the firings that were taken as mere events while it was not known."""
    alarms, condition = episode_schema.alarms, track.inputs.condition
    key = {"twin_id": track.twin_id, "rule": track.rule, "rule_version": track.rule_version}
    own = update(alarms).filter_by(**key, kind=Kind.EVENT.value)
    own = own.where(alarms.c.name.in_(condition.names))
    own = own.where(alarms.c.height.between(track.since_height, track.until_height - 1))
    own = own.values(kind=(Kind.TOTAL if condition.in_total else Kind.EPISODE).value)
    own = own.values(peak_path=track.peak_path, unit=track.unit)
    store.execute(own.values(from_us=alarms.c.time_us, to_us=alarms.c.time_us + 1))


def forget_cut(view: View, store: Connection) -> None:
    """Keeps only the alarms whose blocks are left, and has them settled again."""
    alarms, firings = episode_schema.alarms, episode_schema.firings
    for height, time_us in store.execute(
        select(alarms.c.height, alarms.c.block_time_us).distinct()
    ).all():
        if block_time_us(view, height) != time_us:
            store.execute(delete(alarms).filter_by(height=height, block_time_us=time_us))
    has_alarm = select(alarms).where(alarms.c.alarm_id == firings.c.alarm_id).exists()
    store.execute(delete(firings).where(~has_alarm))
    store.execute(update(alarms).values(wake_us=0, closed_version=None, corrected_height=0))

"""For `mirror check`: scans the public readings again, and compares the episodes.

Alarms also depend on when the mirror learnt of things, so they cannot be derived again. A repair
therefore keeps them, and has them renewed from new episodes.
"""

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from sqlalchemy import Connection, delete, update

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.mirror.database import episode_schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import Finding
from twinledger.mirror.episodes import readings, revisions, scans
from twinledger.mirror.episodes.pieces import END_US, Piece, episodes_of, joined
from twinledger.mirror.episodes.roster import inputs_of_track
from twinledger.mirror.episodes.scanner import Scanner
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.splices import Layer
from twinledger.mirror.episodes.stores import FILE_NAME, destroy_private, private_file, read_head
from twinledger.mirror.episodes.tracks import Stale, Track, signature
from twinledger.mirror.reading.view import View

_FIGURES: Final = slice(13)
"""The fields of an `Episode` that readers see."""
_MOVED: Final = (*readings.OLD_SAMPLES, Code.DATABASE_READ_ONLY)
"""A series' last value may be in a lake that is down, or that a standby cannot fetch from."""


def check_episodes(database: Database) -> list[Finding]:
    """Returns the tracks whose episodes differ. It leaves out those that wait, or read a clock."""
    with suppress_codes(Code.DATABASE_OLDER), database.reading(None) as connection:
        view = _view(connection)
        head = read_head(connection)
        if view and head.height <= view.height and head.is_on_chain(connection):
            with suppress_codes(Code.PRUNED):  # the running mirror will scan all again
                return [*_findings(view.at(head.height))]
    return []


def check_private_file(folder: Path, *, repairs: bool = False) -> list[Finding]:
    """Returns whether that file is damaged. With `repairs`, the stopped mirror makes it anew."""
    try:
        with private_file(folder) as store:
            if store is None or all_rows(store, "PRAGMA integrity_check(1)") == [("ok",)]:
                return []
    except LedgerError as error:
        if error.code is not Code.DATABASE_DAMAGED:
            raise
    if repairs:
        destroy_private(folder)
    return [Finding(FILE_NAME, "", "is damaged")]


def forget_episodes(store: Connection) -> None:
    """Has the mirror scan all readings again, and decide anew which alarms are open."""
    for table in revisions.STRETCHES:
        store.execute(delete(table))
    everything = json.dumps([Stale(False, "", 0, END_US)])  # readers must not see "all well"
    store.execute(update(episode_schema.tracks).values(sources="", backlog=everything))
    store.execute(update(episode_schema.alarms).values(wake_us=0))


def _view(connection: Connection) -> View | None:
    """Returns the view of anybody who reads all public values; None while there is no state."""
    query = "SELECT identity FROM identities WHERE role IN ('admin', 'auditor') AND NOT revoked"
    for (name,) in all_rows(connection, query):
        with suppress(LedgerError):
            return View.open(connection, name, 0).in_public()
    return None


def _findings(view: View) -> Iterator[Finding]:
    for row in all_rows(view.connection, "SELECT * FROM episode_tracks WHERE backlog = ''"):
        key = " ".join(map(str, row[:2]))
        try:
            with suppress_codes(*_MOVED):
                if not _is_sound(view, Track.of_row(row)):
                    yield Finding(episode_schema.episodes.name, key, "differs from the readings")
        except ValueError, TypeError:
            yield Finding(episode_schema.tracks.name, key, "is not readable")


def _is_sound(view: View, track: Track) -> bool:
    inputs = track.inputs = inputs_of_track(view, track)
    if track.until_height:
        inputs.end_us = min(inputs.end_us, block_time_us(view, track.until_height))
    known = json.loads(track.sources)
    if inputs.condition.has_clock or "last" in known or known | signature(inputs) != known:
        return True
    return all(
        _has_its_episodes(view, Layer(view.connection, track, layer)) for layer in track.layers
    )


def _has_its_episodes(view: View, layer: Layer) -> bool:
    """Compares them period by period, from the first that no moved sample has a part in."""
    inputs = layer.track.inputs
    from_us = view.moved_before_us or 0
    last = list[Piece]()
    for episode in layer.episodes(from_us, from_us + 1) if from_us else ():
        from_us = episode.to_us
    compared_us = from_us
    while from_us < END_US:
        request = readings.Request(inputs, from_us, END_US, layer.as_recorded)
        ((own, to_us),) = readings.load(view, [request], scans.READINGS_MAX)
        new, from_us = Scanner(inputs.condition).scan(own, from_us, to_us, 0, END_US)
        whole = joined(last + new)
        last = [whole.pop()] if whole and whole[-1].end_us == from_us < END_US else []
        until_us = last[0].start_us if last else from_us
        stored = layer.episodes(compared_us, until_us) if compared_us < until_us else []
        expected = episodes_of(inputs.condition, whole)
        if [episode[_FIGURES] for episode in stored] != [episode[_FIGURES] for episode in expected]:
            return False
        compared_us = until_us
    return True

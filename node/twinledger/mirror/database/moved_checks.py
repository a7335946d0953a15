"""The part of a database's check that is about `stretches`. It needs no lake."""

from itertools import chain
from typing import Final

from sqlalchemy import Connection, select

from twinledger.core.ledger.limits import DAY_US
from twinledger.mirror.database import bulk, schema
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.database.findings import Findings
from twinledger.mirror.database.moved_samples import batches_of_day, name_of, recorded_rows
from twinledger.mirror.database.stretches import SampleRow, Stretch, divide
from twinledger.mirror.database.versions.lookups import query_rows

_MOVED: Final = schema.moved_stretches.c
_END: Final = """SELECT series_id, time_us, version, position, type, number, text, json, height
    FROM sample_rows WHERE series_id = ? AND time_us = ? AND version = ?"""
_CORRECTED: Final = """SELECT 1 FROM corrections
    WHERE twin_id = ? AND series = ? AND time_us BETWEEN ? AND ? LIMIT 1"""


def note_moved_samples(connection: Connection, findings: Findings) -> None:
    """Notes the samples that would come back as stored ones, and the stretches that are false."""
    for day in connection.execute(select(schema.moved_days)).all():
        samples, last_height = 0, 0
        with findings.unless_unreadable(schema.moved_days, day[:1]):
            for batch in batches_of_day(connection, day.from_us):
                for each, rows in zip(batch, recorded_rows(connection, batch), strict=True):
                    _note_stretch(connection, findings, each, sorted(rows))
                    samples, last_height = samples + len(rows), max(last_height, each.last_height)
            if samples != day.samples or last_height > day.last_height:
                findings.add(schema.moved_days.name, day[:1], "differs from its stretches")
    has_day = (_MOVED.first_us // DAY_US * DAY_US).in_(select(schema.moved_days.c.from_us))
    strays = select(_MOVED.series_id, _MOVED.first_us).where(~has_day)
    for key in chain.from_iterable(streamed(connection, strays)):
        findings.add(schema.moved_stretches.name, key, "is of no day")


def _note_stretch(
    connection: Connection, findings: Findings, stretch: Stretch, rows: list[SampleRow]
) -> None:
    name, times = name_of(connection, stretch.series_id), (stretch.first_us, stretch.last_us)
    findings.note_rows(schema.samples, ((*name, *row[1:]) for row in rows), stored=True)
    firsts, lasts = (
        sorted(map(SampleRow._make, query_rows(connection, _END, (stretch.series_id, *end))))
        for end in zip(times, (stretch.first_version, stretch.last_version), strict=True)
    )
    formed = map(Stretch.of, divide([*firsts, *rows, *lasts], (), stretch.last_height))
    if [*formed] != [stretch] or bulk.first_row(connection, _CORRECTED, (*name, *times)):
        findings.add(schema.moved_stretches.name, stretch[:2], "differs from the stored blocks")

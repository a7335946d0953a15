"""Destroys the copies of rejected messages that have a reading which is erased or has expired.

A letter without the copy takes the key of each, and Kafka's compaction then removes the first.
A retry takes the other readings of such a message from the original.

A letter that a retry has passed gets a tombstone: its readings may have gone to other series than
its note names, and their erasure would miss it.
"""

import time
from contextlib import aclosing
from typing import TypeAlias

from twinledger.client import Ledger
from twinledger.client.internal.writing import KnownTerms, by_twin, has_private_series, writer_of
from twinledger.connectors.private_rows import gone_periods
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.plugins.kafka.clients import Cluster, messages_in
from twinledger.plugins.kafka.letters import REASONS_MAX, Letters, Note
from twinledger.plugins.kafka.messages import Message, source_of, target_of
from twinledger.plugins.kafka.positions import Positions

_Gone: TypeAlias = dict[tuple[str, str, int], list[range]]
"""Periods by the twin, name and `keep_days` of a span."""


class Eraser:
    """Follows the topic, and reads it again only when more of its series is gone."""

    def __init__(self, cluster: Cluster, ledger: Ledger) -> None:
        self._cluster = cluster
        self._letters = Letters(cluster)
        self._session = writer_of(ledger).session
        self._terms = KnownTerms(self._session, None)
        self._latest: dict[tuple[str, str, int], int] = {}
        """The offset of each series' latest copy."""
        self._needs_all_spans = False
        self._gone: _Gone = {}
        self._end = self._retried = 0
        self._replaced_ms: tuple[int, int] | None = None
        """The times of the first and the last replacement that may be in the open segment."""

    async def sweep(self, positions: Positions) -> int:
        """Returns the number of copies that it has replaced."""
        if not await has_private_series(self._session):
            return 0
        log = await self._letters.log()
        new = range(self._end, log.stop) if log.start <= self._end <= log.stop else log
        self._latest = {series: at for series, at in self._latest.items() if at in log}
        async with aclosing(self._letters.read(new)) as letters:
            async for record, (note, _) in letters:
                if note.has_copy:
                    self._latest |= {
                        (span.twin, span.name, span.keep_days): record.offset for span in note.spans
                    }
                if note.erased:
                    self._note_replacement(record.time_ms)
        await self._drop_retried(positions, log)
        await self._close_segment()
        gone = await self._read_gone()
        is_known = all(self._gone.get(series) == spans for series, spans in gone.items())
        strict = positions.has_met_private and not self._cluster.settings.rejected.copy_all
        offsets = new if is_known and strict == self._needs_all_spans else log
        count = await self._replace(offsets, gone, needs_all_spans=strict) if gone or strict else 0
        self._gone = gone
        self._end = log.stop
        self._needs_all_spans = strict
        return count

    async def _read_gone(self) -> _Gone:
        """A series that is not private yet expires as its mapping says."""
        if series := {(twin_id, name) for twin_id, name, _keep_days in self._latest}:
            await self._terms.refresh(by_twin(series))
        periods = gone_periods(self._terms, series)
        gone = {}
        for twin_id, name, keep_days in self._latest:
            if own := periods.get((twin_id, name)):
                gone[twin_id, name, keep_days] = own
            elif keep_days and not self._terms.twins[twin_id].series[name].bindings:
                kept_us = first_kept_day(keep_days, self._terms.time_us) * DAY_US
                gone[twin_id, name, keep_days] = [range(kept_us)]
        return gone

    def _note_replacement(self, time_ms: int) -> None:
        times_ms = time_ms, *(self._replaced_ms or ())
        self._replaced_ms = min(times_ms), max(times_ms)

    async def _drop_retried(self, positions: Positions, log: range) -> None:
        own = self._letters.partition
        start = max(self._retried, log.start)
        if not ((position := positions.of.get(own)) and start < position.offset <= log.stop):
            return
        topic = (await self._cluster.topics([own.topic])).get(own.topic)
        if not topic or topic.id != position.topic_id:
            return
        async with aclosing(self._letters.read(range(start, position.offset))) as letters:
            keys = {
                record.key
                async for record, (note, _) in letters
                if note.has_copy and note.owner == positions.name
            }
        later = range(start, log.stop if keys else start)
        async with aclosing(messages_in(self._cluster, own, later)) as records:
            async for record in records:
                if record.value is None and record.key in keys:
                    keys.remove(record.key)
                    self._note_replacement(record.time_ms)
        if keys:
            await self._cluster.write(Message(*own, 0, 0, key, None, []) for key in keys)
            self._note_replacement(time.time_ns() // 10**6)
        self._retried = position.offset

    async def _close_segment(self) -> None:
        """Kafka compacts no open segment, and closes an old one only for a further record."""
        if self._replaced_ms:
            first_ms, last_ms = self._replaced_ms
            due_ms = time.time_ns() // 10**6 - await self._letters.compaction_ms()
            if first_ms < due_ms:
                await self._cluster.write([Message(*self._letters.partition, 0, 0, b"-", b"", [])])
                self._replaced_ms = None if last_ms < due_ms else (last_ms, last_ms)

    async def _replace(self, offsets: range, gone: _Gone, *, needs_all_spans: bool) -> int:
        replacements: dict[bytes | None, Message] = {}
        async with aclosing(self._letters.read(offsets)) as letters:
            async for record, (note, message) in letters:
                if note.erased:
                    replacements.pop(record.key, None)
                elif note.has_copy and (
                    _erased(note, gone) or (needs_all_spans and not note.has_all_spans)
                ):
                    _strip(note, record.offset, gone)
                    replacements[record.key] = self._letters.record_of(record.key, note, message)
        if replacements:
            await self._cluster.write(replacements.values())
        return len(replacements)


def _erased(note: Note, gone: _Gone) -> tuple[str, ...]:
    """Returns the targets of which a message may have a reading that is gone."""
    return tuple(
        target_of((span.twin, span.name))
        for span in note.spans
        for period in gone.get((span.twin, span.name, span.keep_days), ())
        if span.first_us < period.stop and period.start <= span.last_us
    )


def _strip(note: Note, offset: int, gone: _Gone) -> None:
    """Leaves in a note only what a retry of its other readings needs."""
    wholly = {
        (span.twin, span.name)
        for span in note.spans
        if any(
            span.first_us in erased_span and span.last_us in erased_span
            for erased_span in gone.get((span.twin, span.name, span.keep_days), ())
        )
    }
    may_have_more = len(note.reasons) == REASONS_MAX and len(wholly) < len(note.spans)
    erased = _erased(note, gone)
    note.settled |= {source_of(label) for label in note.settled if label.startswith(erased)}
    note.erased = True
    note.has_copy = False
    note.spans = []
    note.reasons = [reason for reason in note.reasons if reason[:2] not in wholly]
    if note.reasons or may_have_more:
        note.stands_for = offset
    else:
        note.settled = set()
        note.time_ms = 0

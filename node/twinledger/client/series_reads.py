"""Reads a series, whether it is public, private, or was public before it became private.

The public part comes first. No series becomes public again, so one that is public afterwards has
no other part.
"""

from collections.abc import AsyncGenerator, Sequence
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import Cursor
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.client.samples import Samples
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.deferred import deferred
from twinledger.core.twins.series.corrections import Correction
from twinledger.core.twins.series.range_totals import Totals
from twinledger.system.arguments.forms import Time
from twinledger.system.warning import warn
from twinledger.v1.twin_service_pb2 import GetTotalsRequest

if TYPE_CHECKING:
    from twinledger.client.private_series.reading import (
        answers,
        holder_calls,
        latest,
        pages,
        watching,
    )
    from twinledger.client.reading import streams
    from twinledger.client.reading.series import filled_hours, known, recorded_samples
else:
    pages = deferred("twinledger.client.private_series.reading.pages")
    holder_calls = deferred("twinledger.client.private_series.reading.holder_calls")
    answers = deferred("twinledger.client.private_series.reading.answers")
    latest = deferred("twinledger.client.private_series.reading.latest")
    watching = deferred("twinledger.client.private_series.reading.watching")
    streams = deferred("twinledger.client.reading.streams")
    filled_hours = deferred("twinledger.client.reading.series.filled_hours")
    known = deferred("twinledger.client.reading.series.known")
    recorded_samples = deferred("twinledger.client.reading.series.recorded_samples")


@dataclass(frozen=True, slots=True)
class SeriesReader:
    """The reads of one series, which `Twins` describes.

    Attributes:
        must_exist: Whether an unknown series is an error, and not empty.
        must_be_whole: Whether totals that lack samples, and lists that lack a segment, are errors.
    """

    session: Session
    reads: Reads
    twin_id: str
    series: str
    must_exist: bool = False
    must_be_whole: bool = False

    async def samples(
        self, start: Time | None, end: Time | None, as_of: Twin | None = None
    ) -> Samples:
        """Returns the samples of a range: the newest, or those at the height of a twin."""
        samples = await recorded_samples.read_samples(
            self.session,
            self.reads,
            self.twin_id,
            self.series,
            start,
            end,
            as_of.version if as_of else INT_MAX,
        )
        height = as_of.height if as_of else None
        if private := await self._private(is_empty=not samples, height=height):
            times_us = range(*recorded_samples.bounds(self.session, start, end))
            await private.add_samples(samples, times_us)
        return samples

    async def corrections(self, start: Time | None, end: Time | None) -> list[Correction]:
        """Returns the corrections of a range's samples."""
        times_us = range(*recorded_samples.bounds(self.session, start, end))
        public = await recorded_samples.corrections_between(
            self.reads, self.twin_id, self.series, times_us
        )
        private = await self._private(is_empty=not public)
        return await private.corrections(public, times_us) if private else public

    async def totals(self, from_us: int, to_us: int, timeout_seconds: float | None) -> Totals:
        """Returns the totals of whole hours."""
        request = twin_requests.totals(self.twin_id, self.series, from_us, to_us)
        public = (await self.reads.totals(request, timeout_seconds))[0]
        private = await self._private(is_empty=not public.count, timeout_seconds=timeout_seconds)
        return await private.totals(public) if private else public

    async def hours(self, from_us: int, to_us: int) -> AsyncGenerator[Totals]:
        """Yields the totals of each hour."""
        completed = None
        async for hours in filled_hours.every_hour(
            self.reads, self.twin_id, self.series, from_us, to_us
        ):
            if hours[0].from_us == from_us:
                private = await self._private(is_empty=not any(totals.count for totals in hours))
                completed = await private.by_hour(from_us, to_us) if private else None
            for hour in map(completed, hours) if completed else hours:
                yield hour

    async def steps(self, steps: Sequence[GetTotalsRequest]) -> AsyncGenerator[Totals]:
        """Yields the totals of adjacent ranges."""
        completed = None
        async for row in filled_hours.every_step(self.reads, steps):
            if row.from_us == steps[0].from_us:
                private = await self._private(is_empty=not row.count)
                completed = await private.by_hour(row.from_us, steps[-1].to_us) if private else None
            yield completed(row) if completed else row

    async def _private(
        self, *, is_empty: bool, height: int | None = None, timeout_seconds: float | None = None
    ) -> "answers.PrivatePart | None":
        """Returns the private part. `is_empty` says whether the read found nothing in public."""
        record = await self.reads.private_series(self.twin_id, self.series, timeout_seconds)
        if record and (height is None or record.bindings[0].begun <= height):
            calls = holder_calls.HolderCalls(self.session, self.reads, timeout_seconds)
            own = pages.SeriesPages(calls, self.twin_id, record, height)
            return answers.PrivatePart(own, must_be_whole=self.must_be_whole)
        if is_empty and self.must_exist:
            await known.require_series(self.session, self.reads, self.twin_id, self.series)
        return None


async def with_private_latest(
    session: Session, reads: Reads, twins: AsyncGenerator[Twin]
) -> AsyncGenerator[Twin]:
    """Yields the same twins with the latest samples of their private series."""
    async with aclosing(twins):
        async for twin in twins:
            if twin.private_series:
                yield await latest.with_latest(session, reads, twin, None, is_past=False)
            else:
                yield twin


async def watch_with_segments(
    session: Session, reads: Reads, twin_ids: Sequence[str], prefix: str, after: Cursor | None
) -> AsyncGenerator[TwinUpdate]:
    """Yields a watch's updates with those of segments.

    Only a transaction's last update has the cursor after it. A segment may have none for this
    watch, so each other update waits for the next. A late segment's updates come between two
    transactions, and repeat the cursor that the watch has reached.
    """
    segments: watching.SegmentWatch | None = None
    updates = reads.watch(twin_ids, prefix, after, segments=True)
    held = None
    reached: Cursor | None = None
    async with aclosing(updates), AsyncExitStack() as stack:
        while update := await (
            segments.late.next_of(updates, reached)
            if segments and reached
            else anext(updates, None)
        ):
            if segments and update.twin_id and update.is_private:  # a late one
                yield update
                continue
            if update.twin_id:
                if held:
                    yield held
                held = update
            elif update.withheld:
                text = f"A segment of block {update.origin.height} is not proven, and is left out."
                warn([Finding("SERIES_HAS_GAPS", text)], may_raise=False)
            else:
                if segments is None:
                    segments = watching.SegmentWatch(session, reads, twin_ids, prefix)
                    stack.push_async_callback(segments.late.aclose)
                own = replace(update, cursor=Cursor(update.origin.height, update.origin.index))
                async for twin_update in segments.updates(streams.before_its_transaction(own)):
                    if held:
                        yield held
                    held = twin_update
            cursor, origin = update.cursor, update.origin
            is_last = (cursor.height, cursor.index) == (origin.height, origin.index)
            reached = cursor if is_last else None
            if held and is_last:
                yield held if held is update else replace(held, cursor=cursor)
                held = None

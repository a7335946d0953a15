"""Finds out who recorded samples, from the own member's node or else from proofs."""

from collections.abc import AsyncIterator
from contextlib import aclosing, suppress
from typing import Any, Final, NamedTuple

import grpc

from twinledger.bulk.importing.format_planner import Client
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.origins import SegmentOrigins
from twinledger.client.private_series.reading.pages import SeriesPages
from twinledger.client.reading import twin_requests
from twinledger.client.reading.holders import Holders
from twinledger.client.reading.identities import identity_record
from twinledger.client.reading.series.filled_hours import filled_hours, hour_of
from twinledger.client.reading.series.recorded_samples import merged_versions
from twinledger.client.records.twins import Twin, TwinUpdate
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.twins.records import Origin
from twinledger.v1.twin_service_pb2 import GetTwinRequest

_UNLISTED: Final = (Code.ACCESS_DENIED, Code.CONTENT_UNAVAILABLE, Code.SERIES_ERASED)
_ALL_VERSIONS: Final = range(1, INT_MAX)


class RecordedSample(NamedTuple):
    """A sample as it was recorded, and its transaction."""

    time_us: int
    value: Any
    origin: Origin


class Origins:
    """The reads of one comparison. They leave out each sample whose origin is unknown."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._calls = HolderCalls(client.session, client.reads)
        self._segments = SegmentOrigins(self._calls)
        self._identities: dict[str, IdentityRecord] = {}
        self.own: str = client.writer.sender.signer().identity

    async def identity(self, name: str) -> IdentityRecord:
        """Returns the record of an author."""
        if name not in self._identities:
            self._identities[name] = await identity_record(self._client.reads, name)
        return self._identities[name]

    async def public(self, twin: Twin, series: str, span: range) -> AsyncIterator[RecordedSample]:
        """Yields at least the public samples of a span of time."""
        if all(stored.name != series for stored in twin.series):
            return
        filled = filled_hours(self._client.reads, twin.id, series, _whole_hours(span))
        for versions in merged_versions([totals async for totals in filled]):
            async for update in self.history(twin.id, versions):
                if update.kind and update.origin.authors:
                    for sample in update.samples.get(series, ()):
                        yield RecordedSample(*sample, update.origin)

    async def private(self, twin: Twin, series: str, span: range) -> AsyncIterator[RecordedSample]:
        """Yields the private samples of a span's hours, except for those of a correction."""
        hours = _whole_hours(span)
        for record in (
            private_series
            for private_series in twin.private_series
            if private_series.name == series
        ):
            pages = SeriesPages(self._calls, twin.id, record)
            async for page in pages.read(hours.start, hours.stop, "samples"):
                changes = (
                    change for correction in page.corrections for change in correction.changes
                )
                corrected = [
                    (change.time_us, change.new) for change in changes if not change.withdrawn
                ]
                samples = (sample for sample in page.samples if sample[:2] not in corrected)
                with suppress_codes(*_UNLISTED):  # only the sealed ones need a list
                    for proven_sample in sorted(samples, key=lambda sample: sample.origin is None):
                        yield RecordedSample(
                            *proven_sample[:2], await self._segments.of(record, proven_sample)
                        )

    async def history(
        self, twin_id: str, versions: range = _ALL_VERSIONS
    ) -> AsyncIterator[TwinUpdate]:
        """Yields a twin's updates in the range `versions`.

        A proof omits each whose transaction touches a hidden twin, such as another member's log.
        """
        session, reads = self._client.session, self._client.reads
        request = twin_requests.history(twin_id, versions.start - 1)
        waiting = GetTwinRequest(twin_id=twin_id, min_height=session.seen.height)
        seconds = session.seconds(None)
        for node in Holders(session).nodes(()):
            with suppress(grpc.RpcError):  # the proven read reports any lasting cause
                await node.twins.GetTwin(waiting, timeout=seconds)
                while left := versions[-1] - request.after_version:
                    request.page_size = min(PAGE_SIZE, left)
                    page = await node.twins.GetHistory(request, timeout=seconds)
                    for twin_update in page.updates:
                        yield TwinUpdate.from_message(twin_update)
                    if not page.updates or page.updates[-1].version >= page.current_version:
                        break
                    request.after_version = page.updates[-1].version
                return
        async with aclosing(reads.history(request)) as updates:
            async for update in updates:
                if update.version not in versions:
                    return
                yield update


def _whole_hours(span: range) -> range:
    return range(hour_of(span.start), hour_of(span[-1]) + HOUR_US)

"""Writes one EPCIS document: the events of the members' logs, and the other hand-overs."""

import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import aclosing
from typing import Any, Final, TextIO

from twinledger.client.connection.warning import redirected
from twinledger.client.exporting.documents import DocumentExport
from twinledger.client.exporting.private_samples import end_of
from twinledger.client.reading import twin_requests
from twinledger.client.reading.custody import ENTRIES_MAX, custodians, read_custody
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.client.wire import PAGE_SIZE
from twinledger.exchange.archive.manifest import Omission, Reason
from twinledger.exchange.epcis.event_log import LOG_PREFIX, PRIVATE_KEY, events_in, is_log_series
from twinledger.exchange.epcis.events import BadEventError, Event, read_event
from twinledger.exchange.epcis.identifiers import MEMBER_URN, uri_of
from twinledger.exchange.epcis.reading import CONTEXT
from twinledger.exchange.epcis.sensors import sensed
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.ledger.limits import HOUR_US
from twinledger.twins.custody import CustodyEntry, CustodyKind

_WINDOW_SAMPLES: Final = 5_000
_NAMESPACE: Final = {"twinledger": "urn:twinledger:"}


class EpcisOmission(Reason):
    """The things that a document of EPCIS lacks."""

    EVENTLESS_TWINS = "twins that no event names", "an archive has them"
    TWINS_AS_EVENTS = "twins of which it has only the events", "an archive has all their values"
    OTHER_CUSTODY = "sales, take-overs and reports of loss", "only hand-overs become events"
    PARTIAL_EVENTS = "incomplete events", "run the import that was interrupted again"
    HIDDEN_EVENTS = "periods of events that are private to others or gone", "export as a reader"


async def write_epcis(export: DocumentExport) -> None:
    """Writes the file."""
    with export.output.path.open("w", encoding="utf-8", newline="\n") as stream:
        await _Document(export, stream).write()


class _Document:
    """One export. An event that several members have logged is written once."""

    def __init__(self, export: DocumentExport, stream: TextIO) -> None:
        self._export, self._output, self._stream = export, export.output, stream
        self._source = export.output.source
        self._written: set[tuple[str, bool]] = set()
        self._named: set[str] = set()
        self._shipped: set[tuple[str, int]] = set()

    async def write(self) -> None:
        output, created = self._output, Timestamp(self._source.block_time_us).isoformat()
        head = {"@context": [CONTEXT, _NAMESPACE], "type": "EPCISDocument", "schemaVersion": "2.0"}
        self._stream.write(json.dumps(head | {"creationDate": created})[:-1])
        self._stream.write(', "epcisBody": {"eventList": [')
        async for page in self._pages(LOG_PREFIX):
            for twin_id in page:
                with suppress_codes(Code.TWIN_NOT_YET_CREATED):
                    await self._add_log(twin_id)
        async for page in self._pages(self._source.prefix):
            things = [each for each in page if not each.startswith(LOG_PREFIX)]
            await self._add_hand_overs(things)
            named = len(self._named.intersection(things))
            output.counts["twins"] += named
            output.left_out[EpcisOmission.EVENTLESS_TWINS] += len(things) - named
        output.left_out[EpcisOmission.TWINS_AS_EVENTS] = output.counts["twins"]
        output.counts["events"] = len(self._written)
        is_private = f', "{PRIVATE_KEY}": true' * output.has_private_samples
        self._stream.write(f"\n]}}{is_private}}}\n")

    async def _pages(self, prefix: str) -> AsyncIterator[list[str]]:
        request, page = twin_requests.listing(prefix, "", "", only_active=False, after=""), []
        async with aclosing(self._export.reads.summaries(request)) as summaries:
            async for summary in summaries:
                page.append(summary.id)
                if len(page) == PAGE_SIZE:
                    yield page
                    page = []
        yield page

    def _add(self, event: Event) -> bool:
        """Writes an event, unless it is there already or names no twin with the prefix."""
        named = {event.parent, *event.named, *event.inputs} - {""}
        try:
            named.update(sensed(event).twin_ids)
        except BadEventError:
            self._output.left_out[EpcisOmission.PARTIAL_EVENTS] += 1
            return False
        is_wanted = any(each.startswith(self._source.prefix) for each in named or [""])
        if event.identity in self._written or not is_wanted:
            return False
        self._stream.write(f"{',' if self._written else ''}\n{event.text}")
        self._written.add(event.identity)
        self._named |= named
        if event.step == "shipping":
            self._shipped.update((each, event.time_us) for each in named)
        self._export.progress("Writing events", len(self._written), 0)
        return True

    async def _add_log(self, twin_id: str) -> None:
        export = self._export
        try:
            twin = await export.reads.twin_at(twin_id, self._source.height, None)
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            twin = await export.past.by_block_time(twin_id, self._source.height, None)
        if twin_id != LOG_PREFIX + twin.owner:  # it would speak for another member
            return
        private = {each.name for each in twin.private_series}
        for series in sorted(filter(is_log_series, {each.name for each in twin.series} | private)):
            reader = SeriesReader(export.session, export.reads, twin_id, series)
            async for samples in self._windows(reader, twin, 0, end_of(self._source)):
                ordered = (value for _, value in sorted(samples, key=lambda each: each[0]))
                for event in events_in(ordered):
                    if event is None:
                        self._output.left_out[EpcisOmission.PARTIAL_EVENTS] += 1
                    elif self._add(event) and series in private:
                        self._output.has_private_samples = True

    async def _windows(
        self, reader: SeriesReader, twin: Twin, from_us: int, to_us: int
    ) -> AsyncIterator[Samples]:
        """Yields the samples of whole hours, halving the range until they are few."""
        hours, samples, count = (to_us - from_us) // HOUR_US, None, 0
        try:
            with redirected(lambda _: None):
                count = (await reader.totals(from_us, to_us, None)).count
                if hours == 1 or count <= _WINDOW_SAMPLES:
                    samples = await reader.samples(Timestamp(from_us), Timestamp(to_us), twin)
        except LedgerError as error:
            if error.code in (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED):
                self._output.left_out[EpcisOmission.HIDDEN_EVENTS] += 1
                return
            if error.code is not Code.PRUNED:
                raise
            if hours == 1:
                self._output.left_out[Omission.PRUNED_SAMPLES] += count
                return
        if samples is not None:
            self._output.left_out[EpcisOmission.HIDDEN_EVENTS] += len(samples.gaps)
            yield samples
            return
        middle_us = from_us + hours // 2 * HOUR_US
        for half in ((from_us, middle_us), (middle_us, to_us)):
            async for each in self._windows(reader, twin, *half):
                yield each

    async def _add_hand_overs(self, twin_ids: list[str]) -> None:
        reads = self._export.reads
        for twin_id, record in (await custodians(reads, twin_ids)).items():
            for first in range(0, record.entries if record else 0, ENTRIES_MAX):
                custody = await read_custody(reads, twin_id, ENTRIES_MAX, first + ENTRIES_MAX + 1)
                for entry in custody.entries[first - custody.earlier :]:
                    if entry.origin.height > self._source.height:
                        break
                    if entry.kind is not CustodyKind.HAND_OVER:
                        self._output.left_out[EpcisOmission.OTHER_CUSTODY] += 1
                    elif entry.container:  # a part goes with its container
                        self._named.add(twin_id)
                    elif (twin_id, entry.since_us) not in self._shipped:
                        for body in _hand_over_events(twin_id, entry):
                            self._add(read_event(body))


def _hand_over_events(twin_id: str, entry: CustodyEntry) -> Iterator[Mapping[str, Any]]:
    def side(name: str, member: str) -> list[dict[str, str]]:
        return [{"type": "possessing_party", name: MEMBER_URN + member}]

    for step in ("shipping", "receiving"):
        yield {
            "type": "ObjectEvent",
            "eventTime": Timestamp(entry.since_us).isoformat(),
            "eventTimeZoneOffset": "+00:00",
            "epcList": [uri_of(twin_id)],
            "action": "OBSERVE",
            "bizStep": step,
            "sourceList": side("source", entry.giver),
            "destinationList": side("destination", entry.receiver),
        }

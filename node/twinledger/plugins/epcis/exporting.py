"""Writes one EPCIS document: the events of the members' logs, and the other hand-overs."""

import json
from collections import defaultdict
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import aclosing
from typing import Any, Final, TextIO

from twinledger.bulk.archive.manifest import Omission, Reason
from twinledger.bulk.exporting.documents import DocumentExport
from twinledger.client.reading import twin_requests
from twinledger.client.reading.custody import ENTRIES_MAX, custodians, read_custody
from twinledger.client.records.twins import Twin
from twinledger.client.wire import PAGE_SIZE
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.twins.custody import CustodyEntry, CustodyKind
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.plugins.epcis.documents.event_log import (
    LOG_PREFIX,
    PRIVATE_KEY,
    SOURCE_KEY,
    mark_of,
)
from twinledger.plugins.epcis.documents.events import RELAYED_KEY, Event, read_event
from twinledger.plugins.epcis.documents.identifiers import MEMBER_URN, uri_of
from twinledger.plugins.epcis.documents.reading import CONTEXT
from twinledger.plugins.epcis.documents.sensors import sensed, twins_of
from twinledger.plugins.epcis.log_reader import (
    LogReader,
    erased_series,
    is_genuine,
    members_with_hidden_logs,
    series_of,
)

_NAMESPACE: Final = {"twinledger": "urn:twinledger:"}


class EpcisOmission(Reason):
    """The things that a document of EPCIS lacks."""

    EVENTLESS_TWINS = "twins that no event names", "an archive has them"
    TWINS_AS_EVENTS = "twins of which it has only the events", "an archive has all their values"
    OTHER_CUSTODY = "sales, take-overs and reports of loss", "only hand-overs become events"
    PARTIAL_EVENTS = "incomplete events", "run the import that was interrupted again"
    HIDDEN_EVENTS = "periods of events that are private to others or gone", "export as a reader"
    HIDDEN_LOGS = (
        "members whose events, if they have any, are hidden from you",
        "export as an admin",
    )
    ERASED_READINGS = "events with a reading that was erased", "their log still has them"
    FALSE_LOGS = "logs that another member owns or has written", "they are nobody's word"
    DISPUTED_DECLARATIONS = (
        "other members' error declarations of events that a further member upholds",
        "that member imports the declaration if it agrees",
    )


async def write_epcis(export: DocumentExport) -> None:
    """Writes the file."""
    with export.output.path.open("w", encoding="utf-8", newline="\n") as stream:
        await _Document(export, stream).write()


class _Document:
    """One export. An event that several members have logged is written once."""

    def __init__(self, export: DocumentExport, stream: TextIO) -> None:
        self._export = export
        self._output = export.output
        self._stream = stream
        self._source = export.output.source
        self._written: set[tuple[str, bool]] = set()
        self._named: set[str] = set()
        self._shipped: set[tuple[str, str, int]] = set()
        self._reader = LogReader(export.session, export.reads)
        self._private: dict[str, tuple[PrivateSeries, ...]] = {}
        self._marks = defaultdict[str, set[str]](set)
        self._stating = defaultdict[tuple[int, str], set[str]](set)
        self._declarations: list[tuple[str, Event, bool]] = []
        self._logs: list[Twin] = []

    async def write(self) -> None:
        output = self._output
        created = Timestamp(self._source.block_time_us).isoformat()
        head = {"@context": [CONTEXT, _NAMESPACE], "type": "EPCISDocument", "schemaVersion": "2.0"}
        self._stream.write(json.dumps(head | {"creationDate": created})[:-1])
        self._stream.write(', "epcisBody": {"eventList": [')
        async for page in self._pages(LOG_PREFIX):
            for twin_id in page:
                with suppress_codes(Code.TWIN_NOT_YET_CREATED):
                    await self._add_log(twin_id)
        self._add_declarations()
        async for page in self._pages(self._source.prefix):
            things = [twin_id for twin_id in page if not twin_id.startswith(LOG_PREFIX)]
            await self._add_hand_overs(things)
            named = len(self._named.intersection(things))
            output.counts["twins"] += named
            output.left_out[EpcisOmission.EVENTLESS_TWINS] += len(things) - named
        output.left_out[EpcisOmission.TWINS_AS_EVENTS] = output.counts["twins"]
        output.counts["events"] = len(self._written)
        await self._count_unread()
        logs = {member: sorted(marks) for member, marks in sorted(self._marks.items())}
        tail: dict[str, Any] = {PRIVATE_KEY: True} if output.has_private_samples else {}
        tail[SOURCE_KEY] = {"chain": self._export.session.chain_id.hex(), "logs": logs}
        self._stream.write(f"\n]}}, {json.dumps(tail)[1:]}\n")

    async def _count_unread(self) -> None:
        session = self._export.session
        reads = self._export.reads
        left_out = self._output.left_out
        state = await reads.consortium(None, allow_uncertified=False)
        members = (member.name for member in state.consortium.members)
        hidden = await members_with_hidden_logs(session, reads, members, self._logs)
        lacking = self._reader.lacking
        left_out[EpcisOmission.HIDDEN_LOGS] += len(hidden)
        left_out[EpcisOmission.HIDDEN_EVENTS] += lacking["hidden"] + lacking["erased"]
        left_out[EpcisOmission.PARTIAL_EVENTS] += lacking["partial"]
        left_out[Omission.PRUNED_SAMPLES] += lacking["pruned"]

    async def _pages(self, prefix: str) -> AsyncIterator[list[str]]:
        request = twin_requests.listing(prefix, "", "", only_active=False, after="")
        page = []
        async with aclosing(self._export.reads.summaries(request)) as summaries:
            async for summary in summaries:
                page.append(summary.id)
                if len(page) == PAGE_SIZE:
                    yield page
                    page = []
        yield page

    def _add(self, member: str, event: Event, *, is_private: bool = False) -> None:
        """Writes a member's event, unless it is there already or names no twin with the prefix."""
        named = {*twins_of(event, sensed(event))}
        if not any(twin_id.startswith(self._source.prefix) for twin_id in named or [""]):
            return
        if event.is_relayed:
            event = read_event(
                {key: value for key, value in event.body.items() if key != RELAYED_KEY}
            )
        else:
            self._marks[member].add(mark_of(event))
            if event.step == "shipping":
                self._shipped.update((member, twin_id, event.time_us) for twin_id in named)
        if event.identity in self._written:
            return
        self._stream.write(f"{',' if self._written else ''}\n{event.text}")
        self._written.add(event.identity)
        self._named |= named
        self._output.has_private_samples |= is_private
        self._export.progress("Writing events", len(self._written), 0)

    def _add_declarations(self) -> None:
        """Writes the error declarations. No other member's may void a further member's event."""
        for member, event, _ in self._declarations:
            self._stating[event.key].discard(member)
        own = member_of(IdentityName(self._source.exported_by))
        for member, event, is_private in self._declarations:
            if member == own or not self._stating[event.key]:
                self._add(member, event, is_private=is_private)
            else:
                self._output.left_out[EpcisOmission.DISPUTED_DECLARATIONS] += 1

    async def _add_log(self, twin_id: str) -> None:
        export = self._export
        try:
            twin = await export.reads.twin_at(twin_id, self._source.height, None)
        except LedgerError as error:
            if error.code is not Code.PRUNED:
                raise
            twin = await export.past.by_block_time(twin_id, self._source.height, None)
        self._logs.append(twin)
        if not is_genuine(twin):
            self._output.left_out[EpcisOmission.FALSE_LOGS] += 1
            return
        for series in series_of(twin):
            is_private = any(
                private_series.name == series for private_series in twin.private_series
            )
            async for event in self._reader.events(twin, series):
                if is_private and await self._has_erased_reading(event):
                    self._output.left_out[EpcisOmission.ERASED_READINGS] += 1
                elif event.is_declaration:
                    self._declarations.append((twin.owner, event, is_private))
                else:
                    self._add(twin.owner, event, is_private=is_private)
                    if event.identity in self._written and not event.is_relayed:
                        self._stating[event.key].add(twin.owner)

    async def _has_erased_reading(self, event: Event) -> bool:
        twin_ids, readings, _ = sensed(event)
        samples = [reading[:2] for reading in readings]
        for twin_id in twin_ids:
            if twin_id not in self._private:
                self._private[twin_id] = ()
                with suppress_codes(Code.TWIN_NOT_FOUND):
                    twin = await self._export.reads.complete_twin(twin_id)
                    self._private[twin_id] = twin.private_series
            if erased_series(self._private[twin_id], samples):
                return True
        return False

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
                    elif (entry.giver, twin_id, entry.since_us) not in self._shipped:
                        shipping, receiving = map(read_event, _hand_over_events(twin_id, entry))
                        self._add(entry.giver, shipping)
                        self._add(entry.receiver, receiving)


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

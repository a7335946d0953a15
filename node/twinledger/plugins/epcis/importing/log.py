"""Compares the events of the files with the importing member's log."""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import count
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.lookups import existing_twins
from twinledger.bulk.records import ModelDocument, Position, Record, TwinEntry
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.core.consortium.members import Consortium
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.plugins.epcis.documents.event_log import (
    LOG_LABEL,
    LOG_PREFIX,
    PRIVATE_PREFIX,
    PUBLIC_SERIES,
    UNKEYED_SUFFIX,
    UNMEASURED_SUFFIX,
    events_in,
)
from twinledger.plugins.epcis.documents.events import STEPS, Event, digest_of
from twinledger.plugins.epcis.documents.facts import facts_of
from twinledger.plugins.epcis.documents.identifiers import has_key
from twinledger.plugins.epcis.documents.sensors import SensorReadings, twins_of
from twinledger.plugins.epcis.importing.origins import Origins
from twinledger.plugins.epcis.log_reader import is_genuine, logs, series_of
from twinledger.system.warning import redirected, warn

_UNREADABLE: Final = (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED)


class Entry(NamedTuple):
    """An event, where it stands in the files, and its readings."""

    position: Position
    event: Event
    sensed: SensorReadings

    @property
    def twin_ids(self) -> list[str]:
        """The twins that it names or measures."""
        return twins_of(self.event, self.sensed)


class Log:
    """The part of one member's log that has the times of an import.

    Attributes:
        twins: Its twins. It has several if an id was taken, or if it needs a model.
        samples: The times and values of each of their series.
        events: Its events and declarations, by `Event.identity`.
        private: The keys of those in private series. A declaration repeats its whole event.
        authors: The identities that have logged each event, as far as that is known.
        unfounded: By key, the declarations of devices and unknown writers. `events` lacks them.
    """

    def __init__(self, member: str, origins: Origins) -> None:
        self._origins = origins
        self.member: str = member
        self.authors: defaultdict[tuple[str, bool], set[str]] = defaultdict(set)
        self.unfounded: dict[tuple[int, str], Event] = {}
        self.twins: dict[str, Twin] = {}
        self.samples: dict[tuple[str, str], list[tuple[int, Any]]] = {}
        self.events: dict[tuple[str, bool], Event] = {}
        self.private: set[tuple[int, str]] = set()
        self._declared: set[tuple[int, str]] = set()

    async def read(self, client: Client, times_us: Sequence[int]) -> None:
        """Reads the series that this identity may read, around the sorted times; or PRUNED."""
        for twin in await logs(client.reads, self.member):
            if not is_genuine(twin):
                text = f"another member has written into {twin.id}, so its events do not count."
                warn([Finding("FOREIGN_EVENTS", f"{text} Import your files again.", twin=twin.id)])
                continue
            self.twins[twin.id] = twin
            for series in series_of(twin):
                await self._read_series(client, twin, series, times_us)
        for event in [event for event in self.events.values() if event.is_declaration]:
            if await self.is_word(event):
                self._declared.add(event.key)
            else:
                self.unfounded[event.key] = self.events.pop(event.identity)

    async def consult(self, client: Client, times_us: Iterable[int]) -> bool:
        """Reads without warnings, and returns whether the node still has the blocks."""
        with suppress_codes(Code.PRUNED), redirected(lambda _: None):
            await self.read(client, sorted(times_us))
            return True
        return False

    async def _read_series(
        self, client: Client, twin: Twin, series: str, times_us: Sequence[int]
    ) -> None:
        own = self.samples[twin.id, series] = []
        authors = defaultdict[tuple[int, str], set[str]](set)
        for span in _spans(times_us):
            if samples := await read_samples(client, twin.id, series, span):
                own += samples
                for read in (self._origins.public, self._origins.private):
                    async for time_us, value, origin in read(twin, series, span):
                        authors[time_us, str(value)].add(origin.authors[0])
        values = [value for _, value in own]
        events = [*filter(None, events_in(values))]
        self.events |= {event.identity: event for event in events}
        if any(private_series.name == series for private_series in twin.private_series):
            self.private.update(event.key for event in events)
        by_author = defaultdict[str, list[Any]](list)
        for time_us, value in own:
            for author in authors[time_us, str(value)]:
                by_author[author].append(value)
        for author, its in by_author.items():
            for event in events if its == values else filter(None, events_in(its)):
                self.authors[event.identity].add(author)

    def is_own(self, event: Event) -> bool:
        """Returns whether the importing identity has logged an event."""
        return self._origins.own in self.authors[event.identity]

    async def is_word(self, event: Event) -> bool:
        """Returns whether an event is the member's word. A device may write the log too."""
        if self.is_own(event):
            return True
        identities = [
            await self._origins.identity(author) for author in self.authors[event.identity]
        ]
        return any(identity.role in KEEPERS for identity in identities)

    def doubted_writers(self, event: Event) -> set[str] | None:
        """Returns the known writers of an unfounded declaration of a packing or a hand-over."""
        declaration = None if event.key in self._declared else self.unfounded.get(event.key)
        if declaration and (event.step in STEPS or any(facts_of(event, with_properties=False))):
            return self.authors[declaration.identity]
        return None

    def voids(self, event: Event) -> bool:
        """Returns whether it declares an event wrong. An unknown writer can so keep the state."""
        is_unfounded = event.key in self.unfounded
        return event.key in self._declared or (is_unfounded and not self.doubted_writers(event))

    def was_erased(self, time_us: int) -> bool:
        """Returns whether private events of a time were erased."""
        return any(
            binding.erased and binding.from_us <= time_us < binding.reach_us
            for twin in self.twins.values()
            for series in twin.private_series
            for binding in series.bindings
        )

    async def destination(
        self, client: Client, agreed: Consortium, privacy: Privacy, new: Sequence[Entry]
    ) -> tuple[tuple[str, str], list[Record]]:
        """Returns the twin and series for new events, and the records that create that twin.

        Private events must all have readings, or none of them.
        """
        has_model = bool(agreed.rules.require_models) or any(
            twin.model.startswith(CHECKED_PREFIX) for twin in self.twins.values()
        )
        first_id = LOG_PREFIX + self.member
        series = PUBLIC_SERIES
        if privacy.is_asked:  # a series has one list of readers
            terms = f"{sorted(privacy.readers or ())} {privacy.keep_days}"
            name = PRIVATE_PREFIX + digest_of(terms)[:8]
            if not all(has_key(twin_id) for entry in new for twin_id in entry.sensed.twin_ids):
                name += UNKEYED_SUFFIX
            elif not new[0].sensed.twin_ids:
                name += UNMEASURED_SUFFIX
            # A model names its series beforehand, so each list then gets a twin.
            first_id, series = (f"{first_id}:{name}", series) if has_model else (first_id, name)
        for twin in self.twins.values():
            if re.fullmatch(rf"{re.escape(first_id)}(:[0-9]+)?", twin.id) and not twin.retired:
                return (twin.id, series), []
        twin_id = await _free_id(client, first_id)
        model = _model(agreed, self.member) if has_model else None
        entry = TwinEntry(
            new[0].position, twin_id, model.name if model else LOG_LABEL, has_stored_model=True
        )
        return (twin_id, series), [model, entry] if model else [entry]


async def _free_id(client: Client, first_id: str) -> str:
    """Returns an id that no twin has, as far as this identity can see."""
    twin_id = first_id
    numbers = count(2)
    while await existing_twins(client.reads, [twin_id], (), lambda _: None):
        twin_id = f"{first_id}:{next(numbers)}"
    return twin_id


def _model(agreed: Consortium, member: str) -> ModelDocument:
    """Returns the model of a log, in a namespace of its member."""
    granted = (namespace for namespace, holder in agreed.namespaces if holder == member)
    own = f"dtmi:{member}" if re.fullmatch("[A-Za-z][A-Za-z0-9]*", member) else ""
    namespace = own or next(granted, f"dtmi:m{re.sub('[^A-Za-z0-9]', '', member)}")
    model_id = f"{namespace}:{LOG_LABEL};1"
    contents = [{"@type": "Telemetry", "name": PUBLIC_SERIES, "schema": "string"}]
    document = {"@context": "dtmi:dtdl:context;3", "@id": model_id, "@type": "Interface"}
    return ModelDocument(model_id, json.dumps(document | {"contents": contents}).encode())


async def read_samples(
    client: Client, twin_id: str, series: str, span: range | None = None
) -> Samples | None:
    """Returns the samples of a series; None if they are private to others, or erased."""
    reader = SeriesReader(client.session, client.reads, twin_id, series)
    bounds = (Timestamp(span.start), Timestamp(span.stop)) if span else (None, None)
    try:
        with redirected(lambda _: None):  # the samples name their gaps
            return await reader.samples(*bounds)
    except LedgerError as error:
        if error.code not in _UNREADABLE:
            raise
        return None


def _spans(times_us: Sequence[int]) -> Iterator[range]:
    """Yields few ranges that cover sorted times, without long periods that have none."""
    start = 0
    for index, time_us in enumerate(times_us):
        if index + 1 == len(times_us) or times_us[index + 1] - time_us > DAY_US:
            yield range(times_us[start], time_us + 1)
            start = index + 1

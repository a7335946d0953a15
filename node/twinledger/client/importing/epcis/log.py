"""Compares the events of the files with the importing member's log."""

import json
import re
from collections.abc import Iterator, Sequence
from itertools import count
from typing import Any, Final, NamedTuple

from twinledger.client.connection.warning import redirected, warn
from twinledger.client.event_logs import is_genuine, logs, series_of
from twinledger.client.importing.lookups import existing_twins
from twinledger.client.importing.standard import Client
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.consortium.members import Consortium
from twinledger.exchange.epcis.event_log import (
    LOG_LABEL,
    LOG_PREFIX,
    PRIVATE_PREFIX,
    PUBLIC_SERIES,
    UNKEYED_SUFFIX,
    UNMEASURED_SUFFIX,
    events_in,
)
from twinledger.exchange.epcis.events import Event, digest_of
from twinledger.exchange.epcis.identifiers import has_key
from twinledger.exchange.epcis.sensors import Sensed, twins_of
from twinledger.exchange.records import ModelDocument, Position, Record, TwinEntry
from twinledger.inputs.findings import Finding
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US
from twinledger.twins.models.records import CHECKED_PREFIX

_UNREADABLE: Final = (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED)


class Entry(NamedTuple):
    """An event, where it stands in the files, and its readings."""

    position: Position
    event: Event
    sensed: Sensed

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
    """

    def __init__(self, member: str) -> None:
        self.member = member
        self.twins: dict[str, Twin] = {}
        self.samples: dict[tuple[str, str], list[tuple[int, Any]]] = {}
        self.events: dict[tuple[str, bool], Event] = {}
        self.private: set[tuple[int, str]] = set()

    async def read(self, client: Client, times_us: Sequence[int]) -> None:
        """Reads the series that this identity may read, around some sorted times; or PRUNED."""
        for twin in await logs(client.reads, self.member):
            if not is_genuine(twin):
                text = f"another member has written into {twin.id}, so its events do not count."
                warn([Finding("FOREIGN_EVENTS", f"{text} Import your files again.", twin=twin.id)])
                continue
            self.twins[twin.id], private = twin, {each.name for each in twin.private_series}
            for series in series_of(twin):
                own = self.samples[twin.id, series] = []
                for span in _spans(times_us):
                    own += await read_samples(client, twin.id, series, span) or ()
                for event in filter(None, events_in(value for _, value in own)):
                    self.events[event.identity] = event
                    if series in private:
                        self.private.add(event.key)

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
            each.model.startswith(CHECKED_PREFIX) for each in self.twins.values()
        )
        first_id, series = LOG_PREFIX + self.member, PUBLIC_SERIES
        if privacy.is_asked:  # a series has one list of readers
            terms = f"{sorted(privacy.readers or ())} {privacy.keep_days}"
            name = PRIVATE_PREFIX + digest_of(terms)[:8]
            if not all(has_key(it) for each in new for it in each.sensed.twin_ids):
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
        entry = TwinEntry(new[0].position, twin_id, model.name if model else LOG_LABEL)
        return (twin_id, series), [model, entry] if model else [entry]


async def _free_id(client: Client, first_id: str) -> str:
    """Returns an id that no twin has, as far as this identity can see."""
    twin_id, numbers = first_id, count(2)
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

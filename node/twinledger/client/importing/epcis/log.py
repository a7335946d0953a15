"""Compares the events of the files with the importing member's log."""

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from twinledger.client.connection.warning import redirected
from twinledger.client.importing.lookups import existing_twins, whole
from twinledger.client.importing.standard import Client
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.exchange.epcis.event_log import LOG_PREFIX, PUBLIC_SERIES, events_in, is_log_series
from twinledger.exchange.epcis.events import Event
from twinledger.exchange.epcis.sensors import Sensed
from twinledger.exchange.records import Position
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import DAY_US

_UNREADABLE: Final = (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED)


class Entry(NamedTuple):
    """An event, where it stands in the files, and its readings."""

    position: Position
    event: Event
    sensed: Sensed


class Log:
    """The part of one member's log that has the times of an import.

    Attributes:
        exists: Whether the ledger has its twin.
        samples: The times and values of each of its series.
        events: Its events and declarations, by `Event.identity`.
        private: The keys of those in private series. A declaration repeats its whole event.
    """

    def __init__(self, member: str) -> None:
        self.member, self.twin_id = member, LOG_PREFIX + member
        self.exists: bool = False
        self.samples: dict[str, list[tuple[int, Any]]] = {}
        self.events: dict[tuple[str, bool], Event] = {}
        self.private: set[tuple[int, str]] = set()

    async def read(self, client: Client, times_us: Sequence[int]) -> None:
        """Reads the series that this identity may read, around some sorted times.

        Raises:
            LedgerError: TWIN_EXISTS if another member has taken the log's id; PRUNED.
        """
        ids = [self.twin_id]
        twins = await existing_twins(client.reads, ids, ids, lambda _: None)
        if (twin := whole(twins.get(self.twin_id))) is None:
            return
        if twin.owner != self.member:
            detail = f"{self.twin_id} must be the log of {self.member}, but {twin.owner} owns it"
            raise LedgerError(Code.TWIN_EXISTS, detail, next_step="Ask it to transfer that twin.")
        self.exists, private = True, {each.name for each in twin.private_series}
        for series in filter(is_log_series, {each.name for each in twin.series} | private):
            own = self.samples[series] = []
            for span in _spans(times_us):
                own += await read_samples(client, self.twin_id, series, span) or ()
            for event in filter(None, events_in(value for _, value in own)):
                self.events[event.identity] = event
                if series in private or series != PUBLIC_SERIES:
                    self.private.add(event.key)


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

"""Reads the members' logs of EPCIS events, for an import, an export and an erasure."""

from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.identities import identity_record
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import member_of
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding
from twinledger.plugins.epcis.documents.event_log import (
    LOG_PREFIX,
    events_in,
    is_log_of,
    is_log_series,
)
from twinledger.plugins.epcis.documents.events import Event
from twinledger.system.warning import redirected

_WINDOW_SAMPLES: Final = 5_000


async def logs(reads: Reads, member: str = "") -> list[Twin]:
    """Returns the twins that are named as the logs of their owners: a member's, or all."""
    request = twin_requests.listing(LOG_PREFIX + member, member, "", only_active=False, after="")
    async with aclosing(reads.summaries(request)) as summaries:
        twin_ids = {summary.id async for summary in summaries}
    twins = []
    for twin_id in sorted(twin_ids | {LOG_PREFIX + member} if member else twin_ids):
        with suppress_codes(Code.TWIN_NOT_FOUND):  # no list is proven to be complete
            twins.append(await reads.complete_twin(twin_id))
    return [twin for twin in twins if is_log_of(twin.id, twin.owner)]


async def members_with_hidden_logs(
    session: Session, reads: Reads, members: Iterable[str], seen: Iterable[Twin]
) -> list[str]:
    """Returns the other `members` that have none of the `seen` logs, and may hide one."""
    if session.identity is None:
        return []
    others = sorted({*members} - {session.identity.member, *(twin.owner for twin in seen)})
    if others and (await identity_record(reads, session.identity.name)).role in READ_ALL:
        return []
    return others


def is_genuine(log: Twin) -> bool:
    """Returns whether a log is its owner's word.

    No import adds to a log that another member has written, so the last write tells.
    """
    writers = {
        member_of(series.origin.authors[0]) for series in log.series if series.origin.authors
    }
    return is_log_of(log.id, log.owner) and writers <= {log.owner}


def series_of(log: Twin) -> list[str]:
    """Returns the series that hold a log's events."""
    names = {series.name for series in log.series} | {series.name for series in log.private_series}
    return sorted(filter(is_log_series, names))


def live_bindings(series: PrivateSeries, time_us: int) -> list[SeriesBinding]:
    """Returns the periods of a private series that contain a time, and are not erased."""
    return [
        binding
        for binding in series.bindings
        if not binding.erased and binding.from_us <= time_us < binding.to_us
    ]


def erased_series(private: Iterable[PrivateSeries], samples: Sequence[tuple[str, int]]) -> str:
    """Returns the name of a series that was erased at the time of one of `samples`; or ""."""
    for series in private:
        if any(binding.erased for binding in series.bindings) and any(
            name == series.name and not live_bindings(series, time_us) for name, time_us in samples
        ):
            return series.name
    return ""


class LogReader:
    """Reads whole series of logs in bounded memory, and counts what it cannot read."""

    def __init__(self, session: Session, reads: Reads) -> None:
        self._session, self._reads = session, reads
        self.lacking: Counter[str] = Counter()
        """The `hidden` and `erased` periods, `pruned` samples and `partial` events."""

    async def events(self, log: Twin, series: str) -> AsyncGenerator[Event]:
        """Yields the events that a series had at the log's height, in the order of time."""
        reader = SeriesReader(self._session, self._reads, log.id, series)
        end_us = hour_of(self._session.time.now_us) + 2 * HOUR_US
        async for samples in self._windows(reader, log, 0, end_us):
            for event in events_in(
                value for _, value in sorted(samples, key=lambda window: window[0])
            ):
                if event:
                    yield event
                else:
                    self.lacking["partial"] += 1

    async def _windows(
        self, reader: SeriesReader, log: Twin, from_us: int, to_us: int
    ) -> AsyncIterator[Samples]:
        """Yields the samples of whole hours, halving the range until they are few."""
        hours = (to_us - from_us) // HOUR_US
        samples = None
        count = 0
        try:
            with redirected(lambda _: None):
                count = (await reader.totals(from_us, to_us, None)).count
                if hours == 1 or count <= _WINDOW_SAMPLES:
                    samples = await reader.samples(Timestamp(from_us), Timestamp(to_us), log)
        except LedgerError as error:
            if error.code in (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED):
                self.lacking["erased" if error.code is Code.SERIES_ERASED else "hidden"] += 1
                return
            if error.code is not Code.PRUNED:
                raise
            if hours == 1:
                self.lacking["pruned"] += count
                return
        if samples is not None:
            gone = ("erased", "expired")
            self.lacking.update("erased" if gap.kind in gone else "hidden" for gap in samples.gaps)
            yield samples
            return
        middle_us = from_us + hours // 2 * HOUR_US
        for half in ((from_us, middle_us), (middle_us, to_us)):
            async for window in self._windows(reader, log, *half):
                yield window

"""Stops an erasure, or a removal of readers, that would miss samples in logged EPCIS events."""

from collections.abc import Mapping, Sequence
from contextlib import aclosing
from itertools import product, starmap
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.content.changing import Selection
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.rights import member_of_reader
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding
from twinledger.core.twins.private.collections import EVERY_MEMBER, is_holder, named_holders
from twinledger.core.twins.private.legs import unshared
from twinledger.plugins.epcis.documents.event_log import LOG_PREFIX, may_have_readings
from twinledger.plugins.epcis.documents.events import Event
from twinledger.plugins.epcis.documents.facts import SERIES, facts_of
from twinledger.plugins.epcis.documents.identifiers import has_key
from twinledger.plugins.epcis.documents.sensors import sensed
from twinledger.plugins.epcis.log_reader import LogReader, logs, members_with_hidden_logs
from twinledger.system.warning import warn

_KEEP_A_COPY: Final = " To import those again, keep their files or export them as EPCIS beforehand."


async def check_logs(
    session: Session, reads: Reads, selection: Selection, removed: frozenset[str] | None
) -> None:
    """Raises BAD_REQUEST if the own member's log would keep samples, and warns of other logs.

    `removed` has the readers that are to lose the samples; it is None for an erasure.
    """
    twin, periods = selection.twin, selection.series.periods
    if twin.id.startswith(LOG_PREFIX):
        return
    search = _Search(session, reads, twin, periods, removed)
    if not search.staying:
        return
    try:
        await search.run()
    except LedgerError as error:  # no failure to read may stop an erasure
        search.unread.append(error.code)
    search.conclude()


class _Search:
    """Looks for samples of one twin in all private logs, each up to its first such event.

    Attributes:
        staying: The readers that stay, for each period of the twin that loses some.
        unread: The names of the logs that could not be searched.
    """

    def __init__(
        self,
        session: Session,
        reads: Reads,
        twin: Twin,
        periods: Mapping[str, Sequence[SeriesBinding]],
        removed: frozenset[str] | None,
    ) -> None:
        self._session = session
        self._reads = reads
        self._twin = twin
        self._periods = periods
        self._is_erasure = removed is None
        self._copies: list[tuple[Twin, PrivateSeries]] = []
        self.unread: list[str] = []
        self.staying: dict[SeriesBinding, set[str]] = {}
        for period in (binding for bindings in periods.values() for binding in bindings):
            if removed is None:
                self.staying[period] = set()
            elif gone := unshared(period, removed)[1]:
                staying = {*period.present_readers} - gone
                # The ledger refuses any other removal.
                if period.owner in named_holders(staying) and EVERY_MEMBER not in staying:
                    self.staying[period] = staying

    async def run(self) -> None:
        log_twins = await logs(self._reads)
        has_facts = not self.staying.keys().isdisjoint(self._periods.get(SERIES, ()))
        for log, series in (
            (twin, private_series) for twin in log_twins for private_series in twin.private_series
        ):
            if has_facts or may_have_readings(log.id, series.name, self._twin.id):
                await self._search(log, series)
        if has_facts or has_key(self._twin.id):  # a private sample's writer is among its readers
            members = named_holders(
                {reader for binding in self.staying for reader in binding.readers}
            )
            hidden = await members_with_hidden_logs(self._session, self._reads, members, log_twins)
            self.unread += [LOG_PREFIX + member for member in hidden]

    def _losers(self, logged: SeriesBinding, period: SeriesBinding) -> set[str]:
        """Returns the readers of a log's period that lose those of a twin's period."""
        if (staying := self.staying.get(period)) is None:
            return set()
        gone = {*period.present_readers} - staying
        return {
            reader
            for reader in logged.present_readers
            if self._is_erasure
            or reader == EVERY_MEMBER
            or (
                is_holder(gone, member := member_of_reader(reader))
                and staying.isdisjoint((reader, f"member:{member}"))
            )
        }

    def _all_losers(self, series: PrivateSeries) -> set[str]:
        return {
            loser for a, b in product(series.bindings, self.staying) for loser in self._losers(a, b)
        }

    async def _search(self, log: Twin, series: PrivateSeries) -> None:
        if not self._all_losers(series):
            return
        reader = LogReader(self._session, self._reads)
        async with aclosing(reader.events(log, series.name)) as events:
            async for event in events:
                pairs = product(_at(event.time_us, series.bindings), self._periods_of(event))
                if any(starmap(self._losers, pairs)):
                    self._copies.append((log, series))
                    return
        if reader.lacking["hidden"] or reader.lacking["partial"]:
            self.unread.append(f"{series.name} of {log.id}")

    def _periods_of(self, event: Event) -> set[SeriesBinding]:
        """Returns the twin's periods that have readings or facts of an event."""
        twin_ids, readings, _ = sensed(event)
        own = [reading[:2] for reading in readings] if self._twin.id in twin_ids else []
        if any(twin_id == self._twin.id for twin_id, _ in facts_of(event, with_properties=True)):
            own.append((SERIES, event.time_us))
        return {
            binding
            for name, time_us in own
            for binding in _at(time_us, self._periods.get(name, ()))
        }

    def _command(self, log: Twin, series: PrivateSeries) -> str:
        losers = self._all_losers(series)
        live = ({*binding.present_readers} for binding in series.bindings if not binding.erased)
        if all(log.owner in named_holders(present - losers) for present in live):
            readers = sorted(losers)
            return Step.UNSHARE_CONTENT.inline(
                twin=log.id, content_name=series.name, subject=readers
            )
        return Step.ERASE_CONTENT.inline(twin=log.id, content_name=series.name)

    def conclude(self) -> None:
        member = self._session.identity.member if self._session.identity else ""
        subject = f"these samples of {self._twin.name}"
        if own := [self._command(*copy) for copy in self._copies if copy[0].owner == member]:
            detail = f"your member's EPCIS events have {subject} too, and would keep them"
            step = f"First run {' and '.join(own)}. That reaches all events of the series"
            step += ", also those of other twins."
            if self._is_erasure:
                step += _KEEP_A_COPY
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        texts = [
            f"the EPCIS events of {log.owner} have {subject} too, and keep them. Ask it to run"
            f" {self._command(log, series)}."
            for log, series in self._copies
        ]
        if self.unread:
            texts.append(
                f"EPCIS events may have {subject} too, since this could not be read:"
                f" {abbreviated_list(self.unread)}. An admin of a reader can find out."
            )
        warn(findings("STILL_STORED", texts, twin=self._twin.id), may_raise=False)


def _at(time_us: int, periods: Sequence[SeriesBinding]) -> list[SeriesBinding]:
    return [period for period in periods if period.from_us <= time_us < period.reach_us]

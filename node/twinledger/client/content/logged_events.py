"""Stops an erasure, or a removal of readers, that would miss readings in logged EPCIS events."""

from collections.abc import Collection, Mapping, Sequence
from contextlib import aclosing

from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.content.changing import Selection
from twinledger.client.event_logs import LogReader, logs, members_with_hidden_logs
from twinledger.client.reading.best_effort import some
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.exchange.epcis.event_log import LOG_PREFIX, may_have_readings
from twinledger.exchange.epcis.events import Event
from twinledger.exchange.epcis.identifiers import has_key
from twinledger.exchange.epcis.sensors import sensed
from twinledger.inputs.findings import findings
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.twins.private.bindings import PrivateSeries, SeriesBinding
from twinledger.twins.private.collections import EVERY_MEMBER, is_custodian, named_holders


async def check_logs(
    session: Session, reads: Reads, selection: Selection, removed: frozenset[str] | None
) -> None:
    """Raises BAD_REQUEST if the own member's log would keep readings, and warns of other logs.

    `removed` has the readers that are to lose the readings; it is None for an erasure.
    """
    if not selection.series.periods or selection.twin.id.startswith(LOG_PREFIX):
        return
    search = _Search(session, reads, selection.twin, selection.series.periods, removed)
    try:
        await search.run()
    except LedgerError as error:  # no failure to read may stop an erasure
        search.unread.append(error.code)
    search.conclude()


class _Search:
    """Looks for some readings of one twin in all private logs, each up to its first such event."""

    def __init__(
        self,
        session: Session,
        reads: Reads,
        twin: Twin,
        periods: Mapping[str, Sequence[SeriesBinding]],
        removed: frozenset[str] | None,
    ) -> None:
        self._session, self._reads, self._twin, self._periods = session, reads, twin, periods
        self._bindings = [it for each in periods.values() for it in each]
        self._removed = removed
        if removed is not None and any(map(is_custodian, removed)):
            legs = {it.custodian for it in self._bindings if it.custodian not in ("", it.owner)}
            self._removed = removed | {f"member:{each}" for each in legs}
        self._copies: list[tuple[Twin, str]] = []
        self.unread: list[str] = []

    async def run(self) -> None:
        every = await logs(self._reads)
        for log, series in ((it, each) for it in every for each in it.private_series):
            if may_have_readings(log.id, series.name, self._twin.id):
                await self._search(log, series)
        if has_key(self._twin.id):  # whoever records a private sample is one of its readers
            members = named_holders({it for each in self._bindings for it in each.readers})
            hidden = await members_with_hidden_logs(self._session, self._reads, members, every)
            self.unread += [LOG_PREFIX + each for each in hidden]

    def _staying(self, binding: SeriesBinding) -> Collection[str]:
        """Returns the readers of a log's period that are to lose the readings."""
        if self._removed is None or EVERY_MEMBER in binding.present_readers:
            return binding.present_readers
        return self._removed.intersection(binding.present_readers)

    async def _search(self, log: Twin, series: PrivateSeries) -> None:
        if not (periods := [each for each in series.bindings if self._staying(each)]):
            return
        reader = LogReader(self._session, self._reads)
        async with aclosing(reader.events(log, series.name)) as events:
            async for event in events:
                if _is_within(event.time_us, periods) and self._has_reading(event):
                    self._copies.append((log, series.name))
                    return
        if reader.lacking["hidden"] or reader.lacking["partial"]:
            self.unread.append(f"{series.name} of {log.id}")

    def _has_reading(self, event: Event) -> bool:
        twin_ids, readings, _ = sensed(event)
        return self._twin.id in twin_ids and any(
            _is_within(it.time_us, self._periods.get(it.series, ())) for it in readings
        )

    def _command(self, log: Twin, name: str) -> str:
        if self._removed is None:
            return Step.ERASE_CONTENT.inline(twin=log.id, content_name=name)
        (series,) = (each for each in log.private_series if each.name == name)
        readers = sorted({it for each in series.bindings for it in self._staying(each)})
        return Step.UNSHARE_CONTENT.inline(twin=log.id, content_name=name, subject=readers)

    def conclude(self) -> None:
        member = self._session.identity.member if self._session.identity else ""
        subject = f"these readings of {self._twin.name}"
        if own := [self._command(*each) for each in self._copies if each[0].owner == member]:
            detail = f"your member's EPCIS events have {subject} too, and would keep them"
            step = f"First do the same to all events of that series: {' and '.join(own)}."
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        texts = [
            f"the EPCIS events of {log.owner} have {subject} too, and keep them. Ask it to run"
            f" {self._command(log, name)}."
            for log, name in self._copies
        ]
        if self.unread:
            texts.append(
                f"EPCIS events may have {subject} too, since this could not be read:"
                f" {some(self.unread)}. An admin of a reader can find out."
            )
        warn(findings("STILL_STORED", texts, twin=self._twin.id), may_raise=False)


def _is_within(time_us: int, periods: Sequence[SeriesBinding]) -> bool:
    return any(each.from_us <= time_us < each.reach_us for each in periods)

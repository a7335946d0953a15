"""Warns of private samples whose time is taken, as far as their writer may read the series."""

from collections.abc import AsyncIterator, Collection, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace

from twinledger.client.plans.time_checks import TimeChecks
from twinledger.client.plans.times import TwinKey
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.reading.latest import with_latest
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.sending.plain_values import SERIES
from twinledger.client.series_reads import SeriesReader
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.system.warning import redirected, warn


@asynccontextmanager
async def checked_times(
    writer: Writer,
    twin_id: str,
    samples: Mapping[str, Samples],
    timeout_seconds: float | None,
    *,
    dry_run: bool = False,
) -> AsyncIterator[None]:
    """Warns before a block that sends samples. They count as written unless it fails."""
    checks = writer.planner.private_time_checks or _PrivateChecks(writer.session)
    writer.planner.private_time_checks = checks
    times = {
        (twin_id, SERIES + name): series_samples.times_us
        for name, series_samples in samples.items()
    }
    try:
        with redirected(lambda _: None):  # the gaps of its reads do not concern a writer
            findings = await checks.of_times(times, timeout_seconds, dry_run=dry_run)
        warn(findings.values())
        yield
    except BaseException:
        checks.forget_parts(times)
        raise


class _PrivateChecks(TimeChecks):
    async def _spans(self, twin: Twin, parts: Collection[TwinKey]) -> dict[str, range]:
        spans = await super()._spans(twin, parts)
        written = [
            series for series in twin.private_series if (twin.id, SERIES + series.name) in parts
        ]
        for sample in (
            await with_latest(
                self._session,
                self._reads,
                replace(twin, private_series=tuple(written)),
                None,
                is_past=False,
            )
        ).private_latest:
            if sample.time_us is not None:
                spans[SERIES + sample.name] = range(sample.time_us + 1)
        return spans

    async def _count(self, twin_id: str, series: str, from_us: int, to_us: int) -> int:
        reader = SeriesReader(self._session, self._reads, twin_id, series)
        with suppress_codes(Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED):
            return (await reader.totals(from_us, to_us, None)).count
        return 0

    async def _times(
        self, twin_id: str, series: str, start: Timestamp, end: Timestamp
    ) -> list[int]:
        reader = SeriesReader(self._session, self._reads, twin_id, series)
        return (await reader.samples(start, end)).times_us

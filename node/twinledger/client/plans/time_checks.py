"""Finds a property that is older than the value it replaces, and a sample whose time is taken.

A fresh time is compared only with what this connection has written. For an old one the twin is
read. A warning needs no proof, so reads are unverified, and one that fails stops nothing.
"""

import asyncio
import math
import time
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.times import (
    BOTH_COUNT,
    TwinKey,
    guarded_parts,
    replaced_times,
    stated_times,
    subject,
    time_warning,
)
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.records.twins import Twin
from twinledger.client.sending.plain_values import SERIES
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.limits import HOUR_US, SECOND_US
from twinledger.core.segments.scans import greatest, least

if TYPE_CHECKING:
    from twinledger.client.reading.series import recorded_samples
else:
    recorded_samples = deferred("twinledger.client.reading.series.recorded_samples")

THOROUGH_READS: Final = 16
"""Until a connection has read this many twins, it is taken for a person's and not for a stream: a
time is then old after a second, and no earlier read is trusted."""
_FRESH_US: Final = 60 * SECOND_US
_TRUST_SECONDS: Final = 60.0
"""How long after a read a stream assumes that nobody else writes the same part."""

_TWINS_AT_ONCE: Final = 32
_PARTS_MAX: Final = 50_000
_RECENT_MAX: Final = 8
_COMPARED_MAX: Final = 200_000
"""The most recorded samples that are fetched for comparisons within `_TRUST_SECONDS`."""


@dataclass(slots=True)
class _Known:
    """What a connection knows of a series or a property.

    Attributes:
        recent_us: The time of the property, or of the last samples that were sent.
        latest_us: The latest time of the series.
        read_at: When it was last read, by the monotonic clock.
    """

    recent_us: Sequence[int] = ()
    latest_us: int = -1
    read_at: float = -math.inf


class TimeChecks:
    """Checks the times in one connection's writes, with a bounded memory of the earlier ones."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._reads = PlainReads(session)
        self._known: dict[TwinKey, _Known] = {}
        self._read_count = 0
        self._compared_count = 0
        self._compared_since = -math.inf

    async def warnings(
        self,
        operations: Sequence[Operation],
        timeout_seconds: float | None,
        *,
        dry_run: bool = False,
        is_backlog: bool = False,
    ) -> dict[TwinKey, Finding]:
        """Returns the warnings for a write, and remembers it unless it is a dry run.

        A long batch that ends with a fresh time counts as fresh, unless it is from a backlog.
        """
        if not (times := stated_times(operations)):
            return {}
        created = {operation.create_twin.twin_id for operation in operations}
        guarded = guarded_parts(operations)
        return await self.of_times(
            times, timeout_seconds, created, guarded, dry_run=dry_run, is_backlog=is_backlog
        )

    async def of_times(
        self,
        times: Mapping[TwinKey, list[int]],
        timeout_seconds: float | None,
        created: Collection[str] = (),
        guarded: Collection[TwinKey] = (),
        *,
        dry_run: bool = False,
        is_backlog: bool = False,
    ) -> dict[TwinKey, Finding]:
        """Returns the warnings for bare times, as of private samples, which are in no operation."""
        if len(self._known) > _PARTS_MAX:
            self._known.clear()
        texts: dict[TwinKey, Finding | None] = {}
        unsure: dict[str, dict[TwinKey, list[int]]] = {}
        now_us = self._session.time.now_us
        for part, times_us in times.items():
            twin_id, path = part
            known = self._known.get(part) or self._known.setdefault(part, _Known())
            if len(times_us) == 1 and times_us[0] > known.latest_us >= 0:
                texts[part] = None  # the next sample of a series
            else:
                recent_us = () if part in guarded else known.recent_us
                texts[part] = time_warning(part, times_us, recent_us)
            is_exempt = twin_id in created or part in guarded
            if not is_exempt and self._needs_read(known, times_us, now_us, is_backlog):
                unsure.setdefault(twin_id, {})[part] = times_us
                if not dry_run:
                    known.read_at = time.monotonic()  # also if it fails, to keep a stream fast
            if dry_run:
                continue
            if path.startswith(SERIES):
                known.recent_us = (*known.recent_us, *times_us[-_RECENT_MAX:])[-_RECENT_MAX:]
                known.latest_us = max(known.latest_us, greatest(times_us))
            else:
                known.recent_us = times_us[-1:]
        if unsure:
            await self._compare_all(unsure, texts, timeout_seconds)
        return {part: text for part, text in texts.items() if text}

    def forget(self, operations: Iterable[Operation]) -> None:
        """Forgets a write that failed, so that its repetition causes no warning."""
        self.forget_parts(stated_times(operations))

    def forget_parts(self, parts: Iterable[TwinKey]) -> None:
        """Forgets the times that `of_times` remembered for a write that failed."""
        for part in parts:
            self._known.pop(part, None)

    def _needs_read(
        self, known: _Known, times_us: Sequence[int], now_us: int, is_backlog: bool
    ) -> bool:
        earliest_us: int = least(times_us)
        age_us = now_us - earliest_us
        is_behind = earliest_us <= known.latest_us
        if self._read_count < THOROUGH_READS:
            return is_behind or age_us > SECOND_US
        is_live = not is_backlog and times_us[-1] > now_us - _FRESH_US and known.latest_us >= 0
        is_trusted = is_live or time.monotonic() - known.read_at < _TRUST_SECONDS
        return age_us > _FRESH_US and (is_behind or not is_trusted)

    async def _compare_all(
        self,
        unsure: Mapping[str, Mapping[TwinKey, list[int]]],
        texts: dict[TwinKey, Finding | None],
        timeout_seconds: float | None,
    ) -> None:
        """Adds to `texts` what the ledger shows, as far as it answers in time."""
        waiting = deque(unsure)
        self._read_count += len(unsure)

        async def read() -> None:
            async with best_effort(self._session, timeout_seconds):
                while waiting:
                    twin_id = waiting.popleft()
                    with suppress_codes(Code.TWIN_NOT_FOUND, Code.ACCESS_DENIED, Code.BAD_TWIN_ID):
                        twin = await self._reads.twin(twin_id, None)
                        spans = await self._spans(twin, unsure[twin_id])
                        for part, times_us in unsure[twin_id].items():
                            _, path = part
                            await self._compare(twin, part, times_us, spans.get(path), texts)

        await asyncio.gather(*(read() for _ in range(min(len(unsure), _TWINS_AT_ONCE))))

    async def _compare(
        self,
        twin: Twin,
        part: TwinKey,
        times_us: list[int],
        span: range | None,
        texts: dict[TwinKey, Finding | None],
    ) -> None:
        _, path = part
        by_memory = texts[part]
        if not path.startswith(SERIES):
            replaced_us = replaced_times(path, _value_times(twin))
            texts[part] = time_warning(part, times_us, replaced_us) or by_memory
        if span:
            known = self._known.setdefault(part, _Known())
            known.latest_us = max(known.latest_us, span[-1])
            if inside := [t for t in times_us if t in span]:
                text = (
                    f"{subject(part)} already has samples in this period, which could not be"
                    f" compared with the new ones. {BOTH_COUNT}"
                )
                note = Finding("NOT_CHECKED", text, Weight.NOTE, twin=twin.id, path=path)
                texts[part] = by_memory or note  # this stays if the read fails
                series = path.removeprefix(SERIES)
                if (recorded_us := await self._recorded(twin.id, series, inside)) is not None:
                    texts[part] = time_warning(part, times_us, recorded_us) or by_memory

    async def _recorded(self, twin_id: str, series: str, times_us: list[int]) -> list[int] | None:
        """Returns the times of the samples in the span of `times_us`; None if they are too many."""
        first_us = min(times_us)
        last_us = max(times_us)
        from_us = first_us - first_us % HOUR_US
        to_us = last_us - last_us % HOUR_US + HOUR_US
        if not (count := await self._count(twin_id, series, from_us, to_us)):
            return []
        if time.monotonic() - self._compared_since > _TRUST_SECONDS:
            self._compared_count, self._compared_since = 0, time.monotonic()
        if self._compared_count + count <= _COMPARED_MAX:
            self._compared_count += count
            with suppress_codes(Code.PRUNED):
                return await self._times(
                    twin_id, series, Timestamp(first_us), Timestamp(last_us + 1)
                )
        return None

    async def _spans(self, twin: Twin, _parts: Collection[TwinKey], /) -> dict[str, range]:
        """Returns the times between which the samples of each series lie, by path."""
        return {
            SERIES + series.name: range(series.earliest_us, series.latest_us + 1)
            for series in twin.series
        }

    async def _count(self, twin_id: str, series: str, from_us: int, to_us: int) -> int:
        request = twin_requests.totals(twin_id, series, from_us, to_us)
        return sum(totals.count for totals in await self._reads.totals(request, None))

    async def _times(
        self, twin_id: str, series: str, start: Timestamp, end: Timestamp
    ) -> list[int]:
        return (
            await recorded_samples.read_samples(
                self._session, self._reads, twin_id, series, start, end
            )
        ).times_us


def _value_times(twin: Twin) -> list[tuple[str, int]]:
    origins = [(f"{prop.section}/{prop.path}", prop.origin) for prop in twin.properties]
    origins += [(content.path, content.origin) for content in twin.contents if not content.erased]
    return [(path, origin.effective_time_us) for path, origin in origins]

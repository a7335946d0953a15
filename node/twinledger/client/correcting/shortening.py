"""Gives the samples that a private series already has a shorter retention.

The ledger changes the retention of no recorded sample, so this takes four steps:

1. A denial closes the series to all writers. No sample can then arrive unseen.
2. The samples that the new retention keeps are read, and saved in a file.
3. One transaction lifts the denial, erases the series, and begins it again.
4. The saved samples are recorded again, and the file is destroyed.

Nodes tell writers that step 3 was no erasure (``node.services.write_terms``), so an outbox still
delivers the readings that waited meanwhile.
"""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.content.contents import Contents, selected
from twinledger.client.content.opening import Opener
from twinledger.client.correcting.alarm_rules import IGNORE_RULES, find_alarm_rule
from twinledger.client.delivery.private.single import PrivateWrite
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import AS_BOUND, Keep
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.shortenings import Shortening
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples
from twinledger.client.series_reads import SeriesReader
from twinledger.core.inputs.cells import sample_lines
from twinledger.core.inputs.durations import keep_days
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.proofs.wording.phrases import plural, time_text
from twinledger.core.twins.access_rules import Effect, Permission
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.collections import first_kept_day
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.system.consent import current_consent
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming
from twinledger.system.warning import redirected

_SAMPLES_MAX: Final = 10_000_000
_DENIAL_US: Final = HOUR_US
"""The denial expires by itself, in case this process is killed."""
_CLOSED_US_MAX: Final = _DENIAL_US // 2
"""Step 3 is not begun later than this, so that it is ordered while the denial still holds."""
_WRITERS: Final = "everyone"
_HARMLESS_GAPS: Final = ("erased", "expired", "refused")
"""These hide no sample that counts."""
_NAME_SHORTER: Final = "Name a --keep that does not reach back so far, or wait until it does not."


class Shortener:
    """One shortening of one series."""

    def __init__(
        self, session: Session, writer: Writer, reads: Reads, twin_id: str, series: str, keep: Keep
    ) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads
        self._twin_id = twin_id
        self._series = series
        self._keep_days = keep_days(keep)
        if not self._keep_days:
            raise LedgerError(Code.BAD_REQUEST, "keeping samples for ever shortens nothing")
        self._path = series_leaf_key(series)
        self._subject = f"{series} of {twin_id}"
        self._kept_from_us = first_kept_day(self._keep_days, self._now_us) * DAY_US

    @property
    def _now_us(self) -> int:
        return self._session.time.now_us

    async def simulate(self) -> Shortening:
        """Raises unless the series can be shortened now. It changes nothing."""
        await self._renewal(Samples([], []))  # refuses most before any sample is read
        await self._require_no_denial()
        await self._require_no_rule()
        samples = await self._kept_samples()
        renewal = await self._renewal(samples)
        if samples:
            await self._checked_write(samples)
        simulation = await self._writer.simulate([*renewal, self._denial()], None, ())
        return Shortening(self._kept_from_us, len(samples), simulation)

    async def apply(self, copy: Path) -> Shortening:
        """Takes the four steps. If it raises and leaves the file `copy`, step 4 may be missing."""
        if await asyncio.to_thread(copy.exists):
            detail = f"{copy} exists, and may hold the samples of an interrupted shortening"
            raise LedgerError(Code.BAD_REQUEST, detail, next_step="Name a new file.")
        await self.simulate()
        deadline_us = self._now_us + _CLOSED_US_MAX
        try:
            await self._writer.commit(self._denial(), None)
            samples = await self._kept_samples()
            receipt = await self._erase_and_begin(samples, copy, deadline_us)
        except BaseException:
            with suppress_codes(Code.NO_SUCH_POLICY_ENTRY):
                await self._writer.commit(self._lifting(), None)
            raise
        if samples:
            write = await self._checked_write(samples)
            receipt = (await write.send())[-1]
        await asyncio.to_thread(_destroy, copy)
        return Shortening(self._kept_from_us, len(samples), receipt)

    async def _erase_and_begin(
        self, samples: Samples, copy: Path, deadline_us: int
    ) -> TransactionReceipt:
        await asyncio.to_thread(_save, samples, copy)
        try:
            renewal = await self._renewal(samples)
            self._require_in_time(deadline_us)
        except LedgerError:
            await asyncio.to_thread(_destroy, copy)
            raise
        try:
            return await self._writer.commit_all([*renewal, self._lifting()], None)
        except Rejected:
            await asyncio.to_thread(_destroy, copy)
            raise

    def _require_in_time(self, deadline_us: int) -> None:
        if self._now_us > deadline_us:
            detail = f"reading {self._subject} took too long, and nothing was erased"
            raise LedgerError(Code.TOO_LARGE, detail, next_step="Name a shorter --keep.")

    def _denial(self) -> Operation:
        rule = operations.rule(
            _WRITERS,
            [Permission.WRITE, Permission.CORRECT],
            path=self._path,
            effect=Effect.REVOKE,
            expires_at=Timestamp(self._now_us + _DENIAL_US),
        )
        return operations.put_rule(self._twin_id, rule)

    def _lifting(self) -> Operation:
        return operations.delete_rule(
            self._twin_id, _WRITERS, path=self._path, effect=Effect.REVOKE
        )

    async def _require_no_denial(self) -> None:
        """Raises if the denial would replace one that somebody relies on."""
        for rule in (await self._reads.policy(self._twin_id, None)).rules:
            is_same = (rule.path, rule.subject.text) == (self._path, _WRITERS)
            has_expired = rule.expires_at_us is not None and rule.expires_at_us <= self._now_us
            if is_same and rule.effect is Effect.REVOKE and not has_expired:
                detail = f"{self._twin_id} has a denial for {_WRITERS} at {self._path}"
                step = "Drop it, unless another shortening is still running, and repeat this."
                raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)

    async def _require_no_rule(self) -> None:
        """Raises if mirrors may have alarms of the series, which they destroy at its erasure."""
        if current_consent().ignore_rules:
            return
        if rule := await find_alarm_rule(self._reads, self._twin_id, self._series):
            detail = (
                f"{rule} may have raised alarms on {self._subject}. Closed ones would open again,"
                " and those of a version that has ended would be lost"
            )
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=IGNORE_RULES)

    async def _kept_samples(self) -> Samples:
        """Returns all samples that the new retention keeps, or raises."""
        reader = SeriesReader(self._session, self._reads, self._twin_id, self._series)
        from_us = self._kept_from_us
        to_us = (self._now_us // DAY_US + 2) * DAY_US
        with redirected(lambda _: None):  # the gaps are judged below
            count = (await reader.totals(from_us, to_us, None)).count
            if count > _SAMPLES_MAX:
                detail = f"{count:,} samples would stay, and the limit is {_SAMPLES_MAX:,}"
                raise LedgerError(Code.TOO_LARGE, detail, next_step="Name a shorter --keep.")
            samples = await reader.samples(Timestamp(from_us), Timestamp(to_us))
        for gap in samples.gaps:
            if gap.kind not in _HARMLESS_GAPS:
                detail = f"{self._subject} has a gap `{gap.kind}`, whose samples would be lost"
                step = "Run this as a reader of the whole series, while its holders' nodes are up."
                raise LedgerError(Code.CONTENT_UNAVAILABLE, detail, next_step=step)
        return samples

    async def _checked_write(self, samples: Samples) -> PrivateWrite:
        write = await PrivateWrite.of(
            self._writer, self._twin_id, self._series, AS_BOUND, may_begin=True
        )
        if write is None:
            raise LedgerError(Code.SERIES_NOT_BOUND, self._subject)
        await write.check(samples)
        return write

    async def _renewal(self, samples: Samples) -> list[Operation]:
        """Returns the operations that erase the series and begin it again for its readers.

        It raises unless one new period can stand for all periods that have some of the samples.
        """
        contents = Contents(self._session, self._writer, self._reads, Opener(self._session))
        selection = await selected(contents, self._twin_id, self._path, None, to_erase=True)
        twin = selection.twin
        record = selection.series.records.get(self._series)
        if not (record and (current := record.current)):
            raise LedgerError(Code.SERIES_NOT_BOUND, self._subject)
        periods = [period for period in record.bindings if not period.erased]
        if all(0 < period.keep_days <= self._keep_days for period in periods if not period.sold):
            days = plural(self._keep_days, "day")
            detail = f"no sample of {self._subject} is kept for more than {days}"
            raise LedgerError(Code.BAD_REQUEST, detail)
        self._require_only_own(twin, periods)
        begun_us = min(period.from_us for period in periods)
        if begun_us > self._kept_from_us and len(periods) < len(record.bindings):
            detail = f"{self._subject} is erased up to {time_text(begun_us)}"
            detail += ", and this would undo that"
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=_NAME_SHORTER)
        for period in periods:
            self._require_same_terms(period, current.readers, samples)
        names = twin.id, [self._series]
        return [
            operations.erase_series(*names, expected_version=twin.version),
            operations.bind_series(
                *names, current.readers, keep_days=self._keep_days, reopens=True
            ),
        ]

    def _require_only_own(self, twin: Twin, periods: Sequence[SeriesBinding]) -> None:
        """Raises if public samples, a seller's or a custodian's would be among those that stay."""
        for public in twin.series:
            if public.name == self._series and public.latest_us >= self._kept_from_us:
                raise self._too_young("public samples", public.latest_us)
        for period in reversed(periods):
            if period.named and not period.ended:
                detail = f"{self._subject} has the reader custodian"
                detail += ", whose legs cannot be recorded again"
                step = "Erase the series, or share it with --keep, which covers new samples."
                raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
            if period.sold and period.to_us > self._kept_from_us:
                raise self._too_young("a period from before its sale", period.to_us)

    def _require_same_terms(
        self, period: SeriesBinding, readers: Sequence[str], samples: Samples
    ) -> None:
        """Raises if samples of a period would get other readers, or a longer retention."""
        if 0 < period.keep_days < self._keep_days:
            cause = "samples with a shorter retention"
        elif period.present_readers != readers:
            cause = "samples with other readers"
        else:
            return
        if any(period.from_us <= time_us < period.to_us for time_us in samples.times_us):
            raise self._too_young(cause, min(period.to_us, self._now_us))

    def _too_young(self, cause: str, until_us: int) -> LedgerError:
        detail = f"{self._subject} has {cause}, up to {time_text(until_us)}"
        detail += ", and they could not be recorded as they were"
        return LedgerError(Code.BAD_REQUEST, detail, next_step=_NAME_SHORTER)


def _save(samples: Samples, copy: Path) -> None:
    text = "".join(f"{line}\n" for line in sample_lines(samples.times_us, samples.values))
    with errors_naming(copy):
        durable.create(copy, text.encode(), 0o600)


def _destroy(copy: Path) -> None:
    with errors_naming(copy):
        durable.destroy(copy)

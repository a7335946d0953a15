"""The calls of `ledger.twins` that record, correct and read samples."""

import functools
from collections.abc import AsyncGenerator, Iterable, Mapping, Sequence
from datetime import date
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

from twinledger.client.connection.session import Session
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Keep, Privacy
from twinledger.client.reading import twin_requests
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.shortenings import Shortening
from twinledger.client.samples import Pairs, Samples, samples_by_series
from twinledger.client.wire import Value
from twinledger.core.inputs.times import microseconds
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.twins.series.corrections import Correction, SampleChange
from twinledger.core.twins.series.range_totals import Totals
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Between, Count, Microseconds, Seconds, Time
from twinledger.system.arguments.names import PathName, TwinName
from twinledger.system.consent import Consent, consenting, declared_paths
from twinledger.system.credentials.identity import Identity

if TYPE_CHECKING:
    from twinledger.client import series_reads
    from twinledger.client.correcting import corrector as corrector_module
    from twinledger.client.correcting import periods, shortening
    from twinledger.client.delivery import batcher as batcher_module
    from twinledger.client.delivery import recording
    from twinledger.client.reading import twin_rules
else:
    corrector_module = deferred("twinledger.client.correcting.corrector")
    periods = deferred("twinledger.client.correcting.periods")
    series_reads = deferred("twinledger.client.series_reads")
    shortening = deferred("twinledger.client.correcting.shortening")
    twin_rules = deferred("twinledger.client.reading.twin_rules")
    batcher_module = deferred("twinledger.client.delivery.batcher")
    recording = deferred("twinledger.client.delivery.recording")


@checked_methods
class TwinSeries:
    """The part of `Twins` that concerns series."""

    def __init__(self, session: Session, writer: Writer, reads: Reads) -> None:
        self._session = session
        self._writer = writer
        self._reads = reads

    @functools.cached_property
    def _corrector(self) -> "functools.partial[corrector_module.SeriesCorrector]":
        return functools.partial(
            corrector_module.SeriesCorrector, self._session, self._writer, self._reads
        )

    def _series(self, twin_id: str, series: str, partial: bool) -> "series_reads.SeriesReader":
        return series_reads.SeriesReader(
            self._session, self._reads, twin_id, series, must_exist=True, must_be_whole=not partial
        )

    async def record(
        self,
        twin_id: TwinName,
        samples: Mapping[PathName, Pairs],
        *,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        one_by_one: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Sequence[TransactionReceipt]:
        """Records any number of samples in their order, and returns each transaction's receipt.

        If a rule of the second edition binds the twin, they are sorted by time first.

        Args:
            twin_id: The twin.
            samples: For each series, pairs of a time and a value, or `Samples(times, values)`.
            readers: Make the series private, for these, the twin's owner and your member; `all`
                is every member. A private series stays so without it (docs/private-series.md).
            keep: How long private samples are kept, such as `30d` or `10y`. Default: for ever.
            copies: How many holders must have private samples. 0: two, if there are two.
            ignore_rules: Make a series private although a rule reads it.
            one_by_one: Send a transaction for each time, which is much slower. Otherwise a rule
                of the first edition sees only the latest sample of each transaction.
            public: Record a series even if it has the name of a private property, or is new on a
                twin with private data. Samples reach every member, and cannot be erased.
            allow_commands: Record samples that are more than ten minutes old even if a rule then
                sends a command or sets a desired value, today.
            timeout_seconds: How long to try each transaction.

        Raises:
            RecordingError: a transaction failed. It has the samples from there on; with
                OLD_SAMPLES_WOULD_COMMAND, all of them.
            LedgerError: a sample is not valid, and nothing was sent.
        """
        privacy = Privacy.of(readers, keep, copies)
        recorder = recording.Recorder(self._session, self._writer, timeout_seconds, privacy)
        given = samples_by_series(samples)
        ordered = await twin_rules.in_order_for_rules(
            self._session, twin_id, given, timeout_seconds
        )
        with consenting(public, allow_commands, ignore_rules):
            return await recorder.record(twin_id, ordered, one_by_one=one_by_one)

    async def correct(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        value: Value,
        *,
        reason: str,
        old: Value = None,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Gives the sample of a time another value; `correct_many` explains the arguments.

        If the time has several values, `old` says which is wrong.
        """
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        with consenting(public, allow_commands):
            return await corrector.run(
                [corrector_module.Wanted.of(time, old, value)], dry_run=dry_run
            )

    async def withdraw(
        self,
        twin_id: TwinName,
        series: PathName,
        time: Time,
        *,
        reason: str,
        until: Time | None = None,
        old: Value = None,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Withdraws the sample of a time, so that it no longer counts; otherwise as `correct`.

        With `until`, it withdraws all samples from `time` until before then. Call it again to
        finish a period that an error has interrupted.
        """
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        wanted = await periods.withdrawals(corrector, time, until, old)
        with consenting(public, allow_commands):
            return await corrector.run(wanted, dry_run=dry_run)

    async def correct_many(
        self,
        twin_id: TwinName,
        series: PathName,
        changes: Iterable[SampleChange],
        *,
        reason: str,
        samples: Samples | None = None,
        authors: Sequence[Identity] = (),
        dry_run: bool = False,
        public: bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "corrector_module.Corrected":
        """Replaces or withdraws samples: all are checked first, then each hour is corrected.

        The old values stay on the ledger, with the reason. A warning names each rule that fired
        when one of them was recorded. It needs protocol 2.

        Args:
            twin_id: The twin.
            series: The series.
            changes: The changes, of any hours, whose samples are all held in memory.
            reason: Why, in at most 1,000 bytes.
            samples: A copy of the samples of those hours, if their blocks are pruned.
            authors: All signers, if a sign-off demands several.
            dry_run: Change nothing, and simulate the first hour's correction.
            public: As in `record`.
            allow_commands: Correct them even if a rule then sends a command or sets a desired
                value, today.
            timeout_seconds: How long to try each transaction.

        Raises:
            LedgerError: SAMPLE_NOT_FOUND, SAMPLE_AMBIGUOUS, SAMPLES_NEEDED or
                OLD_SAMPLES_WOULD_COMMAND before anything is sent; HOUR_CHANGED if somebody corrects
                the same sample meanwhile.
        """
        corrector = self._corrector(twin_id, series, reason, samples, authors, timeout_seconds)
        with consenting(public, allow_commands):
            return await corrector.run(map(corrector_module.Wanted, changes), dry_run=dry_run)

    async def corrections(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time | None = None,
        end: Time | None = None,
        *,
        partial: bool = False,
    ) -> Sequence[Correction]:
        """Returns the corrections of the samples from one time until before another, by hour.

        Each has only its changes within the range. They are proven, and so is that none is
        missing. They outlive the samples' blocks. `partial` is as in `samples`.
        """
        return await self._series(twin_id, series, partial).corrections(start, end)

    async def shorten(
        self,
        twin_id: TwinName,
        series: PathName,
        keep: Keep,
        copy: str | Path,
        *,
        ignore_rules: bool = False,
        dry_run: bool = False,
    ) -> Shortening:
        """Shortens the retention of a private series, also for the samples that it has.

        It needs an admin of the owner, who becomes the author of the samples that stay. Writers get
        ACCESS_DENIED meanwhile. `copy` is a new file, which holds those samples until they are
        recorded again. If the call fails and leaves that file, record it to complete the series.
        If a rule may ever have read the series, it needs `ignore_rules`, since alarms are judged
        anew or lost. With `dry_run` it changes nothing.
        """
        shortener = shortening.Shortener(
            self._session, self._writer, self._reads, twin_id, series, keep
        )
        with consenting(ignore_rules=ignore_rules):
            return await (shortener.simulate() if dry_run else shortener.apply(Path(copy)))

    def batcher(
        self,
        *,
        max_samples: Annotated[int, Between(1, 10**9)] = 50_000,
        max_age_seconds: Seconds = 10.0,
        readers: Iterable[str] | None = None,
        keep: Keep | None = None,
        copies: Count = 0,
        ignore_rules: bool = False,
        public: Iterable[str] | bool = False,
        allow_commands: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> "batcher_module.Batcher":
        """Returns a context manager that collects samples and records them in the background.

        It sends when it has `max_samples`, when the oldest has waited `max_age_seconds`, and at
        each full hour. It tries each transaction for `timeout_seconds`, and then stops. The other
        options are as in `record`, but it never begins an erased series again, and `public` is a
        list of the series to which that option applies. True is refused.

        Make the first one in the main thread, unless the program handles SIGTERM itself.
        """
        consent = Consent(allow_commands=allow_commands, ignore_rules=ignore_rules)
        return batcher_module.Batcher(
            self._session,
            self._writer,
            max_samples,
            max_age_seconds,
            timeout_seconds,
            consent,
            Privacy.of(readers, keep, copies),
            declared_paths(public),
        )

    async def samples(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time | None = None,
        end: Time | None = None,
        *,
        partial: bool = False,
    ) -> Samples:
        """Returns the samples of a series from one time until before another, in recorded order.

        Corrections are applied. Each hour is proven: its samples, their order, and that none is
        missing. How the samples of different hours interleave is unverified. All are held in
        memory. Private samples follow the public ones, hour by hour; see `Samples.gaps`. With
        `partial`, a segment that no holder sends is such a gap, and not an error.

        Raises:
            LedgerError: TWIN_NOT_FOUND, SERIES_NOT_FOUND, ACCESS_DENIED, ANSWER_INCOMPLETE; PRUNED
                if no node has their blocks any more; SERIES_IS_PRIVATE or SERIES_ERASED if nothing
                of the range can be read.
        """
        return await self._series(twin_id, series, partial).samples(start, end)

    async def totals(
        self,
        twin_id: TwinName,
        series: PathName,
        start: Time,
        end: Time,
        *,
        partial: bool = False,
        timeout_seconds: Seconds | None = None,
    ) -> Totals:
        """Returns the totals of a series from one full hour of UTC until before another.

        They are proven, and so is that no period is missing. They outlive the samples' blocks.
        If some samples of the range are missing, erased, expired or for other readers, only
        `partial` returns the totals of the rest, with `Totals.gaps`.

        Raises:
            LedgerError: as `samples`, but never PRUNED; BAD_REQUEST for other bounds.
        """
        from_us = microseconds(start)
        to_us = microseconds(end)
        return await self._series(twin_id, series, partial).totals(from_us, to_us, timeout_seconds)

    async def hourly_totals(
        self, twin_id: TwinName, series: PathName, start: Time, end: Time, *, partial: bool = False
    ) -> AsyncGenerator[Totals]:
        """Yields what `totals` returns for each hour of a range, empty hours included.

        They are fetched as needed, so not all at one height. Empty ones are proven too.
        """
        from_us = microseconds(start)
        to_us = microseconds(end)
        async for hour in self._series(twin_id, series, partial).hours(from_us, to_us):
            yield hour

    async def calendar_totals(
        self,
        twin_id: TwinName,
        series: PathName,
        start: date | Timestamp | Microseconds,
        end: date | Timestamp | Microseconds,
        *,
        every: str = "1d",
        tz: str,
        partial: bool = False,
    ) -> AsyncGenerator[Totals]:
        """Yields what `totals` returns for each day, week or month of a zone, empty ones included.

        Each is read at its own height. The first and the last are cut off at the range's ends.

        Args:
            twin_id: The twin.
            series: The series.
            start: The beginning. A date, or a datetime without a zone, is read in `tz`.
            end: The end, which is excluded.
            every: Such as `6h`, `1d`, `1w` (from Monday), `1mo` or `1y`.
            tz: Such as `Europe/Berlin`, `UTC` or `+02:00`.
            partial: As in `totals`.

        Raises:
            LedgerError: as `totals`. BAD_REQUEST comes before the first period, also in a zone
                whose days do not begin at a full hour of UTC.
        """
        requests = twin_requests.calendar_periods(twin_id, series, (start, end), every, tz)
        async for totals in self._series(twin_id, series, partial).steps(requests):
            yield totals

"""Checks which samples a caller wants changed, and corrects them hour after hour."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected, not_approvable
from twinledger.client.connection.session import Session
from twinledger.client.correcting.consequences import (
    firing_warnings,
    firings_after,
    resting_on,
    rules_of,
    unit_warnings,
)
from twinledger.client.correcting.hours import Hour, SeriesHours
from twinledger.client.correcting.progress import Progress
from twinledger.client.correcting.recounting import Recounting, in_corrections
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.reading.series.known import require_series
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.approvals import RECOUNT_NEEDED
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.records.simulations import Simulation
from twinledger.client.records.twins import Twin
from twinledger.client.samples import Samples, sample_of
from twinledger.client.sending.packing import Cost
from twinledger.client.wire import PropertyValue, Value
from twinledger.core.inputs.findings import Finding, Weight, findings
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.receipt import Firing
from twinledger.core.proofs.wording.phrases import listing, plural
from twinledger.core.proofs.wording.phrases import value as value_phrase
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.series.totals import sample_bytes
from twinledger.system.arguments.forms import Time
from twinledger.system.consent import consenting, current_consent
from twinledger.system.credentials.identity import Identity
from twinledger.system.warning import warn

if TYPE_CHECKING:
    from twinledger.client.correcting import private_hours
    from twinledger.client.delivery.private import corrections as private_corrections
    from twinledger.client.private_series.reading import holder_calls, pages
else:
    pages = deferred("twinledger.client.private_series.reading.pages")
    holder_calls = deferred("twinledger.client.private_series.reading.holder_calls")
    private_hours = deferred("twinledger.client.correcting.private_hours")
    private_corrections = deferred("twinledger.client.delivery.private.corrections")

_NAMED_MAX: Final = 4
_MAY_STOP: Final = (
    "Only one hour was tried. A rule compares the samples of this series, and may refuse another"
    " hour or need its parties for the latest. The hours that are done by then stay corrected."
)
_RULES_UNKNOWN: Final = (
    "Whether a rule acted on the old value is not known: its transaction could not be read."
)


@frozen
class Corrected:
    """The result of correcting samples, or of a dry run.

    Attributes:
        changes: The changes, each with the value that the sample had.
        receipts: The receipt of each transaction; none in a dry run.
        firings: The rules that fired on the old values when these were recorded, as far as nodes
            still have those blocks. Their work stays. It is not proven.
        simulation: In a dry run, what the first correction would do; None if its hour needs
            several transactions, so that only the rights and the new values could be checked.
            Likewise for private samples.
    """

    changes: tuple[SampleChange, ...]
    receipts: tuple[TransactionReceipt, ...] = ()
    firings: tuple[Firing, ...] = ()
    simulation: Simulation | None = None


class Wanted(NamedTuple):
    """A change as a caller asks for it. Unless `names_old`, its time must have only one value."""

    change: SampleChange
    names_old: bool = True

    @classmethod
    def of(
        cls, time: Time, old: Value, value: Value = None, *, withdrawn: bool = False
    ) -> "Wanted":
        """Converts the arguments of a call; an error names the wrong one."""
        time_us = sample_of(time, None)[0]
        values = []
        for argument, content in (("old", old), ("value", value)):
            try:
                values.append(sample_of(time, content)[1])
            except LedgerError as error:
                raise LedgerError(error.code, f"{argument}: {error.detail}") from None
        return cls(SampleChange(time_us, values[0], values[1], withdrawn), old is not None)


@frozen
class SeriesCorrector:
    """One call that corrects samples of a series."""

    session: Session
    writer: Writer
    reads: Reads
    twin_id: str
    series: str
    reason: str
    copy: Samples | None = None
    authors: Sequence[Identity] = ()
    timeout_seconds: float | None = None
    on_corrected: Callable[[int, Sequence[TransactionReceipt]], None] | None = None
    """Gets the number of changes and the receipts of each correction, as soon as it is made."""

    async def run(
        self, wanted: Iterable[Wanted], *, dry_run: bool = False, refuses: bool = False
    ) -> Corrected:
        """Checks all changes against their hours, and then submits or simulates them.

        A dry run only warns of old samples that would command a machine, unless it `refuses`.
        """
        twin, record, typed = await self._begin(wanted)
        if record and (private := await self._run_private(twin, record, typed, dry_run=dry_run)):
            return private
        result, recountings, warnings = await self._checked(
            twin, typed, dry_run=dry_run and not refuses
        )
        if recountings and dry_run:
            result = replace(result, simulation=await self._simulate(*recountings))
            if recountings[1:] and await recountings[0].is_compared():
                warnings.append(Finding("NOT_CHECKED", _MAY_STOP, Weight.NOTE))
        elif recountings:
            with consenting(allow_commands=True):  # all hours were rehearsed together
                result = replace(result, receipts=await self._submit(recountings))
        warn(warnings, may_raise=False)
        return result

    async def for_approval(self, wanted: Iterable[Wanted]) -> list[Operation]:
        """Checks the changes, and returns their one correction after all its recounts."""
        twin, record, typed = await self._begin(wanted)
        if record:
            raise not_approvable("it would hold samples of a private series")
        _, recountings, warnings = await self._checked(twin, typed, dry_run=False)
        warn(warnings)
        if (count := len(recountings)) > 1:
            raise not_approvable(
                f"the changes need {count:,} corrections, of one hour each. Ask for one hour at a"
                " time. A rule's parties are needed only for the hour of the latest sample"
            )
        return [
            operation
            for recounting in recountings
            for operation in (*await recounting.operations(), self._correction(recounting.changes))
        ]

    async def _begin(
        self, wanted: Iterable[Wanted]
    ) -> tuple[Twin, PrivateSeries | None, list[Wanted]]:
        """Returns the twin, the series' record if it is private, and the typed changes."""
        if self.reason.isspace():
            raise LedgerError(Code.BAD_REQUEST, "a correction needs a reason that is not blank")
        twin = await self.reads.complete_twin(self.twin_id, self.timeout_seconds)
        record = next(
            (series for series in twin.private_series if series.name == self.series), None
        )
        return twin, record, await self._typed(twin, wanted)

    async def _run_private(
        self, twin: Twin, record: PrivateSeries, wanted: list[Wanted], *, dry_run: bool
    ) -> Corrected | None:
        """Corrects private samples. Returns None if all are from when the series was public."""
        times_us = {request.change.time_us for request in wanted}
        seconds = self.timeout_seconds
        calls = holder_calls.HolderCalls(self.session, self.reads, seconds)
        hours = private_hours.PrivateHours(pages.SeriesPages(calls, twin.id, record))
        await hours.read(times_us)
        spans = [
            range(series.earliest_us, series.latest_us + 1)
            for series in twin.series
            if series.name == self.series
        ]
        if public_us := {
            time_us for time_us in hours.absent_us for span in spans if time_us in span
        }:
            if public_us == times_us and current_consent().public:
                return None
            detail = (
                f"{self._subject(min(public_us))} can only be a public sample, whose correction"
                " every member would see; correct such samples by themselves, with --public"
            )
            raise LedgerError(Code.SERIES_IS_PRIVATE, detail)
        by_hour = defaultdict[int, list[Wanted]](list)
        changes = []
        doubts = list[str]()
        for wanted_change in wanted:
            by_hour[hour_of(wanted_change.change.time_us)].append(wanted_change)
        for hour_us, own in sorted(by_hour.items()):
            resolved = await self._resolved(replace(twin, series=()), hours.hour(hour_us), own)
            doubts += self._doubts(twin, hours.hour(hour_us), resolved)
            changes += resolved
        about = {"twin": twin.id, "path": f"telemetry/{self.series}"}
        warn(findings("CORRECTION_DOUBTFUL", doubts[:_NAMED_MAX], **about))
        located = [(hours.take_slot(change), change) for change in changes]
        if receipts := await private_corrections.send_corrections(
            self.writer,
            twin.id,
            self.series,
            located,
            self.reason,
            self.authors,
            seconds,
            dry_run=dry_run,
        ):
            await hours.check(changes, receipts)
            if self.on_corrected is not None:
                self.on_corrected(len(changes), receipts)
        return Corrected(tuple(changes), tuple(receipts))

    async def _checked(
        self, twin: Twin, wanted: Iterable[Wanted], *, dry_run: bool
    ) -> tuple[Corrected, list[Recounting], list[Finding]]:
        """Also returns the corrections, and the warnings about what rules have done already."""
        by_hour = defaultdict[int, list[Wanted]](list)
        for wanted_change in wanted:
            by_hour[hour_of(wanted_change.change.time_us)].append(wanted_change)
        times_us = frozenset(
            request.change.time_us for of_hour in by_hour.values() for request in of_hour
        )
        hours = SeriesHours(
            self.session, self.reads, self.twin_id, self.series, self.copy or Samples(), times_us
        )
        recountings = list[Recounting]()
        sources = list[tuple[int, bytes] | None]()
        doubts = list[str]()
        for hour_us in sorted(by_hour):
            hour = await hours.read(hour_us)
            changes = await self._resolved(twin, hour, by_hour[hour_us])
            doubts += self._doubts(twin, hour, changes)
            sources += (
                hour.sources.get(sample_bytes(change.time_us, change.old)) for change in changes
            )
            for part in in_corrections(changes, self.session.limits):
                recountings.append(Recounting(hours, hour, part))
                Cost.of(self._correction(part), self.session.limits)  # it raises if malformed
        result = Corrected(
            tuple(change for recounting in recountings for change in recounting.changes)
        )
        if not recountings:
            return result, [], []
        corrections = [[self._correction(recounting.changes)] for recounting in recountings]
        await self.writer.planner.history.check(corrections, self.timeout_seconds, dry_run=dry_run)
        about = {"twin": self.twin_id, "path": f"telemetry/{self.series}"}
        if rest := doubts[_NAMED_MAX:]:
            doubts[_NAMED_MAX:] = [
                f"Likewise for {plural(len(rest), 'more sample')} of {self.series}."
            ]
        if known := [source[0] for source in sources if source]:
            models = self.writer.planner.models
            doubts += await unit_warnings(self.session, models, twin, self.series, min(known))
        warn(findings("CORRECTION_DOUBTFUL", doubts, **about))
        ids = [source and source[1] for source in sources]
        firings, are_all = await firings_after(self.session, self.twin_id, ids)
        rules = await rules_of(self.session, self.twin_id) if firings else {}
        firings = await resting_on(
            firings, rules, hours, [recounting.hour for recounting in recountings]
        )
        warnings = firing_warnings(firings, rules) + ([] if are_all else [_RULES_UNKNOWN])
        result = replace(result, firings=tuple(firings))
        return result, recountings, findings("RULE_HAS_ACTED", warnings, **about)

    async def _typed(self, twin: Twin, wanted: Iterable[Wanted]) -> list[Wanted]:
        """Returns the changes with checked times, and with values as the model takes them."""
        model = await self.writer.planner.models.get(twin.model)
        typed = []

        def fitted(time_us: int, given: Value) -> PropertyValue:
            value = sample_of(time_us, given)[1]
            with suppress_codes(Code.MODEL_VIOLATION):  # an old value may be of an earlier model
                return model.fit(Slot.SERIES, self.series, value) if model else value
            return value

        for change, names_old in wanted:
            time_us = sample_of(change.time_us, None)[0]
            old = fitted(time_us, change.old)
            new = fitted(time_us, change.new)
            typed.append(Wanted(replace(change, time_us=time_us, old=old, new=new), names_old))
        return typed

    async def _resolved(self, twin: Twin, hour: Hour, wanted: list[Wanted]) -> list[SampleChange]:
        """Returns the changes of an hour, each with the value that its own sample has."""
        free = defaultdict[int, list[Any]](list)
        for time_us, recorded in hour.samples:
            free[time_us].append(recorded)
        changes = []
        for change, names_old in wanted:
            time_us = change.time_us
            values = free[change.time_us]
            keys = [sample_bytes(time_us, value) for value in values]
            if not values:
                raise await self._no_sample(twin, hour, time_us)
            has = f"{self._subject(time_us)} is {listing(map(value_phrase, values[:_NAMED_MAX]))}"
            if not names_old and len(set(keys)) > 1:
                raise LedgerError(Code.SAMPLE_AMBIGUOUS, has)
            key = sample_bytes(time_us, change.old) if names_old else keys[0]
            if key not in keys:
                raise LedgerError(Code.SAMPLE_NOT_FOUND, f"{has}, not {value_phrase(change.old)}")
            if not change.withdrawn and key == sample_bytes(time_us, change.new):
                detail = f"{self._subject(time_us)} is already {value_phrase(change.new)}"
                raise LedgerError(Code.BAD_CORRECTION, detail)
            changes.append(replace(change, old=values.pop(keys.index(key))))
        return changes

    def _doubts(self, twin: Twin, hour: Hour, changes: Sequence[SampleChange]) -> Iterator[str]:
        """Yields a warning for each change that may not give the totals that the caller expects."""
        times_us = {sample_change.time_us for sample_change in changes}
        left = Counter(
            sample_bytes(at_us, value) for at_us, value in hour.samples if at_us in times_us
        )
        left.subtract(
            sample_bytes(sample_change.time_us, sample_change.old) for sample_change in changes
        )
        for change in changes:
            if copies := left.pop(sample_bytes(change.time_us, change.old), 0):
                yield (
                    f"{self._subject(change.time_us)} has the value {value_phrase(change.old)} more"
                    f" than once. A change is for one sample: {copies:,} more will still count."
                )
            if change.withdrawn or twin.model.startswith(CHECKED_PREFIX):  # a model checks types
                continue
            if _is_number(change.old) and not _is_number(change.new):
                yield (
                    f"{self._subject(change.time_us)} is a number, but {value_phrase(change.new)}"
                    " is not, so sums and means will leave it out. A number is written like 75.1."
                )

    async def _no_sample(self, twin: Twin, hour: Hour, time_us: int) -> LedgerError:
        detail = f"{self._subject(time_us)} has no value"
        span = next((series for series in twin.series if series.name == self.series), None)
        changes = [change for correction in hour.corrections for change in correction.changes]
        if any(change.withdrawn and change.time_us == time_us for change in changes):
            detail += " any more: it was withdrawn"
        elif hour.samples:
            nearest = sorted(hour.samples, key=lambda sample: abs(sample[0] - time_us))[:_NAMED_MAX]
            nearest.sort(key=lambda sample: sample[0])
            texts = (
                f"{value_phrase(value)} at {Timestamp(at).isoformat()}" for at, value in nearest
            )
            detail += f"; the nearest of that hour: {listing(texts)}"
        elif span is not None:
            first, last = (
                Timestamp(end_us).isoformat() for end_us in (span.earliest_us, span.latest_us)
            )
            detail += f", nor has its hour; the samples run from {first} to {last}"
        else:
            await require_series(self.session, self.reads, self.twin_id, self.series)
        return LedgerError(Code.SAMPLE_NOT_FOUND, detail)

    def _subject(self, time_us: int) -> str:
        return f"{self.series} of {self.twin_id} at {Timestamp(time_us).isoformat()}"

    def _correction(self, changes: Sequence[SampleChange]) -> Operation:
        return operations.correct_samples(self.twin_id, self.series, changes, self.reason)

    async def _simulate(self, recounting: Recounting, *others: Recounting) -> Simulation | None:
        """Simulates the first correction. One that needs several transactions is tried alone."""
        first, *more = await recounting.transactions([self._correction(recounting.changes)])
        if more:
            await self._try_alone(recounting)
            return None
        try:
            return await self.writer.simulate(
                first, self.timeout_seconds, self.writer.co_authors(self.authors)
            )
        except Rejected as rejection:
            if others and await recounting.may_wait(rejection):
                return await self._simulate(others[-1])
            if not recounting.halves(rejection):
                raise
            return None

    async def _try_alone(self, recounting: Recounting) -> None:
        """Raises what the ledger has against a correction besides the lack of its recount."""
        correction = self._correction(recounting.changes)
        try:
            await self.writer.sender.simulate(
                [correction], self.timeout_seconds, self.writer.co_authors(self.authors)
            )
        except Rejected as rejection:
            if rejection.code not in RECOUNT_NEEDED:
                raise
        except LedgerError as error:
            if error.code is not Code.ACCESS_DENIED:  # not every writer may simulate
                raise

    async def _submit(self, recountings: Sequence[Recounting]) -> tuple[TransactionReceipt, ...]:
        async def commit(transaction: Sequence[Operation]) -> TransactionReceipt:
            if not (recountings[0].receipts or transaction[-1].HasField("correct_samples")):
                # Try first, so that a dense hour is not presented in vain.
                await self._try_alone(recountings[0])
            return await self.writer.commit_all(transaction, self.timeout_seconds, self.authors)

        progress = Progress(recountings)
        while recounting := progress.current:
            try:
                for previous in progress.done[-1:]:
                    if previous.hour.totals.from_us == recounting.hour.totals.from_us:
                        recounting.hour = await recounting.hours.read_again(previous.hour)
                await recounting.send([self._correction(recounting.changes)], commit)
            except LedgerError as error:
                if await progress.recovers_from(error):
                    continue
                error.detail += progress.stop_text()
                raise
            if self.on_corrected is not None:
                self.on_corrected(len(recounting.changes), recounting.receipts)
            progress.advance()
        return tuple(receipt for recounting in progress.done for receipt in recounting.receipts)


def _is_number(value: Value) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)

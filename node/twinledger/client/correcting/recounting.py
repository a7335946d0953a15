"""Builds the recounts that a correction needs, and sends them with it.

A small hour and its correction are one transaction. A dense one is presented in several before it.
If samples arrive meanwhile, only those are presented afterwards. The hours next to it are
presented too if they become an end of the series, or hold a neighbour that a rule compares.
"""

import math
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.correcting.consequences import rules_of
from twinledger.client.correcting.hours import Hour, SeriesHours
from twinledger.client.delivery.loads import PER_BLOCK
from twinledger.client.operations import Operation
from twinledger.client.reading.series.corrected_hours import hours_where
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.records.approvals import RECOUNT_NEEDED
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import Samples
from twinledger.client.sending.packing import Cost, Room
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.proofs.wording.phrases import names
from twinledger.core.twins.rules.definitions import RuleKind
from twinledger.core.twins.rules.expressions import BEFORE
from twinledger.core.twins.series.corrections import Corrector, SampleChange
from twinledger.core.twins.series.range_totals import Totals

_ATTEMPTS: Final = 6


@dataclass(slots=True)
class Recounting:
    """The recounts for one correction.

    Attributes:
        hours: The series.
        hour: The hour as it was last read.
        changes: The changes of the correction.
        presented: How many of the hour's samples the ledger has taken.
        receipts: The receipts of the transactions that took effect.
        others_us: The hours that have recounts of their own for the same transaction.
        pruned_hint: A text about a pruned hour next to it, to add to HOUR_CHANGED.
    """

    hours: SeriesHours
    hour: Hour
    changes: Sequence[SampleChange]
    presented: int = 0
    receipts: list[TransactionReceipt] = field(default_factory=list)
    others_us: frozenset[int] = frozenset()
    pruned_hint: str = ""

    @classmethod
    async def of(cls, hours: SeriesHours, changes: Sequence[SampleChange]) -> "Recounting":
        """Reads the hour of `changes`. Raises as `SeriesHours.read`, or SAMPLE_NOT_FOUND."""
        hour = await hours.read(hour_of(changes[0].time_us))
        corrector = Corrector(changes)
        corrector.apply(hour.samples.times_us, hour.samples.values)
        for position in corrector.pending:
            time = Timestamp(changes[position].time_us).isoformat()
            detail = f"{hours.series} of {hours.twin_id} no longer has that value at {time}"
            raise LedgerError(Code.SAMPLE_NOT_FOUND, detail)
        return cls(hours, hour, changes)

    async def operations(self) -> list[Operation]:
        """Returns the recounts that are still to be sent, in order; each fits a transaction."""
        beside = [
            operation
            for hour in await self._neighbours()
            for operation in self._parts(hour.samples, (), 0)
        ]
        rest = self.hour.samples[self.presented :]
        return [*beside, *self._parts(rest, self.changes, self.presented)]

    async def is_compared(self) -> bool:
        """Returns whether a `require` judges the changes by their neighbours."""
        hours = self.hours
        path = f"{BEFORE}telemetry/{self.hours.series}/"
        if hours.is_compared is None:
            rules = (await rules_of(hours.session, hours.twin_id)).values()
            paths = [p for rule in rules if rule.kind is RuleKind.REQUIRE for p in rule.paths]
            hours.is_compared = any(f"{read_path}/".startswith(path) for read_path in paths)
            if hours.is_compared:
                agreed = await hours.reads.consortium(None, allow_uncertified=True)
                hours.is_compared = Feature.CORRECTION_OUTLINES.is_in(agreed.protocol_in_force)
        return hours.is_compared

    async def transactions(self, last: Sequence[Operation]) -> list[list[Operation]]:
        """Returns the transactions that present the rest, and end in the correction."""
        limits = self.hours.session.limits
        wanted = [*await self.operations(), *last]
        items = [
            (str(at), Cost.of(operation, limits), operation) for at, operation in enumerate(wanted)
        ]
        # From the end, so that the newest samples and the correction share a transaction.
        return [group[::-1] for group in _room(limits).pack(items[::-1])][::-1]

    async def send(
        self,
        last: Sequence[Operation],
        commit: Callable[[Sequence[Operation]], Awaitable[TransactionReceipt]],
    ) -> None:
        """Sends the recounts and `last`, and again while only other samples of the hour change.

        Raises:
            LedgerError: HOUR_CHANGED if somebody has corrected one of the same samples, or if the
                hour keeps changing; any other rejection.
        """
        for attempts_left in reversed(range(_ATTEMPTS)):
            try:
                for transaction in await self.transactions(last):
                    self.receipts.append(await commit(transaction))
                    self._note(transaction)
            except Rejected as rejection:
                if rejection.code not in RECOUNT_NEEDED or not attempts_left:
                    if rejection.code in RECOUNT_NEEDED:
                        rejection.detail += self.pruned_hint
                    raise
                if rejection.code is Code.RECOUNT_MISSING:  # the same identity began another
                    self.presented = 0
                await self.catch_up()
            else:
                return

    def halves(self, error: LedgerError) -> "list[Recounting]":
        """Splits this correction in two by time, if `error` is RULE_TOO_COSTLY; else returns []."""
        changes = sorted(self.changes, key=lambda change: change.time_us)
        if error.code is not Code.RULE_TOO_COSTLY or len(changes) == 1:
            return []
        middle = len(changes) // 2
        first = Recounting(self.hours, self.hour, changes[:middle], receipts=self.receipts)
        return [first, Recounting(self.hours, self.hour, changes[middle:])]

    async def may_wait(self, error: LedgerError) -> bool:
        """Returns whether this rejected correction may pass after the other hours are corrected."""
        return error.code is Code.RULE_VIOLATED and await self.is_compared()

    async def catch_up(self) -> None:
        """Reads the hour again, or raises HOUR_CHANGED if one of the samples was corrected."""
        known = len(self.hour.corrections)
        self.hour = await self.hours.read_again(self.hour)
        times_us = {sample_change.time_us for sample_change in self.changes}
        for correction in self.hour.corrections[known:]:
            self.presented = 0
            for change in (
                sample_change
                for sample_change in correction.changes
                if sample_change.time_us in times_us
            ):
                sample = f"{self.hours.series} at {Timestamp(change.time_us).isoformat()}"
                detail = f"{names(correction.origin.authors)} has just corrected {sample}"
                raise LedgerError(Code.HOUR_CHANGED, detail)

    def _note(self, transaction: Sequence[Operation]) -> None:
        for recount in (operation.recount_samples for operation in transaction):
            if recount.changes:
                self.presented = recount.presented + sum(
                    len(batch.times_us) for batch in recount.batches
                )

    def _parts(
        self, samples: Samples, changes: Sequence[SampleChange], presented: int
    ) -> Iterator[Operation]:
        if not samples:
            return
        hours, limits = self.hours, self.hours.session.limits
        recount = operations.recount_samples(
            hours.twin_id, hours.series, samples, changes, presented=presented
        )
        share = _room(limits).share(Cost.of(recount, limits))
        if share <= 1 or len(samples) == 1:
            yield recount
            return
        length = math.ceil(len(samples) / math.ceil(share * 1.3))  # each repeats the changes
        for start in range(0, len(samples), length):
            yield from self._parts(samples[start : start + length], changes, presented + start)

    async def _neighbours(self) -> list[Hour]:
        """Returns the other hours that the ledger needs, or that help it to judge."""
        hours = self.hours
        totals = self.hour.totals
        samples = self.hour.samples
        rest_us = Corrector(self.changes).apply(samples.times_us, samples.values)[0]
        is_compared = await self.is_compared()
        if rest_us and not is_compared:
            return []
        twin = await hours.reads.twin(hours.twin_id, None)
        neighbours = list[Hour]()
        for series in (series for series in twin.series if series.name == hours.series):
            earlier = range(series.earliest_us, totals.from_us)
            later = range(totals.to_us, series.latest_us + 1)
            before, after = self._missing(rest_us, series.latest_us) if is_compared else (0, 0)
            for times_us, opposite, count in ((earlier, later, before), (later, earlier, after)):
                is_end = not rest_us and not opposite
                # If the hour is emptied at an end of the series, its neighbour becomes that end.
                needed = max(count, 1) if is_end else count
                for at, neighbour in enumerate(await self._nearest(times_us, needed)):
                    neighbours += await self._read_neighbour(neighbour, is_end=is_end and not at)
        return neighbours

    def _missing(self, rest_us: list[int], latest_us: int) -> tuple[int, int]:
        """Returns how many samples before and after this hour the ledger compares."""
        changed_us = [change.time_us for change in self.changes]
        first_us = min(changed_us)
        last_us = max(changed_us)
        before = int(all(time_us >= first_us for time_us in rest_us))
        if last_us >= latest_us:  # it also tests the last two samples
            return max(before, 2 - len(rest_us)), 0
        return before, int(all(time_us <= last_us for time_us in rest_us))

    async def _nearest(self, times_us: range, count: int) -> list[Totals]:
        """Returns the hours that hold the next `count` samples on one side."""
        hours = self.hours
        nearest = list[Totals]()
        if count and times_us:
            backwards = times_us.start < self.hour.totals.from_us
            async with aclosing(
                hours_where(
                    hours.reads,
                    hours.twin_id,
                    hours.series,
                    times_us,
                    lambda totals: totals.count,
                    backwards=backwards,
                )
            ) as filled:
                async for totals in filled:
                    nearest.append(totals)
                    if sum(totals.count for totals in nearest) >= count:
                        break
        return nearest

    async def _read_neighbour(self, totals: Totals, *, is_end: bool) -> list[Hour]:
        """Reads an hour that becomes an end. Any other may be left to its totals, or be pruned."""
        is_settled = totals.count == totals.numbers and totals.min == totals.max
        if not is_end and (is_settled or totals.from_us in self.others_us):
            return []
        try:
            return [await self.hours.read(totals.from_us)]
        except LedgerError as error:
            if error.code is not Code.SAMPLES_NEEDED:
                raise
            if not is_end:
                self.pruned_hint = f"; {error.detail}, so give a copy of them"
                return []
            error.detail += "; that hour becomes an end of the series, so it is presented too"
            raise


def _room(limits: Limits) -> Room:
    return Room.of(limits, per_block=PER_BLOCK)


def in_corrections(changes: Sequence[SampleChange], limits: Limits) -> list[list[SampleChange]]:
    """Divides the changes of an hour, if they would leave a recount too little room for samples."""
    room = _room(limits)
    small = Room(room.size // 4, room.work // 4, len(changes))

    def cost(change: SampleChange) -> Cost:
        size = operations.correct_samples("a", "a", [change], "").ByteSize()
        return Cost(size, size)  # a change has no more work than bytes

    return [*small.pack(("", cost(sample_change), sample_change) for sample_change in changes)]

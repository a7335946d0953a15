"""Records samples in order and at most once, and keeps account of those that were not recorded.

Transactions are independent of each other, so order needs one in flight at a time. Samples are
signed again only when it is certain that their first transaction has no effect: a block rejected
it, or it expired.

A twin's series go forward in time together, so that a rule over several of them sees whole rows.
"""

import heapq
import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby, repeat
from typing import Final, NamedTuple

from twinledger.client.connection.failures import RETRYABLE, Expired, Rejected
from twinledger.client.connection.session import Session
from twinledger.client.delivery.dividing import Divider, Part, Series, by_series, by_time
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import (
    Samples,
    batch_message,
    check_not_ahead,
    checked_samples,
    cut_into_batches,
)
from twinledger.client.sending.asking import current_adapter, refuse_if_asking
from twinledger.client.sending.disclosure import SERIES
from twinledger.client.sending.packing import PACKED_BYTES_MAX, Cost, Room, total
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown, SignedTransaction
from twinledger.client.wire import PropertyValue, to_message
from twinledger.inputs.positions import check_positions
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.frozen import frozen
from twinledger.ledger.limits import HOUR_US, Limits
from twinledger.ledger.values import from_wire
from twinledger.v1 import telemetry_pb2

PER_BLOCK: Final = 4
"""A transaction takes at most a quarter of a block's work, so that others' are not held up."""
_SAMPLE_BYTES: Final = 18
"""The most that a time and a number take in a batch, until the year 4000."""
_SERIES_WORK: Final = 550
"""About the work of a batch without its samples."""
_FIXED_SHARE_MAX: Final = 0.85
"""If a twin's series take more of a transaction before any sample, its rows are cut."""


@frozen
class Unrecorded:
    """Samples of one series that were not recorded, in their order, and the reason."""

    twin_id: str
    series: str
    samples: Samples
    error: LedgerError


class RecordingError(LedgerError):
    """Some samples were not recorded, or may not have been. All others were.

    Its code is that of the error that stopped the recording, or else of the first rejection.

    Attributes:
        unrecorded: The samples that are certainly not recorded.
        uncertain: The samples of `transaction`. In each series they precede the unsent ones.
        transaction: A transaction that may yet take effect, or None. `ledger.send` settles it;
            recording its samples again could record them twice.
    """

    def __init__(
        self,
        reason: LedgerError,
        unrecorded: Sequence[Unrecorded],
        uncertain: Sequence[Unrecorded],
        transaction: SignedTransaction | None,
    ) -> None:
        counts = [
            f"{words}: {sum(len(each.samples) for each in group):,}"
            for words, group in (("not recorded", unrecorded), ("perhaps recorded", uncertain))
            if group
        ]
        detail = f"{reason.detail} (samples {', '.join(counts)})".lstrip()
        super().__init__(reason.code, detail, reason.retry_after_us)
        self.unrecorded: tuple[Unrecorded, ...] = tuple(unrecorded)
        self.uncertain: tuple[Unrecorded, ...] = tuple(uncertain)
        self.transaction: SignedTransaction | None = transaction
        self._reason = reason

    @property
    def next_step(self) -> str:
        """The advice for the reason."""
        return self._reason.next_step


class _Batch(NamedTuple):
    """A batch with its cost, as if it were an operation of its own."""

    twin_id: str
    samples: Samples
    message: telemetry_pb2.Batch
    cost: Cost


class Recorder:
    """A queue of samples for one task to send."""

    def __init__(self, session: Session, writer: Writer, timeout_seconds: float | None) -> None:
        """The timeout applies to each transaction."""
        self._session = session
        self._writer = writer
        self._timeout_seconds = timeout_seconds
        self._queue = deque[list[_Batch]]()
        """The batches of each transaction that is not settled yet."""
        self._in_flight: SignedTransaction | None = None
        """The first of the queue, while it may take effect."""
        self._rejected: list[Unrecorded] = []
        self._divider = Divider()

    def check_names(self, twin_id: str, series: str) -> None:
        """Raises BAD_TWIN_ID or BAD_PATH for names that the ledger does not accept."""
        names.twin_id(twin_id)
        names.path(series, self._session.limits.max_path_depth)

    def check_samples(self, series: str, latest_us: int, values: Iterable[PropertyValue]) -> None:
        """Raises BAD_SAMPLE_TIME, VALUE_TOO_DEEP or BAD_VALUE for samples that must not be sent."""
        check_not_ahead(series, latest_us, self._session.time.now_us)
        for value in values:
            if type(value) in (list, dict):
                from_wire(to_message(value), self._session.limits)
                check_positions(value)

    def check(self, twin_id: str, samples: Mapping[str, Samples]) -> None:
        """Checks the names and samples of several series."""
        for series, each in samples.items():
            self.check_names(twin_id, series)
            self.check_samples(series, max(each.times_us, default=0), each.values)

    def enqueue(self, samples: Mapping[str, Mapping[str, Samples]]) -> None:
        """Queues checked samples, by twin and series."""
        self._queue += pack(samples, self._session.limits)

    def enqueue_readings(self, twin_id: str, samples: Mapping[str, Samples]) -> None:
        """Queues checked samples with one transaction for each reading, so that rules see each."""
        limits = self._session.limits
        for reading in readings(samples):
            self._queue += pack({twin_id: reading}, limits)

    async def record(
        self, twin_id: str, samples: Mapping[str, Samples], *, one_by_one: bool
    ) -> list[TransactionReceipt]:
        """Checks and sends one twin's samples. Raises RecordingError if a transaction fails."""
        self.check(twin_id, samples)
        if one_by_one:
            self.enqueue_readings(twin_id, samples)
        else:
            self.enqueue({twin_id: samples})
        first = {each.message.series for each in self._queue[0]} if self._queue else set()
        later = [(twin_id, SERIES + it) for it in samples if samples[it] and it not in first]
        try:
            await self._writer.sender.disclosure.check_series(later, self._timeout_seconds)
            await self._writer.planner.history.check(
                [*map(operations_of, self._queue)], self._timeout_seconds
            )
        except LedgerError as error:
            raise self.give_up(error) from error
        if len(self._queue) > 1:
            refuse_if_asking(f"the samples need {len(self._queue):,} transactions")
        elif self._queue and (ask := current_adapter()):
            await ask(self._writer, operations_of(self._queue[0]), ())
        await self._warn()
        try:
            return await self.send()
        except LedgerError as error:
            raise self.give_up(error) from error

    async def hold_back_history(self, old_before_us: int) -> None:
        """Rejects the old samples of each twin on which they would command a machine."""
        is_old = any(it.samples.times_us[0] < old_before_us for each in self._queue for it in each)
        if not is_old:
            return
        transactions = [*map(operations_of, self._queue)]
        errors = await self._writer.planner.history.refusals(
            transactions, old_before_us, self._timeout_seconds
        )
        if not errors:
            return
        kept: dict[str, dict[str, Samples]] = {}
        for (twin_id, series), samples in _samples(chain(*self._queue)).items():
            old, rest = checked_samples([], []), checked_samples([], [])
            for time_us, value in zip(samples.times_us, samples.values, strict=True):
                part = old if twin_id in errors and time_us < old_before_us else rest
                part.times_us.append(time_us)
                part.values.append(value)
            self._rejected += [Unrecorded(twin_id, series, old, errors[twin_id])] if old else []
            kept.setdefault(twin_id, {})[series] = rest
        self._queue.clear()
        self.enqueue(kept)

    async def _warn(self) -> None:
        """Warns of the whole queue's repeated times, before any of it is signed."""
        planner, every = self._writer.planner, operations_of(chain(*self._queue))
        planner.announce(await planner.of_values(every, self._timeout_seconds), every)

    async def send(self) -> list[TransactionReceipt]:
        """Sends the queue until it is empty or a transaction fails, and raises that error.

        A transaction that costs the rules too much is divided.
        """
        receipts = []
        while self._queue:
            times = _times(self._queue[0])
            if self._divide(self._divider.before(times)):
                continue
            try:
                receipts.append(await self._commit(self._queue[0]))
            except Rejected as rejection:
                is_costly = rejection.code is Code.RULE_TOO_COSTLY
                if not (is_costly and self._divide(self._divider.after(times, rejection))):
                    raise
            else:
                self._queue.popleft()
                self._divider.note_recorded({twin_id for twin_id, _ in times})
                await self._writer.warn_after(receipts[-1])
        return receipts

    async def send_around_rejections(self) -> None:
        """Sends like `send`, but divides a rejected transaction until the cause is left alone."""
        self._divider.begin_flush()
        await self._warn()
        while self._queue:
            try:
                await self.send()
            except Rejected as rejection:
                times, is_costly = _times(self._queue[0]), rejection.code is Code.RULE_TOO_COSTLY
                if is_costly or not self._divide(self._divider.after(times, rejection)):
                    self._rejected += _unrecorded(self._queue.popleft(), rejection)

    def _divide(self, parts: list[Part]) -> bool:
        """Replaces the first transaction by its parts, and returns whether there are any."""
        if parts:
            samples, limits = _samples(self._queue[0]), self._session.limits
            packed = [each for part in parts for each in pack(_by_twin(samples, part), limits)]
            self._queue.popleft()
            self._queue.extendleft(reversed(packed))
        return bool(parts)

    async def _commit(self, batches: list[_Batch]) -> TransactionReceipt:
        planner, seconds = self._writer.planner, self._timeout_seconds
        plan = await planner.fit(operations_of(batches), seconds)
        planner.announce(await planner.consequences(plan.operations, seconds), plan.meant)
        return await self._writer.send(plan, self._attempt, seconds)

    async def _attempt(self, operations: Sequence[Operation]) -> TransactionReceipt:
        while True:
            self._in_flight = transaction = await self._writer.sender.sign(operations)
            try:
                status = await self._writer.sender.submit(
                    transaction, timeout_seconds=self._timeout_seconds
                )
            except LedgerError as error:
                # A node that claims to be busy may have passed it on all the same.
                if error.code not in RETRYABLE:
                    self._in_flight = None
                has_aged = self._session.time.now_us > transaction.expires_at_us
                if not (isinstance(error, Expired) and has_aged):
                    raise
            else:
                self._in_flight = None
                return receipt_of(status)

    def rejections(self) -> RecordingError | None:
        """Returns the error for the samples that were rejected since the last call, if any."""
        rejected, self._rejected = self._rejected, []
        return RecordingError(rejected[0].error, rejected, (), None) if rejected else None

    def give_up(self, reason: LedgerError, more: Iterable[Unrecorded] = ()) -> RecordingError:
        """Empties the queue, and returns the error for all that is unrecorded, and for `more`."""
        transaction, uncertain = self._in_flight, []
        if transaction is not None:
            if not isinstance(reason, OutcomeUnknown):
                reason = OutcomeUnknown(transaction, reason.summary.removesuffix("."))
            uncertain = _unrecorded(self._queue.popleft(), reason)
        unsent = _unrecorded([batch for batches in self._queue for batch in batches], reason)
        error = RecordingError(reason, [*self._rejected, *unsent, *more], uncertain, transaction)
        self._writer.planner.forget(operations_of(chain(*self._queue)))
        self._queue.clear()
        self._in_flight, self._rejected = None, []
        return error


def pack(samples: Mapping[str, Mapping[str, Samples]], limits: Limits) -> list[list[_Batch]]:
    """Returns the batches of each transaction that records samples, given by twin and series."""
    stretches = (it for twin_id, each in samples.items() for it in in_rows(twin_id, each, limits))
    items = ((each[0].twin_id, total(it.cost for it in each), each) for each in stretches)
    return [[*chain(*each)] for each in Room.of(limits, per_block=PER_BLOCK).pack(items)]


def in_rows(twin_id: str, samples: Mapping[str, Samples], limits: Limits) -> Iterator[list[_Batch]]:
    """Yields a twin's batches for one stretch of time after another. Each fits a transaction."""
    columns = [zip(repeat(series), cut_into_batches(each)) for series, each in samples.items()]

    def hour(batch: tuple[str, Samples]) -> int:
        return batch[1].times_us[0] // HOUR_US

    for _, batches in groupby(heapq.merge(*columns, key=hour), hour):
        yield from _fitted(twin_id, [*batches], limits)


def _fitted(
    twin_id: str, batches: list[tuple[str, Samples]], limits: Limits
) -> Iterator[list[_Batch]]:
    """Cuts the batches of one hour by time, until each stretch fits a transaction."""
    room, width = Room.of(limits, per_block=PER_BLOCK), len({series for series, _ in batches})
    if width * _SERIES_WORK > room.work // 2:  # else very few rows would fit
        room = Room.of(limits, per_block=PER_BLOCK // 2)
    room = room._replace(size=min(room.size, PACKED_BYTES_MAX))
    size, work = sum(len(each) for _, each in batches) * _SAMPLE_BYTES, 0
    built: list[_Batch] = []
    if size <= room.size:  # else the messages are not worth building
        built = [_batch(twin_id, series, each, limits) for series, each in batches]
        size, work = total(each.cost for each in built)
        if size <= room.size and work <= room.work:
            yield built
            return
    samples = _joined(((twin_id, series), each) for series, each in batches)
    times = {series: each.times_us for series, each in samples.items()}
    parts, fixed = [], width * _SERIES_WORK
    if fixed <= _FIXED_SHARE_MAX * room.work:  # each part repeats the fixed costs
        share = max(size / room.size, (work - fixed) / (room.work - fixed), 1)
        parts = by_time(times, math.ceil(1.05 * share))
    if not (parts := parts or by_series(times)):
        yield built  # one sample
    for part in parts:
        yield from in_rows(twin_id, _by_twin(samples, part)[twin_id], limits)


def readings(samples: Mapping[str, Samples]) -> Iterator[dict[str, Samples]]:
    """Yields one sample at a time, together with those of other series that have the same time.

    The series are merged by time. Each keeps its own order, also where its times go backwards.
    """
    columns = [zip(each.times_us, repeat(series), each.values) for series, each in samples.items()]
    reading: dict[str, Samples] = {}
    previous_us = None
    for time_us, series, value in heapq.merge(*columns, key=lambda sample: sample[0]):
        if reading and (time_us != previous_us or series in reading):
            yield reading
            reading = {}
        reading[series], previous_us = Samples([time_us], [value]), time_us
    if reading:
        yield reading


def operations_of(batches: Iterable[_Batch]) -> list[Operation]:
    """Returns the operations of one transaction from `pack`."""
    return [
        _operation(twin_id, [each.message for each in group])
        for twin_id, group in groupby(batches, lambda batch: batch.twin_id)
    ]


def _operation(twin_id: str, batches: list[telemetry_pb2.Batch]) -> Operation:
    return Operation(record=telemetry_pb2.Record(twin_id=twin_id, batches=batches))


def _batch(twin_id: str, series: str, samples: Samples, limits: Limits) -> _Batch:
    message = batch_message(series, samples)
    return _Batch(twin_id, samples, message, Cost.of(_operation(twin_id, [message]), limits))


def _joined(pieces: Iterable[tuple[Series, Samples]]) -> dict[Series, Samples]:
    joined: dict[Series, Samples] = {}
    for series, piece in pieces:
        if series not in joined:
            joined[series] = checked_samples([], [])
        joined[series].times_us += piece.times_us
        joined[series].values += piece.values
    return joined


def _samples(batches: Iterable[_Batch]) -> dict[Series, Samples]:
    return _joined(((each.twin_id, each.message.series), each.samples) for each in batches)


def _times(batches: Iterable[_Batch]) -> dict[Series, list[int]]:
    return {series: each.times_us for series, each in _samples(batches).items()}


def _by_twin(samples: Mapping[Series, Samples], part: Part) -> dict[str, dict[str, Samples]]:
    grouped: dict[str, dict[str, Samples]] = {}
    for (twin_id, series), chosen in part.items():
        grouped.setdefault(twin_id, {})[series] = samples[twin_id, series][chosen]
    return grouped


def _unrecorded(batches: Iterable[_Batch], error: LedgerError) -> list[Unrecorded]:
    return [Unrecorded(*series, samples, error) for series, samples in _samples(batches).items()]

"""Records samples in order and at most once, and keeps account of those that were not recorded.

Transactions are independent of each other, so order needs one in flight at a time. Samples are
signed again only when it is certain that their first transaction has no effect: a block rejected
it, or it expired.
"""

import heapq
import math
from collections import Counter, deque
from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, groupby, repeat
from typing import Final, NamedTuple

from twinledger.client.connection.failures import RETRYABLE, Expired, Rejected
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import Samples, batch_message, check_not_ahead, cut_into_batches
from twinledger.client.sending.asking import refuse_if_asking
from twinledger.client.sending.guards import check_positions
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.sender import Sender, receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown, SignedTransaction
from twinledger.client.wire import PropertyValue, to_message
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits
from twinledger.ledger.values import from_wire
from twinledger.v1 import telemetry_pb2

PER_BLOCK: Final = 4
"""A transaction takes at most a quarter of a block's work, so that others' are not held up."""
_SAMPLE_BYTES: Final = 18
"""The most that a time and a number take in a batch, until the year 4000."""

ABOUT_SAMPLES: Final = frozenset({Code.MODEL_VIOLATION, Code.BAD_SAMPLE_TIME, Code.RULE_VIOLATED})
"""The rejections that a single sample can cause. All others concern a series or a twin."""
_SEARCH_STEPS_MAX: Final = 48
"""How often a series is halved in one flush. Every rejected half stays in a block, and if the model
lacks the series, the search would otherwise go on to each of its samples."""


@dataclass(frozen=True, slots=True)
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


class CauseSearch:
    """Decides, during one flush, which rejected transactions are halved."""

    def __init__(self) -> None:
        self._steps = Counter[Hashable]()

    def goes_on(self, series: Collection[Hashable], sample_count: int, code: Code) -> bool:
        """Counts a rejection of samples of these series, and returns whether to halve them."""
        if len(series) > 1:
            return True
        (only,) = series
        self._steps[only] += 1
        return sample_count > 1 and code in ABOUT_SAMPLES and self._steps[only] <= _SEARCH_STEPS_MAX


class Recorder:
    """A queue of samples for one task to send."""

    def __init__(self, session: Session, sender: Sender, timeout_seconds: float | None) -> None:
        """The timeout applies to each transaction."""
        self._session = session
        self._sender = sender
        self._timeout_seconds = timeout_seconds
        self._queue = deque[list[_Batch]]()
        """The batches of each transaction that is not settled yet."""
        self._in_flight: SignedTransaction | None = None
        """The first of the queue, while it may take effect."""
        self._rejected: list[Unrecorded] = []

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
        if len(self._queue) > 1:
            refuse_if_asking(f"the samples need {len(self._queue):,} transactions")
        elif self._queue:
            await self._sender.ask_instead(operations_of(self._queue[0]))
        await self._warn()
        try:
            return await self.send()
        except LedgerError as error:
            raise self.give_up(error) from error

    async def _warn(self) -> None:
        """Warns of the whole queue's repeated times, before any of it is signed."""
        if writer := self._sender.writer:
            await writer.warn_of(operations_of(chain(*self._queue)), self._timeout_seconds)

    async def send(self) -> list[TransactionReceipt]:
        """Sends the queue until it is empty or a transaction fails, and raises that error."""
        receipts = []
        while self._queue:
            receipts.append(await self._commit(self._queue[0]))
            self._queue.popleft()
            await self._sender.warn_after(receipts[-1])
        return receipts

    async def send_around_rejections(self) -> None:
        """Sends like `send`, but halves a rejected transaction until the cause is left alone."""
        search = CauseSearch()
        await self._warn()
        while self._queue:
            try:
                await self.send()
            except Rejected as rejection:
                batches = self._queue.popleft()
                series = {(each.twin_id, each.message.series) for each in batches}
                count = sum(len(each.samples) for each in batches)
                if search.goes_on(series, count, rejection.code):
                    self._queue.extendleft(reversed(self._halves(batches)))
                else:
                    self._rejected += _unrecorded(batches, rejection)

    def _halves(self, batches: list[_Batch]) -> tuple[list[_Batch], list[_Batch]]:
        if len(batches) == 1:
            ((twin_id, samples, message, *_),) = batches
            batches = [
                _batch(twin_id, message.series, part, self._session.limits)
                for part in _parts(samples, 2)
            ]
        return batches[: len(batches) // 2], batches[len(batches) // 2 :]

    async def _commit(self, batches: list[_Batch]) -> TransactionReceipt:
        if writer := self._sender.writer:
            return await writer.send(operations_of(batches), self._attempt, self._timeout_seconds)
        return await self._attempt(operations_of(batches))

    async def _attempt(self, operations: Sequence[Operation]) -> TransactionReceipt:
        while True:
            self._in_flight = transaction = await self._sender.sign(
                operations, (), self._timeout_seconds
            )
            try:
                status = await self._sender.submit(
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
        if writer := self._sender.writer:
            writer.forget(operations_of(chain(*self._queue)))
        self._queue.clear()
        self._in_flight, self._rejected = None, []
        return error


def pack(samples: Mapping[str, Mapping[str, Samples]], limits: Limits) -> list[list[_Batch]]:
    """Returns the batches of each transaction that records samples, given by twin and series."""
    batches = (
        batch
        for twin_id, of_twin in samples.items()
        for series, of_series in of_twin.items()
        for each in cut_into_batches(of_series)
        for batch in fitting_batches(twin_id, series, each, limits)
    )
    room = Room.of(limits, per_block=PER_BLOCK)
    return [*room.pack((each.twin_id, each.cost, each) for each in batches)]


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


def _parts(samples: Samples, count: int) -> list[Samples]:
    length = -(-len(samples) // count)
    return [samples[start : start + length] for start in range(0, len(samples), length)]


def fitting_batches(
    twin_id: str, series: str, samples: Samples, limits: Limits
) -> Iterator[_Batch]:
    """Cuts a batch further, until each part fits a transaction."""
    for part in _parts(samples, 1 + len(samples) * _SAMPLE_BYTES // limits.max_transaction_bytes):
        batch = _batch(twin_id, series, part, limits)
        share = Room.of(limits, per_block=PER_BLOCK).share(batch.cost)
        if len(part) == 1 or share <= 1:
            yield batch
        else:
            for smaller in _parts(part, math.ceil(share * 1.05)):  # each repeats the fixed costs
                yield from fitting_batches(twin_id, series, smaller, limits)


def _unrecorded(batches: Iterable[_Batch], error: LedgerError) -> list[Unrecorded]:
    """Joins batches, so that each series has one entry."""
    joined: dict[tuple[str, str], Samples] = {}
    for batch in batches:
        samples = joined.setdefault((batch.twin_id, batch.message.series), Samples())
        samples.times_us += batch.samples.times_us
        samples.values += batch.samples.values
    return [Unrecorded(*key, samples, error) for key, samples in joined.items()]

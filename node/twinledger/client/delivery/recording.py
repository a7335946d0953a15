"""Records samples in order and at most once, and keeps account of those that were not recorded."""

import heapq
import math
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, repeat
from typing import TYPE_CHECKING

from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.session import Session
from twinledger.client.delivery.courier import Courier
from twinledger.client.delivery.journal import Ending, commit
from twinledger.client.delivery.loads import (
    Batch,
    Change,
    Load,
    Run,
    joined,
    operations_of,
    pack,
    packed,
    stretches,
    times_of,
)
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import AS_BOUND, Privacy
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import (
    Samples,
    check_not_ahead,
    checked_samples,
)
from twinledger.client.sending import guards
from twinledger.client.sending.sender import receipt_of
from twinledger.client.sending.transactions import OutcomeUnknown, SignedTransaction
from twinledger.client.sending.trusted import has_private_series
from twinledger.client.wire import PropertyValue, to_message
from twinledger.core.inputs.positions import degrees_of
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.values import from_wire
from twinledger.core.segments.scans import greatest, least, surely_within

if TYPE_CHECKING:
    from twinledger.client.delivery.private import committing, courier, oversights, repeats
    from twinledger.client.sending import write_terms
else:
    committing = deferred("twinledger.client.delivery.private.committing")
    courier = deferred("twinledger.client.delivery.private.courier")
    oversights = deferred("twinledger.client.delivery.private.oversights")
    repeats = deferred("twinledger.client.delivery.private.repeats")
    write_terms = deferred("twinledger.client.sending.write_terms")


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
            f"{words}: {sum(len(unrecorded.samples) for unrecorded in group):,}"
            for words, group in (("not recorded", unrecorded), ("perhaps recorded", uncertain))
            if group
        ]
        detail = f"{reason.detail} (samples {', '.join(counts)})".lstrip()
        super().__init__(
            reason.code,
            detail,
            reason.retry_after_us,
            fields=reason.fields,
            next_step=reason.next_step,
        )
        self.unrecorded: tuple[Unrecorded, ...] = tuple(unrecorded)
        self.uncertain: tuple[Unrecorded, ...] = tuple(uncertain)
        self.transaction: SignedTransaction | None = transaction


class Recorder(Courier):
    """A queue of samples for one task to send. It is its own journal, in memory."""

    def __init__(
        self,
        session: Session,
        writer: Writer,
        timeout_seconds: float | None,
        privacy: Privacy = AS_BOUND,
        declared: frozenset[str] = frozenset(),
    ) -> None:
        super().__init__(timeout_seconds, declared)
        self._privacy = privacy
        self._private: courier.PrivateCourier | None = None
        """Has the private samples, which are sent after the queue."""
        self._unrouted: Mapping[str, Mapping[str, Samples]] = {}
        self._session = session
        self._writer = writer
        self._queue = deque[Load]()
        self._built: dict[int, tuple[Load, list[Operation]]] = {}
        """The loads that are not planned yet, by `id`. Several checks read their operations."""
        self._in_flight: SignedTransaction | None = None
        """The first of the queue, while it may take effect."""
        self._rejected: list[Unrecorded] = []
        self._receipts: list[TransactionReceipt] | None = None
        """The receipts of `record`, which stops at a rejection. None in a batcher: it goes on."""

    def check_names(self, twin_id: str, series: str) -> None:
        """Raises BAD_TWIN_ID or BAD_PATH for names that the ledger does not accept."""
        names.twin_id(twin_id)
        names.path(series, self._session.limits.max_path_depth)

    def check_samples(
        self, series: str, earliest_us: int, latest_us: int, values: Sequence[PropertyValue]
    ) -> None:
        """Raises BAD_SAMPLE_TIME, VALUE_TOO_DEEP or BAD_VALUE for samples that must not be sent."""
        check_not_ahead(series, latest_us, self._session.time.now_us)
        guards.check_clock(series, earliest_us)
        degrees = degrees_of(series)
        if surely_within(values, degrees[1] if degrees else math.inf):
            return
        for value in values:
            if type(value) in (list, dict):
                from_wire(to_message(value), self._session.limits)
        guards.check_samples(series, earliest_us, values)

    def check(self, twin_id: str, samples: Mapping[str, Samples]) -> None:
        """Checks the names and samples of several series."""
        for series, series_samples in samples.items():
            self.check_names(twin_id, series)
            if series_samples:
                times_us = series_samples.times_us
                self.check_samples(
                    series, least(times_us), greatest(times_us), series_samples.values
                )

    def _private_courier(self) -> "courier.PrivateCourier":
        is_call = self._receipts is not None
        self._private = self._private or courier.PrivateCourier(
            self._writer,
            self._privacy,
            self._timeout_seconds,
            seen_height=None if is_call else 0,
            is_strict=is_call,
        )
        return self._private

    async def route(
        self, samples: Mapping[str, Mapping[str, Samples]]
    ) -> Mapping[str, Mapping[str, Samples]]:
        """Keeps the private ones among checked samples, and returns the public ones."""
        self._unrouted = samples
        if not (self._privacy.is_asked or await has_private_series(self._session)):
            self._unrouted = {}
            return samples
        private = self._private_courier()
        names = await private.public_among(samples)
        runs = _runs(samples)
        public: dict[str, dict[str, Samples]] = {}
        for run in await self._intended([run for run in runs if run.key in names]) if names else ():
            public.setdefault(run.twin_id, {})[run.series] = run.samples
        self._unrouted = public
        private.runs = [run for run in runs if run.key not in names] if names else runs
        await private.prepare()
        self._unrouted = {}
        return public

    async def _intended(self, runs: list[Run]) -> list[Run]:
        """Returns public samples, without those that may be public by an oversight."""
        if self._receipts is not None:  # a call is refused as a whole
            return runs
        series = [run.key for run in runs if run.series not in self._declared]
        refused = await oversights.refused_series(self._session, series, self._timeout_seconds)
        self._rejected += [
            Unrecorded(run.twin_id, run.series, run.samples, refused[run.key])
            for run in runs
            if run.key in refused
        ]
        return [run for run in runs if run.key not in refused]

    async def _after_rejection(self, load: Load, rejection: Rejected) -> list[Load]:
        """Moves the series that have just turned private out of the whole queue."""
        if rejection.code is Code.SERIES_IS_PRIVATE:
            runs = joined(chain(*self._queue))
            limits = self._session.limits
            if names := await write_terms.private_among(self._session, runs, self._timeout_seconds):
                private = self._private_courier()
                private.runs += [runs.pop(name) for name in sorted(names)]
                self._queue.clear()
                self._queue += [[], *packed(stretches(runs.values(), limits), limits)]
                await private.reread()
                await private.prepare()
                return []
        return await super()._after_rejection(load, rejection)

    async def _deliver_all(self) -> None:
        await self._deliver(self._queue)
        if self._private:
            await self._private.deliver(self._send_private)
            self._take_refused(self._private)

    def _take_refused(self, private: "courier.PrivateCourier") -> None:
        self._rejected += [
            Unrecorded(run.twin_id, run.series, run.samples, error)
            for run, error in private.refused
        ]
        private.refused.clear()

    async def _send_private(
        self, _runs: object, plan: WritePlan, lifetimes: Iterator[float]
    ) -> None:
        writer, seconds = self._writer, self._timeout_seconds
        submit = partial(committing.submit_surely, writer, seconds)
        receipt = await commit(writer, plan, self, submit, seconds, lifetimes)
        if self._receipts is not None:
            self._receipts.append(receipt)

    def enqueue(self, samples: Mapping[str, Mapping[str, Samples]]) -> None:
        """Queues public samples, by twin and series."""
        for load in pack(samples, self._session.limits):
            self._queue.append(load)
            self._built[id(load)] = load, operations_of(load)

    def _transactions(self) -> list[list[Operation]]:
        return [operations for _, operations in self._built.values()]

    async def _plan(self, load: Load) -> WritePlan:
        built = self._built.pop(id(load), None)
        operations = built[1] if built else operations_of(load)
        return await self._writer.planner.fit(operations, self._timeout_seconds)

    async def record(
        self, twin_id: str, samples: Mapping[str, Samples], *, one_by_one: bool
    ) -> list[TransactionReceipt]:
        """Checks and sends one twin's samples. Raises RecordingError if a transaction fails."""
        self.check(twin_id, samples)
        self._receipts = []
        try:
            given = samples
            samples = (await self.route({twin_id: samples})).get(twin_id, {})
        except LedgerError as error:
            raise self.give_up(error) from error
        if not (
            private := {
                name: series_samples
                for name, series_samples in given.items()
                if name not in samples and series_samples
            }
        ):
            await self._send_call(twin_id, samples, one_by_one=one_by_one)
            return self._receipts
        async with repeats.checked_times(self._writer, twin_id, private, self._timeout_seconds):
            await self._send_call(twin_id, samples, one_by_one=one_by_one)
        return self._receipts

    async def _send_call(
        self, twin_id: str, samples: Mapping[str, Samples], *, one_by_one: bool
    ) -> None:
        """Sends these public samples, and the private ones that `route` has kept."""
        for part in readings(samples) if one_by_one else [samples]:
            self.enqueue({twin_id: part})
        try:
            await self._check_later_series()
            await self._writer.planner.history.check(self._transactions(), self._timeout_seconds)
        except LedgerError as error:
            raise self.give_up(error) from error
        await self._warn()
        try:
            await self._deliver_all()
        except LedgerError as error:
            raise self.give_up(error) from error

    async def _check_later_series(self) -> None:
        """Raises if nodes would refuse a series of a call after they have taken others."""
        series = [time for load in self._queue for time in times_of(load)]
        later = set(series).difference(times_of(self._queue[0])) if self._queue else set()
        if later:
            refused = await oversights.refused_series(self._session, later, self._timeout_seconds)
            if refused:
                raise refused[min(refused)]

    async def hold_back_history(self, old_before_us: int) -> None:
        """Rejects the old samples of each twin on which they would command a machine."""
        batches = [item for item in chain(*self._queue) if isinstance(item, Batch)]
        if all(batch.samples.times_us[0] >= old_before_us for batch in batches):
            return
        errors = await self._writer.planner.history.refusals(
            self._transactions(), old_before_us, self._timeout_seconds
        )
        if not errors:
            return
        kept: dict[str, dict[str, Samples]] = {}
        for (twin_id, series), run in joined(batches).items():
            old = checked_samples([], [])
            rest = checked_samples([], [])
            for time_us, value in run.samples:
                part = old if twin_id in errors and time_us < old_before_us else rest
                part.times_us.append(time_us)
                part.values.append(value)
            self._rejected += [Unrecorded(twin_id, series, old, errors[twin_id])] if old else []
            kept.setdefault(twin_id, {})[series] = rest
        self._queue.clear()
        self._built.clear()
        self.enqueue(kept)

    async def _warn(self) -> None:
        """Warns of the whole queue's repeated times, before any of it is signed."""
        planner = self._writer.planner
        all_operations = [*chain(*self._transactions())]
        planner.announce(
            await planner.of_values(all_operations, self._timeout_seconds), all_operations
        )

    async def send_around_rejections(self) -> None:
        """Sends the queue, and keeps what is rejected for `rejections`. Raises any other error."""
        self._divider.begin_flush()
        await self._warn()
        await self._deliver_all()
        self._built.clear()  # of loads that were divided unplanned

    async def _send(
        self, _load: Load, plan: WritePlan, _doubt: Rejected | None
    ) -> TransactionReceipt:
        writer, seconds = self._writer, self._timeout_seconds
        submit = partial(writer.sender.submit, timeout_seconds=seconds)
        receipt = receipt_of(await commit(writer, plan, self, submit, seconds, repeat(None)))
        if self._receipts is not None:
            self._receipts.append(receipt)
        return receipt

    def _tolerate(self, _load: Load, rejection: Rejected) -> None:
        if self._receipts is not None:
            raise rejection

    async def _give_up(self, load: Load, rejection: Rejected) -> None:
        self._rejected += _unrecorded(load, rejection)

    async def _note_late(self, _late: Sequence[tuple[Change, str]]) -> None:
        """Has nothing to note, since samples are never late."""

    async def begin(self, transaction: SignedTransaction) -> None:
        """See `Journal`."""
        self._in_flight = transaction

    async def end(self, _transaction: SignedTransaction, ending: Ending) -> None:
        """See `Journal`."""
        if ending is not Ending.NOT_TAKEN:
            self._in_flight = None

    @property
    def has_rejections(self) -> bool:
        """Whether `rejections` has an error."""
        return bool(self._rejected)

    def rejections(self) -> RecordingError | None:
        """Returns the error for the samples that were rejected since the last call, if any."""
        rejected = self._rejected
        self._rejected = []
        return RecordingError(rejected[0].error, rejected, (), None) if rejected else None

    def give_up(self, reason: LedgerError, more: Iterable[Unrecorded] = ()) -> RecordingError:
        """Empties the queue, and returns the error for all that is unrecorded, and for `more`."""
        transaction = self._in_flight
        uncertain = []
        if transaction is not None:
            if not isinstance(reason, OutcomeUnknown):
                reason = OutcomeUnknown(transaction, reason.summary.removesuffix("."))
            if self._private and not self._queue:
                uncertain = _unrecorded(self._private.parcels.popleft().runs, reason)
            else:
                uncertain = _unrecorded(self._queue.popleft(), reason)
        runs = _runs(self._unrouted)
        self._unrouted = {}
        if self._private:
            self._take_refused(self._private)
            runs += self._private.take_remaining()
        unsent = _unrecorded([*chain(*self._queue), *runs], reason)
        error = RecordingError(reason, [*self._rejected, *unsent, *more], uncertain, transaction)
        self._writer.planner.forget(operations_of(chain(*self._queue)))
        self._queue.clear()
        self._built.clear()
        self._in_flight = None
        self._rejected = []
        return error


def readings(samples: Mapping[str, Samples]) -> Iterator[dict[str, Samples]]:
    """Yields one sample at a time, together with those of other series that have the same time.

    The series are merged by time. Each keeps its own order, also where its times go backwards.
    """
    columns = [
        zip(series_samples.times_us, repeat(series), series_samples.values)
        for series, series_samples in samples.items()
    ]
    reading: dict[str, Samples] = {}
    previous_us = None
    for time_us, series, value in heapq.merge(*columns, key=lambda sample: sample[0]):
        if reading and (time_us != previous_us or series in reading):
            yield reading
            reading = {}
        reading[series], previous_us = Samples([time_us], [value]), time_us
    if reading:
        yield reading


def _runs(samples: Mapping[str, Mapping[str, Samples]]) -> list[Run]:
    return [
        Run(twin_id, series, series_samples, ())
        for twin_id, own in samples.items()
        for series, series_samples in own.items()
        if series_samples.times_us
    ]


def _unrecorded(load: Iterable[Run | Batch | Change], error: LedgerError) -> list[Unrecorded]:
    return [Unrecorded(*series, run.samples, error) for series, run in joined(load).items()]

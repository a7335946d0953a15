"""Checks all private samples of one series in a command or request, and then sends them."""

from collections.abc import Iterator
from typing import NamedTuple, Self

from twinledger.client.delivery.loads import Run
from twinledger.client.delivery.private.committing import submit_surely
from twinledger.client.delivery.private.courier import PrivateCourier
from twinledger.client.delivery.private.repeats import checked_times
from twinledger.client.delivery.private.sorting import under_other_terms
from twinledger.client.operations import Operation
from twinledger.client.plans.plan import WritePlan
from twinledger.client.plans.writer import Writer
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.records.receipts import TransactionReceipt
from twinledger.client.samples import Samples
from twinledger.client.sending.guards import check_samples
from twinledger.client.sending.write_terms import Binding, SeriesTerms
from twinledger.client.wire import to_message
from twinledger.core.ledger import names
from twinledger.core.ledger.values import from_wire
from twinledger.system.warning import warn
from twinledger.v1.private_series_pb2 import CommitSegment


class Outlook(NamedTuple):
    """The outcome of a planned write.

    Attributes:
        operations: Its operations. The segments have neither root nor file.
        bindings: One for each collection that gets samples.
    """

    operations: list[Operation]
    bindings: list[Binding]


class PrivateWrite:
    """One write to a series that is private, or is to become so."""

    def __init__(self, writer: Writer, courier: PrivateCourier, twin_id: str, series: str) -> None:
        self._writer = writer
        self._courier = courier
        self._names = (twin_id, series)
        self._samples: dict[str, Samples] = {}
        self.receipts: list[TransactionReceipt] = []
        self.terms: SeriesTerms = courier.terms.twins[twin_id].series[series]

    @classmethod
    async def of(
        cls, writer: Writer, twin_id: str, series: str, privacy: Privacy, *, may_begin: bool
    ) -> Self | None:
        """Returns None if the samples are public. It needs protocol 3."""
        wanted = {
            str(names.twin_id(twin_id)): [names.path(series, writer.session.limits.max_path_depth)]
        }
        courier = PrivateCourier(
            writer, privacy, None, seen_height=None if may_begin else 0, is_strict=True
        )
        if await courier.public_among(wanted):
            return None
        return cls(writer, courier, twin_id, series)

    async def check(self, samples: Samples, *, dry_run: bool = False) -> Outlook:
        """Raises unless all of one or more samples would count. No value leaves this process."""
        for value in (value for value in samples.values if type(value) in (list, dict)):
            from_wire(to_message(value), self._writer.session.limits)
        check_samples(self._names[1], min(samples.times_us), samples.values)
        self._courier.take_remaining()
        self._courier.runs = [Run(*self._names, samples, ())]
        parcels = [*(await self._courier.prepare()).parcels()]
        self._samples = {self._names[1]: samples}
        if dry_run:
            async with checked_times(
                self._writer, self._names[0], self._samples, None, dry_run=True
            ):
                pass  # it warns on entering
        segments = [
            CommitSegment(collection=parcel.binding.collection, day=parcel.day)
            for parcel in parcels
        ]
        operations = [
            *self._courier.binds,
            *(Operation(commit_segment=segment) for segment in segments),
        ]
        return Outlook(operations, [*dict.fromkeys(parcel.binding for parcel in parcels)])

    def require_named_terms(self, samples: Samples) -> None:
        """Raises READERS_DIFFER unless the named terms apply to samples, recorded or not."""
        runs = [Run(*self._names, samples, ())] if samples else []
        for refusal in under_other_terms(self._courier.terms, self._courier.chooser, runs):
            raise refusal.error

    def skip(self) -> None:
        """Warns if the named readers have no effect, since no sample is new."""
        warn(self._courier.chooser.unused_reader_warnings(self.terms, self._names[0]))

    async def send(self, *, together: bool = False) -> list[TransactionReceipt]:
        """Sends the samples of the last `check`; if `together`, in one transaction."""

        async def send(_runs: object, plan: WritePlan, lifetimes: Iterator[float]) -> None:
            transaction = await self._writer.sender.sign(plan.operations, (), next(lifetimes))
            self.receipts.append(await submit_surely(self._writer, None, transaction))

        async with checked_times(self._writer, self._names[0], self._samples, None):
            await self._courier.deliver(send, together=together)
        return self.receipts

"""Makes the bindings that a flush needs, for many twins in one transaction."""

from collections import defaultdict, deque
from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import aclosing
from itertools import batched, chain, groupby
from typing import Final

from twinledger.client.connection.failures import Rejected
from twinledger.client.delivery.dividing import Series
from twinledger.client.delivery.loads import PER_BLOCK
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import blind_rules
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.sending.packing import Cost, Room, total
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.client.sending.write_terms import Binding, KnownTerms
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.twins.operations.private_series import SERIES_MAX
from twinledger.v1.consortium_service_pb2 import ListIdentitiesRequest
from twinledger.v1.private_series_pb2 import BindSeries

_OPERATION_SERIES_MAX: Final = 64
"""The most series in one operation. They fit the smallest transaction."""
_IDENTITY: Final = "identity:"
_OF_READERS: Final = (Code.MEMBER_NOT_FOUND, Code.BAD_READERS, Code.READER_LEFT)
_OF_ROOM: Final = (Code.TOO_MANY_SERIES, Code.ACCESS_DENIED)
"""The rejections of a full twin. The terms foresee every other denial, but not that a mere writer
has used up its share of the twin."""


def bind_operations(needed: Mapping[Series, Binding]) -> list[Operation]:
    """Returns the operations that make the `needed` bindings."""
    alike = defaultdict[tuple[str, tuple[str, ...], int], list[str]](list)
    for (twin_id, series), binding in sorted(needed.items()):
        alike[twin_id, binding.readers, binding.keep_days].append(series)
    return [
        _for(BindSeries(twin_id=twin_id, readers=readers, keep_days=days), part)
        for (twin_id, readers, days), names in alike.items()
        for part in batched(names, _OPERATION_SERIES_MAX, strict=False)
    ]


def notes_of(operations: Iterable[Operation], known: KnownTerms) -> list[Finding]:
    """Returns what a writer may not expect of such operations."""
    notes = []
    for bind_series in (operation.bind_series for operation in operations):
        for series in bind_series.series:
            terms = known.twins[bind_series.twin_id].series[series]
            subject = f"{bind_series.twin_id}'s {series}"
            if terms.has_public and not terms.bindings:
                text = f"{subject} becomes private. Its earlier samples stay public for ever."
                notes.append(Finding("STAYS_PUBLIC", text, Weight.NOTE, twin=bind_series.twin_id))
    return notes


def _for(message: BindSeries, series: Iterable[str]) -> Operation:
    operation = Operation(bind_series=message)
    operation.bind_series.series[:] = series
    return operation


def _twin_of(operation: Operation) -> str:
    return operation.bind_series.twin_id


def _needs_less_work(rejection: Rejected) -> bool:
    """Returns whether smaller transactions may succeed. Only execution knows the work of legs."""
    return rejection.code is Code.TOO_MUCH_REPLACED


class Binder:
    """Sends such operations.

    The bindings of a twin share a transaction, so a twin that lacks room for some gets none.
    Otherwise a series that cannot be bound stops no other. If it is strict, a rejection is raised.

    Attributes:
        failures: Why a series was not bound.
    """

    def __init__(
        self, writer: Writer, timeout_seconds: float | None, *, is_strict: bool = False
    ) -> None:
        self._writer = writer
        self._seconds = timeout_seconds
        self._is_strict = is_strict
        self._transactions = deque[list[Operation]]()
        self._is_searching = False
        self.failures: dict[Series, LedgerError] = {}

    async def plan(
        self, operations: Iterable[Operation], new: Mapping[str, str] | None = None
    ) -> None:
        """Queues the result of `bind_operations`, without the series that a rule would miss.

        `new` has the model of each twin that will be created first.
        """
        for transaction in self._packed(operations):
            self.failures |= await blind_rules.of_bindings(
                self._writer.session, transaction, new or {}, self._seconds
            )
            self._transactions.append(transaction)

    def _packed(self, operations: Iterable[Operation]) -> Iterator[list[Operation]]:
        """Yields transactions of whole twins. Only a twin that exceeds the limits is cut."""
        limits = self._writer.session.limits
        room = Room.of(limits, per_block=PER_BLOCK)
        shared = list[Operation]()
        shared_cost = Cost(0, 0)
        for own in self._by_twin(operations):
            items = [(str(at), Cost.of(bind, limits), bind) for at, bind in enumerate(own)]
            cost = total(bind_cost for _, bind_cost, _ in items)
            if not room.fits(cost, len(own)):
                yield from Room.of(limits).pack(items)
            elif room.fits(together := total([shared_cost, cost]), len(shared) + len(own)):
                shared = shared + own
                shared_cost = together
            else:
                yield shared
                shared, shared_cost = own, cost
        if shared:
            yield shared

    def _by_twin(self, operations: Iterable[Operation]) -> Iterator[list[Operation]]:
        """Yields the operations of each twin, and fails those that no twin has room for."""
        for twin_id, group in groupby(operations, _twin_of):
            own = [*group]
            count = sum(len(bind.bind_series.series) for bind in own)
            if count <= SERIES_MAX:
                yield own
            else:
                detail = f"{twin_id} would get {count:,} private ones, and may have {SERIES_MAX:,}"
                step = "Spread them over several twins."
                self._fail(own, LedgerError(Code.TOO_MANY_SERIES, detail, next_step=step))

    async def check_identities(self, named: Iterable[str] | None) -> None:
        """Refuses a mistyped reader, since the right one could never get these samples later."""
        queued = [operation for transaction in self._transactions for operation in transaction]
        readers = {reader for operation in queued for reader in operation.bind_series.readers}
        for reader in sorted(
            reader for reader in readers.intersection(named or ()) if reader.startswith(_IDENTITY)
        ):
            name = reader.removeprefix(_IDENTITY)
            if not await self._exists(name):
                error = LedgerError(Code.BAD_READERS, f"there is no identity {name}")
                self._fail(
                    (operation for operation in queued if reader in operation.bind_series.readers),
                    error,
                )

    async def _exists(self, name: str) -> bool:
        await self._writer.session.linearize(self._seconds)
        request = ListIdentitiesRequest(member=member_of(IdentityName(name)))
        async with aclosing(PlainReads(self._writer.session).identities(request)) as records:
            async for record in records:
                if record.identity == name:
                    return True
        return False

    async def try_out(self, *, only_first: bool = False, skipped: Container[str] = ()) -> None:
        """Simulates the queue as far as this identity may, up to the first rejection.

        It leaves out the `skipped` twins.
        """
        for transaction in [*self._transactions][: 1 if only_first else None]:
            left = [
                operation
                for operation in self._left(transaction)
                if operation.bind_series.twin_id not in skipped
            ]
            rejection = await self._doubt(left) if left else None
            if rejection and not _needs_less_work(rejection):
                self._fail([left[rejection.receipt.failed_operation or 0]], rejection)
                return

    async def send(self) -> None:
        """Sends the queue. Each rejection stays in a block, so after one it simulates first."""
        while self._transactions:
            if not (transaction := self._left(self._transactions.popleft())):
                continue
            try:
                if self._is_searching and (rejection := await self._doubt(transaction)):
                    raise rejection
                await self._writer.sender.commit(transaction, self._seconds)
            except Rejected as error:
                if self._is_strict and not _needs_less_work(error):
                    raise
                self._divide(transaction, error)
            except OutcomeUnknown as error:  # a binding may be repeated
                detail = "no node said whether the series got its readers; no sample was sent"
                raise LedgerError(Code.CONNECTION_LOST, detail) from error

    def _left(self, transaction: list[Operation]) -> list[Operation]:
        return [
            _for(bind_series, series)
            for bind_series in (operation.bind_series for operation in transaction)
            if (
                series := [
                    name
                    for name in bind_series.series
                    if (bind_series.twin_id, name) not in self.failures
                ]
            )
        ]

    async def _doubt(self, transaction: list[Operation]) -> Rejected | None:
        try:
            await self._writer.sender.simulate(transaction, self._seconds)
        except LedgerError as error:
            # A twin that the identity may write but not read is absent in every simulation.
            if isinstance(error, Rejected) and error.code is not Code.TWIN_NOT_FOUND:
                return error
        return None

    def _divide(self, transaction: list[Operation], rejection: Rejected) -> None:
        self._is_searching = True
        position = min(rejection.receipt.failed_operation or 0, len(transaction) - 1)
        twin_id = _twin_of(transaction[position])
        own = [bind for bind in transaction if _twin_of(bind) == twin_id]
        others = [bind for bind in transaction if _twin_of(bind) != twin_id]
        if rejection.code in _OF_ROOM:
            self._transactions.appendleft(transaction)
            waiting = chain.from_iterable(self._transactions)
            self._fail((bind for bind in waiting if _twin_of(bind) == twin_id), rejection)
        elif others and _needs_less_work(rejection):
            self._transactions.appendleft(others)
            self._transactions.append(own)
        else:
            self._take_out(transaction, position, rejection)

    def _take_out(self, transaction: list[Operation], position: int, rejection: Rejected) -> None:
        """Queues a transaction without its rejected operation, and divides or fails that."""
        failed = transaction.pop(position)
        message = failed.bind_series
        half = len(failed.bind_series.series) // 2
        self._transactions.appendleft(transaction)
        if transaction and _needs_less_work(rejection):
            self._transactions.append([failed])
        elif rejection.code in _OF_READERS:
            waiting = (operation for transaction in self._transactions for operation in transaction)
            alike = [
                operation
                for operation in waiting
                if operation.bind_series.readers == message.readers
            ]
            self._fail([failed, *alike], rejection)
        elif half:
            parts = message.series[:half], message.series[half:]
            self._transactions += ([_for(message, part)] for part in parts)
        else:
            self._fail([failed], rejection)

    def _fail(self, operations: Iterable[Operation], error: LedgerError) -> None:
        for bind_series in (operation.bind_series for operation in operations):
            self.failures |= {(bind_series.twin_id, series): error for series in bind_series.series}

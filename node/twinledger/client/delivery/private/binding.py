"""Makes the bindings that a flush needs, for many twins in one transaction."""

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.failures import Rejected
from twinledger.client.delivery.dividing import Series
from twinledger.client.delivery.loads import PER_BLOCK
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import blind_rules
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.sending.packing import Cost, Room
from twinledger.client.sending.transactions import OutcomeUnknown
from twinledger.client.sending.write_terms import Binding, KnownTerms
from twinledger.inputs.findings import Finding, Weight
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import IdentityName, member_of
from twinledger.v1.consortium_service_pb2 import ListIdentitiesRequest
from twinledger.v1.private_series_pb2 import BindSeries

_SERIES_MAX: Final = 64
"""The most series in one operation. They fit the smallest transaction."""
_IDENTITY: Final = "identity:"
_OF_READERS: Final = (Code.MEMBER_NOT_FOUND, Code.BAD_READERS, Code.READER_LEFT)


def bind_operations(needed: Mapping[Series, Binding]) -> list[Operation]:
    """Returns the operations that make some bindings."""
    alike = defaultdict[tuple[str, tuple[str, ...], int], list[str]](list)
    for (twin_id, series), it in sorted(needed.items()):
        alike[twin_id, it.readers, it.keep_days].append(series)
    return [
        _for(BindSeries(twin_id=twin_id, readers=readers, keep_days=days), part)
        for (twin_id, readers, days), names in alike.items()
        for part in (names[at : at + _SERIES_MAX] for at in range(0, len(names), _SERIES_MAX))
    ]


def notes_of(operations: Iterable[Operation], known: KnownTerms) -> list[Finding]:
    """Returns what a writer may not expect of such operations."""
    notes = []
    for each in (it.bind_series for it in operations):
        for series in each.series:
            terms, subject = known.twins[each.twin_id].series[series], f"{each.twin_id}'s {series}"
            if terms.has_public and not terms.bindings:
                text = f"{subject} becomes private. Its earlier samples stay public for ever."
                notes.append(Finding("STAYS_PUBLIC", text, Weight.NOTE, twin=each.twin_id))
    return notes


def _for(message: BindSeries, series: Iterable[str]) -> Operation:
    operation = Operation(bind_series=message)
    operation.bind_series.series[:] = series
    return operation


class Binder:
    """Sends such operations. A series that cannot be bound stops no other.

    Attributes:
        failures: Why a series was not bound.
    """

    def __init__(self, writer: Writer, seconds: float | None) -> None:
        self._writer, self._seconds = writer, seconds
        self._transactions = deque[list[Operation]]()
        self._is_searching = False
        self.failures: dict[Series, LedgerError] = {}

    async def plan(
        self, operations: Iterable[Operation], new: Mapping[str, str] | None = None
    ) -> None:
        """Queues operations, without the series that a rule would miss.

        `new` has the model of each twin that will be created first.
        """
        session = self._writer.session
        items = ((str(at), Cost.of(it, session.limits), it) for at, it in enumerate(operations))
        for transaction in Room.of(session.limits, per_block=PER_BLOCK).pack(items):
            self.failures |= await blind_rules.of_bindings(
                session, transaction, new or {}, self._seconds
            )
            self._transactions.append(transaction)

    async def check_identities(self, named: Iterable[str] | None) -> None:
        """Refuses a mistyped reader, since the right one could never get these samples later."""
        queued = [it for each in self._transactions for it in each]
        readers = {it for each in queued for it in each.bind_series.readers}
        for reader in sorted(
            it for it in readers.intersection(named or ()) if it.startswith(_IDENTITY)
        ):
            name = reader.removeprefix(_IDENTITY)
            if not await self._exists(name):
                error = LedgerError(Code.BAD_READERS, f"there is no identity {name}")
                self._fail((it for it in queued if reader in it.bind_series.readers), error)

    async def _exists(self, name: str) -> bool:
        await self._writer.session.linearize(self._seconds)
        request = ListIdentitiesRequest(member=member_of(IdentityName(name)))
        async with aclosing(PlainReads(self._writer.session).identities(request)) as records:
            async for each in records:
                if each.identity == name:
                    return True
        return False

    async def try_out(self) -> None:
        """Simulates the first transaction, as far as this identity may."""
        for each in [*self._transactions][:1]:
            if (left := self._left(each)) and (rejection := await self._doubt(left)):
                self._fail([left[rejection.receipt.failed_operation or 0]], rejection)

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
                self._divide(transaction, error)
            except OutcomeUnknown as error:  # a binding may be repeated
                detail = "no node said whether the series got its readers; no sample was sent"
                raise LedgerError(Code.CONNECTION_LOST, detail) from error

    def _left(self, transaction: list[Operation]) -> list[Operation]:
        return [
            _for(each, series)
            for each in (it.bind_series for it in transaction)
            if (series := [it for it in each.series if (each.twin_id, it) not in self.failures])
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
        failed = transaction.pop(min(rejection.receipt.failed_operation or 0, len(transaction) - 1))
        message, half = failed.bind_series, len(failed.bind_series.series) // 2
        self._transactions.appendleft(transaction)
        if rejection.code in _OF_READERS:
            waiting = (it for each in self._transactions for it in each)
            alike = [it for it in waiting if it.bind_series.readers == message.readers]
            self._fail([failed, *alike], rejection)
        elif half:
            parts = message.series[:half], message.series[half:]
            self._transactions += ([_for(message, each)] for each in parts)
        else:
            self._fail([failed], rejection)

    def _fail(self, operations: Iterable[Operation], error: LedgerError) -> None:
        for each in (it.bind_series for it in operations):
            self.failures |= {(each.twin_id, series): error for series in each.series}

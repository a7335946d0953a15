"""The steps of one write: warn, send, and send again in another form if the ledger needs that.

Operations are signed again only after a block has rejected them, so they take effect at most once.
For that the own member's node must report the rejection, or another must prove it.
"""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from contextlib import AsyncExitStack
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

from twinledger.client.connection.failures import KeptOut, Rejected
from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.operations import Operation
from twinledger.client.plans.doubts import doubts
from twinledger.client.plans.fitting import may_have_names, with_enum_values
from twinledger.client.plans.labels import Labels
from twinledger.client.plans.time_checks import TimeChecks
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.model_records import resolve
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.receipts import Stage, TransactionReceipt, TransactionStatus
from twinledger.client.records.twins import Twin
from twinledger.client.sending.guards import check_operations, named_values
from twinledger.client.sending.sender import Attempt, Result
from twinledger.client.wire import PropertyValue
from twinledger.inputs.fitting import ResolvedModel, enum_values
from twinledger.ledger.deferred import deferred
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import Section
from twinledger.ledger.untrusted import printable
from twinledger.twins.models.records import CHECKED_PREFIX
from twinledger.v1.ledger_service_pb2 import GetTransactionRequest
from twinledger.v1.twin_service_pb2 import GetTwinRequest

if TYPE_CHECKING:
    from twinledger.client.plans import objects
    from twinledger.client.sending import packing
else:
    objects = deferred("twinledger.client.plans.objects")
    packing = deferred("twinledger.client.sending.packing")

_ATTEMPTS_MAX: Final = 8
"""How often an object is read and written, if other writers keep changing its twin."""
_MODELS_MAX: Final = 256
_PATHS_MAX: Final = 50_000
_AMENDABLE: Final = (Code.PATH_CONFLICT, Code.PROPERTY_NOT_FOUND, Code.MODEL_VIOLATION)
_BUSY: Final = (
    "The client must read this object to change it, and other writes to the twin keep coming"
    " between. Write it in the form in which it is stored: whole, or by fields"
)


class Writer:
    """Makes the writes of one connection.

    Attributes:
        time_checks: Finds the late and repeated values.
        warns: False for a caller that asks `time_checks` by itself, or sends for others.
        refuses_misfits: Whether a private value that does not fit its model is an error.
    """

    def __init__(self, session: Session, reads: Reads) -> None:
        self._session = session
        self._reads = reads
        self.time_checks: TimeChecks = TimeChecks(session)
        self.warns: bool = True
        self.refuses_misfits: bool = False
        self._labels = Labels(session)
        self._resolved: dict[str, ResolvedModel] = {}
        self._amended: set[tuple[str, str]] = set()
        """The twins and paths whose last write was amended. A read spares the next a rejection."""
        self._turns = WeakValueDictionary[str, asyncio.Lock]()

    async def warn_of(
        self, operations: Sequence[Operation], seconds: float | None, *, dry_run: bool = False
    ) -> None:
        """Warns of the traps of operations, which then count as written unless it is a dry run."""
        if not self.warns:
            return
        warn(doubts(operations, self._session.time.now_us))
        warn(await self._labels.warnings(operations, seconds))
        try:
            warn((await self.time_checks.warnings(operations, seconds, dry_run=dry_run)).values())
        except BaseException:  # the program makes warnings errors, or has cancelled the call
            self.forget(operations)
            raise

    async def private_values(
        self, twin: Twin, values: Mapping[str, PropertyValue], seconds: float | None
    ) -> dict[str, PropertyValue]:
        """Returns values, by section and path, with enum values for names; warns of each misfit.

        The ledger cannot check a private value, so no rejection would call for this.
        """
        result, model = {**values}, None
        async with best_effort(self._session, seconds):
            model = await self.model(twin.model)
        if model is None:
            return result
        for key, value in values.items():
            section, _, path = key.partition("/")
            result[key] = enum_values(value, model.parts, path)
            try:
                model.compiled.property_type(Section(section), path).conform(result[key])
            except LedgerError as misfit:
                if self.refuses_misfits:
                    raise
                text = f"A private value of {twin.id} does not fit: {misfit.detail}."
                warn([printable(f"{text} Its readers will not get it as a property.")])
        return result

    def forget(self, operations: Iterable[Operation]) -> None:
        """Notes that operations were not written after all."""
        self.time_checks.forget(operations)

    async def send(
        self,
        operations: Sequence[Operation],
        attempt: Attempt[Result],
        seconds: float | None,
        *,
        dry_run: bool = False,
    ) -> Result:
        """Attempts a transaction, and again if it lacked only an object's form or an enum's values.

        Raises:
            Rejected: the last rejection, if there is no other form or the twin cannot be read.
        """
        try:
            rejection = None
            if self._amended and (paths := self._amended.intersection(_paths(operations))):
                twin_id = min(paths)[0]
            else:
                try:
                    return await attempt(operations)
                except Rejected as error:
                    if not (twin_id := _twin_to_read(operations, error)):
                        raise
                    rejection = error
            return await self._send_amended(
                operations, attempt, seconds, twin_id, rejection, dry_run=dry_run
            )
        except BaseException:
            self.forget(operations)
            raise

    async def send_again(
        self,
        operations: Sequence[Operation],
        attempt: Attempt[Result],
        seconds: float | None,
        rejection: Rejected,
    ) -> Result:
        """Continues `send` after a first attempt that the caller has made."""
        if not (twin_id := _twin_to_read(operations, rejection)):
            raise rejection
        return await self._send_amended(operations, attempt, seconds, twin_id, rejection)

    async def _send_amended(
        self,
        meant: Sequence[Operation],
        attempt: Attempt[Result],
        seconds: float | None,
        twin_id: str,
        rejection: Rejected | None,
        *,
        dry_run: bool = False,
    ) -> Result:
        sent, attempts_left, has_turn = [*meant], _ATTEMPTS_MAX, False
        async with AsyncExitStack() as turn:
            while True:
                if rejection and not (dry_run or await self._is_sure(rejection.receipt, seconds)):
                    raise rejection
                previous = sent
                sent = await self._next_form(meant, previous, twin_id, seconds, rejection)
                adds_version = objects.expected_versions(sent) != objects.expected_versions(meant)
                if adds_version and not has_turn:
                    has_turn = True
                    if await self._take_turn(twin_id, turn, seconds):
                        sent = await self._next_form(meant, previous, twin_id, seconds, rejection)
                try:
                    result = await attempt(sent)
                except Rejected as error:
                    rejection, attempts_left = error, attempts_left - 1
                    if error.code is not Code.VERSION_MISMATCH:
                        twin_id = _twin_to_read(sent, error)
                    elif adds_version and not attempts_left:
                        error.detail += f". {_BUSY}"
                    if not (twin_id and attempts_left):
                        raise
                else:
                    self._remember(meant, sent)
                    return result

    async def _next_form(
        self,
        meant: Sequence[Operation],
        previous: list[Operation],
        twin_id: str,
        seconds: float | None,
        rejection: Rejected | None,
    ) -> list[Operation]:
        """Returns what to send next, or raises the rejection if that is the previous form."""
        result = previous
        try:
            result = await self._amend(meant, twin_id, seconds)
        except LedgerError as reason:
            if rejection:
                rejection.detail += f". No other form can be written: {reason.message}"
        if rejection and result == previous:
            raise rejection
        return result

    async def _take_turn(self, twin_id: str, stack: AsyncExitStack, seconds: float | None) -> bool:
        """Keeps this connection's writes from outdating each other's reads; True if it waited."""
        lock = self._turns.setdefault(twin_id, asyncio.Lock())
        waits = lock.locked()
        try:
            async with asyncio.timeout(self._session.seconds(seconds)):
                await stack.enter_async_context(lock)
        except TimeoutError:
            detail = f"the change of {twin_id} was not sent in time. {_BUSY}"
            raise LedgerError(Code.VERSION_MISMATCH, detail) from None
        return waits

    async def _is_sure(self, receipt: TransactionReceipt, seconds: float | None) -> bool:
        """Returns whether a rejected transaction has really had no effect, and never will."""
        request = GetTransactionRequest(transaction_id=receipt.transaction_id)

        async def attempt(node: RemoteNode, seconds: float) -> TransactionStatus | None:
            if not self._session.is_own(node.endpoint):
                return None
            response = await node.ledger.GetTransaction(request, timeout=seconds)
            return TransactionStatus.from_message(response.status)

        async with best_effort(self._session, seconds):
            claimed = TransactionStatus(receipt.transaction_id, Stage.REJECTED, receipt)
            status = await self._session.read(attempt)
            status = status or await self._reads.prove_receipt(claimed, None)
            return status.receipt is not None and not status.receipt.committed
        return False

    def _remember(self, meant: Sequence[Operation], sent: Sequence[Operation]) -> None:
        if len(self._amended) >= _PATHS_MAX:
            self._amended.clear()
        self._amended.difference_update(_paths(meant))
        self._amended.update(_paths(a for a, b in zip(meant, sent, strict=True) if a != b))

    async def _amend(
        self, meant: Sequence[Operation], first_id: str, seconds: float | None
    ) -> list[Operation]:
        """Returns operations in the form that their twins need, if the first twin needs another.

        Raises:
            LedgerError: there is no such form, or it may not be sent.
        """
        result = await self._for_twin([*meant], first_id, seconds)
        if result == [*meant]:
            return result
        for twin_id in sorted({twin_id for twin_id, _ in _paths(meant)} - {first_id}):
            result = await self._for_twin(result, twin_id, seconds)
        check_operations(result, self._session.time.now_us)
        limits = self._session.limits
        if sum(packing.Room.of(limits).share(packing.Cost.of(each, limits)) for each in result) > 1:
            raise LedgerError(Code.TOO_LARGE, "with each object written whole")
        return result

    async def _for_twin(
        self, operations: list[Operation], twin_id: str, seconds: float | None
    ) -> list[Operation]:
        """Amends those of one twin. It is read each time: another model may have other values."""
        twin, named = None, []
        async with best_effort(self._session, seconds):
            if all(each.create_twin.twin_id != twin_id for each in operations):
                twin = await self._twin(twin_id)
            model = twin.model if twin else ""
            for each in operations:
                resolved = None
                if objects.changed_twin(each) == twin_id:
                    model = each.create_twin.model or each.migrate_twin.model or model
                    resolved = await self.model(model) if may_have_names(each) else None
                named.append(with_enum_values(each, resolved.parts) if resolved else each)
        return (
            objects.reshaped(named, twin_id, twin) if len(named) == len(operations) else operations
        )

    async def model(self, model_id: str) -> ResolvedModel | None:
        """Returns a registered model; None for a free label."""
        if model_id.startswith(CHECKED_PREFIX) and model_id not in self._resolved:
            records = await resolve(self._reads, model_id)
            if len(self._resolved) >= _MODELS_MAX:
                self._resolved.clear()
            self._resolved[model_id] = ResolvedModel.of(model_id, records)
        return self._resolved.get(model_id)

    async def _twin(self, twin_id: str) -> Twin:
        """Returns a twin whose values may be signed again: another member's node must prove it.

        A proof waits for certification, by which time a busy twin has another version.
        """

        async def attempt(node: RemoteNode, seconds: float) -> Twin | None:
            if not self._session.is_own(node.endpoint):
                return None
            request = GetTwinRequest(twin_id=twin_id, min_height=self._session.seen.height)
            response = await node.twins.GetTwin(request, timeout=seconds)
            return Twin.from_message(response.twin, response.height)

        return await self._session.read(attempt) or await self._reads.complete_twin(twin_id)


def _twin_to_read(operations: Sequence[Operation], rejection: Rejected) -> str:
    """Returns the twin of the rejected operation if another form may help, and else nothing."""
    index = rejection.receipt.failed_operation or 0
    if (
        isinstance(rejection, KeptOut)
        or rejection.code not in _AMENDABLE
        or index >= len(operations)
    ):
        return ""
    failed = operations[index]
    if rejection.code is Code.MODEL_VIOLATION:
        return objects.changed_twin(failed) if may_have_names(failed) else ""
    return failed.update_twin.twin_id or failed.create_twin.twin_id


def _paths(operations: Iterable[Operation]) -> set[tuple[str, str]]:
    return {
        (objects.changed_twin(each), path) for each in operations for path, _ in named_values(each)
    }

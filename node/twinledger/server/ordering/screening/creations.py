"""The twins that pending transactions create. A write may follow such a transaction at once.

A write to any other twin that does not exist is kept out of the blocks: its id may be mistyped, and
its values meant for a twin on which they are private.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.operations.parsed import ParsedOperation
from twinledger.core.twins.operations.series_exposure import with_asked
from twinledger.server.ordering.pool import Pool
from twinledger.v1.operation_pb2 import AnswerCommand, CreateTwin, Relate, Unrelate

type Awaited = dict[TransactionId, set[TwinId]]
"""For each waiting transaction, its twins that an earlier transaction is about to create."""

_SWEPT_MIN: Final = 1024


def written_twin(operation: ParsedOperation) -> TwinId | None:
    """Returns the twin that an operation creates or writes to, if it names one."""
    message = operation.kind.message
    if message is AnswerCommand and _only_makes_a_block(operation):
        return None
    name = "source_id" if message is Relate or message is Unrelate else "twin_id"
    return getattr(operation.value, name, None)


def _only_makes_a_block(operation: ParsedOperation) -> bool:
    """Clients answer request 0, which never exists, without a value to move block time on."""
    answer = operation.value
    return answer.number == 0 and answer.result is None and not answer.error


def written_twins(transaction: Transaction) -> set[TwinId]:
    """Returns those of all operations, also of the ones that are put up for approval."""
    twin_ids = (written_twin(operation) for _, operation in with_asked(transaction.operations))
    return {twin_id for twin_id in twin_ids if twin_id}


def created_twins(transaction: Transaction) -> set[TwinId]:
    """Returns the twins that a transaction creates, or asks others to create."""
    operations = (operation for _, operation in with_asked(transaction.operations))
    return {
        operation.value.twin_id for operation in operations if operation.kind.message is CreateTwin
    }


@dataclass(slots=True)
class Creations:
    """Used by the event loop only."""

    pool: Pool
    _creators: dict[TwinId, list[TransactionId]] = field(default_factory=dict)
    """The transactions that create each twin. Some may have left the pool."""
    _notes_until_sweep: int = _SWEPT_MIN

    def note(self, transaction: Transaction) -> None:
        """Takes note of a transaction that has entered the pool."""
        for operation in transaction.operations:
            if operation.kind.message is CreateTwin:
                self._creators.setdefault(operation.value.twin_id, []).append(transaction.id)
                self._notes_until_sweep -= 1
        if self._notes_until_sweep <= 0:
            self._creators = {
                twin_id: pending
                for twin_id, creators in self._creators.items()
                if (pending := [creator for creator in set(creators) if creator in self.pool])
            }
            self._notes_until_sweep = max(_SWEPT_MIN, len(self._creators))

    def awaited(self, batch: Iterable[Transaction]) -> Awaited:
        """Returns the twins that the pool, or the batch before each transaction, creates for it."""
        awaited: Awaited = {}
        created_before = set[TwinId]()
        for transaction in batch:
            twin_ids = {
                twin_id
                for twin_id in written_twins(transaction)
                if twin_id in created_before or self._is_pending(twin_id)
            }
            if twin_ids:
                awaited[transaction.id] = twin_ids
            created_before |= created_twins(transaction)
        return awaited

    def _is_pending(self, twin_id: TwinId) -> bool:
        return any(creator in self.pool for creator in self._creators.get(twin_id, ()))

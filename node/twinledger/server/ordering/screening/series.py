"""Finds the suspect transactions for private series. It does nothing before protocol 3.

A series also turns private when its twin is created, migrated or sold into a private model, and the
bytes of a block do not show that. But a leader has admitted all that it has not executed yet. So a
node notes the pending transactions that may have such an effect, and doubts their twins' samples.
"""

from collections.abc import Container
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY, load_protocol
from twinledger.core.execution.results import Execution
from twinledger.core.execution.transaction import Transaction
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.ledger.state import CountedState
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins import tallies
from twinledger.core.twins.operations.exposure import (
    CARRIERS,
    PUBLIC_SALT,
    SAMPLE_CARRIERS,
    kept_out,
)
from twinledger.core.twins.operations.series_exposure import exposed_value, has_default, with_asked
from twinledger.core.twins.private.bindings import PRIVATE_TWINS
from twinledger.core.twins.private.defaults import PRIVATE_MODELS
from twinledger.core.twins.reading import find_twin
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.screening.deferring import ANY_TWIN, SampleDeferrer
from twinledger.server.storage.chain.store import ChainStore
from twinledger.v1.operation_pb2 import Approve, CreateTwin, MigrateTwin, TransferTwin
from twinledger.v1.private_series_pb2 import BindSeries, SetPrivateModel

_PLAIN_MAX: Final = 1 << 17
_MOVES: Final = frozenset({CreateTwin, MigrateTwin, TransferTwin})
_TURNS: Final = frozenset({*_MOVES, BindSeries, SetPrivateModel, Approve})
_CARRIERS: Final = CARRIERS | SAMPLE_CARRIERS


@dataclass(slots=True)
class SeriesScreen:
    """Used by the event loop only, except for `is_suspect` and `refusal`.

    Attributes:
        is_on: Whether the members have voted for protocol 3.
    """

    chain: ChainStore
    pool: Pool
    deferring: SampleDeferrer
    is_on: bool = False
    _has_private: bool = False
    _has_models: bool = False
    _plain: set[TwinId] = field(default_factory=set)
    """Twins that exist, and have neither a private series nor a default."""
    _turning: dict[TwinId, dict[TransactionId, str]] = field(default_factory=dict)
    """The pending transactions that may make a twin's series private, with their first authors."""

    def __post_init__(self) -> None:
        if self.chain.applied_height is not None:
            self.is_on = Feature.PRIVATE_SERIES.is_in(load_protocol(self.chain).at(INT_MAX))
            self._has_private = tallies.has_private(self.chain)
            self._has_models = bool(self.chain.keys_after(PRIVATE_MODELS, PRIVATE_MODELS, 1))

    def executed(self, execution: Execution) -> bool:
        """Takes note of a stored block, and returns whether the pool must be screened again."""
        was_on = self.is_on
        if PROTOCOL_KEY in execution.writes or b"private" in execution.tallies:
            self.__post_init__()
        if not self.is_on:
            return False
        self._turning = {
            twin_id: pending
            for twin_id, noted in self._turning.items()
            if (
                pending := {
                    transaction_id: author
                    for transaction_id, author in noted.items()
                    if transaction_id in self.pool
                }
            )
        }
        if not self._has_private:
            return not was_on
        keys = [key for key in execution.writes if key.startswith((PRIVATE_MODELS, PRIVATE_TWINS))]
        events = b"TWIN_MIGRATED", b"TWIN_TRANSFERRED"
        moving = any(event in receipt for receipt in execution.receipts for event in events)
        if any(key.startswith(PRIVATE_MODELS) for key in keys):
            self._plain = set()
        self._plain -= {key.removeprefix(PRIVATE_TWINS).decode() for key in keys}
        if moving:
            self._plain -= {update.twin_id for update in execution.updates}
        return bool(keys or moving)

    def pooled(self, transaction: Transaction) -> None:
        """Takes note of a transaction that has entered the pool."""
        # A model may turn private while a move waits.
        turned = _twins(transaction, _TURNS)
        self.deferring.note(transaction.id, _twins(transaction, SAMPLE_CARRIERS), turned)
        if turned and not self._has_models:
            turned = _twins(transaction, _TURNS - _MOVES)
        for twin_id in turned:
            self._turning.setdefault(twin_id, {})[transaction.id] = transaction.authors[0].identity

    def follows_own_change(self, transaction: Transaction) -> bool:
        """Returns whether it has samples that a pending transaction of its author may make private.

        Those of others do not count, or anybody could keep a twin's samples out.
        """
        if not self._turning or transaction.id in self.pool:
            return False
        author = transaction.authors[0].identity
        twin_ids = _twins(transaction, SAMPLE_CARRIERS)
        return bool(twin_ids) and any(
            other == author and transaction_id in self.pool
            for twin_id in (*twin_ids, ANY_TWIN)
            for transaction_id, other in self._turning.get(twin_id, {}).items()
        )

    def is_doubtful(self, transaction: Transaction, logged: bytes | None) -> bool:
        """Returns whether a block that is not executed yet may make one of its twins private."""
        if not self._turning and logged == b"":
            return False
        return any(
            logged is None
            or twin_id.encode() in logged
            or any(
                transaction_id != transaction.id and transaction_id in self.pool
                for transaction_id in noted
            )
            for twin_id in _twins(transaction, _CARRIERS)
            for noted in (self._turning.get(twin_id, ()), self._turning.get(ANY_TWIN, ()))
        )

    def is_known_plain(self, transaction: Transaction) -> bool:
        """Returns whether it is certain without the disk that the state makes it no suspect."""
        for _, operation in with_asked(transaction.operations):
            message = operation.kind.message
            if message in (BindSeries, SetPrivateModel) or (
                self._has_private
                and (
                    message in _MOVES
                    or (message in _CARRIERS and operation.value.twin_id not in self._plain)
                )
            ):
                return False
        return True

    def is_suspect(self, state: CountedState, transaction: Transaction, plain: set[TwinId]) -> bool:
        """Reads the disk, in any thread. `plain` gains the twins that are to be remembered."""
        if not self.is_on:
            return False
        for twin_id in _twins(transaction, _CARRIERS) - plain:
            if find_twin(state, twin_id) is not None and not (
                tallies.private_count(state, twin_id) or has_default(state, twin_id)
            ):
                plain.add(twin_id)
        return self.refusal(state, transaction, plain) is not None

    def refusal(
        self, state: CountedState, transaction: Transaction, existing: Container[TwinId] = ()
    ) -> LedgerError | None:
        """Returns the refusal of a value that may be meant for a private series, in any thread.

        A twin that does not exist yet may be created in any member's private model.
        """
        created = _twins(transaction, {CreateTwin})
        for index, operation in with_asked(transaction.operations) if self._has_models else ():
            if operation.kind.message in SAMPLE_CARRIERS:
                twin_id = operation.value.twin_id
                if not (twin_id in existing or twin_id in created or find_twin(state, twin_id)):
                    return kept_out(Code.TWIN_NOT_FOUND, index)
        member = member_of(transaction.authors[0].identity)
        is_public = transaction.salt.startswith(PUBLIC_SALT)
        exposed = exposed_value(state, transaction.operations, member, is_public=is_public)
        return exposed.refusal() if exposed else None

    def remember(self, plain: set[TwinId]) -> None:
        """Takes what `is_suspect` has learnt since the last block that made anything private."""
        if len(self._plain) + len(plain) > _PLAIN_MAX:
            self._plain = set()
        self._plain |= plain


def _twins(transaction: Transaction, messages: Container[type]) -> set[TwinId]:
    operations = with_asked(transaction.operations)
    values = (operation.value for _, operation in operations if operation.kind.message in messages)
    return {getattr(value, "twin_id", ANY_TWIN) for value in values}

"""The part of `screening` that finds the suspects for private series. It rests before protocol 3.

A series also turns private when its twin is created, migrated or sold into a private model, and the
bytes of a block do not show that. But a leader has admitted all that it has not executed yet. So a
node notes the pending transactions that may have such an effect, and doubts their twins' samples.
"""

from collections.abc import Container
from dataclasses import dataclass, field
from typing import Final

from twinledger.consortium.governance.protocol import PROTOCOL_KEY, load_protocol
from twinledger.execution.results import Execution
from twinledger.execution.transaction import Transaction
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.names import TwinId, member_of
from twinledger.ledger.state import CountedState
from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.deferring import ANY_TWIN, Deferring
from twinledger.node.ordering.pool import Pool
from twinledger.storage.chain.store import ChainStore
from twinledger.twins import tallies
from twinledger.twins.operations.exposure import CARRIERS, PUBLIC_SALT, SAMPLE_CARRIERS
from twinledger.twins.operations.series_exposure import (
    Exposed,
    exposed_value,
    has_default,
    with_asked,
)
from twinledger.twins.private.bindings import PRIVATE_TWINS
from twinledger.twins.private.defaults import PRIVATE_MODELS, private_models_key
from twinledger.twins.reading import find_twin
from twinledger.v1.operation_pb2 import Approve, CreateTwin, MigrateTwin, TransferTwin
from twinledger.v1.private_series_pb2 import BindSeries, SetPrivateModel

_PROTOCOL: Final = 3
_PLAIN_MAX: Final = 1 << 17
_MOVES: Final = frozenset({CreateTwin, MigrateTwin, TransferTwin})
_TURNS: Final = frozenset({*_MOVES, BindSeries, SetPrivateModel, Approve})
_CARRIERS: Final = CARRIERS | SAMPLE_CARRIERS


@dataclass(slots=True)
class SeriesScreen:
    """Used by the event loop only, except for `is_suspect`.

    Attributes:
        is_on: Whether the members have voted for protocol 3.
    """

    chain: ChainStore
    pool: Pool
    deferring: Deferring
    is_on: bool = False
    _has_private: bool = False
    _has_models: bool = False
    _plain: set[TwinId] = field(default_factory=set)
    """Twins that exist, and have neither a private series nor a default."""
    _turning: dict[TwinId, dict[TransactionId, str]] = field(default_factory=dict)
    """The pending transactions that may make a twin's series private, with their first authors."""
    _absent_until_us: int = 0
    """When the last transaction expires that had samples of a twin which did not exist."""

    def __post_init__(self) -> None:
        if self.chain.applied_height is not None:
            self.is_on = load_protocol(self.chain).at(INT_MAX) >= _PROTOCOL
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
            if (pending := {each: author for each, author in noted.items() if each in self.pool})
        }
        if not self._has_private:
            return not was_on
        keys = [key for key in execution.writes if key.startswith((PRIVATE_MODELS, PRIVATE_TWINS))]
        events = [b"TWIN_MIGRATED", b"TWIN_TRANSFERRED"]
        if self._has_models and execution.header.time_us <= self._absent_until_us:
            events.append(b"TWIN_CREATED")
        moving = any(event in each for each in execution.receipts for event in events)
        if any(key.startswith(PRIVATE_MODELS) for key in keys):
            self._plain = set()
        self._plain -= {key.removeprefix(PRIVATE_TWINS).decode() for key in keys}
        if moving:
            self._plain -= {each.twin_id for each in execution.updates}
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
        author, twin_ids = transaction.authors[0].identity, _twins(transaction, SAMPLE_CARRIERS)
        return bool(twin_ids) and any(
            other == author and each in self.pool
            for twin_id in (*twin_ids, ANY_TWIN)
            for each, other in self._turning.get(twin_id, {}).items()
        )

    def is_doubtful(self, transaction: Transaction, logged: bytes | None) -> bool:
        """Returns whether a block that is not executed yet may make one of its twins private."""
        if not self._turning and logged == b"":
            return False
        return any(
            logged is None
            or twin_id.encode() in logged
            or any(each != transaction.id and each in self.pool for each in noted)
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
        """Reads the disk, in any thread. `plain` gains the twins that are to be remembered.

        A member with private models may mean one of them with a twin that does not exist.
        """
        if not self.is_on:
            return False
        unknown = _twins(transaction, SAMPLE_CARRIERS) - _twins(transaction, {CreateTwin})
        for twin_id in _twins(transaction, _CARRIERS):
            if twin_id in plain or find_twin(state, twin_id) is not None:
                unknown.discard(twin_id)
                if not (tallies.private_count(state, twin_id) or has_default(state, twin_id)):
                    plain.add(twin_id)
        member = member_of(transaction.authors[0].identity)
        if unknown:
            self._absent_until_us = max(self._absent_until_us, transaction.expires_at_us)
        if unknown and state.tally(private_models_key(member)):
            return True
        return exposed_in(state, transaction) is not None

    def remember(self, plain: set[TwinId]) -> None:
        """Takes what `is_suspect` has learnt since the last block that made anything private."""
        if len(self._plain) + len(plain) > _PLAIN_MAX:
            self._plain = set()
        self._plain |= plain


def exposed_in(state: CountedState, transaction: Transaction) -> Exposed | None:
    """Returns the first value of a transaction that is meant for a private series."""
    member = member_of(transaction.authors[0].identity)
    is_public = transaction.salt.startswith(PUBLIC_SALT)
    return exposed_value(state, transaction.operations, member, is_public=is_public)


def _twins(transaction: Transaction, messages: Container[type]) -> set[TwinId]:
    operations = with_asked(transaction.operations)
    values = (each.value for _, each in operations if each.kind.message in messages)
    return {getattr(each, "twin_id", ANY_TWIN) for each in values}

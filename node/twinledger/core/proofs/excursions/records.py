"""The states and receipts of an excursion's claim, each checked by itself under the head."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Event, Receipt
from twinledger.core.proofs.checking.case import STATES_MAX, check_receipts, disclosed_operations
from twinledger.core.proofs.checking.reads import (
    check_ascending,
    check_values,
    checked_part,
)
from twinledger.core.proofs.checking.trust import check_included, errors_as
from twinledger.core.proofs.claims import BlockState, ExcursionClaim
from twinledger.core.proofs.series.excerpts import require
from twinledger.core.twins.effects import Applied
from twinledger.core.twins.records import TwinRecord

_LIMIT: Final = f"it has 1 to {STATES_MAX} states, each of its twin alone"


@dataclass(frozen=True, slots=True)
class State:
    """The twin after a block.

    Attributes:
        leaves: Some records of its tree, decoded.
        values: The state values that no check has taken yet; None for a key that is absent.
    """

    header: BlockHeader
    twin: TwinRecord
    leaves: dict[str, Any]
    values: dict[bytes, bytes | None]

    def take(self, key: bytes) -> bytes | None:
        """Returns a value or its absence, which the file must prove; or raises PROOF_STATE."""
        require(key in self.values, f"it lacks the record {key.decode()}")
        return self.values.pop(key)


class Happened(NamedTuple):
    """An event of the twin in a receipt, with its operation if that is disclosed."""

    header: BlockHeader
    transaction_id: bytes
    event: Event
    applied: Applied | None


class Records:
    """The checked records of a claim.

    Attributes:
        states: Heights ascending.
        events: The events of the twin, in the ledger's order.
        operations: The disclosed ones.
        others: The other subjects that the receipts name, ascending.
    """

    def __init__(self, claim: ExcursionClaim, head: Checkpoint) -> None:
        """Raises PROOF_INCLUSION, PROOF_STATE, PROOF_PROPERTY or PROOF_TRANSACTION."""
        ids = [[twin.id for twin in state.twins] for state in claim.states]
        require(
            0 < len(ids) <= STATES_MAX and all(identifier == [claim.id] for identifier in ids),
            _LIMIT,
        )
        self.states = [_state(state, head) for state in claim.states]
        with errors_as(Code.PROOF_STATE):
            check_ascending([state.header.height for state in self.states])
        headers = [check_included(head, receipts.block) for receipts in claim.blocks]
        with errors_as(Code.PROOF_TRANSACTION):
            check_ascending([*(header.height for header in headers), self.last.header.height + 1])
            all_events = [*_events(claim, headers)]
        self.events = [
            happened
            for happened in all_events
            if happened.event.subject == claim.id and happened.event.version
        ]
        self.operations = [happened.applied for happened in all_events if happened.applied]
        subjects = {word for happened in all_events for word in happened.event.subject.split()}
        self.others = sorted(subjects - {claim.id, claim.rule})

    @property
    def last(self) -> State:
        """The newest state. The answer is as of its block."""
        return self.states[-1]

    def at(self, height: int) -> State | None:
        """Returns the state after a block, if the file has it."""
        return next((state for state in self.states if state.header.height == height), None)


def _state(state: BlockState, head: Checkpoint) -> State:
    header, (part,) = check_included(head, state.block), state.twins
    checked_part(header, part)
    check_values(header, state.values)
    leaves = {leaf.leaf.key.decode(): decode(leaf.leaf.record) for leaf in part.leaves}
    values = {proof.key: proof.value for proof in state.values}
    return State(header, TwinRecord.decode(TwinId(part.id), part.record), leaves, values)


def _events(claim: ExcursionClaim, headers: list[BlockHeader]) -> Iterator[Happened]:
    for header, block in zip(headers, claim.blocks, strict=True):
        check_receipts(header, block)
        for proof in block.receipts:
            receipt = Receipt.decode(proof.receipt)
            if not receipt.committed or receipt.effects:
                raise LedgerError(
                    Code.PROOF_TRANSACTION, "it is no leaf of a committed transaction"
                )
            is_bare = proof.transaction is None and not proof.effects
            known = (
                {}
                if is_bare
                else {
                    operation.operation_index: operation
                    for operation in disclosed_operations(receipt, proof)
                }
            )
            for index, event in enumerate(receipt.events):
                yield Happened(header, receipt.transaction_id, event, known.get(index))

"""Decides what may be proven to a caller: no more than plain reads would disclose to it.

A proof discloses more than its subject: the whole transaction around an update, or the key next to
an absent one. So some things that a caller may read are not proven to it. Nothing that it may not
read is ever proven to it. The hashes of a neighbour are disclosed only for the empty periods of a
series, without which no range of totals could be proven (docs/design/twins.md). And a receipt names
the twins that rules changed after its transaction, with their versions, even if they are hidden.

A node asks before it builds a claim, and a mirror before it passes on a proof from its node.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.ledger.state import StateView
from twinledger.core.ledger.transaction import operation_messages
from twinledger.core.ledger.trees.state_proof import End, StateProof
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.claims import AbsentClaim, PropertyClaim, StateClaim
from twinledger.core.twins.approvals import ApprovalRecord, find_approval
from twinledger.core.twins.private.bindings import find_private_series, find_private_twin
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.core.twins.state_kinds import (
    Readers,
    StateLeafKind,
    kind_of,
    state_leaf_kind,
)
from twinledger.core.twins.visibility import Visibility
from twinledger.v1 import twin_service_pb2 as pb

MAX_ASKED: Final = 1_000
"""The most keys or transactions that one question may name."""

_OF_APPROVALS: Final = ("ask_approval", "decline")
"""The operations that hold what only an approval's readers may read."""


class BlockContent(NamedTuple):
    """A block's executed transactions, their receipts, and the updates of twins that they made."""

    transactions: Sequence[bytes]
    receipts: Sequence[bytes]
    updates: Iterable[pb.TwinUpdate]


@dataclass(slots=True)
class ProofVisibility:
    """One caller's visibility, for proofs. Used in one thread, for one call.

    Attributes:
        visibility: The caller's view of the newest state.
        block_at: Returns the block at a height, or raises PRUNED.
    """

    visibility: Visibility[StateView]
    block_at: Callable[[int], BlockContent]
    _blocks: dict[int, dict[int | bytes, bool]] = field(default_factory=dict)
    _approvals: dict[str, bool] = field(default_factory=dict)

    def require_twin(self, twin_id: TwinId) -> None:
        """Raises TWIN_NOT_FOUND for a hidden twin and a missing one alike."""
        self.visibility.load(twin_id)

    def knows(self, twin_id: TwinId) -> bool:
        """Returns whether a twin exists and is visible to the caller."""
        return self.visibility.knows(twin_id)

    def readable_keys(self, twin_id: TwinId, keys: Iterable[bytes]) -> list[bytes]:
        """Returns those keys of a twin's tree that the caller may read."""
        return [key for key in keys if self.visibility.reads_leaf(twin_id, key)]

    def require_leaf(self, twin_id: TwinId, key: bytes) -> None:
        """Raises ACCESS_DENIED unless the caller may read a key of a twin's tree."""
        if not self.visibility.reads_leaf(twin_id, key):
            raise _denied("it is hidden from this identity")

    def private_series_keys(self, twin_id: TwinId) -> set[str]:
        """Returns the keys ``telemetry/SERIES`` of a twin's series that are private."""
        private = find_private_twin(self.visibility.state, twin_id)
        return set(map(series_leaf_key, private.series if private else ()))

    def hidden_bindings(self, twin_id: TwinId, series: str) -> set[int]:
        """Returns the numbers of a series' bindings of which the caller is no reader.

        Raises:
            LedgerError: ACCESS_DENIED if the twin's access rules hide the series.
        """
        self.require_leaf(twin_id, series_leaf_key(series).encode())
        record = find_private_series(self.visibility.state, twin_id, series)
        bindings = enumerate(record.bindings if record else ())
        return {
            number for number, binding in bindings if not binding.is_read_by(self.visibility.reader)
        }

    def require_whole(self) -> None:
        """Raises ACCESS_DENIED unless the caller may read everything."""
        if not self.visibility.sees_all:
            raise _denied("it is for admins and auditors")

    def require_state(self, key: bytes) -> None:
        """Checks that the caller may read a key of the state tree.

        Raises:
            LedgerError: ACCESS_DENIED, also for a key of no known kind; BAD_TWIN_ID.
        """
        if self.visibility.sees_all:
            return
        kind = kind_of(key, Code.ACCESS_DENIED)
        if kind.readers is Readers.EVERYONE:
            return
        if kind.readers is Readers.APPROVAL_READERS:
            raw = self.visibility.state.get(key)
            if raw and self.visibility.reads_approval(ApprovalRecord.decode(0, raw)):
                return
        elif isinstance(kind, StateLeafKind) and kind.readers is not Readers.NOBODY_ELSE:
            twin_id, path = kind.part(key[len(kind.prefix) :].decode("ascii", "replace"))
            if self.visibility.reads_kind(kind, twin_id, path):
                return
            if path:
                raise _denied(f"{path} of {twin_id} is hidden from this identity")
        raise _denied("a value that is hidden from this identity")

    def require_no_neighbour(self, claim: StateClaim | PropertyClaim | AbsentClaim) -> None:
        """Refuses a proof of absence that discloses another key, unless the caller may read all."""
        if self.visibility.sees_all:
            return
        for raw in _absences(claim):
            if StateProof.decode(raw).end is End.OTHER_LEAF:
                raise _denied("the proof of absence would disclose another entry")

    def shows_transaction(self, height: int, index: int) -> bool:
        """Returns whether the caller may read all of a transaction of twins or approvals.

        Its effects do not count: the receipt's leaf has only their twins and ids.

        Raises:
            LedgerError: PRUNED when its body is not kept any more.
        """
        return self._shows(height, index)

    def shows_effect(self, height: int, effect_id: bytes) -> bool:
        """Returns whether the caller may read all of an effect. Having caused it is not enough."""
        return self._shows(height, effect_id)

    def _shows(self, height: int, key: int | bytes) -> bool:
        if self.visibility.sees_all:
            return True
        if height not in self._blocks:
            self._blocks[height] = self._judge_block(height)
        return self._blocks[height].get(key, False)

    def _judge_block(self, height: int) -> dict[int | bytes, bool]:
        """Returns whether the caller may see each transaction, by index, and each effect, by id."""
        judged: dict[int | bytes, bool] = {}
        transactions, receipts, updates = self.block_at(height)
        by_index = {
            index: [*own] for index, own in groupby(updates, attrgetter("origin.cursor.index"))
        }
        for index, (raw, stored) in enumerate(zip(transactions, receipts, strict=True)):
            receipt = Receipt.decode(stored)
            if not receipt.committed:
                continue
            seen = list(self._sees_others(raw, receipt))
            # Commitments hide their samples. Any operation beside them needs a reason of its own.
            approved = [{event.kind for event in receipt.events} == {EventKind.SEGMENT_COMMITTED}]
            for update in by_index.get(index, ()):
                if update.effect_id:
                    judged[update.effect_id] = self._sees(update)
                    approved.append(bool(update.approval) and judged[update.effect_id])
                else:
                    seen.append(self._sees(update))
            if seen and not all(seen):
                judged[index] = self.visibility.reader.identity in _authors(raw)
            else:
                # Approving discloses a number and a hash, and is needed to prove the effects.
                numbers = [
                    event.subject for event in receipt.events if event.kind is EventKind.APPROVED
                ]
                judged[index] = any((*seen, *approved)) or any(map(self._reads_approval, numbers))
        return judged

    def _sees_others(self, raw: bytes, receipt: Receipt) -> Iterator[bool]:
        """Yields whether the caller may read each operation with secrets that updates no twin."""
        if all(event.version for event in receipt.events):
            return
        operations = operation_messages(signed_transactions.split(raw).body)
        for operation, event in zip(operations, receipt.events, strict=False):
            if operation.WhichOneof("kind") in _OF_APPROVALS:
                yield self._reads_approval(event.subject)
            elif operation.HasField("recount_samples"):
                recount = operation.recount_samples
                yield self.visibility.reads_series(TwinId(recount.twin_id), recount.series)
            elif operation.HasField("trigger_rule"):
                yield self.knows(TwinId(operation.trigger_rule.twin_id))

    def _reads_approval(self, number: str) -> bool:
        if number not in self._approvals:
            approval = find_approval(self.visibility.state, int(number))
            self._approvals[number] = approval is not None and self.visibility.reads_approval(
                approval
            )
        return self._approvals[number]

    def _sees(self, update: pb.TwinUpdate) -> bool:
        return self.knows(TwinId(update.twin_id)) and self.visibility.update(update) == update

    def proves_outcome(self, height: int, index: int, transaction: bytes) -> bool:
        """Returns whether a transaction may be proven: the caller may read it, or is an author."""
        reader = self.visibility.reader
        return self.shows_transaction(height, index) or reader.identity in _authors(transaction)


def _authors(raw: bytes) -> Sequence[str]:
    try:
        return signed_transactions.authors(signed_transactions.split(raw))
    except LedgerError:
        return ()  # a faulty leader can put anything into a block


def _absences(claim: StateClaim | PropertyClaim | AbsentClaim) -> list[bytes]:
    if isinstance(claim, AbsentClaim):
        return [claim.proof]
    if isinstance(claim, PropertyClaim):
        return [claim.proof] if claim.leaf is None else []
    return [
        proof.proof
        for proof in claim.values
        if proof.value is None and not state_leaf_kind(proof.key, Code.BAD_REQUEST).proves_gaps
    ]


def _denied(detail: str) -> LedgerError:
    return LedgerError(Code.ACCESS_DENIED, detail)

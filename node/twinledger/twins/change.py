"""What every update of a twin has in common: where it stands, and how it moves the history on."""

from __future__ import annotations

from dataclasses import dataclass

from twinledger.consortium.identities import IdentityRecord
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import MemberName
from twinledger.ledger.receipt import Event, EventKind
from twinledger.ledger.state import StateDraft
from twinledger.ledger.transaction import TransactionId
from twinledger.twins import state_keys
from twinledger.twins.history import next_head
from twinledger.twins.records import Origin, Twin
from twinledger.twins.tree import leaf_salt


@dataclass(frozen=True, slots=True)
class Place:
    """Where an operation stands in the chain, and who asks for it.

    Attributes:
        transaction_id: Its transaction.
        authors: The transaction's authors, as registered now; none of them is revoked.
        block_time_us: The block's time.
        height: The block.
        index: The transaction's place in the block.
        operation_index: The operation's place in the transaction.
        salt: The transaction's 16 random bytes.
    """

    transaction_id: TransactionId
    authors: tuple[IdentityRecord, ...]
    block_time_us: int
    height: int
    index: int
    operation_index: int
    salt: bytes

    @property
    def first_member(self) -> MemberName:
        """The member that owns what is created here."""
        return self.authors[0].member

    def leaf_salt(self, key: bytes) -> bytes:
        """The salt of what the operation writes at a key of its twin's tree."""
        return leaf_salt(self.salt, self.operation_index, key)

    def origin(self, observed_at_us: int | None) -> Origin:
        """The origin of what the operation writes."""
        return Origin(
            self.transaction_id,
            tuple([author.identity for author in self.authors]),
            observed_at_us,
            self.block_time_us,
            self.height,
            self.index,
        )


def check_version(twin: Twin, expected: int | None) -> None:
    """Compare-and-set: refuses a twin of another version with VERSION_MISMATCH."""
    if expected is not None and twin.version != expected:
        raise LedgerError(
            Code.VERSION_MISMATCH, f"{twin.twin_id} has {twin.version}, not {expected}"
        )


def store_update(
    state: StateDraft, twin: Twin, place: Place, kind: EventKind, property_count: int | None = None
) -> Event:
    """Keeps a twin as its newest version, and tells of it."""
    after = next_version(twin, place, property_count)
    state.put(state_keys.twin_key(after.twin_id), after.encode())
    return Event(kind, after.twin_id, after.version)


def next_version(twin: Twin, place: Place, property_count: int | None = None) -> Twin:
    """The twin after one more update: version and history head move on together.

    Its property root stays behind: it is computed once, when the whole block is judged.
    """
    version = twin.version + 1
    count = twin.property_count if property_count is None else property_count
    head = next_head(
        twin.history_head,
        twin.twin_id,
        version,
        place.transaction_id,
        place.operation_index,
        place.height,
        Timestamp(place.block_time_us),
    )
    # Not dataclasses.replace: that takes three times as long, and this is the hot path.
    return Twin(
        twin.twin_id,
        twin.model,
        twin.owner,
        version,
        head,
        twin.retired,
        twin.successor_id,
        count,
        twin.property_root,
        twin.property_height,
    )

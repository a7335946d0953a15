"""`Draft` collects the proofs of a case, and checks rights and size for each addition."""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import fields, is_dataclass, replace
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_proof import End
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.building.histories import BlockTrees
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.proofs.claims import (
    BlockReceipts,
    BlockState,
    CaseClaim,
    LeafProof,
    PartProof,
    ReceiptProof,
)
from twinledger.core.proofs.visibility import ProofVisibility
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.effects import EffectRecord
from twinledger.core.twins.private.bindings import private_leaf_key, private_twin_key
from twinledger.mirror.cases.scope import LARGER

_MISSES_MAX: Final = 5
"""A queue stops after this many items that do not fit: each try costs a proof."""
_BULKY_BYTES: Final = 2_000
"""An item of more that cannot fit is passed over without a try, so that it shuts out no others."""


class Slot(NamedTuple):
    """The position of a record in the claim. Slots of one kind sort as the claim lists them."""

    kind: str
    height: int
    holder: Any = None
    key: Any = None


Piece: TypeAlias = dict[Slot, Any]
"""Records that enter the claim together or not at all, with the blocks and twins they need."""


class Draft:
    """The pieces of a claim so far.

    Attributes:
        room: The bytes that may still be added.
    """

    def __init__(self, builder: Builder, rights: ProofVisibility, room: int) -> None:
        self.room = room
        self._builder, self._rights = builder, rights
        self._records: Piece = {}
        self._trees = lru_cache(2)(lambda height: BlockTrees(builder, height))

    def copy(self) -> "Draft":
        """Returns a draft with the same pieces, which grows by itself."""
        other = Draft(self._builder, self._rights, self.room)
        other._records = {**self._records}
        return other

    @property
    def state_heights(self) -> list[int]:
        """The heights of the states that show a twin."""
        return sorted({slot.height for slot in self._records if slot.kind == "twin"})

    def records(self, kind: str) -> list[tuple[Slot, Any]]:
        """Returns the records of one kind, in order."""
        slots = sorted(slot for slot in self._records if slot.kind == kind)
        return [(slot, self._records[slot]) for slot in slots]

    def cost(self, piece: Piece) -> int:
        """Returns the bytes that a piece would add."""
        return sum(size_of(record) for slot, record in piece.items() if slot not in self._records)

    def add(self, piece: Piece, bytes_max: int | None = None) -> bool:
        """Adds a piece if it fits into the room and into `bytes_max`."""
        fits = self.cost(piece) <= (self.room if bytes_max is None else min(self.room, bytes_max))
        if fits:
            self.insist(piece)
        return fits

    def insist(self, piece: Piece) -> None:
        """Adds a piece whatever its size."""
        self.room -= self.cost(piece)
        self._records |= piece

    def remove_values(self, piece: Piece) -> None:
        """Removes the state values of a piece that was added."""
        for slot in piece:
            if slot.kind == "value":
                self.room += size_of(self._records.pop(slot))

    # Pieces.

    def twin(
        self,
        height: int,
        twin_id: str,
        keys: Iterable[str] = (),
        keeps: Callable[[LeafProof], bool] = lambda _: True,
    ) -> Piece:
        """Returns a twin's record with those leaves that exist, are readable and are kept."""
        twin = TwinId(twin_id)
        self._rights.require_twin(twin)
        # The leaf of a private series has its last public sample, which would pass for the latest.
        stale = self._rights.private_series_keys(twin)
        readable = self._rights.readable_keys(
            twin, [key.encode() for key in keys if key not in stale]
        )
        piece = self._state(height)
        for part in parts_claim(self._builder, {twin: readable}, height).twins:
            piece[Slot("twin", height, twin)] = replace(part, leaves=())
            for leaf in filter(keeps, part.leaves):
                piece[Slot("leaf", height, twin, leaf.leaf.key)] = leaf
        return piece

    def values(self, height: int, keys: Sequence[bytes]) -> Piece:
        """Returns values of the state tree, or their absence."""
        for key in keys:
            self._rights.require_state(key)
        claim = state_claim(self._builder, keys, height)
        self._rights.require_no_neighbour(claim)
        values = {Slot("value", height, key=proof.key): proof for proof in claim.values}
        return self._state(height) | values

    def present(self, height: int, keys: Sequence[bytes]) -> Piece:
        """Returns those values of the state tree that exist."""
        state = self._builder.chain.state
        return self.values(height, [key for key in keys if state(key, height).value is not None])

    def is_public(self, height: int, twin_id: TwinId, series: str) -> tuple[bytes, Piece]:
        """Returns the proof that a series is not private: in the twin's tree, or else a piece.

        In the twin's tree it may end at the hashes of another entry, which must not be hidden.
        In the state tree it discloses what an empty period of totals does.
        """
        chain = self._builder.chain
        key = private_leaf_key(series).encode()
        proof = chain.twin_property(twin_id, key, height).proof
        may = self._rights.visibility
        if proof and (may.sees_all or may.reads_all_of(twin_id) or proof.end is End.EMPTY):
            return proof.encode(), {}
        (value,) = state_claim(self._builder, [private_twin_key(twin_id)], height).values
        if value.value is not None:
            detail = (
                f"to prove that {series} has no private readings, you must read all of {twin_id}"
            )
            raise LedgerError(Code.ACCESS_DENIED, detail)
        return b"", {Slot("value", height, key=value.key): value}

    def series(self, height: int, name: str, claim: Any) -> Piece:
        """Returns a node's claim of a private series after a block, under the draft's head."""
        state = replace(claim.state, block=self._builder.block(height))
        return {Slot("private", height, name): replace(claim, state=state)}

    def header(self, height: int) -> Piece:
        """Returns a block without receipts, which proves its time."""
        return {Slot("block", height): BlockReceipts(self._builder.block(height), ())}

    def may_disclose(self, height: int, index: int, signed: bytes, effect: bytes) -> bool:
        """Returns whether the asker may have a receipt with one effect, or with its transaction.

        A receipt names the twins of all operations, so it needs the right to the transaction too.
        """
        return self._rights.proves_outcome(height, index, signed) and (
            not effect or self._rights.shows_effect(height, effect)
        )

    def operation(self, height: int, index: int, signed: bytes, effect: bytes) -> Piece | None:
        """Returns such a receipt; None if it is hidden."""
        if not self.may_disclose(height, index, signed, effect):
            return None
        return self.public_operation(height, index, signed, effect)

    def public_operation(self, height: int, index: int, signed: bytes, effect: bytes) -> Piece:
        """Returns the receipt of a transaction that has only what everybody may read."""
        outcome = self._trees(height).outcome(index, lambda _, candidate: candidate == effect)
        receipt = ReceiptProof(outcome.receipt, outcome.receipt_path, outcome.sides, None)
        piece = self.header(height) | {Slot("receipt", height, index): receipt}
        if effect:
            (raw,) = outcome.effects
            return piece | {Slot("effect", height, index, EffectRecord.decode(raw).index): raw}
        return piece | {Slot("transaction", height, index): signed_transactions.split(signed)}

    def _state(self, height: int) -> Piece:
        return {Slot("state", height): BlockState(self._builder.block(height), (), ())}

    # The result.

    def claim(self, twin_id: str) -> CaseClaim:
        """Returns the claim of everything that was added."""
        inside = defaultdict[tuple[Any, ...], list[Any]](list)
        for kind in ("leaf", "value", "effect"):
            for slot, record in self.records(kind):
                inside[slot[:3]].append(record)
        twins = defaultdict[int, list[PartProof]](list)
        for (_, height, holder, _), part in self.records("twin"):
            twins[height].append(replace(part, leaves=tuple(inside["leaf", height, holder])))
        receipts = defaultdict[int, list[ReceiptProof]](list)
        for (_, height, index, _), receipt in self.records("receipt"):
            effects = inside["effect", height, index]
            signed = self._records.get(Slot("transaction", height, index))
            receipts[height].append(replace(receipt, transaction=signed, effects=tuple(effects)))
        states = (
            BlockState(state.block, tuple(twins[height]), tuple(inside["value", height, None]))
            for (_, height, _, _), state in self.records("state")
        )
        blocks = (
            BlockReceipts(stored.block, tuple(receipts[slot.height]))
            for slot, stored in self.records("block")
        )
        private = (entry for _, entry in self.records("private"))
        return CaseClaim(twin_id, tuple(states), tuple(blocks), tuple(private))


def size_of(record: Any) -> int:
    """Returns at least the size of a claim's record in a bundle."""
    if is_dataclass(record):
        entries = (
            size_of(field.name) + size_of(getattr(record, field.name)) for field in fields(record)
        )
        return len(encode({})) + sum(entries)
    if isinstance(record, tuple):
        return len(encode([])) + sum(map(size_of, record))
    return len(encode(record))


class Queue[Item]:
    """Items that wait for room, the most important first.

    Attributes:
        items: The items that are listed.
        total: The number of items, with those that were too many to list.
        added: The items that are in the draft.
        refused: How many could not be added for each reason but size.
    """

    def __init__(
        self,
        items: Sequence[Item],
        piece_of: Callable[[Item], Piece | str | None],
        total: int = 0,
        least_bytes: Callable[[Item], int] = lambda _: 0,
    ) -> None:
        """`piece_of` returns an item's piece, or the reason why there is none; None if not yet.

        `least_bytes` returns a lower bound of that piece's cost, without making it.
        """
        self.items = items
        self.total = max(total, len(items))
        self._least_bytes = least_bytes
        self.added: list[Item] = []
        self.refused = defaultdict[str, int](int)
        self._waiting = deque(items)
        self._piece_of = piece_of

    @property
    def cut(self) -> int:
        """How many are missing for lack of room."""
        return self.total - len(self.added) - sum(self.refused.values())

    def fill(self, draft: Draft, bytes_max: int) -> None:
        """Adds items until they have used `bytes_max`, or the draft is full."""
        floor = max(draft.room - bytes_max, 0)
        missed = list[Item]()
        tries_left = _MISSES_MAX
        while self._waiting and tries_left and draft.room > floor:
            item = self._waiting.popleft()
            if self._least_bytes(item) > max(draft.room - floor, _BULKY_BYTES):
                missed.append(item)
                continue
            piece = self._piece_of(item)
            if isinstance(piece, str):
                self.refused[piece] += 1
            elif piece is not None and draft.add(piece, draft.room - floor):
                self.added.append(item)
            else:
                missed.append(item)
                tries_left -= 1
        self._waiting.extendleft(reversed(missed))

    def omissions(self, one: str, many: str = "", advice: str = LARGER) -> Iterator[str]:
        """Yields a sentence for each reason for which items are missing; `one` is their noun."""
        whole = plural(self.total, one, many)
        for reason, count in self.refused.items():
            yield f"{count:,} of {whole}: {reason}."
        if self.cut:
            yield f"{self.cut:,} of {whole}: there is no room. {advice}"

"""Builds the claims behind proven reads: blocks, state values, parts of twins, transactions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.builder import Builder, disclosed, too_large
from twinledger.core.proofs.building.histories import BlockTrees, ReadableEffect, no_effect
from twinledger.core.proofs.building.sources import UpdateLocation
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.claims import (
    BlockClaim,
    BlockOutcomes,
    LeafProof,
    OutcomeProof,
    PartProof,
    PartsClaim,
    StateClaim,
    TransactionsClaim,
    ValueProof,
)
from twinledger.core.twins.state_keys import twin_key

PAGE_BYTES: Final = 4 << 20
"""A page of transactions ends once it exceeds this size. A bundle's limit is higher."""

Readable = Callable[[int, int], bool]
"""Returns whether the transaction at a height and index may be disclosed."""


def block_claim(builder: Builder, height: int) -> BlockClaim:
    """Returns the claim of a whole block.

    Raises:
        LedgerError: HEIGHT_NOT_REACHED; PRUNED if its body was pruned.
    """
    height = builder.certified(height)
    chain = builder.chain
    return BlockClaim(
        builder.block(height), tuple(chain.transactions(height)), tuple(chain.receipts(height))
    )


def state_claim(builder: Builder, keys: Iterable[bytes], height: int | None = None) -> StateClaim:
    """Returns the claim of state values after a block, by default the newest certified one.

    Raises:
        LedgerError: HEIGHT_NOT_REACHED, PRUNED, PROOF_TOO_LARGE; BAD_REQUEST for a key of a twin's
            own tree.
    """
    height = builder.certified(height)
    values = []
    size = 0
    for key in sorted(set(keys)):
        entry = builder.chain.state(key, height)
        size += len(entry.value or b"")
        if size > MAX_BYTES:  # at once: a thousand models would take most of a gigabyte
            raise too_large()
        values.append(ValueProof(key, entry.value, entry.proof.encode()))
    return StateClaim(builder.block(height), tuple(values))


def parts_claim(
    builder: Builder, wanted: Mapping[TwinId, Iterable[bytes]], height: int | None = None
) -> PartsClaim:
    """Returns the claim of twins' records and their `wanted` leaves. Absent ones are left out.

    Raises:
        LedgerError: HEIGHT_NOT_REACHED, PRUNED, PROOF_TOO_LARGE.
    """
    height = builder.certified(height)
    twins = []
    size = 0
    for twin_id, keys in sorted(wanted.items()):
        entry = builder.chain.state(twin_key(twin_id), height)
        if entry.value is None:
            continue
        leaves = []
        for leaf in _leaves(builder, twin_id, keys, height):
            size += len(leaf.leaf.record)
            if size > MAX_BYTES:  # at once: a thousand large values would take a gigabyte
                raise too_large()
            leaves.append(leaf)
        twins.append(PartProof(twin_id, entry.value, entry.proof.encode(), tuple(leaves)))
    return PartsClaim(builder.block(height), tuple(twins))


def _leaves(
    builder: Builder, twin_id: TwinId, keys: Iterable[bytes], height: int
) -> Iterator[LeafProof]:
    for key in sorted(set(keys)):
        part = builder.chain.twin_property(twin_id, key, height)
        if part.leaf is not None and part.proof is not None:
            yield LeafProof(disclosed([part.leaf])[0], part.proof.encode())


def updates_claim(
    builder: Builder,
    twin_id: TwinId,
    after_version: int,
    limit: int,
    readable: Readable,
    readable_effect: ReadableEffect = no_effect,
) -> TransactionsClaim:
    """Returns the claim of the transactions of a twin's updates after a version, as many as fit.

    Transactions that may not be disclosed are left out, but their blocks stay in the claim.

    Raises:
        LedgerError: PRUNED if a block's body was pruned.
    """
    updates = [
        update
        for update in builder.chain.updates(twin_id, after_version, limit)
        if update.height < builder.size
    ]
    blocks: list[BlockOutcomes] = []
    size = 0
    for height, group in groupby(updates, key=_height_of):
        block = _block_outcomes(
            builder,
            height,
            (update.transaction_index for update in group),
            readable,
            readable_effect,
        )
        blocks.append(block)
        for transaction in block.transactions:
            size += sum(
                map(len, (transaction.transaction, transaction.receipt, *transaction.effects))
            )
        if size > PAGE_BYTES:
            break
    # A claim needs at least one block: the newest, if there are no updates.
    return TransactionsClaim(
        tuple(blocks) or (_block_outcomes(builder, builder.size - 1, (), readable, no_effect),)
    )


def block_transactions_claim(
    builder: Builder,
    height: int,
    indexes: Sequence[int],
    readable: Readable,
    readable_effect: ReadableEffect = no_effect,
) -> TransactionsClaim:
    """Returns the claim of a block's transactions at `indexes`, or of only its header.

    Raises:
        LedgerError: HEIGHT_NOT_REACHED; PRUNED if its body was pruned.
    """
    height = builder.certified(height)
    return TransactionsClaim(
        (_block_outcomes(builder, height, indexes, readable, readable_effect),)
    )


def _block_outcomes(
    builder: Builder,
    height: int,
    indexes: Iterable[int],
    readable: Readable,
    readable_effect: ReadableEffect,
) -> BlockOutcomes:
    wanted = sorted({index for index in indexes if readable(height, index)})
    outcomes: list[OutcomeProof] = []
    if wanted:
        trees = BlockTrees(builder, height)
        outcomes = [trees.outcome(index, readable_effect) for index in wanted if index < len(trees)]
    return BlockOutcomes(builder.block(height), tuple(outcomes))


def _height_of(update: UpdateLocation) -> int:
    return update.height

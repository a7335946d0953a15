"""Blocks and transactions, with the same rights as at a node.

Every identity may read headers. A block's transactions are for admins and auditors; others get a
transaction only if an identity of their member signed it, and it triggered no rule.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Any, Final

from sqlalchemy import Row, Select, select

from twinledger.client.internal.reading import body_of
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import head_of
from twinledger.core.ledger.json_form import operation_json, record_to_json
from twinledger.core.ledger.receipt import (
    APPROVAL_KINDS,
    RULE_KINDS,
    Event,
    EventKind,
    Firing,
    Outcome,
    Receipt,
    Refusal,
    firings,
)
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.mirror.database import schema
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import Paging, check_limit, split
from twinledger.mirror.reading.sql.lookups import clamped
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import Operation

_BLOCKS: Final = schema.blocks.c
_TRANSACTIONS: Final = schema.transactions.c
_ATTEMPTS: Final = schema.approval_attempts.c
_TRANSACTION_ID_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class BlockSummary:
    """A block without its transactions.

    Attributes:
        transactions: Their number; None if the mirror lacks the body or the reader may not see it.
        certified_by: The members that signed it or a later block. They may have joined since.
    """

    height: int
    time_us: int
    hash: bytes
    transactions: int | None
    certified_by: tuple[str, ...]
    header: BlockHeader


@dataclass(frozen=True, slots=True)
class ApprovalAttempt:
    """An attempt to execute an approval, after a transaction that approved it.

    Attributes:
        approval: The approval's number.
        executed: If false, an operation was refused. Nothing changed, and the approval stayed open.
        code: The node's reason for that, which no proof covers; None if it was executed.
        detail: Its particulars, only for those who read everything; else empty.
    """

    approval: int
    executed: bool
    height: int
    block_time_us: int
    code: str | None
    detail: str


@dataclass(frozen=True, slots=True)
class Transaction:
    """A transaction in a block.

    Attributes:
        code: The node's reason why it had no effect, which no proof covers; None if it had one.
        failed_operation: The index of the operation that failed, according to the node; or None.
        operations: As they were signed. Empty if the bytes are malformed. They and `authors` are
            empty for a reader who neither signed nor reads all: a node gives it only the receipt.
            In JSON, an operation with a malformed value is null.
        sentences: For each operation, the words that follow its authors (`asked to`, if rejected).
        events: One for each operation, then those of the approvals and rules that it set off.
        approval_attempts: The approvals that it set off; absent if there are none.
        firings: The rules that it set off. Only readers of everything get a failure's particulars.
    """

    transaction_id: bytes
    height: int
    index: int
    block_time_us: int
    authors: tuple[str, ...]
    outcome: Outcome
    code: str | None
    failed_operation: int | None
    operations: tuple[Operation, ...]
    sentences: tuple[str, ...]
    events: tuple[Event, ...]
    firings: tuple[Firing, ...]
    approval_attempts: tuple[ApprovalAttempt, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form, which has `approval_attempts` only if there are any."""
        without = () if self.approval_attempts else ["approval_attempts"]
        operations = [*map(operation_json, self.operations)]
        return record_to_json(self, without=without, operations=operations)


def blocks(view: View, *, limit: int = 100, after: str | None = None) -> Page[BlockSummary]:
    """Returns blocks, the newest first."""
    check_limit(limit)
    paging = Paging.resume(view, after, "blocks", int)
    query = select(schema.blocks).where(_BLOCKS.height <= paging.view.height)
    if paging.position:
        query = query.where(_BLOCKS.height < paging.position[0])
    rows = view.rows(query.order_by(_BLOCKS.height.desc()).limit(limit + 1))
    rows, last = split(rows, limit, lambda row: [row.height])
    return paging.page([_summary(view, row) for row in rows], last)


def block(view: View, height: int) -> BlockSummary:
    """Returns one block, or raises BLOCK_NOT_FOUND."""
    query = select(schema.blocks).where(_BLOCKS.height == height)
    row = view.row(query) if 0 <= height <= view.height else None
    if row is None:
        raise LedgerError(Code.BLOCK_NOT_FOUND, f"the newest height is {view.height}")
    return _summary(view, row)


def certifying_head(view: View) -> tuple[int, tuple[str, ...]] | None:
    """Returns the block that the mirror's newest certificate is for, and the members that signed.

    It covers all earlier blocks. After a recovery has cut blocks off, there is none for a moment.
    """
    proof = view.scalar(select(schema.mirror.c.proof))
    if proof is None:
        return None
    signers = view.scalar(select(_BLOCKS.certified_by).order_by(_BLOCKS.height.desc()).limit(1))
    return head_of(Bundle.decode(proof).head.certificate).height, tuple(signers.split())


def hashes(view: View, heights: Collection[int]) -> dict[int, str]:
    """Returns the hashes of the blocks at `heights` in hex, by height."""
    return dict(view.rows(select(_BLOCKS.height, _BLOCKS.hash).where(_BLOCKS.height.in_(heights))))


def require_block(view: View, height: int, hash_start: str, *, caught_up: bool) -> None:
    """Raises CURSOR_CUT_OFF if the ledger does not have a block, and never will.

    `hash_start` begins its hash in hex. `caught_up` says whether the mirror has every block.
    """
    if height <= view.height:
        is_cut_off = not hashes(view, {height})[height].startswith(hash_start)
    else:  # without a recovery, this mirror is merely behind
        is_cut_off = caught_up and consortium.current(view).epoch > 0
    if is_cut_off:
        raise LedgerError(Code.CURSOR_CUT_OFF, f"block {height}")


def height_at(view: View, time_us: int) -> int:
    """Returns the height of the last block at or before a time, or raises OUTSIDE_LEDGER."""
    height = view.scalar(
        select(_BLOCKS.height)
        .where(_BLOCKS.time_us <= clamped(time_us))
        .order_by(_BLOCKS.time_us.desc(), _BLOCKS.height.desc())
        .limit(1)
    )
    if height is None:
        raise LedgerError(Code.OUTSIDE_LEDGER, "that time is before the ledger began")
    return min(int(height), view.height)


def transactions(
    view: View, height: int, *, limit: int = 100, after: str | None = None
) -> Page[Transaction]:
    """Returns a block's transactions in order. Raises ACCESS_DENIED, BLOCK_NOT_FOUND or PRUNED."""
    check_limit(limit)
    if not view.visibility.sees_all:
        raise LedgerError(Code.ACCESS_DENIED, "a block's transactions are for admins and auditors")
    paging = Paging.resume(view, after, ("block", height), int)
    summary = block(view, height)
    if summary.transactions is None:
        raise LedgerError(Code.PRUNED, f"the mirror has only the header of block {height}")
    (previous,) = paging.position or (-1,)
    rows = view.rows(
        select(schema.transactions)
        .where(_TRANSACTIONS.height == height)
        .where(_TRANSACTIONS.transaction_index > max(-1, min(previous, summary.transactions)))
        .order_by(_TRANSACTIONS.transaction_index)
        .limit(limit + 1)
    )
    rows, last = split(rows, limit, lambda row: [row.transaction_index])
    return paging.page([_transaction(view, row, summary.time_us) for row in rows], last)


def transaction(view: View, transaction_id: bytes) -> Transaction:
    """Returns a transaction. Raises TRANSACTION_NOT_FOUND, also if the reader may not see it."""
    if len(transaction_id) != _TRANSACTION_ID_BYTES:
        raise LedgerError(Code.BAD_REQUEST, "a transaction id has 32 bytes")
    row = view.row(
        select(schema.transactions)
        .where(_TRANSACTIONS.transaction_id == transaction_id.hex())
        .where(_TRANSACTIONS.height <= view.height)
        .order_by(_TRANSACTIONS.height, _TRANSACTIONS.transaction_index)
        .limit(1)
    )
    if row is None or not (view.visibility.sees_all or _signed_by_own_member(view, row.authors)):
        raise LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
    transaction = _transaction(view, row, block(view, row.height).time_us)
    # One trigger transaction names the twins of many members, and an effect gives its id away.
    is_trigger = any(event.kind is EventKind.RULE_TRIGGERED for event in transaction.events)
    if is_trigger and not view.visibility.sees_all:
        raise LedgerError(Code.TRANSACTION_NOT_FOUND, transaction_id.hex())
    return transaction


def _signed_by_own_member(view: View, authors: str) -> bool:
    members = (names.member_of(names.IdentityName(author)) for author in authors.split())
    return view.reader.member in members


def _summary(view: View, row: Row[Any]) -> BlockSummary:
    return BlockSummary(
        row.height,
        row.time_us,
        bytes.fromhex(row.hash),
        row.transactions if view.visibility.sees_all else None,
        tuple(row.certified_by.split()),
        BlockHeader.decode(row.header),
    )


def _transaction(view: View, row: Row[Any], block_time_us: int) -> Transaction:
    receipt = Receipt.decode(row.receipt)
    authors = tuple(row.authors.split())
    readable = view.visibility.sees_all or view.reader.identity in authors
    content = body_of(row.signed) if readable else None
    operations = () if content is None else tuple(content[1].operations)
    return Transaction(
        transaction_id=receipt.transaction_id,
        height=row.height,
        index=row.transaction_index,
        block_time_us=block_time_us,
        authors=authors if readable else (),
        outcome=receipt.outcome,
        code=row.code,
        failed_operation=row.failed_operation,
        operations=operations,
        sentences=tuple(describe(operation, done=receipt.committed) for operation in operations),
        events=receipt.events,
        firings=tuple(firings(receipt.events, _failures(view, row, receipt))),
        approval_attempts=_attempts_after(view, row, receipt),
    )


def _attempts_after(view: View, row: Row[Any], receipt: Receipt) -> tuple[ApprovalAttempt, ...]:
    if all(event.kind not in APPROVAL_KINDS for event in receipt.events):
        return ()
    query = select(schema.approval_attempts).filter_by(
        height=row.height, transaction_index=row.transaction_index
    )
    return _attempts(view, query.order_by(_ATTEMPTS.position))


def newest_attempt(view: View, number: int) -> ApprovalAttempt | None:
    """Returns the last attempt to execute an approval, which the reader must be allowed to read."""
    query = select(schema.approval_attempts).filter_by(approval=number)
    query = query.order_by(_ATTEMPTS.height.desc(), _ATTEMPTS.transaction_index.desc())
    return next(iter(_attempts(view, query.limit(1))), None)


def _attempts(view: View, query: Select[Any]) -> tuple[ApprovalAttempt, ...]:
    return tuple(
        ApprovalAttempt(
            approval=row.approval,
            executed=row.executed,
            height=row.height,
            block_time_us=row.block_time_us,
            code=row.code,
            detail=(row.detail or "") if view.visibility.sees_all else "",
        )
        for row in view.rows(query)
    )


def _failures(view: View, row: Row[Any], receipt: Receipt) -> list[Refusal]:
    """Returns the reasons why rules failed or left something out after a transaction."""
    if all(event.kind not in RULE_KINDS for event in receipt.events):
        return []
    table, index = schema.firings.c, row.transaction_index
    query = select(table.code, table.position, table.detail).where(table.code.is_not(None))
    return [
        Refusal(index, code, position, "", (detail or "") if view.visibility.sees_all else "")
        for code, position, detail in view.rows(
            query.where(table.height == row.height, table.transaction_index == index)
        )
    ]

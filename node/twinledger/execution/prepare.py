"""Everything about a transaction that can be judged without the state and without a clock.

It is most of the work (the signature alone is more than half), it is pure, and it may be done in
threads before the block is executed, or at admission long before there is a block.
"""

from __future__ import annotations

from dataclasses import dataclass

from twinledger.execution.checks import check_chain
from twinledger.execution.faults import attempt
from twinledger.execution.transaction import Transaction, check_signatures, parse
from twinledger.execution.work import work_of
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.limits import Limits


@dataclass(frozen=True, slots=True)
class Prepared:
    """A transaction with the verdict on its form, its chain and its signatures.

    Attributes:
        raw: The serialized SignedTransaction, as it travelled.
        transaction: What was read; None when it is not well-formed.
        error: What is wrong with it; None when nothing is, so far.
        limits: What it was judged by.
    """

    raw: bytes
    transaction: Transaction | None
    error: LedgerError | None
    limits: Limits


def prepare(raw: bytes, limits: Limits, chain_id: bytes) -> Prepared:
    """Reads a transaction and checks its chain and its signatures, whatever the bytes are."""
    transaction = attempt(_read, raw, limits)
    if isinstance(transaction, LedgerError):
        return Prepared(raw, None, _alone(transaction), limits)
    refusal = attempt(_check, transaction, chain_id)
    if refusal is not None:
        return Prepared(raw, transaction, _alone(refusal), limits)
    return Prepared(raw, transaction, None, limits)


def _alone(error: LedgerError) -> LedgerError:
    """Leaves out what an error came upon: thousands are kept, each with the frames of all calls."""
    error.__context__ = None  # a fault of this program still has its cause
    return error.with_traceback(None)


def _read(raw: bytes, limits: Limits) -> Transaction:
    """Parses a transaction, and refuses with TOO_LARGE what no block has room for."""
    transaction = parse(raw, limits)
    work = work_of(transaction)
    if work > limits.max_block_work:
        raise LedgerError(Code.TOO_LARGE, f"work of {work}, a block has {limits.max_block_work}")
    return transaction


def _check(transaction: Transaction, chain_id: bytes) -> None:
    check_chain(transaction, chain_id)  # first: it spares the signatures of other chains
    check_signatures(transaction)

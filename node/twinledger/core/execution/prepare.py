"""The checks of a transaction that need neither the state nor a clock.

They are most of the work (the signature alone is more than half). They are pure, so they may run in
threads before the block is executed, or at admission long before there is a block.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.execution.checks import check_chain
from twinledger.core.execution.faults import attempt
from twinledger.core.execution.transaction import Transaction, check_signatures, parse
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits


class Prepared:
    """A transaction with the result of checking its form, its chain and its signatures.

    Attributes:
        raw: The serialized SignedTransaction, as received.
        transaction: The parsed transaction; None if it is not well-formed.
        error: The first check that failed; None if all passed.
        limits: The limits under which it was checked.
    """

    __slots__ = ("error", "limits", "raw", "transaction")

    def __init__(
        self, raw: bytes, transaction: Transaction | None, error: LedgerError | None, limits: Limits
    ) -> None:
        self.raw: Final = raw
        self.transaction: Final = transaction
        self.error: Final = error
        self.limits: Final = limits


def prepare(raw: bytes, limits: Limits, chain_id: bytes) -> Prepared:
    """Parses a transaction and checks its chain and signatures. No bytes make it raise."""
    return _verified(_parsed(raw, limits), chain_id)


def prepare_all(raws: Sequence[bytes], limits: Limits, chain_id: bytes) -> list[Prepared]:
    """Returns the result of `prepare` for each transaction.

    All are parsed before any is verified. A signature check hands the interpreter to other threads
    and displaces the parser from the processor's caches, so alternating the two makes both slower.
    """
    parsed = [_parsed(raw, limits) for raw in raws]
    return [_verified(item, chain_id) for item in parsed]


def _parsed(raw: bytes, limits: Limits) -> Prepared:
    offer_interpreter_lock()
    transaction = attempt(read_transaction, raw, limits)
    if isinstance(transaction, LedgerError):
        return Prepared(raw, None, _without_traceback(transaction), limits)
    return Prepared(raw, transaction, None, limits)


def _verified(parsed: Prepared, chain_id: bytes) -> Prepared:
    transaction = parsed.transaction
    if transaction is None:
        return parsed
    offer_interpreter_lock()
    refusal = attempt(_check, transaction, chain_id)
    if refusal is None:
        return parsed
    return Prepared(parsed.raw, transaction, _without_traceback(refusal), parsed.limits)


def _without_traceback(error: LedgerError) -> LedgerError:
    """Strips an error's traceback: thousands are kept, and each would hold its stack frames."""
    error.__context__ = None  # a fault of this program still has its cause
    return error.with_traceback(None)


def read_transaction(raw: bytes, limits: Limits) -> Transaction:
    """Parses a transaction; raises TOO_LARGE if its work exceeds that of a whole block."""
    transaction = parse(raw, limits)
    work = transaction.work
    if work > limits.max_block_work:
        raise LedgerError(Code.TOO_LARGE, f"work of {work}, a block has {limits.max_block_work}")
    return transaction


def _check(transaction: Transaction, chain_id: bytes) -> None:
    check_chain(transaction, chain_id)  # first: it saves verifying transactions of other chains
    check_signatures(transaction)

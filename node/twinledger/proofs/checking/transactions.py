"""Checking the receipt: that a block holds a transaction, and what became of it."""

from __future__ import annotations

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.receipt import Receipt
from twinledger.ledger.transaction import transaction_id
from twinledger.ledger.trees.history_proof import decode_way
from twinledger.proofs import signed_transactions
from twinledger.proofs.block_paths import check_leaf
from twinledger.proofs.checking.rendering import time_text
from twinledger.proofs.checking.result import CheckedClaim
from twinledger.proofs.checking.trust import included, refusing
from twinledger.proofs.checking.twins import AGREED
from twinledger.proofs.claims import OutcomeProof, TransactionClaim

_WHY = "why it was rejected: no hash covers the error's code"


def check_transaction(claim: TransactionClaim, head: Checkpoint) -> CheckedClaim:
    """That a block holds a transaction, and what became of it."""
    header = included(head, claim.block)
    receipt, authors = check_outcome(header, claim)
    block = f"The block of height {header.height} ({time_text(header.time_us)})"
    said = (
        f"{block} holds transaction {receipt.transaction_id.hex()}.",
        f"Its authors are {', '.join(authors)}.",
        f"It {'took effect' if receipt.committed else 'was rejected and never takes effect'}.",
        *(f"{e.kind} {e.subject}, version {e.version}." for e in receipt.events),
    )
    facts = {
        "transaction_id": receipt.transaction_id.hex(),
        "outcome": str(receipt.outcome),
        "authors": list(authors),
        "events": [
            {"kind": str(e.kind), "subject": e.subject, "version": e.version}
            for e in receipt.events
        ],
    }
    return CheckedClaim(header, said, (AGREED,) if receipt.committed else (AGREED, _WHY), facts)


def check_outcome(
    header: BlockHeader, shown: TransactionClaim | OutcomeProof
) -> tuple[Receipt, tuple[str, ...]]:
    """A transaction and its receipt under a block's roots; the receipt and the authors.

    A copy that did not use up its id says nothing about the transaction, which may have taken
    effect elsewhere: it is refused.

    Raises:
        LedgerError: PROOF_TRANSACTION.
    """
    with refusing(Code.PROOF_TRANSACTION):
        for root, leaf, path in (
            (header.transactions_root, shown.transaction, shown.transaction_path),
            (header.receipts_root, shown.receipt, shown.receipt_path),
        ):
            check_leaf(root, leaf, decode_way(path), shown.sides)
        receipt = Receipt.decode(shown.receipt)
        if not receipt.consumed:
            detail = "this copy did not count in its block, so it is no outcome of the transaction"
            raise LedgerError(Code.PROOF_TRANSACTION, detail)
        split = signed_transactions.split(shown.transaction)
        if receipt.transaction_id != transaction_id(split.body):
            raise LedgerError(Code.PROOF_TRANSACTION, "the receipt is another transaction's")
        return receipt, signed_transactions.check(split)

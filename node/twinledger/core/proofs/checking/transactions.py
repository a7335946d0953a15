"""Checks a receipt: that a block contains a transaction, and the transaction's outcome."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.json_form import operation_json
from twinledger.core.ledger.receipt import Event, Receipt, effect_id
from twinledger.core.ledger.transaction import operation_messages, transaction_id
from twinledger.core.ledger.trees.history_proof import decode_path
from twinledger.core.proofs import signed_transactions
from twinledger.core.proofs.block_paths import check_leaf
from twinledger.core.proofs.checking.result import CheckedClaim, checked_claim
from twinledger.core.proofs.checking.trust import check_included, errors_as
from twinledger.core.proofs.claims import OutcomeProof, TransactionClaim
from twinledger.core.twins.effects import EffectRecord


def check_transaction(claim: TransactionClaim, head: Checkpoint) -> CheckedClaim:
    """Checks the claim of one transaction and its outcome."""
    header = check_included(head, claim.block)
    receipt, authors = check_outcome(header, claim)
    operations = operation_messages(signed_transactions.split(claim.transaction).body)
    facts = {
        "transaction_id": receipt.transaction_id.hex(),
        "outcome": str(receipt.outcome),
        "authors": list(authors),
        "operations": [operation_json(operation) for operation in operations],
        "events": [_event_facts(event) for event in receipt.events],
    }
    signed = {"authors": authors, "body": {"operations": [*operations]}}
    return checked_claim("transaction", header, facts, transaction=signed, receipt=receipt)


def _event_facts(event: Event) -> dict[str, object]:
    facts = {"kind": str(event.kind), "subject": event.subject, "version": event.version}
    return facts | {"effect": event.effect.hex()} if event.effect else facts


def check_outcome(
    header: BlockHeader, proof: TransactionClaim | OutcomeProof
) -> tuple[Receipt, tuple[str, ...]]:
    """Checks a transaction and its receipt under a block's roots; returns receipt and authors.

    A copy that did not consume its id is refused. It says nothing about the transaction, which may
    have taken effect elsewhere.

    Raises:
        LedgerError: PROOF_TRANSACTION.
    """
    with errors_as(Code.PROOF_TRANSACTION):
        for root, leaf, path in (
            (header.transactions_root, proof.transaction, proof.transaction_path),
            (header.receipts_root, proof.receipt, proof.receipt_path),
        ):
            check_leaf(root, leaf, decode_path(path), proof.sides)
        receipt = Receipt.decode(proof.receipt)
        if not receipt.consumed:
            detail = "this copy did not count in its block, so it is no outcome of the transaction"
            raise LedgerError(Code.PROOF_TRANSACTION, detail)
        if receipt.effects:
            raise LedgerError(Code.PROOF_TRANSACTION, "a receipt's leaf holds effects")
        split = signed_transactions.split(proof.transaction)
        if receipt.transaction_id != transaction_id(split.body):
            raise LedgerError(Code.PROOF_TRANSACTION, "the receipt is another transaction's")
        if isinstance(proof, OutcomeProof):
            check_effects(proof.effects, [event.effect for event in receipt.events])
        return receipt, signed_transactions.check(split)


def check_effects(effects: Sequence[bytes], ids: Iterable[bytes]) -> dict[bytes, EffectRecord]:
    """Checks that the ids of disclosed effects are among `ids`, in order; returns them by id.

    Raises:
        LedgerError: MALFORMED.
    """
    remaining = iter(ids)
    if not all(effect_id(raw) in remaining for raw in effects):
        raise LedgerError(Code.MALFORMED, "it discloses an effect that does not belong to it")
    return {effect.id: effect for effect in map(EffectRecord.decode, effects)}

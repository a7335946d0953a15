"""Reads the authors and checks the signatures of transactions in bundles.

The operations are not validated again: the ledger has done that, and the bundle proves the outcome.
So a verifier also accepts transactions with operations that it does not know.
"""

from __future__ import annotations

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import transaction_id, verify_signature
from twinledger.core.ledger.wire import read_message
from twinledger.core.proofs.claims import DisclosedTransaction
from twinledger.v1 import transaction_pb2


def split(raw: bytes) -> DisclosedTransaction:
    """Splits a serialized SignedTransaction into its body and its signatures.

    Raises:
        LedgerError: MALFORMED.
    """
    message = read_message(transaction_pb2.SignedTransaction, raw)
    return DisclosedTransaction(message.body, tuple(message.signatures))


def authors(transaction: DisclosedTransaction) -> tuple[str, ...]:
    """Returns the names of a transaction's authors, without checking their signatures.

    Raises:
        LedgerError: MALFORMED.
    """
    body = read_message(transaction_pb2.TransactionBody, transaction.body, newer=True)
    return tuple(author.identity for author in body.authors)


def check(transaction: DisclosedTransaction) -> tuple[str, ...]:
    """Checks the signature of every author and returns their names.

    Raises:
        LedgerError: MALFORMED, WRONG_SIGNATURE_COUNT, BAD_SIGNATURE.
    """
    body = read_message(transaction_pb2.TransactionBody, transaction.body, newer=True)
    if not body.authors or len(body.authors) != len(transaction.signatures):
        raise LedgerError(Code.WRONG_SIGNATURE_COUNT, "each author signs once")
    body_id = transaction_id(transaction.body)
    for author, signature in zip(body.authors, transaction.signatures, strict=True):
        verify_signature(author.public_key, transaction.body, body_id, signature)
    return tuple(author.identity for author in body.authors)

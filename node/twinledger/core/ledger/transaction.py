"""Transactions: how they are named, built and signed.

Nothing that is hashed or signed is ever encoded again: ``body`` is kept as it travelled.
Parsing one needs the operations of the layers above, and is in ``execution.transaction``.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NewType

from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.trees.signed_group import is_group_signature, verify_in_group
from twinledger.core.ledger.wire import read_message
from twinledger.v1 import operation_pb2, transaction_pb2

TransactionId = NewType("TransactionId", bytes)

CHAIN_ID_SIZE = 32
SALT_SIZE = 16


@dataclass(frozen=True, slots=True)
class Author:
    """A signing identity, as the transaction's body names it."""

    identity: IdentityName
    public_key: bytes
    suite: int


@dataclass(frozen=True, slots=True)
class Signer:
    """An identity with the key it signs with."""

    identity: IdentityName
    key: keys.MessageSigner


def transaction_id(body: bytes) -> TransactionId:
    """Returns the id of a transaction with this body."""
    return TransactionId(domains.domain_hash(domains.TRANSACTION, body))


def id_of(raw: bytes) -> TransactionId | None:
    """Returns the id of a serialized SignedTransaction, or None if the bytes are malformed."""
    try:
        return transaction_id(read_message(transaction_pb2.SignedTransaction, raw).body)
    except LedgerError:
        return None


def sign(
    chain_id: bytes,
    signers: Sequence[Signer],
    operations: Sequence[operation_pb2.Operation],
    expires_at_us: int,
    salt: bytes,
) -> bytes:
    """Builds and signs a transaction; the caller keeps the bytes and sends them unchanged.

    Args:
        chain_id: The chain it is meant for, 32 bytes.
        signers: The authors, in order; the first one's member owns any twin that is created.
        operations: The operations, in order.
        expires_at_us: The last block time at which it may be executed.
        salt: 16 random bytes, never used twice.

    Returns:
        A serialized SignedTransaction.
    """
    body = build_body(
        chain_id,
        [Author(s.identity, s.key.public_key, keys.SUITE_ED25519) for s in signers],
        operations,
        expires_at_us,
        salt,
    )
    return assemble(body, [signature(body, signer.key) for signer in signers])


def build_body(
    chain_id: bytes,
    authors: Sequence[Author],
    operations: Sequence[operation_pb2.Operation],
    expires_at_us: int,
    salt: bytes,
) -> bytes:
    """Builds the bytes that every author signs; authors on different machines exchange these."""
    return transaction_pb2.TransactionBody(
        chain_id=chain_id,
        authors=[
            transaction_pb2.Author(identity=a.identity, public_key=a.public_key, suite=a.suite)
            for a in authors
        ],
        expires_at_us=expires_at_us,
        salt=salt,
        operations=operations,
    ).SerializeToString()


def signature(body: bytes, key: keys.MessageSigner) -> bytes:
    """Returns one author's signature of a body."""
    return key.sign(domains.SIGN_TRANSACTION + body)


def verify_signature(public_key: bytes, body: bytes, body_id: bytes, signature: bytes) -> None:
    """Checks one author's signature, of either suite. `body_id` is the body's `transaction_id`.

    Raises:
        LedgerError: BAD_SIGNATURE.
    """
    if is_group_signature(signature):
        verify_in_group(public_key, body_id, signature)
    else:
        keys.verify(public_key, domains.SIGN_TRANSACTION + body, signature)


def assemble(body: bytes, signatures: Sequence[bytes]) -> bytes:
    """Returns the serialized SignedTransaction of a body and its authors' signatures, in order."""
    return transaction_pb2.SignedTransaction(body=body, signatures=signatures).SerializeToString()


def operation_messages(body: bytes) -> Sequence[operation_pb2.Operation]:
    """Returns the operations of a body as they were signed, for display.

    Raises:
        LedgerError: MALFORMED.
    """
    return read_message(transaction_pb2.TransactionBody, body, newer=True).operations


def author_names(raw: bytes) -> tuple[IdentityName, ...]:
    """Returns the authors named in a serialized SignedTransaction, without verifying them.

    Raises:
        LedgerError: MALFORMED.
    """
    body = read_message(transaction_pb2.SignedTransaction, raw).body
    authors = read_message(transaction_pb2.TransactionBody, body, newer=True).authors
    return tuple([IdentityName(author.identity) for author in authors])

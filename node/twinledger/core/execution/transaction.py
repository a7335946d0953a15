"""Parsing a signed transaction and verifying its signatures. Neither needs the state.

A repeated field is sliced once its length is checked: protobuf ends each direct iteration with an
exception, which costs more than the usual single item.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from twinledger.core.ledger import keys, names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.transaction import (
    CHAIN_ID_SIZE,
    SALT_SIZE,
    Author,
    TransactionId,
    transaction_id,
    verify_signature,
)
from twinledger.core.ledger.trees.signed_group import is_group_signature
from twinledger.core.ledger.wire import read_message
from twinledger.core.twins.operations.parsed import (
    ParsedOperation,
    protocol_of_operations,
    work_of_operations,
)
from twinledger.core.twins.operations.registry import read_operation
from twinledger.v1 import transaction_pb2


@dataclass(init=False, slots=True)
class Transaction:
    """A well-formed transaction. Its signatures may still be wrong.

    Attributes:
        id: The hash that names it.
        raw: The serialized SignedTransaction, as received.
        body: The serialized TransactionBody, as it was signed.
        chain_id: The chain it is meant for.
        authors: The signing identities: at least one, none twice.
        signatures: One for each author, in their order, each in the form of a suite.
        expires_at_us: The last block time at which it may be executed.
        salt: 16 random bytes.
        operations: The parsed operations, in order.
        work: The most that executing it costs (``core.execution``).
        protocol: The first protocol version under which it is well-formed.
    """

    id: Final[TransactionId]
    raw: Final[bytes]
    body: Final[bytes]
    chain_id: Final[bytes]
    authors: Final[tuple[Author, ...]]
    signatures: Final[tuple[bytes, ...]]
    expires_at_us: Final[int]
    salt: Final[bytes]
    operations: Final[tuple[ParsedOperation, ...]]
    work: Final[int]
    protocol: Final[int]

    def __init__(
        self,
        id: TransactionId,  # noqa: A002 - the name of the field
        raw: bytes,
        body: bytes,
        chain_id: bytes,
        authors: tuple[Author, ...],
        signatures: tuple[bytes, ...],
        expires_at_us: int,
        salt: bytes,
        operations: tuple[ParsedOperation, ...],
        work: int,
        protocol: int,
    ) -> None:
        self.id = id
        self.raw = raw
        self.body = body
        self.chain_id = chain_id
        self.authors = authors
        self.signatures = signatures
        self.expires_at_us = expires_at_us
        self.salt = salt
        self.operations = operations
        self.work = work
        self.protocol = protocol


def parse(raw: bytes, limits: Limits) -> Transaction:
    """Parses a transaction and makes every check that needs no state, clock or signature.

    Raises:
        LedgerError: TOO_LARGE, MALFORMED, UNKNOWN_FIELD, or the code of the part that is wrong.
    """
    if len(raw) > limits.max_transaction_bytes:
        raise LedgerError(Code.TOO_LARGE, f"{len(raw)} of {limits.max_transaction_bytes} bytes")
    signed = read_message(transaction_pb2.SignedTransaction, raw)
    encoded = signed.body  # each access to a field copies it
    body = read_message(transaction_pb2.TransactionBody, encoded)
    chain_id = _sized(body.chain_id, CHAIN_ID_SIZE, "chain_id")
    authors = _read_authors(body.authors, limits)
    signatures = _read_signatures(signed.signatures, len(authors))
    salt = _sized(body.salt, SALT_SIZE, "salt")
    operations = _read_operations(body, limits)
    return Transaction(
        transaction_id(encoded),
        raw,
        encoded,
        chain_id,
        authors,
        signatures,
        body.expires_at_us,
        salt,
        operations,
        work_of_operations(operations, len(authors)),
        protocol_of_operations(operations),
    )


def _sized(content: bytes, size: int, name: str) -> bytes:
    if len(content) != size:
        raise LedgerError(Code.MALFORMED, f"{name} has {size} bytes, not {len(content)}")
    return content


def _read_authors(messages: Sequence[transaction_pb2.Author], limits: Limits) -> tuple[Author, ...]:
    if len(messages) > limits.max_authors:
        raise LedgerError(Code.TOO_MANY_AUTHORS, f"at most {limits.max_authors}")
    listed = messages[:]
    if not listed:
        raise LedgerError(Code.MALFORMED, "it names no author")
    authors = tuple([_read_author(m.identity, m.public_key, m.suite) for m in listed])
    if len(authors) > 1 and len({author.identity for author in authors}) != len(authors):
        raise LedgerError(Code.DUPLICATE_AUTHOR)
    return authors


@lru_cache(maxsize=4096)  # the same few identities sign nearly everything
def _read_author(name: str, public_key: bytes, suite: int) -> Author:
    identity = names.identity(name)
    if suite != keys.SUITE_ED25519:
        raise LedgerError(Code.UNKNOWN_SUITE, f"suite {suite} of {identity}")
    if len(public_key) != keys.PUBLIC_KEY_SIZE:
        raise LedgerError(Code.BAD_KEY, f"the key of {identity} has a wrong length")
    return Author(identity, public_key, suite)


def _read_signatures(signatures: Sequence[bytes], author_count: int) -> tuple[bytes, ...]:
    if len(signatures) != author_count:
        raise LedgerError(
            Code.WRONG_SIGNATURE_COUNT, f"{len(signatures)} signatures, {author_count} authors"
        )
    counted = tuple(signatures[:])
    for signature in counted:
        if len(signature) != keys.SIGNATURE_SIZE and not is_group_signature(signature):
            detail = f"a signature has {keys.SIGNATURE_SIZE} bytes, or the form of a group's"
            raise LedgerError(Code.BAD_SIGNATURE, detail)
    return counted


def _read_operations(
    body: transaction_pb2.TransactionBody, limits: Limits
) -> tuple[ParsedOperation, ...]:
    messages = body.operations
    if not messages:
        raise LedgerError(Code.NO_OPERATIONS)
    if len(messages) > limits.max_operations:
        raise LedgerError(Code.TOO_MANY_OPERATIONS, f"at most {limits.max_operations}")
    parsed: list[ParsedOperation] = []
    try:
        for message in messages[:]:
            parsed.append(read_operation(message, limits))  # noqa: PERF401 - errors need the count
    except LedgerError as error:
        detail = f"in operation {len(parsed)}" + (f", {error.detail}" if error.detail else "")
        raise LedgerError(error.code, detail) from None
    return tuple(parsed)


def check_signatures(transaction: Transaction) -> None:
    """Verifies the signature of every author, and the proof of every key being registered.

    Raises:
        LedgerError: BAD_SIGNATURE, naming the author or the key's owner.
    """
    for author, signature in zip(transaction.authors, transaction.signatures, strict=True):
        try:
            verify_signature(author.public_key, transaction.body, transaction.id, signature)
        except LedgerError as error:
            raise LedgerError(error.code, f"of {author.identity}") from None
    check_key_proofs(transaction)


def check_key_proofs(transaction: Transaction) -> None:
    """Verifies the proof of every key being registered, or raises BAD_SIGNATURE."""
    for operation in transaction.operations:
        if operation.kind.key_proofs is not None:
            for proof in operation.kind.key_proofs(operation.value):
                proof.check()

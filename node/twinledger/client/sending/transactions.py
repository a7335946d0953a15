"""A transaction of this client: signed once, sent as often as it takes."""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from twinledger.client.connection.failures import NoEffect, NotAccepted, Unconfirmed, from_answer
from twinledger.client.operations import Operation
from twinledger.credentials.identity import Identity
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.keys import SUITE_ED25519
from twinledger.ledger.limits import RANGES
from twinledger.ledger.transaction import (
    SALT_SIZE,
    Author,
    assemble,
    build_body,
    signature,
    transaction_id,
)
from twinledger.twins.operations import registry

TRANSACTION_BYTES_MAX: Final = RANGES["max_transaction_bytes"][1]
"""The most that any consortium permits."""

_KEY_ENDED: Final = frozenset({Code.TOKEN_REFUSED, Code.IDENTITY_REVOKED})


@dataclass(slots=True)
class Deliveries:
    """Counts how often a transaction was sent without being refused: a node may have it then.

    A delivery counts from before it begins, and only the refusal of the very node that it went to
    takes it back. So whatever else ends it (a lost answer, one that cannot be read, a cancellation)
    leaves the transaction's outcome open, without anybody thinking of it.

    Attributes:
        open: How many there are.
        may_end_keys: Whether the transaction's effect may be that nodes refuse its sender.
    """

    open: int = 0
    may_end_keys: bool = False

    def __reduce__(self) -> tuple[type["Deliveries"], tuple[int]]:
        """A pickled transaction counts as sent: its original may be sent later."""
        return Deliveries, (1,)

    @contextmanager
    def to_come(self) -> Iterator[None]:
        """While a call goes on trying it may send the transaction yet, whoever has refused it."""
        self.open += 1
        try:
            yield
        finally:
            self.open -= 1

    def begin(self) -> None:
        """The transaction is about to be sent to a node."""
        self.open += 1

    def leave_open(self) -> None:
        """Notes that a node may have kept it: too few others confirmed its refusal."""
        self.open += 1

    def end(self, failure: LedgerError) -> None:
        """Notes what a node answered, or why it did not."""
        # An honest node may refuse the sender just because a liar has had the transaction ordered.
        own_effect = self.may_end_keys and failure.code in _KEY_ENDED
        if isinstance(failure, NotAccepted) and not own_effect:
            self.open -= 1


def _from_elsewhere() -> Deliveries:
    """Whoever kept the bytes may have sent them before."""
    return Deliveries(1)


@dataclass(frozen=True, slots=True)
class SignedTransaction:
    """Signed bytes. Sending them twice, to any nodes, has one effect and gives one receipt.

    Attributes:
        id: The transaction's id, 32 bytes.
        raw: The serialized SignedTransaction, never encoded again.
        expires_at_us: The last block time at which it may be executed.
        deliveries: How often it was sent. Bytes that were signed elsewhere count as sent.
    """

    id: bytes
    raw: bytes
    expires_at_us: int
    deliveries: Deliveries = field(default_factory=_from_elsewhere, compare=False, repr=False)

    def check_size(self) -> None:
        """Refuses what no node would take: gRPC's own refusal does not tell what was read.

        Raises:
            LedgerError: TOO_LARGE.
        """
        if len(self.raw) > TRANSACTION_BYTES_MAX:
            said = f"{len(self.raw)} of {TRANSACTION_BYTES_MAX} bytes, whatever is agreed"
            raise LedgerError(Code.TOO_LARGE, said)

    @contextmanager
    def delivery(self, address: str) -> Iterator[None]:
        """Surrounds the call that sends it to the node at `address`.

        Raises:
            LedgerError: for whatever the call ended in.
        """
        self.deliveries.begin()
        try:
            yield
        except Exception as error:
            failure = from_answer(error, address)
            self.deliveries.end(failure)
            if failure is error:
                raise
            raise failure from error

    def ended(self, failure: LedgerError) -> LedgerError:
        """What a caller is told when sending it ended with `failure`.

        A node refuses by what it knows: another may hold the transaction in a block by now. So a
        refusal is the outcome only where no node may have it.
        """
        if isinstance(failure, Unconfirmed):
            self.deliveries.leave_open()
        if not self.deliveries.open or isinstance(failure, NoEffect | OutcomeUnknown):
            return failure
        return OutcomeUnknown(self, str(failure).removesuffix("."))


class OutcomeUnknown(LedgerError):  # noqa: N818 - named as the design names it
    """Some node may have the transaction, and none tells what became of it. Send the same again.

    Attributes:
        transaction: What was sent; `await ledger.send(error.transaction)` asks again.
        transaction_id: Its id.
    """

    def __init__(self, transaction: SignedTransaction, detail: str = "") -> None:
        known = f"transaction {transaction.id.hex()}"
        super().__init__(Code.OUTCOME_UNKNOWN, f"{known}; {detail}" if detail else known)
        self.transaction = transaction
        self.transaction_id: bytes = transaction.id


def sign_transaction(
    chain_id: bytes,
    authors: Sequence[Identity],
    operations: Sequence[Operation],
    expires_at_us: int,
) -> SignedTransaction:
    """Signs a transaction.

    Args:
        chain_id: The chain it is meant for, 32 bytes.
        authors: Who signs, in order; the first one's member owns what is created.
        operations: What to do, in order, all or nothing.
        expires_at_us: The last block time at which it may be executed.

    Raises:
        LedgerError: NO_OPERATIONS, or BAD_REQUEST without an author.
    """
    if not operations:
        raise LedgerError(Code.NO_OPERATIONS)
    if not authors:
        raise LedgerError(Code.BAD_REQUEST, "nobody signs: connect with an identity, or name one")
    named = [_author(author) for author in authors]
    body = build_body(chain_id, named, operations, expires_at_us, os.urandom(SALT_SIZE))
    raw = assemble(body, [signature(body, author.key) for author in authors])
    may_end_keys = any(registry.may_end_keys(each) for each in operations)
    deliveries = Deliveries(may_end_keys=may_end_keys)
    return SignedTransaction(transaction_id(body), raw, expires_at_us, deliveries)


def _author(identity: Identity) -> Author:
    return Author(names.IdentityName(identity.name), identity.public_key, SUITE_ED25519)

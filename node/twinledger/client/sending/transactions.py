"""A transaction of this client: signed once, and sent as often as necessary."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from google.protobuf.message import DecodeError

from twinledger.client.connection.failures import NoEffect, Unconfirmed
from twinledger.client.connection.shared_streams import TRANSACTION_BYTES_MAX
from twinledger.client.operations import Operation
from twinledger.core.ledger.catalogue.steps import fill_in
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.arguments.checking import checked_fields
from twinledger.system.arguments.forms import Microseconds
from twinledger.system.rpc import NotAccepted, from_answer
from twinledger.v1 import transaction_pb2

_KEY_ENDED: Final = frozenset({Code.TOKEN_REFUSED, Code.IDENTITY_REVOKED})


@dataclass(slots=True)
class Deliveries:
    """Counts the deliveries of a transaction that were not refused, so that a node may have it.

    A delivery counts from before it starts, and only a refusal by the very node it went to cancels
    it. Any other ending (a lost or unreadable answer, a cancellation) therefore leaves the outcome
    open by default, with no special handling.

    Attributes:
        open: The number of such deliveries.
        may_end_keys: Whether the transaction's own effect may make nodes refuse its sender.
    """

    open: int = 0
    may_end_keys: bool = False

    def __reduce__(self) -> tuple[type["Deliveries"], tuple[int]]:
        """Makes a pickled transaction count as sent, because the original may be sent later."""
        return Deliveries, (1,)

    def start_trying(self) -> None:
        """Counts a call as a delivery while it keeps trying, since it may yet send it."""
        self.open += 1

    def stop_trying(self) -> None:
        """Records the end of such a call."""
        self.open -= 1

    def begin(self) -> None:
        """Records that the transaction is about to be sent to a node."""
        self.open += 1

    def leave_open(self) -> None:
        """Records that a node may have kept it, because too few others confirmed its refusal."""
        self.open += 1

    def end(self, failure: LedgerError) -> None:
        """Records the failure of a delivery; only a definite refusal cancels the delivery."""
        # An honest node may refuse the sender just because a liar got the transaction ordered.
        own_effect = self.may_end_keys and failure.code in _KEY_ENDED
        if isinstance(failure, NotAccepted) and not own_effect:
            self.open -= 1


def _from_elsewhere() -> Deliveries:
    """Counts one delivery, because stored bytes may have been sent before."""
    return Deliveries(1)


@checked_fields
@dataclass(frozen=True, slots=True)
class SignedTransaction:
    """A signed transaction. Sending it twice, to any nodes, has one effect and gives one receipt.

    Attributes:
        id: The transaction's id, 32 bytes.
        raw: The serialized SignedTransaction, never encoded again.
        expires_at_us: The last block time at which it may be executed.
        deliveries: Its open deliveries. Bytes that were signed elsewhere count as sent.
    """

    id: bytes
    raw: bytes
    expires_at_us: Microseconds
    deliveries: Deliveries = field(default_factory=_from_elsewhere, compare=False, repr=False)

    @contextmanager
    def delivery(self, address: str, *, is_counted: bool = False) -> Iterator[None]:
        """Wraps the call that sends it to the node at `address`, and counts the delivery once.

        Raises:
            LedgerError: for any failure of the call.
        """
        if not is_counted:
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
        """Returns the error for the caller when sending ended with `failure`.

        A node refuses based on its own state, while another may have the transaction in a block by
        now. So a refusal is the outcome only if no node may have the transaction.
        """
        if isinstance(failure, Unconfirmed):
            self.deliveries.leave_open()
        if not self.deliveries.open or isinstance(failure, NoEffect | OutcomeUnknown):
            return failure
        return OutcomeUnknown(self, failure.summary.removesuffix("."))


TransactionInput: TypeAlias = Operation | Sequence[Operation] | SignedTransaction
"""An item of `submit_many`: a transaction's operations, or a signed transaction."""


class OutcomeUnknown(LedgerError):  # noqa: N818 - it is a state of the transaction
    """A node may have the transaction, but none reports its outcome. It is safe to send again.

    Attributes:
        transaction: The transaction; `await ledger.send(error.transaction)` asks again.
        transaction_id: Its id.
    """

    def __init__(self, transaction: SignedTransaction, detail: str = "") -> None:
        label = f"transaction {transaction.id.hex()}"
        super().__init__(Code.OUTCOME_UNKNOWN, f"{label}; {detail}" if detail else label)
        self.transaction = transaction
        self.transaction_id: bytes = transaction.id

    @property
    def next_step(self) -> str:
        """The advice, with the transaction's id in its command."""
        return fill_in(super().next_step, transaction_id=self.transaction_id.hex())


def read_body(transaction: SignedTransaction) -> transaction_pb2.TransactionBody:
    """Returns the body of a signed transaction; an empty one if its bytes are no transaction."""
    try:
        body = transaction_pb2.SignedTransaction.FromString(transaction.raw).body
        return transaction_pb2.TransactionBody.FromString(body)
    except DecodeError:
        return transaction_pb2.TransactionBody()


def check_size(size: int) -> None:
    """Refuses a transaction size that no node accepts; gRPC's refusal would not say what was read.

    Raises:
        LedgerError: TOO_LARGE.
    """
    if size > TRANSACTION_BYTES_MAX:
        detail = f"{size} of {TRANSACTION_BYTES_MAX} bytes, the protocol's hard limit"
        raise LedgerError(Code.TOO_LARGE, detail)

"""The body of a block: the payload of its log entry."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import RANGES
from twinledger.core.ledger.wire import read_message
from twinledger.v1 import block_pb2

PAYLOAD_BYTES_MAX: Final = 3 << 20
"""An upper bound on a payload under any limits, including the framing of its transactions."""
TRANSACTIONS_MAX: Final = RANGES["max_block_transactions"][1]
"""An upper bound on the number of transactions under any limits."""


@dataclass(frozen=True, slots=True)
class BlockBody:
    """A leader's proposal.

    Attributes:
        time_us: The leader's clock, microseconds since 1970.
        transactions: Serialized SignedTransactions, in the order of execution.
    """

    time_us: int
    transactions: tuple[bytes, ...]

    def encode(self) -> bytes:
        """Returns the payload for the log entry."""
        return encode_body(self.time_us, self.transactions)

    @classmethod
    def decode(cls, payload: bytes) -> BlockBody:
        """Decodes a payload, independently of the limits in force.

        Raises:
            LedgerError: MALFORMED, UNKNOWN_FIELD or TOO_LARGE.
        """
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise LedgerError(Code.TOO_LARGE, f"{len(payload)} of {PAYLOAD_BYTES_MAX} bytes")
        message = read_message(block_pb2.BlockBody, payload)
        if len(message.transactions) > TRANSACTIONS_MAX:
            raise LedgerError(Code.TOO_LARGE, f"at most {TRANSACTIONS_MAX} in a block")
        return cls(message.time_us, tuple(message.transactions))

    @classmethod
    def decode_or_empty(cls, payload: bytes) -> BlockBody:
        """Decodes a payload. An invalid one counts as an empty body at its parent's time.

        Such an entry can only come from a faulty leader. It is in the log already and every node
        must treat it alike, so it is executed as an empty block rather than refused.
        """
        try:
            return cls.decode(payload)
        except LedgerError:
            return EMPTY


EMPTY = BlockBody(0, ())
"""The body of an empty payload: no transactions, and no time later than the parent's."""


def executed_transactions(payload: bytes, receipts: int) -> tuple[bytes, ...]:
    """Returns the transactions of a stored block; without receipts its payload may be invalid."""
    return BlockBody.decode(payload).transactions if receipts else ()


def encode_body(time_us: int, transactions: Sequence[bytes]) -> bytes:
    """Serializes a block body."""
    return block_pb2.BlockBody(time_us=time_us, transactions=transactions).SerializeToString()

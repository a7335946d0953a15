"""The limits on everything, agreed in the genesis file and kept in the consortium's state."""

from __future__ import annotations

from typing import Final

from twinledger.core.ledger.frozen import frozen

SECOND_US: Final = 1_000_000
MINUTE_US: Final = 60 * SECOND_US
HOUR_US: Final = 60 * MINUTE_US
DAY_US: Final = 24 * HOUR_US
UNITS_US: Final = {"d": DAY_US, "h": HOUR_US, "m": MINUTE_US, "s": SECOND_US, "ms": 1_000, "us": 1}
"""The units in which durations are written, the longest first."""


@frozen
class Limits:
    """The limits on a transaction, a value, a twin and a block.

    Execution depends on them, so every node of a chain must have the same ones.
    """

    max_lifetime_us: int = 3_600_000_000
    """How far after block time a transaction's expiry may lie; also how long ids are remembered."""
    max_transaction_bytes: int = 262_144
    """Bytes of a serialized SignedTransaction."""
    max_operations: int = 1_000
    """Operations in one transaction."""
    max_authors: int = 8
    """Authors of one transaction."""
    max_value_depth: int = 8
    """Nesting depth of lists and maps; a plain value has depth 0."""
    max_path_depth: int = 8
    """Segments of a property path."""
    max_properties: int = 4_096
    """Properties of one twin, both sections together."""
    max_relationships: int = 1_000
    """Relationships from one twin, and to one twin from each member's identities."""
    max_policy_rules: int = 64
    """Rules of one twin's policy and parties of its sign-offs, together."""
    max_requests_per_s: int = 20_000
    """Calls, and transactions in them, of one identity at one node."""
    max_block_bytes: int = 1_048_576
    """Bytes of all transactions of one block."""
    max_block_transactions: int = 2_000
    """Transactions in one block."""
    max_block_work: int = 400_000
    """Microseconds that the transactions of one block take at most (``core.execution``)."""
    max_clock_lead_us: int = 10_000_000
    """How far an uncommitted block's time may lead a follower's clock; or lag without an alarm."""


DEFAULT_LIMITS = Limits()

# The ranges from which a consortium may choose. With any combination, members can still pass the
# vote that reverts a choice (``test_taking_back``): a transaction signed for five minutes is in
# time even if its signer's clock and the leader's are some minutes apart, it can hold the largest
# join file, and an identity may call as often as one command does. Value depth leaves room for the
# maps in which a value is stored (canonical nesting ends at 16) and keeps wire messages well within
# protobuf's depth of 100. A transaction and a block each travel in one message, which nodes receive
# and parse in one piece. Every update reads the whole policy of its twin, yet counts as the same
# work however large that is. Rules turn work into receipts, and those of a block must fit a proof.
RANGES: dict[str, tuple[int, int]] = {
    "max_lifetime_us": (600_000_000, 7 * 86_400_000_000),
    "max_transaction_bytes": (32_768, 1_048_576),
    "max_operations": (1, 100_000),
    "max_authors": (1, 64),
    "max_value_depth": (0, 12),
    "max_path_depth": (1, 16),
    "max_properties": (1, 1_000_000),
    "max_relationships": (1, 100_000),
    "max_policy_rules": (1, 256),
    "max_requests_per_s": (100, 1_000_000),
    "max_block_bytes": (32_768, 2_097_152),
    "max_block_transactions": (1, 100_000),
    "max_block_work": (20_000, 4_000_000),
    "max_clock_lead_us": (1_000_000, 60_000_000),
}

PATH_DEPTH_MAX: Final = RANGES["max_path_depth"][1]
"""The depth allowed in deletions: lowering the limit must not make a deeper path undeletable."""

WIDEST_LIMITS: Final = Limits(**{name: greatest for name, (_, greatest) in RANGES.items()})
"""For readers: what the ledger holds met the limits of its day, whatever they were."""


def limits_fault(limits: Limits) -> str:
    """Returns why limits that are each in range are inconsistent; empty if they are consistent."""
    if limits.max_transaction_bytes > limits.max_block_bytes:
        return "max_transaction_bytes does not fit max_block_bytes"
    return ""

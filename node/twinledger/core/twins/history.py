"""The hash chain over a twin's updates: one head pins every update that the twin ever had."""

from __future__ import annotations

from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import Timestamp, encode


def next_head(
    head: bytes,
    twin_id: str,
    version: int,
    history_id: bytes,
    operation_index: int,
    height: int,
    block_time: Timestamp,
) -> bytes:
    """Returns the history head after one more update. Before the first it is 32 zero bytes.

    `history_id` is the id of the transaction, or of the effect if a rule made the update.
    """
    item = encode([twin_id, version, history_id, operation_index, height, block_time])
    return domains.domain_hash(domains.HISTORY, head + item)

"""The records in which a certified block is handed to the database."""

from collections.abc import Mapping
from dataclasses import dataclass

from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.receipt import Refusal


@dataclass(frozen=True, slots=True)
class Body:
    """A block's transactions and their canonical receipts, with the effects of rules."""

    transactions: tuple[bytes, ...]
    receipts: tuple[bytes, ...]
    refusals: tuple[Refusal, ...] = ()


@dataclass(frozen=True, slots=True)
class CertifiedBlock:
    """A block under a verified certificate.

    Attributes:
        header: Its header.
        certified_by: The members that signed that certificate.
        body: None if the node has pruned it.
        writes: The records that it changed, where None deletes. None if the node has them no more.
    """

    header: BlockHeader
    certified_by: tuple[str, ...]
    body: Body | None
    writes: Mapping[bytes, bytes | None] | None

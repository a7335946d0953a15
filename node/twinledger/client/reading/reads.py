"""How a client reads: with proofs, or at a node's word. Both have the same calls."""

from typing import TypeAlias

from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import VerifiedReads

Reads: TypeAlias = VerifiedReads | PlainReads

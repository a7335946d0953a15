"""Reads the record of one identity, which has its role."""

from twinledger.client.reading.verified_reads import Reads
from twinledger.core.consortium.identities import IdentityRecord, identity_key
from twinledger.core.ledger.names import IdentityName


async def identity_record(reads: Reads, name: str) -> IdentityRecord:
    """Returns the record of an identity that exists."""
    raw = await reads.state_record(identity_key(IdentityName(name)))
    return IdentityRecord.decode(IdentityName(name), raw or b"")

"""Adds the records of corrections to a proof of totals."""

from collections.abc import Awaitable, Callable
from contextlib import aclosing
from typing import Final

from twinledger.client import proofs
from twinledger.client.connection.session import Session
from twinledger.client.proofs import Proof, Question
from twinledger.client.reading.series.corrected_hours import read_corrections
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.proofs.checking.totals import totals_in
from twinledger.core.proofs.visibility import MAX_ASKED
from twinledger.core.twins.series.corrections import encode_changes

_CHANGES_BYTES_MAX: Final = 2 << 20
"""With the paths of a thousand keys this stays far below the largest bundle."""


async def with_corrections(
    proof: Proof, session: Session, reads: Reads, prove: Callable[[Question], Awaitable[Proof]]
) -> Proof:
    """Returns a proof of the same totals at the same height, with the corrections that fit."""
    totals = totals_in(proof.proven.disclosed)
    height = proof.proven.claim.header.height
    if totals is None or not totals.corrected:
        return proof
    session.seen.prove(height)
    keys = [value.encode() for value in proof.proven.claim.facts["values"]]
    size = 0
    times_us = range(totals.periods[0].from_us, totals.periods[-1].to_us)
    async with aclosing(
        read_corrections(reads, totals.twin_id, totals.series, times_us)
    ) as records:
        async for key, correction in records:
            size += len(encode_changes(correction.changes))
            if len(keys) >= MAX_ASKED or size > _CHANGES_BYTES_MAX:
                break
            if correction.origin.height <= height:
                keys.append(key)
    return await prove(proofs.state(keys, at=height))

"""Collects the proofs of a twin and of everything downstream of it into a trace file."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from twinledger.client import proofs
from twinledger.client.proofs import Proof, Question
from twinledger.ledger.errors import Code, LedgerError
from twinledger.proofs.bundle import MAX_BYTES
from twinledger.proofs.traces import TWINS_MAX, check_trace, encode_trace, targets

_CALLS_AT_ONCE: Final = 4


async def prove_trace(question: Question, prove: Callable[[Question], Awaitable[Proof]]) -> Proof:
    """Returns the proof of a trace, for which `prove` is asked for one whole twin after another.

    Raises:
        LedgerError: as `prove`; PROOF_TOO_LARGE.
    """
    start_id = question.fields["twin_id"]
    start = await prove(proofs.twin(start_id, at=question.fields["height"]))
    height = start.proven.claim.header.height
    proven, size = [start], len(start.raw)
    queue = sorted(set(targets(start.proven)) - {start_id})
    known = {start_id, *queue}
    while queue and len(known) <= TWINS_MAX and size <= MAX_BYTES:
        batch, queue = queue[:_CALLS_AT_ONCE], queue[_CALLS_AT_ONCE:]
        calls = (prove(proofs.twin(each, at=height)) for each in batch)
        for proof in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(proof, BaseException):
                raise proof
            proven.append(proof)
            size += len(proof.raw)
            queue += (new := sorted(set(targets(proof.proven)) - known))
            known.update(new)
    if queue or len(raw := encode_trace([each.raw for each in proven])) > MAX_BYTES:
        detail = f"a trace has at most {TWINS_MAX} twins and {MAX_BYTES} bytes"
        raise LedgerError(Code.PROOF_TOO_LARGE, detail)
    return Proof(raw, check_trace([each.proven for each in proven]))

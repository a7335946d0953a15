"""Trace files: the proof that a list of twins is everything downstream of one twin.

The proof of a whole twin shows all relationships that start from it. So if a file proves a twin
whole, and every target of every twin in it too, all after the same block, then no twin is left out.
Nothing new is hashed or signed for this: the file is a list of ordinary bundles.

Every relationship is followed, whatever its name, so the sender has no filter behind which to hide
a twin. There is no such proof upstream, because a twin does not record who points to it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any, Final

from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.proofs.checking.result import CheckedClaim, Proven
from twinledger.core.proofs.checking.trust import TrustState, errors_as
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.catalogue import say, sentences

FIRST_LINE: Final = b"twinledger-trace/v1\n"
TWINS_MAX: Final = 2_000


def encode_trace(bundles: Sequence[bytes]) -> bytes:
    """Returns the file for the bundles of whole twins, the start's first."""
    return FIRST_LINE + encode(list(bundles))


def decode_trace(raw: bytes) -> list[bytes]:
    """Returns the bundles of a trace file, unverified.

    Raises:
        LedgerError: PROOF_MALFORMED.
    """
    if len(raw) > MAX_BYTES or not raw.startswith(FIRST_LINE):
        raise LedgerError(Code.PROOF_MALFORMED, f"it is no trace of at most {MAX_BYTES} bytes")
    with errors_as(Code.PROOF_MALFORMED):
        items = decode(raw[len(FIRST_LINE) :])
    if isinstance(items, list) and 0 < len(items) <= TWINS_MAX:
        bundles = [item for item in items if isinstance(item, bytes)]
        if len(bundles) == len(items):
            return bundles
    raise LedgerError(Code.PROOF_MALFORMED, f"a trace is a list of 1 to {TWINS_MAX} proofs")


def verify_trace(raw: bytes, chain_id: bytes | None, trusted: TrustState | None = None) -> Proven:
    """Verifies a trace file, whose bytes may be hostile; the arguments are those of `verify`.

    Raises:
        LedgerError: as `verify`, `decode_trace` and `check_trace`.
    """
    return check_trace([verify(proof, chain_id, trusted) for proof in decode_trace(raw)])


def targets(proven: Proven) -> list[str]:
    """Returns the ids that the relationships of a proven whole twin lead to."""
    return [relationship["target"] for relationship in proven.claim.facts["twin"]["relationships"]]


def check_trace(proofs: Sequence[Proven]) -> Proven:
    """Checks that verified proofs are exactly those of the first twin and all downstream of it.

    Returns the first proof, with every twin in the fact `twins`, nearest first.

    Raises:
        LedgerError: TRACE_INCOMPLETE; PROOF_INVALID if they do not belong together.
    """
    start = proofs[0]
    header = start.claim.header
    if any(proof.kind != "twin" or proof.claim.header != header for proof in proofs):
        raise LedgerError(Code.PROOF_INVALID, "a trace consists of whole twins after one block")
    twins = _walk({proof.claim.facts["twin"]["id"]: proof for proof in proofs})
    if len(twins) != len(proofs):
        raise LedgerError(Code.PROOF_INVALID, "it has a twin twice, or one that nothing leads to")
    statements = (*start.claim.statements, say("trace_statement", len(twins)))
    limits = tuple(sentences("limits[trace]", None))
    facts = {"trace": twins[0]["id"], "twins": twins}
    return replace(start, claim=CheckedClaim(header, statements, limits, facts))


def _walk(proofs: dict[str, Proven]) -> list[dict[str, Any]]:
    """Returns the twins that the first one leads to, breadth first, each with its depth."""
    queue = [next(iter(proofs))]
    depths = {queue[0]: 0}
    for source in queue:
        for target in targets(proofs[source]):
            if target not in proofs:
                detail = f"{source} leads to {target}, which is not in the file"
                raise LedgerError(Code.TRACE_INCOMPLETE, detail)
            if target not in depths:
                depths[target] = depths[source] + 1
                queue.append(target)
    return [{**proofs[twin_id].claim.facts["twin"], "depth": depths[twin_id]} for twin_id in queue]

"""Gets the proof of a private series from a holder's node."""

from collections.abc import Awaitable, Callable

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.private_series.reading.answers import warn_of_gaps
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.private_series.reading.pages import keep_own_word
from twinledger.client.proofs import Proof, Question
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.proofs.series.result import ProvenSeries
from twinledger.core.twins.private.collections import EVERY_MEMBER


async def from_holders(
    calls: HolderCalls, question: Question, attempt: Callable[[RemoteNode, float], Awaitable[Proof]]
) -> Proof:
    """Returns the own node's proof unless that misses bytes, and else the one that lacks least."""
    own = list[ProvenSeries]()

    async def ranked(node: RemoteNode, seconds: float) -> tuple[Proof, int]:
        proof = await attempt(node, seconds)
        if proof.series:
            keep_own_word(calls, node, proof.series, own)
        gaps = [gap for gap in proof.series.gaps if gap.is_makers_word] if proof.series else []
        if calls.is_own(node) and all(gap.kind is not GapKind.MISSING for gap in gaps):
            return proof, 0
        return proof, sum(gap.to_us - gap.from_us for gap in gaps)

    proof = await calls.best([EVERY_MEMBER], ranked)
    if question.warns and proof.series:
        warn_of_gaps(proof.series.twin_id, proof.series.record.name, proof.series.gaps)
    return proof

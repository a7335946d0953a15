"""Gets a proof from the node if that still can make it, and otherwise from the mirror's archive.

Both prove with the mirror's own rights. `proving` applies those of the identity that asks.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, cast

from twinledger.client import Proof, Question
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.receipt import effect_id
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import TransactionsClaim
from twinledger.core.proofs.verify import verify
from twinledger.mirror.past import jobs
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.past.questions import PermittedProver
from twinledger.mirror.reading.mirror import Mirror
from twinledger.mirror.reading.view import View

FETCHING_S: Final = 10.0
_LACKING: Final = (Code.MIRROR_NOT_READY, Code.REPLAY_FAILED, Code.PRUNED)
"""The refusals after which another attempt may succeed, the most hopeful first."""


@dataclass(frozen=True, slots=True)
class Attempt:
    """A question that the identity may ask, and the check of its verified claim.

    Attributes:
        effect_id: If given, the one effect that the claim is to disclose.
        is_preferred: Whether its proof from the archive is better than the node's of a later one.
    """

    question: Question
    check: Callable[[Any], None] = lambda _claim: None
    effect_id: bytes = b""
    is_preferred: bool = False


async def first(mirror: Mirror, identity: str, attempts: Sequence[Attempt]) -> Proof:
    """Returns the checked proof of the first attempt that succeeds, the node's if there is one."""
    sources = [
        (attempt, source)
        for attempt in attempts
        for source in ((from_node, _from_archive) if attempt.is_preferred else (from_node,))
    ]
    # One value of the state goes before a transaction, which discloses all that it wrote.
    remaining = sorted(attempts, key=lambda attempt: attempt.question.kind != "property")
    sources += [(attempt, _from_archive) for attempt in remaining if not attempt.is_preferred]
    refusals: dict[Code, LedgerError] = {}
    for attempt, source in sources:
        try:
            proof = await source(mirror, identity, attempt.question)
        except LedgerError as error:
            if error.code not in _LACKING or attempt.question.kind == "series":
                raise
            if source is _from_archive:
                refusals.setdefault(error.code, error)
        else:
            if attempt.effect_id:
                proof = await asyncio.to_thread(_with_one_effect, proof, attempt.effect_id)
            attempt.check(proof.proven.disclosed)
            return proof
    missing = LedgerError(Code.PRUNED, "the mirror lacks the block in which it was written")
    raise next((refusals[code] for code in _LACKING if code in refusals), missing)


async def from_node(mirror: Mirror, identity: str, question: Question) -> Proof:
    """Returns the node's verified proof, when it is an identity's turn."""
    async with mirror.at_node(identity) as ledger:
        try:
            return await ledger.prove(question, timeout_seconds=FETCHING_S)
        except LedgerError as error:
            if error.code is Code.TRANSACTION_NOT_FOUND:  # the mirror has it, so it did exist
                raise LedgerError(Code.PRUNED, "only the mirror has that transaction") from error
            raise blamed_on_lag(question, error) from None


def blamed_on_lag(question: Question, error: LedgerError) -> LedgerError:
    """Returns a node's refusal. A mirror asks for a private series only at its newest block."""
    if error.code is Code.PRUNED and question.kind == "series":
        detail = "this mirror is behind its node, which has private samples only for newer blocks"
        return LedgerError(Code.HEIGHT_NOT_REACHED, detail, next_step="Try again in a moment.")
    return error


async def _from_archive(mirror: Mirror, identity: str, question: Question) -> Proof:
    def prove(view: View, progress: OnProgress) -> Proof:
        own = View.open(view.connection, mirror.follower.identity, mirror.ledger_us())
        return PermittedProver(own, progress).prove(question)

    return await jobs.run(mirror, identity, prove)


def _with_one_effect(proof: Proof, wanted: bytes) -> Proof:
    """Returns a transaction's proof without the other effects, which the mirror may read."""
    bundle = Bundle.decode(proof.raw)
    (block,) = cast("TransactionsClaim", bundle.claim).blocks
    outcomes = tuple(
        replace(
            transaction,
            effects=tuple(raw for raw in transaction.effects if effect_id(raw) == wanted),
        )
        for transaction in block.transactions
    )
    claim = TransactionsClaim((replace(block, transactions=outcomes),))
    raw = replace(bundle, claim=claim).encode()
    return Proof(raw, verify(raw, proof.proven.chain_id))

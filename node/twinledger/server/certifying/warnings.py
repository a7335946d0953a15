"""Warnings for the operator about signing and certification."""

from collections.abc import Iterable, Iterator

from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.nodes import witness_name
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.server.certifying.heads import Heads


def warnings(heads: Heads, consortium: Consortium) -> Iterator[str]:
    """Yields one sentence for each current problem.

    Args:
        heads: This node's heads.
        consortium: The consortium after the newest executed block.
    """
    if not heads.signs:
        yield _why_silent(heads, consortium)
    yield from _liars(heads, consortium)
    for name in heads.keeper.suspicions.suspect_names:
        yield f"The witness {name} signed a history that differs from this node's: one was misled."
    if heads.certification_waits:
        yield _why_waiting(heads, consortium)


def _liars(heads: Heads, consortium: Consortium) -> Iterator[str]:
    """Yields a warning for each current witness key that signed two histories."""
    convicted = heads.keeper.suspicions.evidence
    for member, node in consortium.nodes:
        name = witness_name(member, node.node_id)
        if node.disqualified:
            yield (
                f"The key of the witness {name} is disqualified, it signed two histories: "
                f"{member} cosigns nothing until it registers another witness key."
            )
        elif node.witness_key in convicted:
            yield (
                f"The witness {name} signed two histories. Its key counts until somebody runs "
                f"{Step.SUBMIT_EVIDENCE.inline(witness=name)}."
            )


def disqualified(consortium: Consortium) -> Iterable[str]:
    """Returns the names of the witnesses whose keys are disqualified."""
    return [witness_name(m, node.node_id) for m, node in consortium.nodes if node.disqualified]


def _why_silent(heads: Heads, consortium: Consortium) -> str:
    if heads.witness.mark is None:
        return "This node signs no heads: its folder has no head.mark (restored, or deleted)."
    if heads.witness.name in disqualified(consortium):
        return "This node signs no heads: its witness key is disqualified."
    if not heads.has_own_mark:
        return "This node signs no heads: its folder belongs to another witness key or ledger."
    return f"This node signs no heads: the ledger has no witness {heads.witness.name} with its key."


def _why_waiting(heads: Heads, consortium: Consortium) -> str:
    gathering = heads.keeper.gathering
    silent = ", ".join(gathering.silent()) or "nobody"
    excluded = ", ".join(disqualified(consortium))
    return (
        f"Certification waits: height {heads.keeper.own.size - 1} is executed, "
        f"{max(gathering.size - 1, 0)} is certified. {gathering.witnesses.quorum} of "
        f"{len(gathering.witnesses.witnesses)} members must sign; silent: {silent}"
        + (f"; disqualified: {excluded}. " if excluded else ". ")
        + "A member whose node is lost replaces it (docs/operations/replace.md)."
    )

"""Answers the questions of `client.proofs` from the archive, as a node with all states would."""

import asyncio
from dataclasses import replace

from twinledger.client import Ledger, Proof, Question, TrustedHead, proofs
from twinledger.client.internal.reading import proven_content, with_opened
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.proofs.building.permitted_claims import PermittedClaims
from twinledger.core.proofs.visibility import BlockContent, ProofVisibility
from twinledger.core.queries.updates import updates_of
from twinledger.mirror.past.progress import OnProgress
from twinledger.mirror.past.prover import Prover
from twinledger.mirror.reading.view import View


class PermittedProver:
    """The proofs that the reader of a view may have. Questions about one height share its tree."""

    def __init__(
        self,
        view: View,
        progress: OnProgress,
        head: Proof | None = None,
        trusted: TrustedHead | None = None,
    ) -> None:
        """The proofs begin at `trusted` if `head` is a node's proof of its head from there."""
        self._head = head
        self._trusted = trusted
        self._progress = progress
        self._prover = Prover(view, progress, head.raw if head else None)
        rights = ProofVisibility(view.visibility, self._block_at)
        self._permitted = PermittedClaims(self._prover.builder, rights)

    def prove(self, question: Question) -> Proof:
        """Returns a verified proof. That of a private value or a file has only its record.

        Raises:
            LedgerError: as `Ledger.prove` and `Prover` do.
        """
        if question.kind == "trace":
            return self._trace(question)
        request = getattr(question.to_message(0), question.kind)
        claim = self._permitted.claim(question.kind, request)
        if self._head is None:
            return self._prover.bundle(claim)
        raw = self._prover.builder.bundle(claim)
        return proofs.verified(raw, question, self._head.proven.chain_id, self._trusted)

    def _trace(self, question: Question) -> Proof:
        # The first twin takes long, and an event loop would put off Ctrl-C until it is done.
        self.prove(replace(question, kind="twin"))
        count = 0

        async def prove(part: Question) -> Proof:
            nonlocal count
            count += 1
            self._progress("Proving the twins of the trace", count, 0)
            return self.prove(part)

        return asyncio.run(proofs.prove_trace(question, prove))

    def _block_at(self, height: int) -> BlockContent:
        chain = self._prover.chain
        header = BlockHeader.decode(chain.header_bytes(height))
        transactions = chain.transactions(height)
        receipts = chain.receipts(height)
        return BlockContent(transactions, receipts, updates_of(header, transactions, receipts))


async def with_content(ledger: Ledger, proof: Proof) -> Proof:
    """Adds to a mirror's proof the private value, or the file's hashes, which only nodes hold."""
    (opened,) = await ledger.content.open([proven_content(proof).reference])
    if opened.error is not None:
        raise opened.error
    return with_opened(proof, opened)

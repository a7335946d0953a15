"""Tracks witnesses that signed another branch, and finds evidence against double signers.

A head whose root differs from this node's own root of that size means that somebody lies or was
misled: perhaps its signer, perhaps this node. So it is only a suspicion. A key is convicted only by
two of its heads, of any sizes, that cannot belong to one append-only tree. If the larger head is on
this node's branch, the local history tree proves the conflict. If it is on another branch, a node
on that branch must be asked for the consistency path.

A key that replaced another one also answers for the old key: one head of each convicts the current
key.

Nobody is accused without evidence that ``ledger.heads.evidence`` accepts.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations, product
from typing import Final

from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.witnesses import WitnessSet
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.evidence import Claim, Evidence, SignedHead, find_evidence
from twinledger.core.ledger.trees.history_proof import verify_consistency

MAX_SUSPECTS: Final = 64
MAX_HEADS: Final = 4
"""The first heads kept of each suspect. Any two on different sides of a fork convict it."""
MAX_CLEARED: Final = 4_096
"""How many pairs of heads are remembered as consistent: more than all suspects can have."""


@frozen
class Question:
    """A request for a consistency proof, to a node that has the larger head in its history.

    Attributes:
        public_key: The key that signed both heads, or that replaced the signer of one.
        smaller: The head at whose size the other node is asked for its root.
        larger: The head under which it must prove that root.
    """

    public_key: bytes
    smaller: Claim
    larger: Claim


class Suspicions:
    """The witnesses that signed another branch than this node's, and the evidence against them."""

    def __init__(self, own: OwnHeads) -> None:
        """``own`` is this node's branch. Every head passed to this class has a valid signature."""
        self._own = own
        self.seen: dict[bytes, SignedHead] = {}
        """The newest head of each witness on this node's branch."""
        self._foreign: dict[bytes, list[SignedHead]] = {}
        self.evidence: dict[bytes, Evidence] = {}
        self._cleared: dict[tuple[bytes, Checkpoint, Checkpoint], None] = {}
        self._previous: dict[bytes, bytes] = {}
        """Maps each current witness key to the previous key that it also answers for."""
        self._successor: dict[bytes, bytes] = {}
        """The inverse of ``_previous``."""

    @property
    def suspects(self) -> frozenset[bytes]:
        """The keys that signed another branch."""
        return frozenset(self._foreign)

    @property
    def suspect_names(self) -> tuple[str, ...]:
        """The names of the witnesses that signed another branch and are not convicted."""
        first_heads = [
            heads[0]
            for key, heads in self._foreign.items()
            if self.evidence.keys().isdisjoint((key, self._accused(key)))
        ]
        return tuple(sorted({head.cosignature.name for head in first_heads}))

    def follow(self, witnesses: WitnessSet) -> None:
        """Records which previous key each witness of the newest set answers for."""
        self._previous = {
            witness.public_key: witness.answers_for
            for witness in witnesses.witnesses
            if witness.answers_for is not None
        }
        self._successor = {previous: key for key, previous in self._previous.items()}

    def would_convict(self, public_key: bytes) -> bool:
        """Returns whether a head of this key on this node's own branch could convict it."""
        return self._is_suspect(self._accused(public_key))

    def knows_enough_of(self, public_key: bytes) -> bool:
        """Returns whether no more heads of other branches are needed from this key."""
        return len(self._foreign.get(public_key, ())) >= MAX_HEADS or public_key in self.evidence

    @property
    def heads(self) -> Iterator[SignedHead]:
        """All stored heads. They are passed on, so that a double signer's heads reach one node."""
        yield from self.seen.values()
        for heads in self._foreign.values():
            yield from heads

    def restore(self, seen: Mapping[bytes, SignedHead], evidence: Iterable[Evidence]) -> None:
        """Restores the seen heads and the evidence from disk."""
        for public_key, head in seen.items():
            if head.checkpoint.size <= self._own.size and not self._own.differs(head.checkpoint):
                self.seen[public_key] = head
        for item in evidence:
            self.evidence[item.public_key] = item
            for claim in (item.smaller, item.larger):
                # Evidence against a key that was replaced since also convicts its successor.
                if claim.public_key in self._successor and self._own.differs(
                    claim.signed.checkpoint
                ):
                    self._keep_foreign(claim.public_key, claim.signed)

    def note(self, public_key: bytes, head: SignedHead) -> Evidence | None:
        """Records a checked head of an executed size; returns new evidence, if any."""
        if public_key in self.evidence:
            return None
        if self._own.differs(head.checkpoint):
            self._keep_foreign(public_key, head)
        elif not self._keep_seen(public_key, head):
            return None
        return self._convict(self._accused(public_key))

    def questions(self) -> tuple[Question, ...]:
        """Returns the questions to send to other nodes now, at most one for each suspect."""
        by_key = {}
        for public_key in map(self._accused, self._foreign):
            for smaller, larger in self._open_pairs(public_key):
                by_key[public_key] = Question(public_key, smaller, larger)
        return tuple(by_key.values())

    def answer(
        self, question: Question, root_within: bytes, path: tuple[bytes, ...]
    ) -> Evidence | None:
        """Checks an answer, which may be false; returns new evidence, if any."""
        smaller, larger = question.smaller.signed.checkpoint, question.larger.signed.checkpoint
        if question.public_key in self.evidence:
            return None
        try:
            verify_consistency(root_within, smaller.size, larger.root, larger.size, path)
        except LedgerError:
            return None  # the answering node does not have that head, or lies
        if root_within == smaller.root:
            self._clear(question)
            return None
        evidence = Evidence(
            question.public_key, question.smaller, question.larger, root_within, path
        )
        return self._record(evidence)

    def _accused(self, public_key: bytes) -> bytes:
        """Returns the key that is accountable for this key's heads: its successor, or itself."""
        return self._successor.get(public_key, public_key)

    def _is_suspect(self, public_key: bytes) -> bool:
        """Returns whether an unconvicted key, or its predecessor, signed another branch."""
        strayed = public_key in self._foreign or self._previous.get(public_key) in self._foreign
        return strayed and public_key not in self.evidence

    def _convict(self, public_key: bytes) -> Evidence | None:
        for claim, other in self._pairs(public_key):
            first, second = claim.signed.checkpoint, other.signed.checkpoint
            larger = max(first, second, key=lambda head: head.size)
            same_size = first.size == second.size
            if same_size or not self._own.differs(larger):
                evidence = find_evidence(self._own.history, public_key, claim, other)
                if evidence is not None:
                    return self._record(evidence)
        return None

    def _pairs(self, public_key: bytes) -> Iterator[tuple[Claim, Claim]]:
        """Yields pairs that may convict a suspect: both by its key, or one by its previous key."""
        if self._is_suspect(public_key):
            own = self._claims(public_key)
            yield from combinations(own, 2)
            if public_key in self._previous:
                yield from product(own, self._claims(self._previous[public_key]))

    def _claims(self, public_key: bytes) -> list[Claim]:
        """Returns all stored heads of a key."""
        heads = [*self._foreign.get(public_key, ())]
        if public_key in self.seen:
            heads.append(self.seen[public_key])
        return [Claim(public_key, head) for head in heads]

    def _open_pairs(self, public_key: bytes) -> Iterator[tuple[Claim, Claim]]:
        """Yields the pairs whose larger head is on another branch and that are not cleared yet."""
        for pair in self._pairs(public_key):
            smaller, larger = sorted(pair, key=lambda claim: claim.signed.checkpoint.size)
            first, second = smaller.signed.checkpoint, larger.signed.checkpoint
            if (
                first.size < second.size
                and self._own.differs(second)
                and (public_key, first, second) not in self._cleared
            ):
                yield smaller, larger

    def _keep_seen(self, public_key: bytes, head: SignedHead) -> bool:
        previous = self.seen.get(public_key)
        if previous is not None and _rank(head) <= _rank(previous):
            return False
        self.seen[public_key] = head
        return True

    def _keep_foreign(self, public_key: bytes, head: SignedHead) -> None:
        if public_key not in self._foreign and len(self._foreign) >= MAX_SUSPECTS:
            return
        heads = self._foreign.setdefault(public_key, [])
        if len(heads) < MAX_HEADS and all(
            signed_head.checkpoint != head.checkpoint for signed_head in heads
        ):
            heads.append(head)

    def _clear(self, question: Question) -> None:
        pair = question.smaller.signed.checkpoint, question.larger.signed.checkpoint
        self._cleared[question.public_key, *pair] = None
        if len(self._cleared) > MAX_CLEARED:
            self._cleared.pop(next(iter(self._cleared)))

    def _record(self, evidence: Evidence) -> Evidence:
        self.evidence[evidence.public_key] = evidence
        return evidence


def _rank(head: SignedHead) -> tuple[int, int]:
    return head.checkpoint.size, head.cosignature.timestamp_s

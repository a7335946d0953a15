"""From cosignatures to certificates, checking no more signatures than a certificate needs.

What witnesses send is counted unchecked. When a quorum claims one head, those claims are checked;
all smaller heads are dropped without. A head is always certified by the witnesses before its newest
block, also when it is signed anew for freshness. So a change of them is a barrier: the head that
ends at the changing block must be certified first, and no larger one counts until it is.

That certificate is kept for ever, and a proof can leave out all changes before it for whoever knows
a quorum of those who signed. So signatures that come late are added to it, until a larger head is
certified: else a member that always signs first, with a new key each time, makes proofs long. For
the same reason it is never made of what the leader chose to pass on.

Only what came on a witness's own stream is counted unchecked, and what the leader passes on: that
apart, so that one that lies spoils but its own place. What others pass on is checked when it comes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain, pairwise
from typing import Final, TypeAlias

from twinledger.consortium.heads.claims import Check, Claims, Head, Purpose, head_of
from twinledger.consortium.heads.own_heads import OwnHeads
from twinledger.consortium.rules import default_quorum
from twinledger.consortium.witnesses import (
    Certificate,
    Witness,
    WitnessSet,
    certify,
    eligible_keys,
)
from twinledger.ledger.heads.checkpoint import Checkpoint
from twinledger.ledger.heads.cosignature import Cosignature
from twinledger.ledger.heads.endorsement import Endorsement
from twinledger.ledger.heads.evidence import Claim
from twinledger.ledger.names import MemberName

Endorsed: TypeAlias = Callable[[bytes], Endorsement | None]
"""Returns the endorsement that the ledger has of a key, if any: `find_endorsement`."""

_PRESENT_AGES_S: Final = range(-30, 61)
"""The ages at which a signature is of the present. Clients take a head for a minute; a date that
is a little ahead must be overtaken well before that is over."""


class Gathering:
    """The newest certificate, and the claims that may make the next."""

    def __init__(
        self,
        own: OwnHeads,
        endorsed: Endorsed,
        now_us: Callable[[], int],
        witnesses: WitnessSet,
        changes: Iterable[tuple[int, WitnessSet]] = (),
    ) -> None:
        """Begins without a certificate.

        Args:
            own: The heads this node executed.
            endorsed: Finds endorsements in the newest state that this node executed.
            now_us: Returns the time. It only decides between two signatures of one head.
            witnesses: The set that certifies the next head.
            changes: (size, set that certifies larger ones), for each change executed, ascending.
        """
        self._own = own
        self._endorsed = endorsed
        self._now_us = now_us
        self._sets = [(0, witnesses), *changes]
        """(size, set that certifies larger heads), ascending; the first certifies the certified
        size, so that it can be certified again."""
        self._eligible: dict[int, Mapping[bytes, tuple[Endorsement, ...]]] = {}
        self._set_aside: set[Head] = set()
        self.certificate: Certificate | None = None
        self._claims = Claims()
        """What came on the witnesses' own streams."""
        self._passed_on = Claims(one_of_a_size=True)
        """What the leader passed on. It speaks for all, and could else claim so many heads that
        nobody may look through them."""

    @property
    def size(self) -> int:
        """The certified size; 0 before the first certificate."""
        return self.certificate.checkpoint.size if self.certificate else 0

    @property
    def barrier(self) -> int | None:
        """The size at which the witnesses change and which is not certified yet."""
        return next((size for size, _ in self._sets if size > self.size), None)

    @property
    def witnesses(self) -> WitnessSet:
        """The set that certifies the next head."""
        return self._certifying(self.size + 1)

    @property
    def latest(self) -> WitnessSet:
        """The set after the newest executed block."""
        return self._sets[-1][1]

    def uncertified_changes(self) -> list[tuple[int, WitnessSet]]:
        """Changes of the witnesses above the certified size, each with who certifies its head."""
        return [
            (size, before) for (_, before), (size, _) in pairwise(self._sets) if size > self.size
        ]

    def named(self, name: str) -> tuple[Witness, ...]:
        """The witnesses of this name in the sets that certify now or later, one for each key."""
        found = [each.by_name[name] for _, each in self._sets if name in each.by_name]
        return tuple({witness.public_key: witness for witness in found}.values())

    def key_before(self, name: str) -> bytes | None:
        """The key for which the member of this name answers beside its present one, if any."""
        seat = self.latest.by_member.get(MemberName(name.partition("/")[0]))
        return None if seat is None else seat.answers_for

    def name_of_node(self, node_id: str) -> str:
        """As which witness a node signs; empty when it is none."""
        names = (name for _, each in self._sets for name in each.by_name)
        return next((name for name in names if name.partition("/")[2] == node_id), "")

    def agreed_size(self) -> int:
        """The size up to which others have executed the ledger: more say so than may lie.

        By what came on their own streams, so that it is known long before this node gets there.
        """
        sizes = dict[str, int]()
        for _, kept in self._claims.by_witness():
            if kept:
                newest = max(kept)
                member = kept[newest].name.partition("/")[0]
                sizes[member] = max(newest[0], sizes.get(member, 0))
        members = len(self.latest.seats)
        may_lie = members - default_quorum(members)  # no fewer because a rule raises the quorum
        largest = sorted(sizes.values(), reverse=True)
        return largest[may_lie] if may_lie < len(largest) else 0

    def silent(self) -> tuple[str, ...]:
        """The witnesses of whose members no head above the certified one came.

        Where a member replaced its node since, it is the new one that has to be started.
        """
        speaking = {
            key
            for key, kept in self._claims.by_witness()
            if any(size > self.size for size, _ in kept)
        }
        silent = []
        for before in self.witnesses.witnesses:
            now = self.latest.by_member.get(before.member, before)
            if speaking.isdisjoint((before.public_key, now.public_key)):
                silent.append(now.name)
        return tuple(silent)

    def change(self, size: int, following: WitnessSet) -> None:
        """Takes note that the block below this size changed the witnesses.

        After a restart blocks may be executed again whose changes are known, but not yet the
        endorsements that they bring.
        """
        self._eligible.clear()
        if size > max(self._sets[-1][0], self.size):
            self._sets.append((size, following))

    def resume(self, certificate: Certificate) -> None:
        """Goes on from a certificate that was checked under the set that certifies its size."""
        self.certificate = certificate
        while len(self._sets) > 1 and self._sets[1][0] < certificate.checkpoint.size:
            self._sets.pop(0)
            self._eligible.clear()
        # Those of the certified size stay, to be signed again.
        for claims in (self._claims, self._passed_on):
            claims.forget_below(certificate.checkpoint.size)

    def claim(self, claim: Claim, *, passed_on: bool = False) -> bool:
        """Counts what a witness says on its own stream, or the leader passes on, unchecked.

        Returns whether it counts: smaller heads than the certified one do not.
        """
        if claim.signed.checkpoint.size < self.size:
            return False
        claims = self._passed_on if passed_on else self._claims
        known = claims.get(claim.public_key, head_of(claim))
        if known is None or self._is_fresher(claim, known.signed.cosignature):
            # Larger heads wait for the barrier's: that one must not be crowded out.
            claims.add(claim, spared=self.barrier)
        return True

    def claims(self, size: int) -> Iterator[Claim]:
        """All claims of one size."""
        for of_root in (self._claims.of_size(size), self._passed_on.of_size(size)):
            for claims in of_root.values():
                yield from claims.values()

    def newest_claims(self) -> Iterator[Claim]:
        """Each witness's newest claim of a head that this node has executed the same.

        That is two claims where the leader passed on another one.
        """
        for _, kept in chain(self._claims.by_witness(), self._passed_on.by_witness()):
            agreed = [head for head in kept if self._agrees(head)]
            if agreed:
                yield kept[max(agreed)]

    def ready(self) -> Check | None:
        """The greatest head above the certified one that a quorum claims, to be checked.

        A head with another root than this node's own is among them: a certificate of it says that
        this node is wrong. One that this node has not executed yet must wait.
        """
        return self._ready(self._claims)

    def ready_as_passed_on(self) -> Check | None:
        """The same, of what the leader passes on. It comes last, as it may be invented."""
        return self._ready(self._passed_on, of_changes=False)

    def _ready(self, all_claims: Claims, *, of_changes: bool = True) -> Check | None:
        limit = min(self._own.size, self.barrier or self._own.size)
        heads = [
            (head, counted)
            for head, claims in all_claims.up_to(limit)
            if len(claims) >= (quorum := self._certifying(head[0]).quorum)
            and head not in self._set_aside
            and (of_changes or not self.is_change(head[0]))
            and len(counted := self._counted(head[0], claims)) >= quorum
            and self._improves(head, counted)
        ]
        return Check(Purpose.CERTIFY, max(heads, key=lambda each: each[0])[1]) if heads else None

    def certified(self, claims: tuple[Claim, ...], valid: tuple[bool, ...]) -> Certificate | None:
        """The certificate, when enough of the checked claims are valid; others are dropped."""
        size = claims[0].signed.checkpoint.size
        keys, good = self._eligible_keys(size), list[Claim]()
        for claim, holds in zip(claims, valid, strict=True):
            if not holds:
                self._claims.drop(claim)
                self._passed_on.drop(claim)
            elif claim.public_key in keys:  # else it was convicted while it was being checked
                good.append(claim)
        if len(good) < self._certifying(size).quorum:
            return None
        cosignatures = [
            replace(claim.signed.cosignature, endorsements=keys[claim.public_key]) for claim in good
        ]
        return certify(self._certifying(size), good[0].signed.checkpoint, cosignatures)

    def is_change(self, size: int) -> bool:
        """Whether the witnesses changed at a size that is certified last or not yet."""
        return any(changed == size for changed, _ in self._sets)

    def is_of_change(self, certificate: Certificate) -> bool:
        """Whether a certificate is the first of a change of the witnesses, or has more signatures.

        To be asked before ``resume``.
        """
        size, known = certificate.checkpoint.size, self.certificate
        if known is None or size > self.size:
            return size == self.barrier
        return self.is_change(size) and len(certificate.cosignatures) > len(known.cosignatures)

    def set_aside(self, head: Checkpoint) -> None:
        """Never certify this head: this node has another one of its size."""
        self._set_aside.add((head.size, head.root))

    def _agrees(self, head: Head) -> bool:
        return head[0] <= self._own.size and self._own.head(head[0]).root == head[1]

    def _certifying(self, size: int) -> WitnessSet:
        """The set that certifies the head of a size: the one before its newest block."""
        return next(found for changed, found in reversed(self._sets) if changed < size)

    def _eligible_keys(self, size: int) -> Mapping[bytes, tuple[Endorsement, ...]]:
        """The keys that may certify the head of a size, with what makes them known."""
        changed = max(each for each, _ in self._sets if each < size)
        if changed not in self._eligible:
            keys = eligible_keys(self._certifying(size), self._endorsed)
            # A key that was convicted since speaks only where nobody needs to be told of it.
            out = {seat.public_key for seat in self.latest.seats if seat.disqualified}
            self._eligible[changed] = {
                key: chain for key, chain in keys.items() if not chain or key not in out
            }
        return self._eligible[changed]

    def _counted(self, size: int, claims: Mapping[bytes, Claim]) -> tuple[Claim, ...]:
        """One claim for each member that certifies a size, in the order of their names.

        Where a key and its successor both signed, the one that needs fewer endorsements counts.
        """
        keys = self._eligible_keys(size)
        eligible = [key for key in claims if key in keys]
        eligible.sort(key=lambda key: (-len(keys[key]), key))
        by_member = {claims[key].name.partition("/")[0]: claims[key] for key in eligible}
        return tuple([by_member[member] for member in sorted(by_member)])

    def _improves(self, head: Head, counted: tuple[Claim, ...]) -> bool:
        """Whether it is larger than the certified head, or that one, signed again by a quorum.

        Of the head of a change it is enough that somebody signed who had not.
        """
        if self.certificate is None or head[0] > self.size:
            return True
        if head[1] != self.certificate.checkpoint.root:
            return True
        before = {made.name: made for made in self.certificate.cosignatures}
        fresh = [
            claim
            for claim in counted
            if claim.name not in before or self._is_fresher(claim, before[claim.name])
        ]
        if len(fresh) >= self._certifying(head[0]).quorum:
            return True
        if not self.is_change(head[0]):
            return False
        keys = self._eligible_keys(head[0])
        # Those that must be endorsed are left out of a certificate that does without them.
        return any(each.name not in before and not keys[each.public_key] for each in counted)

    def _is_fresher(self, claim: Claim, known: Cosignature) -> bool:
        """Whether a claim replaces a signature of the same witness and head.

        A date of the present wins over any other, so one of a clock that was ahead does not stay.
        Otherwise the later one wins. Of two dates only one wins, so nobody can replay them in turn.
        """
        now_s = self._now_us() // 1_000_000

        def rank(made: Cosignature) -> tuple[bool, int]:
            return now_s - made.timestamp_s in _PRESENT_AGES_S, made.timestamp_s

        return rank(claim.signed.cosignature) > rank(known)

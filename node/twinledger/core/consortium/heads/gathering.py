"""Turns cosignatures into certificates, checking no more signatures than a certificate needs.

Cosignatures are first counted unchecked, as claims. When a quorum claims one head, those claims are
checked, and all smaller heads are dropped unchecked. A head is always certified by the witnesses in
force before its newest block, also when it is signed again for freshness. So a change of the
witnesses is a barrier: the head that ends at the changing block must be certified before any larger
head counts.

The certificate of a change is kept for ever, and a proof can skip all earlier changes if its
verifier knows a quorum of the signers. So late signatures are added to that certificate until a
larger head is certified. Otherwise a member that always signs first, each time with a new key,
could make proofs long. For the same reason this certificate is never made from the cosignatures
that the leader chose to pass on.

Only two sources are counted unchecked: a witness's own stream, and the leader. The leader's claims
are stored separately, so that a lying leader cannot displace anybody else's. Cosignatures that
other nodes pass on are checked on arrival.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain, pairwise
from operator import itemgetter
from typing import Final, TypeAlias

from twinledger.core.consortium.heads.claims import Check, Claims, Head, Purpose, head_of
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.consortium.witnesses import (
    Certificate,
    Witness,
    WitnessSet,
    certify,
    eligible_keys,
)
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature
from twinledger.core.ledger.heads.endorsement import Endorsement
from twinledger.core.ledger.heads.evidence import Claim
from twinledger.core.ledger.names import MemberName

Endorsed: TypeAlias = Callable[[bytes], Endorsement | None]
"""Returns the ledger's endorsement of a key, if there is one; see `find_endorsement`."""

_CURRENT_AGES_S: Final = range(-30, 61)
"""The ages at which a signature counts as current.

Clients accept a head for a minute. A timestamp slightly in the future must be overtaken by a newer
one well within that minute.
"""


class CertificateGatherer:
    """The newest certificate, and the claims from which the next one may be made."""

    def __init__(
        self,
        own: OwnHeads,
        endorsed: Endorsed,
        now_us: Callable[[], int],
        witnesses: WitnessSet,
        changes: Iterable[tuple[int, WitnessSet]] = (),
    ) -> None:
        """Starts without a certificate.

        Args:
            own: The heads that this node executed.
            endorsed: Finds endorsements in the newest state that this node executed.
            now_us: Returns the time. Used only to choose between two signatures of one head.
            witnesses: The set that certifies the next head.
            changes: (size, set that certifies larger heads) for each executed change, ascending.
        """
        self._own = own
        self._endorsed = endorsed
        self._now_us = now_us
        self._sets = [(0, witnesses), *changes]
        """Pairs of a size and the set that certifies larger heads, ascending.

        The first set is the one that certified the current certificate's head, so that this head
        can be certified again.
        """
        self._eligible: dict[int, Mapping[bytes, tuple[Endorsement, ...]]] = {}
        self._set_aside: set[Head] = set()
        self.certificate: Certificate | None = None
        self._claims = Claims()
        """Claims received on the witnesses' own streams."""
        self._passed_on = Claims(one_of_a_size=True)
        """Claims that the leader passed on, at most one for each witness and size.

        The leader speaks for all witnesses, and could otherwise claim too many heads to search.
        """

    @property
    def size(self) -> int:
        """The certified size; 0 before the first certificate."""
        return self.certificate.checkpoint.size if self.certificate else 0

    @property
    def barrier(self) -> int | None:
        """The size of the first change of the witnesses that is not certified yet, if any."""
        return next((size for size, _ in self._sets if size > self.size), None)

    @property
    def witnesses(self) -> WitnessSet:
        """The set that certifies the next head."""
        return self._certifying(self.size + 1)

    @property
    def latest(self) -> WitnessSet:
        """The set in force after the newest executed block."""
        return self._sets[-1][1]

    def uncertified_changes(self) -> list[tuple[int, WitnessSet]]:
        """Returns the size and the certifying set of each change above the certified size."""
        return [
            (size, previous)
            for (_, previous), (size, _) in pairwise(self._sets)
            if size > self.size
        ]

    def named(self, name: str) -> tuple[Witness, ...]:
        """Returns the witnesses of this name in the current and later sets, one for each key."""
        matches = [
            witness_set.by_name[name]
            for _, witness_set in self._sets
            if name in witness_set.by_name
        ]
        return tuple({witness.public_key: witness for witness in matches}.values())

    def previous_key(self, name: str) -> bytes | None:
        """Returns the previous key that this witness's member still answers for, if any."""
        seat = self.latest.by_member.get(MemberName(name.partition("/")[0]))
        return None if seat is None else seat.answers_for

    def name_of_node(self, node_id: str) -> str:
        """Returns the witness name under which a node signs; empty if it is not a witness."""
        names = (name for _, witness_set in self._sets for name in witness_set.by_name)
        return next((name for name in names if name.partition("/")[2] == node_id), "")

    def agreed_size(self) -> int:
        """Returns the largest size that more than f members claim to have executed.

        Only claims from the witnesses' own streams count. The size is therefore known long before
        this node has executed that far.
        """
        sizes = dict[str, int]()
        for _, by_head in self._claims.by_witness():
            if by_head:
                newest = max(by_head)
                member = by_head[newest].name.partition("/")[0]
                sizes[member] = max(newest[0], sizes.get(member, 0))
        members = len(self.latest.seats)
        may_lie = members - default_quorum(members)  # f, even if a rule raises the quorum
        largest = sorted(sizes.values(), reverse=True)
        return largest[may_lie] if may_lie < len(largest) else 0

    def silent(self) -> tuple[str, ...]:
        """Returns the witnesses whose members have sent no head above the certified one.

        If a member has replaced its node since, the new node is named: it is the one to start.
        """
        active = {
            key
            for key, by_head in self._claims.by_witness()
            if any(size > self.size for size, _ in by_head)
        }
        silent = []
        for witness in self.witnesses.witnesses:
            current = self.latest.by_member.get(witness.member, witness)
            if active.isdisjoint((witness.public_key, current.public_key)):
                silent.append(current.name)
        return tuple(silent)

    def change(self, size: int, following: WitnessSet) -> None:
        """Records that the last block of the head of this size changed the witnesses.

        After a restart, blocks may be executed again. Their changes are then known already, but the
        endorsements that they bring are not.
        """
        self._eligible.clear()
        if size > max(self._sets[-1][0], self.size):
            self._sets.append((size, following))

    def resume(self, certificate: Certificate) -> None:
        """Continues from a certificate that was checked against the set that certifies its size."""
        self.certificate = certificate
        while len(self._sets) > 1 and self._sets[1][0] < certificate.checkpoint.size:
            self._sets.pop(0)
            self._eligible.clear()
        # Claims of the certified size stay, because that head may be signed again.
        for claims in (self._claims, self._passed_on):
            claims.forget_below(certificate.checkpoint.size)

    def claim(self, claim: Claim, *, passed_on: bool = False) -> bool:
        """Stores an unchecked claim from a witness's own stream, or one that the leader passed on.

        Returns whether it counts. Heads smaller than the certified one do not.
        """
        if claim.signed.checkpoint.size < self.size:
            return False
        claims = self._passed_on if passed_on else self._claims
        stored = claims.get(claim.public_key, head_of(claim))
        if stored is None or self._is_fresher(claim, stored.signed.cosignature):
            # Larger heads wait for the barrier's head, so they must not displace it.
            claims.add(claim, spared=self.barrier)
        return True

    def claims(self, size: int) -> Iterator[Claim]:
        """Yields all claims of one size."""
        for of_root in (self._claims.of_size(size), self._passed_on.of_size(size)):
            for claims in of_root.values():
                yield from claims.values()

    def newest_claims(self) -> Iterator[Claim]:
        """Yields each witness's newest claim that matches a head which this node executed.

        A witness appears twice if the leader also passed on a claim of it.
        """
        for _, by_head in chain(self._claims.by_witness(), self._passed_on.by_witness()):
            agreed = [head for head in by_head if self._agrees(head)]
            if agreed:
                yield by_head[max(agreed)]

    def ready(self) -> Check | None:
        """Returns a check of the largest head that a quorum claims, if it improves the certificate.

        A head whose root differs from this node's own is included: a certificate of it would prove
        this node wrong. A head that this node has not executed yet must wait.
        """
        return self._ready(self._claims)

    def ready_as_passed_on(self) -> Check | None:
        """Like ``ready``, for claims the leader passed on. Try it last: they may be forged."""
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
        if not heads:
            return None
        _, head = max(heads, key=itemgetter(0))
        return Check(Purpose.CERTIFY, head)

    def certified(self, claims: tuple[Claim, ...], valid: tuple[bool, ...]) -> Certificate | None:
        """Returns a certificate if enough checked claims are valid, and drops the invalid ones."""
        size = claims[0].signed.checkpoint.size
        keys = self._eligible_keys(size)
        good = list[Claim]()
        for claim, is_valid in zip(claims, valid, strict=True):
            if not is_valid:
                self._claims.drop(claim)
                self._passed_on.drop(claim)
            elif claim.public_key in keys:  # unless convicted during the check
                good.append(claim)
        if len(good) < self._certifying(size).quorum:
            return None
        cosignatures = [
            replace(claim.signed.cosignature, endorsements=keys[claim.public_key]) for claim in good
        ]
        return certify(self._certifying(size), good[0].signed.checkpoint, cosignatures)

    def is_change(self, size: int) -> bool:
        """Returns whether the witnesses changed at this size, the certified or a larger one."""
        return any(changed == size for changed, _ in self._sets)

    def is_of_change(self, certificate: Certificate) -> bool:
        """Returns whether a certificate of a change of the witnesses is new or has more signatures.

        Must be called before ``resume``.
        """
        size, current = certificate.checkpoint.size, self.certificate
        if current is None or size > self.size:
            return size == self.barrier
        return self.is_change(size) and len(certificate.cosignatures) > len(current.cosignatures)

    def set_aside(self, head: Checkpoint) -> None:
        """Excludes a head from certification, because this node has another head of that size."""
        self._set_aside.add((head.size, head.root))

    def _agrees(self, head: Head) -> bool:
        size, root = head
        return size <= self._own.size and self._own.head(size).root == root

    def _certifying(self, size: int) -> WitnessSet:
        """Returns the set that certifies a size: the one in force before its head's last block."""
        return next(witnesses for changed, witnesses in reversed(self._sets) if changed < size)

    def _eligible_keys(self, size: int) -> Mapping[bytes, tuple[Endorsement, ...]]:
        """Returns the keys that may certify a size, each with the endorsements that lead to it."""
        changed = max(earlier_size for earlier_size, _ in self._sets if earlier_size < size)
        if changed not in self._eligible:
            keys = eligible_keys(self._certifying(size), self._endorsed)
            # A key that was convicted since counts only if it needs no endorsement.
            convicted = {seat.public_key for seat in self.latest.seats if seat.disqualified}
            self._eligible[changed] = {
                key: chain for key, chain in keys.items() if not chain or key not in convicted
            }
        return self._eligible[changed]

    def _counted(self, size: int, claims: Mapping[bytes, Claim]) -> tuple[Claim, ...]:
        """Returns one claim for each member that may certify a size, ordered by member name.

        If both a key and its successor signed, the one that needs fewer endorsements counts.
        """
        keys = self._eligible_keys(size)
        eligible = [key for key in claims if key in keys]
        eligible.sort(key=lambda key: (-len(keys[key]), key))
        by_member = {claims[key].name.partition("/")[0]: claims[key] for key in eligible}
        return tuple([by_member[member] for member in sorted(by_member)])

    def _improves(self, head: Head, counted: tuple[Claim, ...]) -> bool:
        """Returns whether a head is larger than the certified one, or a quorum signed it again.

        For the head of a change of the witnesses, one additional signer is enough.
        """
        if self.certificate is None or head[0] > self.size:
            return True
        if head[1] != self.certificate.checkpoint.root:
            return True
        existing = {cosignature.name: cosignature for cosignature in self.certificate.cosignatures}
        fresh = [
            claim
            for claim in counted
            if claim.name not in existing or self._is_fresher(claim, existing[claim.name])
        ]
        if len(fresh) >= self._certifying(head[0]).quorum:
            return True
        if not self.is_change(head[0]):
            return False
        keys = self._eligible_keys(head[0])
        # Keys that need endorsements are left out of a certificate that has a quorum without them.
        return any(
            counted_claim.name not in existing and not keys[counted_claim.public_key]
            for counted_claim in counted
        )

    def _is_fresher(self, claim: Claim, existing: Cosignature) -> bool:
        """Returns whether a claim replaces an existing signature of the same witness and head.

        A current timestamp beats any other, so that a signature from a clock that was ahead does
        not stay. Otherwise the later timestamp wins. Of two timestamps only one wins, so nobody can
        replay them alternately.
        """
        now_s = self._now_us() // 1_000_000

        def rank(cosignature: Cosignature) -> tuple[bool, int]:
            return now_s - cosignature.timestamp_s in _CURRENT_AGES_S, cosignature.timestamp_s

        return rank(claim.signed.cosignature) > rank(existing)

"""From a member's admins of any time, endorsements lead to those who endorse its later keys.

So a head can be certified although the member changed all its keys before anybody could certify it.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import pytest

from tests.support.consortium.governed import World
from tests.support.execution.chain import signer
from tests.support.lengths import seeds
from twinledger.consensus import NodeId
from twinledger.core.consortium.identities import endorse_admin
from twinledger.core.consortium.operations.identities import (
    AdmitIdentity,
    RevokeIdentity,
    RotateKey,
)
from twinledger.core.consortium.operations.nodes import UpdateNode, endorse_witness
from twinledger.core.consortium.storing import find_endorsement
from twinledger.core.consortium.witnesses import WitnessSet, eligible_keys, witness_set
from twinledger.core.ledger.heads.checkpoint import origin_of
from twinledger.core.ledger.heads.endorsement import (
    MAX_ENDORSEMENTS,
    Endorsement,
    follow_chain,
    later_part,
)
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer

MEMBER, NODE = MemberName("a"), NodeId("a-1")


@dataclass
class Changing:
    """A member that changes its keys; each set of witnesses that there was is kept."""

    world: World = field(default_factory=lambda: World.of(3))
    admins: dict[str, Signer] = field(default_factory=lambda: {"admin": signer("a/admin")})
    sets: list[WitnessSet] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.sets.append(witness_set(self.world.consortium))

    def admit(self, by: str, name: str) -> None:
        self._give_key(by, name, partial(AdmitIdentity, role=Role.ADMIN))

    def rotate(self, by: str, name: str) -> None:
        self._give_key(by, name, RotateKey)

    def revoke(self, by: str, name: str) -> None:
        self._act(by, RevokeIdentity(IdentityName(f"a/{name}")))
        del self.admins[name]

    def change_witness(self, by: str) -> None:
        now, chain_id = self.world.consortium, self.world.chain_id
        key = signer(f"witness {len(self.sets)}").key.public_key
        made = endorse_witness(now, chain_id, self.admins[by], NODE, key, NODE)
        self._act(by, UpdateNode(NODE, None, None, key, None, None, None, made))

    def chain_since(self, known: WitnessSet) -> tuple[Endorsement, ...]:
        newest = self.sets[-1].by_member[MEMBER].public_key
        return eligible_keys(known, partial(find_endorsement, self.world))[newest]

    def leads(self, chain: tuple[Endorsement, ...], known: WitnessSet) -> bool:
        """Whether it leads a verifier from a set to the member's witness key now."""
        seat, origin = known.by_member[MEMBER], origin_of(self.world.chain_id)
        led = follow_chain(chain, seat.public_key, seat.admin_keys, origin)
        return led == self.sets[-1].by_member[MEMBER].public_key

    def endorsements_since(self, known: WitnessSet) -> int:
        """How many lead a verifier from a set to the member's witness key now."""
        chain = self.chain_since(known)
        assert self.leads(chain, known)
        return len(chain)

    def _give_key(self, by: str, name: str, operation: Callable[..., object]) -> None:
        identity, key = IdentityName(f"a/{name}"), signer(f"{name} {len(self.sets)}").key
        now, chain_id = self.world.consortium, self.world.chain_id
        made = endorse_admin(now, chain_id, self.admins[by], identity, key.public_key)
        self._act(by, operation(identity, key.public_key, endorsement=made))
        self.admins[name] = Signer(identity, key)

    def _act(self, by: str, operation: Any) -> None:
        self.world.act(f"a/{by}", operation)
        self.sets.append(witness_set(self.world.consortium))


def test_a_new_admin_changes_the_key_of_the_old_one_which_then_replaces_a_lost_witness_s():
    """As the pages say it for a disk that is lost with the admin's key on it."""
    member = Changing()
    member.admit("admin", "second")
    member.rotate("second", "admin")
    member.change_witness("admin")
    assert [member.endorsements_since(each) for each in member.sets] == [3, 2, 1, 0]


def test_a_new_admin_replaces_a_lost_witness_s_key_after_the_old_one_was_revoked():
    member = Changing()
    member.admit("admin", "second")
    member.revoke("second", "admin")
    member.change_witness("second")
    assert [member.endorsements_since(each) for each in member.sets] == [2, 1, 1, 0]


def test_ten_admins_in_a_row_lead_to_the_last():
    member = Changing()
    for number, by in enumerate(["admin", *map(str, range(9))]):
        member.admit(by, str(number))
        member.revoke(str(number), by)
    member.change_witness("9")
    assert member.endorsements_since(member.sets[0]) == 11


def change_something(member: Changing, chance: random.Random) -> None:
    by, other = chance.choice([*member.admins]), chance.choice([*member.admins])
    match chance.choice(["admit", "rotate", "revoke", "witness"]):
        case "rotate":
            member.rotate(by, other)
        case "revoke" if len(member.admins) > 1:
            member.revoke(by, other)
        case "witness":
            member.change_witness(by)
        case _:
            member.admit(by, f"admin-{len(member.sets)}")


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(5, 20))
def test_a_verifier_that_knows_later_keys_needs_only_the_later_endorsements(seed: int):
    chance, member = random.Random(seed), Changing()
    for _ in range(MAX_ENDORSEMENTS):
        change_something(member, chance)
    for number, known in enumerate(member.sets):
        chain = member.chain_since(known)
        for later in member.sets[number:]:
            seat = later.by_member[MEMBER]
            part = later_part(chain, seat.public_key, seat.admin_keys)
            assert member.leads(part, later)
            assert len(part) == len(member.chain_since(later))


@pytest.mark.slow
@pytest.mark.parametrize("seed", seeds(5, 20))
def test_no_order_of_changes_leaves_a_member_unable_to_certify(seed: int):
    """Each change takes one endorsement at the most: as many as can be given can be made."""
    chance, member = random.Random(seed), Changing()
    for _ in range(MAX_ENDORSEMENTS):
        change_something(member, chance)
        for changes, known in enumerate(reversed(member.sets)):
            assert member.endorsements_since(known) <= changes

"""A witness that changes its key must continue the same history; if so, it is never accused."""

from dataclasses import replace

import pytest

from tests.support.consortium.witnesses import (
    ENDORSED,
    ORIGIN,
    Branch,
    Honest,
    World,
    key_of,
    name_of,
    now_us,
    signed,
)
from tests.unit.core.consortium.heads.steps import after, seats
from twinledger.core.consortium.heads.restoring import StoredHeads, restore
from twinledger.core.consortium.witnesses import WitnessSet
from twinledger.core.ledger.heads.evidence import SignedHead, check_evidence

OLD, NEW = 1, 101
FOUR = seats(4)
CHANGED = after(FOUR, NEW)
HERE, ELSEWHERE = "a", "ab@5"


def node_after(following: WitnessSet = CHANGED) -> Honest:
    """A node that executed the change of a key at height 2, and six blocks more, all certified."""
    node = Honest.start(0, HERE, FOUR, size=2)
    node.execute(following)
    for _ in range(6):
        node.execute()
    for size in (3, 9):
        node.sign()
        for number in (2, 3):
            node.receive([head(number, HERE, size)], number)
        node.check()
    assert node.certified_size == 9
    return node


def passed_on(node: Honest, *heads: SignedHead) -> None:
    """By another node than the one that signed them."""
    for head in heads:
        node.receive([head], 3)
        node.check()


def head(number: int, branch: str, size: int) -> SignedHead:
    return signed(number, Branch(branch).head(size))


def convicted(node: Honest) -> list[tuple[str, bytes, bytes | None]]:
    for each in node.evidence:
        check_evidence(each.encode(), each.public_key, ORIGIN)
    return [(each.witness, each.public_key, each.previous_key) for each in node.evidence]


BY_BOTH = (name_of(NEW), key_of(NEW).public_key, key_of(OLD).public_key)


@pytest.mark.parametrize(
    "heads",
    [
        [head(OLD, ELSEWHERE, 7), head(NEW, HERE, 8)],
        [head(OLD, ELSEWHERE, 8), head(NEW, HERE, 8)],
        [head(NEW, HERE, 8), head(OLD, ELSEWHERE, 7)],
        [head(NEW, ELSEWHERE, 7), head(OLD, HERE, 8)],
    ],
)
def test_one_history_with_each_key_convicts_the_present_one(heads: list[SignedHead]):
    node = node_after()
    passed_on(node, *heads)
    assert convicted(node) == [BY_BOTH]
    assert not node.keeper.suspicions.suspect_names


def test_the_path_on_another_branch_is_asked_for_as_for_one_key():
    node, other = node_after(), Honest.start(2, ELSEWHERE, FOUR, size=9)
    passed_on(node, head(NEW, ELSEWHERE, 8), head(OLD, HERE, 7))
    assert not node.evidence
    node.ask([other])
    assert convicted(node) == [BY_BOTH]


def test_a_key_changed_in_one_node_signs_under_the_previous_name():
    name = name_of(OLD)
    seat = replace(CHANGED.by_name[name_of(NEW)], name=name)
    seats_after = tuple(seat if each.name == name_of(NEW) else each for each in CHANGED.seats)
    node = node_after(WitnessSet(seats_after, CHANGED.quorum))
    by_new = head(NEW, HERE, 8)
    renamed = replace(by_new, cosignature=replace(by_new.cosignature, name=name))
    passed_on(node, head(OLD, ELSEWHERE, 7), renamed)
    assert convicted(node) == [(name, *BY_BOTH[1:])]


@pytest.mark.parametrize("branch", [HERE, ELSEWHERE])
def test_a_witness_that_keeps_to_one_history_is_never_convicted(branch: str):
    node, other = node_after(), Honest.start(2, ELSEWHERE, FOUR, size=9)
    passed_on(node, *[head(number, branch, size) for size in (6, 7, 8) for number in (OLD, NEW)])
    while node.keeper.suspicions.questions():  # one at a time, and each once
        node.ask([other])
    assert not node.evidence


def test_a_key_is_not_liable_for_a_disqualified_predecessor():
    """Its member has lost that one for what it signed, and begins anew."""
    settled = tuple(replace(each, answers_for=None) for each in CHANGED.seats)
    node = node_after(WitnessSet(settled, CHANGED.quorum))
    passed_on(node, head(OLD, ELSEWHERE, 7), head(NEW, HERE, 8), head(OLD, HERE, 8))
    assert BY_BOTH not in convicted(node)


def test_a_key_is_not_liable_for_another_members_key():
    node = node_after()
    passed_on(node, head(2, ELSEWHERE, 7), head(NEW, HERE, 8))
    assert [each.witness for each in node.evidence] == [name_of(2)]


def test_a_detected_liar_cannot_escape_by_changing_its_key_even_after_a_restart():
    before = Honest.start(0, HERE, FOUR, size=9)
    passed_on(before, head(OLD, HERE, 8), head(OLD, ELSEWHERE, 7))
    assert [each.public_key for each in before.evidence] == [key_of(OLD).public_key]
    kept = StoredHeads(
        signed=None,
        endorsed=ENDORSED.get,
        first=FOUR,
        changes=((3, CHANGED),),
        evidence=before.evidence,
    )
    node = Honest(0, before.branch, restore(before.keeper.own, kept, now_us))
    passed_on(node, head(NEW, HERE, 9))
    assert convicted(node) == [BY_BOTH]


def test_a_node_learns_itself_that_its_lost_key_signed_another_history():
    node = node_after()
    passed_on(node, head(OLD, ELSEWHERE, 7))
    assert not node.evidence
    node.change_key(NEW)
    node.sign()
    assert convicted(node) == [BY_BOTH]


class ChangingWorld(World):
    """Every member changes its key in one block. A liar signs one branch with each."""

    change = 12
    """The height of that block."""

    def __init__(self, seed: int, branches: list[str | None], *, fork: int, heights: int) -> None:
        super().__init__(seed, branches, fork=fork, heights=heights)
        self.set = seats(len(branches))
        self.changed = self.set
        for number in range(len(branches)):
            self.changed = after(self.changed, 100 + number)
        self.honest = [
            Honest.start(node.number, node.branch.name, self.set) for node in self.honest
        ]

    def execute(self, node: Honest) -> None:
        if node.branch.size == self.change:
            node.execute(self.changed)
            node.change_key(100 + node.number)
        else:
            node.execute()

    def share_the_change(self) -> None:
        """Who missed the certificate of the change asks the others for it."""
        for made in [made for node in self.honest for made in node.certificates]:
            if made.checkpoint.size == self.change + 1:
                for node in self.honest:
                    node.take(node.keeper.learned(made))

    def key_for(self, liar: int, node: Honest) -> int:
        return liar if node.branch.name == HERE else 100 + liar

    @property
    def accused(self) -> set[str]:
        accused = set[str]()
        for evidence in [each for node in self.honest for each in node.evidence]:
            check_evidence(evidence.encode(), evidence.public_key, ORIGIN)
            witness = self.changed.by_name[evidence.witness]
            assert (witness.public_key, witness.answers_for) == (
                evidence.public_key,
                evidence.previous_key,
            )
            accused.add(witness.member)
        return accused


@pytest.mark.slow
@pytest.mark.parametrize("members", [4, 7])
@pytest.mark.parametrize("seed", range(4))
def test_liars_that_change_their_key_in_between_are_named_and_nobody_else(members: int, seed: int):
    liars = members - 2
    world = ChangingWorld(seed, [*[None] * liars, HERE, ELSEWHERE], fork=5, heights=60)
    world.run(60)
    assert world.double_signers
    assert world.accused == {f"member-{liar}" for liar in world.double_signers}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_honest_members_that_change_their_keys_are_never_named(seed: int):
    world = ChangingWorld(seed, [HERE] * 4, fork=40, heights=40)
    world.run(30)
    world.share_the_change()
    world.run(60)
    assert all(node.certified_size == 40 for node in world.honest)
    assert not world.accused
    assert not any(node.suspects for node in world.honest)

"""After a start the state machine continues from the data on disk, and from nothing else."""

import pytest

from tests.support.consortium.witnesses import (
    ENDORSED,
    ORIGIN,
    Branch,
    Honest,
    key_of,
    name_of,
    now_us,
    signed,
)
from tests.unit.core.consortium.heads.steps import (
    FIVE,
    FOUR,
    admin_of,
    after,
    endorsed,
    exchange,
    seats,
    with_change,
)
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.heads.restoring import StoredHeads, restore
from twinledger.core.consortium.witnesses import certify, check_certificate
from twinledger.core.ledger.heads.endorsement import Endorsement


def certified(branch: Branch, size: int, numbers: range) -> bytes:
    head = branch.head(size)
    made = [signed(number, head).cosignature for number in numbers]
    return certify(FOUR if 0 in numbers else FIVE, head, made).raw


def restored(size: int, **kept: object) -> Honest:
    branch = Branch("a")
    branch.grow(size)
    own = OwnHeads(ORIGIN, branch.history, size)
    fields = {"signed": None, "endorsed": ENDORSED.get, "first": FOUR} | kept
    return Honest(0, branch, restore(own, StoredHeads(**fields), now_us))  # type: ignore[arg-type]


def test_a_node_goes_on_signing_above_what_it_signed():
    node = restored(5, signed=Branch("a").head(3))
    assert [head.checkpoint.size for head in node.sign()] == [4, 5]


def test_a_node_whose_chain_must_be_replayed_signs_nothing_until_it_is():
    node = restored(2, signed=Branch("a").head(4))
    assert node.sign() == []
    assert node.sign(again=True) == []
    for _ in range(3):
        node.execute()
    assert [head.checkpoint.size for head in node.sign()] == [5]


def test_a_certified_change_is_no_longer_pending():
    branch = Branch("a")
    node = restored(
        7,
        changes=((4, FIVE),),
        change_certificates={4: certified(branch, 4, range(3))},
        newest=certified(branch, 6, range(1, 5)),
    )
    assert node.certified_size == 6
    assert node.keeper.gathering.witnesses == FIVE
    assert node.keeper.gathering.barrier is None


def test_a_changes_own_head_may_have_been_signed_again_by_more_before_a_restart():
    branch = Branch("a")
    node = restored(
        5,
        changes=((4, FIVE),),
        change_certificates={4: certified(branch, 4, range(3))},
        newest=certified(branch, 4, range(4)),
    )
    assert node.certified_size == 4
    assert node.keeper.gathering.barrier is None


def test_a_crash_may_leave_a_newest_certificate_that_predates_the_last_change():
    """One node less certifies after the change; its name stands in what it certified before."""
    branch = Branch("a")
    node = restored(
        5,
        first=FIVE,
        changes=((4, FOUR),),
        change_certificates={4: certified(branch, 4, range(1, 6))},
        newest=certified(branch, 3, range(1, 6)),
    )
    assert node.certified_size == 4
    assert node.keeper.gathering.witnesses == FOUR


def test_a_change_that_is_not_certified_is_still_a_barrier():
    branch = Branch("a")
    node = restored(7, changes=((4, FIVE),), newest=certified(branch, 3, range(3)))
    assert node.certified_size == 3
    assert node.keeper.gathering.barrier == 4
    assert [head.checkpoint.size for head in node.sign()] == [1, 2, 3, 4]
    others = with_change(range(1, 6))
    exchange([node, *others], {other.number: other.sign() for other in others})
    assert node.certified_size == 4


def test_a_block_executed_again_does_not_change_the_witnesses_again():
    branch = Branch("a")
    node = restored(
        3, changes=((4, FIVE),), change_certificates={4: certified(branch, 4, range(3))}
    )
    node.execute(FIVE)
    assert node.keeper.gathering.barrier is None
    assert not node.contrary


def test_certificates_that_come_while_changes_are_executed_again_leave_none_out():
    """The book knows changes that the chain lost: each certificate is kept, one by one."""
    node, branch = restored(2, changes=((3, FIVE), (4, FOUR))), Branch("a")
    first = check_certificate(certified(branch, 3, range(3)), FOUR, ORIGIN)
    second = check_certificate(certified(branch, 4, range(1, 5)), FIVE, ORIGIN)
    node.take(node.keeper.learned(first))  # too early
    node.execute(FIVE)
    node.execute(FOUR)
    node.take(node.keeper.learned(second))  # the other one was not taken yet
    assert node.keeper.gathering.barrier == 3
    for each in (first, second):
        node.take(node.keeper.learned(each))
    assert node.certificates == [first, second]


def test_a_replaced_key_counts_once_the_block_that_endorsed_it_is_executed_again():
    before, ledger = seats(4), dict[bytes, Endorsement]()
    following = after(before, 103)
    node = restored(2, first=before, changes=((3, following),), endorsed=ledger.get)
    node.sign()
    exchange([node], {number: [signed(number, node.branch.head(2))] for number in (1, 2)})
    assert node.certified_size == 2
    ledger |= endorsed(key_of(3), key_of(103), name_of(103), admin_of(3))
    node.execute(following)
    node.sign()
    exchange([node], {number: [signed(number, node.branch.head(3))] for number in (1, 103)})
    assert node.certified_size == 3


def test_a_block_executed_again_to_another_head_than_the_certified_one_is_reported():
    node = restored(3, newest=certified(Branch("ab@3"), 4, range(3)))
    node.execute()
    assert [each.checkpoint for each in node.contrary] == [Branch("ab@3").head(4)]


def test_an_invalid_certificate_of_a_change_is_requested_again():
    """Whatever made it, a node that starts is not kept out by a signature."""
    branch = Branch("a")
    node = restored(
        7,
        changes=((4, FIVE),),
        change_certificates={4: certified(branch, 4, range(1, 6))},
        newest=certified(branch, 6, range(1, 5)),
    )
    assert node.keeper.gathering.barrier == 4
    asked = check_certificate(certified(branch, 4, range(3)), FOUR, ORIGIN)
    node.take(node.keeper.learned(asked))
    assert node.certified_size == 4
    assert node.keeper.gathering.barrier is None


@pytest.mark.parametrize("newest", [b"no note", certified(Branch("a"), 6, range(3))])
def test_an_invalid_newest_certificate_is_rebuilt(newest: bytes):
    branch = Branch("a")
    node = restored(
        7,
        changes=((4, FIVE),),
        change_certificates={4: certified(branch, 4, range(3))},
        newest=newest,
    )
    assert node.certified_size == 4
    others = [Honest.start(number, "a", FIVE, 7) for number in range(1, 6)]
    exchange([node], {other.number: other.sign() for other in others})
    assert node.certified_size == 7


def test_heads_seen_before_a_restart_convict_after_it():
    node = restored(9, seen={key_of(1).public_key: signed(1, Branch("a").head(8))})
    node.receive([signed(1, Branch("ab@5").head(7))], 1)
    node.check()
    assert len(node.evidence) == 1

"""From executed heights to certificates: what is signed, what is checked, and what waits."""

import sys
from collections.abc import Callable
from dataclasses import replace

import pytest

from tests.support.consortium.witnesses import (
    ORIGIN,
    Branch,
    Honest,
    name_of,
    signed,
    witnesses,
)
from tests.support.ledger.refusals import refused
from tests.unit.core.consortium.heads.steps import FIVE, FOUR, exchange, with_change
from twinledger.core.consortium.heads import Purpose
from twinledger.core.consortium.heads.claims import MAX_CLAIMS
from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.consortium.heads.signing import MAX_BATCH, SigningRule
from twinledger.core.consortium.witnesses import check_certificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import Cosignature
from twinledger.core.ledger.heads.evidence import SignedHead
from twinledger.core.ledger.trees.history_tree import root


@pytest.fixture
def nodes() -> list[Honest]:
    return [Honest.start(number, "a", FOUR) for number in range(4)]


def test_own_heads_are_those_of_the_history_tree():
    branch = Branch("a")
    branch.grow(1)
    own = OwnHeads(ORIGIN, branch.history, 1)
    for size in range(2, 140):
        branch.grow(size)
        head = own.add(b"a %d" % (size - 1))
        assert head.root == root(branch.history, size) == own.head(size).root
        assert OwnHeads(ORIGIN, branch.history, size).head(size) == head


def test_every_executed_height_is_signed_once_in_order(nodes):
    node = nodes[0]
    for _ in range(5):
        node.execute()
    assert [head.checkpoint.size for head in node.sign()] == [1, 2, 3, 4, 5, 6]
    assert node.sign() == []
    node.execute()
    assert [head.checkpoint.size for head in node.sign()] == [7]


def test_nothing_is_signed_before_it_is_durable(nodes):
    node = nodes[0]
    node.execute()
    node.execute()
    assert [head.size for head in node.keeper.signing.batch(2, None)] == [1, 2]


def test_far_behind_only_the_newest_is_signed(nodes):
    node = nodes[0]
    for _ in range(MAX_BATCH + 1):
        node.execute()
    assert [head.checkpoint.size for head in node.sign()] == [MAX_BATCH + 2]


def test_the_newest_is_signed_again_and_nothing_else(nodes):
    node = nodes[0]
    node.execute()
    node.sign()
    assert [head.checkpoint.size for head in node.sign(2000, again=True)] == [2]


def test_a_key_that_signed_another_head_of_a_size_signs_no_more():
    branch = Branch("a")
    branch.grow(3)
    own = OwnHeads(ORIGIN, branch.history, 3)
    with refused(Code.DIVERGED):
        SigningRule(own, Branch("b").head(3))
    signing = SigningRule(own, Branch("b").head(5))
    assert signing.batch(10, None) == ()
    for height in (3, 4):
        branch.grow(height + 1)
        own.add(b"a %d" % height)
    with pytest.raises(LedgerError):
        signing.check_own()


def test_a_quorum_certifies_the_newest_head_and_checks_no_lower_one(nodes):
    for node in nodes:
        for _ in range(9):
            node.execute()
    for number in range(3):
        nodes[0].receive(nodes[number].sign(), number)
    check = nodes[0].keeper.next_check()
    assert check is not None
    assert check.purpose is Purpose.CERTIFY
    assert {claim.signed.checkpoint.size for claim in check.claims} == {10}
    findings = nodes[0].keeper.checked(check, check.run())
    assert findings.certificate is not None
    assert check_certificate(findings.certificate.raw, FOUR, ORIGIN).checkpoint.size == 10
    assert nodes[0].keeper.next_check() is None


def test_fewer_than_a_quorum_certify_nothing(nodes):
    sent = {node.number: node.sign() for node in nodes[:2]}
    exchange(nodes, sent)
    assert [node.certified_size for node in nodes] == [0] * 4


def test_an_invalid_cosignature_does_not_count_and_does_no_harm(nodes):
    good = {number: nodes[number].sign() for number in (0, 1, 3)}
    forged = SignedHead(good[0][0].checkpoint, Cosignature(name_of(2), 1000, bytes(64)))
    exchange(nodes[:1], {1: good[1], 2: [forged]})
    assert nodes[0].certified_size == 0
    exchange(nodes[:1], {3: good[3]})
    assert nodes[0].certified_size == 1


def test_no_witness_can_sign_in_place_of_another(nodes):
    good = {number: nodes[number].sign() for number in (0, 1)}
    forged = SignedHead(good[0][0].checkpoint, Cosignature(name_of(1), 9999, bytes(64)))
    exchange(nodes[:1], {1: good[1], 2: [forged]})
    exchange(nodes[:1], {2: nodes[2].sign()})
    assert nodes[0].certified_size == 1


def test_a_head_that_is_not_executed_yet_waits(nodes):
    for node in nodes[1:]:
        node.execute()
    exchange(nodes[:1], {node.number: node.sign() for node in nodes[1:]})
    assert nodes[0].certified_size == 1
    nodes[0].execute()
    nodes[0].check()
    assert nodes[0].certified_size == 2


def test_the_newest_head_signed_again_by_a_quorum_renews_the_certificate(nodes):
    exchange(nodes, {node.number: node.sign(1000) for node in nodes})
    exchange(nodes, {node.number: node.sign(1010, again=True) for node in nodes})
    newest = nodes[0].certificates[-1]
    assert newest.checkpoint.size == 1
    fresh = [made for made in newest.cosignatures if made.timestamp_s == 1010]
    assert len(fresh) >= FOUR.quorum


def certified_change(nodes: list[Honest]) -> dict[int, list[SignedHead]]:
    """The first of these nodes has certified a change with the signatures of the first three.

    Returns what all of them signed.
    """
    for node in nodes:
        node.execute(witnesses(0, 1, 2, 4))
    sent = {node.number: node.sign() for node in nodes}
    exchange(nodes[:1], {number: sent[number] for number in (1, 2)})
    assert [made.name for made in nodes[0].certificates[-1].cosignatures] == [
        name_of(number) for number in (0, 1, 2)
    ]
    return sent


def test_a_late_signature_is_added_to_the_certificate_of_a_change(nodes):
    sent = certified_change(nodes)
    nodes[0].receive(sent[3], 3)
    check = nodes[0].keeper.next_check()
    assert check is not None
    findings = nodes[0].keeper.checked(check, check.run())
    assert findings.changes_witnesses
    assert findings.certificate is not None
    assert len(check_certificate(findings.certificate.raw, FOUR, ORIGIN).cosignatures) == 4
    assert nodes[0].keeper.next_check() is None


def test_the_certificate_of_a_change_that_is_signed_anew_is_kept_once(nodes):
    exchange(nodes, certified_change(nodes))
    for node in nodes[1:]:
        nodes[0].receive(node.sign(1010, again=True), node.number)
    check = nodes[0].keeper.next_check()
    assert check is not None
    findings = nodes[0].keeper.checked(check, check.run())
    assert findings.certificate is not None
    assert not findings.changes_witnesses


def test_a_forged_late_signature_is_checked_once_and_changes_nothing(nodes):
    sent = certified_change(nodes)
    forged = Cosignature(name_of(3), 1000, bytes(64))
    nodes[0].receive([SignedHead(sent[3][-1].checkpoint, forged)], 3)
    check = nodes[0].keeper.next_check()
    assert check is not None
    assert not nodes[0].keeper.checked(check, check.run()).changes_witnesses
    assert nodes[0].keeper.next_check() is None


def test_a_late_signature_of_any_other_head_is_not_checked(nodes):
    for node in nodes:
        node.execute()
    sent = {node.number: node.sign() for node in nodes}
    exchange(nodes[:1], {number: sent[number] for number in (1, 2)})
    nodes[0].receive(sent[3], 3)
    assert nodes[0].keeper.next_check() is None


def claimed(sizes: range) -> list[SignedHead]:
    """Heads of sizes that nobody executed, by one witness, not signed: none is checked here."""
    unsigned = Cosignature(name_of(1), 1000, bytes(64))
    return [SignedHead(Checkpoint(ORIGIN, size, bytes(32)), unsigned) for size in sizes]


def test_claims_of_one_witness_are_bounded_to_the_largest(nodes):
    last = 2 * MAX_CLAIMS + 50
    nodes[0].receive(claimed(range(1, last + 1)), 1)
    ((_, kept),) = nodes[0].keeper.gathering._claims.by_witness()
    sizes = sorted(size for size, _ in kept)
    assert MAX_CLAIMS <= len(sizes) <= 2 * MAX_CLAIMS
    assert sizes == list(range(last - len(sizes) + 1, last + 1))


@pytest.mark.slow
def test_the_cost_of_a_claim_does_not_grow_with_the_stored_claims(nodes):
    """A node that catches up hears thousands of heads above its own; counted in calls."""
    few, many = claimed(range(1, 101)), claimed(range(101, 8 * MAX_CLAIMS + 101))
    calls_for_few = calls_in(lambda: nodes[0].receive(few, 1))
    calls_for_many = calls_in(lambda: nodes[0].receive(many, 1))
    assert calls_for_many / len(many) < 2 * calls_for_few / len(few)


def calls_in(work: Callable[[], None]) -> int:
    """How many times a Python function is entered or a generator is asked."""
    calls = 0

    def count(_frame: object, event: str, _argument: object) -> None:
        nonlocal calls
        calls += event == "call"

    sys.setprofile(count)
    try:
        work()
    finally:
        sys.setprofile(None)
    return calls


def test_a_change_is_certified_by_the_previous_witnesses_and_then_the_new_ones_go_on():
    nodes = with_change(range(6))
    exchange(nodes, {node.number: node.sign() for node in nodes})
    assert [node.certified_size for node in nodes] == [4] * 6
    assert all(
        check_certificate(node.certificates[-1].raw, FOUR, ORIGIN).checkpoint.size == 4
        for node in nodes
    )
    exchange(nodes, {node.number: node.sign() for node in nodes})
    assert [node.certified_size for node in nodes] == [7] * 6
    assert check_certificate(nodes[0].certificates[-1].raw, FIVE, ORIGIN).checkpoint.size == 7


def test_when_idle_after_a_change_its_head_is_signed_again_by_the_previous_witnesses():
    nodes = with_change(range(6), after=0)
    exchange(nodes, {node.number: node.sign() for node in nodes})
    for time_s in (1010, 1020):
        exchange(nodes, {node.number: node.sign(time_s, again=True) for node in nodes})
        for node in nodes:
            renewed = check_certificate(node.certificates[-1].raw, FOUR, ORIGIN)
            assert renewed.checkpoint.size == 4
            assert min(made.timestamp_s for made in renewed.cosignatures) == time_s
    for node in nodes:
        node.execute()
    exchange(nodes, {node.number: node.sign() for node in nodes})
    assert check_certificate(nodes[0].certificates[-1].raw, FIVE, ORIGIN).checkpoint.size == 5


def test_nothing_beyond_an_uncertified_change_is_signed():
    (node,) = with_change(range(1))
    assert [head.checkpoint.size for head in node.sign()] == [1, 2, 3, 4]
    assert node.sign() == []
    assert [head.checkpoint.size for head in node.sign(2000, again=True)] == [4]


def test_larger_heads_of_a_quorum_do_not_jump_over_a_change():
    nodes = with_change(range(1))
    branch = Branch("a")
    exchange(nodes, {number: [signed(number, branch.head(7))] for number in range(1, 6)})
    assert nodes[0].certified_size == 0
    exchange(nodes, {number: [signed(number, branch.head(4))] for number in range(1, 4)})
    assert nodes[0].certified_size == 7


def test_two_changes_in_a_row_are_certified_one_after_the_other():
    nodes = [Honest.start(number, "a", FOUR) for number in range(6)]
    for node in nodes:
        node.execute(FIVE)
        node.execute(FOUR)
        node.execute()
    for expected in (2, 3, 4):
        exchange(nodes, {node.number: node.sign() for node in nodes})
        assert [node.certified_size for node in nodes] == [expected] * 6


def test_a_check_that_ends_after_larger_heads_were_learned_changes_nothing():
    nodes = [Honest.start(number, "a", FOUR) for number in range(6)]
    for node in nodes:
        node.execute(FIVE)
        node.execute(FOUR)
        node.execute()
    late, *others = nodes
    first = {node.number: node.sign() for node in others}
    for number, heads in first.items():
        late.receive(heads, number)
    check = late.keeper.next_check()
    assert check is not None
    exchange(others, first)
    for _ in range(2):
        exchange(others, {node.number: node.sign() for node in others})
    for certificate in others[0].certificates:
        late.take(late.keeper.learned(certificate))
    assert late.certified_size == 3
    late.take(late.keeper.checked(check, check.run()))
    assert late.certified_size == 3


def test_the_others_height_is_known_once_more_members_report_it_than_may_lie(nodes):
    behind = nodes[0]
    behind.receive([signed(1, nodes[1].branch.head(9))], 1)
    assert behind.keeper.gathering.agreed_size() == 0
    behind.receive([signed(2, nodes[1].branch.head(1_000))], 3)  # it is not its own
    assert behind.keeper.gathering.agreed_size() == 0
    behind.receive([signed(2, nodes[2].branch.head(8))], 2)
    assert behind.keeper.gathering.agreed_size() == 8


def test_a_higher_quorum_does_not_let_fewer_members_say_how_far_the_ledger_is(nodes):
    """Up to there blocks are taken whatever their time is, and block time never falls."""
    branch = nodes[0].branch
    behind = Honest.start(0, "a", replace(witnesses(*range(7)), quorum=6))
    for liar in (1, 2):
        behind.receive([signed(liar, branch.head(1_000))], liar)
    assert behind.keeper.gathering.agreed_size() == 0

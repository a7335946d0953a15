"""Proofs across a recovery, and proofs of what a recovery cut off."""

from dataclasses import replace

import pytest

from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import set_, update
from tests.support.proofs.cases import (
    TANK,
    recovered_world,
    transaction_id,
    until_the_second_change,
    world,
)
from tests.support.proofs.verdicts import reference_verdict, verdict
from tests.support.proofs.world import World
from twinledger.core.ledger.errors import Code
from twinledger.core.proofs.building.histories import transaction_claim
from twinledger.core.proofs.bundle import Bundle, HeadAnchor, RecoveryProof
from twinledger.core.proofs.checking.recovery import check_not_truncated
from twinledger.core.proofs.verify import check_head_not_truncated, verify, verify_recovery

CHAIN = world().genesis.chain_id


def recovery_of(ledger) -> bytes:
    (proof,) = [
        change
        for change in Bundle.decode(ledger.builder().bundle(ledger.builder().head_claim())).changes
        if isinstance(change, RecoveryProof)
    ]
    return proof.recovery


def test_a_proof_across_a_recovery_says_so_and_what_may_be_lost():
    builder = recovered_world().builder()
    proven = verify(builder.bundle(builder.twin_claim(TANK)), CHAIN)
    assert proven.certificate.checkpoint.origin.endswith("/epoch-1")
    (epoch_sentence,) = [sentence for sentence in proven.sentences if "epoch 1" in sentence]
    assert "goes on from height 6" in epoch_sentence
    assert "maker/admin, plant/admin, regulator/admin" in epoch_sentence
    assert "heights 7 to 8 may be lost" in epoch_sentence


def test_a_head_of_the_new_epoch_leads_on_within_it():
    ledger = recovered_world()
    old = ledger.builder(8)
    trusted = verify(old.bundle(old.head_claim()), CHAIN).trusted
    assert trusted is not None
    builder = ledger.builder()
    raw = builder.bundle(builder.twin_claim(TANK), 8)
    assert verify(raw, None, trusted).claim.header.height == 9


def test_an_old_receipt_verifies_as_before_and_was_not_cut_off():
    ledger = world()
    builder = ledger.builder(7)
    proven = verify(builder.bundle(transaction_claim(builder, transaction_id(ledger, 1))), CHAIN)
    opened = verify_recovery(recovery_of(recovered_world()), CHAIN)
    check_not_truncated(proven.claim.header.height, proven.certificate, opened)


def test_a_certified_receipt_beyond_the_fork_convicts_the_signers_of_the_recovery():
    ledger = world()
    builder = ledger.builder()
    proven = verify(builder.bundle(transaction_claim(builder, transaction_id(ledger, 7))), CHAIN)
    opened = verify_recovery(recovery_of(recovered_world()), CHAIN)
    with refused(Code.PROOF_TRUNCATED, "height 7 was certified") as _:
        check_not_truncated(proven.claim.header.height, proven.certificate, opened)
    with refused(Code.PROOF_TRUNCATED, "witnesses of maker/admin, plant/admin, regulator/admin"):
        check_not_truncated(proven.claim.header.height, proven.certificate, opened)
    builder = recovered_world().builder()
    later = verify(builder.bundle(builder.twin_claim(TANK)), CHAIN)
    check_not_truncated(later.claim.header.height, later.certificate, opened)


def test_a_client_that_trusts_a_head_beyond_the_fork_learns_that_it_was_cut_off():
    old = world().builder(9)
    head = old.bundle(old.head_claim())
    trusted = verify(head, CHAIN).trusted
    assert trusted is not None
    assert trusted.head is not None
    builder = recovered_world().builder()
    bundle = Bundle.decode(builder.bundle(builder.head_claim()))
    anchor = HeadAnchor(trusted.head.size, trusted.head.root)
    raw = replace(bundle, anchor=anchor).encode()
    assert verdict(raw, None, trusted) == "PROOF_TRUNCATED"
    assert reference_verdict(raw, None, head) == "PROOF_TRUNCATED"


@pytest.mark.parametrize(("size", "since"), [(8, 4), (9, 8), (13, 8), (13, 12), (13, 4)])
def test_a_head_that_a_client_kept_convicts_whatever_it_began_at(size: int, since: int):
    """At 11 and 12 the witnesses changed: then those of the fork certified a change before it."""
    builder = world().builder(size)
    raw = builder.bundle(builder.head_claim(), since)
    file = recovery_of(recovered_world())
    if since == 12:
        check_head_not_truncated(
            raw, file, CHAIN
        )  # nothing in it was certified by those of the fork
        return
    with refused(Code.PROOF_TRUNCATED, "was certified, and the recovery into epoch 1 goes on from"):
        check_head_not_truncated(raw, file, CHAIN)


def test_a_kept_head_convicts_though_keys_changed_before_and_after_the_fork():
    """Its certificate names the keys that the client knew, and the fork's witnesses have others."""
    cut_off, recovered = World(), World()
    for ledger in (cut_off, recovered):
        ledger.append()
        ledger.change_witness_key("utility", without=["plant"])
    chain_id, file = recovered.genesis.chain_id, recovered.recover(lost=0).raw
    for name in ("maker", "utility"):
        cut_off.change_witness_key(name, without=["plant"])
    cut_off.change_admin("maker", without=["plant"])
    cut_off.append()
    builder = cut_off.builder()
    with refused(Code.PROOF_TRUNCATED, "was certified, and the recovery into epoch 1 goes on from"):
        check_head_not_truncated(builder.bundle(builder.head_claim(), 2), file, chain_id)


def test_a_kept_head_convicts_though_a_member_came_after_the_fork():
    """Its client began after that, and the newcomer signed too, whom the fork's witnesses lack."""
    cut_off, recovered = World(), World()
    for ledger in (cut_off, recovered):
        ledger.append()
    chain_id, file = recovered.genesis.chain_id, recovered.recover(lost=0).raw
    cut_off.admit("new")
    began = cut_off.size
    cut_off.append()
    builder = cut_off.builder()
    with refused(Code.PROOF_TRUNCATED, "was certified, and the recovery into epoch 1 goes on from"):
        check_head_not_truncated(builder.bundle(builder.head_claim(), began), file, chain_id)


def test_a_head_that_was_not_cut_off_convicts_nobody():
    file = recovery_of(recovered_world())
    for ledger, size in ((world(), 7), (recovered_world(), 9)):
        builder = ledger.builder(size)
        check_head_not_truncated(builder.bundle(builder.head_claim(), 4), file, CHAIN)
    builder = world().builder()
    check_head_not_truncated(
        builder.bundle(builder.twin_claim(TANK), 4), file, CHAIN
    )  # it is no head
    raw = builder.bundle(builder.head_claim(), 4)
    bundle = Bundle.decode(raw)
    shorn = bundle.head.certificate.split(b"\n")[:5]
    forged = replace(
        bundle, changes=(), head=replace(bundle.head, certificate=b"\n".join([*shorn, b""]))
    )
    check_head_not_truncated(forged.encode(), file, CHAIN)


@pytest.mark.parametrize("by", [["maker", "plant"], ["maker", "plant", "regulator", "utility"]])
def test_a_recovery_that_not_exactly_a_quorum_signed_leads_nowhere(by: list[str]):
    """No honest node takes it, so the world has no such epoch: the file alone is shown."""
    ledger = until_the_second_change()
    file = ledger.recover(by)
    assert ledger.consortium.epoch == 0
    with refused(Code.PROOF_RECOVERY):
        verify_recovery(file.raw, CHAIN)


def test_an_epoch_without_its_recovery_is_refused_by_both():
    builder = recovered_world().builder()
    bundle = Bundle.decode(builder.bundle(builder.head_claim()))
    raw = replace(bundle, changes=bundle.changes[1:]).encode()
    assert verdict(raw, CHAIN, None) == reference_verdict(raw, CHAIN, None)
    assert verdict(raw, CHAIN, None) == "CERTIFICATE_INVALID"


def test_two_recoveries_one_after_the_other_are_proven_by_the_newer_alone():
    ledger = until_the_second_change()
    ledger.recover()
    ledger.append(ledger.sign(update("tank-1", set_("level", 7.0))))
    ledger.recover(["plant", "regulator", "utility"], lost=0)
    ledger.append(ledger.sign(update("tank-1", set_("level", 8.0))))
    builder = ledger.builder()
    raw = builder.bundle(builder.twin_claim(TANK))
    assert len(Bundle.decode(raw).changes) == 1
    proven = verify(raw, CHAIN)
    assert proven.certificate.checkpoint.origin.endswith("/epoch-2")
    assert "may be lost" not in proven.sentences[-1]
    assert reference_verdict(raw, CHAIN, None) == "PROVEN"


def test_a_recovery_of_another_chain_leads_nowhere():
    with refused(Code.PROOF_RECOVERY, "another chain"):
        verify_recovery(recovery_of(recovered_world()), b"x" * 32)


def test_the_block_that_opens_an_epoch_has_no_transactions_and_the_time_of_its_parent():
    ledger = recovered_world()
    opening, parent = ledger.blocks[7], ledger.blocks[6]
    assert opening.transactions == ()
    assert opening.header.time_us == parent.header.time_us
    assert b"recovery/0000000001" in opening.writes

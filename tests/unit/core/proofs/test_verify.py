"""Every kind of bundle proves what the ledger holds, from genesis and from a trusted head."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.support.ledger.refusals import refused
from tests.support.ledger.trees import MemoryHistory
from tests.support.ledger.wire import create, set_, update
from tests.support.proofs.cases import PUMP, Case, cases, transaction_id, world
from tests.support.proofs.histories import head_proof
from tests.support.proofs.verdicts import REFERENCE, reference_verdict
from tests.support.proofs.world import World, witness_key
from twinledger.core.consortium.witnesses import certify, witness_set
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.heads.checkpoint import Checkpoint, origin_of
from twinledger.core.ledger.heads.cosignature import cosign
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.history_proof import encode_path
from twinledger.core.ledger.trees.history_tree import inclusion_proof
from twinledger.core.ledger.trees.merkle import tree_hash
from twinledger.core.proofs.block_paths import check_leaf, sides_of
from twinledger.core.proofs.building.histories import history_claim, transaction_claim
from twinledger.core.proofs.building.reads import state_claim
from twinledger.core.proofs.bundle import Bundle, ChangeProof, GenesisAnchor
from twinledger.core.proofs.verify import trusted_head, verify


@contextmanager
def refused_as(codes: set[Code]) -> Iterator[None]:
    with pytest.raises(LedgerError) as caught:
        yield
    assert caught.value.code in codes


@pytest.mark.parametrize("case", cases(), ids=lambda case: case.name)
def test_a_valid_bundle_is_proven_and_has_one_encoding(case: Case):
    proven = verify(case.raw, case.chain_id, case.trusted)
    assert proven.kind in case.name or "property" in proven.kind
    assert proven.sentences
    assert proven.not_proven
    assert json.dumps(proven.as_json())
    assert Bundle.decode(case.raw).encode() == case.raw
    assert len(proven.signers) == 4


CHAIN_ID = world().genesis.chain_id


def test_three_of_four_signatures_are_enough_and_two_are_not():
    builder = world().builder(without=["maker"])
    proven = verify(builder.bundle(builder.head_claim()), CHAIN_ID)
    assert [name for name, _ in proven.signers] == [
        "plant/plant-2",
        "regulator/regulator-2",
        "utility/utility-1",
    ]
    assert (proven.witnesses, proven.quorum) == (4, 3)
    with refused(Code.QUORUM_MISSING):
        world().builder(without=["maker", "plant"])


def without_change(number: int) -> bytes:
    builder = world().builder(endorsed=False)
    bundle = Bundle.decode(builder.bundle(builder.head_claim()))
    changes = tuple(each for position, each in enumerate(bundle.changes) if position != number)
    return replace(bundle, changes=changes).encode()


@pytest.mark.parametrize("number", range(3))
def test_a_change_of_the_witnesses_in_a_proof_cannot_be_left_out(number: int):
    with refused_as({Code.CERTIFICATE_INVALID, Code.PROOF_MEMBERS, Code.PROOF_CONSISTENCY}):
        verify(without_change(number), CHAIN_ID)


def test_the_head_that_ends_at_a_change_is_certified_by_the_previous_set():
    ledger = World()
    ledger.append()
    ledger.replace_voter("maker", "maker-2")
    builder = ledger.builder()
    raw = builder.bundle(builder.head_claim())
    proven = verify(raw, ledger.genesis.chain_id)
    assert "maker/maker-1" in [name for name, _ in proven.signers]
    trusted = proven.trusted
    assert trusted is not None
    # While nothing comes after it, it is still the newest, and trusted as it stands.
    again = ledger.builder()
    verify(again.bundle(again.head_claim(), ledger.size), trusted=trusted)
    ledger.append()
    later = ledger.builder()
    proven = verify(later.bundle(later.head_claim(), trusted.size), trusted=trusted)
    assert "maker/maker-2" in [name for name, _ in proven.signers]


def ending_at_a_new_key() -> World:
    chain = World()
    chain.append()
    chain.change_witness_key("maker")
    return chain


def test_proving_the_trusted_head_again_does_not_forget_who_certified_it():
    chain = ending_at_a_new_key()
    file, again = head_proof(chain), head_proof(chain, chain.size)
    ours, theirs = trusted_head(file), REFERENCE.trusted_head(file)
    assert verify(again, trusted=ours).trusted == ours
    assert REFERENCE.verify(again, None, theirs) == theirs


def test_a_trusted_file_that_lacks_the_witnesses_of_its_head_serves_from_the_next_block_on():
    chain = ending_at_a_new_key()
    file, size = head_proof(chain, chain.size - 1), chain.size
    with refused(Code.CERTIFICATE_INVALID, "ask again after the next block"):
        verify(head_proof(chain, size), trusted=trusted_head(file))
    assert reference_verdict(head_proof(chain, size), None, file) == "CERTIFICATE_INVALID"
    chain.append()
    verify(head_proof(chain, size), trusted=trusted_head(file))
    assert reference_verdict(head_proof(chain, size), None, file) == "PROVEN"


def test_a_head_at_the_last_change_itself_is_not_presented_as_one_after_it():
    ledger = World()
    ledger.append()
    ledger.replace_voter("maker", "maker-2")
    builder = ledger.builder()
    bundle = Bundle.decode(builder.bundle(builder.head_claim()))
    size = ledger.size
    change = ChangeProof(
        ledger.header_bytes(size - 1),
        encode_path(ledger.inclusion(size - 1, size)),
        ledger.consortium.encode(),
        ledger.certificate(size),
        b"",
    )
    forged = replace(bundle, changes=(change,)).encode()
    with refused_as({Code.PROOF_MEMBERS, Code.CERTIFICATE_INVALID}):
        verify(forged, ledger.genesis.chain_id)


def test_a_disqualified_key_may_sign_the_change_that_removes_it_and_nothing_later():
    ledger = World()
    ledger.append()
    ledger.disqualify("plant", "plant-1")
    change = ledger.builder()
    proven = verify(change.bundle(change.head_claim()), ledger.genesis.chain_id)
    assert "plant/plant-1" in [name for name, _ in proven.signers]
    ledger.append()
    later = ledger.builder()
    raw = later.bundle(later.head_claim())
    proven = verify(raw, ledger.genesis.chain_id)
    assert [name for name, _ in proven.signers] == [
        "maker/maker-1",
        "regulator/regulator-1",
        "utility/utility-1",
    ]
    assert (proven.quorum, proven.witnesses) == (3, 3)
    bundle = Bundle.decode(raw)
    by_all = replace(bundle.head, certificate=certified_by_all(ledger))
    with refused(Code.CERTIFICATE_INVALID, "plant/plant-1 was not entitled to sign"):
        verify(replace(bundle, head=by_all).encode(), ledger.genesis.chain_id)


def certified_by_all(ledger: World) -> bytes:
    """The newest head, cosigned by everybody who was a witness at genesis."""
    founders = witness_set(ledger.genesis.consortium)
    head = Checkpoint(
        origin_of(ledger.genesis.chain_id), ledger.size, ledger.history_root(ledger.size)
    )
    keys = {each.name: witness_key(each.name.partition("/")[2]) for each in founders.witnesses}
    made = [cosign(key, name, head, 1) for name, key in keys.items()]
    return certify(founders, head, made).encode()


def test_a_bundle_of_another_claim_is_no_trusted_head():
    claim = world().builder().twin_claim(PUMP)
    with refused(Code.PROOF_NOT_ANCHORED, "does not prove a head"):
        trusted_head(world().builder().bundle(claim))


@pytest.mark.parametrize("surplus", [b"\n", b"\nutility c2ln\n"], ids=["a line", "a signature"])
def test_any_addition_to_the_genesis_body_makes_another_chain(surplus: bytes) -> None:
    """A signed file's chain is told by its body; a bundle shows that body and nothing more."""
    case = next(case for case in cases() if case.name == "twin from genesis")
    bundle = Bundle.decode(case.raw)
    assert isinstance(bundle.anchor, GenesisAnchor)
    longer = replace(bundle, anchor=GenesisAnchor(bundle.anchor.genesis + surplus)).encode()
    with refused(Code.PROOF_WRONG_CHAIN):
        verify(longer, world().genesis.chain_id)
    with pytest.raises(LedgerError) as raised:
        verify(longer)
    assert raised.value.code in (Code.PROOF_MEMBERS, Code.CERTIFICATE_INVALID)


def test_pruned_bodies_leave_count_and_order_provable():
    ledger = World()
    ledger.append(ledger.sign(create("pump-7", set_("flow", 1.0))))
    ledger.append(ledger.sign(update("pump-7", set_("flow", 2.0))))
    ledger.append(ledger.sign(update("pump-7", set_("flow", 3.0))))
    ledger.pruned_below = 3
    builder = ledger.builder()
    proven = verify(
        builder.bundle(history_claim(builder, PUMP, None, readable=lambda *_: True)),
        ledger.genesis.chain_id,
    )
    assert [each["pruned"] for each in proven.claim.facts["updates"]] == [True, True, False]
    assert "The content of 2 updates is PRUNED." in proven.sentences
    with refused(Code.PRUNED, "3"):
        transaction_claim(builder, transaction_id(ledger, 1))


def test_silence_is_refused_for_a_twin_that_was_updated():
    builder = world().builder()
    with refused(Code.PROOF_SILENCE, "updated in between"):
        builder.silence_claim(PUMP, 3, 9)
    claim = builder.silence_claim(PUMP, 5, 9)
    earlier = builder.twin_claim(PUMP, 3).twin
    with refused(Code.PROOF_SILENCE, "history changed"):
        verify(builder.bundle(replace(claim, first=earlier)), CHAIN_ID)
    with refused(Code.PROOF_SILENCE, "before the last"):
        verify(builder.bundle(replace(claim, first=claim.last)), CHAIN_ID)


def test_a_false_claim_is_refused_by_the_builder():
    builder = world().builder()
    with refused(Code.TWIN_EXISTS):
        builder.absent_claim(PUMP)
    with refused(Code.TWIN_NOT_FOUND):
        builder.twin_claim(TwinId("pump-9"))
    with refused(Code.TWIN_NOT_FOUND):
        builder.silence_claim(TwinId("pump-9"), 1, 2)
    with refused(Code.BAD_REQUEST):
        builder.silence_claim(PUMP, 2, 2)
    with refused(Code.HEIGHT_NOT_REACHED):
        builder.twin_claim(PUMP, 99)
    with refused(Code.HEIGHT_NOT_REACHED):
        builder.bundle(builder.head_claim(), 99)
    with refused(Code.TRANSACTION_NOT_FOUND):
        transaction_claim(builder, bytes(32))


def test_one_property_is_disclosed_and_the_others_stay_hidden():
    case = next(case for case in cases() if case.name == "property from genesis")
    assert b"reported/flow" in case.raw
    assert b"motor" not in case.raw
    proven = verify(case.raw, CHAIN_ID)
    assert proven.claim.facts["leaf"]["value"] == 13.0


def test_a_name_with_control_characters_reaches_no_terminal():
    builder = world().builder()
    claim = state_claim(builder, [b"twin/\x1b[2J"])
    assert "\x1b" not in "".join(verify(builder.bundle(claim), CHAIN_ID).sentences)


@given(st.integers(1, 300), st.data())
def test_sides_match_the_audit_path_of_rfc_9162(count: int, data: st.DataObject):
    index = data.draw(st.integers(0, count - 1))
    leaves = [b"leaf %d" % n for n in range(count)]
    audit_path = inclusion_proof(MemoryHistory.of(leaves), index, count)
    sides = sides_of(index, count)
    check_leaf(tree_hash(leaves), leaves[index], audit_path, sides)
    for wrong in {0, sides ^ 1, sides | 1 << len(audit_path), -1} - {sides}:
        with refused(Code.PROOF_INVALID):
            check_leaf(tree_hash(leaves), leaves[index], audit_path, wrong)

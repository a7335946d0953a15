"""No corrupted bundle verifies, each is refused by name, and the reference verifier agrees."""

import json
import random
from base64 import b64decode
from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from itertools import islice

import pytest

from tests.support.lengths import by_length, endurance
from tests.support.proofs.alterations import altered
from tests.support.proofs.cases import Case, cases
from tests.support.proofs.corruptions import CLASSES
from tests.support.proofs.disputes import dispute_files
from tests.support.proofs.machine import unsound_cases
from tests.support.proofs.verdicts import PAGE, REFERENCE, both, reference_verdict, verdict
from tests.support.proofs.world import World
from tests.unit.core.proofs.bundles import text
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import (
    AbsentClaim,
    BlockClaim,
    BlockOutcomes,
    Claim,
    HistoryClaim,
    LeafProof,
    PartsClaim,
    PropertyClaim,
    StateClaim,
    TransactionsClaim,
)
from twinledger.core.proofs.traces import verify_trace
from twinledger.core.twins.state_keys import twin_key
from twinledger.core.twins.tree import TwinLeaf

NAMES = {
    "PROOF_MALFORMED",
    "PROOF_SURPLUS",
    "PROOF_NOT_ANCHORED",
    "PROOF_WRONG_CHAIN",
    "PROOF_MEMBERS",
    "PROOF_RECOVERY",
    "PROOF_TRUNCATED",
    "PROOF_CONSISTENCY",
    "PROOF_INCLUSION",
    "PROOF_STATE",
    "PROOF_PROPERTY",
    "PROOF_HISTORY",
    "PROOF_SILENCE",
    "PROOF_TRANSACTION",
    "CERTIFICATE_INVALID",
    "QUORUM_MISSING",
}


@pytest.mark.parametrize("case", cases(), ids=lambda case: case.name)
def test_the_reference_verifier_proves_what_ours_proves(case: Case):
    assert both(case, case.raw) == ("PROVEN", "PROVEN")


def test_the_published_bundles_are_up_to_date():
    path = PAGE.with_name("bundles.json")
    assert path.read_text(encoding="ascii") == text(), (
        "these bundles are released: a change of their format needs a new version"
    )


def test_both_verifiers_prove_the_published_effects_openings_and_trace():
    published = json.loads(PAGE.with_name("bundles.json").read_bytes())["second_chain"]
    chain_id, trace = bytes.fromhex(published["chain_id"]), b64decode(published["trace"])
    for each in published["bundles"]:
        raw = b64decode(each["file"])
        assert verdict(raw, chain_id, None) == reference_verdict(raw, chain_id, None) == "PROVEN"
        assert (b"opening" if "opened" in each["name"] else b"raise_event") in raw, each["name"]
    twins = [twin["id"] for twin in verify_trace(trace, chain_id).claim.facts["twins"]]
    assert list(REFERENCE.verify_trace(trace, chain_id)) == twins


def test_the_reference_verifier_proves_cases_and_names_their_totals():
    files = list(dispute_files())
    assert {reference_verdict(each.raw, each.chain_id, None) for each in files} == {"PROVEN"}
    assert REFERENCE.about(files[0].raw).startswith(
        "case, id 'pack-7', as chosen by its sender, totals of pack-7/heat from 2026-03-01"
    )


def test_the_reference_verifier_refuses_cases_whose_hashes_hold_but_not_their_form():
    for file, code in unsound_cases():
        assert reference_verdict(file.raw, file.chain_id, None) == code, file.name


@pytest.mark.slow
def test_both_verifiers_give_altered_cases_the_same_verdict():
    files = [each for each in dispute_files() if each.name != "whole case"]  # that one is slow
    verdicts = Counter[str]()
    for file in islice(altered(files, seed=0), by_length(100, 3_000)):
        ours = verdict(file.raw, file.chain_id, None)
        assert reference_verdict(file.raw, file.chain_id, None) == ours, file.name
        verdicts[ours] += 1
    # A few stay true: a case may leave out any item.
    assert verdicts["PROVEN"] < verdicts.total() / 10
    assert verdicts.keys() >= {"PROOF_INCLUSION", "PROOF_STATE", "PROOF_TRANSACTION"}


def is_another_truth(case: Case, raw: bytes) -> bool:
    """Whether only the name of what is absent changed, to something that is absent as well.

    One subtree without leaves shows that many keys have none: such a file is no forgery.
    """
    before, after = Bundle.decode(case.raw), Bundle.decode(raw)
    claim = after.claim
    if isinstance(claim, AbsentClaim) and isinstance(before.claim, AbsentClaim):
        height = BlockHeader.decode(claim.block.header).height
        absent = twin_key(TwinId(claim.id)) not in case.world.states[height]
        return absent and replace(before, claim=replace(before.claim, id=claim.id)) == after
    if isinstance(claim, PropertyClaim) and isinstance(before.claim, PropertyClaim):
        height = BlockHeader.decode(claim.twin.block.header).height
        known = [leaf.key for leaf in case.world.twin(TwinId(claim.id), height).leaves]
        absent = claim.leaf is None and claim.key not in known
        return absent and replace(before, claim=replace(before.claim, key=claim.key)) == after
    if replace(before, claim=claim) != after:
        return False
    if isinstance(claim, HistoryClaim) and isinstance(before.claim, HistoryClaim):
        disclosed = before.claim.transactions  # a history may withhold any of them, and says so
        fewer = tuple(each for each in disclosed if each in claim.transactions)
        return claim == replace(before.claim, transactions=fewer)
    return is_true_in_part(claim, case.world)


def is_true_in_part(claim: Claim, ledger: World) -> bool:
    """Whether a claim of single items says nothing but what is so, though perhaps less or other."""
    match claim:
        case BlockClaim():  # one empty block in the place of another
            block = ledger.blocks[BlockHeader.decode(claim.block.header).height]
            return (claim.transactions, claim.receipts) == (block.transactions, block.receipts)
        case StateClaim():
            state = ledger.states[BlockHeader.decode(claim.block.header).height]
            return all(state.get(each.key) == each.value for each in claim.values)
        case PartsClaim():
            height = BlockHeader.decode(claim.block.header).height
            wholes = {part.id: ledger.twin(TwinId(part.id), height) for part in claim.twins}
            return all(
                part.record == wholes[part.id].twin.value
                and {leaf_of(each) for each in part.leaves} <= set(wholes[part.id].leaves)
                for part in claim.twins
            )
        case TransactionsClaim():
            return all(holds(ledger, each) for each in claim.blocks)
        case _:
            return False


def leaf_of(disclosed: LeafProof) -> TwinLeaf:
    return TwinLeaf(disclosed.leaf.key, disclosed.leaf.salt, disclosed.leaf.record)


def holds(ledger: World, disclosed: BlockOutcomes) -> bool:
    block = ledger.blocks[BlockHeader.decode(disclosed.block.header).height]
    pairs = list(zip(block.transactions, block.receipts, strict=True))
    return all((each.transaction, each.receipt) in pairs for each in disclosed.transactions)


def corrupt(corruption: Callable[[Case, random.Random], bytes | None], count: int) -> Counter[str]:
    chance = random.Random(corruption.__name__)
    verdicts: Counter[str] = Counter()
    while verdicts.total() < count:
        case = chance.choice(cases())
        raw = corruption(case, chance)
        if raw is None or raw == case.raw:
            continue
        ours, theirs = both(case, raw)
        if ours == theirs == "PROVEN" and is_another_truth(case, raw):
            continue
        assert ours in NAMES, (case.name, ours)
        assert ours == theirs, case.name
        verdicts[ours] += 1
    return verdicts


@pytest.mark.slow
@pytest.mark.parametrize("corruption", CLASSES, ids=lambda corruption: corruption.__name__)
def test_no_corrupted_bundle_verifies(corruption: Callable[[Case, random.Random], bytes | None]):
    print(corruption.__name__, dict(corrupt(corruption, 40)))


@pytest.mark.full
@pytest.mark.parametrize("corruption", CLASSES, ids=lambda corruption: corruption.__name__)
def test_no_corrupted_bundle_of_many_verifies(
    corruption: Callable[[Case, random.Random], bytes | None],
):
    print(corruption.__name__, dict(corrupt(corruption, endurance(full=200, soak=1_000))))

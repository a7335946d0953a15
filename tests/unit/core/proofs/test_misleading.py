"""In neither verifier can a proof be mistaken for a proof of something else."""

from collections.abc import Sequence

import pytest

from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import create, increment, set_, update
from tests.support.proofs.cases import PUMP, claim_of, everything, spoilt, transaction_id, world
from tests.support.proofs.verdicts import REFERENCE, reference_verdict, verdict
from tests.support.proofs.world import World
from twinledger.client.reading.proven_records import transactions_of
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.histories import transaction_claim
from twinledger.core.proofs.building.reads import block_claim, block_transactions_claim, state_claim
from twinledger.core.proofs.claims import Claim
from twinledger.core.proofs.verify import verify
from twinledger.core.twins.series.totals import TOTALS
from twinledger.core.twins.state_kinds import TABLE, StateLeafKind

CHAIN_ID = world().genesis.chain_id
LONG = "a" * 60


def verdicts(ledger: World, claim: Claim) -> tuple[str, str]:
    """What both verifiers say of a claim under the newest head."""
    raw, chain_id = ledger.builder().bundle(claim), ledger.genesis.chain_id
    return verdict(raw, chain_id, None), reference_verdict(raw, chain_id, None)


def sentences(claim: Claim) -> str:
    return " ".join(verify(world().builder().bundle(claim), CHAIN_ID).sentences)


@pytest.mark.parametrize("kind", [0, 1], ids=["a wrong signature", "a doubled body"])
@pytest.mark.parametrize("first", [True, False], ids=["before", "after"])
def test_a_corrupted_copy_is_no_outcome_of_the_transaction(kind: int, first: bool):
    ledger = World()
    ledger.append(ledger.sign(create("tank-1", set_("n", 1))))
    good = ledger.sign(update("tank-1", increment("n", 1)))
    copy = spoilt(good)[kind]
    ledger.append(*([copy, good] if first else [good, copy]))
    builder, height = ledger.builder(), ledger.size - 1
    at = 0 if first else 1
    spoilt_claim = claim_of(builder, height, at)
    assert verdicts(ledger, spoilt_claim) == ("PROOF_TRANSACTION", "PROOF_TRANSACTION")
    with refused(Code.PROOF_TRANSACTION, "this copy did not count"):
        verify(builder.bundle(spoilt_claim), ledger.genesis.chain_id)
    claim = transaction_claim(builder, parse(good, ledger.genesis.limits).id)
    assert claim == claim_of(builder, height, 1 - at)
    assert verdicts(ledger, claim) == ("PROVEN", "PROVEN")
    of_block = verify(builder.bundle(block_claim(builder, height)), ledger.genesis.chain_id)
    outcomes = [each["outcome"] for each in of_block.claim.facts["transactions"]]
    assert outcomes == (["NOT_CONSUMED", "COMMITTED"] if first else ["COMMITTED", "NOT_CONSUMED"])
    some = block_transactions_claim(builder, height, [1 - at], everything)
    (proven,) = transactions_of(some).values()
    assert proven.receipt.committed


def test_a_rejected_transaction_is_proven_rejected_for_good_and_not_why():
    ledger = World()
    ledger.append(ledger.sign(update("gone", set_("x", 1))))
    claim = claim_of(ledger.builder(), ledger.size - 1, 0)
    proven = verify(ledger.builder().bundle(claim), ledger.genesis.chain_id)
    assert "It was rejected and never takes effect." in proven.sentences
    assert any("Why it was rejected" in each for each in proven.not_proven)
    assert "TWIN_NOT_FOUND" not in str(proven.as_json())


def test_the_absence_of_a_property_names_it_whole():
    builder = world().builder()
    one, other = (builder.property_claim(PUMP, f"reported/{LONG}{n}".encode()) for n in (1, 2))
    assert f"At exactly 'reported/{LONG}1' it had nothing." in sentences(one)
    assert sentences(one) != sentences(other)


@pytest.mark.parametrize(
    "key",
    [
        b"",
        b"reported",
        b"reported/flow ",
        b"reported/flow' it had nothing. At exactly 'reported/x",
        b"reported/\xff",
        b"reported//flow",
        b"reported/" + b"/".join([b"a"] * 17),
        b"Reported/flow",
        b"relationship/feeds",
        b"relationship/feeds/",
        b"flow",
    ],
)
def test_an_impossible_property_is_not_proven_absent(key: bytes):
    claim = world().builder().property_claim(PUMP, key)
    assert verdicts(world(), claim) == ("PROOF_PROPERTY", "PROOF_PROPERTY")


@pytest.mark.parametrize("key", [b"", b"twin", b"twins/x", b"consortium/", b"protocol\n", b"\xff"])
def test_a_key_of_no_state_kind_is_not_proven_absent(key: bytes):
    claim = state_claim(world().builder(), [key])
    assert verdicts(world(), claim) == ("PROOF_STATE", "PROOF_STATE")


def test_both_verifiers_know_every_kind_of_the_state_tree():
    keys = [kind.prefix for kind in TABLE.kinds if isinstance(kind, StateLeafKind)]
    keys.remove(TOTALS)  # totals are proven by themselves, and only under well-formed keys
    for some in (keys, [TOTALS + b"pump-7/flow/2026-12"]):
        assert verdicts(world(), state_claim(world().builder(), some)) == ("PROVEN", "PROVEN")


def test_state_keys_are_printed_in_full_and_stay_distinct():
    same = b"identity/" + LONG.encode()
    odd = [b"twin/" + name for name in (b"\\xff", b"\xff", b"x' y", b"x\\x27 y")]
    keys = sorted([same + b"/a", same + b"/b", *odd])
    proven = verify(world().builder().bundle(state_claim(world().builder(), keys)), CHAIN_ID)
    assert len(proven.claim.facts["values"]) == len(keys) == len(set(proven.sentences))
    assert any(f"'identity/{LONG}/a'" in each for each in proven.sentences)


def test_a_model_cannot_say_that_its_twin_is_retired():
    ledger = World()
    models: Sequence[str] = ("x, retired", "x', retired, model 'y")
    ledger.append(*[ledger.sign(create(f"t-{n}", model=each)) for n, each in enumerate(models)])
    builder = ledger.builder()
    for number in range(len(models)):
        claim = builder.twin_claim(TwinId(f"t-{number}"))
        (sentence, *_) = verify(builder.bundle(claim), ledger.genesis.chain_id).sentences
        assert sentence.count("'") == 2
        assert sentence.endswith("'.")


def test_the_file_of_the_page_says_what_the_claim_is_about():
    builder = world().builder()
    absent = builder.property_claim(PUMP, f"reported/{LONG}".encode())
    refusal = claim_of(builder, 4, 1)
    subjects = [REFERENCE.about(builder.bundle(claim)) for claim in (absent, refusal)]
    assert subjects[0] == f"property, id 'pump-7', key b'reported/{LONG}', which it has not"
    assert subjects[1] == f"transaction, {transaction_id(world(), 4, 1).hex()}, REJECTED"

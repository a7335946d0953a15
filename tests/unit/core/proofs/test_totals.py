"""A proof of totals covers its range completely, by the verdict of both verifiers."""

import random
from dataclasses import replace
from functools import cache

import pytest

from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import batch, create, record
from tests.support.proofs.verdicts import REFERENCE, reference_verdict, verdict
from tests.support.proofs.world import World
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.reads import parts_claim, state_claim
from twinledger.core.proofs.checking.totals import check_samples
from twinledger.core.proofs.claims import Claim, StateClaim
from twinledger.core.proofs.verify import verify
from twinledger.core.twins.series.range_totals import Totals, combined, covering_keys

HOURS = 24 * 100
SAMPLES = [(random.Random(n).randrange(HOURS * HOUR_US), n - 30) for n in range(100)]


@cache
def world() -> World:
    ledger = World()
    batches = [batch("flow", [time_us], [value]) for time_us, value in SAMPLES]
    ledger.append(ledger.sign(create("pump"), record("pump", *batches)))
    return ledger


def claim_of(*keys: str) -> StateClaim:
    full = [key if key.startswith("twin/") else f"totals/pump/{key}" for key in keys]
    return state_claim(world().builder(), [key.encode() for key in full])


def verdicts(claim: Claim) -> set[str]:
    raw, chain_id = world().builder().bundle(claim), world().genesis.chain_id
    return {verdict(raw, chain_id, None), reference_verdict(raw, chain_id, None)}


def test_a_range_takes_the_longest_periods_that_fit():
    keys = covering_keys("pump", "flow", 30 * DAY_US - HOUR_US, 60 * DAY_US + HOUR_US, hourly=False)
    names = ["1970-01-30T23", "1970-01-31", "1970-02", "1970-03-01", "1970-03-02T00"]
    assert [key.period.name for key in keys] == names


@pytest.mark.parametrize("seed", range(10))
def test_both_verifiers_find_the_totals_of_the_samples_in_a_range(seed: int):
    start, end = sorted(hour * HOUR_US for hour in random.Random(seed).sample(range(HOURS), 2))
    keys = covering_keys("pump", "flow", start, end, hourly=False)
    builder, chain_id = world().builder(), world().genesis.chain_id
    raw = builder.bundle(state_claim(builder, [key.encode() for key in keys]))
    values = [value for time_us, value in SAMPLES if start <= time_us < end]
    expected = {
        "count": len(values),
        "min": min(values, default=None),
        "max": max(values, default=None),
        "sum": float(sum(values)),
    }
    totals = verify(raw, chain_id).claim.facts["totals"]
    assert totals.items() >= {"from_us": start, "to_us": end, **expected}.items()
    assert reference_verdict(raw, chain_id, None) == "PROVEN"
    assert REFERENCE.about(raw).endswith(
        ", ".join(f"{k} {v}" for k, v in (expected | {"corrected": 0}).items())
    )


@pytest.mark.parametrize(
    "keys",
    [
        pytest.param(["flow/1970-01", "flow/1970-03"], id="a gap"),
        pytest.param(["flow/1970-01", "flow/1970-01-31"], id="a day twice"),
        pytest.param(["flow/1970-01", "flux/1970-02"], id="an empty month of another series"),
        pytest.param(["flow/1970-01", "twin/pump"], id="another record"),
        pytest.param(["flow/1970-01", "flow/1970-2"], id="an empty month by a misspelt name"),
        pytest.param(["flow/1970-01-32"], id="no day"),
        pytest.param(["flow/1970-01-01T24"], id="no hour"),
        pytest.param(["flow/1969-12"], id="before 1970"),
        pytest.param(["fl\u043ew/1970-01"], id="a name that looks like another"),
    ],
)
def test_true_values_that_are_not_one_whole_range_are_refused(keys: list[str]):
    assert verdicts(claim_of(*keys)) == {"PROOF_STATE"}


def test_an_empty_month_of_another_twin_cannot_stand_in_a_range():
    keys = [b"totals/pump/flow/1970-01", b"totals/tank/flow/1970-02"]
    assert verdicts(state_claim(world().builder(), keys)) == {"PROOF_STATE"}


def test_periods_add_up_although_they_were_filled_backwards_and_not_only_with_numbers():
    early = Totals(0, 1, 3, 1, 0, 0, 0.0, first_version=5, last_version=9)
    late = Totals(1, 2, 1, 1, 6, 6, 6.0, first_version=2, last_version=2)
    whole = combined([early, late])
    assert whole == Totals(0, 2, 4, 2, 0, 6, 6.0, first_version=2, last_version=9)
    assert whole.mean == 3.0


def test_a_file_must_have_every_hour_of_the_range_and_may_go_on_at_its_end():
    time_us, value = SAMPLES[0]
    from_us = time_us - time_us % HOUR_US
    keys = covering_keys("pump", "flow", from_us - HOUR_US, from_us + HOUR_US, hourly=True)
    claim = state_claim(world().builder(), [key.encode() for key in keys])
    assert check_samples(claim, [time_us, from_us + HOUR_US], [value, 1]) == 1
    with refused(Code.SAMPLES_DIFFER, "1 sample is missing"):
        check_samples(claim, [], [])
    with refused(Code.SAMPLES_DIFFER, "1 sample is too many"):
        check_samples(claim, [from_us - HOUR_US, time_us], [1, value])


def test_a_period_with_samples_cannot_pass_for_an_empty_one():
    claim = claim_of("flow/1970-01", "flow/1970-02")
    assert verdicts(claim) == {"PROVEN"}
    emptied = (claim.values[0], replace(claim.values[1], value=None))
    assert verdicts(replace(claim, values=emptied)) == {"PROOF_STATE"}


def test_a_series_is_proven_like_a_property():
    builder, chain_id = world().builder(), world().genesis.chain_id
    for series, words in (
        ("flow", "100 public samples of pump's flow (the latest: "),
        ("x", "no public samples"),
    ):
        claim = builder.property_claim(TwinId("pump"), f"telemetry/{series}".encode())
        assert verdicts(claim) == {"PROVEN"}
        assert words in verify(builder.bundle(claim), chain_id).summary[0]


def test_the_last_author_of_a_series_is_not_named_as_that_of_its_samples():
    """The latest sample may be another's, to which this author added only older ones."""
    builder, chain_id = world().builder(), world().genesis.chain_id
    leaf = builder.property_claim(TwinId("pump"), b"telemetry/flow")
    for claim in (leaf, builder.twin_claim(TwinId("pump"))):
        summary = " ".join(verify(builder.bundle(claim), chain_id).summary)
        assert "does not show who recorded which sample" in summary
        assert "written by" not in summary
    totals = verify(builder.bundle(claim_of("flow/1970-01")), chain_id)
    assert any(each.startswith("Who recorded") for each in totals.claim.not_proven)


def test_a_claim_of_state_values_is_given_up_once_it_is_too_large(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("twinledger.core.proofs.building.reads.MAX_BYTES", 150)
    claim_of("flow/1970-01")
    with refused(Code.PROOF_TOO_LARGE):
        claim_of("flow/1970-01", "flow/1970-02", "flow/1970-03")


def test_a_claim_of_parts_is_given_up_once_it_is_too_large(monkeypatch: pytest.MonkeyPatch):
    builder, wanted = world().builder(), {TwinId("pump"): [b"telemetry/flow"]}
    (part,) = parts_claim(builder, wanted).twins[0].leaves
    monkeypatch.setattr(
        "twinledger.core.proofs.building.reads.MAX_BYTES", len(part.leaf.record) - 1
    )
    with refused(Code.PROOF_TOO_LARGE):
        parts_claim(builder, wanted)

"""Proofs and evidence of private series from a node, and through a mirror that may read all."""

import asyncio
import struct
import time
from dataclasses import replace

import pytest

from tests.support.clients.verifiers import verifiers as verifiers  # noqa: PLC0414
from tests.support.execution.ruling import adopted, definition
from tests.support.ledger.refusals import refused
from tests.support.mirror.rig import HOUR_US, Rig, rig_in
from tests.support.proofs.files import ProofFile
from twinledger.cli.shell.proving import condition_lines
from twinledger.client import Code, LedgerWarning, proofs
from twinledger.client import operations as op
from twinledger.core.proofs.bundle import Bundle
from twinledger.mirror.cases.assembling import make_case
from twinledger.mirror.cases.request import CaseRequest
from twinledger.mirror.following.private_samples import PrivateSamples
from twinledger.mirror.proofs import proving
from twinledger.portal.explorer.claims import CheckedProof
from twinledger.system.rpc import cancel_and_wait

NURSE, DOCTOR, GUEST = "utility/nurse", "utility/doctor", "utility/guest"
START_US = (time.time_ns() // 1_000 // HOUR_US - 5) * HOUR_US
PERIOD = "bed", "pulse", START_US, START_US + 9 * HOUR_US
EARLY, LATE = 61.125, 97.375


@pytest.fixture(scope="module")
def ward(tmp_path_factory):
    """A public sample, then one for the nurse, then one for the doctor."""
    folder = tmp_path_factory.mktemp("ward")
    with rig_in(folder, f"sqlite:///{folder}/mirror.sqlite") as rig:
        rig.upgrade(3)
        for name in ("nurse", "doctor", "guest"):
            rig.admit(name)
        rig.write(op.create_twin("bed"), op.record("bed", {"pulse": [(START_US, 1.0)]}))
        for reader, value in ((NURSE, EARLY), (DOCTOR, LATE)):
            rig.write(op.bind_series("bed", ["pulse"], [f"identity:{reader}"], replaces=True))
            time_us = START_US + HOUR_US if value == EARLY else time.time_ns() // 1_000 + 10**7
            rig.ledger.twins.record("bed", {"pulse": [(time_us, value)]})
        rig.wait_for(rig.ledger.linearize())
        yield rig


def values_in(proof) -> list[float]:
    return [each for each in (EARLY, LATE) if struct.pack(">d", each) in proof.raw]


def test_a_proof_of_totals_becomes_that_of_the_private_series(ward: Rig, tmp_path):
    proof = ward.ledger.prove(proofs.totals(*PERIOD))
    assert proof.proven.claim.facts["totals"]["sum"] == 1.0 + EARLY + LATE
    proof.save(tmp_path / "proof")
    assert not (tmp_path / "proof").stat().st_mode & 0o077
    with ward.node_as("nurse") as nurse, pytest.warns(LedgerWarning, match="other readers"):
        assert values_in(nurse.prove(proofs.totals(*PERIOD))) == [EARLY]


def test_the_mirror_passes_on_only_the_bindings_of_the_asker(ward: Rig, monkeypatch):
    for identity, value in ((NURSE, EARLY), (DOCTOR, LATE)):
        assert values_in(ward.run(proving.prove_totals(ward.mirror, identity, *PERIOD))) == [value]
    with refused(Code.SERIES_IS_PRIVATE):
        ward.run(proving.prove_totals(ward.mirror, GUEST, *PERIOD))
    with refused(Code.SERIES_IS_PRIVATE):
        ward.run(proving.prove_value(ward.mirror, NURSE, "bed", "telemetry/pulse"))

    def unheeded(kind, fields):
        return proofs.Question(kind, fields | {"without_bindings": []})

    monkeypatch.setattr(proving, "Question", unheeded)
    with refused(Code.PROOF_DIFFERS):
        ward.run(proving.prove_totals(ward.mirror, NURSE, *PERIOD))


def test_evidence_has_a_private_series_only_for_its_readers_and_its_period(ward: Rig):
    def case(identity: str, **period: int):
        return ward.run(make_case(ward.mirror, identity, CaseRequest("bed", **period)))

    whole, part, none = map(case, ("utility/admin", DOCTOR, GUEST))
    assert [values_in(each.proof) for each in (whole, part, none)] == [[EARLY, LATE], [LATE], []]
    assert (whole.proof.proven.is_complete, part.proof.proven.is_complete) == (True, False)
    assert [bool(CheckedProof(it.proof).with_own_gaps().gap) for it in (whole, part)] == [
        False,
        True,
    ]
    assert "exactly 3 samples" in str(whole.proof.proven.summary)
    assert "PRIVATE series pulse" in str(whole.notes.discloses)
    assert "The series pulse: private." in str(none.notes.left_out)
    assert not none.proof.proven.claim.facts["series"], "its public totals would pass for all"
    assert values_in(case("utility/admin", from_us=START_US + HOUR_US + 1).proof) == [LATE]


def test_evidence_has_samples_from_before_the_twin_and_names_their_condition(ward: Rig):
    ward.write(op.create_twin("vat"))
    samples = {name: [(START_US, EARLY)] for name in ("acid", "brix", "ph")}
    ward.wait_for(ward.ledger.twins.record("vat", samples, readers=["member:utility"])[-1].height)
    request = CaseRequest("vat", from_us=START_US, to_us=START_US + HOUR_US)
    proof = ward.run(make_case(ward.mirror, "utility/admin", request)).proof
    assert values_in(proof) == [EARLY]
    assert "ask the owner for a proof" in str(proof.proven.overview)
    assert "sealed or confirmed" in "".join(condition_lines(proof))


@pytest.fixture
def lake(ward: Rig):
    """Has the mirror take in private samples."""

    async def start():
        samples = PrivateSamples(ward.mirror.database, ward.database_url, ward.mirror.follower)
        return asyncio.create_task(samples.run())

    task = ward.run(start())
    yield ward.mirror.follower.lake
    ward.run(cancel_and_wait(task))


def test_evidence_for_an_alarm_computes_from_private_readings_that_cannot_be_dropped(
    ward: Rig, lake, verifiers
):
    rule = "edition 2 when telemetry.heat > 8 for 30m then raise warm"
    ward.write(op.create_twin("crate"), *adopted(definition(rule, "cold", 'twin "crate"')))
    heat = [(START_US + n * HOUR_US // 6, 12.5 if 8 <= n < 13 else 5.0) for n in range(24)]
    ward.write(op.bind_series("crate", ["heat"], [f"identity:{NURSE}"]))
    ward.ledger.twins.record("crate", {"heat": heat})
    ward.run(lake.wait_for_height(ward.ledger.linearize()))
    proof = ward.run(make_case(ward.mirror, NURSE, CaseRequest("crate", alarm="warm"))).proof
    words = "50 minutes, peak 12.5. utility (the owner) had it the whole time."
    assert words in proof.proven.summary[0]
    assert (proof.proven.is_complete, proof.proven.is_private) == (True, True)
    bundle = Bundle.decode(proof.raw)
    dropped = replace(bundle, claim=replace(bundle.claim, private=())).encode()
    files = [ProofFile("crate", raw, proof.proven.chain_id) for raw in (proof.raw, dropped)]
    assert verifiers.agreed(files) == {"PROVEN": 1, "PROOF_STATE": 1}
    request = CaseRequest("crate", START_US, START_US + 4 * HOUR_US, alarm="warm")
    with refused(Code.SERIES_IS_PRIVATE):
        ward.run(make_case(ward.mirror, GUEST, request))


@pytest.mark.parametrize("twin_id", ["closed", "erased"])
def test_an_owner_cannot_take_away_the_evidence_of_a_public_excursion(
    ward: Rig, lake, verifiers, twin_id
):
    rule = "edition 2 when telemetry.heat > 8 for 30m then raise warm"
    ward.write(op.create_twin(twin_id), *adopted(definition(rule, twin_id, f'twin "{twin_id}"')))
    heat = [(START_US + n * HOUR_US // 6, 12.5 if 8 <= n < 13 else 5.0) for n in range(24)]
    ward.write(op.record(twin_id, {"heat": heat}))
    ward.write(op.bind_series(twin_id, ["heat"], [f"identity:{NURSE}"]))
    ward.ledger.twins.record(twin_id, {"heat": [(heat[10][0] + 1, EARLY)]})
    if twin_id == "erased":
        ward.write(op.erase_series(twin_id, ["heat"]))
    ward.run(lake.wait_for_height(ward.ledger.linearize()))
    ward.wait_for(ward.ledger.linearize())
    request = CaseRequest(twin_id, START_US, START_US + 4 * HOUR_US, alarm="warm")
    proof = ward.run(make_case(ward.mirror, GUEST, request)).proof
    assert [*map(tuple, proof.proven.claim.facts["readings"])] == heat
    assert "50 minutes, peak 12.5" in proof.proven.summary[0]
    assert (proof.proven.is_complete, values_in(proof)) == (False, [])
    file = ProofFile(twin_id, proof.raw, proof.proven.chain_id)
    assert verifiers.agreed([file]) == {"PROVEN": 1}


@pytest.mark.parametrize("condition", ["telemetry.heat > 8", "telemetry.heat * 2 > 16"])
def test_making_a_series_private_changes_nothing_that_its_public_readings_show(
    ward: Rig, lake, condition
):
    twin_id, rule = f"vat-{len(condition)}", f"edition 2 when {condition} for 30m then raise warm"
    ward.write(op.create_twin(twin_id), *adopted(definition(rule, twin_id, f'twin "{twin_id}"')))
    heat = [(START_US + n * HOUR_US // 6, 12.5 if 8 <= n < 13 else 5.0) for n in range(24)]
    ward.write(op.record(twin_id, {"heat": heat}))

    def answer():
        ward.run(lake.wait_for_height(ward.ledger.linearize()))
        ward.wait_for(ward.ledger.linearize())
        request = CaseRequest(twin_id, alarm="warm")
        return ward.run(make_case(ward.mirror, GUEST, request)).proof.proven.summary[0]

    before = answer()
    ward.write(op.bind_series(twin_id, ["heat"], [f"identity:{NURSE}"]))
    excursion = before.partition(" The rule was set")[0]
    assert excursion.endswith("50 minutes, peak 12.5. utility (the owner) had it the whole time.")
    assert answer().startswith(f"{excursion} WITHHELD")


@pytest.mark.parametrize("condition", ["telemetry.heat > 8", "telemetry.heat * 2 > 16"])
def test_no_public_reading_holds_through_a_withheld_period(ward: Rig, lake, verifiers, condition):
    twin_id, rule = f"tun-{len(condition)}", f"edition 2 when {condition} for 30m then raise warm"
    ward.write(op.create_twin(twin_id), *adopted(definition(rule, twin_id, f'twin "{twin_id}"')))
    ward.write(op.record(twin_id, {"heat": [(START_US + n * HOUR_US // 6, 9) for n in range(5)]}))
    ward.write(op.bind_series(twin_id, ["heat"], [f"identity:{NURSE}"]))
    readers = sorted(f"identity:{it}" for it in (NURSE, GUEST))
    ward.write(op.bind_series(twin_id, ["heat"], readers, replaces=True))
    now_us = ward.ledger.twins.get(twin_id).private_series[0].latest.from_us
    ward.ledger.twins.record(twin_id, {"heat": [(now_us + 1, 9), (now_us + 2, 5)]})
    ward.run(lake.wait_for_height(ward.ledger.linearize()))
    ward.wait_for(ward.ledger.linearize())
    request = CaseRequest(twin_id, START_US, now_us + HOUR_US, alarm="warm")
    proof = ward.run(make_case(ward.mirror, GUEST, request)).proof
    assert proof.proven.claim.facts["figures"]["held_us"] // 60_000_000 == 40
    assert verifiers.agreed([ProofFile(twin_id, proof.raw, proof.proven.chain_id)]) == {"PROVEN": 1}

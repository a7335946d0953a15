"""A trace file proves everything downstream of a twin, and nothing less passes for that."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.execution.chain import MAKER
from tests.support.ledger.refusals import refused
from tests.support.proofs.stored_ledger import Ledger
from tests.support.proofs.verdicts import REFERENCE
from twinledger.cli.verify import verify as verify_command
from twinledger.client import operations as op
from twinledger.client import proofs
from twinledger.core.ledger.canonical import CanonicalValue, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.proofs import traces
from twinledger.core.proofs.traces import (
    FIRST_LINE,
    TWINS_MAX,
    decode_trace,
    encode_trace,
    verify_trace,
)

REACHED = ["lot", "a", "b", "car-1", "car-2"]
BEFORE_SERVICE = 1


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledger]:
    made = Ledger(tmp_path_factory.mktemp("traces"))
    made.commit(
        *(op.create_twin(each, model="Car" * ("car" in each)) for each in [*REACHED, "plant"]),
        op.relate("plant", "made", "lot"),
        op.relate("lot", "contains", "a"),
        op.relate("lot", "contains", "b"),
        op.relate("a", "fittedIn", "car-1"),
        op.relate("a", "from", "lot"),
    )
    made.commit(op.relate("b", "fittedIn", "car-2"))
    made.commit(op.create_twin("b2"), op.retire_twin("b", successor="b2"))
    yield made
    made.stored.close()


def answer(ledger: Ledger, question: proofs.Question) -> proofs.Proof:
    raw = ledger.answer(MAKER, question.to_message(0)).bundle
    return proofs.verified(raw, question, ledger.genesis.chain_id, None)


def trace(ledger: Ledger, at: int | None = None) -> proofs.Proof:
    async def prove(question: proofs.Question) -> proofs.Proof:
        return answer(ledger, question)

    return asyncio.run(proofs.prove_trace(proofs.trace("lot", at=at), prove))


def both_refuse(raw: bytes, chain_id: bytes | None, code: Code) -> None:
    with refused(code):
        verify_trace(raw, chain_id)
    with pytest.raises(REFERENCE.Refused, match=code.value):
        REFERENCE.verify_trace(raw, chain_id)


def test_a_trace_has_every_twin_downstream_once_also_on_a_cycle(ledger: Ledger):
    proof = trace(ledger)
    proven = verify_trace(proof.raw, ledger.genesis.chain_id)
    assert proven.as_json() == proof.proven.as_json()
    twins = proven.claim.facts["twins"]
    assert {each["id"]: each["depth"] for each in twins} == dict(
        zip(REACHED, [0, 1, 1, 2, 2], strict=True)
    )
    assert "led from lot to exactly 4 other twins" in proven.summary[0]
    assert '2 have the model "Car": car-1 and car-2.' in proven.summary


def test_a_successor_that_may_lead_to_more_cars_is_named(ledger: Ledger):
    assert "b was retired and replaced by b2, which is not in" in trace(ledger).proven.summary[2]


def test_the_reference_verifier_lists_the_same_twins(ledger: Ledger, tmp_path: Path, capsys):
    (file := tmp_path / "lot.proof").write_bytes(trace(ledger).raw)
    assert REFERENCE.main([str(file), ledger.genesis.chain_id.hex()]) == 0
    assert capsys.readouterr().out == f"PROVEN: trace, from 'lot' to exactly {REACHED[1:]}\n"


def test_a_trace_of_an_earlier_block_names_that_block(ledger: Ledger):
    headline = trace(ledger, BEFORE_SERVICE).proven.summary[0]
    assert f"(block {BEFORE_SERVICE})" in headline
    assert "exactly 3 other twins" in headline


@pytest.mark.parametrize("dropped", REACHED[1:])
def test_the_command_names_any_twin_that_was_dropped(ledger: Ledger, tmp_path: Path, dropped: str):
    parts = decode_trace(trace(ledger).raw)
    del parts[REACHED.index(dropped)]
    (file := tmp_path / "short.proof").write_bytes(encode_trace(parts))
    arguments = [str(file), "--chain-id", ledger.genesis.chain_id.hex()]
    result = CliRunner().invoke(verify_command, arguments)
    assert result.exit_code == 1
    assert "TRACE_INCOMPLETE" in result.stderr
    assert f"leads to {dropped}, which is not in the file" in result.stderr
    both_refuse(encode_trace(parts), ledger.genesis.chain_id, Code.TRACE_INCOMPLETE)


@pytest.mark.parametrize(
    "stand_in",
    [proofs.twin("b", at=BEFORE_SERVICE), proofs.parts({"b": []})],
    ids=["older", "partial"],
)
def test_a_car_cannot_be_hidden_behind_another_proof_of_its_part(
    ledger: Ledger, stand_in: proofs.Question
):
    lot, a, _, car, _ = decode_trace(trace(ledger).raw)
    forged = encode_trace([lot, a, answer(ledger, stand_in).raw, car])
    both_refuse(forged, ledger.genesis.chain_id, Code.PROOF_INVALID)


@pytest.mark.parametrize("surplus", ["plant", "car-1"])
def test_no_twin_can_be_added(ledger: Ledger, surplus: str):
    parts = [*decode_trace(trace(ledger).raw), answer(ledger, proofs.twin(surplus)).raw]
    both_refuse(encode_trace(parts), ledger.genesis.chain_id, Code.PROOF_INVALID)


def test_a_trace_needs_the_right_chain_id(ledger: Ledger):
    raw = trace(ledger).raw
    both_refuse(raw, None, Code.PROOF_NOT_ANCHORED)
    both_refuse(raw, bytes(32), Code.PROOF_WRONG_CHAIN)


@pytest.mark.parametrize(
    "content", [[], [1], {}, [b"x"], [b""] * (TWINS_MAX + 1)], ids=lambda each: str(each)[:8]
)
def test_a_file_that_is_no_list_of_proofs_is_malformed(content: CanonicalValue):
    both_refuse(FIRST_LINE + encode(content), bytes(32), Code.PROOF_MALFORMED)


@pytest.mark.parametrize("limit", ["TWINS_MAX", "MAX_BYTES"])
def test_a_trace_beyond_a_limit_is_refused_and_not_cut(
    ledger: Ledger, monkeypatch: pytest.MonkeyPatch, limit: str
):
    exact = {"TWINS_MAX": len(REACHED), "MAX_BYTES": len(trace(ledger).raw)}[limit]
    home = traces if limit == "TWINS_MAX" else proofs
    monkeypatch.setattr(home, limit, exact)
    trace(ledger)
    monkeypatch.setattr(home, limit, exact - 1)
    with refused(Code.PROOF_TOO_LARGE):
        trace(ledger)

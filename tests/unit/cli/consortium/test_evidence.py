"""`consortium evidence` checks evidence before it displays it, and submits exactly that."""

import json
from pathlib import Path

import pytest

from tests.support.cli.cases import MAKER, submitted
from tests.support.cli.running import Run, code_of
from tests.support.client.fake_node import CHAIN_ID, FakeNode
from tests.support.consortium.liars import evidence_against
from tests.support.execution.chain import signer
from twinledger.core.ledger.heads.evidence import Evidence
from twinledger.v1 import ledger_service_pb2 as pb


def listed(evidence: Evidence, height: int | None = None) -> pb.Evidence:
    return pb.Evidence(
        witness=evidence.witness,
        public_key=evidence.public_key,
        content=evidence.encode(),
        disqualified_height=height,
    )


def refused_with(talk: Run, *arguments: object) -> str:
    return code_of(talk, "consortium", "evidence", *arguments)


def test_evidence_is_listed_with_its_status(talk: Run, node: FakeNode) -> None:
    node.ledger.evidence = [listed(MAKER), listed(evidence_against("plant", CHAIN_ID), 12)]
    printed = json.loads(talk("consortium", "evidence", "list", "--json").stdout)["evidence"]
    assert [(e["witness"], e["disqualified_height"]) for e in printed] == [
        ("maker/maker-1", None),
        ("plant/plant-1", 12),
    ]
    text = talk("consortium", "evidence", "list").stdout
    assert "maker/maker-1" in text
    assert "not submitted" in text


def test_evidence_against_a_witness_is_displayed_and_can_be_exported(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    node.ledger.evidence = [listed(MAKER)]
    file = tmp_path / "maker.evidence"
    text = talk("consortium", "evidence", "show", "maker/maker-1", "--out", file).stdout
    assert MAKER.smaller.signed.checkpoint.root.hex() in text
    assert MAKER.larger.signed.checkpoint.root.hex() in text
    assert "key before" not in text
    assert file.read_bytes() == MAKER.encode()
    done = talk("consortium", "evidence", "submit", "--file", file)
    assert done.exit_code == 0, done.stderr
    assert submitted(node) == MAKER.encode()


def test_a_head_signed_by_the_previous_key_is_marked_as_such(talk: Run, node: FakeNode) -> None:
    keys = signer("the key before").key, signer("maker-1 witness").key
    node.ledger.evidence = [listed(evidence_against("maker", CHAIN_ID, keys=keys))]
    text = talk("consortium", "evidence", "show", "maker/maker-1").stdout
    assert f"with its key before, {keys[0].public_key.hex()}" in text
    printed = json.loads(talk("consortium", "evidence", "show", "maker/maker-1", "--json").stdout)
    assert [head["public_key"] for head in printed["heads"]] == [k.public_key.hex() for k in keys]


@pytest.mark.parametrize("named", ["maker/maker-1", MAKER.public_key.hex()[:16]])
def test_the_evidence_against_a_witness_is_submitted_as_the_node_has_it(
    talk: Run, node: FakeNode, named: str
) -> None:
    node.ledger.evidence = [listed(evidence_against("plant", CHAIN_ID)), listed(MAKER)]
    assert talk("consortium", "evidence", "submit", named).exit_code == 0
    assert submitted(node) == MAKER.encode()


def test_of_two_keys_of_a_witness_the_one_still_valid_is_chosen(talk: Run, node: FakeNode) -> None:
    later = evidence_against("maker", CHAIN_ID, node_id="maker-2", named="maker/maker-1")
    node.ledger.evidence = [listed(MAKER, 5), listed(later)]
    assert talk("consortium", "evidence", "submit", "maker/maker-1").exit_code == 0
    assert submitted(node) == later.encode()
    node.ledger.evidence = [listed(MAKER), listed(later)]
    assert refused_with(talk, "submit", "maker/maker-1") == "EVIDENCE_NOT_FOUND"


def test_missing_evidence_is_reported(talk: Run) -> None:
    assert refused_with(talk, "show", "maker/maker-1") == "EVIDENCE_NOT_FOUND"
    assert refused_with(talk, "submit", "") == "EVIDENCE_NOT_FOUND"


def test_a_node_that_accuses_without_proof_is_not_trusted(talk: Run, node: FakeNode) -> None:
    other = listed(evidence_against("plant", CHAIN_ID))
    for lie in (
        pb.Evidence(witness="maker/maker-1", public_key=bytes(32), content=b"no evidence"),
        listed(evidence_against("maker", bytes(32))),
        pb.Evidence(witness=MAKER.witness, public_key=MAKER.public_key, content=other.content),
        pb.Evidence(witness="plant/plant-1", public_key=MAKER.public_key, content=MAKER.encode()),
    ):
        node.ledger.evidence = [lie]
        assert refused_with(talk, "list") == "EVIDENCE_INVALID"


def test_a_file_that_proves_nothing_is_not_even_sent(
    talk: Run, node: FakeNode, tmp_path: Path
) -> None:
    file = tmp_path / "nothing"
    assert refused_with(talk, "submit", "--file", file) == "EVIDENCE_INVALID"
    file.write_bytes(MAKER.encode()[:-1])
    assert refused_with(talk, "submit", "--file", file) == "EVIDENCE_INVALID"
    assert not node.ledger.raws


def test_either_a_witness_or_a_file_is_named(talk: Run) -> None:
    assert talk("consortium", "evidence", "submit").exit_code == 2
    assert talk("consortium", "evidence", "submit", "a/b", "--file", "c").exit_code == 2

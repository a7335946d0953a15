"""The released evidence for alarms and erasures verifies, and gives the same figures."""

import json
import lzma
from base64 import b64decode

import pytest

from tests.support.proofs.files import FORMATS, ProofFile
from twinledger.core.proofs.verify import verify

RELEASED = json.loads(lzma.decompress((FORMATS / "evidence-3.json.xz").read_bytes()))


def file_of(entry):
    return ProofFile(entry["name"], b64decode(entry["file"]), bytes.fromhex(entry["chain_id"]))


@pytest.mark.parametrize("entry", RELEASED["alarms"], ids=lambda it: it["name"])
def test_the_evidence_for_an_alarm_gives_its_recorded_figures(entry):
    proven = verify(file_of(entry).raw, file_of(entry).chain_id)
    facts = json.loads(json.dumps(proven.as_json()))["facts"]
    assert {name: facts[name] for name in entry["facts"]} == entry["facts"]
    assert proven.is_complete == entry["complete"]


@pytest.mark.slow
def test_both_verifiers_accept_each_file(verifiers):
    files = [*map(file_of, RELEASED["alarms"] + RELEASED["erasures"])]
    assert verifiers.agreed(files) == {"PROVEN": 7}

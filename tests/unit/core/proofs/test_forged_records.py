"""A malformed record is not proven, even if a quorum signed it."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.commands import invoke
from tests.support.ledger.wire import create
from tests.support.proofs.files import Ledger, ProofFile
from tests.support.proofs.forgeries import signing, twin_file
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.building.reads import block_claim, state_claim
from twinledger.core.proofs.claims import DisclosedLeaf
from twinledger.core.proofs.verify import verify
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.core.twins.records import encode_origin

ORIGIN: Any = decode(encode_origin(bytes(32), ["maker/admin"], None, 1, 1, 0))
SERIES = {"count": 1, "earliest_us": 1, "latest_us": 1, "value": 2.0, "origin": ORIGIN}


def with_series(record: dict[str, Any]) -> ProofFile:
    ledger = Ledger()
    ledger.submit(create("pump"))
    leaf = DisclosedLeaf(b"telemetry/flow", bytes(16), encode(record))
    return twin_file("pump", ledger.state.get(b"twin/pump") or b"", [leaf])


def with_model() -> ProofFile:
    ledger = signing({b"model/x": encode({"definition": {"id": 1}, "origin": ORIGIN})})
    return ledger.file("model", state_claim(ledger.builder(), [b"model/x"]))


def with_transaction() -> ProofFile:
    ledger = signing(None, [b"no transaction"], [encode([1, bytes(32), "COMMITTED", []])])
    return ledger.file("block", block_claim(ledger.builder(), 1))


FORGED = {
    "a time as text": (lambda: with_series(SERIES | {"latest_us": "x"}), "PROOF_PROPERTY"),
    "a missing field": (lambda: with_series({"origin": ORIGIN}), "PROOF_PROPERTY"),
    "an author as a number": (
        lambda: with_series(SERIES | {"origin": ORIGIN | {"authors": [7]}}),
        "PROOF_PROPERTY",
    ),
    "a model": (with_model, "PROOF_STATE"),
    "a transaction": (with_transaction, "PROOF_TRANSACTION"),
}


@pytest.mark.parametrize("fault", FORGED)
def test_a_malformed_record_is_refused_by_the_check_and_in_every_output(fault: str, tmp_path: Path):
    make, code = FORGED[fault]
    file, path, page = make(), tmp_path / "proof", tmp_path / "page.html"
    assert file.chain_id is not None
    with pytest.raises(LedgerError) as refusal:
        verify(file.raw, file.chain_id)
    assert refusal.value.code == code
    path.write_bytes(file.raw)
    words = ("verify", path, "--chain-id", file.chain_id.hex())
    done = invoke(*words, "--html", page)
    assert (done.exit_code, done.stdout, page.exists()) == (1, "", False)
    assert done.stderr.startswith("NOT PROVEN")
    assert f"Error {code}:" in done.stderr
    assert json.loads(invoke(*words, "--json").stderr)["proven"] is False


def test_a_field_that_a_newer_protocol_adds_is_shown_and_cannot_rename_its_leaf():
    file = with_series(SERIES | {"unit": "l/s", "name": "other"})
    (series,) = verify(file.raw, file.chain_id).claim.facts["twin"]["series"]
    assert (series["name"], series["unit"]) == ("flow", "l/s")


def test_a_time_is_exact_to_the_end_of_the_calendar():
    assert time_text(253_402_300_799_001_000) == "9999-12-31T23:59:59.001+00:00"
    assert time_text(253_402_300_799_999_999) == "9999-12-31T23:59:59.999+00:00"
    assert time_text(-1) == "1969-12-31T23:59:59.999+00:00"
    assert time_text(253_402_300_800_000_000) == "253402300800000000 us"

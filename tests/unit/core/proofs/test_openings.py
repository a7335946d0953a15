"""A reader opens the proven record of a private value or a file; both verifiers judge it alike."""

import json
from collections.abc import Iterator
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import create, set_
from tests.support.proofs.stored_ledger import Ledger
from tests.support.proofs.verdicts import reference, reference_verdict, verdict
from twinledger.cli.verify import verify as verify_command
from twinledger.client import proofs
from twinledger.client.operations import erase_content, put_content
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header, commitment
from twinledger.core.ledger.errors import Code
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.verify import verify

PRICE, JUNK, LARGE = encode(4200), b"\xff", encode(bytes(1 << 16))
MANUAL = b"m" * CHUNK_BYTES + b"the end"
BYTES = {
    "reported/price": PRICE,
    "reported/erased": PRICE,
    "reported/junk": JUNK,
    "reported/large": LARGE,
    "file/manual.pdf": MANUAL,
}
HEADERS = {path: Header.describe([raw]).encode() for path, raw in BYTES.items()}
HEADERS["file/forged"] = encode(
    {"chunks": b"", "media_type": "", "name": "a\nPROVEN", "salt": bytes(32), "size": 0}
)


@pytest.fixture(scope="module")
def ledger(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ledger]:
    made = Ledger(tmp_path_factory.mktemp("openings"))

    def put(path: str, twin_id: str = "pump") -> Any:
        committed = commitment(made.genesis.chain_id, "pump", path, UTILITY.identity, HEADERS[path])
        return put_content(twin_id, path, committed, ["member:utility"])

    made.commit(create("pump", set_("flow", 1)), *map(put, HEADERS))
    made.commit(erase_content("pump", "reported/erased"))
    made.commit(create("copy"), put("reported/price", "copy"))
    yield made
    made.stored.close()


def proof_of(
    ledger: Ledger, key: str, twin_id: str = "pump", at: int | None = None
) -> proofs.Proof:
    question = proofs.twin_property(twin_id, key, at=at)
    raw = ledger.answer(MAKER, question.to_message(0)).bundle
    return proofs.verified(raw, question, ledger.genesis.chain_id, None)


def opened(ledger: Ledger, path: str, at: int | None = None) -> proofs.Proof:
    opening = [HEADERS[path]] if path.startswith("file/") else [HEADERS[path], BYTES[path]]
    return proofs.with_opening(proof_of(ledger, f"content/{path}", at=at), opening)


def verdicts(ledger: Ledger, raw: bytes) -> set[str]:
    chain_id = ledger.genesis.chain_id
    return {verdict(raw, chain_id, None), reference_verdict(raw, chain_id, None)}


def test_the_first_sentence_of_an_opened_proof_has_the_value(ledger: Ledger):
    proof = opened(ledger, "reported/price")
    assert verdicts(ledger, proof.raw) == {"PROVEN"}
    assert verify(proof.raw, ledger.genesis.chain_id).as_json() == proof.proven.as_json()
    assert proof.proven.summary[0].endswith("that record stands for the value 4200.")
    assert proof.proven.claim.facts["opening"] == {"value": 4200}


def test_whoever_kept_an_erased_value_can_still_prove_it_and_the_erasure_is_stated(ledger: Ledger):
    before, after = opened(ledger, "reported/erased", at=1), opened(ledger, "reported/erased")
    assert verdicts(ledger, before.raw) == verdicts(ledger, after.raw) == {"PROVEN"}
    assert "utility/admin erased" in after.proven.summary[0]
    assert "utility/admin erased" not in before.proven.summary[0]


def test_the_absence_of_a_public_value_does_not_pass_for_that_of_a_private_one(ledger: Ledger):
    assert "private values are not covered" in proof_of(ledger, "reported/price").proven.summary[0]


HEADER = HEADERS["reported/price"]
FALSE_OPENINGS = {
    "another value": ("pump", "content/reported/price", (HEADER, encode(4201))),
    "another header": ("pump", "content/reported/price", (HEADERS["reported/erased"], PRICE)),
    "no value": ("pump", "content/reported/price", (HEADER,)),
    "a divided value": ("pump", "content/reported/price", (HEADER, PRICE[:1], PRICE[1:])),
    "a copied commitment": ("copy", "content/reported/price", (HEADER, PRICE)),
    "a public property": ("pump", "reported/flow", (HEADER, PRICE)),
    "an absent record": ("pump", "content/reported/none", (HEADER, PRICE)),
    "bytes that are no value": ("pump", "content/reported/junk", (HEADERS["reported/junk"], JUNK)),
    "too large": ("pump", "content/reported/large", (HEADERS["reported/large"], LARGE)),
    "a file with more": ("pump", "content/file/manual.pdf", (HEADERS["file/manual.pdf"], b"")),
    "a forged line": ("pump", "content/file/forged", (HEADERS["file/forged"],)),
}


@pytest.mark.parametrize("name", FALSE_OPENINGS)
def test_a_false_opening_is_refused(ledger: Ledger, name: str):
    twin_id, key, opening = FALSE_OPENINGS[name]
    bundle: Any = Bundle.decode(proof_of(ledger, key, twin_id).raw)
    assert verdicts(ledger, bundle.encode()) == {"PROVEN"}
    raw = replace(bundle, claim=replace(bundle.claim, opening=opening)).encode()
    assert verdicts(ledger, raw) == {"PROOF_PROPERTY"}


def test_a_node_cannot_slip_an_opening_into_the_proof_of_a_record(ledger: Ledger):
    question = proofs.twin_property("pump", "content/reported/price")
    with refused(Code.PROOF_INVALID):
        proofs.verified(
            opened(ledger, "reported/price").raw, question, ledger.genesis.chain_id, None
        )


def checked(proof: proofs.Proof, folder: Path, content: bytes, *options: str) -> Result:
    proof.save(folder / "a.proof")
    (folder / "copy.pdf").write_bytes(content)
    arguments = [str(folder / "a.proof"), "--chain-id", proof.proven.chain_id.hex()]
    return CliRunner().invoke(
        verify_command, [*arguments, "--file", str(folder / "copy.pdf"), *options]
    )


def test_a_file_counts_as_proven_only_once_it_was_checked(ledger: Ledger, tmp_path: Path):
    proof, page = opened(ledger, "file/manual.pdf"), tmp_path / "page.html"
    assert verdicts(ledger, proof.raw) == {"PROVEN"}
    assert "not part of this proof" in proof.proven.summary[0]
    assert any("--file" in each for each in proof.proven.not_proven)
    done = checked(proof, tmp_path, MANUAL, "--html", str(page))
    assert done.exit_code == 0, done.output
    assert "exactly the 1,048,583 bytes of the file copy.pdf." in done.output
    assert "--file" not in done.output
    assert sha256(MANUAL).hexdigest() in page.read_text()
    assert "--file copy.pdf" in page.read_text()
    proof.check_file(tmp_path / "copy.pdf")
    assert independently_checked(proof, tmp_path) == 0


def independently_checked(proof: proofs.Proof, folder: Path) -> int:
    files = (str(folder / "a.proof"), str(folder / "copy.pdf"))
    return int(reference().main([files[0], proof.proven.chain_id.hex(), "--file", files[1]]))


def test_only_its_owner_can_read_a_saved_proof_of_a_private_value(ledger: Ledger, tmp_path: Path):
    for name in ("new", "old"):
        (tmp_path / "old").touch(0o644)
        opened(ledger, "reported/price").save(tmp_path / name)
        assert (tmp_path / name).stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    ("path", "content", "code"),
    [
        ("file/manual.pdf", MANUAL[:-1] + b"D", Code.FILE_DIFFERS),
        ("file/manual.pdf", MANUAL[:CHUNK_BYTES], Code.FILE_DIFFERS),
        ("reported/price", PRICE, Code.NO_FILE_PROVEN),
    ],
    ids=["altered", "cut short", "no file"],
)
def test_another_file_is_not_proven(
    ledger: Ledger, tmp_path: Path, path: str, content: bytes, code: Code
):
    proof = opened(ledger, path)
    done = checked(proof, tmp_path, content, "--json")
    assert (done.exit_code, code in done.stderr) == (1, True)
    assert json.loads(done.stderr)["summary"][0].startswith("The proof is valid, but")
    assert independently_checked(proof, tmp_path) == 1
    with refused(code):
        proof.check_file(tmp_path / "copy.pdf")

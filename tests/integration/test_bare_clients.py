"""A third party's client on the generated stubs alone.

It follows docs/formats and uses nothing else of ours. Its consortium is started with the command
that an operator would type.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.bare_client import bare_client
from tests.support.cli.commands import answer
from twinledger.v1 import ledger_service_pb2

ROOT = Path(__file__).resolve().parents[2]
VECTORS = ROOT / "docs" / "formats" / "vectors.json"
ADMIN = "utility/admin"


@dataclass(frozen=True)
class Consortium:
    """The details that an operator gives a third party: the chain, its nodes, a signing key."""

    chain_id: bytes
    nodes: list[bare_client.Node]
    seed: bytes

    @property
    def caller(self) -> bare_client.Caller:
        return bare_client.Caller(self.chain_id, ADMIN, self.seed)


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Consortium]:
    folder = tmp_path_factory.mktemp("bare") / "D"
    answer("devnet", "up", "--nodes", "4", "--dir", folder, "--detach")
    try:
        status = answer("devnet", "status", "--dir", folder)
        key = json.loads((folder / "keys" / "utility.admin.key").read_text())
        assert key["name"] == ADMIN
        yield Consortium(
            bytes.fromhex(status["chain_id"]),
            bare_client.read_profile((folder / "profile.toml").read_text()),
            bytes.fromhex(key["private_key"]),
        )
    finally:
        answer("devnet", "down", "--dir", folder)


def test_a_client_on_the_stubs_alone_creates_and_reads_a_twin(consortium: Consortium) -> None:
    body = bare_client.create_body(consortium.chain_id, ADMIN, consortium.seed, "bare-pump")
    signed = bare_client.sign(body, [consortium.seed])
    status = bare_client.submit(consortium.nodes[0], consortium.caller, signed)
    # If certification is quick, the answer may already report it.
    assert status.stage in (
        ledger_service_pb2.STAGE_COMMITTED,
        ledger_service_pb2.STAGE_CERTIFIED,
    )
    assert status.receipt.transaction_id == status.transaction_id == signed.id
    # Read at a different node than the one that got the transaction.
    twin = bare_client.read_twin(
        consortium.nodes[2], consortium.caller, "bare-pump", status.receipt.height
    )
    assert (twin.owner, twin.version, twin.model) == ("utility", 1, "Pump")
    (flow,) = twin.properties
    assert (flow.path, flow.value.double_value) == ("flow", 12.5)
    assert flow.origin.transaction_id == signed.id


def test_bytes_from_a_third_party_client_sent_twice_have_one_effect(consortium: Consortium) -> None:
    body = bare_client.create_body(consortium.chain_id, ADMIN, consortium.seed, "twice")
    signed = bare_client.sign(body, [consortium.seed])
    first = bare_client.submit(consortium.nodes[0], consortium.caller, signed)
    second = bare_client.submit(consortium.nodes[3], consortium.caller, signed)
    assert second.receipt == first.receipt
    twin = bare_client.read_twin(
        consortium.nodes[3], consortium.caller, "twice", first.receipt.height
    )
    assert twin.version == 1


@pytest.fixture(scope="module")
def vector() -> dict[str, str]:
    vectors = json.loads(VECTORS.read_text())["signing"]
    assert isinstance(vectors, dict)
    return vectors


def test_the_stub_client_signs_as_the_vector_says(vector: dict[str, str]) -> None:
    signed = bare_client.sign(bytes.fromhex(vector["body"]), [bytes.fromhex(vector["seed"])])
    assert signed.id.hex() == vector["transaction_id"]
    assert [signature.hex() for signature in signed.signatures] == [vector["signature"]]
    assert signed.raw.hex() == vector["signed_transaction"]


@pytest.fixture(scope="module")
def token_vector() -> dict[str, str]:
    vectors = json.loads(VECTORS.read_text())["read_token"]
    assert isinstance(vectors, dict)
    return vectors


def test_the_stub_client_signs_tokens_as_the_vector_says(token_vector: dict[str, str]) -> None:
    body, seed = bytes.fromhex(token_vector["body"]), bytes.fromhex(token_vector["seed"])
    assert bare_client.token(body, seed).hex() == token_vector["token"]

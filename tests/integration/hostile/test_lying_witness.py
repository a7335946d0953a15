"""A witness of a running consortium signs two histories, never at the same size.

It is detected, a transaction disqualifies its key, and its member returns with a new one.
"""

from collections.abc import Iterator
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from tests.integration.hostile.consortium import HONEST, HOSTILE, Consortium, node_id_of
from tests.integration.hostile.hostile_member import HostileMember
from tests.support.cli.user import User
from twinledger.client import Identity, Ledger, ListedEvidence, Rejected, proofs
from twinledger.client import operations as op
from twinledger.client.operations import submit_evidence, update_node
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.key_proof import prove_key
from twinledger.core.ledger.keys import SigningKey

HONEST_WITNESSES = ["a/a-1", "b/b-1", "c/c-1"]


@pytest.fixture
def consortium(tmp_path: Path) -> Iterator[Consortium]:
    with Consortium(tmp_path, elections=True) as running:
        yield running


@pytest.fixture
def liar(consortium: Consortium) -> Iterator[HostileMember]:
    with HostileMember(consortium) as hostile:
        yield hostile


def create_certified(consortium: Consortium, twin_id: str) -> None:
    async def work(ledger: Ledger) -> None:
        await ledger.submit(op.create_twin(twin_id), certified=True, timeout_seconds=60)

    consortium.as_client(work)


def evidence_of(consortium: Consortium) -> list[ListedEvidence]:
    return consortium.as_client(lambda ledger: ledger.evidence())


def test_a_witness_of_two_histories_is_named_disqualified_and_comes_back_with_another_key(
    consortium: Consortium, liar: HostileMember
) -> None:
    create_certified(consortium, "first")
    create_certified(consortium, "second")
    nodes, a = list(consortium.honest.values()), consortium.honest["a"]
    size = min(each.certified_size for each in nodes)
    # One node gets an invented history, another the true history at a larger size.
    invented = Checkpoint(a.head(1).origin, size - 1, sha256(b"another history").digest())
    liar.cosign("b", liar.sign(invented))
    consortium.until(lambda: all(each.suspects == [liar.name] for each in nodes), "suspicion")
    assert not any(each.accused for each in nodes)
    liar.cosign("a", liar.sign(a.head(size)))
    consortium.until(lambda: all(each.accused for each in nodes), "evidence at every node")
    assert [each.accused for each in nodes] == [{liar.name}] * 3

    (listed,) = evidence_of(consortium)
    assert (listed.witness, listed.disqualified_height) == (liar.name, None)
    heads = listed.evidence.smaller, listed.evidence.larger
    assert [each.signed.checkpoint.size for each in heads] == [size - 1, size]
    disqualify(consortium, listed, liar.name)
    register_another_key(consortium)
    consortium.check_no_conflict()


def test_a_witness_that_changes_its_key_between_two_histories_is_still_detected(
    consortium: Consortium, liar: HostileMember
) -> None:
    create_certified(consortium, "first")
    create_certified(consortium, "second")
    nodes, a = list(consortium.honest.values()), consortium.honest["a"]
    size = min(each.certified_size for each in nodes)
    invented = Checkpoint(a.head(1).origin, size - 1, sha256(b"another history").digest())
    liar.cosign("b", liar.sign(invented))
    consortium.until(lambda: all(each.suspects == [liar.name] for each in nodes), "suspicion")
    fresh = register_another_key(consortium)
    assert not any(each.accused for each in nodes)
    liar.cosign("a", liar.sign(a.head(size), fresh))
    consortium.until(lambda: all(each.accused for each in nodes), "evidence at every node")
    (listed,) = evidence_of(consortium)
    assert (listed.witness, listed.public_key) == (liar.name, fresh.public_key)
    disqualify(consortium, listed, liar.name)


@pytest.mark.full
def test_an_operator_disqualifies_a_witness_with_the_command_in_the_nodes_warning(
    consortium: Consortium, liar: HostileMember, tmp_path: Path
) -> None:
    create_certified(consortium, "first")
    a = consortium.honest["a"]
    head = a.head(a.certified_size)
    liar.cosign("a", liar.sign(head))
    liar.cosign("a", liar.sign(Checkpoint(head.origin, head.size, sha256(b"other").digest())))
    consortium.until(lambda: all(each.accused for each in consortium.honest.values()), "evidence")
    admin, key, profile = consortium.admins["a"], tmp_path / "a key", tmp_path / "a profile"
    Identity(admin.identity, admin.key).save(key)
    profile.write_text(replace(consortium.profile, key=key).to_toml())
    output = User().type("node", "status", "--node", "a-1", "--profile", profile)
    assert liar.name in User().follow(Step.SUBMIT_EVIDENCE, output)


def disqualify(consortium: Consortium, listed: ListedEvidence, liar: str) -> None:
    """Submits the evidence as another member's admin; the three remaining keys must all sign."""

    async def submit(ledger: Ledger) -> int:
        receipt = await ledger.submit(
            submit_evidence(listed.content), certified=True, timeout_seconds=60
        )
        assert [event.subject for event in receipt.events] == [liar]
        with pytest.raises(Rejected) as again:
            await ledger.submit(submit_evidence(listed.content))
        assert again.value.code is Code.WITNESS_DISQUALIFIED
        nodes = {
            n.node_id: n for m in (await ledger.consortium()).consortium.members for n in m.nodes
        }
        assert [name for name, node in nodes.items() if node.disqualified] == [node_id_of(HOSTILE)]
        assert any("is disqualified" in each for each in (await ledger.status()).warnings)
        return receipt.height

    height = consortium.as_client(submit, member="b")
    (reported,) = evidence_of(consortium)
    assert reported.disqualified_height == height
    create_certified(consortium, "without-the-liar")
    consortium.until(
        lambda: all(consortium.witnesses_of(name) == HONEST_WITNESSES for name in HONEST),
        "three witnesses",
    )


def register_another_key(consortium: Consortium) -> SigningKey:
    """Registers a new key without a vote; a proof then spans both changes of the witnesses."""
    fresh = SigningKey.generate()

    async def register(ledger: Ledger) -> None:
        node_id = node_id_of(HOSTILE)
        endorsement = await ledger.endorse(node_id, fresh.public_key)
        operation = update_node(
            node_id,
            witness_key=fresh.public_key,
            endorsement=endorsement,
            witness_key_proof=prove_key(fresh, node_id),
        )
        await ledger.submit(operation, certified=True, timeout_seconds=60)

    consortium.as_client(register, member=HOSTILE)
    create_certified(consortium, "with-another-key")

    async def prove(ledger: Ledger) -> None:
        proof = await ledger.prove(proofs.head())
        assert (proof.proven.quorum, proof.proven.witnesses) == (3, 4)
        assert [name for name, _ in proof.proven.signers] == HONEST_WITNESSES

    consortium.as_client(prove)
    return fresh

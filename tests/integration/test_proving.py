"""A real node proves its data, and refuses false or pruned claims with specific errors."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path

from click.testing import CliRunner

from tests.support.ledger.refusals import refused
from tests.support.nodes.single_node import SingleNode
from tests.support.proofs.verdicts import reference_verdict
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    Ledger,
    Permission,
    Profile,
    Question,
    Role,
    connect,
    proofs,
)
from twinledger.client import operations as op
from twinledger.core.ledger.trees.signed_group import is_group_signature
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.signed_transactions import split
from twinledger.core.proofs.verify import verify


def with_ledger(node: SingleNode, work: Callable[[Ledger], Awaitable[None]]) -> None:
    identity = Identity(node.admin.identity, node.key)
    profile = Profile.of_genesis(node.genesis)

    async def connected() -> None:
        async with connect(profile=profile, identity=identity) as ledger:
            await work(ledger)

    asyncio.run(connected())


async def filled(ledger: Ledger) -> tuple[int, int]:
    """Writes two twins with some updates; returns the heights of the last one and a later block."""
    created = [
        op.create_twin("tank-1"),
        op.create_twin("pump-7", set={"flow": 1.0, "label": "P7"}),
        op.relate("pump-7", "feeds", "tank-1"),
    ]
    await ledger.submit(*created)
    for flow in range(5):
        last = await ledger.twins.update("pump-7", set={"flow": float(flow)})
    later = await ledger.submit(op.create_twin("later"), certified=True)
    return last.height, later.height


def test_a_node_proves_every_kind_of_claim_from_genesis_and_from_a_head(tmp_path):
    async def work(ledger: Ledger) -> None:
        last, later = await filled(ledger)
        head = await ledger.prove(proofs.head())
        receipt = await ledger.submit(op.create_twin("newest"), certified=True)
        questions: list[Question] = [
            proofs.head(),
            proofs.twin("pump-7"),
            proofs.twin("pump-7", at=last),
            proofs.twin_property("pump-7", "reported/flow", at=last - 1),
            proofs.twin_property("pump-7", "desired/flow"),
            proofs.absent("pump-8"),
            proofs.absent("newest", at=later),
            proofs.history("pump-7"),
            proofs.history("pump-7", at=last - 2),
            proofs.silence("pump-7", last, later),
            proofs.transaction(receipt.transaction_id),
        ]
        for question in questions:
            for trusted in (None, head.trusted_head):
                proof = await ledger.prove(question, trusted=trusted)
                standing = trusted.trust if trusted else None
                assert verify(proof.raw, ledger.chain_id, standing) == proof.proven
        passport = await ledger.prove(proofs.history("pump-7"))
        updates = passport.proven.claim.facts["updates"]
        assert [each["version"] for each in updates] == list(range(1, 8))
        assert not any(each["pruned"] for each in updates)

    with SingleNode(tmp_path) as node:
        with_ledger(node, work)


def test_each_transaction_of_a_signed_group_counts_and_is_proven_alone(tmp_path):
    async def work(ledger: Ledger) -> None:
        updates = [op.update_twin("pump-7", set={"flow": flow}) for flow in range(4)]
        created, unsent, *others = ledger.sign_many([op.create_twin("pump-7"), *updates])
        assert is_group_signature(split(created.raw).signatures[0])
        altered = created.raw[:-1] + bytes([created.raw[-1] ^ 1])  # in the path
        with refused(Code.BAD_SIGNATURE):
            await ledger.send(replace(created, raw=altered))
        await ledger.send(created)
        await asyncio.gather(*(ledger.send(each, certified=True) for each in others))
        for question in (proofs.transaction(created.id), proofs.history("pump-7")):
            proof = await ledger.prove(question)
            assert reference_verdict(proof.raw, ledger.chain_id, None) == "PROVEN"
        assert (await ledger.transaction(unsent.id)).receipt is None

    with SingleNode(tmp_path) as node:
        with_ledger(node, work)


def test_a_node_refuses_an_unprovable_claim_with_an_error_code(tmp_path):
    async def work(ledger: Ledger) -> None:
        last, later = await filled(ledger)
        refusals = {
            Code.TWIN_NOT_FOUND: proofs.twin("pump-8"),
            Code.TWIN_EXISTS: proofs.absent("pump-7"),
            Code.PROOF_SILENCE: proofs.silence("pump-7", last - 1, later),
            Code.BAD_REQUEST: proofs.silence("pump-7", later, later),
            Code.TRANSACTION_NOT_FOUND: proofs.transaction(bytes(32)),
            Code.BAD_TWIN_ID: proofs.Question("twin", {"twin_id": "no id"}),
        }
        for code, question in refusals.items():
            with refused(code):
                await ledger.prove(question)
        with refused(Code.HEIGHT_NOT_REACHED):
            await ledger.prove(proofs.twin("pump-7", at=1_000), timeout_seconds=3)

    with SingleNode(tmp_path) as node:
        with_ledger(node, work)


def test_an_answer_to_another_question_is_refused(tmp_path):
    async def work(ledger: Ledger) -> None:
        _, later = await filled(ledger)
        raw = (await ledger.prove(proofs.twin("pump-7"))).raw
        assert Bundle.decode(raw).claim.kind == "twin"
        others = [proofs.twin("tank-1"), proofs.twin("pump-7", at=later - 1), proofs.head()]
        for question in others:
            with refused(Code.PROOF_INVALID):
                proofs.verified(raw, question, ledger.chain_id, None)

    with SingleNode(tmp_path) as node:
        with_ledger(node, work)


def test_the_command_line_submits_proves_and_verifies(tmp_path):
    with SingleNode(tmp_path) as node:
        Identity(node.admin.identity, node.key).save(tmp_path / "admin.key")
        profile = replace(Profile.of_genesis(node.genesis), key=tmp_path / "admin.key")
        profile.save(tmp_path / "profile.toml")
        for arguments, text in (
            ("tx submit - --receipt", '{"operation": "create", "twin": "pump-7"}'),
            ("twin prove pump-7 --history --out", ""),
            ("twin prove pump-8 --absent --out", ""),
        ):
            out = tmp_path / "a.proof"
            words = [*arguments.split(), str(out), "--profile", str(tmp_path / "profile.toml")]
            done = CliRunner().invoke(root, words, input=text)
            assert done.exit_code == 0, done.output
            chain_id = node.genesis.chain_id.hex()
            checked = CliRunner().invoke(root, ["verify", str(out), "--chain-id", chain_id])
            assert checked.exit_code == 0, checked.output


def test_proofs_of_a_private_value_and_a_file_outlive_their_erasure(tmp_path: Path):
    manual, price_proof, file_proof = (tmp_path / each for each in ("manual.pdf", "price", "file"))
    manual.write_bytes(b"%PDF how to prime the pump")
    clerk = Identity.generate("utility/clerk")

    async def write(ledger: Ledger) -> None:
        await ledger.twins.create("pump-7")
        await ledger.content.set("pump-7", {"price": 4200})
        await ledger.content.attach("pump-7", manual)
        await ledger.identities.admit(clerk.name, clerk.public_key, Role.OPERATOR)
        await ledger.access.revoke("pump-7", f"identity:{clerk.name}", [Permission.READ])
        await ledger.access.grant(
            "pump-7", f"identity:{clerk.name}", [Permission.READ], path="reported/price"
        )
        await ledger.submit(op.create_twin("later"), certified=True)
        with refused(Code.CONTENT_NOT_FOUND, "file/none"):
            await ledger.prove(proofs.content("pump-7", "file/none"))

    async def erase(ledger: Ledger) -> None:
        await ledger.content.erase("pump-7", everything=True)
        await ledger.submit(op.create_twin("last"), certified=True)

    def run(*words: object) -> str:
        return CliRunner().invoke(root, [str(word) for word in words]).output

    with SingleNode(tmp_path) as node:
        Identity(node.admin.identity, node.key).save(tmp_path / "admin.key")
        profile = replace(Profile.of_genesis(node.genesis), key=tmp_path / "admin.key")
        profile.save(tmp_path / "profile.toml")
        prove = ("twin", "prove", "pump-7", "--profile", tmp_path / "profile.toml", "--out")
        with_ledger(node, write)
        assert "learns the private value" in run(*prove, price_proof, "--property", "price")
        assert "Proven in" in run(*prove, file_proof, "--file", "manual.pdf")
        # One who reads only this path is refused the proof that no public value is there.
        clerk.save(tmp_path / "clerk.key")
        replace(profile, key=tmp_path / "clerk.key").save(tmp_path / "clerk.toml")
        narrow = (*prove[:4], tmp_path / "clerk.toml", "--out", tmp_path / "narrow", "--property")
        assert "learns the private value" in run(*narrow, "price")
        assert "ACCESS_DENIED" in run(*narrow, "cost")
        with_ledger(node, erase)
        assert "CONTENT_ERASED" in run(*prove, tmp_path / "late", "--property", "price")
        record = run(*prove, tmp_path / "record", "--property", "content/reported/price")
        assert ("erased on" in record, "value 4200" in record) == (True, False)

    chain = ("--chain-id", node.genesis.chain_id.hex())
    assert "stands for the value 4200." in run("verify", price_proof, *chain)
    assert "of the file manual.pdf." in run("verify", file_proof, *chain, "--file", manual)

"""The effects of rules on a real node: in receipts, histories and proofs, for each reader."""

import json
import runpy
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from click.testing import CliRunner

from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.ledger.refusals import refused
from tests.support.nodes.single_node import SingleNode
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Identity,
    LedgerWarning,
    Permission,
    Profile,
    Role,
    SyncLedger,
    TransactionReceipt,
    connect_sync,
    proofs,
)
from twinledger.client import operations as op
from twinledger.client.records.receipts import Cursor
from twinledger.core.ledger.receipt import receipt_leaf
from twinledger.core.proofs.bundle import Bundle
from twinledger.core.proofs.claims import BlockClaim, Claim, HistoryClaim, TransactionsClaim
from twinledger.core.proofs.verify import verify

PAGE = Path(__file__).parents[2] / "docs" / "formats" / "verify.py"
SECRET = "secret-limit"
RULES = {
    "double": "derive twice = flow * 2",
    "order": 'when flow < 0 then create "Order" related by concerns with note = limit raise low',
    "shut": "when flow < 0 then set desired.note = limit on feeds",
    "stop": "when flow < 0 then set desired.open = false on drains",
}
"""The pump feeds a valve and drains nothing, so the last rule fails."""
PUMP_AUTHORS = ["utility/writer", "utility/double@1", "utility/order@1"]


@dataclass(frozen=True)
class World:
    """A node on which `writer`, who reads nothing, fired all rules; `pump` and `valve` read one."""

    folder: Path
    chain_id: bytes
    clients: dict[str, SyncLedger]
    receipt: TransactionReceipt

    def run(self, name: str, command: str) -> str:
        words = [*command.split(), "--profile", str(self.folder / f"{name}.toml")]
        result = CliRunner().invoke(root, words, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return result.stdout

    def proof(self, name: str, question: proofs.Question) -> bytes:
        """Returns a bundle that both verifiers accept."""
        raw = self.clients[name].prove(question).raw
        verify(raw, self.chain_id)
        runpy.run_path(str(PAGE))["verify"](raw, self.chain_id)
        return raw


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("effects")
    with SingleNode(folder) as node, ExitStack() as stack:
        profile, clients = Profile.of_genesis(node.genesis), dict[str, SyncLedger]()
        identities = {"admin": Identity(node.admin.identity, node.key)}
        identities |= {n: Identity.generate(f"utility/{n}") for n in ("writer", "pump", "valve")}
        for name, identity in identities.items():
            identity.save(folder / f"{name}.key")
            (folder / f"{name}.toml").write_text(f'key = "{name}.key"\n{profile.to_toml()}')
            if name != "admin":
                clients["admin"].identities.admit(identity.name, identity.public_key, Role.DEVICE)
            clients[name] = stack.enter_context(connect_sync(profile=profile, identity=identity))
        admin = clients["admin"]
        admin.twins.create("pump", set={"limit": SECRET}, model=MODEL)
        admin.twins.create("valve")
        admin.twins.relate("pump", "feeds", "valve")
        for twin_id, other in (("pump", "valve"), ("valve", "pump")):
            for name in ("writer", other):
                admin.access.revoke(twin_id, f"identity:utility/{name}", [Permission.READ])
        admin.submit(*(each for n, body in RULES.items() for each in adopted(definition(body, n))))
        with pytest.warns(LedgerWarning, match="failed on"):
            receipt = clients["writer"].submit(
                op.update_twin("pump", set={"flow": -1}), certified=True
            )
        for each in clients.values():
            each.linearize()
        yield World(folder, node.genesis.chain_id, clients, receipt)


def test_a_failed_rule_gives_its_code_to_the_author_and_its_detail_to_admins(world: World):
    own = world.receipt
    assert (own.committed, own.code, own.failed_operation) == (True, None, None)
    assert [(each.code, each.detail, len(each.events)) for each in own.firings] == [
        ("", "", 1),
        ("", "", 3),
        ("", "", 1),
        (Code.NO_RELATED_TWIN, "", 0),
    ]
    assert world.clients["writer"].transaction(own.transaction_id).receipt == own
    status = world.run("admin", f"tx status {own.transaction_id.hex()}")
    assert "RULE_FAILED utility/stop@1 on pump (NO_RELATED_TWIN: pump has not" in status
    assert "REJECTED" not in status


def test_a_block_has_the_effects_and_takes_no_failed_rule_for_a_rejection(world: World):
    height, index = world.receipt.height, world.receipt.index
    block = world.clients["admin"].block(height)
    assert (block.refusal(index), block.firings(index)) == (None, list(world.receipt.firings))
    assert next(iter(world.clients["admin"].blocks(height, height))).receipts == block.receipts
    assert "RULE_FAILED (NO_RELATED_TWIN)" in world.run("admin", f"block get {height}")
    (transaction,) = json.loads(world.run("admin", f"block get {height} --json"))["transactions"]
    assert (transaction["outcome"], transaction["code"]) == ("COMMITTED", None)
    assert SECRET in json.dumps(transaction["firings"][2]["operations"])


@pytest.mark.parametrize("name", ["admin", "writer", "pump"])
def test_the_proof_of_a_transaction_has_nothing_of_an_effect(world: World, name: str):
    raw = world.proof(name, proofs.transaction(world.receipt.transaction_id))
    assert SECRET.encode() not in raw
    assert b"twice" not in raw
    summary = " ".join(verify(raw, world.chain_id).summary)
    assert "the rule utility/stop@1 FAILED on pump and changed nothing" in summary


@pytest.mark.parametrize(
    ("name", "disclosed"),
    [("admin", [0, 1, 2, 3, 4]), ("pump", [0, 1, 2, 3]), ("writer", [1, 2])],
)
def test_a_proof_discloses_just_the_effects_that_its_reader_may_read(
    world: World, name: str, disclosed: list[int]
):
    """Effects 1 and 2 make the new order, which every device may read by default."""
    height, index = world.receipt.height, world.receipt.index
    effects = world.clients["admin"].block(height).receipts[index].effects
    raw = world.proof(name, proofs.block_transactions(height, [index]))
    assert [number for number, each in enumerate(effects) if each in raw] == disclosed


@pytest.mark.parametrize("name", ["admin", "pump"])
def test_histories_and_watches_name_the_rule_and_the_cause(world: World, name: str):
    ledger, receipt = world.clients[name], world.receipt
    first = receipt.events[0].version
    history = list(ledger.twins.history("pump", after_version=first - 1))[:3]
    assert [each.origin.authors[0] for each in history] == PUMP_AUTHORS
    assert [each.kind for each in history] == ["update_twin", "update_twin", "raise_event"]
    assert {each.origin.transaction_id for each in history} == {receipt.transaction_id}
    assert [each.effect_id for each in history[:2]] == [None, receipt.events[2].effect]
    updates = ledger.watch("pump", after=Cursor(receipt.height - 1, 2**32 - 1))
    assert [next(updates).operation for _ in history] == [each.operation for each in history]
    assert "utility/order@1" in world.run(name, "twin history pump")


def test_the_reader_of_a_changed_twin_gets_the_effect_without_its_cause(world: World):
    assert list(world.clients["valve"].twins.history("valve"))[-1].withheld
    raw = world.proof("valve", proofs.history("valve"))
    assert b"flow" not in raw
    assert b"pump" not in raw
    change = (
        f'the rule utility/shut@1 set the desired value of valve\'s note to "{SECRET}",'
        f" caused by transaction {world.receipt.transaction_id.hex()}."
    )
    assert any(each.endswith(change) for each in verify(raw, world.chain_id).summary)


def test_a_twin_that_is_rebuilt_from_effects_has_its_history_head(world: World):
    twins = world.clients["admin"].twins
    rebuilt, stored = twins.get("pump", device_time=True), twins.get("pump")
    assert (rebuilt.history_head, rebuilt.reported) == (stored.history_head, stored.reported)


def test_a_simulation_by_a_limited_reader_discloses_no_hidden_twin(world: World):
    world.clients["admin"].twins.update("pump", set={"flow": 1})
    world.clients["pump"].linearize()
    with pytest.warns(LedgerWarning, match="^(?!.*valve).* would fail"):
        simulation = world.clients["pump"].simulate(op.update_twin("pump", set={"flow": -2}))
    assert [each.failed for each in simulation.receipt.firings] == [False, False, True, True]
    assert "valve" not in repr((simulation.receipt, list(simulation.differences)))


def forgeries(claim: Claim) -> Iterator[Claim]:
    def forged(raws: tuple[bytes, ...]) -> tuple[bytes, ...]:
        return tuple(each.replace(b"twice", b"other") for each in raws)

    if isinstance(claim, HistoryClaim):
        for effects in (forged(claim.effects), claim.effects[::-1], claim.effects * 2):
            yield replace(claim, effects=effects)
    elif isinstance(claim, BlockClaim):
        yield replace(claim, receipts=forged(claim.receipts))
        yield replace(claim, receipts=tuple(map(receipt_leaf, claim.receipts)))
    elif isinstance(claim, TransactionsClaim):
        (block,) = claim.blocks
        (outcome,) = block.transactions
        outcome = replace(outcome, effects=forged(outcome.effects))
        yield replace(claim, blocks=(replace(block, transactions=(outcome,)),))


def test_both_verifiers_refuse_forged_effects(world: World):
    page, height = runpy.run_path(str(PAGE)), world.receipt.height
    for question, code in (
        (proofs.history("pump"), Code.PROOF_HISTORY),
        (proofs.block(height), Code.PROOF_TRANSACTION),
        (proofs.block_transactions(height, [0]), Code.PROOF_TRANSACTION),
    ):
        bundle = Bundle.decode(world.proof("admin", question))
        for claim in forgeries(bundle.claim):
            raw = replace(bundle, claim=claim).encode()
            with refused(code):
                verify(raw, world.chain_id)
            with pytest.raises(page["Refused"], match=code):
                page["verify"](raw, world.chain_id)

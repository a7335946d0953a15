"""Approvals in the SDK: asking by any call, receipts and histories, proofs, and who gets them."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.cli.commands import invoke
from tests.support.nodes.devnets import talking_to
from tests.support.proofs.verdicts import REFERENCE
from twinledger.client import (
    ApprovalStatus,
    Code,
    Ledger,
    LedgerError,
    Permission,
    SampleChange,
    Samples,
    Timestamp,
    proofs,
)
from twinledger.client import operations as op
from twinledger.client.sending.disclosure import PlainValues
from twinledger.core.proofs import approvals
from twinledger.core.proofs.verify import verify
from twinledger.devnet.layout import Layout

pytestmark = pytest.mark.filterwarnings("ignore::twinledger.client.LedgerWarning")
BUYER = ["member:maintenance"]


class People(NamedTuple):
    seller: Ledger
    buyer: Ledger
    anna: Ledger
    ben: Ledger


def acting(layout: Layout, story: Callable[[People], Awaitable[None]]) -> None:
    """Runs a story in which all talk to one node, so that each sees what the others did."""

    async def run() -> None:
        names = ("utility/admin", "maintenance/admin", "utility/anna", "maintenance/ben")
        address = layout.nodes[0].client_address
        async with AsyncExitStack() as stack:
            clients = [talking_to(layout, address, name) for name in names]
            await story(People(*[await stack.enter_async_context(each) for each in clients]))

    asyncio.run(run())


async def code_of(call: Awaitable[object]) -> Code:
    with pytest.raises(LedgerError) as caught:
        await call
    return caught.value.code


def test_the_proof_of_an_approval_has_each_signature_and_no_part_can_be_swapped(
    approving: Layout, tmp_path: Path
):
    async def story(people: People) -> None:
        seller, buyer, _, ben = people
        await seller.twins.create("cell-1")
        asked = await seller.approvals.ask(
            *await seller.prepare.transfer("cell-1", "maintenance"), reason="<b>sold</b>"
        )
        other = await seller.approvals.ask(op.retire_twin("cell-1"), reason="x", approvers=BUYER)
        await buyer.approvals.decline(other.number)
        approval = await ben.approvals.get(asked.number)
        assert (await ben.approvals.approve(asked.number, approval.hash)).executed

        proof = await ben.prove(proofs.approval(asked.number))
        proof.save(tmp_path / "sale.proof")
        facts = proof.proven.claim.facts["approval"]
        assert (facts["hash"], facts["executed_by"]) == (approval.hash.hex(), ["maintenance/ben"])
        record, asking, answer = approvals.decode_approval(proof.raw)
        declined = (await buyer.prove(proofs.approval(other.number))).raw
        _, other_asking, declining = approvals.decode_approval(declined)
        assert REFERENCE.verify_approval(declined, ben.chain_id).endswith("[], not executed")
        assert REFERENCE.verify_approval(proof.raw, ben.chain_id) == (
            f"approval {asked.number}, {approval.hash.hex()}, asked by 'utility/admin',"
            " approved by ['maintenance/ben'], executed"
        )
        for bundles in (
            [record, asking],
            [record, other_asking, answer],
            [record, asking, declining],
        ):
            with pytest.raises(LedgerError, match="PROOF_INVALID"):
                approvals.verify_approval(approvals.encode_approval(bundles), ben.chain_id)
            with pytest.raises(REFERENCE.Refused, match="PROOF_INVALID"):
                REFERENCE.verify_approval(approvals.encode_approval(bundles), ben.chain_id)

        # A ledger whose members all lie still cannot put other content under the signatures.
        start, *rest = [verify(each, ben.chain_id) for each in (record, asking, answer)]
        forged = replace(approvals.record_of(start), reason="a gift").encode()
        claim = replace(start.disclosed, values=(replace(start.disclosed.values[0], value=forged),))
        with pytest.raises(LedgerError, match="not what was asked for"):
            approvals.check_approval([replace(start, disclosed=claim), *rest])

        last = [each async for each in ben.twins.history("cell-1")][-1]
        assert (last.approval, last.kind) == (asked.number, "transfer_twin")
        assert last.origin.authors == ("utility/admin", "maintenance/ben")

    acting(approving, story)
    page, chain_id = tmp_path / "sale.html", approving.profile.chain_id.hex()
    text = invoke("verify", tmp_path / "sale.proof", "--chain-id", chain_id, "--html", page).output
    words = " ".join(text.split())
    assert "with the approval of maintenance/ben. In it utility/admin asked on" in words
    assert "to transfer the twin cell-1 to maintenance." in words
    assert "&lt;b&gt;sold" in page.read_text()


def test_a_readable_update_does_not_disclose_the_approval_or_recount_beside_it(approving: Layout):
    async def story(people: People) -> None:
        seller, _, _, ben = people
        await seller.submit(op.create_twin("open-1"), op.create_twin("closed-1"))
        await seller.access.grant("open-1", "member:maintenance", [Permission.READ])
        await seller.twins.record("closed-1", {"flow": [(10**15, 1.0)]})
        update = op.update_twin("open-1", increment={"n": 1})

        def ask(twin_id: str) -> op.Operation:
            return op.ask_approval([op.update_twin(twin_id, set={"price": 1})], BUYER, "why")

        hidden = await seller.submit(update, ask("closed-1"))
        approval = await seller.approvals.get(int(hidden.events[1].subject))
        recount = op.recount_samples("closed-1", "flow", Samples([10**15], [1.0]))
        secret = [
            hidden,
            await seller.submit(update, recount),
            await seller.submit(update, op.decline(approval.number, approval.hash, "too cheap")),
        ]
        readable = await seller.submit(ask("open-1"), certified=True)
        await ben.prove(proofs.transaction(readable.transaction_id))
        for each in secret:
            proving = ben.prove(proofs.transaction(each.transaction_id))
            assert await code_of(proving) is Code.TRANSACTION_NOT_FOUND
        assert await code_of(ben.prove(proofs.approval(approval.number))) is Code.APPROVAL_NOT_FOUND

    acting(approving, story)


@pytest.mark.full
def test_a_deferred_approval_says_why_and_is_no_rejection(approving: Layout):
    async def story(people: People) -> None:
        seller, buyer, anna, ben = people
        await seller.twins.create("valve-7")
        await seller.access.grant("valve-7", "member:maintenance", [Permission.READ])
        grant = op.put_rule("valve-7", op.rule("member:maintenance", [Permission.WRITE]))
        asked = await anna.approvals.ask(grant, reason="service", approvers=BUYER)
        approval = await ben.approvals.get(asked.number)
        answered = await ben.approvals.approve(asked.number, approval.hash)
        assert (answered.status, answered.code) == (ApprovalStatus.OPEN, "ACCESS_DENIED")
        assert answered.detail is None
        receipt = answered.receipt
        assert (receipt.committed, receipt.code, receipt.firings) == (True, None, ())

        (run,) = (await buyer.transaction(receipt.transaction_id)).receipt.approvals
        assert "no administer permission" in run.detail
        block = await buyer.block(receipt.height)
        assert block.refusal(receipt.index) is None
        assert [each.code for each in block.approvals(receipt.index)] == ["ACCESS_DENIED"]

    acting(approving, story)


@pytest.mark.full
def test_an_update_by_approval_is_watched_and_travelled_to(approving: Layout):
    async def story(people: People) -> None:
        seller, buyer, _, ben = people
        created = await seller.twins.create("valve-8", set={"site": {"floor": 1}})
        await seller.access.grant(
            "valve-8", "member:maintenance", [Permission.READ], path="reported/site"
        )
        asked = await seller.approvals.ask(
            op.update_twin("valve-8", set={"site/floor": 2}),
            reason="moved",
            approvers=BUYER,
        )
        approval = await buyer.approvals.get(asked.number)
        receipt = (await buyer.approvals.approve(asked.number, approval.hash)).receipt
        async for update in ben.watch("valve-8", after=created.cursor):
            if update.version == 3:
                assert (update.approval, update.withheld) == (asked.number, False)
                break
        await seller.twins.update("valve-8", set={"site": 0}, timeout_seconds=60)
        past = await seller.twins.get(
            "valve-8", at=Timestamp(receipt.block_time_us), device_time=True
        )
        assert past.reported == {"site": {"floor": 2}}
        assert past.properties[0].origin.authors == ("utility/admin", "maintenance/admin")

    acting(approving, story)


def test_preparing_sends_nothing_and_its_operations_can_be_approved(approving: Layout):
    async def story(people: People) -> None:
        seller, buyer, _, _ = people
        first, second = Timestamp(10**15), Timestamp(10**15 + 1)
        await seller.twins.create("meter-1")
        await seller.twins.record("meter-1", {"flow": [(first, 1.0), (second, 2.0)]})
        await seller.twins.raise_event("meter-1", "leak")
        version = (await seller.twins.get("meter-1")).version
        prepare, flow = seller.prepare, ("meter-1", "flow")
        prepared = [
            await prepare.correct(*flow, first, 3.0, reason="slip"),
            await prepare.withdraw(*flow, first, until=Timestamp(10**15 + 2), reason="loose"),
            await prepare.correct_many(*flow, [SampleChange(second.us, 2.0, 4.0)], reason="slip"),
            await prepare.close_alarm("meter-1", "leak"),
        ]
        kinds = [operations[-1].WhichOneof("kind") for operations in prepared]
        assert kinds == ["correct_samples", "correct_samples", "correct_samples", "close_alarm"]
        assert (await seller.twins.get("meter-1")).version == version

        asked = await seller.approvals.ask(*prepared[0], reason="why", approvers=BUYER)
        approval = await buyer.approvals.get(asked.number)
        assert (await buyer.approvals.approve(asked.number, approval.hash)).executed
        await seller.linearize()
        assert (await seller.twins.samples(*flow)).values == [3.0, 2.0]

    acting(approving, story)


def test_a_value_inside_an_approval_is_screened_even_after_an_erasure():
    erase, update = op.erase_content("a", "reported/price"), op.update_twin("a", set={"price": 1})
    assert PlainValues([erase, update]).paths == {}
    ask = op.ask_approval([erase, update], BUYER, "why")
    assert PlainValues([erase, ask]).paths == {("a", "reported/price"): 1}


def test_the_operations_of_an_approval_take_shorthands_and_own_names():
    inner = {"operation": "update", "twin": "Pumpe 7", "set": {"Öl": 1}}
    ask = op.from_json({"operation": "ask", "reason": "why", "operations": [inner]})
    assert [*ask.ask_approval.operations] == [op.update_twin("Pumpe 7", set={"Öl": 1})]

"""A node that lies about an approval cannot change what an approver reads and signs."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest
from google.protobuf.message import Message

from tests.support.client.fake_node import Refusal
from tests.support.nodes.lying_node import METHODS, LyingNode, honest, trusting
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, LedgerError, connect
from twinledger.client import operations as op
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.v1 import consortium_service_pb2 as pb


def another_reason(_method: str, answer: Message) -> Message:
    listed = [answer.approval] if isinstance(answer, pb.PreviewApprovalResponse) else []
    for each in answer.approvals if isinstance(answer, pb.ListApprovalsResponse) else listed:
        each.record = replace(ApprovalRecord.decode(1, each.record), reason="harmless").encode()
    return answer


def one_more(_method: str, answer: Message) -> Message:
    if isinstance(answer, pb.ListApprovalsResponse):
        answer.approvals[0].number = 2
    return answer


def test_an_altered_invented_or_denied_approval_is_not_believed(tmp_path: Path) -> None:
    async def story(node: SingleNode, liar: LyingNode) -> None:
        admin, profile = Identity(node.admin.identity, node.key), trusting(liar)
        async with connect(profile=profile, identity=admin, discover=False) as ledger:
            with pytest.raises(LedgerError, match="PROTOCOL_TOO_OLD"):
                await ledger.approvals.ask(op.create_twin("a"), reason="worn")
            await vote_for_newest([ledger])
            await ledger.submit(op.ask_approval([op.create_twin("a")], ["member:utility"], "worn"))

            liar.lie = another_reason
            assert (await ledger.approvals.get(1)).reason == "worn"
            assert [each.reason async for each in ledger.approvals.list()] == ["worn"]
            liar.lie = one_more
            with pytest.raises(LedgerError, match="ANSWER_UNPROVEN"):
                await anext(ledger.approvals.list())
            liar.lie = honest
            liar.refuse = lambda method, _: (
                Refusal("APPROVAL_NOT_FOUND") if method.endswith("PreviewApproval") else None
            )
            with pytest.raises(LedgerError, match="ANSWER_UNPROVEN"):
                await ledger.approvals.get(1)

    with SingleNode(tmp_path) as node, LyingNode(node, METHODS) as liar:
        asyncio.run(story(node, liar))

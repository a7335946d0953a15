"""Reads approvals. A node's plain answer names them, and their records are then proven."""

from collections.abc import AsyncGenerator, Sequence
from functools import partial

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.verified_access import state_unless_denied
from twinledger.client.records.approvals import Approval, ApprovalPreview
from twinledger.client.records.custody import TwinCondition
from twinledger.client.wire import PAGE_SIZE, request
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.approvals import COUNT_KEY, ApprovalStatus, approval_count, approval_key
from twinledger.system.rpc import from_answer
from twinledger.v1 import consortium_service_pb2 as pb


class ApprovalReads:
    """The reads of one client. Without a light client they trust the node."""

    def __init__(self, session: Session, light: LightClient | None) -> None:
        self._session = session
        self._light = light

    async def one(
        self,
        number: int,
        timeout_seconds: float | None,
        *,
        with_preview: bool,
        with_conditions: bool = False,
    ) -> tuple[Approval, ApprovalPreview]:
        """Returns an approval, or raises APPROVAL_NOT_FOUND, which is proven only to admins."""
        if number < 1:
            raise LedgerError(Code.APPROVAL_NOT_FOUND, f"approval {number}")
        question = request(pb.PreviewApprovalRequest, number=number, record_only=not with_preview)
        question.with_conditions = with_conditions
        light = self._light
        key = approval_key(number)

        async def attempt(node: RemoteNode, seconds: float) -> tuple[Approval, ApprovalPreview]:
            try:
                answer = await node.consortium.PreviewApproval(question, timeout=seconds)
            except Exception as error:
                if light and _is_not_found(error, node):
                    values, _ = await state_unless_denied(light, [key], seconds) or ({}, 0)
                    if values.get(key):
                        raise _unproven(f"approval {number} exists, and was denied") from error
                raise
            listed, height = answer.approval, answer.height
            listed.number = number
            if light:
                values, height = await light.state([key], seconds, min_height=height)
                if not (record := values[key]):
                    raise _unproven(f"approval {number} is not there")
                listed.record = record
            approval = Approval.from_message(listed, height, self._session.time.now_us)
            return approval, ApprovalPreview.from_message(answer)

        return await self._session.read(attempt, timeout_seconds)

    async def conditions(
        self, changes: Sequence[Operation], timeout_seconds: float | None
    ) -> tuple[TwinCondition, ...]:
        """Returns the condition of each twin that `changes` would move and the caller may read."""
        raw = [change.SerializeToString() for change in changes]
        question = request(pb.PreviewApprovalRequest, operations=raw, with_conditions=True)

        async def attempt(node: RemoteNode, seconds: float) -> tuple[TwinCondition, ...]:
            answer = await node.consortium.PreviewApproval(question, timeout=seconds)
            return ApprovalPreview.from_message(answer).conditions

        return await self._session.read(attempt, timeout_seconds)

    async def many(self, before: int, *, open_only: bool) -> AsyncGenerator[Approval]:
        """Yields approvals, the newest first; completeness is not proven."""
        question = request(
            pb.ListApprovalsRequest, open_only=open_only, page_size=PAGE_SIZE, before_number=before
        )
        while True:
            page, question.before_number = await self._session.read(partial(self._page, question))
            for approval in page:
                if approval.status is ApprovalStatus.OPEN or not open_only:
                    yield approval
            if not question.before_number:
                return

    async def _page(
        self, question: pb.ListApprovalsRequest, node: RemoteNode, seconds: float
    ) -> tuple[list[Approval], int]:
        page = await node.consortium.ListApprovals(question, timeout=seconds)
        numbers = [listed_approval.number for listed_approval in page.approvals]
        height = page.height
        end_number = question.before_number or 2**64
        next_number = page.next_before_number
        if numbers != sorted(
            {number for number in numbers if next_number <= number < end_number}, reverse=True
        ):
            raise _unproven("its approvals are out of order")
        if next_number >= end_number:
            raise _unproven("its pages do not advance")
        if self._light and (numbers or next_number):
            keys = [COUNT_KEY, *map(approval_key, numbers)]
            values, height = await self._light.state(keys, seconds, min_height=height)
            if max(next_number, *numbers, 0) > approval_count(values[COUNT_KEY]):
                raise _unproven("it lists an approval that is not there")
            for approval in page.approvals:
                approval.record = values[approval_key(approval.number)] or b""
        now_us = self._session.time.now_us
        return [
            Approval.from_message(listed_approval, height, now_us)
            for listed_approval in page.approvals
        ], next_number


def _is_not_found(error: Exception, node: RemoteNode) -> bool:
    return from_answer(error, node.address).code is Code.APPROVAL_NOT_FOUND


def _unproven(detail: str) -> LedgerError:
    return LedgerError(Code.ANSWER_UNPROVEN, detail)

"""Lists the approvals that a caller may read, and marks those that wait for it."""

from collections.abc import Sequence
from typing import Final

from twinledger.core.consortium.members import load_consortium
from twinledger.core.queries.approval_outlook import waits_for
from twinledger.core.twins import approvals
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.visibility import Visibility
from twinledger.server.calls.methods import page_size
from twinledger.server.calls.readers import check_read
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import consortium_service_pb2 as pb

_PAGE_BYTES: Final = 1 << 20


def list_approvals(
    request: pb.ListApprovalsRequest, visibility: Visibility[ChainReader]
) -> pb.ListApprovalsResponse:
    """Returns a page. Hidden approvals count towards its size, so that its cost is bounded."""
    state, room = visibility.state, _PAGE_BYTES
    page = pb.ListApprovalsResponse(height=state.applied_height or 0)
    size = page_size(request.page_size)
    numbers = _numbers(request, visibility)
    for position, number in enumerate(numbers):
        if position == size or room < 0:
            page.next_before_number = number + 1
            break
        raw = state.get(approvals.approval_key(number)) or b""
        room -= len(raw)
        check_read(0)
        if visibility.reads_approval(approval := ApprovalRecord.decode(number, raw)):
            page.approvals.append(listed(approval, visibility))
    return page


def _numbers(
    request: pb.ListApprovalsRequest, visibility: Visibility[ChainReader]
) -> Sequence[int]:
    state = visibility.state
    newest = approvals.approval_count(state.get(approvals.COUNT_KEY))
    first = min(newest, request.before_number - 1) if request.before_number else newest
    if not request.open_only:
        return range(first, 0, -1)
    numbers = [
        entry.number
        for member in load_consortium(state).members
        for entry in approvals.load_open_list(state, member.name, visibility.time_us)
    ]
    return sorted((number for number in numbers if number <= first), reverse=True)


def listed(approval: ApprovalRecord, visibility: Visibility[ChainReader]) -> pb.ListedApproval:
    """Renders an approval that the caller may read."""
    waits = waits_for(visibility.state, approval, visibility.reader, visibility.time_us)
    return pb.ListedApproval(
        number=approval.number, record=approval.encode(), waits_for_caller=waits
    )

"""The queries about approvals. The node's own `Visibility.reads_approval` decides who sees each.

SQL only leaves out those that are certainly hidden. A cursor is always the number of a listed
approval, and a page has one only if a readable approval follows.
"""

from collections.abc import Iterator
from dataclasses import fields
from typing import Any, Final

from sqlalchemy import Select, func, or_, select

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.queries.approval_outlook import changed_bindings, waits_for
from twinledger.core.twins import approval_ground
from twinledger.core.twins.access import KEEPERS
from twinledger.core.twins.access_rules import subjects_of
from twinledger.core.twins.approvals import ApprovalRecord, ApprovalStatus, Seat, find_approval
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.approvals.answers import (
    ApprovalDetail,
    ApprovalSummary,
    PartyAnswer,
    RuleChanges,
    SeatStatus,
    Standing,
)
from twinledger.mirror.database import schema
from twinledger.mirror.reading import chain
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.paging import Paging, check_limit
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import Sql
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import Operation

WORK_MAX: Final = 10_000
"""The approvals that one page may examine. Their twins and operations count too."""
PAGE_WORK_MAX: Final = 1_000
"""A page ends with the approval that takes its own entries past this much work."""

_SENTENCE_MAX: Final = 200
_NUMBERS_AT_ONCE: Final = 200
_APPROVALS: Final = schema.approvals.c
_SEATS: Final = schema.approval_seats.c
_TWINS: Final = schema.approval_twins.c
_HAND_OVERS: Final = schema.approval_hand_overs.c


def page(
    view: View,
    *,
    only_open: bool = False,
    waiting: bool = False,
    twin_id: str | None = None,
    limit: int = 100,
    after: str | None = None,
    work_max: int = WORK_MAX,
) -> Page[ApprovalSummary]:
    """Returns readable approvals, the newest first. A page can be short although more follow.

    Args:
        view: The view.
        only_open: Only those that can still be executed.
        waiting: Only those that wait for the reader's answer.
        twin_id: Only those that update this twin, which need not exist yet.
        limit: The size of the page.
        after: The previous page's `next`.
        work_max: How much it may examine.

    Raises:
        LedgerError: QUESTION_TOO_SLOW if too many must be examined to fill the page.
    """
    check_limit(limit)
    paging = Paging.resume(view, after, ("approvals", only_open, waiting, twin_id), int)
    query = _candidates(view, only_open=only_open or waiting, waiting=waiting, twin_id=twin_id)
    items = list[ApprovalSummary]()
    page_work = 0
    (below,) = paging.position or (INT_MAX,)
    for record in _readable(view, query, below, work_max):
        summary = _summary(view, record)
        if only_open and summary.status is not Standing.OPEN:
            continue
        if waiting and not summary.waits_for_you:
            continue
        if len(items) == limit or page_work > PAGE_WORK_MAX:
            return paging.page(items, [items[-1].number])
        items.append(summary)
        page_work += _work(record)
    return paging.page(items, None)


def failed_requests(view: View, within_us: int, limit: int) -> list[ApprovalDetail]:
    """Returns the reader's newest requests that are outdated, or lately declined or expired."""
    since_us = view.visibility.time_us - within_us
    blocks = schema.blocks.c
    closed_us = select(blocks.time_us).where(blocks.height == _APPROVALS.closed_height)
    query = select(_APPROVALS.number).where(
        _APPROVALS.asker == view.reader.identity,
        _APPROVALS.status.in_([ApprovalStatus.OPEN.value, ApprovalStatus.DECLINED.value]),
        func.coalesce(closed_us.scalar_subquery(), _APPROVALS.expires_at_us) >= since_us,
    )
    failed: list[ApprovalDetail] = []
    with suppress_codes(Code.QUESTION_TOO_SLOW):
        for record in _readable(view, query, INT_MAX, PAGE_WORK_MAX):
            if _summary(view, record).status is not Standing.OPEN:
                failed.append(get(view, record.number))
            if len(failed) == limit:
                break
    return failed


def _candidates(view: View, *, only_open: bool, waiting: bool, twin_id: str | None) -> Select[Any]:
    query = select(_APPROVALS.number)
    if only_open:
        query = query.where(
            _APPROVALS.status == ApprovalStatus.OPEN.value,
            _APPROVALS.expires_at_us >= view.visibility.time_us,
        )
    if waiting:
        parties = subjects_of(view.reader.identity, view.reader.role)
        query = query.where(_has_seat(_SEATS.party.in_(parties)))
    if twin_id is not None:
        of_twin = select(_TWINS.approval).where(_TWINS.twin_id == names.twin_id(twin_id))
        as_part = select(_HAND_OVERS.approval).where(_HAND_OVERS.twin_id == twin_id)
        query = query.where(_APPROVALS.number.in_(of_twin.union_all(as_part)))
    return query if view.visibility.sees_all else query.where(_may_be_readable(view))


def _has_seat(condition: Sql) -> Sql:
    return select(_SEATS.party).where(_SEATS.approval == _APPROVALS.number, condition).exists()


def _may_be_readable(view: View) -> Sql:
    """Returns a condition that holds for every approval that a restricted reader may read."""
    reader = view.reader
    hidden = select(_TWINS.twin_id).where(
        _TWINS.approval == _APPROVALS.number, ~rights.sees(view, _TWINS.twin_id).is_(True)
    )
    own: Sql = _APPROVALS.asker == reader.identity
    if reader.role in KEEPERS:  # they read of twins that their member is to get, give or create
        passed = select(_HAND_OVERS.position).where(
            _HAND_OVERS.approval == _TWINS.approval,
            _HAND_OVERS.twin_id == _TWINS.twin_id,
            or_(_HAND_OVERS.giver == reader.member, _HAND_OVERS.receiver == reader.member),
        )
        hidden = hidden.where(_TWINS.new_owner.is_distinct_from(reader.member), ~passed.exists())
        own = _APPROVALS.asker.startswith(f"{reader.member}/", autoescape=True)
    return or_(own, _has_seat(_SEATS.identity == reader.identity), ~hidden.exists())


def _readable(
    view: View, query: Select[Any], below: int, work_max: int
) -> Iterator[ApprovalRecord]:
    work = 0
    query = query.order_by(_APPROVALS.number.desc()).limit(_NUMBERS_AT_ONCE)
    while rows := view.rows(query.where(_APPROVALS.number < below)):
        for (number,) in rows:
            if work > work_max:
                detail = "there are too many approvals to examine; ask for open ones, or by twin"
                raise LedgerError(Code.QUESTION_TOO_SLOW, detail)
            if record := find_approval(view.state, number):
                work += _work(record)
                if view.visibility.reads_approval(record):
                    yield record
        below = rows[-1].number


def _work(record: ApprovalRecord) -> int:
    return len(record.twins) + len(record.operations) + sum(map(len, record.operations)) // 1_024


def get(view: View, number: int) -> ApprovalDetail:
    """Returns an approval. Raises APPROVAL_NOT_FOUND, also for a hidden one."""
    record = find_approval(view.state, number) if number > 0 else None
    if record is None or not view.visibility.reads_approval(record):
        raise LedgerError(Code.APPROVAL_NOT_FOUND, f"approval {number}")
    summary = _summary(view, record)
    operations = tuple(record.messages())
    is_open = summary.status is Standing.OPEN
    return ApprovalDetail(
        **{field.name: getattr(summary, field.name) for field in fields(summary)},
        hash=record.hash,
        operations=operations,
        sentences=tuple(describe(operation, done=False) for operation in operations),
        rule_changes=tuple(_rule_changes(view, record, operations)) if is_open else (),
        attempt=chain.newest_attempt(view, number),
        closed=record.closed.origin if record.closed else None,
        closing_reason=record.closed.reason if record.closed else "",
    )


def _summary(view: View, record: ApprovalRecord) -> ApprovalSummary:
    time_us = view.visibility.time_us
    status = Standing(record.status_at(time_us))
    obstacle = None
    # Anybody can ask about any twin, and must not learn by that when a hidden one changes.
    if status is Standing.OPEN and _may_learn_of_changes(view, record):
        obstacle = approval_ground.outdated(view.state, record, time_us) or None
        status = Standing.OUTDATED if obstacle else status
    is_open = status is Standing.OPEN
    seats = tuple(_answer(view, seat, is_open=is_open) for seat in record.seats)
    return ApprovalSummary(
        number=record.number,
        status=status,
        obstacle=obstacle,
        reason=record.reason,
        asked=record.asked.origin,
        expires_at_us=record.expires_at_us,
        twins=record.twins,
        required=record.required,
        seats=seats,
        waits_for_you=is_open and waits_for(view.state, record, view.reader, time_us),
        operation_count=len(record.operations),
        first_sentence=shortened(describe(record.messages()[0], done=False), _SENTENCE_MAX),
    )


def _may_learn_of_changes(view: View, record: ApprovalRecord) -> bool:
    is_asked = view.visibility.sees_all or record.seat_of(view.reader) is not None
    return is_asked or all(view.visibility.knows(twin_id) for twin_id in record.twins)


def _answer(view: View, seat: Seat, *, is_open: bool) -> PartyAnswer:
    if seat.answer is None:
        return PartyAnswer(seat.party, SeatStatus.UNANSWERED, "", None)
    status = SeatStatus.APPROVED
    if seat.declined:
        status = SeatStatus.DECLINED
    elif is_open and not approval_ground.signer_of(
        view.state, seat.answer, view.visibility.time_us
    ):
        status = SeatStatus.LAPSED
    return PartyAnswer(seat.party, status, seat.answer.reason, seat.answer.origin)


def _rule_changes(
    view: View, record: ApprovalRecord, operations: tuple[Operation, ...]
) -> Iterator[RuleChanges]:
    moved = {
        operation.migrate_twin.twin_id or operation.transfer_twin.twin_id
        for operation in operations
    }
    moved |= {operation.end_rule.twin_id for operation in operations}
    listed = {
        operation.transfer_twin.twin_id: tuple(operation.transfer_twin.rules)
        for operation in operations
    }
    for twin_id in sorted(moved - {""}):
        following = listed.get(twin_id, ())
        twin = find_twin(view.state, TwinId(twin_id))
        if twin is None or not view.visibility.shows_rules_of(twin, record):
            yield RuleChanges(twin_id, known=False, following=following)
            continue
        ending, starting = changed_bindings(view.state, twin, operations)
        yield RuleChanges(twin_id, True, tuple(ending), tuple(starting), following)

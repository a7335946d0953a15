"""Reads the events after a position, with the queries and the rights of REST.

A transaction makes one event of all its updates, or several if they are large, and then one for
each alarm, transfer, hand-over, segment, approval and proposal in its receipt. An event's id
depends only on its position in the chain and on the webhook's name, so it outlasts a rebuild or a
change of mirror.
An event that has lost a part, and a piece of one that the receiver found too large, have other ids
than the whole: a receiver that skips repeats would otherwise skip what it has never seen.
"""

import hashlib
import json
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import astuple, dataclass, replace
from datetime import timedelta
from functools import partial
from itertools import groupby
from typing import Any, Final

from sqlalchemy import Select, select, tuple_

from twinledger.client import Cursor, TwinUpdate
from twinledger.core.ledger.canonical import EPOCH
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.receipt import EventKind, Receipt
from twinledger.core.queries.segment_notices import may_commit_segments
from twinledger.mirror.alarms import queries as alarms
from twinledger.mirror.approvals import queries as approvals
from twinledger.mirror.database import schema
from twinledger.mirror.database.connecting import streamed
from twinledger.mirror.reading import chain, consortium, history
from twinledger.mirror.reading.paging import sql_position
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.webhooks import (
    hand_overs,
    lost_rights,
    plain_alarms,
    private_samples,
    transfers,
)
from twinledger.portal.webhooks.lost_rights import Entitled, Loss
from twinledger.portal.webhooks.settings import Hook, Kind
from twinledger.portal.webhooks.spans import WHOLE_TRANSACTION, Debt, Gap, Position, Span, Split

_NOTICE: Final = WHOLE_TRANSACTION - 1
"""The part of the notice that events of its transaction are skipped."""
EVENT_BYTES_MAX = 1_000_000
"""The largest body. nginx accepts 1 MiB by default."""
_FRAME_BYTES: Final = 500
"""More than an event needs around its updates."""
BYTES_MAX: Final = 1 << 20
"""A batch ends with the event that takes it past so many bytes."""
TRANSACTIONS_EXAMINED: Final = 500
"""A batch ends with the block that takes it past so many transactions."""

_APPROVAL_TYPES: Final = {
    EventKind.APPROVAL_ASKED: "approval.asked",
    EventKind.APPROVED: "approval.answered",
    EventKind.DECLINED: "approval.answered",
    EventKind.APPROVAL_DECLINED: "approval.declined",
    EventKind.APPROVAL_WITHDRAWN: "approval.withdrawn",
    EventKind.APPROVAL_EXECUTED: "approval.executed",
    EventKind.APPROVAL_DEFERRED: "approval.deferred",
}
_PROPOSAL_TYPES: Final = {
    EventKind.PROPOSED: "proposal.made",
    EventKind.VOTED: "proposal.voted",
    EventKind.PROPOSAL_PASSED: "proposal.passed",
    EventKind.PROPOSAL_REJECTED: "proposal.rejected",
    EventKind.PROPOSAL_WITHDRAWN: "proposal.withdrawn",
}
KINDS: Final = {
    "twins": Kind.UPDATES,
    "alarm": Kind.ALARMS,
    "approval": Kind.APPROVALS,
    "proposal": Kind.PROPOSALS,
}
"""The setting that selects a type, by the type's first word."""
_MAY_HAVE_DECISION: Final = re.compile("|".join(_APPROVAL_TYPES | _PROPOSAL_TYPES).encode())
"""Receipts spell out their events' kinds, so most need no decoding."""
_ALARM_KINDS: Final = (EventKind.EVENT_RAISED, EventKind.ALARM_CLOSED)
_TRANSACTIONS: Final = schema.transactions.c


@dataclass(frozen=True, slots=True)
class Message:
    """What one request posts."""

    id: str
    body: bytes


@dataclass(frozen=True, slots=True)
class Delivery:
    """One event, or the notice that some are skipped.

    Attributes:
        start: The position just before it.
        position: The position after it.
        subject: Its `type`, and what names its data.
        stand_in: The event `too_large` that names it.
        split: How it is sent in smaller pieces; None if it cannot be divided.
        loss: Why a notice is given, or why an event is not sent.
        gap: What its transaction has lost.
        notice: The notice that must follow it, at the same position.
    """

    message: Message
    start: Position
    position: Position
    subject: dict[str, Any]
    stand_in: Message
    split: Split | None = None
    loss: Loss | None = None
    gap: Gap | None = None
    notice: "Delivery | None" = None

    @property
    def kind(self) -> str:
        """What it is about, such as `alarm`."""
        return _kind(self.subject["type"])

    def message_in(self, span: Span) -> Message:
        """Returns its message, under another id if it has passed an event of its kind."""
        early = span.early_of(self.kind)
        if early is None or early.passed is None or not early.first <= self.position <= early.last:
            return self.message
        return _message(f"{self.message.id} after {astuple(early.passed)}", self.message.body)


@dataclass(frozen=True, slots=True)
class Batch:
    """Some events, the position after them, and whether no more follow at the mirror's `height`."""

    deliveries: tuple[Delivery, ...]
    end: Position
    complete: bool
    height: int


@dataclass(frozen=True, slots=True)
class _Event:
    """An event whose data is read only if it fits into the batch; None means it is not wanted.

    Attributes:
        subject: It names the data, and is sent in place of data that is too large.
        start: The position before it, if that is not the previous part of its transaction.
        variant: It sets its id apart from that of the usual event at its position.
        twins: The twins that it is about, unless only its data has them.
    """

    position: Position
    type: str
    data: Callable[[View], Any]
    subject: dict[str, Any]
    start: Position | None = None
    variant: str = ""
    is_divisible: bool = False
    twins: Sequence[str] = ()
    loss: Loss | None = None


def batch_of(view: View, hook: Hook, span: Span, limit: int, *, caught_up: bool) -> Batch:
    """Returns up to `limit` next events. `caught_up` says whether the mirror has every block.

    Raises:
        LedgerError: CURSOR_CUT_OFF, PRUNED or HEIGHT_NOT_REACHED.
    """
    if span.through is None and hook.has_alarms and not hook.has_firings:
        span = replace(span, through=plain_alarms.decided_through(view, span.position))
    position = span.position
    through = span.through or Position(view.height)
    for bound in (position, through):
        if bound.block is not None:
            chain.require_block(view, bound.height, bound.block, caught_up=caught_up)
    events, cursor = _events(view, _as_it_was(hook, span.debt), span, limit)
    # A notice stands at the end of its transaction, and a span may end before that.
    notices = (
        _delivery(view, hook, candidate)
        for candidate in events
        if candidate.loss and candidate.position > through
    )
    notice = next(notices, None) if position < through else None
    notice = notice and replace(notice, position=through)
    gaps = {
        (candidate.position.height, candidate.position.index): candidate.loss
        for candidate in events
        if candidate.loss
    }
    deliveries = list[Delivery]()
    size = 0
    for event in sorted(events, key=lambda candidate: candidate.position):
        if position < event.position <= through and (delivery := _delivery(view, hook, event)):
            at = (event.position.height, event.position.index)
            if at in gaps and not event.loss:
                delivery = replace(delivery, gap=Gap(*at, gaps[at]))
            if notice and delivery.position == through:
                start = min(delivery.start, notice.start)
                delivery = replace(delivery, start=start, notice=notice)
                notice = None
            deliveries.append(delivery)
            size += len(delivery.message.body)
            if len(deliveries) == limit or size > BYTES_MAX:
                return Batch(tuple(deliveries), delivery.position, False, view.height)
    end = Position(cursor.height, cursor.index, block=_block(view, cursor.height).hash.hex())
    deliveries += [notice] if notice else []
    return Batch(tuple(deliveries), end, end >= through, view.height)


def _as_it_was(hook: Hook, debt: Debt | None) -> Hook:
    """Returns the webhook with the settings under which events were set aside."""
    if debt is None:
        return hook
    then = debt.selection
    entry = hook.entry.model_copy(update={"identity": then.identity, "events": then.events})
    return replace(hook, entry=entry, twin_ids=then.twin_ids, prefix=then.prefix)


def _events(view: View, hook: Hook, span: Span, limit: int) -> tuple[list[_Event], Cursor]:
    """Returns the events of the next transactions, and the last of those."""
    cursor, wanted = span.position.cursor, hook.entry.events
    alarm_kinds = _ALARM_KINDS if hook.has_alarms else ()
    kinds = None if Kind.UPDATES in wanted else alarm_kinds
    last = view.scalar(_after(cursor).offset(TRANSACTIONS_EXAMINED).limit(1)) or view.height
    height = min(view.height, last, span.through.height if span.through else last)
    horizon = lost_rights.horizon(replace(view, height=height), cursor, kinds)
    batch = history.updates_after(
        replace(view, height=horizon.height if horizon else height),
        cursor,
        twin_ids=hook.twin_ids,
        prefix=hook.prefix,
        kinds=kinds,
        limit=limit,
    )
    end = min(batch.cursor, horizon or batch.cursor)
    entitled = Entitled(hook.entry.identity)
    if span.debt:
        entitled = Entitled(hook.entry.identity, span.debt.height, span.debt.has_other_heights)
    is_owed = partial(_is_owed, hook, span)
    losses, end = lost_rights.of_updates(view, entitled, kinds, (cursor, end), is_owed)
    updates = [
        update
        for update in batch.updates
        if Cursor(update.origin.height, update.origin.index) <= end
    ]
    incomplete = {at for at, loss in losses if loss is not Loss.UNCERTAIN}
    decisions = [*_of_receipts(view, hook, cursor, end)]
    losses += _lost_approvals(
        view, hook, entitled, [decision for decision in decisions if span.owes(decision.position)]
    )
    if (gap := span.gap) and cursor < Cursor(gap.height, gap.index) <= end:
        losses.append((Cursor(gap.height, gap.index), gap.loss))
    events = [
        *_of_updates(hook, updates, span, incomplete),
        *_of_transfers(view, hook, cursor, end),
        *_of_hand_overs(view, hook, cursor, end),
        *_of_segments(view, hook, cursor, end),
        *decisions,
        *_notices(view, losses, span),
    ]
    return events, end


def _is_owed(hook: Hook, span: Span, update: Any) -> bool:
    """Returns whether a row of the updates makes an event of a span, or a part of one."""
    at = (update.height, update.transaction_index)
    operation = update.operation_index
    positions = (Position(*at, 0, operation), Position(*at, operation + 1))
    return hook.is_for([update.twin_id]) and any(map(span.owes, positions))


def _after(cursor: Cursor) -> Select[Any]:
    key = (_TRANSACTIONS.height, _TRANSACTIONS.transaction_index)
    start = sql_position(cursor.height, cursor.index)
    is_later = (_TRANSACTIONS.height >= cursor.height, tuple_(*key) > start)
    return select(*key).where(*is_later).order_by(*key)


def _of_updates(
    hook: Hook, updates: Sequence[TwinUpdate], span: Span, incomplete: set[Cursor]
) -> Iterator[_Event]:
    for (height, index), group in groupby(
        updates, lambda twin_update: (twin_update.origin.height, twin_update.origin.index)
    ):
        own = tuple(replace(twin_update, cursor=Cursor(height, index)) for twin_update in group)
        if Kind.UPDATES in hook.entry.events:
            for event in _in_pieces(Position(height, index, 0), own, span):
                is_whole = Cursor(height, index) not in incomplete
                yield event if is_whole else replace(event, variant=f"{event.variant} incomplete")
        for update in own if hook.has_alarms else ():
            position = Position(height, index, update.operation_index + 1)
            alarm = partial(_Event, position, subject=_subject(update), twins=[update.twin_id])
            if update.kind == "raise_event":
                yield alarm("alarm.raised", partial(_alarm_raised_data, hook, update))
            elif update.kind == "close_alarm":
                yield alarm("alarm.closed", partial(_alarm_closed_data, hook, update))


def _in_pieces(end: Position, updates: Sequence[TwinUpdate], span: Span) -> Iterator[_Event]:
    """Yields one transaction's unsent updates in as few events as their size allows."""
    split = span.split
    if split is not None and (split.height, split.index) != (end.height, end.index):
        split = None
    bytes_max = split.bytes_max if split else EVENT_BYTES_MAX

    def after(update: TwinUpdate) -> Position:
        return replace(end, operation=update.operation_index)

    def event(piece: list[TwinUpdate]) -> _Event:
        position = end
        first = piece[0].operation_index
        if piece[-1] is not updates[-1]:
            position = after(piece[-1])
            # Whoever resumes a stream from a cursor must not miss the rest of the transaction.
            piece = [replace(twin_update, cursor=position.cursor) for twin_update in piece]
        return _Event(
            *(position, "twins.updated", partial(_updates, piece), _subject(piece[0])),
            start=replace(end, operation=first - 1),
            variant=f" from {first}" if split else "",
            is_divisible=len(piece) > 1,
            twins=[twin_update.twin_id for twin_update in piece],
        )

    piece = list[TwinUpdate]()
    size = _FRAME_BYTES
    for update in updates:
        if span.position < after(update) <= (span.through or end):
            own_size = len(_encoded(update)) + 1 if len(updates) > 1 else 0
            if piece and size + own_size > bytes_max:
                yield event(piece)
                piece = []
                size = _FRAME_BYTES
            piece.append(update)
            size += own_size
    if piece:
        yield event(piece)


def _subject(update: TwinUpdate) -> dict[str, object]:
    return {"twin": update.twin_id, "version": update.version}


def _updates(updates: list[TwinUpdate], _view: View) -> Any:
    return {"cursor": updates[0].cursor, "updates": updates}


def _alarm_raised_data(hook: Hook, update: TwinUpdate, view: View) -> Any:
    if not (hook.has_firings or plain_alarms.is_plain(view, update.twin_id, update.version)):
        return None  # `alarm_states` tells of the alarm of which it is a part
    return alarms.get(view, update.twin_id, update.version)


def _alarm_closed_data(hook: Hook, update: TwinUpdate, view: View) -> Any:
    closing = update.operation.close_alarm
    key = update.twin_id, closing.name, update.version
    if Kind.ALARMS not in hook.entry.events and not plain_alarms.closes_any(view, *key):
        return None
    return {
        "twin": update.twin_id,
        "name": closing.name,
        "through_version": closing.through_version,
        "version": update.version,
        "reason": closing.reason,
        "origin": update.origin,
    }


def _of_transfers(view: View, hook: Hook, cursor: Cursor, end: Cursor) -> Iterator[_Event]:
    """Any event about a twin can vanish with its transfer, so each of those kinds gets this one."""
    if {*hook.entry.events} != {Kind.PROPOSALS}:
        for row in transfers.away_from_member(view, cursor, end):
            if hook.is_for([row.twin_id]):
                position = Position(row.height, row.transaction_index, row.operation_index + 1)
                data = partial(transfers.notice, row)
                yield _Event(position, "twin.transferred", data, {}, twins=[row.twin_id])


def _of_hand_overs(view: View, hook: Hook, cursor: Cursor, end: Cursor) -> Iterator[_Event]:
    """They are among the updates. The giver gets them as a seller gets a transfer."""
    wanted = {*hook.entry.events}
    for passage in hand_overs.between(view, cursor, end) if wanted != {Kind.PROPOSALS} else ():
        row = passage.update
        is_giver = passage.entry.giver == view.reader.member
        if hook.is_for([row.twin_id]) and (is_giver or Kind.UPDATES in wanted):
            position = Position(row.height, row.transaction_index, row.operation_index + 1)
            data = partial(hand_overs.notice, passage)
            yield _Event(position, passage.type, data, {}, twins=[row.twin_id])


def _of_segments(view: View, hook: Hook, cursor: Cursor, end: Cursor) -> Iterator[_Event]:
    if not view.has_private_series or Kind.UPDATES not in hook.entry.events:
        return
    query = _after(cursor).add_columns(_TRANSACTIONS.receipt)
    committing = [
        Cursor(height, index)
        for rows in streamed(view.connection, query.where(_TRANSACTIONS.height <= end.height))
        for height, index, raw in rows
        if may_commit_segments(raw) and Receipt.decode(raw).committed
    ]
    for at in (commit_cursor for commit_cursor in committing if commit_cursor <= end):
        for index, segment in private_samples.segments_in(view, at).items():
            data = partial(private_samples.notice, hook, at, segment)
            yield _Event(Position(at.height, at.index, index + 1), private_samples.TYPE, data, {})


def _of_receipts(view: View, hook: Hook, cursor: Cursor, end: Cursor) -> Iterator[_Event]:
    wanted = hook.entry.events
    if Kind.APPROVALS not in wanted and Kind.PROPOSALS not in wanted:
        return
    query = _after(cursor).add_columns(_TRANSACTIONS.receipt)
    for rows in streamed(view.connection, query.where(_TRANSACTIONS.height <= end.height)):
        for height, index, raw in rows:
            if (height, index) > (end.height, end.index) or not _MAY_HAVE_DECISION.search(raw):
                continue
            for part, event in enumerate(Receipt.decode(raw).events, 1):
                position = Position(height, index, part)
                if event.kind in _APPROVAL_TYPES and Kind.APPROVALS in wanted:
                    data = partial(_approval, hook, int(event.subject))
                    yield _Event(
                        position, _APPROVAL_TYPES[event.kind], data, {"number": int(event.subject)}
                    )
                elif event.kind in _PROPOSAL_TYPES and Kind.PROPOSALS in wanted:
                    data = partial(consortium.proposal, number=int(event.subject))
                    yield _Event(
                        position, _PROPOSAL_TYPES[event.kind], data, {"number": int(event.subject)}
                    )


def _approval(hook: Hook, number: int, view: View) -> Any:
    with suppress_codes(Code.APPROVAL_NOT_FOUND):  # it is hidden from the webhook's identity
        approval = view.once((_approval, number), lambda: approvals.get(view, number))
        if hook.is_for(lost_rights.with_parts(approval.twins, approval.operations)):
            return approval
    return None


def _lost_approvals(
    view: View, hook: Hook, entitled: Entitled, decisions: Sequence[_Event]
) -> Iterator[tuple[Cursor, Loss]]:
    for decision in decisions:
        height = decision.position.height
        number = decision.subject["number"]
        is_approval = decision.type in _APPROVAL_TYPES.values()
        if is_approval and (loss := lost_rights.of_approval(view, hook, entitled, number, height)):
            yield Cursor(height, decision.position.index), loss


def _notices(view: View, losses: Sequence[tuple[Cursor, Loss]], span: Span) -> Iterator[_Event]:
    """A notice names no twin, type or number of events, which its identity may no longer know."""
    for at, loss in {
        at: candidate for candidate in reversed(Loss) for at, own in losses if own is candidate
    }.items():
        start = Position(at.height, at.index, 0, -1)
        yield _Event(
            *(Position(at.height, at.index, _NOTICE), "events.skipped"),
            partial(_skipped_heights_data, at.height),
            {},
            start=max(start, span.debt.start) if span.debt else start,
            variant=f" through {view.height}",
            loss=loss,
        )


def _skipped_heights_data(height: int, view: View) -> Any:
    return {"from_height": height, "through_height": view.height}


def _delivery(view: View, hook: Hook, event: _Event) -> Delivery | None:
    # With a shared budget, it would depend on the batch whether a value is left out.
    data = event.data(replace(view, budget=Budget()))
    if data is None:
        return None
    block = _block(view, event.position.height)
    position = replace(event.position, block=block.hash.hex())
    # Two webhooks may send one receiver different parts of an event, so their ids must differ.
    name = (
        f"{hook.entry.name} {position.block} {position.index} {position.part} {position.operation}"
    )
    content = _content(event.type, block.time_us, position.height, data)
    subject = {"type": event.type} | event.subject
    too_large = _encoded(content | {"type": "too_large", "data": subject})
    if len(body := _encoded(content)) > EVENT_BYTES_MAX:
        body = too_large
    start = event.start or replace(position, part=position.part - 1)
    return Delivery(
        _message(name + event.variant, body),
        *(replace(start, block=position.block), position, subject),
        _message(f"{name}{event.variant} too large", too_large),
        Split(position.height, position.index, len(body) // 2) if event.is_divisible else None,
        event.loss or (None if _is_asked_for(hook, event, data) else Loss.UNWANTED),
    )


def _is_asked_for(hook: Hook, event: _Event, data: Any) -> bool:
    """Returns whether the present settings select all of an event."""
    kind = KINDS.get(_kind(event.type))
    if not (hook.has_alarms if kind is Kind.ALARMS else kind in (None, *hook.entry.events)):
        return False
    if kind is Kind.APPROVALS:
        return hook.is_for(lost_rights.with_parts(data.twins, data.operations))
    if event.type == private_samples.TYPE and data["twin"]:
        return hook.is_for([data["twin"]])
    return all(hook.is_for([twin_id]) for twin_id in event.twins)


def _kind(event_type: str) -> str:
    return event_type.partition(".")[0]


def message_of(name: str, event_type: str, time_us: int, height: int, data: Any) -> Message:
    """Returns an event that has no position in the chain. Its id depends only on `name`."""
    return _message(name, _encoded(_content(event_type, time_us, height, data)))


def _content(event_type: str, time_us: int, height: int, data: Any) -> dict[str, Any]:
    timestamp = f"{EPOCH + timedelta(microseconds=time_us):%Y-%m-%dT%H:%M:%S.%fZ}"
    return {"type": event_type, "timestamp": timestamp, "height": height, "data": data}


def _message(name: str, body: bytes) -> Message:
    return Message(f"msg_{hashlib.sha256(name.encode()).hexdigest()[:32]}", body)


def _encoded(content: object) -> bytes:
    return json.dumps(to_json(content), allow_nan=False, separators=(",", ":")).encode()


def _block(view: View, height: int) -> chain.BlockSummary:
    return view.once((_block, height), lambda: chain.block(view, height))

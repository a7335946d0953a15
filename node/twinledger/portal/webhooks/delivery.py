"""Delivers one webhook's events in order: reads a batch, posts it, and stores the position.

The position never passes an event that is neither accepted nor set aside. It is stored every few
seconds, so a kill repeats some events. A batch is dropped after a failure and when it is old: a
webhook that waits holds no event, and one whose identity has lost a right sends nothing by it.
It stops before the first event that it has lost, until the operator lets it set such events aside.

A status such as 400 may be about one event, or come from a receiver that refuses everything. So the
position stays, and each further try is followed by the offer of one later event, and by a pause.
Only if an offer is accepted are the events before it set aside, as far as they are still refused.
A receiver that is mended during a pause thus gets its events in order. One that is mended between a
try and its offer gets that one event early. An event that has passed others of its kind is sent
again at its place, under another id, so that no receiver ends on a stale value. For that, each
offer and each entry is stored before the next request leaves.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.portal.webhooks import alarm_states
from twinledger.portal.webhooks.cursors import SetAside
from twinledger.portal.webhooks.events import KINDS, Batch, Delivery, Message, batch_of
from twinledger.portal.webhooks.failures import Failure
from twinledger.portal.webhooks.lost_rights import Loss
from twinledger.portal.webhooks.receiver import Receiver
from twinledger.portal.webhooks.runner import ADVICE, SAVE_S, Runner, Surroundings
from twinledger.portal.webhooks.settings import Hook, Kind
from twinledger.portal.webhooks.spans import Position, Span

BATCH_AGE_S_MAX: Final = 2.0
BATCH_EVENTS_MAX: Final = 512
REFUSALS_MIN: Final = 3
"""An event is refused so often before later ones are offered."""
OFFER_S_MAX: Final = 2.0
"""The longest pause while later events are offered, of which the next may be an alarm."""
_OFFERS_IN_TURN: Final = 4
"""After so many offers, every second one leaps ahead, so that no backlog holds up an alarm."""
_IMPATIENT_S: Final = 60.0
"""For so long after an event was set aside, one refusal is enough."""
_LIST_IS_FULL: Final = "its list of events that are set aside is full; resend or discard some"


@dataclass(slots=True)
class _Doubt:
    """The search for a later event that the receiver accepts.

    Attributes:
        refusals: How often the event after the position was refused.
        offers: How many offers were due.
        in_turn: The position up to which later events were offered one by one. It starts over at
            the end, because the receiver may have been mended.
        leapt: For each kind of event, the position that the leaps to that kind have reached.
        last_leaps: The number of the last leap to each kind.
        started_over: The kinds whose leaps have reached the end. They then skip no event.
        types: The types that were offered.
        accepted: The later event that was accepted.
    """

    refusals: int = 0
    offers: int = 0
    in_turn: Position | None = None
    leapt: dict[Kind, Position] = field(default_factory=dict)
    last_leaps: dict[Kind, int] = field(default_factory=dict)
    started_over: set[Kind] = field(default_factory=set)
    types: set[str] = field(default_factory=set)
    accepted: Delivery | None = None


class Courier(Runner):
    """A webhook that posts JSON."""

    def __init__(self, hook: Hook, mirror: Surroundings, added_at_us: int | None) -> None:
        super().__init__(hook, mirror, added_at_us)
        self._receiver: Receiver | None = None
        self._doubt = _Doubt()
        self._impatient_until_s = 0.0
        self._limit = BATCH_EVENTS_MAX
        """About as many events as its receiver takes before a batch is dropped."""
        self._first_height = 0
        """The mirror's height at the first read. No earlier run has sent anything beyond it."""
        self._state_refusals = 0

    async def aclose(self) -> None:
        """Stores the position, and closes the connection."""
        await super().aclose()
        if self._receiver is not None:
            await self._receiver.aclose()

    async def _deliver(self) -> float | None:
        try:
            has_more = await self._resend()
            if self.hook.has_alarms and not self._book.cursor.gone:
                if pause_s := await self._send_states():
                    return pause_s
                has_more = has_more or pause_s is not None
            pause_s = SAVE_S if self._book.cursor.gone else await self._send()
        except LedgerError:
            self._doubt = _Doubt()  # a recovery may have cut off what was offered
            raise
        return 0 if has_more else pause_s

    async def _send_states(self) -> float | None:
        """Delivers the next changes of alarms, and returns as `step` does.

        One that is refused is set aside without offers: sent again, it has the newest state.
        """
        book = self._book
        caught_up = self._mirror.progress().caught_up
        query = partial(alarm_states.events_after, hook=self.hook, cursor=book.cursor)
        changes, events = await self._ask(partial(query, caught_up=caught_up), has_lake=True)
        read_s = self._mirror.clock_s()
        for change, event in zip(changes.items, events, strict=True):
            if isinstance(event.message, Loss):
                book.check_loss(event.message, change.height, changes.height)
                if not book.set_aside_state(event, event.message, change.height):
                    self._note_problem(_LIST_IS_FULL)
                    return SAVE_S
            elif failure := await self._post_message(event.message, changes.height):
                self._state_refusals += failure.is_refusal
                is_stuck = failure.is_refusal and self._state_refusals >= REFUSALS_MIN
                if not (is_stuck and book.set_aside_state(event, failure.reason, changes.height)):
                    return self._note_failure(failure)
            self._state_refusals = 0
            book.move_marks(change.marks)
            if self._mirror.clock_s() - read_s > BATCH_AGE_S_MAX:
                return 0
        book.move_marks(changes.marks)
        return None if changes.complete else 0

    async def _send(self) -> float | None:
        """Delivers the next batch of the chain."""
        batch = await self._read(self._book.span(None), self._limit)
        count = 0
        self._first_height = self._first_height or batch.height
        for count, delivery in enumerate(self._while_fresh(batch), 1):
            loss = delivery.gap.loss if delivery.gap else delivery.loss
            self._book.check_loss(loss, delivery.position.height, batch.height)
            if failure := await self._settle(None, delivery, batch):
                self._limit = count
                return await self._after_failure(delivery, failure)
            if self._book.cursor.position != delivery.position:  # it was split
                return 0
            accepted = self._doubt.accepted
            if accepted is None or accepted.position <= delivery.position:
                self._doubt = _Doubt()
            self._note_success()
        if count < len(batch.deliveries):
            self._limit = count
            return 0
        self._limit = min(2 * self._limit, BATCH_EVENTS_MAX)
        self._book.change(None, position=batch.end)
        if batch.complete or not self._failures_in_a_row:  # else the refused event is yet to come
            self._note_success()
        return None if batch.complete else 0

    async def _settle(self, number: int | None, delivery: Delivery, batch: Batch) -> Failure | None:
        """Delivers an event of the chain or of an entry, or splits it, or sets it aside."""
        book, loss = self._book, delivery.loss
        accepted = self._doubt.accepted if number is None else None
        may_pass = number is not None or (accepted and delivery.position < accepted.position)
        is_noticed = delivery.position.height <= book.span(number).noticed_height
        needs_notice = loss in (Loss.UNREADABLE, Loss.WITHDRAWN) and not is_noticed
        reason: str | None = loss
        failure = None
        if loss is None or needs_notice:
            failure = await self._post_in_turn(number, delivery)
        if failure and failure.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE and loss is None:
            if delivery.split is not None:
                book.change(number, split=delivery.split)
                book.save()  # so that the pieces and their ids are the same after a kill
                return None
            reason = failure.reason
            failure = await self._post(delivery, delivery.stand_in)
        if failure:
            if not (failure.is_refusal and may_pass):
                return failure
            reason = reason or failure.reason
            self._impatient_until_s = self._mirror.clock_s() + _IMPATIENT_S
        if needs_notice:
            book.change(number, noticed_height=batch.height)
        book.change(number, gap=delivery.gap)
        if reason is not None:
            book.set_aside(number, delivery, reason, batch.height)
        elif delivery.notice:
            return await self._settle(number, delivery.notice, batch)
        else:
            book.change(number, position=delivery.position)
        return None

    async def _post_in_turn(self, number: int | None, delivery: Delivery) -> Failure | None:
        """Posts an event, unless it was accepted as an offer and has passed none of its kind."""
        message = delivery.message_in(self._book.span(number))
        accepted = self._doubt.accepted
        is_known = accepted is not None and accepted.message.id == message.id
        failure = None if is_known else await self._post(delivery, message)
        if failure is None and number is None:
            self._book.note_accepted(delivery, Position(self._first_height))
        return failure

    async def _after_failure(self, delivery: Delivery, failure: Failure) -> float:
        """Returns the pause, after offering a later event if this one is refused repeatedly."""
        doubt = self._doubt
        pause_s = self._note_failure(failure)
        doubt.refusals += failure.is_refusal
        is_impatient = self._mirror.clock_s() < self._impatient_until_s
        if not failure.is_refusal or (doubt.refusals < REFUSALS_MIN and not is_impatient):
            return pause_s
        later = await self._next_offer(delivery)
        refusal = await self._offer(later) if later else failure
        if refusal is None:
            return 0
        return self._note_failure(refusal) if refusal.retry_after_s else min(pause_s, OFFER_S_MAX)

    async def _next_offer(self, held: Delivery) -> Delivery | None:
        """Returns the next event in turn, or the target of a leap."""
        doubt = self._doubt
        doubt.offers += 1
        is_leap = doubt.offers > _OFFERS_IN_TURN and doubt.offers % 2
        later = await self._leap(held) if is_leap else None
        if later is None:
            events, end = await self._events_after(doubt.in_turn or held.position, self.hook)
            later = events[0] if events else None
            doubt.in_turn = later.position if later else None if self._is_end(end) else end
        if later is not None:
            doubt.types.add(later.subject["type"])
        return later

    async def _leap(self, held: Delivery) -> Delivery | None:
        """Returns an event of the kind that has waited longest for a leap."""
        doubt = self._doubt
        entry = self.hook.entry
        own = KINDS.get(held.kind)
        for kind in sorted(
            entry.events,
            key=lambda candidate: (doubt.last_leaps.get(candidate, 0), candidate is own),
        ):
            hook = replace(self.hook, entry=entry.model_copy(update={"events": (kind,)}))
            events, end = await self._events_after(doubt.leapt.get(kind, held.position), hook)
            if not events and kind in doubt.last_leaps and self._is_end(end):
                events, end = await self._events_after(held.position, hook)
                doubt.started_over.add(kind)
            doubt.leapt[kind] = end
            if events:
                # A first event passes none of its like, and so needs no repeat.
                new = (event for event in events if event.subject["type"] not in doubt.types)
                is_long = len(events) > _OFFERS_IN_TURN and kind not in doubt.started_over
                is_backlog = kind is own or is_long
                later = next(new, events[-1] if is_backlog else events[0])
                doubt.leapt[kind], doubt.last_leaps[kind] = later.position, doubt.offers
                return later
        return None

    def _is_end(self, position: Position) -> bool:
        return position.whole_height >= (self._mirror.progress().height or 0)

    async def _events_after(
        self, position: Position, hook: Hook
    ) -> tuple[list[Delivery], Position]:
        """Looks for events, for a batch's time. Returns them, and how far it has looked."""
        started_s = self._mirror.clock_s()
        while True:
            batch = await self._read(replace(self._book.span(None), position=position), hook=hook)
            events = [delivery for delivery in batch.deliveries if not delivery.loss]
            position = batch.end
            if events or batch.complete or self._mirror.clock_s() - started_s > BATCH_AGE_S_MAX:
                return events, position

    async def _offer(self, later: Delivery) -> Failure | None:
        """Posts a later event or, if that is too large, the first thing that it would become."""
        book, early = self._book, self._book.cursor.early
        book.note_offer(later)
        later = replace(later, message=later.message_in(book.span(None)))
        failure = await self._post(later, later.message)
        if failure and failure.is_refusal:  # after any other failure it may have been processed
            book.change(None, early=early)
        if failure and failure.status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
            if later.split is not None:
                span = Span(later.start, later.position, later.split)
                pieces = [
                    delivery
                    for delivery in (await self._read(span)).deliveries
                    if delivery.loss is None
                ]
                return await self._offer(pieces[0]) if pieces else failure
            later = replace(later, message=later.stand_in)
            failure = await self._post(later, later.stand_in)
        if failure is None:
            self._doubt = _Doubt(accepted=later)
        return failure

    async def _resend(self) -> bool:
        """Sends entries that are due, each once, for a batch's time. Returns if more are due."""
        book = self._book
        started_s = self._mirror.clock_s()
        while not book.cursor.gone and (
            due := [set_aside for set_aside in book.cursor.set_aside if set_aside.is_due]
        ):
            if self._mirror.clock_s() - started_s > BATCH_AGE_S_MAX:
                return True
            if failure := await self._resend_batch(due[0]):  # the others would fare no better
                book.keep({set_aside.number for set_aside in due}, failure.reason)
        return False

    async def _resend_batch(self, entry: SetAside) -> Failure | None:
        book, number = self._book, entry.number
        if entry.alarm_id is not None:
            return await self._resend_state(entry)
        try:
            batch = await self._read(entry.span)
        except LedgerError as error:
            if error.code not in ADVICE:
                raise
            book.keep({number}, error.code)
            return None
        if entry.count == 1 and entry.type and batch.complete and not batch.deliveries:
            book.keep({number}, Loss.UNREADABLE)
            return None
        position = entry.span.position
        for delivery in self._while_fresh(batch):
            if failure := await self._settle(number, delivery, batch):
                return failure
            left = book.cursor.entry(number)
            position = delivery.position
            if left is None or not left.is_due or left.span.position != position:
                return None
        if not batch.deliveries or position == batch.deliveries[-1].position:
            book.change(number, position=batch.end)
        return None

    async def _resend_state(self, entry: SetAside) -> Failure | None:
        book = self._book
        query = partial(alarm_states.event_again, hook=self.hook, cursor=book.cursor, entry=entry)
        message = await self._ask(query, has_lake=True)
        if isinstance(message, Loss):
            book.keep({entry.number}, message)
        elif failure := await self._post_message(message, entry.through.height):
            return failure
        else:
            book.change(entry.number, position=entry.through)
        return None

    async def _read(self, span: Span, limit: int | None = None, hook: Hook | None = None) -> Batch:
        caught_up = self._mirror.progress().lag == 0
        limit = limit or BATCH_EVENTS_MAX
        query = partial(
            batch_of, hook=hook or self.hook, span=span, limit=limit, caught_up=caught_up
        )
        return await self._ask(query)

    def _while_fresh(self, batch: Batch) -> Iterator[Delivery]:
        read_s = self._mirror.clock_s()
        for delivery in batch.deliveries:
            yield delivery
            if self._mirror.clock_s() - read_s > BATCH_AGE_S_MAX:
                return

    async def _post(self, delivery: Delivery, message: Message) -> Failure | None:
        failure = await self._post_message(message, delivery.position.height)
        is_new_type = delivery.loss or message is delivery.stand_in
        if failure and is_new_type and not (failure.retry_after_s or self._book.cursor.gone):
            # A receiver may fail in any way on a type that it has never seen.
            return replace(failure, is_refusal=True)
        return failure

    async def _post_message(self, message: Message, height: int) -> Failure | None:
        receiver = self._receiver = self._receiver or Receiver(self.hook)
        self._book.save_order()
        failure = await receiver.post(message)
        self._count(failure, height)
        return failure

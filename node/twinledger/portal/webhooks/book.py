"""Changes the cursor of a running webhook, and stores it."""

import hashlib
import logging
import secrets
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import Any

from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.webhooks import cursors, orders
from twinledger.portal.webhooks.alarm_states import StateEvent
from twinledger.portal.webhooks.cursors import SetAside, StoredCursor
from twinledger.portal.webhooks.events import Delivery
from twinledger.portal.webhooks.lost_rights import Loss
from twinledger.portal.webhooks.settings import Hook
from twinledger.portal.webhooks.spans import Debt, Deferral, Early, Mark, Position, Selection, Span
from twinledger.system.files.user_files import errors_naming

_logger = logging.getLogger(__name__)


class Book:
    """One webhook's cursor. A `number` names an entry that is set aside, and None the chain.

    Attributes:
        cursor: Any thread may read it.
        problem: Why the disk refuses. Delivery goes on then, and a restart repeats more.
    """

    def __init__(self, folder: Path, hook: Hook, chain_id: bytes, added_at_us: int | None) -> None:
        """Loads the cursor. It makes one only from `after`, or for a webhook that is surely new.

        Raises:
            LedgerError: CONFIG_INVALID.
        """
        entry = hook.entry
        self._name = entry.name
        self._path = folder / f"{entry.name}.json"
        self._address = hashlib.sha256(hook.url.encode()).hexdigest()
        self._selection = Selection.of(hook)
        self._hook = hook
        self._saved: tuple[object, ...] = ()
        self._saved_early: tuple[Early, ...] = ()
        self._has_unsaved_entry = False
        self.problem: str | None = None
        stored = cursors.load(self._path)
        if stored is None and entry.after is None and added_at_us is None:
            message = (
                f"It has no position in {self._path}, and would skip events. Set `after` to the"
                " last block whose events its receiver has, or to the present height if it is new."
            )
            raise LedgerError(Code.CONFIG_INVALID, message=message)
        new = StoredCursor(chain_id.hex(), entry.after, added_at_us or 0, None)
        self.cursor = self._resume(stored, new)
        self.save()

    def _resume(self, stored: StoredCursor | None, new: StoredCursor) -> StoredCursor:
        """Returns the stored cursor. A new `after` moves it, and a new address lifts a stop."""
        after = new.after
        moves = after is not None and (stored is None or stored.after != after)
        if stored is not None and stored.chain_id != new.chain_id and not moves:
            detail = f"{self._path} is of another ledger; set a new `after` to begin anew"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        cursor = new if stored is None or stored.chain_id != new.chain_id else stored
        gone = cursor.gone if cursor.gone == self._address else None
        marks = cursor.marks if self._hook.has_alarms else ()
        deferrals = cursor.deferrals if self._hook.recipients else ()
        cursor = replace(cursor, after=after, gone=gone, marks=marks, deferrals=deferrals)
        if after is None or not moves:
            return cursor
        cursor = replace(cursor, marks=(), deferrals=(), skips_through=-1)
        if cursor.position is not None:
            before = cursor.position.whole_height
            _logger.warning("webhook %s moves from block %d to %d", self._name, before, after)
        return cursor.with_span(None, Span(Position(after)))

    def begin_after(self, height: int) -> None:
        """Gives a new webhook its position."""
        _logger.info("webhook %s begins after block %d", self._name, height)
        self.cursor = self.cursor.with_span(None, Span(Position(height)))
        self.save()

    def span(self, number: int | None) -> Span:
        """Returns the span of the events that are left to send. There must be such a span."""
        span = self.cursor.span(number)
        if span is None:
            raise LedgerError(Code.INTERNAL, f"webhook {self._name} has nothing left to send")
        return span

    def change(self, number: int | None, **fields: Any) -> None:
        """Changes fields of that `Span`."""
        self.cursor = self.cursor.with_span(number, replace(self.span(number), **fields))

    def move_marks(self, marks: tuple[Mark, ...]) -> None:
        """Notes how far it has come in the alarms."""
        self.cursor = replace(
            self.cursor, marks=marks, salt=self.cursor.salt or secrets.token_hex(16)
        )

    def defer(self, deferrals: Iterable[Deferral]) -> None:
        """Replaces the recipients that have a position of their own."""
        self.cursor = replace(self.cursor, deferrals=tuple(deferrals))

    def check_loss(self, loss: Loss | None, height: int, newest_height: int) -> None:
        """Raises ACCESS_DENIED if the webhook must stop before an event that has a loss.

        A sale stops nothing: it is the member's own act, and the receiver is told of it.
        """
        entry = self._hook.entry
        is_allowed = entry.skip_unreadable or height <= self.cursor.skips_through
        if is_allowed or loss not in (Loss.UNREADABLE, Loss.UNCERTAIN):
            return
        self.cursor = replace(self.cursor, held_height=newest_height)
        self.save()
        cause = f"{entry.identity} may no longer read. Grant the right again"
        if loss is Loss.UNCERTAIN:
            cause = f"{entry.identity} perhaps could read then. Wait for the replay of that block"
        message = (
            f"It has stopped before an event of block {height} that {cause}, or go on without"
            f" such events: run {self._resume_command}."
        )
        raise LedgerError(Code.ACCESS_DENIED, message=message)

    def note_going_on(self) -> None:
        """Notes that no lost right holds the webhook."""
        if self.cursor.held_height is not None:
            self.cursor = replace(self.cursor, held_height=None)

    @property
    def _resume_command(self) -> str:
        return Step.RESUME_WEBHOOK.inline(webhook=self._name, folder=self._path.parent.parent)

    def note_offer(self, later: Delivery) -> None:
        """Notes that the receiver may get an event before its turn."""
        at = later.position
        early = self.span(None).early_of(later.kind) or Early(later.kind, at, at)
        self._put(replace(early, first=min(early.first, at), last=max(early.last, at)))

    def note_accepted(self, delivery: Delivery, maybe_sent: Position) -> None:
        """Notes an event of the chain that was accepted in its turn.

        Events that overtook it must be sent again. So must their successors up to `maybe_sent`,
        which the receiver may have from before a kill.
        """
        early = self.span(None).early_of(delivery.kind)
        if early is not None and delivery.position < early.last:
            self._put(replace(early, last=max(early.last, maybe_sent), passed=delivery.position))

    def _put(self, early: Early) -> None:
        others = (other for other in self.cursor.early if other.kind != early.kind)
        self.change(None, early=(*others, early))

    def set_aside(self, number: int | None, delivery: Delivery, reason: str, height: int) -> None:
        """Lists an event that was read at a height, and moves past it.

        The last event of an entry keeps its number.
        """
        span = self.span(number)
        is_notice = delivery.loss not in (None, Loss.UNWANTED)
        debt = span.debt or Debt(self._selection, delivery.start, None if is_notice else height)
        early = tuple(early for early in span.early if early.first <= delivery.position)
        own = Span(delivery.start, delivery.position, span.split, debt=debt, early=early)
        self._has_unsaved_entry = True
        self.change(number, position=delivery.position)
        if number is None or self.cursor.entry(number) is not None:
            number = self.cursor.entries_made + 1
        subject = {} if is_notice else delivery.subject
        entry = SetAside(number, own, reason, subject.get("type"), subject.get("twin"))
        self.cursor = self.cursor.with_entry(entry, joins=is_notice)
        if self.cursor.entry(number) is not None:
            _logger.warning(
                "webhook %s sets aside entry %d, of block %d: %s",
                *(self._name, number, delivery.position.height, reason),
            )

    def set_aside_state(self, event: StateEvent, reason: str, height: int) -> bool:
        """Lists the change of an alarm. Returns False if the list is full."""
        if len(self.cursor.set_aside) >= cursors.ENTRIES_MAX:
            return False
        number = self.cursor.entries_made + 1
        span = Span(Position(height), Position(height))
        entry = SetAside(number, span, reason, event.type, event.twin, alarm_id=event.alarm_id)
        self.cursor = self.cursor.with_entry(entry)
        self._has_unsaved_entry = True
        _logger.warning("webhook %s sets aside entry %d: %s", self._name, number, reason)
        return True

    def keep(self, numbers: set[int], reason: str) -> None:
        """Leaves entries on the list that could not be sent again."""
        entries = (
            replace(set_aside, reason=reason, is_due=False)
            if set_aside.number in numbers
            else set_aside
            for set_aside in self.cursor.set_aside
        )
        self.cursor = replace(self.cursor, set_aside=tuple(entries))
        _logger.warning("webhook %s could not send again: %s", self._name, reason)

    def stop(self) -> None:
        """Stops the webhook until it is resumed, or gets another address."""
        self.cursor = replace(self.cursor, gone=self._address)
        self.save()
        resume = self._resume_command
        _logger.warning("webhook %s stops for 410 Gone; to go on, run %s", self._name, resume)

    def follow_orders(self) -> bool:
        """Carries out the operator's orders, and returns whether there were any."""
        before = self.cursor
        try:
            for path, order in orders.read_pending(self._path.parent, self._name).items():
                with errors_naming(path):
                    path.unlink()
                _logger.info("webhook %s is told to %s", self._name, order.action)
                self.cursor = self.cursor.after_order(order)
                self.save()
        except LedgerError as error:
            self._note_problem(f"cannot take its orders: {error.detail}")
        return self.cursor is not before

    def save_order(self) -> None:
        """Stores the cursor if a restart would otherwise send events in another order."""
        if self._has_unsaved_entry or self.cursor.early != self._saved_early:
            self.save()

    def save(self) -> None:
        """Stores the cursor if it has changed."""
        cursor = self.cursor
        self._has_unsaved_entry, self._saved_early = False, cursor.early
        # Positions are equal whatever their blocks.
        content = (cursor, cursor.position and cursor.position.block)
        if content == self._saved:
            return
        try:
            cursors.save(self._path, cursor)
        except LedgerError as error:
            self._note_problem(f"cannot store its position: {error.detail}")
        else:
            self._saved, self.problem = content, None

    def _note_problem(self, problem: str) -> None:
        if self.problem is None:
            _logger.warning("webhook %s %s", self._name, problem)
        self.problem = f"it {problem}"

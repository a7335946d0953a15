"""A webhook's position and what it has set aside: a file that outlives the mirror's database.

Both are in one file, so no crash can store a position that has passed an event without its entry.
"""

from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final, Self

from pydantic import TypeAdapter, ValidationError

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.webhooks.orders import Action, Order
from twinledger.portal.webhooks.settings import Kind
from twinledger.portal.webhooks.spans import (
    Deferral,
    Early,
    Gap,
    Mark,
    Position,
    Selection,
    Span,
    Split,
)
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming

CURSORS_FOLDER: Final = "webhooks"
"""The folder of these files, in the mirror's folder."""
FORMAT: Final = 3
"""Format 1 has only the fields up to `position`, and format 2 those up to `salt`. They are read
with the defaults of the others, and `_migrated`."""
ENTRIES_MAX = 1_000
"""With so many entries, the last one grows to cover whatever else its settings set aside."""
_NEAR: Final = 100
"""The blocks between two events of one entry. What lies between is repeated with them."""


@dataclass(frozen=True, slots=True)
class SetAside:
    """An entry for events that were not delivered.

    Attributes:
        number: It names the entry in commands.
        span: With more than one event, it may also cover some that were delivered.
        reason: Like `type` and `twin`, that of its first event.
        count: Its events. The unreadable ones of a transaction count as one.
        is_due: Whether the operator has asked to send it again.
        alarm_id: The alarm whose change it is, as it was sent. Its span then only names a block.
    """

    number: int
    span: Span
    reason: str
    type: str | None = None
    twin: str | None = None
    count: int = 1
    is_due: bool = False
    alarm_id: str | None = None

    @property
    def through(self) -> Position:
        """The position after its last event."""
        return self.span.through or self.span.position

    @property
    def selection(self) -> Selection | None:
        """The webhook's settings when it was set aside."""
        return self.span.debt.selection if self.span.debt else None

    @property
    def read_height(self) -> int | None:
        """The mirror's height when it read a refused event."""
        return self.span.debt.height if self.span.debt else None

    @property
    def is_mixed(self) -> bool:
        """Whether some of its events were read at other heights."""
        return self.span.debt is not None and self.span.debt.has_other_heights


@dataclass(frozen=True, slots=True)
class StoredCursor:
    """How far a webhook has come.

    Attributes:
        chain_id: The chain, in hex.
        after: The entry's `after` when it was last read. Only a new number moves the position.
        added_at_us: When the webhook was added.
        position: Every event up to it was delivered or set aside. None until the block at
            `added_at_us` is known, which may need a whole copy of the ledger.
        split: As in `Span`.
        noticed_height: As in `Span`.
        gap: As in `Span`.
        early: As in `Span`.
        entries_made: The number of the newest entry.
        gone: The hash of the address that has answered 410.
        marks: The marks of the public and the private alarms; none unless it gets alarms.
        salt: It masks the ids of private alarms.
        held_height: The mirror's height while it stops before what it may no longer read.
        skips_through: The operator has let it pass such events up to this block.
        deferrals: The recipients of its mail that are not at `position` and `marks`.
    """

    chain_id: str
    after: int | None
    added_at_us: int
    position: Position | None
    split: Split | None = None
    noticed_height: int = -1
    gap: Gap | None = None
    early: tuple[Early, ...] = ()
    set_aside: tuple[SetAside, ...] = ()
    entries_made: int = 0
    gone: str | None = None
    marks: tuple[Mark, ...] = ()
    salt: str = ""
    held_height: int | None = None
    skips_through: int = -1
    deferrals: tuple[Deferral, ...] = ()
    format: int = FORMAT

    def entry(self, number: int | None) -> SetAside | None:
        """Returns the entry with a number, or None."""
        return next((set_aside for set_aside in self.set_aside if set_aside.number == number), None)

    def span(self, number: int | None) -> Span | None:
        """Returns what is left of an entry or, without a number, of the chain."""
        if number is None:
            if not self.position:
                return None
            return Span(
                self.position, None, self.split, self.noticed_height, self.gap, early=self.early
            )
        entry = self.entry(number)
        return entry.span if entry else None

    def with_span(self, number: int | None, span: Span) -> Self:
        """Returns the cursor in which that is left. An entry without events is removed."""
        if span.split is not None and span.position.height > span.split.height:
            span = replace(span, split=None)
        if number is None:
            moved = replace(self, position=span.position, split=span.split, gap=span.gap)
            early = tuple(early for early in span.early if span.position < early.last)
            return replace(moved, noticed_height=span.noticed_height, early=early)
        entries = (
            replace(set_aside, span=span) if set_aside.number == number else set_aside
            for set_aside in self.set_aside
        )
        left = (
            entry for entry in entries if entry.number != number or span.position < entry.through
        )
        return replace(self, set_aside=tuple(left))

    def with_entry(self, new: SetAside, *, joins: bool = False) -> Self:
        """Returns the cursor with one more entry. `joins` adds it to a near one of its reason."""
        others = [
            set_aside
            for set_aside in self.set_aside
            if not set_aside.is_due and set_aside.selection == new.selection
        ]
        if len(self.set_aside) < ENTRIES_MAX:
            alike = (other for other in others if joins and other.reason == new.reason)
            alike = (set_aside for set_aside in alike if set_aside.read_height == new.read_height)
            others = [
                set_aside
                for set_aside in alike
                if abs(set_aside.through.height - new.through.height) <= _NEAR
            ]
        last = others[-1] if others else None
        if last is None:
            entries = sorted([*self.set_aside, new], key=lambda set_aside: set_aside.number)
            made = max(self.entries_made, new.number)
            return replace(self, set_aside=tuple(entries), entries_made=made)
        first = min(last.span, new.span, key=lambda part: part.position)
        span = replace(first, through=max(last.through, new.through))
        if span.debt and (last.read_height != new.read_height or last.is_mixed or new.is_mixed):
            span = replace(span, debt=replace(span.debt, has_other_heights=True))
        joined = replace(last, span=span, count=last.count + new.count)
        return replace(
            self,
            set_aside=tuple(
                joined if set_aside is last else set_aside for set_aside in self.set_aside
            ),
        )

    def after_order(self, order: Order) -> Self:
        """Returns the cursor as an order changes it."""
        numbers = order.numbers
        match order.action:
            case Action.RESUME:
                skips_through = max(self.skips_through, self.held_height or -1)
                return replace(self, gone=None, held_height=None, skips_through=skips_through)
            case Action.RESEND:
                entries = (
                    replace(set_aside, is_due=True) if set_aside.number in numbers else set_aside
                    for set_aside in self.set_aside
                )
            case Action.DISCARD:
                entries = (
                    set_aside for set_aside in self.set_aside if set_aside.number not in numbers
                )
        return replace(self, set_aside=tuple(entries))


_ADAPTER: Final = TypeAdapter(StoredCursor)


def load(path: Path) -> StoredCursor | None:
    """Returns the cursor in a file, or None if there is no file. Raises CONFIG_INVALID."""
    with errors_naming(path):
        try:
            cursor = _ADAPTER.validate_json(path.read_bytes(), strict=True)
        except FileNotFoundError:
            return None
        except ValidationError:
            cursor = None
    if cursor is None or not 1 <= cursor.format <= FORMAT:
        detail = f"{path} is damaged or of a newer version; set `after` and delete the file"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return cursor if cursor.format == FORMAT else _migrated(cursor)


def _migrated(cursor: StoredCursor) -> StoredCursor:
    """In formats 1 and 2, `alarms` selects each event of a rule. Their entries still owe those."""
    entries = []
    for entry in cursor.set_aside:
        span = entry.span
        if span.debt and Kind.ALARMS in span.debt.selection.events:
            events = tuple(dict.fromkeys([*span.debt.selection.events, Kind.ALARM_STATES]))
            selection = replace(span.debt.selection, events=events)
            span = replace(span, debt=replace(span.debt, selection=selection))
        entries.append(replace(entry, span=span))
    return replace(cursor, set_aside=tuple(entries), format=FORMAT)


def save(path: Path, cursor: StoredCursor) -> None:
    """Replaces the file durably, or raises CONFIG_INVALID."""
    with errors_naming(path):
        path.parent.mkdir(mode=0o700, exist_ok=True)
        durable.replace(path, _ADAPTER.dump_json(cursor), sole_writer=True, private=True)

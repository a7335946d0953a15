"""Positions in the chain, and the spans of events that a webhook has yet to send.

These values are stored with the cursor, so a new field needs a default.
"""

from dataclasses import dataclass, field
from typing import Final, Self

from twinledger.client import Cursor
from twinledger.core.queries.updates import WHOLE_BLOCK
from twinledger.portal.webhooks.lost_rights import Loss
from twinledger.portal.webhooks.settings import Hook, Kind

WHOLE_TRANSACTION: Final = WHOLE_BLOCK
"""The part of a position that lies after every event of its transaction."""


@dataclass(frozen=True, slots=True, order=True)
class Position:
    """The point in the chain after an event, a transaction or a block.

    Attributes:
        part: 0 after a transaction's updates; else 1 more than a position in its receipt.
        operation: In part 0, the last update of an event after which more of them follow.
        block: The block's hash in hex, which gives a recovery away; None while it is unknown.
    """

    height: int
    index: int = WHOLE_BLOCK
    part: int = WHOLE_TRANSACTION
    operation: int = WHOLE_TRANSACTION
    block: str | None = field(default=None, compare=False)

    @property
    def cursor(self) -> Cursor:
        """The cursor after the last transaction of which no event is left."""
        if self.part == WHOLE_TRANSACTION:
            return Cursor(self.height, self.index)
        if self.index:
            return Cursor(self.height, self.index - 1)
        return Cursor(self.height - 1, WHOLE_BLOCK)

    @property
    def whole_height(self) -> int:
        """The last block of which no event is left."""
        return self.height - (self.index != WHOLE_BLOCK)


@dataclass(frozen=True, slots=True)
class Mark:
    """How far a webhook has come in the public or in the private alarms.

    Attributes:
        sequence: Every change up to it was delivered, set aside or passed over.
        read_height: So was every closing up to this block.
        height: With `time_us`, the last moment at which that was all that there was to find.
        is_settled: Whether the mirror has finished its look at history. Until then, only what
            has happened since that moment is news.
    """

    sequence: int
    read_height: int
    height: int
    time_us: int
    is_settled: bool = False


@dataclass(frozen=True, slots=True)
class Deferral:
    """Recipients for whom a mail server has put a message off, and how far they have come."""

    recipients: tuple[str, ...]
    position: Position
    marks: tuple[Mark, ...]


@dataclass(frozen=True, slots=True)
class Split:
    """The size of the pieces of one transaction's updates, which a receiver has found too large."""

    height: int
    index: int
    bytes_max: int


@dataclass(frozen=True, slots=True)
class Gap:
    """A loss in a transaction that is partly sent. Its notice is due even if the right returns."""

    height: int
    index: int
    loss: Loss


@dataclass(frozen=True, slots=True)
class Selection:
    """The settings that decide which events a webhook gets, as `Hook` has them."""

    identity: str
    events: tuple[Kind, ...]
    twin_ids: tuple[str, ...]
    prefix: str

    @classmethod
    def of(cls, hook: Hook) -> Self:
        """Returns a webhook's selection."""
        return cls(hook.entry.identity, hook.entry.events, hook.twin_ids, hook.prefix)


@dataclass(frozen=True, slots=True)
class Debt:
    """The settings and height under which events were set aside, so that a resend omits none.

    Attributes:
        selection: The settings of that time.
        start: The position before the first event. It stays while they are sent again.
        height: The mirror's height when it read an event that was refused.
        has_other_heights: Whether some of the events were read at heights that are not kept.
    """

    selection: Selection
    start: Position
    height: int | None = None
    has_other_heights: bool = False


@dataclass(frozen=True, slots=True)
class Early:
    """The events of one kind that the receiver may have processed before their turn. Usually one.

    Attributes:
        passed: The last earlier event of that kind that it accepted afterwards. Their ids depend
            on it, so that the receiver processes them again and ends on the newest.
    """

    kind: str
    first: Position
    last: Position
    passed: Position | None = None


@dataclass(frozen=True, slots=True)
class Span:
    """The events that are yet to be sent.

    Attributes:
        position: The position just before the first event.
        through: The position of the last event; None if the span has no end.
        noticed_height: The receiver was told that events up to this block may be missing.
        debt: Only events that are set aside have it.
        early: At most one for each kind of event.
    """

    position: Position
    through: Position | None = None
    split: Split | None = None
    noticed_height: int = -1
    gap: Gap | None = None
    debt: Debt | None = None
    early: tuple[Early, ...] = ()

    def early_of(self, kind: str) -> Early | None:
        """Returns the early events of a kind, or None."""
        return next((early for early in self.early if early.kind == kind), None)

    def owes(self, position: Position) -> bool:
        """Returns whether the receiver would miss an event of one of its transactions."""
        return self.debt is None or self.debt.start < position <= (self.through or position)

"""Orders the corrections of one call, and reports which were made if it stops half way."""

from collections import deque
from collections.abc import Sequence
from typing import Final

from twinledger.client.correcting.recounting import Recounting
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.proofs.wording.phrases import listing, plural
from twinledger.core.twins.series.totals import hour_text


class Progress:
    """Corrections in the order of time. They are made from one end, or else from the other.

    Attributes:
        done: The corrections that were made, in that order.
    """

    def __init__(self, recountings: Sequence[Recounting]) -> None:
        self.done: Final = list[Recounting]()
        self._waiting: Final = deque(recountings)
        self._is_backwards, self._may_turn = False, True

    @property
    def current(self) -> Recounting | None:
        """The one to try now; None after the last."""
        return self._waiting[0] if self._waiting else None

    def advance(self) -> None:
        """Notes that the current one was made."""
        self.done.append(self._waiting.popleft())
        self._may_turn = True

    async def recovers_from(self, error: LedgerError) -> bool:
        """Halves the current one or turns to the other end, if that may help."""
        waiting = self._waiting
        if halves := waiting[0].halves(error):
            waiting.popleft()
            waiting.extendleft(halves if self._is_backwards else reversed(halves))
            return True
        if self._may_turn and len(waiting) > 1 and await waiting[0].may_wait(error):
            waiting.reverse()
            self._is_backwards = not self._is_backwards
            self._may_turn = False
            return True
        return False

    def stop_text(self) -> str:
        """Returns words that name the finished hours, to add to an error; empty without any."""
        if not self.done:
            return ""
        done, left = (
            {recounting.hour.totals.from_us for recounting in recountings}
            for recountings in (self.done, self._waiting)
        )
        earlier = sorted(hour_us for hour_us in done if hour_us < min(left))
        later = sorted(hour_us for hour_us in done if hour_us > max(left))
        periods = [
            (hours_us[0], _hours_text(hours_us)) for hours_us in (earlier, later) if hours_us
        ]
        periods += [(hour_us, f"a part of {_hours_text([hour_us])}") for hour_us in done & left]
        count = plural(sum(len(recounting.changes) for recounting in self.done), "change")
        names = listing(text for _, text in sorted(periods))
        return f" (it stopped after {count}: done with {names}; repeating it for the rest is safe)"


def _hours_text(hours_us: Sequence[int]) -> str:
    first = hour_text(hours_us[0])
    last = hour_text(hours_us[-1])
    return f"the hour of {first}" if first == last else f"the hours of {first} through {last}"

"""Notices a leader that is given a transaction and does not order it.

A leader that censors still sends heartbeats, so nothing in consensus sees it. But every node keeps
what its clients submitted until a block settles it, and the oldest of that grows too old.

A leader answers for the time that a transaction waited while it led, in all its terms together, and
for nobody else's: leading for a moment again and again hides nothing, and whoever takes over from
such a leader has all the time that any leader has.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.pool import Pending

Leadership = tuple[int, str]
"""A term and who leads it."""

_REMEMBERED: Final = 1_000
"""Leaderships: a new one every second for longer than an alarm takes."""


@dataclass(frozen=True, slots=True)
class Wait:
    """How long a transaction waited for one leader, in how many of its terms."""

    waited_s: float = 0.0
    terms: int = 0

    def __str__(self) -> str:
        """For logs and status."""
        terms = "one term" if self.terms == 1 else f"{self.terms} terms"
        return f"{self.waited_s:.0f} s in {terms}"


@dataclass(frozen=True, slots=True)
class Alarm:
    """A leader did not order a transaction within the bound."""

    leadership: Leadership
    pending: Pending
    """The oldest such transaction."""
    wait: Wait

    @property
    def sentence(self) -> str:
        """For logs and status."""
        _, leader = self.leadership
        by, code = self.pending.refusal or ("", "")
        refuses = (
            f", which it refuses with {code} and this node finds right" if by == leader else ""
        )
        return (
            f"{leader} leads and has not ordered a transaction that waited for it for {self.wait}"
            f" ({_short(self.pending)}){refuses}. If it lasts, call for another leader:"
            " node transfer-leadership --call."
        )


@dataclass(slots=True)
class OrderAlarm:
    """The alarm of one node; times are monotonic seconds that are handed in.

    Attributes:
        within_s: How long a leader may take.
        standing: The alarm against the leader there is now, while it stands.
        shared: Names those who led while a transaction waited for too long, when none of them alone
            had all its time; else empty.
    """

    within_s: float
    standing: Alarm | None = None
    shared: str = ""
    _led: deque[tuple[Leadership | None, float]] = field(
        default_factory=lambda: deque([(None, 0.0)], maxlen=_REMEMBERED)
    )
    """Who led from when on, the newest last; None where nobody answers for the time."""
    _late: tuple[TransactionId, int] | None = None
    """The oldest transaction, if it has waited too long, and what was committed when it had: it may
    be in there."""

    def look(
        self,
        now_s: float,
        leadership: Leadership | None,
        oldest: Pending | None,
        nodes: int = 1,
        committed: int = 0,
        executed: int = 0,
    ) -> bool:
        """Judge the leadership by the oldest waiting transaction; return whether an alarm is new.

        `leadership` is None where nobody else leads. On all `nodes` as much may have waited before
        the transaction as here: nobody gets a leader blamed by filling their pools. `committed` and
        `executed` are heights: a node that is behind learns late what was ordered.
        """
        if leadership != self._led[-1][0]:
            self._led.append((leadership, now_s))
            self.standing = None
        waits = {} if oldest is None else self._waits(now_s, oldest.came_s)
        within_s = self.within_s + (oldest.behind_s * nodes if oldest else 0.0)
        if oldest is None or sum(wait.waited_s for wait in waits.values()) < within_s:
            self.standing, self.shared = None, ""
            return False
        if self._late is None or self._late[0] != oldest.id:
            self._late = oldest.id, committed
        if executed < self._late[1]:
            self.standing, self.shared = None, ""
            return False
        wait = waits.get(leadership[1], Wait()) if leadership else Wait()
        if leadership is None or wait.waited_s < within_s:
            self.standing, self.shared = None, _shared(oldest, waits)
            return False
        new = self.standing is None
        self.standing, self.shared = Alarm(leadership, oldest, wait), ""
        return new

    def begin_anew(self, leader: str) -> None:
        """Forget what a leader answers for: it was left for that."""
        kept = ((None if led and led[1] == leader else led, since_s) for led, since_s in self._led)
        self._led = deque(kept, maxlen=_REMEMBERED)
        self.standing = None

    def _waits(self, now_s: float, came_s: float) -> dict[str, Wait]:
        """Return how long each leader could have ordered what came then."""
        waits = dict[str, Wait]()
        for leader, waited_s in self._spans(now_s, came_s):
            before = waits.get(leader, Wait())
            waits[leader] = Wait(before.waited_s + waited_s, before.terms + 1)
        return waits

    def _spans(self, now_s: float, came_s: float) -> Iterator[tuple[str, float]]:
        until_s = now_s
        for leadership, since_s in reversed(self._led):
            if leadership is not None:
                yield leadership[1], until_s - max(since_s, came_s)
            if since_s <= came_s:
                break
            until_s = since_s


def _shared(pending: Pending, waits: dict[str, Wait]) -> str:
    leaders = ", ".join(f"{leader} ({wait})" for leader, wait in sorted(waits.items()))
    return f"No leader has ordered a transaction that waits here ({_short(pending)}): {leaders}."


def _short(pending: Pending) -> str:
    return pending.id.hex()[:16]

"""Detects a leader that receives a transaction and does not order it.

A censoring leader still sends heartbeats, so consensus does not notice it. But every node keeps its
clients' transactions until a block settles them, and the oldest one grows too old.

A leader is responsible for the time that a transaction waited under it, summed over its terms, and
for no other leader's time. So many short terms hide nothing, and a successor gets the full time.
"""

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.pool import Pending

Leadership = tuple[int, str]
"""A term and its leader."""

_REMEMBERED: Final = 1_000
"""Leaderships remembered: enough for a new one every second until an alarm is raised."""
_LACKING_FACTOR: Final = 10
"""How many times as long a transaction may wait while this node lacks blocks."""


@dataclass(frozen=True, slots=True)
class Wait:
    """How long a transaction waited for one leader, and in how many of its terms."""

    waited_s: float = 0.0
    terms: int = 0

    def __str__(self) -> str:
        """Returns the text for logs and status."""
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
        """The text for logs and status."""
        _, leader = self.leadership
        by, code = self.pending.refusal or ("", "")
        refuses = (
            f", which it refuses with {code} although it is valid here" if by == leader else ""
        )
        return (
            f"{leader} leads and has not ordered a transaction that has been pending for"
            f" {self.wait} ({_short(self.pending)}){refuses}. If this persists, call for another"
            f" leader: {Step.CALL_FOR_LEADER}."
        )


@dataclass(slots=True)
class OrderAlarm:
    """One node's alarm about ordering. The caller passes times, in monotonic seconds.

    Attributes:
        within_s: How long a leader may take.
        standing: The alarm against the current leader, if one is raised.
        shared: Names the leaders under which a transaction waited too long in total, when none of
            them used up its own time; otherwise empty.
    """

    within_s: float
    standing: Alarm | None = None
    shared: str = ""
    _leaderships: deque[tuple[Leadership | None, float]] = field(
        default_factory=lambda: deque([(None, 0.0)], maxlen=_REMEMBERED)
    )
    """Each leadership with its start, the newest last; None where no leader is responsible."""
    _late: tuple[TransactionId, int, int] | None = None
    """The oldest transaction if it is overdue, and `committed` and `agreed` when it became so.

    It may be in a block up to those heights that is not executed yet.
    """
    _executed: int = 0
    _executed_at_s: float = float("-inf")
    """When the executed height `_executed` last changed."""

    def look(
        self,
        now_s: float,
        leadership: Leadership | None,
        oldest: Pending | None,
        nodes: int = 1,
        committed: int = 0,
        executed: int = 0,
        agreed: int = 0,
    ) -> bool:
        """Checks how long the oldest transaction has waited; returns whether an alarm is new.

        `leadership` is None unless another node leads. Each of the `nodes` may have had as long a
        queue ahead of the transaction as this one, so filling pools gets no leader blamed.
        `committed` and `executed` are heights: a node that is behind learns late what was ordered.
        `agreed` is the height that other members have executed. It excuses the leader only while
        this node advances, and not for long, or a leader could hide behind a trickle of blocks.
        """
        if executed != self._executed:
            self._executed = executed
            self._executed_at_s = now_s
        if leadership != self._leaderships[-1][0]:
            self._leaderships.append((leadership, now_s))
            self.standing = None
        waits = {} if oldest is None else self._waits(now_s, oldest.arrived_s)
        within_s = self.within_s + (oldest.backlog_s * nodes if oldest else 0.0)
        waited_s = sum(wait.waited_s for wait in waits.values())
        if oldest is None or waited_s < within_s:
            self.standing, self.shared = None, ""
            return False
        if self._late is None or self._late[0] != oldest.id:
            self._late = oldest.id, committed, agreed
        _, committed_then, agreed_then = self._late
        is_advancing = now_s - self._executed_at_s < self.within_s
        is_excused = is_advancing and waited_s < _LACKING_FACTOR * within_s
        if executed < committed_then or (is_excused and executed < agreed_then):
            self.standing, self.shared = None, ""
            return False
        wait = waits.get(leadership[1], Wait()) if leadership else Wait()
        if leadership is None or wait.waited_s < within_s:
            self.standing, self.shared = None, _shared(oldest, waits)
            return False
        new = self.standing is None
        self.standing = Alarm(leadership, oldest, wait)
        self.shared = ""
        return new

    def begin_anew(self, leader: str) -> None:
        """Forgets the delays of a leader that was already replaced for them."""
        remaining = (
            (None if led and led[1] == leader else led, since_s)
            for led, since_s in self._leaderships
        )
        self._leaderships = deque(remaining, maxlen=_REMEMBERED)
        self.standing = None

    def _waits(self, now_s: float, arrived_s: float) -> dict[str, Wait]:
        """Returns how long a transaction that arrived at `arrived_s` waited under each leader."""
        waits = dict[str, Wait]()
        for leader, waited_s in self._spans(now_s, arrived_s):
            previous = waits.get(leader, Wait())
            waits[leader] = Wait(previous.waited_s + waited_s, previous.terms + 1)
        return waits

    def _spans(self, now_s: float, arrived_s: float) -> Iterator[tuple[str, float]]:
        until_s = now_s
        for leadership, since_s in reversed(self._leaderships):
            if leadership is not None:
                yield leadership[1], until_s - max(since_s, arrived_s)
            if since_s <= arrived_s:
                break
            until_s = since_s


def _shared(pending: Pending, waits: dict[str, Wait]) -> str:
    leaders = ", ".join(f"{leader} ({wait})" for leader, wait in sorted(waits.items()))
    return (
        f"No leader has ordered a transaction that is pending here ({_short(pending)}): {leaders}."
    )


def _short(pending: Pending) -> str:
    return pending.id.hex()[:16]

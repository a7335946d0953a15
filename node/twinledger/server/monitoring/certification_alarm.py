"""Detects a leader that orders, but keeps the witnesses from certifying.

A leader can withhold its own signature, and starve other witnesses of blocks or of their commit.
No single node sees all of that, so there are two alarms. A starved witness sees that it is kept
behind. A node that has the blocks sees that its heads wait, but not why: it blames the leader only
if the witnesses that complain would complete the quorum. A witness that is down or slow does not
complain, and no other leader would help it.

The caller passes times, in monotonic seconds.
"""

from collections import defaultdict, deque
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final, Protocol, Self

from twinledger.core.consortium.heads import HeadKeeper
from twinledger.core.consortium.heads.gathering import CertificateGatherer
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.ledger.catalogue.steps import Step

_LOOKS_APART_S_MAX: Final = 2.0
"""A longer time between two looks means that this node stood still, which is no leader's fault."""
_BUSY_SHARE: Final = 0.1
"""The share of a busy node's time that counts. With none, a leader could keep it busy for ever."""
_CATCHING_UP_SHARE: Final = 0.01
"""The share that counts while a node catches up. A slow line looks like a leader that trickles."""
_DOUBTFUL_FOR_S: Final = 3_600.0
"""How long the replacement of a leader that signs is remembered."""
_ADVICE: Final = f"If this persists, call for another leader: {Step.CALL_FOR_LEADER}."


class WatchedHeads(Protocol):
    """What the alarms read of `certifying.heads.Heads`, which monitors may not import."""

    keeper: HeadKeeper

    @property
    def signs(self) -> bool:
        """Whether this node is a witness that can sign."""

    @property
    def late_height(self) -> int | None:
        """The height that waits for its certificate; None unless it is late."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stall:
    """A head that is late, and the signatures that its certificate lacks."""

    height: int
    silent: frozenset[str]
    """The nodes of the witnesses that have sent no head above the certified one."""
    lacking: int
    """How many of them must sign."""
    hostile_max: int
    """How many members may be hostile: f."""

    @classmethod
    def of(cls, gathering: CertificateGatherer, height: int) -> Self:
        """Returns what the next certificate lacks."""
        witnesses = gathering.witnesses
        silent = gathering.silent()
        return cls(
            height=height,
            silent=frozenset(name.partition("/")[2] for name in silent),
            lacking=witnesses.quorum - len(witnesses.witnesses) + len(silent),
            hostile_max=len(witnesses.seats) - default_quorum(len(witnesses.seats)),
        )


@dataclass(slots=True)
class _Wait:
    """The time for which a node has waited for one height, by leader and over all its terms."""

    height: int
    _looked_s: float
    _by_leader_s: defaultdict[str, float] = field(default_factory=lambda: defaultdict(float))
    _discounted_s: dict[str, float] = field(default_factory=dict)
    """The totals after the last discount."""

    def under(self, leader: str, now_s: float, share: float = 1.0) -> float:
        """Charges a share of the time since the last call to a leader, and returns its total."""
        self._by_leader_s[leader] += share * min(now_s - self._looked_s, _LOOKS_APART_S_MAX)
        self._looked_s = now_s
        return self._by_leader_s[leader]

    def discount(self, share: float) -> None:
        """Keeps only a share of what was charged since the last discount."""
        for leader, total_s in self._by_leader_s.items():
            earlier_s = self._discounted_s.get(leader, 0.0)
            self._by_leader_s[leader] = earlier_s + share * (total_s - earlier_s)
        self._discounted_s = dict(self._by_leader_s)


@dataclass(slots=True)
class StarvationAlarm:
    """A witness's alarm that it is kept from executing blocks.

    Attributes:
        within_s: How long a leader may take.
        sentence: The text for logs and status; empty unless the alarm is raised.
    """

    within_s: float
    sentence: str = ""
    _wait: _Wait | None = None
    _smallest_gap: int = 0
    """The fewest blocks that this node has lacked during the wait."""

    def look(self, now_s: float, leader: str, committed: int, due: int, *, is_busy: bool) -> None:
        """Checks how long a block has been missing.

        Args:
            now_s: The time.
            leader: The other node that leads; empty if this node hears none.
            committed: The height that this node knows to be committed.
            due: The height that it should know to be committed.
            is_busy: Whether it has blocks to write or execute, or a snapshot to fetch.
        """
        self.sentence = ""
        if self._wait is None or committed >= min(self._wait.height, due):
            self._wait = _Wait(due, now_s) if committed < due else None
            self._smallest_gap = due - committed
            return
        if due - committed < self._smallest_gap:
            self._smallest_gap = due - committed
            self._wait.discount(_CATCHING_UP_SHARE)
        if self._wait.under(leader, now_s, _BUSY_SHARE if is_busy else 1.0) >= self.within_s:
            block = f"block {committed + 1}, which it needs to cosign"
            self.sentence = (
                f"{leader} leads and does not let this node execute {block}. {_ADVICE}"
                if leader
                else f"Other nodes go on, but this node hears no leader and lacks {block}."
            )


@dataclass(slots=True)
class CertificationAlarm:
    """A node's alarm that its heads wait for witnesses which the leader starves.

    A complaint proves nothing. A witness without which there is no quorum could keep silent and
    complain of every leader. So this node helps to replace only f leaders an hour that sign
    themselves, or one if f is 0: no more than f are hostile.

    Attributes:
        within_s: How long a leader may take.
        sentence: The text for logs and status; empty unless the alarm is raised.
    """

    within_s: float
    sentence: str = ""
    _wait: _Wait | None = None
    _doubted: str = ""
    """The leader that was accused although it signs, until it is replaced or the wait ends."""
    _replaced_s: deque[float] = field(default_factory=deque)

    def look(
        self, now_s: float, leader: str, stall: Stall | None, complaining: Collection[str]
    ) -> None:
        """Checks how long a head has waited. `leader` is empty while none is known."""
        self.sentence = ""
        if leader and self._doubted not in ("", leader):
            self._replaced_s.append(now_s)
            self._doubted = ""
        if stall is None or self._wait is None or self._wait.height != stall.height:
            self._wait = None if stall is None else _Wait(stall.height, now_s)
            self._doubted = "" if leader else self._doubted
            return
        starved = sorted(stall.silent.intersection(complaining) - {leader})
        is_overdue = self._wait.under(leader, now_s) >= self.within_s
        # None may seem to be lacking: signatures are counted unchecked, and may be forged.
        if not (leader and is_overdue and max(stall.lacking, 1) <= len(starved)):
            return
        if leader not in stall.silent:
            while self._replaced_s and now_s - self._replaced_s[0] >= _DOUBTFUL_FOR_S:
                self._replaced_s.popleft()
            if len(self._replaced_s) >= max(stall.hostile_max, 1):
                return
            self._doubted = leader
        self.sentence = (
            f"{leader} leads, and height {stall.height} is not certified without the witnesses that"
            f" complain of it: {', '.join(starved)}. {_ADVICE}"
        )

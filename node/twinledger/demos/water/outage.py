"""The demonstration's fault and its timing: the leader is killed, replaced and restarted."""

import asyncio
import time
from bisect import bisect_right
from dataclasses import dataclass, field
from itertools import pairwise

from twinledger.devnet.control import Devnet
from twinledger.devnet.status import leader_of, view_nodes
from twinledger.ledger.errors import Code, LedgerError

LEADER_SECONDS = 60.0
"""An election takes a second or two; a machine with much else to do may need more."""

_POLL_SECONDS = 0.02


@dataclass(slots=True)
class Timeline:
    """The moments of one run, in seconds of one monotonic clock.

    Attributes:
        acknowledged_at: When each acknowledgement came, ascending.
        killed_at: When the leader was killed.
        led_again_at: When another node was first seen to lead.
    """

    acknowledged_at: list[float] = field(default_factory=list)
    killed_at: float | None = None
    led_again_at: float | None = None

    @property
    def seconds_without_leader(self) -> float | None:
        """The time from the kill until a new leader was seen; None if either did not happen."""
        if self.killed_at is None or self.led_again_at is None:
            return None
        return self.led_again_at - self.killed_at

    @property
    def longest_pause(self) -> float | None:
        """The longest gap between two acknowledgements that ends after the kill."""
        if self.killed_at is None:
            return None
        after = bisect_right(self.acknowledged_at, self.killed_at)
        around = self.acknowledged_at[max(after - 1, 0) :]
        return max((late - early for early, late in pairwise(around)), default=None)


class Outage:
    """One loss of the leader.

    Attributes:
        killed: The node that was killed; empty until then.
        successor: The next leader; empty until one is elected.
        begun: Set once the leader is killed.
    """

    def __init__(self, devnet: Devnet, timeline: Timeline) -> None:
        """Prepares the outage; nothing happens before `kill_leader`."""
        self._devnet = devnet
        self._timeline = timeline
        self.killed = ""
        self.successor = ""
        self.begun = asyncio.Event()

    async def kill_leader(self) -> None:
        """Ends the leader's process with SIGKILL and waits until another node leads.

        Raises:
            LedgerError: NO_LEADER when nobody, or afterwards no other node, leads in time.
        """
        self.killed, term = await self._await_leader(0, "nobody leads")
        self._timeline.killed_at = time.monotonic()
        await self._devnet.kill(self.killed)
        self.begun.set()
        missing = f"nobody took over from {self.killed}"
        self.successor, _ = await self._await_leader(term + 1, missing)
        self._timeline.led_again_at = time.monotonic()

    async def restart_killed(self) -> None:
        """Starts the killed node again and waits until it answers."""
        await self._devnet.restart(self.killed)

    async def _await_leader(self, term: int, missing: str) -> tuple[str, int]:
        """Waits for a leader of this term or a later one; returns its name and term."""
        deadline = time.monotonic() + LEADER_SECONDS
        while time.monotonic() < deadline:
            view = leader_of(await view_nodes(self._devnet.layout))
            if view is not None and view.status is not None and view.status.term >= term:
                return view.entry.name, view.status.term
            await asyncio.sleep(_POLL_SECONDS)
        raise LedgerError(Code.NO_LEADER, f"{missing} within {LEADER_SECONDS:g} s")

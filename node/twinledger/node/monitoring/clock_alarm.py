"""Detects a leader that backdates its blocks.

Expiry and validity depend on block time. A leader that holds it back keeps expired things valid and
delays identities that should become valid. No follower can prove this, but each has a clock.
"""

from dataclasses import dataclass

from twinledger.ledger.catalogue.steps import Step
from twinledger.node.monitoring.order_alarm import Leadership


@dataclass(slots=True)
class ClockAlarm:
    """One node's alarm about block time. The caller passes times, in microseconds since 1970.

    Attributes:
        within_us: How long new blocks may keep lagging before the alarm is raised.
    """

    within_us: int
    _leadership: Leadership | None = None
    _sentence: str = ""
    _first_late: tuple[int, int] | None = None
    """Arrival time and block time of the first late block; None if the newest was on time."""

    def against(self, leadership: Leadership | None) -> str:
        """Returns the alarm's text for logs and status; empty if this leadership has none."""
        return self._sentence if leadership == self._leadership else ""

    def look(
        self, now_us: int, leadership: Leadership, block_time_us: int, max_lag_us: int
    ) -> bool:
        """Checks the time of a block that just arrived; returns whether that raises a new alarm.

        Late blocks of one leader count together, across its terms. A node that is catching up also
        receives old blocks, but their times advance faster than its clock.
        """
        if leadership != self._leadership:
            _, previous = self._leadership or (0, "")
            if leadership[1] != previous:
                self._first_late = None
            self._leadership, self._sentence = leadership, ""
        if now_us - block_time_us <= max_lag_us:
            self._first_late, self._sentence = None, ""
            return False
        first_us, first_time_us = self._first_late = self._first_late or (now_us, block_time_us)
        passed_us = now_us - first_us
        if passed_us < self.within_us or block_time_us - first_time_us >= 2 * passed_us:
            return False
        new = not self._sentence
        lag_s = (now_us - block_time_us) / 1e6
        self._sentence = (
            f"{leadership[1]} leads and dates its blocks {lag_s:.0f} s back by this node's time:"
            " nothing expires in time. If this persists, call for another leader:"
            f" {Step.CALL_FOR_LEADER}."
        )
        return new

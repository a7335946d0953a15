"""Notices a leader that dates its blocks back.

Expiry and validity rest on block time: a leader that holds it back keeps alive what has expired,
and keeps out whoever may sign from now on. No follower can prove it, but each knows the time.
"""

from dataclasses import dataclass

from twinledger.node.monitoring.order_alarm import Leadership


@dataclass(slots=True)
class ClockAlarm:
    """The alarm of one node; times are microseconds since 1970, handed in.

    Attributes:
        within_us: How long new blocks may lag too far behind the time.
    """

    within_us: int
    _leadership: Leadership | None = None
    _sentence: str = ""
    _first_late: tuple[int, int] | None = None
    """When the first of the late blocks came, and its time; None when the newest was not late."""

    def against(self, leadership: Leadership | None) -> str:
        """Return the alarm for logs and status; empty when none stands against this leadership."""
        return self._sentence if leadership == self._leadership else ""

    def look(
        self, now_us: int, leadership: Leadership, block_time_us: int, max_lag_us: int
    ) -> bool:
        """Judge a leadership by the time of a block that came now; return whether an alarm is new.

        Late blocks of one leader count together, in however many terms it made them.
        A node that catches up receives old blocks too, but their times go by faster than its clock.
        """
        if leadership != self._leadership:
            _, before = self._leadership or (0, "")
            if leadership[1] != before:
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
            " nothing expires in time. If it lasts, call for another leader:"
            " node transfer-leadership --call."
        )
        return new

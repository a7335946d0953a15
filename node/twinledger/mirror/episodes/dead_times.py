"""The dead times that a track's alarms begin, for the episodes without a firing.

An alarm holds back no episode whose readings came before its own. A mirror that ran all the time
has listed that one already, so one that reads both at once must list it too.
"""

from twinledger.mirror.episodes.alarm_rows import Alarm, Verdict
from twinledger.mirror.episodes.pieces import END_US, Episode


class DeadTimes:
    """Takes the alarms in the order of their times."""

    def __init__(self, length_us: int) -> None:
        self._length_us = length_us
        self._ends_us: dict[int, int] = {}
        """By the block from which each counts."""

    def begin(self, alarm: Alarm, episode: Episode | None) -> None:
        """Adds an alarm's dead time."""
        if not self._length_us or alarm.verdict == Verdict.UNFOUNDED:
            return
        height = min(alarm.height, (episode and episode.heard_height) or END_US)
        if alarm.corrected_height and alarm.recorded_start_us is None:
            height = max(height, alarm.corrected_height)
        running = self._ends_us.items()
        self._ends_us = {k: it for k, it in running if k < height and it > alarm.time_us}
        self._ends_us[height] = alarm.time_us + self._length_us

    def end_us(self, episode: Episode) -> int:
        """Returns the time until which an episode is held back, or 0."""
        height = episode.heard_height or END_US
        return max((it for k, it in self._ends_us.items() if k <= height), default=0)

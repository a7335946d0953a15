"""How much work a leader puts into a block, learned from how long blocks took on this machine."""

from dataclasses import dataclass
from typing import Final

_TARGET_S: Final = 0.1
"""Of executing a block: long enough that its fixed cost matters little."""
_LEAST: Final = 5_000
"""Some small transactions, however long blocks take."""


@dataclass(slots=True)
class Pace:
    """The work for which this machine needs about the target time.

    Attributes:
        work: What the next block may cost, as `execution.work` counts.
    """

    work: int = 50_000

    def executed(self, work: int, took_s: float) -> None:
        """Learn from a block, by the time of the processor.

        One that was not even half full says nothing, unless it took too long: most of its time is
        the same for every block. A single one changes little, since it may have waited for others.
        """
        if took_s > _TARGET_S or 2 * work >= self.work:
            fits = int(work * _TARGET_S / max(took_s, 1e-6))
            self.work = max(_LEAST, self.work // 2, min(fits, 2 * self.work))

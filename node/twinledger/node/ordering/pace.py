"""How much work a leader puts into a block, learned from how long blocks took on this machine."""

from dataclasses import dataclass
from typing import Final

_TARGET_S: Final = 0.1
"""The target time for executing a block: long enough that its fixed cost matters little."""
_LEAST: Final = 5_000
"""The minimum work of a block, however long blocks take: a few small transactions."""


@dataclass(slots=True)
class Pace:
    """The amount of work that this machine executes in about the target time.

    Attributes:
        work: The budget of the next block, in the units of `execution.work`.
    """

    work: int = 50_000

    def executed(self, work: int, took_s: float) -> None:
        """Adjusts the budget from the CPU time that a block took.

        A block that was less than half full is ignored unless it took too long, because most of its
        time is fixed cost. One block changes the budget only a little, since it may have waited for
        other work.
        """
        if took_s > _TARGET_S or 2 * work >= self.work:
            fits = int(work * _TARGET_S / max(took_s, 1e-6))
            self.work = max(_LEAST, self.work // 2, min(fits, 2 * self.work))

"""How far a mirror has followed its node, and what holds it up."""

from dataclasses import dataclass
from enum import StrEnum

from twinledger.client.records.chain import NodeStatus
from twinledger.ledger.errors import LedgerError


class Phase(StrEnum):
    """The work that a follower is doing."""

    STARTING = "starting"
    """It has not heard from its node yet."""
    COPYING = "copying"
    """It takes history and then the whole state; meanwhile it answers no question."""
    FOLLOWING = "following"
    """It stores blocks as they are certified."""
    WAITING = "waiting"
    """An error holds it up; it serves what it has, and tries again."""


@dataclass(frozen=True, slots=True)
class Progress:
    """A follower's state at one moment.

    Attributes:
        phase: The work that it is doing.
        height: The height of the state that it serves; None while it has none.
        history_height: The height of its newest block; None without any.
        certified_height: The newest certified height that the node has proven; None before that.
        error: The reason why it is waiting; None in every other phase.
        node: The node's newest status; None while the node is silent.
    """

    phase: Phase = Phase.STARTING
    height: int | None = None
    history_height: int | None = None
    certified_height: int | None = None
    error: LedgerError | None = None
    node: NodeStatus | None = None

    @property
    def lag(self) -> int | None:
        """The number of certified blocks that it has not stored yet; None if that is unknown."""
        if self.certified_height is None:
            return None
        stored = -1 if self.history_height is None else self.history_height
        return max(0, self.certified_height - stored)

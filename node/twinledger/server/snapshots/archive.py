"""Holds pruning back until the member's archive has confirmed that it has the blocks.

The confirmation is kept in memory only. Forgetting it is safe, because a node that starts prunes
nothing until the next one; and so none outlives a recovery that cuts its block off.
"""

from dataclasses import dataclass


@dataclass(slots=True)
class Archive:
    """The progress of the mirror that the operator has named. Used by the event loop only."""

    identity: str | None
    """The mirror's identity; None if pruning waits for nobody."""
    _confirmed: int | None = None
    _held_back: int = 0
    """The number of blocks that would be pruned by now but for the archive."""

    def confirm(self, identity: str, height: int) -> bool:
        """Notes a confirmation, and returns whether pruning waits for this identity.

        A lower height replaces a higher one: the mirror may have lost its database.
        """
        if identity == self.identity:
            self._confirmed = height
        return identity == self.identity

    def limit(self, oldest: int, wanted: int) -> int:
        """Returns the oldest block to keep, given the oldest now kept and the one that could be."""
        if self.identity is None:
            return wanted
        unconfirmed = 0 if self._confirmed is None else self._confirmed + 1
        allowed = min(wanted, max(oldest, unconfirmed))
        self._held_back = wanted - allowed
        return allowed

    def warnings(self) -> list[str]:
        """Returns a warning while blocks are kept only because they are not confirmed."""
        if not self._held_back:
            return []
        progress = (
            "nothing since this node started"
            if self._confirmed is None
            else f"only the blocks up to {self._confirmed}"
        )
        warning = (
            f"Pruning waits for the archive {self.identity}, which has confirmed {progress} "
            f"(blocks held back: {self._held_back}). Bring that mirror up to date, or remove "
            "storage.archive from node.toml to prune without it."
        )
        return [warning]

"""The signing rule: which heads this node signs, and in which order.

Sizes are signed in ascending order. Only the newest signed head may be signed again, with a later
time. No head is signed before its entries are durable in this node's own log, and none beyond a
change of the witnesses that is not certified yet. So the head of a change can be signed again for
as long as it waits for its certificate, whatever happens to this node meanwhile: witnesses that
have moved on can never block a change.

Every executed height is signed, in batches. One signing mark on disk, the newest head of the batch,
covers the whole batch. A node that has fallen far behind signs only its newest head, which the
other witnesses have signed too, or will sign.
"""

from __future__ import annotations

from typing import Final

from twinledger.core.consortium.heads.own_heads import OwnHeads
from twinledger.core.ledger.errors import Code, LedgerError, invariant
from twinledger.core.ledger.heads.checkpoint import Checkpoint

MAX_BATCH: Final = 64
"""The most heads that are signed at once. Each takes about 30 microseconds."""


class SigningRule:
    """Tracks the newest signed head and decides which heads may be signed next."""

    def __init__(self, own: OwnHeads, signed: Checkpoint | None) -> None:
        """``signed`` is the newest head ever signed with this key."""
        self._own = own
        self.signed = signed
        self.check_own()

    @property
    def signed_size(self) -> int:
        """The size of the newest signed head; 0 if none was signed yet."""
        return self.signed.size if self.signed is not None else 0

    def check_own(self) -> None:
        """Checks that the newest signed head matches the executed head of its size.

        Raises:
            LedgerError: DIVERGED. Whatever changed the history below the signed head, this node
                must stop: its next signature would be evidence against it.
        """
        if self.signed is not None and self._own.differs(self.signed):
            detail = f"it had signed another head of size {self.signed.size}"
            raise LedgerError(Code.DIVERGED, detail)

    def batch(self, durable_size: int, barrier: int | None) -> tuple[Checkpoint, ...]:
        """Returns the heads to sign now, sizes ascending.

        Args:
            durable_size: One more than the last index that is durable in this node's log.
            barrier: The size of an uncertified change of the witnesses, if there is one. No larger
                head is signed.
        """
        last = min(self._own.size, durable_size, barrier or durable_size)
        first = self.signed_size + 1
        if last - first >= MAX_BATCH:
            first = last
        return tuple([self._own.head(size) for size in range(first, last + 1)])

    def again(self, durable_size: int) -> tuple[Checkpoint, ...]:
        """Returns the newest signed head, if it may be signed again with the current time."""
        if self.signed is None or self.signed_size > min(self._own.size, durable_size):
            return ()
        return (self.signed,)

    def note(self, heads: tuple[Checkpoint, ...]) -> None:
        """Records that these heads were signed. Called after their signing mark was synced."""
        invariant(bool(heads) and heads[-1].size >= self.signed_size, "signed sizes ascend")
        self.signed = heads[-1]

"""Keeps public samples out of a leader's blocks behind a transaction that may make them private.

They were admitted before anybody knew. They wait until that transaction is executed, which has the
pool screened again.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from twinledger.ledger.names import TwinId
from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.fair_queue import Account
from twinledger.node.ordering.pool import Pending, Pool

ANY_TWIN: Final = TwinId("")
DEFERRALS_MAX: Final = 3
"""Or anybody could keep a twin's samples out, with transactions that fail."""


@dataclass(slots=True)
class _Noted:
    sampled: set[TwinId]
    turned: set[TwinId]
    deferrals: int = 0


@dataclass(slots=True)
class Deferring:
    """Used by the event loop only."""

    pool: Pool
    _noted: dict[TransactionId, _Noted] = field(default_factory=dict)
    _turning: dict[TwinId, int] = field(default_factory=dict)
    """The last proposed block that may make each twin's series private."""
    _awaited: int = 0

    def note(self, key: TransactionId, sampled: set[TwinId], turned: set[TwinId]) -> None:
        """Notes the twins that a pending transaction has samples of, and may make private."""
        if len(self._noted) > 2 * len(self.pool):
            self._noted = {each: it for each, it in self._noted.items() if each in self.pool}
        if sampled or turned:
            self._noted.setdefault(key, _Noted(sampled, turned))

    def waits(self, executed: int, proposed: int) -> bool:
        """Returns whether a proposed block must be executed before the next one is cut."""
        return executed < min(self._awaited, proposed)

    def cut(self, taken: Sequence[Pending], executed: int, proposed: int) -> Sequence[Pending]:
        """Returns those that the next block may have, and queues the others again, in order."""
        if not self._noted:
            return taken
        self._turning = {it: at for it, at in self._turning.items() if executed < at <= proposed}
        block, deferred, accounts = [], [], set[Account]()
        for pending in taken:
            noted = self._noted.get(pending.id)
            if (noted and self._defers(noted)) or pending.account in accounts:
                accounts.add(pending.account)
                deferred.append(pending.id)
                continue
            block.append(pending)
            if noted and noted.turned:
                self._turning |= dict.fromkeys(noted.turned, proposed + 1)
        self._awaited = max(self._turning.values()) if deferred else 0
        self.pool.requeue(deferred, self.pool.leadership)
        return block

    def _defers(self, noted: _Noted) -> bool:
        if not noted.sampled or self._turning.keys().isdisjoint((*noted.sampled, ANY_TWIN)):
            return False
        noted.deferrals += 1
        return noted.deferrals <= DEFERRALS_MAX

"""Keeps public samples out of a leader's blocks behind a transaction that may make them private.

They were admitted before anybody knew. They wait until that transaction is executed, which has the
pool screened again. Those that remain then get the next block to themselves, or anybody could keep
a twin's samples out with transactions that fail.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.pool import Pending, Pool

ANY_TWIN: Final = TwinId("")


class _Noted(NamedTuple):
    sampled: set[TwinId]
    turned: set[TwinId]


_NOTHING: Final = _Noted(set(), set())


@dataclass(slots=True)
class SampleDeferrer:
    """Used by the event loop only."""

    pool: Pool
    _noted: dict[TransactionId, _Noted] = field(default_factory=dict)
    _turning: dict[TwinId, int] = field(default_factory=dict)
    """The last proposed block that may make each twin's series private."""
    _awaited: int = 0
    _due: list[Pending] = field(default_factory=list)
    """The deferred transactions for the block after the awaited one."""

    def note(self, key: TransactionId, sampled: set[TwinId], turned: set[TwinId]) -> None:
        """Notes the twins that a pending transaction has samples of, and may make private."""
        if len(self._noted) > 2 * len(self.pool):
            self._noted = {
                transaction_id: noted
                for transaction_id, noted in self._noted.items()
                if transaction_id in self.pool
            }
        if sampled or turned:
            self._noted.setdefault(key, _Noted(sampled, turned))

    def waits(self, executed: int, proposed: int) -> bool:
        """Returns whether a proposed block must be executed before the next one is cut."""
        return executed < min(self._awaited, proposed)

    def take(self, limits: tuple[int, int, int], executed: int, proposed: int) -> list[Pending]:
        """Takes the next block from the pool, within the limits of `Pool.take`."""
        due = self.pool.take_out_of_turn(self._due)
        self._due = []
        taken = due or self.pool.take(*limits)
        if not self._noted:
            return taken
        # The last block that was taken may not have been proposed.
        heights = ((twin_id, min(at, proposed)) for twin_id, at in self._turning.items())
        self._turning = {twin_id: at for twin_id, at in heights if at > executed}
        block = []
        deferred = []
        accounts = set[Account]()
        for pending in taken:
            sampled, turned = self._noted.get(pending.id, _NOTHING)
            is_behind = sampled and not self._turning.keys().isdisjoint((*sampled, ANY_TWIN))
            if is_behind or pending.account in accounts:
                accounts.add(pending.account)
                deferred.append(pending)
            else:
                block.append(pending)
                self._turning |= dict.fromkeys(turned, proposed + 1)
        self._awaited = max(self._turning.values()) if deferred else 0
        self._due = [] if due else self._samples_first(deferred)
        self.pool.requeue((pending.id for pending in deferred), self.pool.leadership)
        return block

    def _samples_first(self, deferred: Sequence[Pending]) -> list[Pending]:
        """Returns each account's transactions up to one that may turn a twin, which comes last."""
        plain = []
        turning = dict[Account, Pending]()
        for pending in deferred:
            if self._noted.get(pending.id, _NOTHING).turned:
                turning.setdefault(pending.account, pending)
            elif pending.account not in turning:
                plain.append(pending)
        return [*plain, *turning.values()]

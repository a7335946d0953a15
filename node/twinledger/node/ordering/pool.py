"""What waits to be ordered: bounded, each transaction once, shared fairly among those who sign.

A transaction enters when a client or a peer brings it and leaves only when a block this node
executed settles it, or block time passes its expiry. Which of them the leader was given is
remembered by leadership (term and leader), so that a new leader is given all and nothing is lost
with an old one.

Each transaction uses a part of the pool: of its number, its bytes or its work, whichever is the
largest. Whoever brings many leaves room to others, and they take turns to be ordered. Those of whom
the leader has refused something wait beside the others, whom that does not hold up.
"""

import heapq
import itertools
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Final

from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.transaction import TransactionId
from twinledger.node.ordering.turns import Account, Turns

RETRY_AFTER_FULL_US: Final = 200_000
WORK_MAX: Final = 5_000_000
"""Of all that waits, in microseconds: nobody waits for long behind it."""
_ORDERED_S: Final = 20.0
"""A leader may take so long for a full pool. Small transactions cost much besides their work."""
_NEXT_S: Final = 0.5
"""How long a node that found no room may take to bring the same again."""
_WHOLE: Final = 1 << 40
"""The pool. Parts of it are integers, so that nothing is left of what was added and removed."""
_TURN: Final = _WHOLE >> 10
"""What is taken of one party before it is the next one's turn: some small transactions."""


@dataclass(frozen=True, slots=True)
class Pending:
    """One transaction that waits."""

    id: TransactionId
    raw: bytes
    expires_at_us: int
    work: int
    account: Account
    part: int
    """Of the pool."""
    came_s: float
    """When it came here; monotonic seconds."""
    behind_s: float = 0.0
    """How long a leader may take for what waited here when it came."""
    refusal: tuple[str, str] | None = None
    """The last leader that did not take it, and the code it gave."""
    number: int = 0
    """Rises with each that comes."""


@dataclass(slots=True)
class Pool:
    """The waiting transactions, in the order they came."""

    max_transactions: int
    max_bytes: int
    total_bytes: int = 0
    now_s: Callable[[], float] = time.monotonic
    _pending: dict[TransactionId, Pending] = field(default_factory=dict)
    _numbers: Iterator[int] = field(default_factory=itertools.count)
    _used: Counter[Hashable] = field(default_factory=Counter)
    """The parts of the pool that parties use, identities, and each of these through one node; that
    of all is at ()."""
    _by_expiry: list[tuple[int, TransactionId]] = field(default_factory=list)
    """A heap. What was settled stays in it until it is half of all."""
    _unhanded: Turns[TransactionId] = field(default_factory=lambda: Turns(_TURN))
    """Those the current leadership has not been given."""
    _refused: Turns[TransactionId] = field(default_factory=lambda: Turns(_TURN))
    """The same, of identities of whom it has refused something that waits."""
    _leadership: tuple[int, str] | None = None
    _next: dict[Hashable, dict[Hashable, float]] = field(default_factory=dict)
    """Of each party the nodes through which it has nothing here and found no room, and until when
    that counts."""

    def __len__(self) -> int:
        return len(self._pending)

    def __contains__(self, transaction_id: TransactionId) -> bool:
        return transaction_id in self._pending

    def get(self, transaction_id: TransactionId) -> Pending | None:
        """Return a waiting transaction."""
        return self._pending.get(transaction_id)

    @property
    def oldest(self) -> Pending | None:
        """The transaction that has waited longest; None when none waits."""
        return next(iter(self._pending.values()), None)

    def add(
        self,
        transaction_id: TransactionId,
        raw: bytes,
        expires_at_us: int,
        work: int,
        account: Account,
    ) -> None:
        """Take charge of a transaction; nothing happens when it waits already.

        Raises:
            LedgerError: POOL_FULL, with a retry delay.
        """
        if transaction_id in self._pending:
            return
        part = self._part(len(raw), work)
        if not self._is_next(account) or not self._has_room(account, part):
            if not self._used[_of_node(account)]:
                self._next.setdefault(account.party, {})[account.through] = self.now_s() + _NEXT_S
            raise LedgerError(
                Code.POOL_FULL,
                f"{len(self._pending)} transactions of {self.total_bytes} bytes wait here, and"
                f" {account.member} may add none now",
                retry_after_us=RETRY_AFTER_FULL_US,
            )
        self._next.get(account.party, {}).pop(account.through, None)
        behind_s = _ORDERED_S * self._used[()] / _WHOLE
        pending = Pending(
            transaction_id,
            raw,
            expires_at_us,
            work,
            account,
            part,
            self.now_s(),
            behind_s,
            number=next(self._numbers),
        )
        self._pending[transaction_id] = pending
        self._use(pending, part)
        (self._refused if account in self._refused else self._unhanded).add(account, transaction_id)
        heapq.heappush(self._by_expiry, (expires_at_us, transaction_id))

    def remove(self, transaction_id: TransactionId) -> None:
        """Forget a settled transaction."""
        pending = self._pending.pop(transaction_id, None)
        if pending is None:
            return
        self._use(pending, -pending.part)
        self._unhanded.remove(pending.account, transaction_id)
        self._refused.remove(pending.account, transaction_id)
        if len(self._by_expiry) > 2 * len(self._pending):
            self._by_expiry = [(each.expires_at_us, each.id) for each in self._pending.values()]
            heapq.heapify(self._by_expiry)

    def follow(self, leadership: tuple[int, str] | None) -> None:
        """Note who leads now; whoever else was given transactions counts no more."""
        if leadership == self._leadership:
            return
        self._leadership = leadership
        self._unhanded, self._refused = Turns(_TURN), Turns(_TURN)
        for pending in self._pending.values():
            self._unhanded.add(pending.account, pending.id)

    @property
    def leadership(self) -> tuple[int, str] | None:
        """Term and leader that what was taken was given to."""
        return self._leadership

    def take(self, max_transactions: int, max_bytes: int, max_work: int) -> list[Pending]:
        """Return what the leader is to be given next, and count it as given.

        Parties take turns, and so do the identities of each; what one identity signed keeps its
        order. At least one when any waits, however large.
        """
        taken, size, work = list[Pending](), 0, 0
        while self._unhanded:
            pending = self._pending[self._unhanded.next()]
            size += len(pending.raw)
            work += pending.work
            if taken and (len(taken) >= max_transactions or size > max_bytes or work > max_work):
                break
            self._unhanded.take(pending.account, pending.id, pending.part)
            taken.append(pending)
        return taken

    def give_back(
        self, transaction_ids: Iterable[TransactionId], leadership: tuple[int, str] | None
    ) -> None:
        """Count these as not given to the leader: it could not be reached, or did not order them.

        Nothing happens when another leads by now: all were to be given to that one anew, and maybe
        have been.
        """
        if leadership != self._leadership:
            return
        for account, own in self._by_account(transaction_ids).items():
            self._unhanded.put_back(account, own, self._number)

    def hold_back(
        self, refused: dict[TransactionId, str], leadership: tuple[int, str] | None
    ) -> None:
        """Have what the leader refused, with these codes, wait until `try_again`.

        Whatever else waits of the same identities waits behind it: what one signed keeps its order.
        """
        if leadership is None or leadership != self._leadership:
            return
        for account, own in self._by_account(refused).items():
            for transaction_id in own:
                refusal = leadership[1], refused[transaction_id]
                self._pending[transaction_id] = replace(
                    self._pending[transaction_id], refusal=refusal
                )
            self._refused.put_back(account, [*own, *self._unhanded.leave(account)], self._number)

    def try_again(self, max_transactions: int, max_bytes: int) -> int:
        """Have some of those held back wait for the leader; return how many.

        At least one when any is held back, however large.
        """
        count, size = 0, 0
        while self._refused and count < max_transactions:
            pending = self._pending[self._refused.next()]
            size += len(pending.raw)
            if count and size > max_bytes:
                break
            self._refused.take(pending.account, pending.id, pending.part)
            self._unhanded.add(pending.account, pending.id)
            count += 1
        return count

    def left_over(self, raws: Collection[bytes]) -> None:
        """Have those ordered again for which a block had no room."""
        if raws:
            known = {pending.raw: pending.id for pending in self._pending.values()}
            self.give_back((known[raw] for raw in raws if raw in known), self._leadership)

    @property
    def waiting(self) -> bool:
        """Whether there is anything the leader has not been given."""
        return bool(self._unhanded)

    def expired(self, block_time_us: int) -> Iterator[Pending]:
        """Remove and yield those whose expiry block time has passed."""
        while self._by_expiry and self._by_expiry[0][0] < block_time_us:
            _, transaction_id = heapq.heappop(self._by_expiry)
            pending = self._pending.get(transaction_id)
            if pending is not None:
                self.remove(transaction_id)
                yield pending

    def _by_account(
        self, transaction_ids: Iterable[TransactionId]
    ) -> dict[Account, list[TransactionId]]:
        """Return those that still wait, by whose they are."""
        found = defaultdict[Account, list[TransactionId]](list)
        for transaction_id in transaction_ids:
            if transaction_id in self._pending:
                found[self._pending[transaction_id].account].append(transaction_id)
        return found

    def _number(self, transaction_id: TransactionId) -> int:
        return self._pending[transaction_id].number

    def _part(self, size: int, work: int) -> int:
        return max(
            _WHOLE // self.max_transactions,
            _WHOLE * size // self.max_bytes,
            _WHOLE * work // WORK_MAX,
        )

    def _is_next(self, account: Account) -> bool:
        """Whether no other node has waited longer for room for the same party.

        A party that fills the pool through one node would else keep out what it signed and another
        node brings, for as long as it likes; and that node would blame the leader.
        """
        waiting, now_s = self._next.get(account.party, {}), self.now_s()
        for node, until_s in list(waiting.items()):
            if until_s >= now_s:
                return node == account.through
            del waiting[node]
        self._next.pop(account.party, None)
        return True

    def _has_room(self, account: Account, part: int) -> bool:
        """Whether there is room for one more transaction of an identity.

        A party may use as much as it leaves free, an identity as much as it leaves to its party,
        and through one node as much as it leaves to itself. So there is always room for whoever has
        nothing here, however many others want all (Choudhury and Hahne, "Dynamic queue length
        thresholds", 1998).
        """
        free = _WHOLE - self._used[()]
        of_party = self._used[account.party]
        if not of_party:
            return free >= _WHOLE // self.max_transactions
        left_to_party = free - of_party - 2 * part
        left_to_identity = left_to_party - self._used[account[:2]] - part
        return self._used[account] + part <= left_to_identity

    def _use(self, pending: Pending, part: int) -> None:
        account = pending.account
        for user in ((), account.party, _of_node(account), account[:2], account):
            self._used[user] += part
            if not self._used[user]:
                del self._used[user]
        self.total_bytes += len(pending.raw) if part > 0 else -len(pending.raw)


def _of_node(account: Account) -> Account:
    """For whom the parts are counted that a party uses through one node."""
    return account._replace(member=None)

"""The pool of pending transactions: bounded, without duplicates, shared fairly among authors.

A transaction enters when a client or a peer submits it. It leaves only when a block that this node
executed settles it, or block time passes its expiry. The pool remembers which transactions were
handed to the current leadership (term and leader). A new leader is handed all of them again, so
nothing is lost with an old one.

Each transaction uses a part of the pool: its share of the count, the bytes or the work, whichever
is largest. An author with many transactions must leave room for others, and authors take turns to
be ordered. Authors with a transaction that the leader refused wait in a separate queue, so that
they do not delay the others.

The work of rules is known only after execution. It is charged to its author's turns then, and
forecast for the size of later blocks.

A caller reserves room for its transactions as soon as they are read, on its own account, because
their authors are not known yet. So an overloaded node refuses without parsing, and what waits for
its signature check is bounded and shared like what waits for a block.
"""

import heapq
import itertools
import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.transaction import TransactionId
from twinledger.server.ordering.fair_queue import Account, FairQueue

RETRY_AFTER_FULL_US: Final = 200_000
WORK_MAX: Final = 5_000_000
"""The work of all pending transactions, in microseconds, so that none waits for long."""
_ORDERED_S: Final = 20.0
"""The time a leader may take for a full pool. Small transactions cost more than their work."""
_NEXT_S: Final = 0.5
"""How long a node that got POOL_FULL keeps its position in line while it retries."""
_WHOLE: Final = 1 << 40
"""The size of the whole pool. Parts are integers, so that no rounding errors accumulate."""
_CROWDED: Final = _WHOLE >> 3
"""The use at which an identity may have half of all that it can get."""
_TURN: Final = _WHOLE >> 10
"""The part that one party may have ordered per turn: a few small transactions."""

_KEPT: Final = 0.75
"""The part of a forecast that outlasts a cheaper block. Rules act in bursts, so it falls slowly."""


class Totals(NamedTuple):
    """The work of all executed transactions of a party, and that of their rules."""

    own: int = 0
    rules: int = 0


@dataclass(slots=True)
class RuleCosts:
    """Forecasts and totals by party, not by identity: a new identity must not begin as cheap.

    A transaction's bytes show only its own work, and its rules may cost a thousand times that. A
    leader that ignored them would make blocks of which most is left over, stored again and
    overtaken. Nothing here is agreed: a wrong forecast costs time, and changes no outcome.
    """

    _ratios: dict[Hashable, float] = field(default_factory=dict)
    """The expected work of rules for each unit of a transaction's own work."""
    _totals: dict[Hashable, Totals] = field(default_factory=dict)

    def executed(self, party: Hashable, own: int, rules: int) -> None:
        """Learns from a party's transactions in one block."""
        self._ratios[party] = max(rules / max(own, 1), self._ratios.get(party, 0.0) * _KEPT)
        before = self.totals(party)
        self._totals[party] = Totals(before.own + own, before.rules + rules)

    def expected(self, party: Hashable, own: int) -> int:
        """Returns the work that a party's transaction is expected to have, with its rules."""
        return own + int(own * self._ratios.get(party, 0.0))

    def totals(self, party: Hashable) -> Totals:
        """Returns a party's work since this node started."""
        return self._totals.get(party, _NOTHING)

    def rule_work_since(self, party: Hashable, before: Totals, own_max: int) -> int:
        """Returns the work of a party's rules since `before`, for at most `own_max` of own work."""
        now = self.totals(party)
        return (now.rules - before.rules) * own_max // max(now.own - before.own, own_max)


_NOTHING: Final = Totals()


class Pending(NamedTuple):
    """One pending transaction."""

    id: TransactionId
    raw: bytes
    expires_at_us: int
    work: int
    account: Account
    part: int
    """The part of the pool that it uses."""
    arrived_s: float
    """When it arrived here, in monotonic seconds."""
    backlog_s: float = 0.0
    """The time that a leader may take for the transactions that were pending when it arrived."""
    refusal: tuple[str, str] | None = None
    """The last leader that refused it, and the error code."""
    number: int = 0
    """Its sequence number in the order of arrival."""
    executed_before: Totals = Totals()
    """Its party's executed work when it arrived."""


@dataclass(slots=True)
class _Use:
    """The parts of the pool that are in use.

    Hundreds of transactions of one account come and go between two questions for room. So their
    parts are summed by account, and added to the shares only when those are read.

    Attributes:
        total: The sum of all parts.
        latest_parts: For accounts that use a part, the part that their latest transaction needed.
            Current only after `shares` was called.
    """

    total: int = 0
    latest_parts: dict[Account, int] = field(default_factory=dict)
    _shares: dict[Hashable, int] = field(default_factory=dict)
    _changes: defaultdict[Account, int] = field(default_factory=lambda: defaultdict(int))

    def add(self, account: Account, part: int) -> None:
        """Adds a part, which may be negative, to an account's use."""
        self.total += part
        self._changes[account] += part

    def shares(self) -> dict[Hashable, int]:
        """Returns the parts in use: per party, per identity, and for both per forwarding node."""
        shares = self._shares
        while self._changes:
            account, part = self._changes.popitem()
            for user in (account.party, _of_node(account), account[:2], account):
                if share := shares.get(user, 0) + part:
                    shares[user] = share
                else:
                    shares.pop(user, None)
            if account not in shares:
                self.latest_parts.pop(account, None)
        return shares


@dataclass(slots=True)
class Pool:
    """The pending transactions, in the order of arrival."""

    max_transactions: int
    max_bytes: int
    total_bytes: int = 0
    total_work: int = 0
    now_s: Callable[[], float] = time.monotonic
    _rule_costs: RuleCosts = field(default_factory=RuleCosts)
    _pending: dict[TransactionId, Pending] = field(default_factory=dict)
    _ids: dict[bytes, TransactionId] = field(default_factory=dict)
    """The ids of the pending transactions, by their bytes."""
    _numbers: Iterator[int] = field(default_factory=itertools.count)
    _use: _Use = field(default_factory=_Use)
    _by_expiry: list[tuple[int, TransactionId]] = field(default_factory=list)
    """A heap. Settled transactions stay in it until they make up half of it."""
    _unhanded: FairQueue[TransactionId] = field(default_factory=lambda: FairQueue(_TURN))
    """The transactions that have not been handed to the current leadership."""
    _refused: FairQueue[TransactionId] = field(default_factory=lambda: FairQueue(_TURN))
    """The same, for identities with a pending transaction that this leadership refused."""
    _leadership: tuple[int, str] | None = None
    _next: dict[Hashable, dict[Hashable, float]] = field(default_factory=dict)
    """Per party, the nodes that got POOL_FULL while they had none of its transactions here, each
    with the time until which it keeps its position in line.
    """

    def __len__(self) -> int:
        return len(self._pending)

    def __contains__(self, transaction_id: TransactionId) -> bool:
        return transaction_id in self._pending

    def get(self, transaction_id: TransactionId) -> Pending | None:
        """Returns a pending transaction, or None."""
        return self._pending.get(transaction_id)

    def with_bytes(self, raw: bytes) -> Pending | None:
        """Returns the pending transaction that has exactly these bytes, or None."""
        transaction_id = self._ids.get(raw)
        return None if transaction_id is None else self._pending[transaction_id]

    @property
    def oldest(self) -> Pending | None:
        """The transaction that has waited longest; None if the pool is empty.

        Its `backlog_s` includes the rules that its own party has caused since, which it may have
        had to wait for. At most a full pool was ahead of it, so more does not excuse a leader.
        """
        oldest = next(iter(self._pending.values()), None)
        if oldest is None:
            return None
        party, before = oldest.account.party, oldest.executed_before
        work = self._rule_costs.rule_work_since(party, before, WORK_MAX)
        return oldest._replace(backlog_s=oldest.backlog_s + _ORDERED_S * work / WORK_MAX)

    def reserve(self, account: Account, raws: Iterable[bytes]) -> list[int]:
        """Reserves room for as many leading transactions as fit, and returns their parts.

        Their work is not known before they are parsed. In a crowded pool each is taken to need as
        much as the account's latest. Otherwise costly ones would be parsed only to be refused.
        """
        if not self._is_next(account):
            return []
        is_crowded = self._use.total >= _CROWDED and account in self._use.shares()
        least = self._use.latest_parts.get(account, 0) if is_crowded else 0
        least = max(least, self._part(0, 0))
        max_bytes = self.max_bytes
        parts = [max(least, _WHOLE * size // max_bytes) for size in map(len, raws)]
        before = [0, *itertools.accumulate(parts)]
        # No transaction has room once an earlier one has none.
        count = bisect_left(
            range(len(parts)), True, key=lambda n: not self._has_room(account, parts[n], before[n])
        )
        if count:
            self._leave_line(account)
            self._use.add(account, before[count])
        return parts[:count]

    def release(self, account: Account, reserved: int) -> None:
        """Frees room that `reserve` gave to an account."""
        if reserved:
            self._use.add(account, -reserved)

    def refuse(self, account: Account) -> LedgerError:
        """Returns POOL_FULL with a retry delay, and puts a node that has nothing here in line."""
        if _of_node(account) not in self._use.shares():
            self._next.setdefault(account.party, {})[account.through] = self.now_s() + _NEXT_S
        detail = (
            f"{len(self._pending)} transactions of {self.total_bytes} bytes wait here, and"
            f" {account.member} may add none now"
        )
        return LedgerError(Code.POOL_FULL, detail, retry_after_us=RETRY_AFTER_FULL_US)

    def add(
        self,
        transaction_id: TransactionId,
        raw: bytes,
        expires_at_us: int,
        work: int,
        account: Account,
        reserved: int = 0,
    ) -> None:
        """Adds a transaction; does nothing if it is already pending.

        `reserved` is the part that this account had reserved for it and has just released. A
        transaction that needs no more is added however the pool has filled since.

        Raises:
            LedgerError: POOL_FULL, with a retry delay.
        """
        if transaction_id in self._pending:
            return
        size = len(raw)
        use = self._use
        part = self._part(size, work)
        if part > reserved:
            if not self._is_next(account) or not self._has_room(account, part):
                if account in use.shares():
                    use.latest_parts[account] = part
                raise self.refuse(account)
            self._leave_line(account)
        use.latest_parts[account] = part
        self._pending[transaction_id] = Pending(
            transaction_id,
            raw,
            expires_at_us,
            work,
            account,
            part,
            self.now_s(),
            _ORDERED_S * use.total / _WHOLE,
            None,
            next(self._numbers),
            self._rule_costs.totals(account.party),
        )
        self._ids[raw] = transaction_id
        use.add(account, part)
        self.total_bytes += size
        self.total_work += work
        (self._refused if account in self._refused else self._unhanded).add(account, transaction_id)
        heapq.heappush(self._by_expiry, (expires_at_us, transaction_id))

    def remove(self, *transaction_ids: TransactionId) -> list[Pending]:
        """Removes settled transactions, and returns those that were pending."""
        pop = self._pending.pop
        removed = [
            pending for transaction_id in transaction_ids if (pending := pop(transaction_id, None))
        ]
        for pending in removed:
            self._ids.pop(pending.raw, None)
            self._use.add(pending.account, -pending.part)
            self.total_bytes -= len(pending.raw)
            self.total_work -= pending.work
        for queue in filter(None, (self._unhanded, self._refused)):
            for pending in removed:
                queue.remove(pending.account, pending.id)
        if len(self._by_expiry) > 2 * len(self._pending):
            self._by_expiry = [
                (pending.expires_at_us, pending.id) for pending in self._pending.values()
            ]
            heapq.heapify(self._by_expiry)
        return removed

    def follow(self, leadership: tuple[int, str] | None) -> None:
        """Records the current leadership. After a change, all transactions are queued again."""
        if leadership == self._leadership:
            return
        self._leadership = leadership
        self._unhanded, self._refused = FairQueue(_TURN), FairQueue(_TURN)
        for pending in self._pending.values():
            self._unhanded.add(pending.account, pending.id)

    @property
    def leadership(self) -> tuple[int, str] | None:
        """Term and leader under which the taken transactions were proposed."""
        return self._leadership

    def take(self, max_transactions: int, max_bytes: int, max_work: int) -> list[Pending]:
        """Returns the next transactions for the leader, and marks them as handed over.

        Parties take turns, and so do the identities within each; the transactions of one identity
        keep their order. Returns at least one if any is waiting, however large.
        """
        taken = list[Pending]()
        size = 0
        work = 0
        for pending in self._drain(self._unhanded):
            size += len(pending.raw)
            work += self.expected_work(pending)
            if taken and (len(taken) >= max_transactions or size > max_bytes or work > max_work):
                break
            taken.append(pending)
        return taken

    def take_out_of_turn(self, wanted: Sequence[Pending]) -> list[Pending]:
        """Takes the `wanted` transactions that still wait, as `take` does but out of turn."""
        waiting = set(self._unhanded) if wanted else ()
        taken = [self._pending[pending.id] for pending in wanted if pending.id in waiting]
        for pending in taken:
            self._unhanded.remove(pending.account, pending.id)
        return taken

    def expected_work(self, pending: Pending) -> int:
        """Returns a transaction's work, with the forecast for its rules."""
        return self._rule_costs.expected(pending.account.party, pending.work)

    def executed(self, work: Iterable[tuple[Account, int, int]]) -> None:
        """Takes note of a block: for each author its account, its own work and its rules' work.

        Call it after `left_over`: only those who wait can be charged.
        """
        by_party = defaultdict[Hashable, Totals](Totals)
        for account, own, rules in work:
            self._unhanded.charge(account, _WHOLE * rules // WORK_MAX)
            earlier = by_party[account.party]
            by_party[account.party] = Totals(earlier.own + own, earlier.rules + rules)
        for party, totals in by_party.items():
            self._rule_costs.executed(party, *totals)

    def requeue(
        self, transaction_ids: Iterable[TransactionId], leadership: tuple[int, str] | None
    ) -> None:
        """Queues transactions again that did not reach the leader, or that it did not order.

        Does nothing if the leadership has changed since: all transactions were queued again for the
        new leader, and may already have been handed to it.
        """
        if leadership != self._leadership:
            return
        for account, own in self._by_account(transaction_ids).items():
            self._unhanded.put_back(account, own, self._number)

    def hold_back(
        self, refused: dict[TransactionId, str], leadership: tuple[int, str] | None
    ) -> None:
        """Holds back the transactions that the leader refused, with their codes, until `try_again`.

        Other transactions of the same identities wait behind them, so that their order is kept.
        """
        if leadership is None or leadership != self._leadership:
            return
        for account, own in self._by_account(refused).items():
            for transaction_id in own:
                refusal = leadership[1], refused[transaction_id]
                pending = self._pending[transaction_id]
                self._pending[transaction_id] = pending._replace(refusal=refusal)
            self._refused.put_back(account, [*own, *self._unhanded.leave(account)], self._number)

    def try_again(self, max_transactions: int, max_bytes: int) -> int:
        """Queues a batch of held-back transactions for the leader again, and returns how many.

        At least one if any is held back, however large.
        """
        count, size = 0, 0
        for pending in self._drain(self._refused):
            size += len(pending.raw)
            if count >= max_transactions or (count and size > max_bytes):
                break
            self._unhanded.add(pending.account, pending.id)
            count += 1
        return count

    def left_over(self, raws: Collection[bytes]) -> None:
        """Queues the transactions again for which a block had no room."""
        self.requeue((self._ids[raw] for raw in raws if raw in self._ids), self._leadership)

    @property
    def waiting(self) -> bool:
        """Whether any transaction is queued to be handed to the leader."""
        return bool(self._unhanded)

    def unhanded(self) -> list[Pending]:
        """Returns the transactions that the current leader does not have."""
        return [
            self._pending[transaction_id]
            for transaction_id in itertools.chain(self._unhanded, self._refused)
        ]

    def expired(self, block_time_us: int) -> Iterator[Pending]:
        """Removes and yields the transactions that have expired by this block time."""
        while self._by_expiry and self._by_expiry[0][0] < block_time_us:
            _, transaction_id = heapq.heappop(self._by_expiry)
            pending = self._pending.get(transaction_id)
            if pending is not None:
                self.remove(transaction_id)
                yield pending

    def _drain(self, queue: FairQueue[TransactionId]) -> Iterator[Pending]:
        """Yields the transactions of a queue as `FairQueue.drain` does, and charges their parts."""
        pending = self._pending
        return map(
            pending.__getitem__, queue.drain(lambda transaction_id: pending[transaction_id].part)
        )

    def _by_account(
        self, transaction_ids: Iterable[TransactionId]
    ) -> dict[Account, list[TransactionId]]:
        """Groups the transactions that are still pending by account."""
        groups = defaultdict[Account, list[TransactionId]](list)
        for transaction_id in transaction_ids:
            if transaction_id in self._pending:
                groups[self._pending[transaction_id].account].append(transaction_id)
        return groups

    def _number(self, transaction_id: TransactionId) -> int:
        return self._pending[transaction_id].number

    def _part(self, size: int, work: int) -> int:
        return max(
            _WHOLE // self.max_transactions,
            _WHOLE * size // self.max_bytes,
            _WHOLE * work // WORK_MAX,
        )

    def _is_next(self, account: Account) -> bool:
        """Returns whether no other node has waited longer for room for the same party.

        Otherwise a party that fills the pool through one node could indefinitely keep out its own
        transactions that another node forwards, and that node would blame the leader.
        """
        if account.party not in self._next:
            return True
        waiting = self._next[account.party]
        now_s = self.now_s()
        for node, until_s in list(waiting.items()):
            if until_s >= now_s:
                return node == account.through
            del waiting[node]
        del self._next[account.party]
        return True

    def _leave_line(self, account: Account) -> None:
        if account.party in self._next:
            self._next[account.party].pop(account.through, None)

    def _has_room(self, account: Account, part: int, before: int = 0) -> bool:
        """Returns whether an identity has room for one more transaction, after `before` more.

        A party may use as much as it leaves free, an identity as much as it leaves to its party,
        and through one node as much as it leaves to itself. So there is always room for a party
        that has nothing here, however greedy the others are (Choudhury and Hahne, "Dynamic queue
        length thresholds", 1998).
        """
        used = self._use.shares().get
        free = _WHOLE - self._use.total - before
        of_party = used(account.party, 0) + before
        if not of_party:
            return free >= _WHOLE // self.max_transactions
        left_to_party = free - of_party - 2 * part
        left_to_identity = left_to_party - used(account[:2], 0) - before - part
        return used(account, 0) + before + part <= left_to_identity


def _of_node(account: Account) -> Hashable:
    """Returns the key under which a party's use of the pool through one node is counted."""
    return account.party, None, account.through

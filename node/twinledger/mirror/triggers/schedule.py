"""The time at which this mirror will check or trigger each rule for each twin. It reads nothing.

An entry is in one of four states:

* *idle*: only a write can make it due;
* *timed*: its twin is checked again at `wake_us`;
* *ready*: it is due, and waits in a `lane` for its transaction;
* *sent*: its twin is checked again when the mirror has the block `awaited_height`.

Every check of a twin ends in `Schedule.put`, which chooses the states of its entries anew.
"""

import heapq
from collections import Counter, OrderedDict, deque
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.twins.rules.progress import FanOut
from twinledger.mirror.triggers.fair_queue import FairQueue, Lane
from twinledger.mirror.triggers.outlook import Outlook

ENTRIES_MAX: Final = 500_000
"""Beyond it, only an owner with less than an equal share gets more, so there are at most twice as
many. A tenth more is kept for those that are due."""
BATCH_MAX: Final = 100
"""This many firings of a plain rule take half the work that a transaction may cause."""
STAGGER_US: Final = 3 * SECOND_US
INTERVAL_US: Final = 10 * SECOND_US
"""The mean time between two triggers of one entry. Two may follow each other at once."""

_STAGGER_US_MAX: Final = 30 * SECOND_US
_BACKOFF_US_MAX: Final = 10 * MINUTE_US
_IN_VAIN_MAX: Final = 2
"""This many times in a row, another mirror or a wrong clock may explain a RULE_NOT_DUE."""
_STALE_TIMERS_MAX: Final = 1_000


@dataclass(slots=True, eq=False)
class Entry:
    """One rule and one twin.

    Attributes:
        outlook: The result of the last check. While it is due, `at_us` says since when.
        height: The height of that check.
        paid_until_us: Each trigger moves it on by `INTERVAL_US`, and a failure by its backoff.
        batch_max: The size of the largest batch that it may be in.
        rejections: How many of its triggers in a row were rejected.
        continued: The fan-out as it was before this mirror's last trigger, if that took effect.
    """

    twin_id: str
    outlook: Outlook
    height: int = 0
    wake_us: int | None = None
    lane: Lane | None = None
    awaited_height: int = 0
    paid_until_us: int = 0
    batch_max: int = BATCH_MAX
    rejections: int = 0
    continued: FanOut | None = None

    @property
    def size(self) -> int:
        """Its part of a batch: a fan-out counts with the twins that it has yet to reach."""
        fan_out = self.outlook.fan_out
        return 1 if fan_out is None else 1 + max(1, fan_out.total - fan_out.done - fan_out.failed)


class Schedule:
    """The entries of all twins.

    Attributes:
        members: The consortium's members, in their order.
        due: The entries that are due, in the order in which that was found.
        failing: The due entries that back off, with the reason.
        crowded: The owners of the twins for which there was no room.
    """

    def __init__(self, member: str | None, entries_max: int = ENTRIES_MAX) -> None:
        """`member` runs this mirror. With None it acts as the mirror of each twin's owner."""
        self.members: Sequence[str] = ()
        self.due: OrderedDict[Entry, None] = OrderedDict()
        self.failing: dict[Entry, LedgerError] = {}
        self.crowded: set[str] = set()
        self._member, self._entries_max = member, entries_max
        self._twins: dict[str, tuple[Entry, ...]] = {}
        self._counts: Counter[str] = Counter()
        self._readers: dict[str, set[Entry]] = {}
        self._timers: list[tuple[int, str, str]] = []
        self._ready: FairQueue[Entry] = FairQueue()
        self._paused: dict[Lane, int] = {}
        self._sent: deque[tuple[int, Sequence[Entry]]] = deque()

    def __len__(self) -> int:
        return self._counts.total()

    @property
    def is_full(self) -> bool:
        """Whether twins may be left out."""
        return len(self) >= self._entries_max

    @property
    def has_ready(self) -> bool:
        """Whether a trigger waits for its transaction."""
        return bool(self._ready)

    @property
    def wake_us(self) -> int | None:
        """The time of the first timer."""
        return self._timers[0][0] if self._timers else None

    # Checks.

    def put(self, twin_id: str, outlooks: Sequence[Outlook], height: int, now_us: int) -> None:
        """Records the result of a twin's check."""
        earlier = {entry.outlook.rule: entry for entry in self._twins.pop(twin_id, ())}
        for entry in earlier.values():
            self._unlist(entry)
        entries = []
        is_busy = any(
            max(entry.paid_until_us - now_us, entry.awaited_height - height) > 0
            for entry in earlier.values()
        )
        if outlooks and (is_busy or self._has_room(outlooks, now_us)):
            for outlook in outlooks:
                entry = earlier.pop(outlook.rule, Entry(twin_id, outlook))
                self._update(entry, outlook, height, now_us)
                entries.append(entry)
            self._twins[twin_id] = tuple(entries)
        for entry in earlier.values():
            self._settle(entry)
            self._leave_lane(entry)

    def _has_room(self, outlooks: Sequence[Outlook], now_us: int) -> bool:
        owner = outlooks[0].owner
        most = self._entries_max
        if any(outlook.at_us == now_us for outlook in outlooks):
            most += max(most // 10, BATCH_MAX)
        if len(self) < most or self._counts[owner] < most // len(self.members):
            return True
        self.crowded.add(owner)
        return False

    def _unlist(self, entry: Entry) -> None:
        self._counts[entry.outlook.owner] -= 1
        for target in entry.outlook.targets:
            if (readers := self._readers.get(target)) is not None:
                readers.discard(entry)
                if not readers:
                    del self._readers[target]

    def _update(self, entry: Entry, outlook: Outlook, height: int, now_us: int) -> None:
        is_due = outlook.at_us == now_us
        earlier_us = entry.outlook.at_us
        entry.outlook, entry.height = outlook, height
        self._counts[outlook.owner] += 1
        for target in outlook.targets:
            self._readers.setdefault(target, set()).add(entry)
        if entry.awaited_height > height:
            return
        if is_due:
            outlook.at_us = min(earlier_us or now_us, now_us)
            self.due[entry] = None
        else:
            self._settle(entry)
        wake_us = self._send_us(entry)
        if is_due and wake_us is not None and wake_us <= now_us:
            self._make_ready(entry)
        else:
            self._leave_lane(entry)
            self._set_timer(entry, wake_us)

    def _settle(self, entry: Entry) -> None:
        """Forgets that an entry was due."""
        self.due.pop(entry, None)
        self.failing.pop(entry, None)
        entry.rejections = 0
        entry.batch_max = BATCH_MAX
        entry.continued = None

    def _send_us(self, entry: Entry) -> int | None:
        outlook = entry.outlook
        if outlook.at_us is None:
            return None
        if outlook.fan_out is not None and entry.continued not in (None, outlook.fan_out):
            return outlook.at_us
        return max(outlook.at_us + self._delay_us(outlook.owner), entry.paid_until_us - INTERVAL_US)

    def _delay_us(self, owner: str) -> int:
        """Returns how long this mirror leaves a trigger to the owner and the members after it."""
        members = self.members
        if self._member is None:
            return 0
        if owner not in members or self._member not in members:
            return _STAGGER_US_MAX
        rank = (members.index(self._member) - members.index(owner)) % len(members)
        return min(rank * STAGGER_US, _STAGGER_US_MAX)

    def _set_timer(self, entry: Entry, wake_us: int | None) -> None:
        if wake_us == entry.wake_us:
            return
        if len(self._timers) > 2 * len(self) + _STALE_TIMERS_MAX:
            self._timers = sorted({timer for timer in self._timers if self._timed(*timer)})
        entry.wake_us = wake_us
        if wake_us is not None:
            heapq.heappush(self._timers, (wake_us, entry.twin_id, entry.outlook.rule))

    def _timed(self, wake_us: int, twin_id: str, rule: str) -> Entry | None:
        """Returns the entry of a timer, unless that is out of date."""
        for entry in self._twins.get(twin_id, ()):
            if entry.wake_us == wake_us and entry.outlook.rule == rule:
                return entry
        return None

    def woken(self, height: int, now_us: int) -> Iterator[Entry]:
        """Yields the entries whose time or block has come. Their twins must be checked."""
        while self._sent and self._sent[0][0] <= height:
            yield from self._sent.popleft()[1]
        while self._timers and self._timers[0][0] <= now_us:
            if (entry := self._timed(*heapq.heappop(self._timers))) is not None:
                entry.wake_us = None
                yield entry

    def heeding_samples(self, twin_id: str) -> Entry | None:
        """Returns an entry of a twin that a sample may make due earlier."""
        for entry in self._twins.get(twin_id, ()):
            if entry.outlook.heeds_samples:
                return entry
        return None

    def pop_readers(self, target: str | None = None) -> list[Entry]:
        """Returns the entries that have read a related twin, or any, since this last did."""
        if target is not None:
            return [*self._readers.pop(target, ())]
        readers = self._readers
        self._readers = {}
        return [entry for entries in readers.values() for entry in entries]

    # Transactions.

    def _make_ready(self, entry: Entry) -> None:
        lane = Lane(entry.outlook.owner, (entry.outlook.rule, entry in self.failing))
        entry.wake_us = None
        if entry.lane != lane:
            self._leave_lane(entry)
            entry.lane = lane
            self._ready.add(lane, entry)

    def _leave_lane(self, entry: Entry) -> None:
        if entry.lane is not None:
            self._ready.remove(entry.lane, entry)
            entry.lane = None

    def next_batch(self, size_max: int, now_us: int) -> list[Entry]:
        """Returns ready entries of the owner and the rule whose turn it is. They stay ready."""
        self._paused = {lane: until for lane, until in self._paused.items() if until > now_us}
        turn = self._ready.next_turn(self._paused)
        if turn is None:
            return []
        batch = list[Entry]()
        size = 0
        for entry in turn[1]:
            size = size + entry.size
            size_max = min(size_max, entry.batch_max)
            if batch and size > size_max:
                break
            batch.append(entry)
        return batch

    def note_committed(self, batch: Sequence[Entry], height: int, now_us: int) -> None:
        """Records that a batch took effect in a block."""
        for entry in batch:
            fan_out, continued = entry.outlook.fan_out, entry.continued
            if fan_out is None or fan_out == continued:
                entry.paid_until_us = max(entry.paid_until_us, now_us) + INTERVAL_US
            self._settle(entry)
            entry.continued, entry.outlook.at_us = fan_out, None
        self._await(batch, height)

    def note_rejected(
        self, batch: Sequence[Entry], error: LedgerError, height: int, now_us: int
    ) -> None:
        """Records a rejection. A batch is halved until the entry that causes it is alone."""
        is_in_vain = error.code is Code.RULE_NOT_DUE
        if len(batch) > 1 and not is_in_vain:
            for entry in batch:
                entry.batch_max = (len(batch) + 1) // 2
            return
        for entry in batch:
            entry.rejections += 1
            entry.continued = None
            entry.paid_until_us = max(entry.paid_until_us, now_us) + INTERVAL_US
            if not is_in_vain or entry.rejections > _IN_VAIN_MAX:
                self._back_off(entry, error, now_us)
        self._await(batch, height)

    def _back_off(self, entry: Entry, error: LedgerError, now_us: int) -> None:
        if entry.lane is not None:  # a rule may fail for thousands of twins, each at full cost
            self._paused[entry.lane] = now_us + (
                INTERVAL_US if entry in self.failing else SECOND_US
            )
        self.failing[entry] = error
        backoff_us = min(INTERVAL_US << min(entry.rejections - 1, 16), _BACKOFF_US_MAX)
        entry.paid_until_us = now_us + INTERVAL_US + backoff_us
        if error.code is not Code.RULE_NOT_DUE:
            entry.batch_max = 1

    def _await(self, batch: Sequence[Entry], height: int) -> None:
        for entry in batch:
            self._leave_lane(entry)
            entry.awaited_height = height
        self._sent.append((height, batch))

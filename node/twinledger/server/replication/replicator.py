"""The background work that keeps one kind of private data in line with the state.

Work is about things of three sizes. A `Policy` says what they are for its kind of data:

    ========  ========================================  ==============  ==================
                                                        values, files   private series
    ========  ========================================  ==============  ==================
    item      is fetched as a whole                     a version       a segment or seal
    group     is compared with the state and repaired   a twin's path   a day
    subject   is erased, and statements are about it    a twin's path   a collection
    ========  ========================================  ==============  ==================

A new item is tried once, which is cheap however large its group is. If that fails, the repair of
its group takes over, and is retried until nothing is missing. Erasures have workers of their own,
so no transfer delays them. A periodic pass finds the work that no block announced: the changes of a
snapshot, an expired staging, a deleted file. A periodic scrub reads everything back.

Every task is charged to a *party*, and each party has its own workers. So the data of one member
cannot delay that of another.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine, Hashable
from contextlib import suppress
from typing import Any, Final, NamedTuple, Protocol

from twinledger.core.ledger.keys import MessageSigner
from twinledger.server.replication.channels import HolderChannels
from twinledger.server.replication.holdings import Holdings
from twinledger.server.replication.retry_queue import RetryQueue, succeeds
from twinledger.server.replication.statements import StatementPolicy, Statements

SCRUB_EVERY_S: Final = 6 * 3600.0
SCRUB_BYTES_PER_S: Final = 5 << 20
BACKLOG_MAX: Final = 8_192
"""How many new items of one party may wait. The repair of their group finds the others."""
_SCRUB_BYTES_MIN: Final = 64 << 10
"""A smaller chunk counts as this much, because opening it costs more than reading it."""
_PASS_PAUSE_S: Final = 5.0
"""The least time between two passes."""
_QUEUED_REPAIRS_MAX: Final = 256


class Route[Group](NamedTuple):
    """The group of an item, and the parties that are charged for fetching and for repairing it."""

    group: Group
    fetch_party: str
    repair_party: str


class Policy[Subject, Group, Item](StatementPolicy[Subject], Protocol):
    """What differs between the kinds of private data. An exception counts as a failed attempt."""

    @property
    def pass_every_s(self) -> float:
        """The longest time between two passes."""

    def route(self, item: Item) -> Route[Group]:
        """Returns where the work for an item is queued."""

    async def fetch(self, party: str, item: Item) -> bool:
        """Tries once to fetch a new item. Returns False if its group needs a repair."""

    async def repair(self, party: str, group: Group) -> bool:
        """Fetches what a group lacks. Returns False if it must be tried again."""

    async def erase(self, party: str, subject: Subject) -> bool:
        """Destroys what this member may no longer hold. Returns False while any of it remains."""

    async def make_pass(self) -> None:
        """Goes through the whole state and store, and schedules the work that they call for."""

    def stored_copies(self) -> AsyncIterator[AsyncIterator[bytes]]:
        """Yields the chunks of every stored copy. Reading a damaged chunk schedules its repair."""


class Replicator[Subject: Hashable, Group: Hashable, Item: Hashable]:
    """Schedules and retries the work of one policy. Used by the event loop only."""

    def __init__(
        self,
        policy: Policy[Subject, Group, Item],
        holdings: Holdings,
        channels: HolderChannels,
        witness_key: MessageSigner,
    ) -> None:
        self._policy = policy
        self.statements = Statements(policy, holdings, channels, witness_key)
        self._fetches = RetryQueue(self._fetch, workers_each=4)
        self._repairs = RetryQueue(self._repair, workers_each=2)
        self._erasures = RetryQueue(policy.erase, workers_each=2)
        self._pass_requested = asyncio.Event()
        self._pending: dict[Group, dict[Item | None, asyncio.Event]] = {}
        """For each queued item, an event that is set after its attempt. None is the repair."""

    async def run(self, *policy_tasks: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Works until it is cancelled, together with the policy's own tasks."""
        try:
            async with asyncio.TaskGroup() as tasks:
                for task in (self._make_passes, self._scrub_regularly, *policy_tasks):
                    tasks.create_task(task())
        finally:
            await asyncio.gather(
                self._fetches.close(),
                self._repairs.close(),
                self._erasures.close(),
                self.statements.close(),
            )

    # Scheduling.

    def schedule_fetch(self, item: Item) -> None:
        """Queues a committed item to be fetched."""
        route = self._policy.route(item)
        if self._fetches.queued(route.fetch_party) >= BACKLOG_MAX:
            self.schedule_repair(route.repair_party, route.group)
            return
        pending = self._pending.setdefault(route.group, {})
        if item not in pending:
            pending[item] = asyncio.Event()
            self._fetches.add(route.fetch_party, item)

    def schedule_repair(self, party: str, group: Group) -> None:
        """Queues a group to be compared with the state and completed."""
        if self._repairs.add(party, group):
            self._pending.setdefault(group, {}).setdefault(None, asyncio.Event())

    def schedule_erasure(self, party: str, subject: Subject) -> None:
        """Queues a subject, to destroy what this member may no longer hold of it."""
        self._erasures.add(party, subject)

    def schedule_pass(self) -> None:
        """Brings the next pass forward."""
        self._pass_requested.set()

    async def wait_for_room(self, party: str) -> None:
        """Waits until few repairs of a party are queued, so that a pass does not run far ahead."""
        while self._repairs.queued(party) > _QUEUED_REPAIRS_MAX:  # noqa: ASYNC110 - no event
            await asyncio.sleep(0.1)

    async def wait_for_attempts(self, group: Group) -> None:
        """Waits until the work that is now queued for a group has been attempted."""
        for attempted in list(self._pending.get(group, {}).values()):
            await attempted.wait()

    def pending_counts(self) -> dict[Group, int]:
        """Returns how many fetches and repairs of each group have not been attempted yet."""
        return {group: len(pending) for group, pending in self._pending.items()}

    # Working.

    async def _fetch(self, party: str, item: Item) -> bool:
        route = self._policy.route(item)
        if not await succeeds(self._policy.fetch(party, item)):
            self.schedule_repair(route.repair_party, route.group)
        self._note_attempt(route.group, item)
        return True  # only repairs are retried

    async def _repair(self, party: str, group: Group) -> bool:
        try:
            return await self._policy.repair(party, group)
        finally:
            self._note_attempt(group, None)

    def _note_attempt(self, group: Group, item: Item | None) -> None:
        pending = self._pending.get(group, {})
        if item in pending:
            pending.pop(item).set()
        if not pending:
            self._pending.pop(group, None)

    async def _make_passes(self) -> None:
        while True:
            self._pass_requested.clear()
            if not await succeeds(self._policy.make_pass()):
                self._pass_requested.set()
            await asyncio.sleep(_PASS_PAUSE_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(self._policy.pass_every_s):
                    await self._pass_requested.wait()

    async def _scrub_regularly(self) -> None:
        while True:
            await asyncio.sleep(SCRUB_EVERY_S)
            await succeeds(self.scrub())

    async def scrub(self) -> None:
        """Reads everything slowly, to find damage while other holders still have a good copy."""
        async for chunks in self._policy.stored_copies():
            await succeeds(_read_slowly(chunks))


async def _read_slowly(chunks: AsyncIterator[bytes]) -> None:
    async for chunk in chunks:
        await asyncio.sleep(max(len(chunk), _SCRUB_BYTES_MIN) / SCRUB_BYTES_PER_S)

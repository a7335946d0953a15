"""The replicator tries a new item once, leaves the rest to repairs, and asks holders in turn."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from tests.support.client.looped import looped
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.replication import replicator as module
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.fetching import (
    FAILURES_MAX,
    Attempt,
    fetch_from_holders,
    fetch_missing,
)
from twinledger.server.replication.replicator import Replicator, Route


class Policy:
    """Each item behaves as its name says. All of them are in one group."""

    def __init__(self) -> None:
        self.work = list[str]()
        self.erased = asyncio.Event()
        self.repaired = asyncio.Event()
        self.replicator = Replicator(self, None, None, None)

    def route(self, _item: str) -> Route[str]:
        return Route("group", "fetching", "repairing")

    async def fetch(self, _party: str, item: str) -> bool:
        self.work.append(item)
        if item == "lost":
            raise LedgerError(Code.CONTENT_LOST)
        if item.startswith("stalled"):
            await asyncio.Event().wait()
        return True

    async def repair(self, _party: str, group: str) -> bool:
        self.work.append(group)
        self.repaired.set()
        return True

    async def erase(self, _party: str, _subject: str) -> bool:
        self.erased.set()
        return True

    async def stored_copies(self) -> AsyncIterator[AsyncIterator[bytes]]:
        for name in ("damaged", "intact"):
            yield self._read(name)

    async def _read(self, name: str) -> AsyncIterator[bytes]:
        if name == "damaged":
            raise LedgerError(Code.CONTENT_DAMAGED)
        self.work.append(name)
        yield b"chunk"


@looped
async def test_an_item_is_tried_once_and_only_a_failure_has_its_group_repaired() -> None:
    policy = Policy()
    for item in ("present", "present"):
        policy.replicator.schedule_fetch(item)
    await policy.replicator.wait_for_attempts("group")
    assert (policy.work, policy.replicator.pending_counts()) == (["present"], {})
    policy.replicator.schedule_fetch("lost")
    await policy.repaired.wait()
    assert policy.work == ["present", "lost", "group"]


@looped
async def test_items_beyond_the_backlog_are_left_to_a_repair(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "BACKLOG_MAX", 1)
    policy = Policy()
    for item in ("first", "second"):
        policy.replicator.schedule_fetch(item)
    await policy.replicator.wait_for_attempts("group")
    assert policy.work == ["first", "group"]


@looped
async def test_stalled_transfers_do_not_delay_an_erasure() -> None:
    policy = Policy()
    for number in range(10):
        policy.replicator.schedule_fetch(f"stalled {number}")
    policy.replicator.schedule_erasure("fetching", "subject")
    await policy.erased.wait()
    assert policy.replicator.pending_counts() == {"group": 10}


@looped
async def test_the_scrub_goes_on_after_a_damaged_copy() -> None:
    policy = Policy()
    await policy.replicator.scrub()
    assert policy.work == ["intact"]


@looped
async def test_the_author_is_asked_first_a_slow_holder_again_and_a_faulty_one_last() -> None:
    channels, asked = HolderChannels(None), []

    async def ask(holder: str) -> Attempt:
        asked.append(holder)
        if holder == "slow":
            return Attempt.COMPLETE if asked.count(holder) > 1 else Attempt.TURN_OVER
        return Attempt.FAULTY if holder == "author" else Attempt.UNAVAILABLE

    holders = ["slow", "down", "author"]
    assert await fetch_from_holders(channels, holders, ask, author="author", lane=Lane.FETCH_FILE)
    assert asked == ["author", "slow", "down", "slow"]
    assert not await fetch_from_holders(channels, holders[1:], ask, author="author", lane=None)
    assert asked[4:] == ["down", "author"]


@looped
async def test_a_repair_stops_once_its_failures_far_exceed_its_successes() -> None:
    tried = []

    async def fetch(item: int) -> bool:
        tried.append(item)
        return len(tried) <= 3

    assert await fetch_missing(range(100), fetch) == 3
    assert len(set(tried)) == 3 + 3 + FAILURES_MAX

"""Retries are fair between parties, are repeated until they succeed, and never raise."""

import asyncio

from tests.support.client.looped import looped, until
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.replication import retry_queue as module
from twinledger.server.replication.retry_queue import RetryQueue


@looped
async def test_a_party_whose_chores_hang_delays_no_other() -> None:
    begun = list[str]()

    async def hang(_party: str, key: str) -> bool:
        begun.append(key)
        return await asyncio.Event().wait()

    retry_queue = RetryQueue(hang, workers_each=2)
    for key in "abc":
        retry_queue.add("hostile", key)
    retry_queue.add("honest", "d")
    await until(lambda: "d" in begun)
    assert (begun, retry_queue.queued("hostile")) == (["a", "b", "d"], 1)
    await retry_queue.close()


@looped
async def test_a_party_whose_chores_never_succeed_fills_only_its_own_room(monkeypatch) -> None:
    monkeypatch.setattr(module, "WAITING_MAX", 2)
    begun = list[str]()

    async def fail(_party: str, key: str) -> bool:
        begun.append(key)
        return False

    retry_queue = RetryQueue(fail, workers_each=1)
    for key in "abc":
        retry_queue.add("hostile", key)
    await until(lambda: "b" in begun)
    retry_queue.add("hostile", "d")
    retry_queue.add("honest", "e")
    await until(lambda: begun.count("b") > 1)
    assert set(begun) == set("abe")
    await retry_queue.close()


@looped
async def test_a_chore_is_repeated_until_it_succeeds_whatever_it_raises(
    monkeypatch, caplog
) -> None:
    monkeypatch.setattr(module, "FIRST_PAUSE_S", 0.0)
    outcomes = [False, LedgerError(Code.CONTENT_LOST), ZeroDivisionError(), True]

    async def work(_party: str, _key: str) -> bool:
        outcome = outcomes.pop(0)
        if isinstance(outcome, Exception):
            raise outcome
        return bool(outcome)

    retry_queue = RetryQueue(work, workers_each=1)
    retry_queue.add("maker", "a")
    await until(lambda: not outcomes)
    await retry_queue.close()
    assert caplog.text.count("unexpected error") == 1


@looped
async def test_a_chore_that_is_added_while_it_runs_is_done_once_more_afterwards() -> None:
    steps = list[str]()

    async def work(_party: str, key: str) -> bool:
        steps.append("begin")
        if len(steps) == 1:
            retry_queue.add("maker", key)
            retry_queue.add("other", key)
        await asyncio.sleep(0)
        steps.append("end")
        return True

    retry_queue: RetryQueue[str] = RetryQueue(work, workers_each=2)
    retry_queue.add("maker", "a")
    await until(lambda: len(steps) >= 4)
    await retry_queue.close()
    assert steps == ["begin", "end"] * 2

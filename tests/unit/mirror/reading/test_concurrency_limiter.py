"""Turns are bounded, shared fairly, paced, and given back."""

import asyncio
import time

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.mirror.reading import concurrency_limiter
from twinledger.mirror.reading.concurrency_limiter import ConcurrencyLimiter


def test_another_identity_overtakes_the_many_requests_of_one():
    async def story() -> list[str]:
        shared, order = ConcurrencyLimiter("proofs", 1, 1, own_member="utility"), []

        async def request(identity: str) -> None:
            with await shared.take(identity):
                order.append(identity)
                await asyncio.sleep(0)

        await asyncio.gather(*map(request, "aaaab"))
        assert shared.requests == 0
        return order

    assert asyncio.run(story()) == list("abaaa")


def test_a_line_that_is_full_or_slow_refuses_and_keeps_no_turn(monkeypatch):
    async def story() -> None:
        shared = ConcurrencyLimiter("proofs", 1, 1, waiting_s=0, own_member="utility")
        with await shared.take("a"):
            with refused(Code.OVERLOADED):
                await shared.take("b")
            monkeypatch.setattr(concurrency_limiter, "REQUESTS_OF_ONE_MAX", 1)
            with pytest.raises(Exception, match="too many proofs wait"):
                await shared.take("a")
        with await shared.take("b"):
            assert shared.requests == 1

    asyncio.run(story())


def test_all_identities_together_keep_to_the_rate(monkeypatch):
    now_s = [1000.0]

    async def sleep(seconds: float) -> None:
        now_s[0] += max(0, seconds)

    async def story() -> list[float]:
        shared, begun = ConcurrencyLimiter("proofs", 9, 9, waiting_s=1e9, own_member="utility"), []
        monkeypatch.setattr(asyncio, "sleep", sleep)
        monkeypatch.setattr(time, "monotonic", lambda: now_s[0])
        for identity in "abc":
            with await shared.take(identity, per_second=4):
                begun.append(now_s[0])
        monkeypatch.undo()
        return begun

    assert asyncio.run(story()) == [1000.0, 1000.25, 1000.5]

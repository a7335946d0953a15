"""The pauses between the attempts of something that must keep running."""

import asyncio

import pytest

from twinledger.system.backoff import repeat_with_backoff


def pauses_after(outcomes, error, monkeypatch) -> list[float]:
    pauses, remaining = list[float](), list(outcomes)

    async def sleep(seconds):
        pauses.append(seconds)

    async def attempt():
        if not remaining:
            raise error
        return remaining.pop(0)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    with pytest.raises(error):
        asyncio.run(repeat_with_backoff(attempt, 1, 5))
    return pauses


def test_pauses_double_up_to_their_limit_and_begin_anew_after_a_success(monkeypatch):
    outcomes = [False, False, False, False, True, False, False]
    assert pauses_after(outcomes, OSError, monkeypatch) == [1, 2, 4, 5, 1, 1, 2]


def test_a_cancellation_is_not_taken_for_a_failure(monkeypatch):
    assert pauses_after([False], asyncio.CancelledError, monkeypatch) == [1]

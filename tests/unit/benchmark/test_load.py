"""The loops send what they promise, and their latencies hide no waiting."""

import asyncio
import os
from dataclasses import dataclass
from functools import partial

import pytest

from scripts.benchmark.load import Load, Run, calls, pipelined
from scripts.benchmark.measuring import Servers, measure
from scripts.benchmark.profiles import summary


@dataclass
class Clock:
    now: float = 100.0

    def __call__(self) -> float:
        return self.now


def latencies_when_the_first_call_stalls(rate: float | None) -> tuple[float, ...]:
    clock = Clock()

    async def send(number: int) -> None:
        clock.now += 4.0 if number == 0 else 0.0

    run = Run(Load(in_flight=1, seconds=10, rate=rate), count=4, clock=clock)
    asyncio.run(calls(send)(run))
    return run.result().latencies


def test_an_open_loop_counts_a_stall_for_every_request_that_was_due_meanwhile():
    assert latencies_when_the_first_call_stalls(rate=1.0) == (1.0, 2.0, 3.0, 4.0)
    assert latencies_when_the_first_call_stalls(rate=None) == (0.0, 0.0, 0.0, 4.0)


def test_an_open_loop_hands_out_no_request_early_and_drops_no_late_one():
    clock = Clock()
    run = Run(Load(in_flight=99, seconds=2, rate=2.0), clock=clock)
    clock.now += 0.75
    assert run.take_due(99) == {0: 100.0, 1: 100.5}
    clock.now += 1.0
    assert run.take_due(1) == {2: 101.0}
    clock.now += 9.0
    assert run.take_due(99) == {3: 101.5}
    assert run.next_due() is None


def test_a_run_sends_its_first_request_however_late_it_begins():
    clock = Clock()
    run = Run(Load(in_flight=8, seconds=0.002), clock=clock)
    clock.now += 1
    assert run.take_due(8) == {0: 101.0}


def test_the_rate_counts_the_time_until_the_last_answer():
    clock = Clock()

    async def send(number: int) -> None:
        clock.now += 3.0

    run = Run(Load(in_flight=1, seconds=4), clock=clock)
    asyncio.run(calls(send)(run))
    assert run.result().rate == 2 / 6


def test_the_rate_counts_the_time_that_followers_take_after_the_last_answer(monkeypatch):
    clock = Clock()

    async def take_a_second(*_: object) -> None:
        clock.now += 1.0

    monkeypatch.setattr("scripts.benchmark.measuring.Run", partial(Run, clock=clock))
    servers = Servers(os.getpid(), (os.getpid(),), settle=take_a_second)
    load = Load(in_flight=1, seconds=3, rate=1.0)
    figures = asyncio.run(measure(lambda _: calls(take_a_second), load, 0, servers))
    assert figures.rate == 3 / 4


def test_a_pipeline_fills_its_room_and_never_exceeds_it():
    batches, waiting = [], asyncio.Queue[int]()

    async def send(numbers: list[int]) -> None:
        batches.append(numbers)
        for number in numbers:
            waiting.put_nowait(number)
        assert waiting.qsize() <= 3

    async def receive() -> list[int]:
        return [await waiting.get()]

    run = Run(Load(in_flight=3, seconds=1), count=7, clock=Clock())
    asyncio.run(pipelined(send, receive)(run))
    assert batches == [[0, 1, 2], [3, 4, 5], [6]]
    assert len(run.result().latencies) == 7


def test_a_failed_request_fails_the_run():
    async def fail(*_: object) -> list[int]:
        raise ConnectionError

    for drive in (calls(fail), pipelined(lambda _: asyncio.sleep(0), fail)):
        with pytest.raises(ExceptionGroup) as raised:
            asyncio.run(drive(Run(Load(in_flight=2, seconds=1), clock=Clock())))
        assert raised.group_contains(ConnectionError)


def test_a_profile_counts_a_recursive_function_once_in_each_sample():
    rows = [row.split() for row in summary("main;walk;walk 3\nmain 1\n").splitlines()[1:]]
    assert rows == [["75.0%", "75.0%", "walk"], ["25.0%", "100.0%", "main"]]

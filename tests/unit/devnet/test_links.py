"""Simulated links between nodes have the configured latency and do not limit bandwidth."""

import asyncio
from selectors import DefaultSelector, SelectorKey
from typing import Any

import pytest

from scripts.benchmark.links import Link


class Clock(DefaultSelector):
    """Passes the time of a loop only when everybody in it waits, and then at once."""

    now_s = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[SelectorKey, int]]:
        events = super().select(0)
        if not events and timeout is not None:
            self.now_s += timeout
        return events


class Sink:
    """Notes when what arrives."""

    def __init__(self) -> None:
        self.arrived = list[tuple[float, bytes]]()
        self.closed_s = 0.0

    def write(self, data: bytes) -> None:
        self.arrived.append((asyncio.get_running_loop().time(), data))

    async def drain(self) -> None:
        pass

    def is_closing(self) -> bool:
        return False

    def close(self) -> None:
        self.closed_s = asyncio.get_running_loop().time()


def test_a_slow_link_carries_everything_at_once_and_in_order():
    clock = Clock()
    loop = asyncio.SelectorEventLoop(clock)
    loop.time = lambda: clock.now_s  # type: ignore[method-assign]

    async def carry() -> Any:
        link, source, sink = Link("127.0.0.1:1"), asyncio.StreamReader(), Sink()
        await link.start()
        link.slow(0.15)
        carrying = asyncio.create_task(link._carry(source, sink))  # type: ignore[arg-type]
        for number in range(3):
            source.feed_data(bytes([number]))
            await asyncio.sleep(0.01)
        source.feed_eof()
        await carrying
        await link.stop()
        return sink

    with asyncio.Runner(loop_factory=lambda: loop) as runner:
        sink = runner.run(carry())
    times, data = zip(*sink.arrived, strict=True)
    assert data == (b"\0", b"\1", b"\2")
    assert times == pytest.approx((0.15, 0.16, 0.17), abs=0.005)
    assert sink.closed_s == pytest.approx(0.18, abs=0.005)

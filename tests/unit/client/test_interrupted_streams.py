"""Ctrl-C while a thread waits for a stream of the blocking client."""

import asyncio
import threading

import pytest

from twinledger.client.blocking.loop_thread import LoopThread
from twinledger.system.files import platform


def test_ctrl_c_reaches_the_caller_once_the_stream_has_cleaned_up(monkeypatch):
    is_waiting, steps, result_of = threading.Event(), [], platform.result_of

    async def stream():
        try:
            is_waiting.set()
            yield await asyncio.Event().wait()
        finally:
            steps.append("ending")
            while len(steps) < 2:  # noqa: ASYNC110 - until the caller asks for its end
                await asyncio.sleep(0)
            for _ in range(100):
                await asyncio.sleep(0)
            steps.append("ended")

    def closing(future):
        steps.append("asked")
        monkeypatch.undo()
        return result_of(future)

    def interrupted(_future):
        is_waiting.wait()
        monkeypatch.setattr(platform, "result_of", closing)
        raise KeyboardInterrupt

    with LoopThread() as thread:
        monkeypatch.setattr(platform, "result_of", interrupted)
        with pytest.raises(KeyboardInterrupt):
            next(thread.iterate(stream()))
    assert steps[-1] == "ended"

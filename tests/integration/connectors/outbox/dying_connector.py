"""A connector that dies at a chosen point: before, within or after a step on disk, or of sending.

As a program, with a folder, a twin and the number of the point, it dies by SIGKILL.
"""

import asyncio
import itertools
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from unittest.mock import patch

from twinledger.client import Identity
from twinledger.client.plans.writer import Writer
from twinledger.connectors import Kind, Outbox, Reading, store

START_US = 1_700_000_000_000_000


@contextmanager
def dying_at(number: int, die: Callable[[], object]) -> Iterator[None]:
    numbers, send, status = itertools.count(), Writer.relay, store._status

    def point() -> None:
        if next(numbers) == number:
            die()

    def then_a_point(method):
        def wrapped(*arguments):
            method(*arguments)
            point()

        return wrapped

    def before_commit(database):
        point()
        return status(database)

    async def sending(*arguments, **options):
        try:
            return await send(*arguments, **options)
        finally:
            point()

    with ExitStack() as stack:
        for name in ("add", "begin", "abandon", "finish", "reject"):
            method = getattr(store.Store, name)
            stack.enter_context(patch.object(store.Store, name, then_a_point(method)))
        stack.enter_context(patch.object(store, "_status", before_commit))
        stack.enter_context(patch.object(Writer, "relay", sending))
        yield


async def relay(outbox: Outbox, twin: str, *, with_stray: bool) -> None:
    """Relays what the mark says is left of a source: three samples and a property, and a stray."""
    async with outbox:
        if not outbox.mark("read"):
            readings = [Reading(twin, "flow", START_US + each, each) for each in range(3)]
            if with_stray:
                readings.append(Reading(f"{twin}-missing", "flow", START_US, 0))
                readings.append(Reading(twin, "state", START_US, "on", Kind.PROPERTY))
            await outbox.put(readings, marks={"read": True})
        await outbox.flush()


if __name__ == "__main__":
    folder, twin_id, chosen = Path(sys.argv[1]), sys.argv[2], int(sys.argv[3])
    key = Identity.load(folder / "gateway.key")
    box = Outbox(folder / "outbox.db", profile=folder / "profile.toml", identity=key)
    with dying_at(chosen, lambda: os.kill(os.getpid(), signal.SIGKILL)):
        asyncio.run(relay(box, twin_id, with_stray=True))

"""A user's programs for the Windows Python. The first argument names one."""

import _thread
import asyncio
import os
import signal
import sys
import threading
import time
from datetime import UTC, datetime, timedelta
from itertools import count

from twinledger.bulk.importing.journal import Journal
from twinledger.client import Identity, connect, connect_sync
from twinledger.connectors import Kind, Outbox, Reading

START = datetime(2020, 1, 1, tzinfo=UTC)


def access() -> dict:
    return {"profile": "profile.toml", "identity": Identity.load("admin.key")}


async def both_clients() -> None:
    async with connect(**access()) as ledger:
        await ledger.twins.create("sdk", set={"flow": 1})
        with connect_sync(**access()) as blocking:
            blocking.twins.update("sdk", set={"flow": 2})
            print(blocking.twins.get("sdk").reported["flow"])
        print((await ledger.twins.get("sdk")).reported["flow"])


def wait_for_ever() -> None:
    def announce() -> None:
        while sys._current_frames()[threading.main_thread().ident].f_code.co_name != "wait":
            time.sleep(0.01)
        print("waiting", flush=True)

    with connect_sync(**access()) as ledger:
        created = ledger.twins.create("quiet")
        try:
            _thread.start_new_thread(announce, ())  # `Thread.start` would wait too
            next(ledger.watch("quiet", after=created.cursor))
        except KeyboardInterrupt:
            print("interrupted")


async def import_until_killed(file: str, twin: str) -> None:
    """Dies when the second transaction is in a block, before the journal knows that."""
    remove, numbers = Journal.end, count()
    Journal.end = lambda *arguments: (
        os.kill(os.getpid(), signal.SIGTERM) if next(numbers) else remove(*arguments)
    )
    async with connect(**access()) as ledger:
        await ledger.imports.load(file, twin=twin, create_missing=True)


def outbox() -> Outbox:
    return Outbox("out #1 100%.sqlite", max_age_seconds=0.05, **access())


async def put_for_ever() -> None:
    """Prints the number of each reading that is stored, and how many are on the ledger."""
    async with outbox() as box:
        for number in count(box.mark("next") or 0):
            reading = Reading("meter", "n", START + timedelta(seconds=number), number, Kind.SAMPLE)
            await box.put([reading], marks={"next": number + 1})
            print(number, box.status().recorded, flush=True)


async def flush() -> None:
    async with outbox() as box:
        await box.flush()
        print(box.mark("next"))


if __name__ == "__main__" and (work := globals()[sys.argv[1]](*sys.argv[2:])):
    asyncio.run(work)

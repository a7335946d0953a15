"""A user's program, written against 1.0.0. It runs on whichever release is on its path.

It reads one call a line, as JSON, and answers with one line. So all commands cost one start.
It imports nothing of the tests, and must never be adapted to a later release.
"""

import asyncio
import gc
import json
import shlex
import sys
import threading
from collections import Counter
from datetime import UTC, datetime

from click.testing import CliRunner

import twinledger.client
from twinledger.cli.root import root
from twinledger.client import Identity, LedgerError, ModelHash, connect_sync, operations
from twinledger.connectors import Outbox, Reading, read_rejections, read_status

PROFILE, KEY, OUTBOX = "D/profile.toml", "D/keys/utility.admin.key", "plant.outbox"
MARCH_US = 1_772_352_000_000_000


def connected():
    return connect_sync(profile=PROFILE, identity=Identity.load(KEY), timeout_seconds=90)


def source():
    return twinledger.client.__file__


def command(line, text=None):
    done = CliRunner().invoke(root, shlex.split(line), input=text, catch_exceptions=False)
    return done.exit_code, done.stdout, done.stderr


def write_from_python(twin):
    """Writes what no command does."""
    with connected() as ledger:
        ledger.twins.raise_event(twin, "inspected", {"by": "Zoë"})
        seen = ledger.predictions.read(twin, "temperature")
        ledger.predictions.forecast(
            f"{twin}.forecast",
            twin,
            "temperature",
            [(datetime(2026, 3, 4, tzinfo=UTC), 40.0)],
            model=ModelHash.of("guess", b"40"),
            inputs=[seen.input],
        )


def grow(height):
    """Writes one block after the other, up to a height."""
    with connected() as ledger:
        receipt = ledger.twins.create("counter")
        while receipt.height < height:
            receipt = ledger.twins.update("counter", increment={"count": 1})


def use_outbox(twins, times, marks, flush):
    """Puts readings, and returns what the outbox held when it was opened."""

    async def run():
        async with Outbox(OUTBOX, profile=PROFILE, identity=Identity.load(KEY)) as outbox:
            readings = [
                Reading(twin, "level", MARCH_US + n, n / 4) for twin in twins for n in times
            ]
            mark = outbox.mark("line")
            await outbox.put(readings, marks=marks)
            if flush:
                await outbox.flush()
            return mark

    return asyncio.run(run())


def outbox_status():
    status = read_status(OUTBOX)
    counts = ("waiting", "accepted", "recorded", "repeats", "rejected", "discarded")
    rejections = [(r.twin, r.count, r.value, r.error.code) for r in read_rejections(OUTBOX)]
    return {name: getattr(status, name) for name in counts} | {"rejections": rejections}


class Load:
    """Callers that each write, and read what they wrote with a proof, until they are stopped."""

    def __init__(self):
        self.stopping = threading.Event()
        self.done = Counter[str]()
        self.errors = []
        self.threads = []
        self.pause_s = 0

    def start(self, steps=("count", "record", "keep_private"), pause_s=0):
        self.pause_s = pause_s
        for step in (getattr(self, name) for name in steps):
            self.threads.append(threading.Thread(target=self.repeat, args=(step,), daemon=True))
            self.threads[-1].start()

    def repeat(self, step):
        twin = step.__name__
        try:
            with connected() as ledger:
                ledger.submit(operations.create_twin(twin))
                while not self.stopping.wait(self.pause_s):
                    step(ledger, twin, self.done[twin] + 1)
                    self.done[twin] += 1
        except Exception as error:  # noqa: BLE001 - the test fails with it
            self.errors.append(f"{twin}: {error!r}")

    def count(self, ledger, twin, number):
        ledger.twins.update(twin, increment={"count": 1})
        assert ledger.twins.get(twin).reported["count"] == number

    def record(self, ledger, twin, number):
        ledger.twins.record(twin, {"level": [(MARCH_US + number, number)]})
        assert [each.value for each in ledger.twins.get(twin).series] == [number]

    def keep_private(self, ledger, twin, number):
        readers = ["member:maintenance", "member:regulator"]
        try:
            ledger.twins.update(twin, set={"price": number}, readers=readers)
        except LedgerError as error:
            # A node of 1.0.0 refuses the value that it is copying at the moment when it stops.
            if error.code != "HOLDER_REFUSED" or "PEER_UNKNOWN" not in error.detail:
                raise
            ledger.twins.update(twin, set={"price": number}, readers=readers)
        assert ledger.twins.get(twin).reported["price"] == number

    def progress(self):
        return dict(self.done), self.errors

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        return self.progress()


def serve():
    load = Load()
    functions = (source, command, write_from_python, grow, use_outbox, outbox_status)
    calls = {each.__name__: each for each in functions}
    calls |= {"start_load": load.start, "load_progress": load.progress, "stop_load": load.stop}
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        print(json.dumps(calls[name](*arguments)), flush=True)


if __name__ == "__main__":
    gc.set_threshold(50_000)  # as the command line does
    serve()

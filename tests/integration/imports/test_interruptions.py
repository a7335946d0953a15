"""After Ctrl-C or a crash, a second run completes an import, with nothing twice."""

import asyncio
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from twinledger.bulk.importing.journal import Journal
from twinledger.client import Timestamp, connect, operations
from twinledger.core.ledger.limits import HOUR_US

START_US = 19_000 * 24 * HOUR_US
KILLED = pytest.param(signal.SIGKILL, marks=pytest.mark.full)
"""The second run may have to wait half a minute for an expiry."""


def hourly(count):
    rows = (f"{Timestamp(START_US + n * HOUR_US).isoformat()},{n}" for n in range(count))
    return ["time,flow", *rows]


def totals(ledger, twin, count):
    return ledger.twins.totals(twin, "flow", START_US, START_US + count * HOUR_US)


@pytest.mark.parametrize("ending", [signal.SIGINT, KILLED])
def test_a_second_run_completes_an_import_that_was_ended(command, file, layout, ledger, ending):
    count, twin = 4_000, f"ended-{ending.name}"
    words = "import", file(*hourly(count)), "--twin", twin, "--yes"
    cursor = ledger.twins.create(twin).cursor
    program = [sys.executable, "-m", "twinledger.cli", *words, "--devnet", layout.path]
    with subprocess.Popen(program, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as first:
        next(ledger.watch(twin, after=cursor))
        first.send_signal(ending)
    second = command(*words)
    assert second.exit_code == 0, second.output
    result = totals(ledger, twin, count)
    assert (result.count, result.sum) == (count, sum(range(count)))


def test_a_run_waits_for_a_transaction_that_a_crashed_one_left_in_flight(file, layout, ledger):
    ledger.twins.create("haunted")
    late = ledger.sign(operations.record("haunted", {"flow": [(START_US, 0)]}))
    name = file(*hourly(2))

    async def crash_and_repeat():
        journal = Journal(layout.chain_id)
        async with journal.locked(print):
            await journal.begin(late)
        async with connect(profile=layout.profile, identity=layout.identity()) as client:
            plan, is_waiting = await client.imports.plan(name, twin="haunted"), asyncio.Event()
            assert plan.new.samples == 2
            run = asyncio.create_task(
                client.imports.run(plan, progress=lambda *_: is_waiting.set())
            )
            await is_waiting.wait()
            await client.send(late)
            return await run

    assert asyncio.run(crash_and_repeat()).recorded.samples == 1
    ledger.linearize()
    assert totals(ledger, "haunted", 2).count == 2


def test_two_imports_of_one_file_at_once_record_it_once(file, ledger):
    name = file(*hourly(300))
    plans = [ledger.imports.plan(name, twin="twice") for _ in range(2)]
    with ThreadPoolExecutor() as threads:
        results = [*threads.map(ledger.imports.run, [*plans, plans[0]])]
    assert sorted(each.recorded.samples for each in results) == [0, 0, 300]
    assert totals(ledger, "twice", 300).count == 300

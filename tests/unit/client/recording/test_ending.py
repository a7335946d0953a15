"""A program that ends or forks with an open batcher loses no sample in silence, and never hangs."""

import signal
import subprocess
import sys
import textwrap

import pytest

from tests.support.client.fake_node import FakeNode
from tests.unit.client.recording.recorded import RecordingLedger, counting

pytestmark = pytest.mark.slow

PRELUDE = """
import asyncio, os, signal, sys, threading, warnings
from twinledger.client import Identity, LedgerError, connect, connect_sync

warnings.filterwarnings("ignore", "This process .* is multi-threaded")
address, member = sys.argv[1:]
options = dict(insecure=True, verify=False, identity=Identity.generate(member + "/gateway"))
samples = {{"flow": {samples}}}

def blocking_batcher():
    global client, ledger
    client = connect_sync(address, **options)
    ledger = client.__enter__()
    batcher = ledger.twins.batcher(max_age_seconds=3600).__enter__()
    batcher.record("pump-7", samples)
    return batcher

async def async_batcher():
    global client, ledger
    client = connect(address, **options)
    ledger = await client.__aenter__()
    batcher = await ledger.twins.batcher(max_age_seconds=3600).__aenter__()
    await batcher.record("pump-7", samples)
    return batcher

def print_refusal(call):
    try:
        call()
    except LedgerError as error:
        print("forked" in str(error) and "spawn" in str(error), flush=True)
"""


def run(node: FakeNode, program: str) -> subprocess.CompletedProcess[str]:
    text = PRELUDE.format(samples=counting(5)) + textwrap.dedent(program)
    command = [sys.executable, "-c", text, node.address, f"member-{node.name}"]
    return subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)


def test_an_open_batcher_sends_at_exit(node: FakeNode, chain: RecordingLedger) -> None:
    done = run(node, "blocking_batcher()")
    assert done.returncode == 0, done.stderr
    assert chain.recorded() == counting(5)


@pytest.mark.parametrize(
    "program",
    [
        """
        batcher = blocking_batcher()
        signal.raise_signal(signal.SIGTERM)
        signal.raise_signal(signal.SIGTERM)
        batcher.add("pump-7", "flow", 1.0)
        print("it took a sample")
        """,
        """
        async def main():
            batcher = await async_batcher()
            signal.raise_signal(signal.SIGTERM)
            await batcher.add("pump-7", "flow", 1.0)
            print("it took a sample")
        asyncio.run(main())
        """,
    ],
    ids=["blocking", "asyncio"],
)
def test_sigterm_ends_the_program_once_its_samples_are_sent(
    node: FakeNode, chain: RecordingLedger, program: str
) -> None:
    done = run(node, program)
    assert done.returncode in (-signal.SIGTERM, 128 + signal.SIGTERM), done.stderr
    assert (done.stdout, chain.recorded()) == ("", counting(5))


@pytest.mark.parametrize(
    "remedy",
    ["ledger.twins.batcher()", "signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))"],
    ids=["batcher", "handler"],
)
def test_another_thread_gets_a_batcher_only_once_sigterm_is_handled(
    node: FakeNode, chain: RecordingLedger, remedy: str
) -> None:
    program = f"""
    from concurrent.futures import ThreadPoolExecutor

    client = connect_sync(address, **options)
    ledger = client.__enter__()
    with ThreadPoolExecutor(1) as thread:
        print(thread.submit(ledger.twins.batcher).exception(), flush=True)
        {remedy}
        batcher = thread.submit(ledger.twins.batcher, max_age_seconds=3600).result()
    batcher.__enter__().record("pump-7", samples)
    signal.raise_signal(signal.SIGTERM)
    threading.Event().wait()
    """
    done = run(node, program)
    assert done.returncode in (-signal.SIGTERM, 128 + signal.SIGTERM), done.stderr
    assert "signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))" in done.stdout
    assert chain.recorded() == counting(5)


def test_a_programs_own_handler_stays(node: FakeNode, chain: RecordingLedger) -> None:
    program = """
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
    blocking_batcher()
    signal.raise_signal(signal.SIGTERM)
    """
    assert run(node, program).returncode == 7
    assert chain.recorded() == counting(5)


@pytest.mark.parametrize(
    "program",
    [
        "asyncio.run(async_batcher())",
        """
        blocking_batcher()
        client.__exit__(None, None, None)
        signal.raise_signal(signal.SIGTERM)
        threading.Event().wait()
        """,
    ],
    ids=["exit", "sigterm"],
)
def test_a_program_fails_with_the_number_of_samples_that_it_cannot_send(
    node: FakeNode, chain: RecordingLedger, program: str
) -> None:
    done = run(node, program)
    assert (done.returncode, chain.recorded()) == (1, [])
    assert "samples not recorded: 5" in done.stderr


def test_a_forked_child_is_refused_and_leaves_the_samples_to_its_parent(
    node: FakeNode, chain: RecordingLedger
) -> None:
    program = """
    batcher = blocking_batcher()
    if os.fork() == 0:
        print_refusal(lambda: batcher.add("pump-7", "flow", 1.0))
        print_refusal(batcher.flush)
        print_refusal(lambda: ledger.twins.get("pump-7"))
        print_refusal(lambda: connect_sync(address, **options).__enter__())
        batcher.__exit__(None, None, None)
        client.__exit__(None, None, None)
        sys.exit(0)
    print(os.wait()[1], batcher.waiting)
    """
    done = run(node, program)
    assert (done.returncode, done.stdout) == (0, "True\n" * 4 + "0 5\n"), done.stderr
    assert chain.recorded() == counting(5)


def test_a_forked_child_does_not_wait_for_a_write_that_its_parent_has_begun(
    node: FakeNode, chain: RecordingLedger
) -> None:
    program = """
    from twinledger.client import operations

    async def main():
        batcher = await async_batcher()
        write = lambda: ledger.submit(operations.record("pump-8", samples))
        begun = asyncio.create_task(write())
        await asyncio.sleep(0)
        if os.fork() == 0:
            print_refusal(lambda: asyncio.run(write()))
            print_refusal(lambda: asyncio.run(batcher.flush()))
            print_refusal(ledger.twins.list)
            os._exit(0)
        await asyncio.gather(begun, asyncio.to_thread(os.wait), batcher.flush())
    asyncio.run(main())
    """
    done = run(node, program)
    assert (done.returncode, done.stdout) == (0, "True\n" * 3), done.stderr
    assert chain.recorded("pump-7") == chain.recorded("pump-8") == counting(5)


@pytest.mark.parametrize("in_child", ["await begun", "await write()", "return"])
def test_a_forked_child_that_goes_on_in_its_parents_event_loop_fails_and_names_the_fork(
    node: FakeNode, chain: RecordingLedger, in_child: str
) -> None:
    program = f"""
    from twinledger.client import operations

    async def main():
        async with connect(address, **options) as ledger:
            write = lambda: ledger.submit(operations.record("pump-8", samples))
            begun = asyncio.create_task(write())
            await asyncio.sleep(0)
            if os.fork() == 0:
                signal.alarm(200)
                {in_child}
            await begun
            _, status = await asyncio.to_thread(os.wait)
            print(os.waitstatus_to_exitcode(status))
    asyncio.run(main())
    """
    done = run(node, program)
    assert (done.returncode, done.stdout) == (0, "1\n"), done.stderr
    assert "was forked" in done.stderr
    assert chain.recorded("pump-8") == counting(5)


def test_a_forked_child_survives_dropping_an_inherited_channel(node: FakeNode) -> None:
    program = """
    import gc
    from twinledger.system.credentials.channels import open_channel

    async def closed_channel():
        async with open_channel(address, None) as channel:
            await channel.channel_ready()
        return channel

    channel = asyncio.run(closed_channel())
    if os.fork() == 0:
        signal.alarm(200)
        del channel
        gc.collect()
        sys.exit(0)
    print(os.wait()[1])
    """
    assert run(node, program).stdout == "0\n"


def test_a_child_that_was_forked_after_the_client_was_closed_has_a_client_of_its_own(
    node: FakeNode, chain: RecordingLedger
) -> None:
    program = """
    import multiprocessing
    from twinledger.client import operations

    with connect_sync(address, **options) as closed:
        list(closed.submit_many([operations.record("pump-8", samples)]))
    worker = multiprocessing.get_context("fork").Process(target=blocking_batcher)
    worker.start()
    worker.join()
    sys.exit(worker.exitcode)
    """
    done = run(node, program)
    assert done.returncode == 0, done.stderr
    assert chain.recorded("pump-7") == chain.recorded("pump-8") == counting(5)

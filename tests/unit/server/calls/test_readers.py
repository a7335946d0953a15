"""Reads take turns at the threads, and end when nobody waits for them."""

import asyncio
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace

import pytest

from scripts.benchmark.chain import Chain
from tests.support.client.looped import looped, until
from tests.support.ledger.refusals import refused
from tests.support.node_parts.reading import new_readers, sender
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import leaf_records
from twinledger.server.calls import readers
from twinledger.server.calls.readers import THREADS, ReadEnded, check_read, read_each
from twinledger.server.services.rendering import twin_message
from twinledger.server.storage.chain.past import PastLeaves
from twinledger.server.storage.chain.proofs import ChainProofs
from twinledger.v1.twin_service_pb2 import GetTwinRequest


class Gate:
    """Reads that wait in their threads until they may end."""

    def __init__(self) -> None:
        self.reading = list[str]()
        self.open = threading.Event()

    def read(self, name: str) -> str:
        self.reading.append(name)
        self.open.wait()
        return name


@looped
async def test_however_much_one_caller_reads_others_are_served() -> None:
    threads, gate = new_readers(), Gate()
    async with asyncio.TaskGroup() as calls:
        for _ in range(50):
            calls.create_task(threads.run(sender("a/device", "a"), gate.read, "greedy"))
        await until(lambda: gate.reading == ["greedy"])
        assert await threads.run(sender("a/other", "a"), str) == ""
        assert await threads.run(sender("b/device", "b"), str) == ""
        gate.open.set()


@looped
async def test_however_many_callers_a_party_has_others_are_served() -> None:
    threads, gate = new_readers(), Gate()
    async with asyncio.TaskGroup() as calls:
        for number in range(50):
            who = sender(f"a/{number}", "a")
            calls.create_task(threads.run(who, gate.read, "greedy"))
        await until(lambda: len(gate.reading) == THREADS // 2)
        assert await threads.run(sender("b/device", "b"), str) == ""
        assert len(gate.reading) == THREADS // 2
        gate.open.set()


@looped
async def test_work_for_a_caller_who_left_ends_at_its_next_read(
    caplog: pytest.LogCaptureFixture,
) -> None:
    threads, began, ended = new_readers(), threading.Event(), list[BaseException]()

    def read_for_ever() -> None:
        began.set()
        try:
            while True:
                check_read(0)
        except ReadEnded as left:
            ended.append(left)
            raise

    call = asyncio.create_task(threads.run(sender(), read_for_ever))
    await until(began.is_set)
    call.cancel()
    with pytest.raises(asyncio.CancelledError):
        await call
    assert len(ended) == 1
    assert await threads.run(sender(), str) == "", "its turn is free again"
    del call
    gc.collect()
    assert not caplog.records, "whoever leaves fills no log"


@looped
async def test_the_processor_time_of_a_read_is_bounded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(readers, "SECONDS_MAX", 0.0)

    def read_for_ever() -> None:
        while True:
            check_read(0)

    with refused(Code.ANSWER_TOO_LARGE, "it takes more than"):
        await new_readers().run(sender(), read_for_ever)


@looped
async def test_the_scan_for_one_answer_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readers, "ANSWER_BYTES_MAX", 1000)
    threads = new_readers()
    await threads.run(sender(), check_read, 1000)
    await threads.run(sender(), check_read, 1000)
    with refused(Code.ANSWER_TOO_LARGE, "more than 1000 bytes"):
        await threads.run(sender(), check_read, 1001)


@looped
async def test_the_limits_of_a_read_do_not_apply_to_its_threads_next_work() -> None:
    with ThreadPoolExecutor(1) as thread:
        await readers.ReaderThreads(thread).run(sender(), str)
        assert thread.submit(check_read, 1 << 40).exception() is None


@looped
async def test_a_twin_too_large_to_prove_is_not_taken_for_a_damaged_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(readers, "ANSWER_BYTES_MAX", 100)
    chain = Chain.create(tmp_path / "data")
    chain.grow(1, twins=1)
    chain.stores.chain.check_read = check_read

    def prove() -> object:
        with chain.stores.chain.snapshot() as state:
            return ChainProofs(state).twin(TwinId("pump-0"), 1)

    assert prove()
    with refused(Code.ANSWER_TOO_LARGE, "more than 100 bytes"):
        await new_readers().run(sender(), prove)
    chain.close()


@looped
async def test_the_limits_of_a_read_hold_while_leaves_that_were_scanned_are_rendered(
    tmp_path: Path,
) -> None:
    chain, pump = Chain.create(tmp_path / "data"), TwinId("pump-0")
    chain.grow(1, twins=1)
    twin, leaves = (
        load_twin(chain.stores.chain, pump),
        [*leaf_records(chain.stores.chain.scan, pump)],
    )
    chain.close()

    def render() -> object:
        readers.take_at_most(-1)
        return twin_message(twin, leaves)

    with refused(Code.ANSWER_TOO_LARGE, "it takes more than"):
        await new_readers().run(sender(), render)


def test_the_leaves_of_a_height_are_selected_without_decoding_their_values(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(1, twins=1)
    ((key, raw),) = chain.stores.chain.scan(b"property/")
    undecodable = raw.removesuffix(encode(0.0)) + b"\xff"
    monkeypatch.setattr(chain.stores.chain.trees, "values_at", lambda *_: {key: undecodable})
    assert [*PastLeaves(chain.stores.chain, 1).scan(b"property/")] == [(key, undecodable)]
    chain.close()


def test_a_proof_of_a_twin_does_not_read_every_value_that_the_twin_had(tmp_path: Path) -> None:
    chain, scanned = Chain.create(tmp_path / "data"), list[int]()
    chain.grow(15, twins=1)
    chain.stores.chain.check_read = scanned.append
    for height in (2, 8, 15):
        scanned.clear()
        with chain.stores.chain.snapshot() as state:
            ChainProofs(state).twin(TwinId("pump-0"), height)
        # Of two properties and a relationship: the oldest value, that of the height, the newest.
        assert sum(map(bool, scanned)) <= 3 * 3
    chain.close()


def test_every_read_of_a_snapshot_is_checked(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    store, checked = chain.stores.chain, list[int]()
    chain.grow(1, twins=1)
    store.check_read = checked.append
    with store.snapshot() as state:
        checked.clear()
        assert state.get(b"twin/pump-0") is not None
        assert checked == [0]
        ((key, value),) = state.scan(b"twin/")
        assert len(checked) == 2
        assert checked[1] > len(key) + len(value)
    chain.close()


@pytest.fixture
def now(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Both clocks of the readers. They advance only when a test sets `seconds`."""
    now = SimpleNamespace(seconds=0.0)
    clocks = SimpleNamespace(monotonic=lambda: now.seconds, thread_time=lambda: now.seconds)
    monkeypatch.setattr(readers, "time", clocks)
    return now


@looped
async def test_a_refused_large_or_slow_read_leaves_the_others_of_its_call_answered(
    now: SimpleNamespace,
) -> None:
    def read(kind: str) -> bytes:
        if kind == "refused":
            raise LedgerError(Code.TWIN_NOT_FOUND)
        now.seconds += readers.SHARED_SECONDS / 2 * (kind == "slow")
        check_read(readers.SHARED_BYTES // 2 * (kind == "scans"))
        return bytes(readers.SHARED_BYTES // 2) if kind == "large" else kind.encode()

    kinds = ["a", "refused", "b", "scans", "c", "slow", "d", "large", "e"]
    answers = await new_readers().run(sender(), read_each, kinds, read)
    assert answers == [b"a", b"", b"b", b"", b"c", b"", b"d", b"", b"e"]


@pytest.mark.parametrize(("size", "seconds"), [(readers.SHARED_BYTES // 8, 0), (1, 0.013)])
@looped
async def test_a_shared_call_is_bounded_in_bytes_and_time(
    now: SimpleNamespace, size: int, seconds: float
) -> None:
    def read(_: int) -> bytes:
        now.seconds += seconds
        return bytes(size)

    answers = await new_readers().run(sender(), read_each, range(10), read)
    assert [*map(len, answers)] == [size] * 8 + [0] * 2


class Repeated:
    """A read whose cost a test sets."""

    def __init__(self, now: SimpleNamespace) -> None:
        self.threads, self._now = new_readers(), now

    async def runs(
        self, twin: str = "a", *, caller: str = "x", height: int = 1, size: int = 1, took: float = 0
    ) -> list[str]:
        """Makes the read, and returns where it was started."""
        started = list[str]()

        def read() -> bytes:
            is_loop = threading.current_thread() is threading.main_thread()
            started.append("loop" if is_loop else "thread")
            self._now.seconds += took
            check_read(size)
            return b"answer"

        request = GetTwinRequest(twin_id=twin)
        assert await self.threads.run_small(sender(caller), request, height, read) == b"answer"
        return started


@looped
async def test_only_a_read_that_was_just_small_at_this_height_runs_on_the_loop(
    now: SimpleNamespace,
) -> None:
    read = Repeated(now)
    assert [await read.runs(), await read.runs()] == [["thread"], ["loop"]]
    assert await read.runs("b") == await read.runs(caller="y") == ["thread"]
    assert [await read.runs(height=2), await read.runs(height=2)] == [["thread"], ["loop"]]
    now.seconds += 60
    assert await read.runs(height=2) == ["thread"]
    for _ in range(2):
        assert await read.runs("large", size=readers.SMALL_BYTES + 1) == ["thread"]
        assert await read.runs("slow", took=2 * readers.SMALL_SECONDS) == ["thread"]


@looped
async def test_a_read_that_outgrows_the_loop_moves_to_a_thread(now: SimpleNamespace) -> None:
    read = Repeated(now)
    for twin in "abc":
        await read.runs(twin)
    assert await read.runs("a", size=readers.SMALL_BYTES + 1) == ["loop", "thread"]
    assert await read.runs("a") == ["thread"]
    assert await read.runs("b", took=0.01) == ["loop", "thread"]
    assert await read.runs("c") == ["thread"], "a slow one keeps the others away too"
    now.seconds += 2
    assert await read.runs("c", took=0.001) == ["loop"]
    assert await read.runs("c") == ["thread"], "the loop gets as much time for other work"


@looped
async def test_no_read_runs_on_the_loop_while_another_has_or_awaits_a_turn(
    now: SimpleNamespace,
) -> None:
    read, release = Repeated(now), threading.Event()
    await read.runs()
    other = asyncio.create_task(read.threads.run(sender("z", "other"), release.wait))
    await asyncio.sleep(0)
    started = await read.runs()
    release.set()
    await other
    assert (started, await read.runs()) == (["thread"], ["loop"])

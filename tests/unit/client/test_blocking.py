"""The blocking client: the same calls, the same results, from any thread."""

import asyncio
import inspect
import pickle
import shutil
import subprocess
import sys
import threading
from collections.abc import AsyncGenerator, Iterator
from concurrent.futures import CancelledError, Future, ThreadPoolExecutor
from contextlib import nullcontext
from functools import cached_property
from pathlib import Path
from typing import Any, get_args, get_origin

import pytest

from scripts.blocking_generator import OUTPUT, ROOT, generate
from tests.support.client.fake_node import FakeNode, Nodes, Refusal
from tests.support.ledger.refusals import refused
from tests.unit.client.sessions import updates
from twinledger.client import (
    Batcher,
    Code,
    Cursor,
    Identity,
    Ledger,
    LedgerError,
    Operation,
    OutcomeUnknown,
    Screening,
    SyncBatcher,
    SyncLedger,
    connect,
    connect_sync,
)
from twinledger.client.access import AccessControl
from twinledger.client.blocking.generated import (
    SyncAccessControl,
    SyncIdentities,
    SyncOperatedNode,
    SyncScreening,
    SyncTwins,
)
from twinledger.client.blocking.loop_thread import LoopThread
from twinledger.client.identities import Identities
from twinledger.client.operated_node import OperatedNode
from twinledger.client.twins import Twins

PAIRS = [
    (Ledger, SyncLedger),
    (Twins, SyncTwins),
    (Batcher, SyncBatcher),
    (Identities, SyncIdentities),
    (AccessControl, SyncAccessControl),
    (OperatedNode, SyncOperatedNode),
    (Screening, SyncScreening),
]

# What only makes sense on one side, and where the parameters differ on purpose: a synchronous
# source of many transactions cannot be asynchronous.
ONE_SIDED = {"pipeline", "submit_many"}


def public(face: type) -> dict[str, Any]:
    """The calls and properties, without parts such as `twins`, which are compared by themselves."""
    return {
        name: member
        for owner in face.__mro__
        for name, member in vars(owner).items()
        if not name.startswith("_") and not isinstance(member, cached_property)
    }


@pytest.mark.parametrize(("face", "twin"), PAIRS)
def test_both_have_the_same_calls(face: type, twin: type) -> None:
    assert public(face).keys() - ONE_SIDED == public(twin).keys() - ONE_SIDED


@pytest.mark.parametrize(("face", "twin"), PAIRS)
def test_both_take_the_same_parameters(face: type, twin: type) -> None:
    for name, member in public(face).items():
        if name in ONE_SIDED or isinstance(member, property):
            continue
        other = public(twin)[name]
        assert _parameters(member) == _parameters(other), name


@pytest.mark.parametrize(("face", "twin"), PAIRS)
def test_both_return_the_same(face: type, twin: type) -> None:
    for name, member in public(face).items():
        if name in ONE_SIDED or isinstance(member, property):
            continue
        ours = inspect.signature(member, eval_str=True).return_annotation
        theirs = inspect.signature(public(twin)[name]).return_annotation
        if get_origin(ours) is AsyncGenerator:
            assert theirs == Iterator[get_args(ours)[0]], name  # type: ignore[misc]
        else:
            assert theirs == dict(PAIRS).get(ours, ours), name


def test_submitting_many_takes_the_same_parameters() -> None:
    assert _parameters(Ledger.submit_many) == _parameters(SyncLedger.submit_many)


@pytest.mark.slow
def test_a_new_asynchronous_method_gets_its_blocking_form(tmp_path: Path) -> None:
    client = shutil.copytree(ROOT / "twinledger/client", tmp_path / "twinledger/client")
    shutil.copytree(ROOT / "twinledger/bulk", tmp_path / "twinledger/bulk")
    assert generate(tmp_path) == (ROOT / OUTPUT).read_text()
    method = 'async def size(self, twin_id: str, *, exact: bool) -> int:\n        """Counts."""'
    source = (client / "twins.py").read_text()
    (client / "twins.py").write_text(source.replace("def __init__", f"{method}\n    def __init__"))
    assert "return self._thread.run(self._async.size(twin_id, exact=exact))" in generate(tmp_path)


def test_connecting_takes_the_same_parameters() -> None:
    assert _parameters(connect) == _parameters(connect_sync)


def _parameters(function: Any) -> list[tuple[str, Any, Any]]:
    parameters = inspect.signature(function).parameters.values()
    return [(each.name, each.kind, each.default) for each in parameters]


def test_calls_block_and_return(node: FakeNode, identity: Identity) -> None:
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        receipt = ledger.twins.update("pump-7", set={"flow": 13.0})
        assert ledger.twins.get("pump-7").version == 1
        assert [update.version for update in ledger.twins.history("pump-7")] == [1]
        assert [twin.id for twin in ledger.twins.list()] == ["twin-1", "twin-2", "twin-3"]
        assert ledger.block(1).receipts[0].transaction_id == receipt.transaction_id
        assert [block.height for block in ledger.blocks(0, 1)] == [0, 1]
        assert next(ledger.watch("pump-7", after=Cursor(0, 0))).version == 1


def test_errors_are_raised_in_the_callers_thread(node: FakeNode, identity: Identity) -> None:
    node.steps.append(Refusal("ACCESS_DENIED"))
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        with refused(Code.ACCESS_DENIED):
            ledger.twins.update("pump-7", set={"flow": 13.0})
        with pytest.raises(LedgerError):
            next(ledger.watch("pump-7", after=Cursor(2**70, 0)))


@pytest.mark.parametrize("window", [1, 5, 1024])
def test_many_transactions_go_through_a_window_of_any_size(
    node: FakeNode, identity: Identity, window: int
) -> None:
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        outcomes = list(ledger.submit_many(updates(100), window=window))
    assert sorted(outcome.position for outcome in outcomes) == list(range(100))
    assert all(outcome.receipt.committed for outcome in outcomes)


@pytest.mark.parametrize("before", [0, 3, 100])
def test_transactions_yielded_before_a_source_failed_get_their_outcomes(
    node: FakeNode, identity: Identity, before: int
) -> None:
    positions = list[int]()
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        outcomes = ledger.submit_many([*updates(before), [], *updates(2)])
        with pytest.raises(LedgerError, match="NO_OPERATIONS"):
            positions.extend(outcome.position for outcome in outcomes)
    assert sorted(positions) == list(range(before))
    assert node.ledger.height == before


def test_a_pickled_transaction_counts_as_sent(node: FakeNode, identity: Identity) -> None:
    """Its original may have been sent since it was put into an outbox."""
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        signed = ledger.sign(*updates(1))
        outbox = pickle.dumps(signed)
        ledger.send(signed)
        node.steps.append(Refusal("BAD_SIGNATURE"))
        with pytest.raises(OutcomeUnknown):
            ledger.send(pickle.loads(outbox))


def test_a_source_is_read_in_the_callers_thread(node: FakeNode, identity: Identity) -> None:
    threads = set()

    def source() -> Iterator[Operation]:
        for update in updates(3):
            threads.add(threading.current_thread())
            yield update

    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        assert len(list(ledger.submit_many(source()))) == 3
    assert threads == {threading.current_thread()}


def test_many_threads_may_share_one_client(nodes: Nodes, identity: Identity) -> None:
    first, second = nodes(2)
    with connect_sync(
        [first.address, second.address], insecure=True, verify=False, identity=identity
    ) as ledger:
        threads = [
            threading.Thread(target=ledger.twins.update, args=("pump-7",), kwargs={"set": {"f": n}})
            for n in range(8)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert first.ledger.height == 8


def test_the_background_thread_ends_with_the_client(node: FakeNode) -> None:
    before = threading.active_count()
    with connect_sync(node.address, insecure=True, verify=False):
        assert any(each.name == "twinledger-client" for each in threading.enumerate())
    assert not any(each.name == "twinledger-client" for each in threading.enumerate())
    assert threading.active_count() <= before + 1


def test_a_closed_client_says_so_and_leaves_no_stream_behind(
    node: FakeNode, identity: Identity
) -> None:
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        begun, unused, abandoned = (ledger.twins.list() for _ in range(3))
        assert next(begun).id == next(abandoned).id == "twin-1"
    for call in (lambda: ledger.twins.get("pump-7"), lambda: next(begun), lambda: next(unused)):
        with pytest.raises(LedgerError, match="has been closed"):
            call()
    del abandoned  # an error in its cleanup would be a warning, and so fail the test


def test_a_thread_that_waits_in_a_stream_is_told_that_the_client_was_closed() -> None:
    waiting = threading.Event()

    async def quiet() -> AsyncGenerator[None]:
        waiting.set()
        await asyncio.Event().wait()
        yield

    with LoopThread() as thread, thread.enter(nullcontext()):
        outcome: Future[BaseException] = Future()

        def watch() -> None:
            try:
                next(thread.iterate(quiet()))
            except LedgerError as error:
                outcome.set_result(error)

        threading.Thread(target=watch, daemon=True).start()
        waiting.wait()
    assert "has been closed" in str(outcome.result(timeout=60))


@pytest.mark.parametrize("kind", ["list", "many"])
def test_an_unfinished_iterator_may_be_collected_in_the_clients_own_thread(node, identity, kind):
    async def collect():
        garbage.clear()  # as the collector of cycles does, in whichever thread allocates

    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        garbage = [ledger.twins.list() if kind == "list" else ledger.submit_many(updates(3))]
        next(garbage[0])
        ledger._thread.run(collect())
        assert ledger.twins.update("pump-7", set={"flow": 13.0}).committed


def test_a_stream_that_another_thread_drops_is_closed_without_holding_it_up():
    dropped, closed = threading.Event(), threading.Event()

    async def items():
        try:
            yield
        finally:
            if dropped.wait(60):
                closed.set()

    with LoopThread() as thread, ThreadPoolExecutor(1) as other:
        next(stream := thread.iterate(items()))
        other.submit(stream.close).result()
        dropped.set()
        assert closed.wait(60)


def test_unfinished_submitting_ends_with_its_client_and_has_unknown_outcomes(node, identity):
    with connect_sync(node.address, insecure=True, verify=False, identity=identity) as ledger:
        next(outcomes := ledger.submit_many(updates(3), window=1))
        ledger.twins.batcher().__enter__()
    assert not asyncio.all_tasks(ledger._thread._loop)
    with pytest.raises(CancelledError, match="may have taken effect"):
        next(outcomes)


def test_the_loops_own_thread_is_refused_a_call_but_may_drop_the_client():
    async def call():
        garbage.clear()
        thread.run(asyncio.sleep(0))

    with LoopThread() as thread:
        garbage = [thread.enter(nullcontext())]
        garbage[0].__enter__()
        with pytest.raises(LedgerError, match="a callback or finalizer"):
            thread.run(call())


@pytest.mark.slow
def test_a_program_that_never_closes_its_client_exits(node):
    program = (
        "from twinledger.client import connect_sync\n"
        f"client = connect_sync({node.address!r}, insecure=True, verify=False)\n"
        "print(next(twins := client.__enter__().twins.list()).id)"
    )
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=True)
    assert (done.stdout, done.stderr) == (b"twin-1\n", b"")


def test_a_call_that_pauses_while_its_client_is_closed_may_have_taken_effect():
    pausing = threading.Event()

    async def pause():
        pausing.set()
        try:
            await asyncio.Event().wait()
        finally:
            call.exception(60)  # the caller does not depend on this task's end

    with ThreadPoolExecutor(1) as other:
        with LoopThread() as thread:
            call = other.submit(thread.run, pause())
            pausing.wait()
        assert isinstance(call.exception(60), CancelledError)
        assert "may have taken effect" in str(call.exception())


def test_a_forgotten_with_is_answered_with_the_right_form() -> None:
    blocking: Any = connect_sync("127.0.0.1:1", insecure=True)
    with pytest.raises(AttributeError, match="write `with connect_sync"):
        blocking.twins.get("pump-7")
    asynchronous: Any = connect("127.0.0.1:1", insecure=True)
    with pytest.raises(AttributeError, match="write `async with connect"):
        asynchronous.twins.get("pump-7")
    with pytest.raises(TypeError, match="without asyncio use `connect_sync`"), asynchronous:
        pass

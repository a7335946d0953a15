"""The batcher: when it sends, what it holds, and that each sample is recorded or handed back."""

import asyncio
import math

import pytest

from tests.support.client.clock import Clock, put_into
from tests.support.client.fake_node import FakeNode, Loss, Refusal, Silence
from tests.support.client.looped import looped, until
from tests.unit.client.recording.recorded import EIGHT_US, RecordingLedger, connected, counting
from twinledger.client import Code, Identity, LedgerError, RecordingError, connect_sync
from twinledger.client.delivery import batcher as batcher_module
from twinledger.system.files import platform


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    """The batcher's clock, just after a full hour."""
    clock = put_into(batcher_module, monkeypatch)
    monkeypatch.setattr(platform, "time", clock)
    clock.put_forward(1 - clock.time() % 3600)
    return clock


async def turns() -> None:
    """Lets every task run that waits for neither time nor network."""
    for _ in range(20):
        await asyncio.sleep(0)


@looped
async def test_many_series_share_one_transaction_on_exit(
    node: FakeNode, chain: RecordingLedger
) -> None:
    async with connected(node) as ledger:
        async with ledger.twins.batcher(max_age_seconds=math.inf) as batcher:
            for time_us, value in counting(5):
                for twin_id in ("pump-7", "pump-8"):
                    await batcher.add(twin_id, "flow", value, time_us)
                await turns()
        with pytest.raises(LedgerError, match="only within its `with`"):
            await batcher.add("pump-7", "flow", 1.0)
    assert len(chain.raws) == 1
    assert chain.recorded("pump-7") == chain.recorded("pump-8") == counting(5)


@looped
async def test_it_sends_when_it_is_full(node: FakeNode, chain: RecordingLedger) -> None:
    async with (
        connected(node) as ledger,
        ledger.twins.batcher(max_samples=3, max_age_seconds=math.inf) as batcher,
    ):
        for time_us, value in counting(4):
            await batcher.add("pump-7", "flow", value, time_us)
        await until(lambda: chain.recorded() == counting(3))
    assert chain.recorded() == counting(4)


@looped
async def test_it_sends_when_the_oldest_sample_is_old_enough(
    node: FakeNode, chain: RecordingLedger, clock: Clock
) -> None:
    async with connected(node) as ledger, ledger.twins.batcher(max_age_seconds=600) as batcher:
        await batcher.record("pump-7", {"flow": counting(1)})
        clock.put_forward(599.95)
        await batcher.record("pump-7", {"flow": counting(1, 1)})  # which gains no time
        await until(lambda: chain.recorded() == counting(2))


@looped
async def test_it_sends_at_the_full_hour(node: FakeNode, chain: RecordingLedger, clock: Clock):
    async with connected(node) as ledger, ledger.twins.batcher(max_age_seconds=600) as batcher:
        clock.put_forward(3_500)
        await batcher.record("pump-7", {"flow": counting(1)})
        clock.put_forward(98.95)
        await until(lambda: chain.recorded() == counting(1))


@looped
async def test_callers_wait_while_both_buffers_are_full(node: FakeNode, chain: RecordingLedger):
    node.steps.append(Silence())
    added = []

    async def produce() -> None:
        for time_us, value in counting(20):
            added.append(value)
            await batcher.add("pump-7", "flow", value, time_us)

    async with connected(node) as ledger, ledger.twins.batcher(max_samples=3) as batcher:
        producing = asyncio.create_task(produce())
        await until(lambda: bool(node.received))
        await turns()
        assert len(added) == 6
        node.released.set()
        await producing
    assert chain.recorded() == counting(20)


@looped
async def test_a_change_of_leader_records_nothing_twice(node: FakeNode, chain: RecordingLedger):
    node.steps += [Loss(taken=True), Refusal("NO_LEADER"), Refusal("OUTCOME_UNKNOWN")]
    async with connected(node) as ledger, ledger.twins.batcher(max_samples=2) as batcher:
        for time_us, value in counting(5):
            await batcher.add("pump-7", "flow", value, time_us)
    assert chain.recorded() == counting(5)


@looped
async def test_an_invalid_sample_is_refused_to_its_caller_alone(
    node: FakeNode, chain: RecordingLedger
) -> None:
    too_deep = [[[[[[[[[1]]]]]]]]]
    async with connected(node) as ledger, ledger.twins.batcher() as batcher:
        await batcher.record("pump-7", {"flow": counting(2)})
        for arguments, code in [
            (("pump-7", "flow", math.inf), Code.NOT_FINITE),
            (("pump-7", "flow", too_deep), Code.VALUE_TOO_DEEP),
            (("pump-7", "flow", 1.0, 2 * EIGHT_US), Code.BAD_SAMPLE_TIME),
            (("pump-7 ", "flow", 1.0), Code.BAD_TWIN_ID),
            (("pump-7", "a//b", 1.0), Code.BAD_PATH),
        ]:
            with pytest.raises(LedgerError, match=code):
                await batcher.add(*arguments)
    assert chain.recorded() == counting(2)


@looped
@pytest.mark.slow
async def test_a_rejected_twin_or_sample_does_not_take_others_with_it(
    node: FakeNode, chain: RecordingLedger
) -> None:
    faults = {("pump-7", 13.0): "MODEL_VIOLATION", ("gone", 0.0): "TWIN_NOT_FOUND"}
    chain.fault = lambda twin_id, _, value: faults.get((twin_id, value))
    async with connected(node) as ledger, ledger.twins.batcher() as batcher:
        for twin_id in ("gone", "pump-7", "pump-8"):
            await batcher.record(twin_id, {"flow": counting(40)})
        with pytest.raises(RecordingError) as raised:
            await batcher.flush()
        await batcher.record("pump-7", {"flow": counting(1, 40)})
    assert [(e.twin_id, e.error.code, [*e.samples]) for e in raised.value.unrecorded] == [
        ("gone", Code.TWIN_NOT_FOUND, counting(40)),
        ("pump-7", Code.MODEL_VIOLATION, counting(1, 13)),
    ]
    assert chain.recorded("pump-7") == counting(13) + counting(27, 14)
    assert chain.recorded("pump-8") == counting(40)


@looped
@pytest.mark.slow
async def test_a_series_that_is_rejected_throughout_costs_few_transactions(
    node: FakeNode, chain: RecordingLedger
) -> None:
    chain.fault = lambda *_: "MODEL_VIOLATION"
    async with connected(node) as ledger:
        with pytest.raises(RecordingError) as raised:
            async with ledger.twins.batcher() as batcher:
                await batcher.record("pump-7", {"flow": counting(1_000)})
    assert [sample for each in raised.value.unrecorded for sample in each.samples] == counting(1000)
    assert len(chain.raws) < 64


@looped
async def test_the_next_call_raises_an_earlier_failure_and_keeps_its_own_sample(
    node: FakeNode, chain: RecordingLedger
) -> None:
    chain.outcomes.append("ACCESS_DENIED")
    async with connected(node) as ledger, ledger.twins.batcher(max_samples=1) as batcher:
        await batcher.record("pump-7", {"flow": counting(1)})
        with pytest.raises(RecordingError, match="ACCESS_DENIED"):
            await batcher.record("pump-7", {"flow": counting(1, 1)})
    assert chain.recorded() == counting(1, 1)


@looped
async def test_after_a_timeout_it_sends_nothing_more_and_hands_everything_back(
    node: FakeNode, chain: RecordingLedger
) -> None:
    node.steps += [Loss(taken=True)] * 1_000
    async with (
        connected(node) as ledger,
        ledger.twins.batcher(max_samples=2, timeout_seconds=0.1) as batcher,
    ):
        await batcher.record("pump-7", {"flow": counting(2)})
        with pytest.raises(RecordingError) as first:
            await batcher.record("pump-7", {"flow": counting(2, 2)})
        node.steps.clear()
        with pytest.raises(RecordingError) as second:
            await batcher.record("pump-7", {"flow": counting(1, 4)})
        await ledger.send(first.value.transaction)
    assert [[*each.samples] for each in first.value.uncertain] == [counting(2)]
    assert [[*each.samples] for each in first.value.unrecorded] == [counting(2, 2)]
    assert [[*each.samples] for each in second.value.unrecorded] == [counting(1, 4)]
    assert chain.recorded() == counting(2)


@looped
async def test_samples_can_be_had_back_after_a_cancelled_exit(node: FakeNode) -> None:
    node.steps.append(Silence())
    async with connected(node) as ledger:
        batcher = ledger.twins.batcher()

        async def use() -> None:
            async with batcher:
                await batcher.record("pump-7", {"flow": counting(2)})

        using = asyncio.create_task(use())
        await until(lambda: bool(node.received))
        using.cancel()
        await asyncio.wait([using])
        with pytest.raises(RecordingError) as raised:
            await batcher.flush()
    assert [[*each.samples] for each in raised.value.uncertain] == [counting(2)]


def test_the_blocking_batcher_flushes_when_an_exception_ends_its_block(
    node: FakeNode, chain: RecordingLedger
) -> None:
    def use() -> None:
        with ledger.twins.batcher() as batcher:
            batcher.add("pump-7", "flow", 0.0, EIGHT_US)
            raise KeyboardInterrupt

    identity = Identity.generate(f"member-{node.name}/gateway")
    with (
        connect_sync([node.address], insecure=True, verify=False, identity=identity) as ledger,
        pytest.raises(KeyboardInterrupt),
    ):
        use()
    assert chain.recorded() == counting(1)


@looped
@pytest.mark.usefixtures("chain")
async def test_it_says_once_that_its_size_cuts_a_long_wait_short(node: FakeNode, caplog) -> None:
    async with (
        connected(node) as ledger,
        ledger.twins.batcher(max_samples=2, max_age_seconds=600) as batcher,
    ):
        for time_us, value in counting(6):
            await batcher.add("pump-7", "flow", value, time_us)
    assert caplog.text.count("set max_samples above") == 1


@looped
async def test_it_says_how_long_it_has_slowed_its_callers(
    node: FakeNode, chain: RecordingLedger, clock: Clock, caplog
) -> None:
    async with connected(node) as ledger, ledger.twins.batcher(max_samples=2) as batcher:
        await batcher.record("pump-7", {"flow": counting(2)})
        asyncio.get_running_loop().call_soon(clock.put_forward, 30)
        await batcher.record("pump-7", {"flow": counting(2, 2)})
        assert batcher.slowed_seconds >= 30
        assert batcher.waiting == 2
    assert "faster than the ledger takes them" in caplog.text
    assert chain.recorded() == counting(4)


@looped
@pytest.mark.usefixtures("chain")
async def test_a_busy_program_is_not_blamed_on_the_ledger(node: FakeNode, clock: Clock) -> None:
    async with connected(node) as ledger, ledger.twins.batcher(max_samples=2) as batcher:
        await asyncio.sleep(0)
        asyncio.get_running_loop().call_soon(clock.put_forward, 30)
        await batcher.record("pump-7", {"flow": counting(2)})
        assert batcher.slowed_seconds == 0

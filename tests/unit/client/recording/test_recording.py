"""`twins.record` keeps the order and the limits, and accounts for every sample when it fails."""

from dataclasses import replace
from datetime import datetime

import pytest

from tests.support.client.clock import put_into
from tests.support.client.fake_node import Expiry, FakeNode, Loss, Refusal
from tests.support.client.looped import looped
from tests.unit.client.recording.recorded import (
    EIGHT_US,
    RecordingLedger,
    connected,
    counting,
    samples_in,
)
from twinledger.client import (
    Code,
    Identity,
    LedgerError,
    LedgerWarning,
    RecordingError,
    Samples,
    TwinUpdate,
    operations,
)
from twinledger.client.connection import ledger_time
from twinledger.client.delivery.loads import operations_of, pack
from twinledger.client.sending.signing import sign_transaction
from twinledger.core.execution.prepare import prepare
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US, RANGES
from twinledger.v1 import twin_service_pb2

SMALL = replace(DEFAULT_LIMITS, max_transaction_bytes=RANGES["max_transaction_bytes"][0])


@pytest.mark.parametrize("lowered", ["max_transaction_bytes", "max_block_work", "max_operations"])
def test_transactions_stay_within_the_lowest_limits(lowered: str) -> None:
    limits = replace(DEFAULT_LIMITS, **{lowered: RANGES[lowered][0]})
    samples = {
        "a" * 64: {"dense": Samples([EIGHT_US] * 12_000, [-(2**63)] * 12_000)},
        "b": {"sparse": Samples(range(EIGHT_US, EIGHT_US + 90 * HOUR_US, HOUR_US), [1.0] * 90)},
        "c": {"large": Samples([EIGHT_US] * 70, ["x" * 1_000] * 70)},
    }
    author, count = Identity.generate(f"{'m' * 32}/{'n' * 32}"), 0
    for batches in pack(samples, limits):
        raw = sign_transaction(bytes(32), [author], operations_of(batches), EIGHT_US).raw
        assert prepare(raw, limits, bytes(32)).error is None
        count += sum(len(each.samples) for each in batches)
    assert count == 12_160


@looped
@pytest.mark.slow
async def test_samples_arrive_once_and_in_order_although_answers_are_lost(
    node: FakeNode, chain: RecordingLedger
) -> None:
    chain.limits = SMALL
    node.steps += [Loss(taken=True), Refusal("NO_LEADER"), Loss()]
    samples = counting(3_000, 3_000) + counting(3_000)
    async with connected(node) as ledger:
        receipts = await ledger.twins.record("pump-7", {"flow": samples})
    assert len(receipts) == len(chain.raws) > 2
    assert chain.recorded() == samples


@looped
async def test_a_rejection_midway_hands_back_exactly_the_rest(
    node: FakeNode, chain: RecordingLedger
) -> None:
    chain.limits = SMALL
    chain.outcomes += ["COMMITTED", "TWIN_RETIRED"]
    late = counting(2, 5_998)
    async with connected(node) as ledger:
        with pytest.raises(RecordingError) as raised:
            await ledger.twins.record("pump-7", {"flow": counting(6_000), "level": late})
    flow, level = raised.value.unrecorded
    assert (raised.value.code, raised.value.transaction) == (Code.TWIN_RETIRED, None)
    assert chain.recorded()
    assert [*chain.recorded(), *flow.samples] == counting(6_000)
    assert (level.series, [*level.samples]) == ("level", late)


@pytest.mark.parametrize("failure", [Loss(taken=True), Refusal("POOL_FULL")])
@looped
async def test_samples_with_an_unknown_outcome_are_kept_apart_and_can_be_settled(
    node: FakeNode, chain: RecordingLedger, failure: Loss | Refusal
) -> None:
    chain.limits = SMALL
    node.steps += [failure] * 1_000
    async with connected(node) as ledger:
        with pytest.raises(RecordingError) as raised:
            await ledger.twins.record("pump-7", {"flow": counting(3_000)}, timeout_seconds=0.1)
        node.steps.clear()
        (uncertain,), (rest,) = raised.value.uncertain, raised.value.unrecorded
        assert raised.value.code is Code.OUTCOME_UNKNOWN
        await ledger.send(raised.value.transaction)
        assert chain.recorded() == [*uncertain.samples]
        await ledger.twins.record("pump-7", {"flow": rest.samples})
    assert chain.recorded() == counting(3_000)


@pytest.mark.parametrize("has_aged", [True, False])
@looped
async def test_samples_are_signed_again_after_their_transaction_has_aged_and_expired(
    node: FakeNode, chain: RecordingLedger, has_aged: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = put_into(ledger_time, monkeypatch)
    node.steps.append(Expiry(lambda: clock.put_forward(400 * has_aged)))
    async with connected(node) as ledger:
        if has_aged:
            await ledger.twins.record("pump-7", {"flow": counting(3)})
        else:  # the ledger's time is ahead of this client's, so a new one would expire as well
            with pytest.raises(RecordingError, match="EXPIRED"):
                await ledger.twins.record("pump-7", {"flow": counting(3)})
    assert len(set(node.received)) == 1 + has_aged
    assert samples_in(node.received[0]) == samples_in(node.received[-1])
    assert chain.recorded() == counting(3 * has_aged)


@looped
async def test_nothing_is_sent_if_the_last_sample_lies_in_the_future(node: FakeNode) -> None:
    async with connected(node) as ledger:
        with pytest.raises(LedgerError, match="seconds in the future"):
            await ledger.twins.record("pump-7", {"flow": [*counting(9), (2 * EIGHT_US, 1.0)]})
    assert node.received == []


@looped
async def test_one_by_one_each_time_has_a_transaction_and_each_series_keeps_its_order(
    node: FakeNode, chain: RecordingLedger
) -> None:
    flow = [(EIGHT_US + offset, float(offset)) for offset in (1, 3, 3, 2)]
    level = [(EIGHT_US + offset, float(offset)) for offset in (0, 1, 4)]
    async with connected(node) as ledger:
        with pytest.warns(LedgerWarning, match="several samples"):
            await ledger.twins.record("pump-7", {"flow": flow, "level": level}, one_by_one=True)
    assert [[(each[1], each[3]) for each in samples_in(raw)] for raw in chain.raws] == [
        [("level", 0.0)],
        [("flow", 1.0), ("level", 1.0)],
        *([("flow", value)] for value in (3.0, 3.0, 2.0)),
        [("level", 4.0)],
    ]


def test_an_update_has_the_samples_that_it_recorded_and_a_withheld_one_says_so() -> None:
    recorded = {
        "flow": Samples([EIGHT_US, EIGHT_US + HOUR_US], [1.5, 2.5]),  # a batch for each hour
        "state": Samples([EIGHT_US], ["on"]),
    }
    message = twin_service_pb2.TwinUpdate(operation=operations.record("pump-7", recorded))
    assert TwinUpdate.from_message(message).samples == recorded
    with pytest.raises(LedgerError, match="withheld"):
        _ = TwinUpdate.from_message(twin_service_pb2.TwinUpdate(withheld=True)).samples


def test_a_time_without_a_zone_is_refused_with_the_remedy() -> None:
    with pytest.raises(LedgerError, match=r"datetime\.now\(UTC\)"):
        Samples([datetime.fromisoformat("2026-03-01T08:00")], [1.5])

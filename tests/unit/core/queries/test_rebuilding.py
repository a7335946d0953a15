"""A twin that is rebuilt from its updates is the twin that execution stored."""

import pickle
import random
from collections.abc import Callable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY, Chain, replace_effect
from tests.support.execution.custody_traffic import CustodyTraffic, loaded
from tests.support.execution.legs import LegTraffic
from tests.support.execution.protocol_2 import correcting, upgraded
from tests.support.execution.protocol_3_traffic import prepared
from tests.support.execution.second_edition_traffic import SecondEditionTraffic
from tests.support.execution.twin_traffic import (
    LIMITS,
    VERSIONS,
    ContentTraffic,
    MigrationTraffic,
    ModelTraffic,
    TwinTraffic,
    populated,
)
from tests.support.ledger.refusals import refused
from twinledger.client import SampleChange, Samples
from twinledger.client import operations as op
from twinledger.client.reading.proven_records import twin_with_leaves
from twinledger.client.records.twins import TwinUpdate
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.trees.state_tree_page import EMPTY
from twinledger.core.queries.rebuilding import (
    ByBlockTime,
    ByDeviceTime,
    Rebuilt,
    SecondPassNeededError,
    Update,
)
from twinledger.core.twins.models.records import COMPILED_MODELS
from twinledger.core.twins.operations.commands import KEPT_MAX
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.registry import KINDS
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.state_kinds import twin_leaves
from twinledger.server.services.updates import stored_updates
from twinledger.server.storage.chain.reader import StoredBlock
from twinledger.v1.model_pb2 import Model
from twinledger.v1.telemetry_pb2 import Record

PUMP = TwinId("pump-7")


class RecordingChain(Chain):
    """Keeps every update, as a history would return it."""

    def __init__(self, genesis: Any = None) -> None:
        super().__init__(LIMITS, genesis)
        self.updates: list[tuple[TwinId, Update]] = []

    def execute(
        self, payload: bytes, term: int = 1, kind: EntryKind = EntryKind.BLOCK
    ) -> Execution:
        done = super().execute(payload, term, kind)
        block = StoredBlock(done.header.encode(), kind, payload, tuple(done.receipts), ())
        for each in map(TwinUpdate.from_message, stored_updates(block)):
            where = each.operation_index, each.origin, each.effect_id or b""
            update = Update(each.version, each.operation, *where)
            self.updates.append((TwinId(each.twin_id), update))
        return done

    def stored(self, twin_id: TwinId) -> Rebuilt:
        leaves = twin_leaves(self.state.scan, twin_id).values()
        return Rebuilt(load_twin(self.state, twin_id), sorted(leaves))


def comparable(twin: Rebuilt | None) -> object:
    """Returns all of a twin but its salts and its tree's root."""
    assert twin is not None
    record = replace(twin.record, property_root=EMPTY, property_height=0)
    return record, [(leaf.key, leaf.record) for leaf in twin.leaves]


TRAFFIC = {
    TwinTraffic: (12, 25),
    ModelTraffic: (15, 10),
    MigrationTraffic: (25, 3),
    ContentTraffic: (25, 5),
    SecondEditionTraffic: (20, None),
    CustodyTraffic: (20, None),
    LegTraffic: (20, 5),
}
"""The number of blocks, and of transactions in each."""


def payloads(chain: Chain, kind: Any, seed: int) -> Iterator[bytes]:
    blocks, transactions = TRAFFIC[kind]
    if kind is CustodyTraffic:
        yield from kind(chain, seed).blocks(blocks)
        return
    if kind is LegTraffic:
        traffic = kind(prepared(chain), seed)
        yield from (traffic.block(transactions) for _ in range(blocks))
        return
    traffic = kind(seed)
    if kind is SecondEditionTraffic:
        yield from traffic.blocks(upgraded(chain), blocks)
        return
    populated(chain)
    sign_off = {"path": "reported", "permissions": [2], "required": 1, "parties": ["member:maker"]}
    fields: Any = {"twin_id": "t0", "sign_off": sign_off}  # the traffic seldom finds one to delete
    assert chain.submit(op.Operation(put_sign_off=fields)).committed
    if kind is MigrationTraffic:
        assert chain.submit(*map(op.register_model, VERSIONS)).committed
    for _ in range(blocks):
        yield traffic.block(chain, transactions)


def compare_at_every_height(kind: Any, seed: int) -> Iterator[str]:
    """Yields the kind of every update that was replayed."""
    chain: Any = loaded(RecordingChain) if kind is CustodyTraffic else RecordingChain()
    rebuilt, count = dict[TwinId, ByBlockTime](), 0

    def add(twin_id: TwinId, updates: list[tuple[TwinId, Update]]) -> None:
        rebuilt[twin_id].models.update(chain.state.scan(COMPILED_MODELS))
        for each, update in updates:
            if each == twin_id:
                rebuilt[twin_id].add(update)

    for payload in payloads(chain, kind, seed):
        chain.newest = chain.execute(payload)
        chain.state.take(chain.newest)
        new, count = chain.updates[count:], len(chain.updates)
        yield from (str(update.operation.WhichOneof("kind")) for _, update in new)
        for twin_id in dict(new):
            rebuilt.setdefault(twin_id, ByBlockTime(twin_id))
            add(twin_id, new)
            try:
                rebuilt[twin_id].check_corrections()
            except SecondPassNeededError as needed:
                rebuilt[twin_id] = ByBlockTime(twin_id, needed.corrected)
                add(twin_id, chain.updates)
        for twin_id, each in rebuilt.items():
            assert comparable(each.twin()) == comparable(chain.stored(twin_id))


@pytest.mark.slow
@pytest.mark.parametrize("kind", TRAFFIC)
def test_the_updates_rebuild_what_execution_stored_at_every_height(kind: Any) -> None:
    assert len(list(compare_at_every_height(kind, 0))) > 10


@pytest.mark.full
def test_every_kind_of_update_rebuilds_what_execution_stored() -> None:
    missing = {name for name, kind in KINDS.items() if isinstance(kind, TwinOperationKind)}
    for seed in range(1, 100):
        missing -= {name for kind in TRAFFIC for name in compare_at_every_height(kind, seed)}
        if seed >= 20 and not missing:
            break
    assert not missing, "the traffic never commits these"


def corrected_traffic(seed: int) -> Iterator[tuple[RecordingChain, list[tuple[int, Any]]]]:
    """Records and corrects at a few times, and yields the true samples after each step."""
    chance, chain = random.Random(seed), RecordingChain()
    upgraded(chain).submit(op.create_twin(PUMP))
    times_us = [START_US - hour * HOUR_US - part for hour in (1, 2, 30) for part in (5, 9)]
    samples: list[tuple[int, Any]] = []
    for step in range(30):
        value = chance.choice([step, step + 0.5, float(step), f"code {step}"])
        if not samples or chance.random() < 0.4:
            samples.append((chance.choice(times_us), value))
            sent = [op.record(PUMP, {"flow": samples[-1:]})]
        else:
            time_us, old = samples[at := chance.randrange(len(samples))]
            change = SampleChange(time_us, old, value, withdrawn=chance.random() < 0.6)
            hours = {each // HOUR_US: [] for each, _ in samples}
            for sample in samples:
                hours[sample[0] // HOUR_US].append(sample)
            sent = correcting(PUMP, "flow", hours.pop(time_us // HOUR_US), change)
            sent[:0] = [
                op.recount_samples(PUMP, "flow", Samples(*zip(*each, strict=True)))
                for each in hours.values()
            ]
            samples[at : at + 1] = [] if change.withdrawn else [(time_us, value)]
        assert chain.submit(*sent).committed
        yield chain, samples


def in_two_passes(fold: Callable[..., Any], chain: RecordingChain) -> Rebuilt | None:
    def rebuilt(corrected: object) -> Rebuilt | None:
        each = fold(corrected)
        for _, update in chain.updates:
            each.add(update)
        return each.twin()

    try:
        return rebuilt({})
    except SecondPassNeededError as needed:
        return rebuilt(needed.corrected)


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed", [0, 1, *(pytest.param(each, marks=pytest.mark.full) for each in range(2, 30))]
)
def test_a_corrected_series_is_rebuilt_by_both_kinds_of_time(seed: int) -> None:
    cut_us = START_US - 2 * HOUR_US - 7
    for chain, samples in corrected_traffic(seed):
        by_block = in_two_passes(partial(ByBlockTime, PUMP), chain)
        assert comparable(by_block) == comparable(chain.stored(PUMP))

        past = in_two_passes(partial(ByDeviceTime, PUMP, cut_us), chain)
        series = twin_with_leaves(*past, 0, partial=False).series if past else ()
        due = sorted((each for each in samples if each[0] <= cut_us), key=lambda each: each[0])
        expected = [(len(due), due[0][0], *due[-1])] if due else []
        assert [(it.count, it.earliest_us, it.latest_us, it.value) for it in series] == expected


def history(*operations: op.Operation, chain: RecordingChain | None = None) -> list[Update]:
    chain = chain or RecordingChain()
    for operation in operations:
        assert chain.submit(operation, by=[UTILITY, MAKER]).committed
    return [update for twin_id, update in chain.updates if twin_id == PUMP]


def at_device_time(updates: list[Update], time_us: int) -> Rebuilt | None:
    fold = ByDeviceTime(PUMP, time_us)
    for update in updates:
        fold.add(update)
    return fold.twin()


def values(updates: list[Update], time_us: int) -> dict[str, Any]:
    twin = at_device_time(updates, time_us)
    assert twin is not None
    records: dict[str, Any] = {leaf.key.decode(): decode(leaf.record) for leaf in twin.leaves}
    return {key: record.get("value") for key, record in records.items()}


def test_an_operation_that_reads_beyond_its_twin_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    (created,) = history(op.create_twin(PUMP))
    replace_effect(monkeypatch, "create_twin", lambda state, *_: state.get(b"twin/pump-77"))
    with refused(Code.INTERNAL, "twin/pump-77"):
        ByBlockTime(PUMP).add(created)


def test_the_order_in_which_reports_arrive_makes_no_difference_by_device_time() -> None:
    reports = [op.update_twin(PUMP, set={"flow": time}, observed_at=time) for time in range(1, 9)]
    random.Random(0).shuffle(reports)
    updates = history(op.create_twin(PUMP), *reports)
    assert at_device_time(updates, 0) is None
    for time in range(1, 11):
        assert values(updates, time) == {"reported/flow": min(time, 8)}


def test_without_a_stated_time_the_block_time_counts_and_of_equal_times_the_later_update() -> None:
    updates = history(
        op.create_twin(PUMP, set={"flow": 1.5}),
        op.update_twin(PUMP, set={"flow": 2}),
        op.update_twin(PUMP, set={"flow": 3}, observed_at=5),
    )
    assert repr(values(updates, START_US - 1)) == "{'reported/flow': 3.0}"
    assert repr(values(updates, START_US)) == "{'reported/flow': 2.0}"


def test_a_late_report_does_not_bring_back_what_was_removed_after_it() -> None:
    updates = history(
        op.create_twin(PUMP, set={"note": "a"}, observed_at=1),
        op.relate(PUMP, "feeds", PUMP, observed_at=2),
        op.update_twin(PUMP, delete=["note"], observed_at=5),
        op.unrelate(PUMP, "feeds", PUMP, observed_at=5),
        op.update_twin(PUMP, set={"note": "b"}, observed_at=3),
    )
    assert values(updates, 4) == {"relationship/feeds/pump-7": None, "reported/note": "b"}
    assert values(updates, 5) == {}


def test_an_increment_reports_the_total_that_the_ledger_stored() -> None:
    updates = history(
        op.create_twin(PUMP, set={"starts": 10}, observed_at=9),
        op.update_twin(PUMP, increment={"starts": 1}, observed_at=3),
    )
    assert values(updates, 3) == {"reported/starts": 11}


def test_owner_and_retirement_follow_their_own_times() -> None:
    updates = history(
        op.create_twin(PUMP, observed_at=1),
        op.transfer_twin(PUMP, "maker"),
        op.retire_twin(PUMP, observed_at=4),
    )
    twins = [at_device_time(updates, time) for time in (3, 4, START_US)]
    assert [(twin.record.owner, twin.record.retired) for twin in twins if twin] == [
        ("utility", False),
        ("utility", True),
        ("maker", True),
    ]


def recording(*times_us: int) -> op.Operation:
    batch: Any = {"series": "heat", "times_us": times_us, "doubles": [t / 2 for t in times_us]}
    return op.Operation(record=Record(twin_id=PUMP, batches=[batch], observed_at_us=1))


def test_samples_count_by_their_own_times() -> None:
    updates = history(op.create_twin(PUMP), recording(10, 20, 30), recording(15, 40))
    assert at_device_time(updates, 9) is None
    for time, count, latest in ((10, 1, 10), (19, 2, 15), (25, 3, 20), (40, 5, 40)):
        twin = at_device_time(updates, time)
        assert twin is not None
        (series,) = twin_with_leaves(*twin, 0, partial=False).series
        assert (series.count, series.latest_us, series.value) == (count, latest, latest / 2)


@pytest.mark.slow
@pytest.mark.parametrize("fold", [ByBlockTime(PUMP), ByDeviceTime(PUMP, 2 * START_US)])
def test_memory_does_not_grow_with_the_history(fold: ByBlockTime | ByDeviceTime) -> None:
    change = op.update_twin(PUMP, increment={"starts": 1})
    chain = RecordingChain()
    assert chain.submit(op.create_twin(PUMP)).committed
    for hour in range(2 * KEPT_MAX + 4):
        time_us = chain.now_us + 1
        command = op.send_command(PUMP, "stop", deadline=time_us + 1)
        chain.append(chain.sign(change, recording(hour * HOUR_US), command), time_us=time_us)
    sizes = []
    for _, update in chain.updates:
        fold.add(update)
        sizes.append(len(pickle.dumps(fold)))
    assert len(sizes) > 6 * KEPT_MAX
    assert sizes[-1] < sizes[len(sizes) // 2] + 500  # numbers get longer


def test_a_migration_does_not_make_the_values_that_it_converts_newer() -> None:
    flow: Any = {"name": "flow", "property": {"quantity": {"schema": {"standard": "double"}}}}
    model = Model(id="dtmi:utility:Pump;1", dtdl_version=3, contents=[flow])
    chain = RecordingChain()
    migration: Any = {"twin_id": PUMP, "model": model.id, "value_bytes": 9}
    updates = history(
        op.register_model(model),
        op.create_twin(PUMP, set={"flow": 1}, observed_at=1),
        op.Operation(migrate_twin=migration | {"properties": ["reported/flow"]}),
        op.update_twin(PUMP, set={"flow": 2}, observed_at=2),
        chain=chain,
    )
    fold, flows = ByDeviceTime(PUMP, START_US), []
    fold.models.update(chain.state.scan(COMPILED_MODELS))
    for update in updates:
        fold.add(update)
        twin = fold.twin()
        assert twin is not None
        flows.append(twin_with_leaves(*twin, 0, partial=False).reported["flow"])
    assert repr(flows) == "[1, 1.0, 2.0]"

"""The SDK writes what is meant, and warns of what is probably not, by every way of writing."""

import asyncio
import pickle
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack
from dataclasses import replace
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from unittest.mock import Mock

import pytest

from tests.support.nodes.device_plant import START_US, Plant, rejected_since
from tests.support.nodes.single_node import SingleNode
from twinledger.client import (
    Code,
    LedgerError,
    LedgerWarning,
    Permission,
    Rejected,
    SyncLedger,
    connect,
    connect_sync,
)
from twinledger.client import operations as ops
from twinledger.client.connection.failures import rejected
from twinledger.client.connection.session import Session
from twinledger.client.delivery.pipeline import Pipeline
from twinledger.client.ledger import session_of, writer_of
from twinledger.client.plans import time_checks
from twinledger.client.plans.planner import Planner
from twinledger.client.plans.rehearsing import history_guard
from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.sending.sender import Sender
from twinledger.connectors import Kind, Reading
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.ledger.receipt import Outcome
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

PACK, BIG = "dtmi:utility:Pack;1", "dtmi:utility:BigPack;1"
STATUS = {
    "@type": "Enum",
    "valueSchema": "integer",
    "enumValues": [{"name": "Original", "enumValue": 1}, {"name": "Reused", "enumValue": 2}],
}
CONTENTS = [
    {"@type": "Property", "name": "status", "schema": STATUS},
    {"@type": "Property", "name": "made", "schema": "date"},
    {"@type": "Property", "name": "co2", "schema": "double"},
    {
        "@type": "Property",
        "name": "cells",
        "schema": {"@type": "Object", "fields": [{"name": n, "schema": STATUS} for n in "ab"]},
    },
    {"@type": "Telemetry", "name": "mode", "schema": STATUS},
    {"@type": "Command", "name": "mark", "request": {"name": "to", "schema": STATUS}},
]
SWAPPED: dict[str, Any] = {"type": "Point", "coordinates": [-33.87, 151.21]}
Way = Callable[[SyncLedger, ops.Operation], object]
WAYS: dict[str, Way] = {
    "submit": lambda ledger, each: ledger.submit(each),
    "many": lambda ledger, each: [result.receipt for result in [*ledger.submit_many([each])]],
    "simulate": lambda ledger, each: ledger.simulate(each),
    "send": lambda ledger, each: ledger.send(ledger.sign(each)),
}


@pytest.fixture(scope="module")
def plant(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Plant]:
    with SingleNode(tmp_path_factory.mktemp("writing")) as node:
        plant, head = Plant(node), {"@context": "dtmi:dtdl:context;3", "@type": "Interface"}
        with connect_sync(profile=plant.profile, identity=plant.admin) as ledger:
            ledger.models.add({**head, "@id": PACK, "contents": CONTENTS})
            ledger.models.add({**head, "@id": BIG, "extends": PACK})
        yield plant


@pytest.fixture
def ledger(plant: Plant) -> Iterator[SyncLedger]:
    with connect_sync(profile=plant.profile, identity=plant.admin, verify=False) as ledger:
        yield ledger


@pytest.fixture
def twin(plant: Plant) -> str:
    return plant.new_id()


@pytest.mark.parametrize("way", ["submit", "many"])
@pytest.mark.parametrize(
    ("stored", "change", "expected"),
    [
        (
            {"o": {"a": 1, "b": 2}},
            {"set": {"o/b": 3, "o/c/d": 4}},
            {"o": {"a": 1, "b": 3, "c": {"d": 4}}},
        ),
        ({"o": {"a": 1, "b": 2}}, {"delete": ["o/a"], "increment": {"o/b": 5}}, {"o": {"b": 7}}),
        ({"o/a": 1, "o/b/c": 2, "ox": 3}, {"set": {"o": {"d": 4}}}, {"o": {"d": 4}, "ox": 3}),
        ({"o/a": 1, "o/b/c": 2, "ox": 3}, {"delete": ["o"]}, {"ox": 3}),
    ],
)
def test_an_object_changes_however_it_was_written(ledger, twin, way, stored, change, expected):
    ledger.twins.create(twin, set=stored)
    ledger.simulate(ops.update_twin(twin, **change))
    WAYS[way](ledger, ops.update_twin(twin, **change))
    after = ledger.twins.get(twin)
    assert (after.reported, after.version) == (expected, 2)


def test_a_change_that_has_no_other_form_keeps_its_error(ledger, twin):
    ledger.twins.create(twin, set={"whole": {"a": "text"}, "parts/a": 1, "number": 1})
    change: Any
    for change, code in [
        ({"set": {"parts": 5}}, Code.PATH_CONFLICT),
        ({"set": {"number/a": 5}}, Code.PATH_CONFLICT),
        ({"increment": {"whole/a": 5}}, Code.PATH_CONFLICT),
        ({"delete": ["whole/b"]}, Code.PROPERTY_NOT_FOUND),
        ({"set": {"whole/a": 5}, "expected_version": 7}, Code.VERSION_MISMATCH),
    ]:
        with pytest.raises(Rejected) as raised:
            ledger.twins.update(twin, **change)
        assert raised.value.code is code


def test_no_field_is_lost_to_a_concurrent_writer(plant, ledger, twin, monkeypatch):
    ledger.twins.create(twin, set={"o": {}})
    read, rivals, rival_first = TwinModels.twin, [{"o": {"rival": 1}}], asyncio.Lock()

    async def outdated(writer, twin_id):
        before = await read(writer, twin_id)
        async with rival_first:
            if rivals:
                await asyncio.to_thread(ledger.twins.update, twin, set=rivals.pop())
        return before

    async def run() -> None:
        async with plant.connect() as own:
            await asyncio.gather(*(own.twins.update(twin, increment={"o/n": 1}) for _ in range(10)))
            height = await own.linearize()
            await own.twins.update(twin, increment={"o/n": 1})
            assert await rejected_since(own, height) == 0

    monkeypatch.setattr(TwinModels, "twin", outdated)
    asyncio.run(run())
    assert ledger.twins.get(twin).reported == {"o": {"rival": 1, "n": 11}}


@pytest.mark.parametrize("is_own", [True, False])
def test_a_node_that_denies_a_write_cannot_have_it_applied_twice(plant, twin, monkeypatch, is_own):
    submit = Sender.submit

    async def denied(sender, *arguments, **options):
        receipt = (await submit(sender, *arguments, **options)).receipt
        assert receipt is not None
        lie: dict[str, Any] = {
            "outcome": Outcome.REJECTED,
            "code": Code.VERSION_MISMATCH,
            "events": (),
        }
        raise rejected(replace(receipt, **lie))

    with connect_sync(profile=plant.profile, identity=plant.admin) as ledger:
        ledger.twins.create(twin, set={"o": {"n": 0}})
        monkeypatch.setattr(Session, "is_own", lambda *_: is_own)
        monkeypatch.setattr(Session, "trusts", lambda *_: True)
        monkeypatch.setattr(Sender, "submit", denied)
        with pytest.raises(Rejected):
            ledger.twins.update(twin, increment={"o/n": 1})
        assert ledger.twins.get(twin).reported == {"o": {"n": 1}}


def test_a_field_that_loses_every_race_says_why(ledger, twin, monkeypatch):
    ledger.twins.create(twin, set={"o": {}})
    read = TwinModels.twin

    async def outdated(writer, twin_id):
        before = await read(writer, twin_id)
        await asyncio.to_thread(ledger.twins.update, twin, increment={"n": 1})
        return before

    monkeypatch.setattr(TwinModels, "twin", outdated)
    with pytest.raises(Rejected, match=r"VERSION_MISMATCH.*in the form in which it is stored"):
        ledger.twins.update(twin, set={"o/a": 1})


def test_a_field_after_an_operation_without_a_version_says_what_to_do(ledger, twin):
    ledger.twins.create(twin, set={"o": {}})
    event, update = ops.raise_event(twin, "sold"), ops.update_twin(twin, set={"o/a": 1})
    with pytest.raises(Rejected, match="before the twin's events and commands"):
        ledger.submit(event, update)
    ledger.submit(update, event)


def test_only_objects_wait_for_their_turn_and_not_beyond_their_timeout(plant, ledger, twin):
    ledger.twins.create(twin, model=PACK, set={"cells": {"a": 1}})

    async def run() -> None:
        async with (
            plant.connect() as own,
            writer_of(own).planner.forms.turns.setdefault(twin, asyncio.Lock()),
        ):
            await own.twins.update(twin, set={"status": "Reused"})
            with pytest.raises(LedgerError, match=r"VERSION_MISMATCH.*was not sent"):
                await AsyncExitStack().enter_async_context(writer_of(own)._turn(twin, 0.01))

    asyncio.run(run())


def test_dates_decimals_and_enum_names_fit_a_model(ledger, twin):
    values = {"made": date(2026, 3, 1), "co2": Decimal("41.07"), "cells": {"a": "Original"}}
    ledger.twins.create(twin, model=PACK, set=values)
    ledger.twins.update(twin, set={"cells/b": "Reused"})
    ledger.twins.record(twin, {"mode": [(START_US, "Reused"), (START_US + 1, 1)]})
    ledger.twins.command(twin, "mark", "Reused", wait=False)
    ledger.twins.migrate(twin, BIG, set={"status": "Reused"}, delete=["cells/a"])
    expected = {"made": "2026-03-01", "co2": 41.07, "cells": {"b": 2}, "status": 2}
    assert ledger.twins.get(twin).reported == expected
    assert ledger.twins.samples(twin, "mode").values == [2, 1]
    with pytest.raises(Rejected) as raised:
        ledger.twins.update(twin, set={"status": "Broken"})
    assert f"model show '{BIG}'" in raised.value.next_step


def test_a_private_value_takes_enum_names_and_warns_if_it_does_not_fit(ledger, twin):
    ledger.twins.create(twin, model=PACK, set={"status": "Reused"}, readers=[])
    ledger.content.set(twin, {"cells": {"a": "Original"}, "co2": 41})
    with pytest.raises(LedgerWarning, match=r"status must be one of.*readers will not get"):
        ledger.twins.update(twin, set={"status": "Broken"}, readers=[])
    assert ledger.twins.get(twin).reported == {"status": 2, "cells": {"a": 1}, "co2": 41}


def rejections(ledger: SyncLedger, after: int) -> int:
    blocks = ledger.blocks(after + 1, ledger.linearize())
    return sum(not each.committed for block in blocks for each in block.receipts)


@pytest.mark.parametrize("way", ["submit", "many"])
@pytest.mark.parametrize("is_stream", [False, True])
def test_no_block_gets_a_rejection_that_reading_can_avoid(
    plant, ledger, twin, way, is_stream, monkeypatch
):
    if is_stream:
        monkeypatch.setattr(Planner, "_may_be_thorough", lambda _: False)
    height = ledger.twins.create(twin, model=PACK, set={"cells": {"a": 1}}).height
    with connect_sync(profile=plant.profile, identity=plant.admin) as new:
        WAYS[way](new, ops.update_twin(twin, set={"status": "Reused"}))
        WAYS[way](new, ops.update_twin(twin, set={"cells/b": 2}))
        WAYS[way](new, ops.record(twin, {"mode": [(START_US, "Reused")]}))
        for mistake, code in [
            (ops.update_twin(twin, set={"co2": "much"}), Code.MODEL_VIOLATION),
            (ops.update_twin(twin, increment={"co3": 1}), Code.MODEL_VIOLATION),
            (ops.record(twin, {"mode": [(START_US + 1, 7)]}), Code.MODEL_VIOLATION),
            (ops.record(twin, {"mode": [(new.now_us + HOUR_US, 1)]}), Code.BAD_SAMPLE_TIME),
        ]:
            with pytest.raises(Rejected) as raised:
                WAYS[way](new, mistake)
            assert (raised.value.code, raised.value.receipt.height) == (code, 0)
    assert rejections(ledger, height) == 0
    assert ledger.twins.get(twin).reported == {"status": 2, "cells": {"a": 1, "b": 2}}


def test_an_item_is_fitted_to_the_model_that_an_earlier_item_gives_its_twin(ledger, twin):
    height = ledger.linearize()
    items = [ops.create_twin(twin, model=PACK), ops.update_twin(twin, set={"status": "Reused"})]
    assert [each.error for each in ledger.submit_many(items)] == [None, None]
    assert (ledger.twins.get(twin).reported, rejections(ledger, height)) == ({"status": 2}, 0)


@pytest.mark.parametrize("window", [1, 64])
def test_an_item_that_needs_another_form_is_not_overtaken(ledger, twin, window):
    values = [{"status": "Reused"}, {"status": 1}, {"cells/b": 2, "co2": 1}, {"co2": 2}]
    items = [ops.create_twin(twin, model=PACK, set={"cells": {"a": 1}})]
    items += [ops.update_twin(twin, set=each) for each in values]
    assert not any(each.error for each in [*ledger.submit_many(items, window=window)])
    assert ledger.twins.get(twin).reported == {"status": 1, "cells": {"a": 1, "b": 2}, "co2": 2}


def test_concurrent_calls_are_signed_in_their_order_although_some_read(
    plant, ledger, twin, monkeypatch
):
    ledger.twins.create(twin)
    sign, signed = Sender.sign, []

    def noted(sender, operations, *terms):
        signed.append(operations[0].update_twin.changes[0].set.int_value)
        return sign(sender, operations, *terms)

    async def run() -> None:
        async with plant.connect() as own:
            await own.twins.update(twin, set={"v": 0})
            await asyncio.gather(*(own.twins.update(twin, set={"v": n}) for n in range(1, 40)))

    monkeypatch.setattr(Sender, "sign", noted)
    asyncio.run(run())
    assert signed == [*range(40)]


def test_the_last_change_of_an_object_wins_whichever_forms_they_have(plant, ledger, twin):
    height, changes = ledger.linearize(), [{"o/a": 1}, {"o/a": 2}, {"o": {"a": 3}}]
    items = [
        ops.create_twin(twin, set={"o": {}}),
        *(ops.update_twin(twin, set=it) for it in changes),
    ]
    assert not any(each.error for each in [*ledger.submit_many(items)])
    assert ledger.twins.get(twin).reported == {"o": {"a": 3}}

    async def run() -> None:
        async with plant.connect() as own:
            await asyncio.gather(*(own.twins.update(twin, set=each) for each in changes))

    asyncio.run(run())
    assert (ledger.twins.get(twin).reported, rejections(ledger, height)) == ({"o": {"a": 3}}, 0)


def test_a_key_that_fails_for_a_held_item_hides_no_other_result(plant, twin, monkeypatch):
    monkeypatch.setattr(Pipeline, "sign_again", Mock(side_effect=OSError("unplugged")))
    held, failed = ops.update_twin(twin, set={"status": "Reused"}), {}

    async def run() -> None:
        async with plant.connect() as own:
            items = [ops.create_twin(twin, model=PACK), held, ops.create_twin(f"{twin}-2")]
            async for each in own.submit_many(items):
                failed[each.position] = bool(each.error)

    with pytest.raises(OSError, match="unplugged"):
        asyncio.run(run())
    assert failed == {0: False, 1: True, 2: False}


def test_fitting_mends_no_malformed_operation_and_hides_no_position(ledger, twin):
    ledger.twins.create(twin, set={"site": {"a": 1}, "at/type": "Point"})
    malformed = ops.update_twin(twin, set={"site/a": 2})
    malformed.update_twin.changes[0].path = "site/%zz~"
    with pytest.raises(LedgerError, match="BAD_PATH"):
        ledger.submit(malformed)
    with pytest.raises(LedgerError, match="outside the globe"):
        ledger.submit(*(ops.update_twin(twin, set={"at/coordinates": [5, n]}) for n in (151, 4)))


def test_a_node_lists_the_named_twins_that_the_caller_may_see(plant, ledger, twin):
    ledger.submit(*(ops.create_twin(twin + each, model=PACK) for each in "abc"))
    ledger.access.revoke(twin + "b", f"identity:{plant.device.name}", [Permission.READ])

    async def listed(*endings: str) -> list[str]:
        async with connect(profile=plant.profile, identity=plant.device) as device:
            request = ListTwinsRequest(twin_ids=[twin + each for each in endings])
            return [each.id async for each in PlainReads(session_of(device)).summaries(request)]

    assert asyncio.run(listed("c", "b", "none")) == [twin + "c"]
    with pytest.raises(LedgerError, match="at most 100"):
        asyncio.run(listed(*"a" * 101))


def test_old_samples_meet_a_rule_that_was_added_just_after_another_write(
    plant, ledger, twin, monkeypatch
):
    monkeypatch.setattr(history_guard, "_RULES_AGE_SECONDS", 10**6)
    ledger.twins.create(twin)
    with connect_sync(profile=plant.profile, identity=plant.admin) as other:
        rule = f'rule stop for twin "{twin}" when telemetry.flow > 90 then send stop within 1m'
        other.rules.add(rule, accept=True)
        with pytest.raises(LedgerError, match="OLD_SAMPLES_WOULD_COMMAND"):
            ledger.twins.record(twin, {"flow": [(START_US, 95)]})
        other.rules.disable("stop")


def test_a_device_that_writes_every_second_seldom_reads(monkeypatch):
    planner, seconds = Planner(Mock(), Mock(), Mock()), iter(range(3_600))
    monkeypatch.setattr(f"{Planner.__module__}.time", Mock(monotonic=lambda: next(seconds)))
    thorough = [planner._may_be_thorough() for _ in range(3_600)]
    assert (all(thorough[:16]), sum(thorough[600:])) == (True, 100)


def test_a_stream_follows_another_client_s_migration(plant, ledger, twin, monkeypatch):
    monkeypatch.setattr(Planner, "_may_be_thorough", lambda _: False)
    ledger.twins.create(twin)
    with connect_sync(profile=plant.profile, identity=plant.admin) as other:
        other.twins.migrate(twin, PACK)
    ledger.twins.update(twin, set={"status": "Reused"})
    assert ledger.twins.get(twin).reported == {"status": 2}


def test_an_item_is_fitted_to_the_model_of_a_signed_migration_before_it(ledger, twin):
    model = {"@context": "dtmi:dtdl:context;3", "@type": "Interface", "@id": "dtmi:utility:Pack;9"}
    ledger.models.add(model | {"contents": [CONTENTS[0] | {"schema": "string"}]})
    ledger.twins.create(twin, model=PACK)
    migration = ledger.sign(ops.Operation(migrate_twin={"twin_id": twin, "model": model["@id"]}))
    results = ledger.submit_many([migration, ops.update_twin(twin, set={"status": "Reused"})])
    assert [each.error for each in results] == [None, None]
    assert ledger.twins.get(twin).reported == {"status": "Reused"}


def test_a_plan_is_simulated_and_submitted_exactly_as_it_was_shown(ledger, twin):
    ledger.twins.create(twin, model=PACK, set={"cells": {"a": 1}})
    plan = ledger.plan(ops.update_twin(twin, set={"cells/b": "Reused"}))
    cells = {"cells": {"a": 1, "b": 2}}
    assert plan.operations == (ops.update_twin(twin, set=cells, expected_version=1),)
    assert ledger.simulate(plan).twins[twin].reported == cells
    assert ledger.submit(plan).events[0].version == 2
    with pytest.raises(Rejected, match="VERSION_MISMATCH"):
        ledger.submit(plan)
    with pytest.raises(LedgerError, match="pass it alone"):
        ledger.submit(plan, plan)


def test_a_plan_has_its_findings_as_values_and_one_can_stop_it(ledger, twin):
    ledger.twins.create(twin, model=PACK, set={"co2": 1}, observed_at=START_US)
    late = ledger.plan(ops.update_twin(twin, set={"co2": 2}, observed_at=START_US - 1))
    about = {"twin": twin, "path": "reported/co2"}
    assert [(it.code, it.weight, it.fields) for it in late.findings] == [
        ("VALUE_IS_LATE", "warn", about)
    ]
    with pytest.raises(LedgerWarning) as raised:
        ledger.submit(late)
    assert pickle.loads(pickle.dumps(raised.value)).finding.fields == about
    (misfit,) = ledger.submit_many([ops.update_twin(twin, set={"co2": "much"})])
    assert misfit.status.receipt.transaction_id == misfit.transaction.id
    wrong = ledger.plan(ops.update_twin(twin, set={"co2": "much"}))
    assert [(it.code, it.weight) for it in wrong.findings] == [("MODEL_VIOLATION", "stop")]
    for act in (ledger.simulate, ledger.submit):
        with pytest.raises(Rejected, match="MODEL_VIOLATION"):
            act(wrong)
    assert ledger.twins.get(twin).version == 1


@pytest.mark.parametrize("way", ["submit", "many", "simulate"])
def test_a_position_is_checked_however_its_object_is_stored(ledger, twin, way):
    far, near = SWAPPED["coordinates"], {"type": "Point", "coordinates": [1, 2]}
    stored = {"whole": near, "parts/type": "Point", "hall/type": "Point", "hall/unit": "mm"}
    height = ledger.twins.create(twin, set=stored).height
    for values in (
        {"whole/coordinates": far},
        {"parts/coordinates": far},
        {"new/type": "Point", "new/coordinates": far},
    ):
        with pytest.raises(LedgerError, match="BAD_VALUE"):
            WAYS[way](ledger, ops.update_twin(twin, set=values))
    WAYS[way](ledger, ops.update_twin(twin, set={"hall/coordinates": far}))
    assert rejections(ledger, height) == 0


def test_a_decimal_is_an_amount_too(ledger, twin):
    ledger.twins.create(twin, set={"co2": 1})
    ledger.twins.update(twin, [ops.increment_property("co2", Decimal(2))])
    ledger.twins.update(twin, increment={"co2": Decimal("0.5")})
    assert ledger.twins.get(twin).reported == {"co2": 3.5}


@pytest.mark.parametrize("way", WAYS)
def test_every_way_of_writing_has_the_same_guards_and_warnings(plant, ledger, twin, way):
    with connect_sync(profile=plant.profile, identity=plant.admin) as other:
        other.submit(
            ops.create_twin(twin, set={"o/n": 500}, observed_at=START_US),
            ops.record(twin, {"soh": [(START_US + n, 90) for n in (0, 2, 4)]}),
        )
    for operation, text in [
        (ops.update_twin(twin, set={"o/n": 300}, observed_at=START_US - 1), "a newer value"),
        (ops.update_twin(twin, delete=["o"], observed_at=START_US - 1), "a newer value"),
        (ops.record(twin, {"soh": [(START_US + 2, 9)]}), "already has a sample for 2023"),
        (ops.record(twin, {"soh": [(datetime(1970, 1, 21, tzinfo=UTC), 9)]}), "dated in 1970"),
        (ops.retire_twin(twin, observed_at=ledger.now_us + HOUR_US), "is in the future"),
        (ops.retire_twin(twin, observed_at=ledger.now_us * 1000), "days in the future"),
        (ops.update_twin(twin, set={"site": {"at": SWAPPED}}), "outside the globe"),
        (ops.update_twin(twin, set={"site": {"lat": 151, "lon": 3}}), "is no latitude"),
    ]:
        with pytest.raises((LedgerWarning, LedgerError), match=text):  # warnings are errors here
            WAYS[way](ledger, operation)
    assert ledger.twins.get(twin).version == 2
    WAYS[way](ledger, ops.record(twin, {"soh": [(START_US + 1, 9)]}))
    WAYS[way](ledger, ops.update_twin(twin, set={"o/n": 501}, observed_at=START_US + 1))


def test_recording_twice_warns_but_sending_or_trying_again_does_not(ledger, twin):
    samples = {"soh": [(START_US + n, 90) for n in range(20)]}
    with pytest.raises(LedgerError, match=twin):
        ledger.twins.record(twin, samples)
    ledger.twins.create(twin)
    signed = ledger.sign(ops.record(twin, samples))
    assert ledger.send(signed) == ledger.send(signed)
    with pytest.warns(LedgerWarning, match="and for 19 more"):
        ledger.twins.record(twin, samples)
    with pytest.warns(LedgerWarning, match="and for 19 more"), ledger.twins.batcher() as batcher:
        batcher.record(twin, samples)


def test_a_stream_reads_nothing_for_fresh_values_and_once_for_a_backlog(plant, twin, monkeypatch):
    read, reads = PlainReads.twin, []

    async def counted(self, twin_id, seconds):
        reads.append(twin_id)
        return await read(self, twin_id, seconds)

    async def run() -> None:
        async with plant.connect() as ledger:
            await ledger.twins.create(twin)
            for n in range(3):
                await ledger.twins.update(twin, set={"n": n}, observed_at=ledger.now_us)
                await ledger.twins.record(twin, {"fresh": [(ledger.now_us, n)]})
            assert reads == []
            backlog = [ops.record(twin, {"old": [(START_US + n, n)]}) for n in (*range(99), 98)]
            with pytest.warns(LedgerWarning, match="several samples"):
                assert len([each.receipt async for each in ledger.submit_many(backlog)]) == 100
            assert reads == [twin]

    monkeypatch.setattr(time_checks, "THOROUGH_READS", 0)
    monkeypatch.setattr(PlainReads, "twin", counted)
    asyncio.run(run())


def test_a_stream_finds_what_another_wrote_since_its_own_last_write(plant, twin, monkeypatch):
    for name in ("THOROUGH_READS", "_FRESH_US", "_TRUST_SECONDS"):
        monkeypatch.setattr(time_checks, name, 0)

    async def run() -> None:
        async with plant.connect() as ledger, plant.connect() as other:
            await ledger.submit(ops.create_twin(twin), ops.record(twin, {"s": [(START_US, 0)]}))
            await other.twins.record(twin, samples := {"s": [(ledger.now_us, 1)]})
            with pytest.warns(LedgerWarning, match="already has a sample"):
                await ledger.twins.record(twin, samples)

    asyncio.run(run())


def test_filling_gaps_fetches_a_bounded_number_of_samples(ledger, twin, monkeypatch):
    monkeypatch.setattr(time_checks, "_COMPARED_MAX", 25)
    monkeypatch.setattr(time_checks, "_TRUST_SECONDS", 10**9)
    ledger.submit(
        ops.create_twin(twin), ops.record(twin, {"s": [(START_US + 9 * n, n) for n in range(10)]})
    )
    for gap_us in (1, 2):
        ledger.twins.record(twin, {"s": [(START_US + gap_us, 0)]})
    with pytest.warns(LedgerWarning, match="could not be compared"):
        ledger.twins.record(twin, {"s": [(START_US + 3, 0)]})


def test_a_writer_that_may_not_read_writes_and_learns_nothing(plant, ledger, twin):
    ledger.twins.create(twin, set={"n": 1, "o": {"a": 1}})
    ledger.access.revoke(twin, f"identity:{plant.device.name}", [Permission.READ])
    with connect_sync(profile=plant.profile, identity=plant.device) as device:
        device.twins.update(twin, set={"n": 2}, observed_at=START_US)
        with pytest.raises(Rejected):
            device.twins.update(twin, set={"o/b": 2})
    assert ledger.twins.get(twin).reported == {"n": 2, "o": {"a": 1}}


def test_an_outbox_amends_reports_and_sets_aside_alike(plant, ledger, twin, tmp_path):
    ledger.twins.create(twin, model=PACK, set={"co2": 1, "cells": {"a": 1}}, observed_at=START_US)
    readings = [
        Reading(twin, "mode", START_US, "Reused"),
        Reading(twin, "cells/b", START_US + 1, "Original", Kind.PROPERTY),
        Reading(twin, "cells/b", START_US + 2, "Reused", Kind.PROPERTY),
        Reading(twin, "co2", START_US - 1, 2, Kind.PROPERTY),
        Reading(twin, "place", START_US, SWAPPED),
    ]

    async def run() -> None:
        async with plant.outbox(tmp_path) as outbox:
            await outbox.put(readings)
            await outbox.flush()
            assert outbox.status().recorded == 4

    asyncio.run(run())
    assert ledger.twins.get(twin).reported == {"co2": 2.0, "cells": {"a": 1, "b": 2}}
    assert {(each.code, each.subject) for each in plant.problems} == {
        (Code.BAD_VALUE, f"sample place of {twin}"),
        (Code.TIME_DOUBTFUL, f"property co2 of {twin}"),
    }


def test_an_outbox_logs_a_warning_about_a_rule_once_and_goes_on(plant, twin, tmp_path, caplog):
    async def run() -> None:
        async with plant.connect() as ledger:
            await ledger.twins.create(twin)
            rule = f'rule dip for twin "{twin}" when telemetry.soh < 9 then raise dip(1)'
            await ledger.rules.add(rule, accept=True)
        async with plant.outbox(tmp_path) as outbox:  # warnings are errors here
            for first_us in (START_US, START_US + 2):
                await outbox.put([Reading(twin, "soh", first_us + n, 90) for n in range(2)])
                await outbox.flush()
            assert outbox.status().recorded == 4

    asyncio.run(run())
    assert caplog.text.count("utility/dip@1 sees only the latest sample") == 1


def test_a_list_has_the_subtypes_or_names_them(ledger):
    ledger.submit(*(ops.create_twin(f"l-{n}", model=m) for n, m in enumerate([BIG, "Fan", PACK])))
    for listing in (ledger.twins.summaries, ledger.twins.list):
        for name in (PACK, "Pack"):
            assert [t.id for t in listing(prefix="l-", model=name, subtypes=True)] == ["l-0", "l-2"]
            with pytest.warns(LedgerWarning, match=f"leaves out.*{BIG}"):
                assert [t.id for t in listing(prefix="l-", model=name)] == ["l-2"]
        assert [t.id for t in listing(prefix="l-", model=BIG)] == ["l-0"]


def test_a_misspelt_series_is_an_error_and_an_empty_period_is_not(ledger, twin):
    ledger.submit(ops.create_twin(twin), ops.record(twin, {"soh": [(START_US, 90)]}))
    day = datetime(2020, 1, 1, tzinfo=UTC), datetime(2020, 1, 2, tzinfo=UTC)
    for count in (
        lambda series: len(ledger.twins.samples(twin, series, *day)),
        lambda series: len(ledger.twins.corrections(twin, series, *day)),
        lambda series: ledger.twins.totals(twin, series, *day).count,
        lambda series: next(iter(ledger.twins.hourly_totals(twin, series, *day))).count,
        lambda series: next(iter(ledger.twins.calendar_totals(twin, series, *day, tz="UTC"))).count,
    ):
        assert count("soh") == 0
        with pytest.raises(LedgerError, match=f"{twin} has no series sho; it has soh") as refusal:
            count("sho")
        assert refusal.value.code is Code.SERIES_NOT_FOUND


def test_a_series_of_the_model_is_empty_until_its_first_sample(ledger, twin):
    contents = [{"@type": "Telemetry", "name": "soh", "schema": "double"}]
    interface = {"@context": "dtmi:dtdl:context;3", "@type": "Interface", "contents": contents}
    ledger.models.add(interface | {"@id": "dtmi:utility:Unread;1"})
    ledger.twins.create(twin, model="dtmi:utility:Unread;1")
    assert not ledger.twins.samples(twin, "soh")
    with pytest.raises(LedgerError, match="SERIES_NOT_FOUND"):
        ledger.twins.samples(twin, "sho")

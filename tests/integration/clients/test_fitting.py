"""When clients fit values to a model, and whom they ask. ../inputs has the values themselves."""

from dataclasses import replace
from typing import Any

import pytest

from tests.integration.clients.site import ForeignNode, Site, fails, messages
from tests.support.clients.drivers import ANSWER_SECONDS, Client, Driver
from tests.support.nodes.lying_node import METHODS, LyingNode, trusting
from twinledger.client import Role, SyncLedger
from twinledger.client import operations as op

FAN, NEWER_FAN = "dtmi:utility:Fan;1", "dtmi:utility:Fan;2"
without_python = pytest.mark.parametrize("driver", ["go", "typescript"], indirect=True)


def fan(model_id: str, eco: int) -> dict[str, Any]:
    values = [{"name": "eco", "enumValue": eco}]
    mode = {
        "name": "mode",
        "schema": {"@type": "Enum", "valueSchema": "integer", "enumValues": values},
    }
    contents = [
        {"@type": "Property", "writable": True, **mode},
        {"@type": "Command", "name": "run", "request": mode, "response": mode},
        {"@type": "Relationship", "name": "feeds", "properties": [{"@type": "Property", **mode}]},
    ]
    return {
        "@context": "dtmi:dtdl:context;3",
        "@id": model_id,
        "@type": "Interface",
        "contents": contents,
    }


@pytest.fixture(scope="module", autouse=True)
def models(ledger: SyncLedger) -> None:
    ledger.models.add([fan(FAN, 20), fan(NEWER_FAN, 21)])


def test_creations_relationships_requests_and_answers_are_fitted(
    site, ledger, client: Client, twin
):
    client.call("create", twin=twin, model=FAN, desired={"mode": "eco"})
    client.call("create", twin=f"{twin}-duct")
    client.call(
        "relate", twin=twin, name="feeds", target=f"{twin}-duct", properties={"mode": "eco"}
    )
    stored = client.call("get", twin=twin)
    assert stored["desired"] == stored["relationships"][0][2] == {"mode": 20}
    with site.connect(client.driver, site.admit(ledger, Role.DEVICE)) as device:
        request = device.begin("answer", twin=twin, value="eco")
        outcome = client.call("command", twin=twin, name="run", value="eco", within_seconds=120)
        assert request.result(ANSWER_SECONDS)["value"] == outcome["result"] == 20


def test_a_misfit_in_a_stream_reaches_no_block_and_stops_no_other(client: Client, ledger, twin):
    ledger.twins.create(twin, model=FAN)
    updates = [op.update_twin(twin, set={"mode": each}) for each in ("eco", "turbo", 20)]
    named, misfit, plain = client.call("submit_many", operations=messages(*updates))
    assert "error" not in named | plain
    assert (misfit["error"]["code"], misfit["error"]["height"]) == ("MODEL_VIOLATION", 0)
    assert misfit["error"]["fields"].items() >= {"model": FAN, "path": "mode"}.items()


@without_python
def test_the_short_name_of_a_model_is_no_label_unless_the_caller_says_so(client, ledger, twin):
    creations = messages(op.create_twin(twin, model="fan"), op.create_twin(f"{twin}-b", model="Fa"))
    refused, created = client.call("submit_many", operations=creations)
    assert (refused["error"]["code"], "error" in created) == ("BAD_MODEL", False)
    assert NEWER_FAN in str(refused["error"])
    client.call("create", twin=twin, model="label:Fan")
    ledger.linearize()
    assert ledger.twins.get(twin).model == "Fan"


def test_the_model_before_a_migration_refuses_nothing(client: Client, ledger: SyncLedger, twin):
    client.call("create", twin=twin, model=FAN)
    ledger.linearize()
    ledger.twins.migrate(twin, NEWER_FAN)
    for mode in ("eco", 21):
        client.call("update", twin=twin, set={"mode": mode})
        assert client.call("get", twin=twin)["reported"] == {"mode": 21}


@without_python
def test_values_that_fit_cost_one_question_for_the_twin_and_one_for_its_model(
    site, driver, ledger, twin
):
    ledger.twins.create(twin, model=FAN)
    asked = []
    with (
        LyingNode(site.node, METHODS) as proxy,
        site.connect(driver, profile=trusting(proxy)) as client,
    ):
        proxy.lie = lambda method, answer: asked.append(method.partition(".")[2]) or answer
        for _ in range(3):
            client.call("update", twin=twin, set={"mode": 20})
    assert [asked.count(each) for each in ("ListTwins", "GetModel", "Simulate")] == [1, 1, 0]


@without_python
def test_another_members_node_has_no_say_in_what_is_signed(
    site: Site, driver: Driver, ledger, twin
):
    ledger.twins.create(twin, model=FAN)
    with (
        ForeignNode(site) as proxy,
        site.connect(driver, profile=replace(trusting(proxy), trust=("other",))) as client,
        fails("MODEL_VIOLATION", type="Rejected"),
    ):
        client.call("update", twin=twin, set={"mode": "eco"})


def test_rejections_and_refusals_have_fields(client: Client, ledger: SyncLedger, twin):
    ledger.twins.create(twin, set={"n": 0})
    ledger.twins.update(twin, set={"price": 4200}, readers=[])
    with fails("VERSION_MISMATCH", type="Rejected") as rejected:
        client.call("update", twin=twin, set={"n": 1}, expected_version=9)
    assert rejected.value.fields.items() >= {"twin": twin, "expected_version": "9"}.items()
    with fails("PROPERTY_IS_PRIVATE", type="Rejected") as refused:
        client.call("submit", operations=messages(op.update_twin(twin, set={"price": 1})))
    assert refused.value.fields.items() >= {"twin": twin, "kept_out": "0"}.items()

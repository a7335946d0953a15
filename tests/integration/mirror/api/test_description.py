"""The OpenAPI description is true: real answers fit it, and Schemathesis finds no server error."""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import jsonschema_rs
import pytest

from tests.support.execution.ruling import adopted
from tests.support.lengths import endurance, only_full
from tests.support.mirror.rig import DAY_US, Rig, closed, restricted, rig_in
from tests.support.servers.postgres import empty_database
from twinledger.client import ModelHash, Timestamp
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.portal.api import routes

MODEL = {
    "@context": "dtmi:dtdl:context;3",
    "@id": "dtmi:utility:Valve;1",
    "@type": "Interface",
    "contents": [{"@type": "Property", "name": "open", "schema": "boolean"}],
}
DAY = "from=2025-01-01T00:00Z&to=2025-01-02T00:00Z"
POSTED = {"check_rule", "try_rule"}
RULE = 'rule low-flow for twin "pump-7" when telemetry.flow < 2 then raise low(1) send go within 1m'
NO_JSON = {"stream_updates", "post_transaction", "get_file"}


@pytest.fixture(scope="module", params=["sqlite", *only_full(["postgresql"])])
def rig(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Rig]:
    """A rig of its own, because some routes answer only under protocol 2."""
    with rig_in(
        tmp_path_factory.mktemp("api"), empty_database(request, request.param), signs=True
    ) as started:
        started.upgrade()
        yield started


@pytest.fixture(scope="module")
def addresses(rig: Rig) -> dict[str, list[str]]:
    """Writes one of everything, under the names of the examples; returns addresses by route."""
    rig.ledger.models.add(MODEL)
    plan = rig.ledger.consortium().plan(ChangeRules((), (("max_operations", 999),)))
    rig.write(op.propose(plan.ground, plan.change))
    rig.write(*adopted(parse_rule(RULE)))
    written = rig.ledger.submit(
        op.create_twin("pump-7", set={"flow": 1.5, "raw": b"hi"}, desired={"at": Timestamp(1)}),
        op.create_twin("tank-1", model="dtmi:utility:Valve;1"),
        op.relate("pump-7", "feeds", "tank-1"),
        op.update_twin("pump-7", delete=["raw"]),
        op.record("pump-7", {"flow": [(DAY_US, 1.0)], "state": [(DAY_US, "on")]}),
        op.send_command("pump-7", "stop", 1, deadline=rig.ledger.now_us + 600_000_000),
        *restricted("pump-7", rig.admit("d-guest"), "reported/flow"),
        allow_commands=True,
    )
    rig.wait_for(rig.ledger.content.set("pump-7", {"price": b"dear"}).height)
    given = rig.ledger.predictions.read("pump-7", "flow").input
    forecast = rig.ledger.predictions.forecast(
        "pump-7.flow",
        "pump-7",
        "flow",
        [(DAY_US + 1, 2.0)],
        model=ModelHash.of("guess", b""),
        inputs=[given],
    )
    rig.wait_for(forecast.height)
    rig.write(
        op.relate("pump-7", "cools", "pump-7.flow", properties={"since": Timestamp(1)}),
        *(op.raise_event("pump-7", name, b"x") for name in ("leak", "noise")),
        op.put_fleet_rule("dtmi:utility:Valve;1", op.rule("everyone", [Permission.CORRECT])),
        op.ask_approval([op.transfer_twin("tank-1", "nobody")], ["member:utility"], "sold"),
    )
    approve = op.approve(1, bytes.fromhex(rig.get("/approvals/1")["hash"]))
    deferred = rig.write(approve, by=rig.admit("d-clerk", Role.OPERATOR))
    rig.write(op.close_alarm("pump-7", "leak", rig.get("/twins/pump-7")["version"], "sealed"))
    block, twin = f"/blocks/{written.height}", "/twins/pump-7"
    return {
        "get_status": ["/status"],
        "list_twins": ["/twins?columns=flow&limit=1", "/twins?columns=flow&id=pump-7"],
        "get_twin": [f"{twin}?proof=true", "/twins/tank-1?time=now%2B1s"],
        "get_value": [f"{twin}/values/flow?proof=true"],
        "get_content": [f"{twin}/contents/reported/price"],
        "list_holders": [f"{twin}/holders/reported/price"],
        "list_legs": [f"{twin}/custody"],
        "list_updates": [f"{twin}/history"],
        "get_update": [f"{twin}/history/1"],
        "list_quantities": ["/quantities"],
        "list_models_in_use": ["/models-in-use"],
        "list_samples": [f"{twin}/samples/flow", f"{twin}/samples/flow?every=1h"],
        "get_totals": [f"{twin}/totals/flow?{DAY}&hourly=true&proof=true"],
        "list_corrections": ["/corrections"],
        "rank_twins": ["/ranking/flow"],
        "ask_graph": [f"/graph/{each}?twin=pump-7" for each in ("downstream", "parts", "around")],
        "list_blocks": ["/blocks"],
        "get_block": [block],
        "list_transactions": [f"{block}/transactions"],
        "get_transaction": [f"/transactions/{x.transaction_id.hex()}" for x in (written, deferred)],
        "get_members": ["/members"],
        "list_identities": ["/identities"],
        "list_proposals": ["/proposals"],
        "get_proposal": ["/proposals/1?proof=true"],
        "list_approvals": ["/approvals?open=true&twin=tank-1"],
        "get_approval": ["/approvals/1?proof=true"],
        "get_fleet_rules": ["/members/utility/fleet-rules"],
        "list_rules": ["/rules"],
        "get_rule": ["/rules/utility/low-flow"],
        "list_firings": ["/firings?twin=pump-7"],
        "list_rules_of_twin": [f"{twin}/rules"],
        "list_alarms": ["/alarms", "/alarms?closed=true", "/alarms?dismissed=true"],
        "list_alarm_groups": ["/alarm-groups?twin=pump-7"],
        "get_time_out_of_range": ["/rules/utility/low-flow/time-out-of-range"],
        "list_episodes": [f"{twin}/episodes/utility/low-flow"],
        "check_rule": ["/rules/check"],
        "try_rule": ["/rules/try?since=2025-01-01T00:00Z"],
        "get_evidence": [f"{twin}/evidence?values=flow&proof=true"],
        "list_predictors": [f"{twin}/predictors"],
        "get_score": [f"{twin}.flow/score"],
        "list_models": ["/models"],
        "get_model": ["/models/dtmi:utility:Valve;1?proof=true"],
    }


def test_a_real_answer_of_every_route_has_exactly_the_described_fields(rig: Rig, addresses):
    document = rig.get("/openapi.json")
    operations = {
        each["operationId"]: each for path in document["paths"].values() for each in path.values()
    }
    # The tests in the folder `writing` compare each answer of those routes with its description.
    others = {name for name, each in operations.items() if each["tags"] != ["Writing"]}
    assert others - NO_JSON == addresses.keys()
    components = {"components": {"schemas": closed(document)}}
    for name, paths in addresses.items():
        schema = operations[name]["responses"]["200"]["content"]["application/json"]["schema"]
        validator = jsonschema_rs.Draft202012Validator(schema | components)
        posted = {"method": "POST", "data": RULE, "headers": {"Content-Type": "text/plain"}}
        options = posted if name in POSTED else {}
        for path in paths:
            answer = rig.request(path, None, **options)
            assert answer.status_code == 200, answer.text
            validator.validate(answer.json())
            if (restricted_answer := rig.request(path, "d-guest", **options)).ok:
                validator.validate(restricted_answer.json())


def test_every_route_and_parameter_is_explained():
    for path in routes.document()["paths"].values():
        for operation in path.values():
            assert operation["description"]
            assert all(each["description"] for each in operation.get("parameters", ()))


def test_each_kind_of_operation_is_one_flat_schema_that_a_generated_client_tells_apart():
    schemas = routes.document()["components"]["schemas"]
    assert {"$ref": "#/components/schemas/operation.record"} in schemas["Operation"]["anyOf"]
    fields = schemas["operation.record"]["properties"]
    assert (fields["operation"], fields["twin"]) == ({"const": "record"}, {"type": "string"})


def test_the_page_for_people_has_every_route_and_needs_nothing_from_elsewhere(rig: Rig):
    html = rig.request("/").text
    assert all(path in html for path in routes.document()["paths"])
    assert not re.search(r"<script|<link|src=|url\(|//", html)
    assert set(re.findall(r'href="#([^"]+)"', html)) <= set(re.findall(r'id="([^"]+)"', html))


def schemathesis(rig: Rig, folder: Path, *options: str, real_names: bool) -> None:
    """Runs Schemathesis. With `real_names` it gets past "not found", to the other parameters."""
    names = '"path.twin" = "pump-7"\n"path.path" = "flow"\n"path.series" = "flow"\n'
    names += '"path.number" = 1\n"path.member" = "utility"\n' if "--header" in options else ""
    (folder / "schemathesis.toml").write_text(f"[parameters]\n{names}" if real_names else "")
    checks = "not_a_server_error,content_type_conformance,response_schema_conformance"
    command = [str(Path(sys.executable).with_name("schemathesis")), "run"]
    command += [f"{rig.url}/api/v1/openapi.json", "--checks", checks, *options]
    command += ["--exclude-operation-id", "stream_updates"]  # its answer never ends
    command += ["--generation-with-security-parameters", "false", "--request-timeout", "120"]
    if "--header" not in options:
        command += ["--exclude-tag", "Writing"]
    command += ["--suppress-health-check", "all", "--no-color"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-8000:] + done.stderr


@pytest.mark.usefixtures("addresses")
def test_schemathesis_finds_no_server_error(rig: Rig, tmp_path: Path):
    options = ("--phases", "fuzzing", "--max-examples", "3", "--generation-deterministic")
    schemathesis(rig, tmp_path, *options, "--mode", "positive", real_names=True)


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("real_names", endurance(full=[True], soak=[False, True]))
@pytest.mark.usefixtures("addresses")
def test_schemathesis_finds_no_server_error_in_a_long_run(
    rig: Rig, tmp_path: Path, real_names: bool
):
    phases = endurance(full="examples,fuzzing", soak="examples,coverage,fuzzing")
    options = ("--phases", phases, "--max-examples", endurance(full="10", soak="100"))
    schemathesis(rig, tmp_path, *options, real_names=real_names)


@pytest.mark.full
@pytest.mark.timeout(3600)
@pytest.mark.usefixtures("addresses")
def test_schemathesis_finds_no_server_error_in_the_writes_that_the_mirror_signs(
    rig: Rig, tmp_path: Path
):
    header = f"Authorization: {rig.token('d-erp')['Authorization']}"
    options = ("--phases", "examples,coverage,fuzzing", "--include-tag", "Writing")
    options += ("--max-examples", endurance(full="20", soak="200"), "--header", header)
    schemathesis(rig, tmp_path, *options, real_names=True)
    updates = rig.get("/twins/pump-7/history")["items"]
    assert any(each["update"]["origin"]["authors"] == ["utility/d-erp"] for each in updates)


def test_each_example_of_a_write_fits_its_schema():
    document = routes.document()
    for operations in document["paths"].values():
        for operation in operations.values():
            body = operation.get("requestBody", {}).get("content", {}).get("application/json")
            if body and operation["tags"] == ["Writing"]:
                schema = body["schema"] | {"components": document["components"]}
                jsonschema_rs.Draft202012Validator(schema).validate(body["example"])

"""The command line against a real devnet, as a person would use it."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete

from tests.support.cli.commands import invoke
from tests.support.cli.running import Run, code_of, json_of
from twinledger.cli.root import root
from twinledger.cli.shell import completion
from twinledger.client import Profile
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout

FOR_MAINTENANCE = ("--for", "member:maintenance")


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("cli") / "D"
    up = invoke("devnet", "up", "--nodes", "3", "--dir", str(folder), "--detach")
    assert up.exit_code == 0, up.output
    yield folder
    Devnet(Layout.load(folder)).down()


@pytest.fixture
def run(devnet: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    monkeypatch.setenv("TWINLEDGER_DEVNET", str(devnet))
    monkeypatch.setattr("twinledger.client.plans.consequences.readers._SECONDS_MAX", 120)  # if busy
    monkeypatch.setattr("twinledger.client.governing.removals._LISTING_SECONDS", 120)
    return invoke


def test_the_life_of_a_twin(run: Run) -> None:
    json_of(run, "twin", "create", "pump-7", "flow=12.5", "starts=1", "--model", "Pump")
    json_of(run, "twin", "create", "pump-8")
    json_of(run, "twin", "create", "tank-1", 'limits={"low": 0.5, "raw": {"$bytes": "aGk="}}')
    json_of(run, "twin", "set", "pump-7", "flow=13.0", "--increment", "starts=1")
    json_of(run, "twin", "relate", "pump-7", "feeds", "tank-1", "--expected-version", "2")

    pump = json_of(run, "twin", "get", "pump-7")
    assert pump["reported"] == {"flow": 13.0, "starts": 2}
    assert type(pump["reported"]["flow"]) is float
    assert type(pump["reported"]["starts"]) is int
    assert (pump["owner"], pump["version"]) == ("utility", 3)
    tank = json_of(run, "twin", "get", "tank-1")
    assert tank["reported"]["limits"] == {"low": 0.5, "raw": {"$bytes": "aGk="}}

    trace = json_of(run, "twin", "trace", "tank-1", "--direction", "upstream")
    assert [twin["id"] for twin in trace["twins"]] == ["tank-1", "pump-7"]

    json_of(run, "twin", "unrelate", "pump-7", "feeds", "tank-1")
    json_of(run, "twin", "retire", "pump-7", "--successor", "pump-8")
    retired = json_of(run, "twin", "get", "pump-7")
    assert (retired["retired"], retired["successor"]) == (True, "pump-8")

    updates = json_of(run, "twin", "history", "pump-7")["updates"]
    assert [update["version"] for update in updates] == [1, 2, 3, 4, 5]
    kinds = [update["operation"]["operation"] for update in updates]
    assert kinds == ["create", "update", "relate", "unrelate", "retire"]
    listed = json_of(run, "twin", "list", "--prefix", "pump-", "--active")
    assert [twin["id"] for twin in listed["twins"]] == ["pump-8"]


def test_the_tab_key_completes_twin_ids_unless_they_are_too_many(
    run: Run, devnet: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def offered(*words: str) -> list[str]:
        shell = ShellComplete(root, {}, "twinledger", "_TWINLEDGER_COMPLETE")
        return [each.value for each in shell.get_completions(["twin", *words], "tab-")]

    monkeypatch.setattr(completion, "_WAITING_SECONDS", 120)  # a busy machine
    for twin in ("tab-1", "tab-2"):
        json_of(run, "twin", "create", twin)
    assert offered("get") == offered("watch", "--devnet", str(devnet)) == ["tab-1", "tab-2"]
    assert offered("get", "--profile", "missing.toml") == offered("create") == []
    monkeypatch.setattr(completion, "_IDS_MAX", 1)
    assert offered("get") == []


def test_every_mistake_has_its_code(run: Run) -> None:
    json_of(run, "twin", "create", "valve-1", "open=true")
    assert code_of(run, "twin", "get", "nowhere") == "TWIN_NOT_FOUND"
    assert code_of(run, "twin", "create", "valve-1") == "TWIN_EXISTS"
    assert code_of(run, "twin", "create", "trailing ") == "BAD_TWIN_ID"
    assert code_of(run, "twin", "set", "valve-1", "open=false", "--expected-version", "7") == (
        "VERSION_MISMATCH"
    )
    assert code_of(run, "twin", "set", "valve-1", "a/b/c/d/e/f/g/h/i=1") == "PATH_TOO_DEEP"
    assert code_of(run, "twin", "set", "valve-1", "--increment", "open=1") == "WRONG_TYPE"
    assert code_of(run, "twin", "set", "valve-1", "x=NaN") == "NOT_FINITE"
    assert code_of(run, "twin", "set", "valve-1", "--delete", "none") == "PROPERTY_NOT_FOUND"
    assert code_of(run, "twin", "set", "valve-1", "x=1", "--as", "sensors/admin") == "ACCESS_DENIED"
    assert code_of(run, "block", "get", "999999") == "BLOCK_NOT_FOUND"


def test_an_identity_is_admitted_signs_and_is_revoked(run: Run, devnet: Path) -> None:
    json_of(run, "twin", "create", "meter-1")
    json_of(run, "identity", "add", "utility/gateway", "--role", "device")
    assert Layout.load(devnet).identity("utility/gateway").name == "utility/gateway"
    json_of(run, "twin", "set", "meter-1", "flow=1.5", "--as", "utility/gateway")
    (flow,) = json_of(run, "twin", "get", "meter-1")["properties"]
    assert flow["origin"]["authors"] == ["utility/gateway"]
    assert code_of(run, "twin", "create", "meter-2", "--as", "utility/gateway") == "ACCESS_DENIED"
    json_of(run, "identity", "revoke", "utility/gateway")
    identities = json_of(run, "identity", "list", "--member", "utility")["identities"]
    assert {each["identity"]: each["revoked"] for each in identities}["utility/gateway"]
    assert code_of(run, "twin", "set", "meter-1", "flow=2.0", "--as", "utility/gateway") == (
        "IDENTITY_REVOKED"
    )


def test_an_identity_of_another_member_is_admitted_by_that_members_admin(run: Run) -> None:
    json_of(run, "identity", "add", "sensors/probe", "--role", "operator")
    json_of(run, "twin", "create", "probe-1", "--as", "sensors/probe")
    assert json_of(run, "twin", "get", "probe-1")["owner"] == "sensors"


def test_a_file_of_operations_is_submitted_and_found_in_blocks(run: Run, tmp_path: Path) -> None:
    path = tmp_path / "operations.jsonl"
    lines = [
        json.dumps({"operation": "create", "twin": f"bulk-{n}", "set": {"n": n}})
        for n in range(300)
    ]
    path.write_text("\n".join(lines))
    done = run("tx", "submit", path, "--wait", "committed", "--json")
    assert done.exit_code == 0, done.output
    results = [json.loads(line) for line in done.stdout.splitlines()]
    assert sorted(result["line"] for result in results) == list(range(1, 301))
    assert len(json_of(run, "twin", "list", "--prefix", "bulk-")["twins"]) == 300

    receipt = results[0]["receipt"]
    status = json_of(run, "tx", "status", receipt["transaction_id"])
    assert status["receipt"] == receipt
    block = json_of(run, "block", "get", receipt["height"])
    assert block["transactions"][receipt["index"]]["transaction_id"] == receipt["transaction_id"]


def test_a_watch_reports_every_update_from_a_cursor_on(run: Run) -> None:
    created = json_of(run, "twin", "create", "watched-1")
    for flow in (1.0, 2.0, 3.0):
        json_of(run, "twin", "set", "watched-1", f"flow={flow}")
    done = run(
        *("twin", "watch", "watched-1", "--after", created["cursor"], "--limit", "3", "--json")
    )
    assert done.exit_code == 0, done.output
    updates = [json.loads(line) for line in done.stdout.splitlines()]
    assert [update["version"] for update in updates] == [2, 3, 4]
    assert [update["operation"]["changes"][0]["set"] for update in updates] == [1.0, 2.0, 3.0]


def test_nodes_and_members_are_shown(run: Run, devnet: Path) -> None:
    consortium = json_of(run, "consortium", "show")
    assert [member["name"] for member in consortium["members"]] == [
        *("maintenance", "sensors", "utility")
    ]
    node = Layout.load(devnet).nodes[0]
    config = Layout.load(devnet).node_folder(node) / "node.toml"
    assert json_of(run, "node", "status", "--config", config)["node_id"] == node.name
    assert json_of(run, "node", "status", "--node", node.client_address)["running"] is True
    assert run("devnet", "status").exit_code == 0


def test_a_profile_does_what_a_devnet_does(
    run: Run, devnet: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    layout = Layout.load(devnet)
    profile = tmp_path / "profile.toml"
    replace(layout.profile, key=layout.key_file("utility/admin")).save(profile)
    monkeypatch.delenv("TWINLEDGER_DEVNET")
    monkeypatch.setenv("TWINLEDGER_PROFILE", str(profile))
    assert json_of(run, "twin", "create", "profiled-1")["outcome"] == "COMMITTED"
    profile.write_text(profile.read_text().replace(layout.chain_id.hex(), "00" * 32))
    assert code_of(run, "twin", "get", "profiled-1") == "WRONG_CHAIN"


def test_a_fresh_profile_names_a_key_only_for_its_owner(
    run: Run, devnet: Path, tmp_path: Path
) -> None:
    key = Layout.load(devnet).key_file("sensors/admin")
    given, own, passed_on = (tmp_path / f"{name}.toml" for name in ("given", "own", "passed-on"))
    assert "names no key" in run("consortium", "profile", "--out", given).stdout
    json_of(run, "consortium", "profile", "--out", own, "--profile", given, "--key", key)
    json_of(run, "consortium", "profile", "--out", own, "--profile", own)
    json_of(run, "consortium", "profile", "--out", passed_on, "--profile", own)
    assert [Profile.load(file).key for file in (given, own, passed_on)] == [None, key, None]


def row_of(output: str, name: str) -> str:
    (row,) = [" ".join(line.split()) for line in output.splitlines() if line.startswith(f"{name} ")]
    return row


def test_a_private_value_is_never_sent_in_public_even_without_for(run: Run, devnet: Path) -> None:
    json_of(run, "twin", "create", "offer-1", "note=none")
    first = json_of(run, "twin", "set", "offer-1", "terms/price=secret-1", *FOR_MAINTENANCE)
    assert "keeps member:maintenance from reading terms/price" in first["warnings"][0]
    json_of(
        run, "twin", "set", "offer-1", "terms/price=secret-2", "note=plain", "--expected-version", 2
    )
    json_of(run, "twin", "set", "offer-1", "terms/price=secret-3", "--dry-run")
    amount = "42" * 9  # so long that no hash or time of a block has it by chance
    for mistake in (
        ("set", "offer-1", 'terms={"price": "secret-4"}'),
        ("set", "offer-1", "terms/price/net=secret-5"),
        ("set", "offer-1", "--increment", f"terms/price={amount}"),
        ("migrate", "offer-1", "dtmi:utility:Offer;1", "terms/price=secret-6"),
    ):
        assert code_of(run, "twin", *mistake) in {"PROPERTY_IS_PRIVATE", "PATH_CONFLICT"}
    line = '{"operation": "update", "twin": "offer-1", "set": {"terms/price": "secret-9"}}'
    for options in ((), ("--dry-run",), ("--receipt", devnet / "offer.proof")):
        assert "was not sent" in run("tx", "submit", "-", *options, text=line).stderr
    assert run("twin", "set", "offer-1", "cost=secret-7", "--copies", 1).exit_code == 2
    last = json_of(run, "twin", "set", "offer-1", "note=last")
    heights = range(first["height"], last["height"] + 1)
    blocks = "".join(run("block", "get", height, "--json").stdout for height in heights)
    assert "plain" in blocks
    assert not [each for each in ("secret", "increment", amount) if each in blocks], blocks

    reader, other = (("offer-1", "--as", f"{each}/admin") for each in ("maintenance", "sensors"))
    assert '"secret-2" utility/admin' in row_of(run("twin", "get", *reader).stdout, "terms/price")
    assert '"secret-1" for member' in run("twin", "diff", *reader, first["height"]).stdout
    assert '="secret-1" (private)' in run("twin", "history", *reader).stdout
    assert "(private) utility/admin" in row_of(run("twin", "get", *other).stdout, "terms/price")
    assert "secret" not in run("twin", "history", *other, "--json").output


def test_a_twin_is_created_with_private_values_or_not_at_all(run: Run) -> None:
    create = ("twin", "create", "patient-4", "pulse=secret-8")
    assert code_of(run, *create, "--for", "member:nobody") == "BAD_READERS"
    json_of(run, *create, *FOR_MAINTENANCE)
    assert json_of(run, "twin", "get", "patient-4")["reported"] == {"pulse": "secret-8"}
    assert "secret" not in run("twin", "history", "patient-4", "--as", "sensors/admin").output


def test_a_file_is_fetched_by_its_readers_and_replaces_nothing(run: Run, tmp_path: Path) -> None:
    source, folder = tmp_path / "plan.txt", tmp_path / "out"
    folder.mkdir()
    json_of(run, "twin", "create", "site-1")
    for text in ("first", "second"):
        source.write_text(text)
        json_of(run, "twin", "attach", "site-1", source, *FOR_MAINTENANCE)
    fetch = ("twin", "fetch", "site-1", "plan.txt", "--out", folder, "--as")
    assert code_of(run, *fetch, "sensors/admin") == "NOT_A_READER"
    assert not any(folder.iterdir())
    assert "header" not in json_of(run, *fetch, "maintenance/admin")  # it holds the salt
    assert run(*fetch, "maintenance/admin", "--version", 2).exit_code == 2
    assert (folder / "plan.txt").read_text() == "second"
    json_of(run, *fetch, "maintenance/admin", "--version", 2, "--force")
    assert (folder / "plan.txt").read_text() == "first"
    listing = run("twin", "files", "site-1", "--as", "sensors/admin").stdout
    assert row_of(listing, "plan.txt").startswith("plan.txt (private) - utility/admin")


def test_an_erasure_needs_a_yes_and_names_the_public_values_that_stay(run: Run) -> None:
    json_of(run, "twin", "create", "patient-3", "vitals/ward=7")
    json_of(run, "twin", "set", "patient-3", "vitals/pulse=72", "vitalsign=1", *FOR_MAINTENANCE)
    erase = ("twin", "erase", "patient-3", "vitals")
    assert run(*erase, text="n\n").exit_code == 1
    assert "--yes" in run(*erase).stderr
    assert "cannot be erased" in run("twin", "erase", "patient-3", "vitals/ward", "--yes").stderr
    assert "These stay: vitals/ward." in json_of(run, *erase, text="y\n")["warnings"][0]
    assert json_of(run, "twin", "get", "patient-3")["reported"] == {
        "vitals/ward": 7,
        "vitalsign": 1,
    }
    (status,) = json_of(run, "content", "status", "patient-3", "vitals", "--wait")["contents"]
    assert [each["state"] for each in status["holders"]] == ["destroyed", "destroyed"]


def test_an_ambiguous_name_shares_nothing(run: Run) -> None:
    json_of(run, "twin", "create", "offer-2")
    json_of(run, "twin", "set", "offer-2", "price=1", "--desired", "price=2", *FOR_MAINTENANCE)
    assert code_of(run, "twin", "share", "offer-2", "price", "member:sensors") == "BAD_REQUEST"
    json_of(run, "twin", "share", "offer-2", "reported/price", "member:sensors")
    twin = json_of(run, "twin", "get", "offer-2", "--as", "sensors/admin")
    assert (twin["reported"], twin["desired"]) == ({"price": 1}, {})
    json_of(run, "twin", "erase", "offer-2", "--all", "--yes")
    json_of(run, "twin", "set", "offer-2", "price=3", "--public")
    json_of(run, "twin", "set", "offer-2", "price=4")
    assert json_of(run, "twin", "get", "offer-2", "--as", "sensors/admin")["reported"] == {
        "price": 4
    }


def test_the_removal_of_a_holder_is_warned_of(run: Run) -> None:
    sensors = ("--as", "sensors/admin")
    json_of(run, "twin", "create", "mixer-1", *sensors)
    json_of(run, "twin", "set", "mixer-1", "recipe=1", "--for", "member:sensors", *sensors)
    json_of(run, "twin", "set", "mixer-1", "speed=1", "--for", "member:utility", *sensors)
    warnings = run("consortium", "plan", "remove", "sensors").stderr
    assert "sensors is the only holder of recipe of mixer-1." in warnings
    assert "speed of mixer-1" in warnings.partition("sensors holds")[2]
    assert "mixer-1" not in run("consortium", "plan", "remove", "maintenance").stderr


def test_a_device_writes_to_a_twin_that_it_may_not_read(run: Run) -> None:
    meter = ("--as", "sensors/meter")
    json_of(run, "identity", "add", "sensors/meter", "--role", "device")
    json_of(run, "twin", "create", "tank-9")
    json_of(run, "access", "grant", "tank-9", "identity:sensors/meter", "write")
    json_of(run, "twin", "set", "tank-9", "level=1", *meter)
    json_of(run, "twin", "set", "tank-9", "price=2", "--for", "member:utility", *meter)
    assert code_of(run, "twin", "get", "tank-9", *meter) == "TWIN_NOT_FOUND"
    planned = run("consortium", "plan", "remove", "utility", *meter).stderr
    assert ("ACCESS_DENIED" in planned, "tank-9" in planned) == (True, False)
    assert json_of(run, "twin", "get", "tank-9")["reported"] == {"level": 1, "price": 2}


def test_a_private_value_is_fitted_to_the_model_or_refused(run: Run, tmp_path: Path) -> None:
    parts = [
        {"@type": "Property", "name": name, "schema": schema}
        for name, schema in (("serial", "string"), ("count", "integer"))
    ]
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Box;1", "@type": "Interface"}
    (tmp_path / "box.json").write_text(json.dumps({**model, "contents": parts}))
    json_of(run, "model", "add", tmp_path / "box.json")
    json_of(run, "twin", "create", "box-1", "--model", model["@id"])
    own = ("--for", "member:utility")
    assert code_of(run, "twin", "set", "box-1", "count=many", *own) == "MODEL_VIOLATION"
    json_of(run, "twin", "set", "box-1", "serial=4711", *own)
    assert json_of(run, "twin", "get", "box-1")["reported"] == {"serial": "4711"}


def test_people_type_and_see_their_own_names(run: Run) -> None:
    json_of(run, "twin", "create", "AHU 1/2", "Motor current=4.2", 'site={"Raum Nr": 1}')
    json_of(run, "twin", "set", "AHU 1/2", "site/Raum Nr=2")
    json_of(run, "twin", "set", "AHU 1/2", "Preis €=12", *FOR_MAINTENANCE)
    json_of(run, "twin", "set", "AHU 1/2", "Preis €=13")  # it must stay private
    twin = json_of(run, "twin", "get", "AHU 1/2")
    assert (twin["name"], twin["reported"]["site"]) == ("AHU 1/2", {"Raum Nr": 2})
    assert [each["path"] for each in twin["properties"]] == ["Motor_.20current", "site"]
    assert "\nMotor current  " in run("twin", "get", "AHU 1/2").stdout
    assert "\nAHU 1/2  " in run("twin", "list", "--prefix", "AHU ").stdout


def test_a_mistake_does_not_pass_for_an_own_name(run: Run) -> None:
    assert "looks like PATH=VALUE" in run("twin", "create", "flow=12.5").stderr
    mistyped = run("twin", "set", "pump-7", "flow+=1").stderr
    assert "BAD_PATH" in mistyped
    assert "flow_.2B" in mistyped
    assert "--increment" in mistyped
    assert code_of(run, "twin", "watch", "pump-*") == "BAD_TWIN_ID"
    revoke = ("access", "revoke", "pump-7", "everyone", "read", "--path", "reported/*")
    assert code_of(run, *revoke) == "BAD_POLICY_PATH"

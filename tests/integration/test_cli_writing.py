"""Further signers, votes, dry runs of files and former names, against a real devnet."""

import json
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.commands import invoke
from tests.support.cli.running import Run, code_of, json_of
from twinledger.devnet.control import Devnet
from twinledger.devnet.layout import Layout

BOTH = ["utility/admin", "maintenance/admin"]


@pytest.fixture(scope="module")
def devnet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    folder = tmp_path_factory.mktemp("writing") / "D"
    up = invoke("devnet", "up", "--nodes", "3", "--dir", folder, "--detach", "--no-mirror")
    assert up.exit_code == 0, up.output
    yield folder
    Devnet(Layout.load(folder)).down()


@pytest.fixture
def run(devnet: Path, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Run:
    monkeypatch.setenv("TWINLEDGER_DEVNET", str(devnet))
    monkeypatch.chdir(tmp_path)
    return invoke


@pytest.fixture
def also(devnet: Path) -> tuple[object, ...]:
    return "--also-sign", devnet / "keys" / "maintenance.admin.key"


def write_lines(name: str, *operations: dict[str, Any]) -> str:
    Path(name).write_text("".join(f"{json.dumps(each)}\n" for each in operations))
    return name


def test_each_way_of_writing_satisfies_a_sign_off_with_a_second_key(
    run: Run, also: tuple[object, ...]
) -> None:
    json_of(run, "twin", "create", "pump-7")
    json_of(run, "access", "grant", "pump-7", "member:maintenance", "write")
    parties = ("member:utility", "member:maintenance")
    json_of(run, "access", "sign-off", "pump-7", 2, *parties, "--for", "write")
    Path("a.csv").write_text("2020-01-01 00:00:00Z,1\n2020-01-01 00:00:01Z,2\n")
    one = write_lines("one.jsonl", {"operation": "update", "twin": "pump-7", "set": {"flow": 1}})
    for words in (
        "twin set pump-7 --desired limit=9",
        "twin record pump-7 level 1",
        "twin record pump-7 level --csv a.csv",
        f"tx submit {one}",
        "twin set pump-7 price=9 --for member:maintenance",
    ):
        assert "SIGN_OFF_MISSING" in run(*words.split()).stderr, words
        json_of(run, *words.split(), *also, "--dry-run")
        json_of(run, *words.split(), *also)
    json_of(run, "tx", "submit", one, "--receipt", "one.proof", *also)
    updates = json_of(run, "twin", "history", "pump-7")["updates"][3:]
    assert [each["origin"]["authors"] for each in updates] == [BOTH] * 6


def test_transactions_that_the_sdk_builds_are_signed_by_the_second_key_too(
    run: Run, also: tuple[object, ...]
) -> None:
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Box;1", "@type": "Interface"}
    Path("box.json").write_text(json.dumps(model))
    receipts = [
        *json_of(run, "model", "add", "box.json", *also)["receipts"],
        json_of(run, "twin", "create", "box-1", *also),
        json_of(run, "identity", "add", "utility/meter", "--role", "device", *also),
        json_of(run, "identity", "rotate", "utility/meter", "--out", "new.key", *also),
        json_of(run, "identity", "revoke", "utility/meter", *also),
    ]
    for each in receipts:
        block = json_of(run, "block", "get", each["height"])
        assert block["transactions"][each["index"]]["authors"] == BOTH


def test_a_vote_without_a_choice_shows_the_plan_and_casts_nothing(
    run: Run, also: tuple[object, ...]
) -> None:
    change = ("rules", "max_operations=99")
    planned = json_of(run, "consortium", "plan", *change)
    assert "casts no further vote" in run("consortium", "propose", *change, *also).stderr
    vote = ("consortium", "vote", 1, "--as", "maintenance/admin")
    text = run(*vote).stdout
    assert f"--plan {planned['plan']}" in text
    assert "max_operations" in text.partition("BEFORE")[2]
    answer = json_of(run, *vote)
    assert (answer["effects"]["after"], answer["voted"]) == (planned["after"], False)
    assert code_of(run, *vote, "--approve", "--plan", "00" * 32) == "PLAN_CHANGED"
    assert json_of(run, *vote)["proposal"]["votes"] == {"utility": True}
    json_of(run, *vote, "--approve", "--plan", planned["plan"])
    assert "none can be any more" in run(*vote).stdout


def test_a_dry_run_takes_many_lines_and_sees_the_twins_that_earlier_ones_create(run: Run) -> None:
    file = write_lines(
        "many.jsonl",
        {"operation": "create", "twin": "dry-1"},
        {"operation": "create", "twin": "dry-2"},
        {"operation": "relate", "source": "dry-1", "name": "feeds", "target": "dry-2"},
        {"operation": "update", "twin": "dry-3", "set": {"flow": 1}},
        {"operation": "create", "twin": "dry-1"},
    )
    done = run("tx", "submit", file, "--dry-run", "--json")
    printed = [json.loads(each) for each in done.stdout.splitlines()]
    codes = [each["error"] and each["error"]["code"] for each in printed]
    assert (done.exit_code, codes) == (1, [None, None, None, "TWIN_NOT_FOUND", "TWIN_EXISTS"])
    assert [each["kind"] for each in printed[2]["simulation"]["receipt"]["events"]] == ["RELATED"]
    assert "counted from 0" not in printed[4]["error"]["message"]
    assert "3 would be done, 2 would fail." in run("tx", "submit", file, "--dry-run").stdout
    assert code_of(run, "twin", "get", "dry-1") == "TWIN_NOT_FOUND"


def test_a_file_that_would_disclose_a_private_value_sends_nothing(run: Run) -> None:
    json_of(run, "twin", "create", "patient-1", "pulse=70", "--for", "member:utility")
    file = write_lines(
        "leak.jsonl",
        {"operation": "create", "twin": "patient-2"},
        {"operation": "update", "twin": "patient-1", "set": {"pulse": 71}},
    )
    assert code_of(run, "tx", "submit", file) == "PROPERTY_IS_PRIVATE"
    assert code_of(run, "twin", "get", "patient-2") == "TWIN_NOT_FOUND"


def test_codes_stay_texts_by_the_model_or_an_option_and_else_are_refused(run: Run) -> None:
    contents = [{"@type": "Telemetry", "name": "code", "schema": "string"}]
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Drive;1", "contents": contents}
    Path("drive.json").write_text(json.dumps(model | {"@type": "Interface"}))
    Path("codes.csv").write_text("2025-04-07T06:00Z,0071\n2025-04-07T06:01Z,4E21\n")
    json_of(run, "model", "add", "drive.json")
    for twin, model_id, options, expected in (
        ("drive-1", "dtmi:utility:Drive;1", (), ["0071", "4E21", "0072"]),
        ("drive-2", "", ("--text",), ["0071", "4E21", "0072"]),
        ("drive-3", "", ("--number",), [71, 4e21, 72]),
    ):
        json_of(run, "twin", "create", twin, "--model", model_id)
        for source in (("--csv", "codes.csv"), ("0072",)):
            if options:
                assert "NUMBER_AMBIGUOUS" in run("twin", "record", twin, "code", *source).stderr
            json_of(run, "twin", "record", twin, "code", *source, *options)
        assert json_of(run, "twin", "samples", twin, "code")["values"] == expected


def test_an_operator_creates_a_twin_with_a_private_value_and_a_second_signer(run: Run, also):
    json_of(run, "identity", "add", "utility/shift", "--role", "operator")
    private = ("cost=3", "--for", "member:maintenance", "--as", "utility/shift")
    json_of(run, "twin", "create", "kiln", *private, *also)
    assert json_of(run, "twin", "get", "kiln")["reported"] == {"cost": 3}


def test_lines_change_the_fields_of_an_object_that_is_stored_whole(run: Run) -> None:
    create = {"operation": "create", "twin": "hall", "set": {"site": {"town": "Aalen"}}}
    climb = {"operation": "update", "twin": "hall", "increment": {"site/floor": 1}}
    for option in ("--dry-run", "--in-order"):
        done = run("tx", "submit", write_lines("all.jsonl", create, climb, climb), option)
        assert done.exit_code == 0, done.output
    json_of(run, "tx", "submit", write_lines("one.jsonl", climb), "--receipt", "one.proof")
    assert '{"floor": 3, "town": "Aalen"}' in run("twin", "get", "hall").stdout
    ahead = write_lines("ahead.jsonl", climb, {**climb, "observed_at_us": 10**18})
    assert "line 2: the time of observation" in run("tx", "submit", ahead).stderr


def test_commands_warn_of_late_and_repeated_values(run: Run) -> None:
    Path("a.csv").write_text("2020-01-01T00:00Z,1.10\n")
    Path("b.csv").write_text("2020-01-01T00:00Z,2\n")
    json_of(run, "twin", "create", "drive", "firmware=1")
    json_of(run, "twin", "record", "drive", "code", "--csv", "a.csv")
    for words, text in {
        "twin record drive code --csv b.csv --dry-run": "already has a sample",
        "twin set drive firmware=2 --observed-at now-1h": "in place of a newer value",
    }.items():
        (warning,) = json.loads(run(*words.split(), "--json").stdout)["warnings"]
        assert text in warning


def test_a_value_in_doubt_is_refused_with_the_spellings_that_settle_it(run: Run) -> None:
    done = run("twin", "create", "pump-2", "firmware=1.10")
    assert """write 1.1 for a number, or '"1.10"'""" in " ".join(done.stderr.split())
    json_of(run, "twin", "create", "pump-2", 'firmware="1.10"')
    assert "--allow-implausible" in run("twin", "set", "pump-2", "lat=151").stderr
    json_of(run, "twin", "set", "pump-2", "lat=151", "--allow-implausible")
    assert json_of(run, "twin", "get", "pump-2")["reported"] == {"firmware": "1.10", "lat": 151}


def test_local_times_are_refused_until_the_profile_has_a_zone(run: Run, devnet: Path) -> None:
    layout = Layout.load(devnet)
    key = layout.key_file("utility/admin")
    replace(layout.profile, key=key, zone="Europe/Berlin").save("berlin.toml")
    Path("log.csv").write_text("time,heat\n2026-03-02 09:00,4.0\n")
    Path("july.csv").write_text("time,heat\n2026-07-02 09:00,5.0\n")
    json_of(run, "twin", "create", "logger")
    for words in (
        "twin record logger heat --csv log.csv",
        "import july.csv --twin logger --yes",
        "twin set logger door=open --observed-at 2026-03-02T09:00",
    ):
        done = run(*words.split())
        assert (done.exit_code != 0, "zone" in done.output) == (True, True), words
        json_of(run, *words.split(), "--profile", "berlin.toml")
    day = "--from", "2026-03-02", "--to", "2026-03-02T10:00", "--profile", "berlin.toml"
    assert json_of(run, "twin", "samples", "logger", "heat", *day)["values"] == [4.0]
    printed = run("twin", "samples", "logger", "heat").stdout.split()
    assert printed[1:] == ["2026-03-02T08:00:00Z,4.0", "2026-07-02T07:00:00Z,5.0"]
    (door,) = json_of(run, "twin", "get", "logger")["properties"]
    assert door["origin"]["observed_at_us"] == 1_772_438_400_000_000


def test_a_retired_twin_is_marked_where_another_leads_to_it(run: Run) -> None:
    lines = [{"operation": "create", "twin": each} for each in ("fan", "duct")]
    lines += [{"operation": "relate", "source": "fan", "name": "feeds", "target": "duct"}]
    lines += [{"operation": "retire", "twin": "duct"}]
    run("tx", "submit", write_lines("all.jsonl", *lines), "--in-order", "--wait", "certified")
    assert "duct (retired)" in run("twin", "get", "fan").stdout
    for options in ((), ("--unverified",)):
        assert run("twin", "trace", "fan", *options).stdout == "fan\n  duct  retired\n"


def test_only_an_offline_check_says_that_properties_of_relationships_need_protocol_2(run: Run):
    medium = {"@type": "Property", "name": "medium", "schema": "string"}
    feeds = {"@type": "Relationship", "name": "feeds", "properties": [medium]}
    model = {"@context": "dtmi:dtdl:context;3", "@id": "dtmi:utility:Duct;1", "@type": "Interface"}
    file = write_lines("duct.json", {**model, "contents": [feeds]})
    assert "under protocol 2: feeds.medium" in run("model", "check", file).stderr
    assert run("model", "add", file).stderr == ""


def test_another_value_for_a_recorded_time_stops_until_an_option_decides(run: Run) -> None:
    json_of(run, "twin", "create", "meter")
    record = ("twin", "record", "meter", "kWh °", "--csv", "a.csv", "--zone", "Europe/Berlin")
    Path("a.csv").write_text("2020-01-01 08:50;73,9\n2020-01-01 08:55;74,1\n2020-01-01 09:00;\n")
    assert "1 gap left out." in run(*record).stdout
    Path("a.csv").write_text("2020-01-01 08:50;73,9\n2020-01-01 08:55;47,1\n2020-01-01 09:00;5\n")
    stopped = run(*record).stderr
    assert "IMPORT_CONFLICT" in stopped
    assert "1 time already has another value. Line 2 of a.csv has 47.1" in stopped
    for choice, counts in (("skip", (1, 1, 1)), ("write", (1, 2, 0))):
        answer = json_of(run, *record, "--on-conflict", choice)
        assert (answer["recorded"], answer["skipped"], answer["conflicts"]) == counts
    printed = run("twin", "samples", "meter", "kWh °").stdout.splitlines()
    assert printed[-1] == "2020-01-01T07:55:00Z,47.1"


def test_a_conflict_shows_the_letters_of_both_texts(run: Run) -> None:
    json_of(run, "twin", "create", "desk")
    record = ("twin", "record", "desk", "clerk", "--csv", "a.csv")
    Path("a.csv").write_text("2020-01-01T08:00Z,Müller\n", encoding="utf-8")
    json_of(run, *record)
    Path("a.csv").write_text("2020-01-01T08:00Z,Möller\n", encoding="utf-8")
    stopped = " ".join(run(*record).stderr.split())
    assert 'has "Möller" for 2020-01-01T08:00:00Z, where "Müller" is recorded' in stopped

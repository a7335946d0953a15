"""Rules through REST: tried, posted as transactions, explained and proven."""

from dataclasses import replace
from typing import Any

import pytest
import requests
from click.testing import CliRunner

from tests.support.execution.ruling import adopted
from tests.support.mirror.rig import DAY_US, KEPT_HEIGHTS, SECRET, Rig, post, proof_of, restricted
from twinledger.cli.root import root
from twinledger.client import Identity, Profile
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.portal.api.rules import TEXT_BYTES_MAX

RULE = f"""rule r-cold for twin "r-oven" when telemetry.heat < 40
then set alarm = telemetry.heat set recipe = "{SECRET}" """


def post_text(rig: Rig, path: str, body: Any, media: str = "text/plain") -> requests.Response:
    return rig.request(path, method="POST", data=body, headers={"Content-Type": media})


def record(number: int, heat: float) -> op.Operation:
    return op.record("r-oven", {"heat": [(DAY_US + number, heat)]})


@pytest.fixture(scope="module")
def fired(rig: Rig) -> Any:
    """Adds a rule by the route for transactions, and disables it after it has fired."""
    rig.write(op.create_twin("r-oven"), record(0, 50.0))
    for operations in (
        adopted(parse_rule(RULE)),
        [record(1, 30.0)],
        [op.disable_rule("utility/r-cold")],
        [record(2, 50.0)],
        [record(3, 20.0), op.update_twin("r-oven", set={"alarm": 0.0})],
    ):
        assert post(rig, rig.ledger.sign(*operations).raw, wait="certified").status_code == 200
    (firing,) = rig.get("/firings", rule="utility/r-cold")["items"]
    return firing


def test_a_posted_rule_fires_until_it_is_disabled_and_a_trial_shows_what_it_missed(rig: Rig, fired):
    assert [(each["before"], each["after"]) for each in fired["inputs"]] == [(50.0, 30.0)]
    (version,) = rig.get("/rules/utility/r-cold")["versions"]
    assert (version["state"], version["accepted_by"]) == ("added", [])
    trial = post_text(rig, "/rules/try?since=2025-01-01T00:00Z", RULE).json()
    assert [each["time_us"] - DAY_US for each in trial["outcomes"]] == [1, 3]
    assert trial["outcomes"][0]["transaction_id"] == fired["transaction_id"]


def test_the_command_tries_a_rule_on_the_database_of_a_members_mirror(rig: Rig, fired, tmp_path):
    Identity(rig.node.admin.identity, rig.node.key).save(tmp_path / "key")
    profile = replace(Profile.of_genesis(rig.node.genesis), key=tmp_path / "key")
    profile.save(tmp_path / "profile.toml")
    (tmp_path / "cold.rule").write_text(RULE)
    words = f"rule try {tmp_path}/cold.rule --since 2025-01-01T00:00Z"
    words += f" --profile {tmp_path}/profile.toml"
    done = CliRunner().invoke(root, [*words.split(), "--database", rig.database_url])
    assert f"1 January 2025 at 00:00:00 UTC, r-oven (block {fired['height']})" in done.stdout
    assert "telemetry/heat went from 50.0 to 30.0\n  set r-oven's alarm to 30.0\n" in done.stdout
    assert (done.exit_code, "It would have fired 2 times.\n" in done.stdout) == (0, True)
    failed = CliRunner().invoke(root, [*words.split(), "--dir", str(tmp_path)])
    assert (failed.exit_code, "name your member's mirror" in failed.stderr) == (1, True)


@pytest.mark.parametrize(
    ("path", "body", "media", "code"),
    [
        ("/rules/check", b" " * (TEXT_BYTES_MAX + 1), "text/plain", "TOO_LARGE"),
        ("/rules/check", b"\xff", "text/plain", "BAD_REQUEST"),
        ("/rules/check", RULE, "application/json", "BAD_REQUEST"),
        ("/rules/try", RULE, "text/plain", "BAD_REQUEST"),
        ("/rules/try?since=2025-01-01T00:00Z", "rule", "text/plain", "INVALID_RULE"),
    ],
    ids=["large", "binary", "json", "no time", "no rule"],
)
def test_a_bad_request_about_a_rule_gets_a_typed_error(rig: Rig, path, body, media, code):
    answer = post_text(rig, path, body, media)
    assert (answer.status_code // 100, answer.json()["code"]) == (4, code)


def test_the_proof_of_an_effect_discloses_no_other_effect(rig: Rig, fired):
    guest = rig.admit("r-oven-guest")
    rig.write(*restricted("r-oven", guest, "telemetry/heat", "reported/alarm", "reported/none"))
    for _ in range(KEPT_HEIGHTS):  # so that no state can prove the old value
        rig.write(op.update_twin("r-oven", set={"none": 1}))
    alarm, recipe = (f"/twins/r-oven/history/{e['update']['version']}" for e in fired["effects"])
    assert proof_of(rig, alarm, guest)["kind"] == "transactions"
    assert proof_of(rig, "/twins/r-oven/values/alarm", guest, at=fired["height"])
    assert SECRET.encode().hex() in proof_of(rig, recipe)["bundle"]
    assert rig.refusal(recipe, guest, proof="true") == (403, "ACCESS_DENIED")
    assert proof_of(rig, f"/transactions/{fired['transaction_id']}")["kind"] == "transaction"
    assert proof_of(rig, f"/blocks/{fired['height']}")["kind"] == "block"


def test_a_check_knows_the_properties_of_a_labels_twins_and_the_ledgers_protocol(rig: Rig):
    text = 'rule gap for model "Repair" derive gap = before.size'
    assert "for the previous value write" in post_text(rig, "/rules/check", text, "text/plain").text
    rig.write(op.create_twin("r-repair", model="Repair", set={"before": {"size": 3}}))
    answer = post_text(rig, "/rules/check", text, "text/plain").json()
    assert (answer["warnings"], answer["text"].endswith("= reported.before.size")) == ([], True)
    second = text.replace("derive", "edition 2 derive")
    assert post_text(rig, "/rules/check", second, "text/plain").json()["code"] == "PROTOCOL_TOO_OLD"

"""`twinledger twin evidence`, with one node and its mirror in this process."""

import json
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cli.user import User, printed
from tests.support.execution.ruling import adopted
from tests.support.mirror.followed import Followed, node_in, write
from twinledger.cli.twins import proving
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step


@pytest.fixture(scope="module")
def command(tmp_path_factory) -> Iterator[list[object]]:
    """The command up to its own options, for a pack that has worn and was hot."""
    folder = tmp_path_factory.mktemp("evidence")
    with node_in(folder) as node, Followed(folder / "profile.toml", folder / "mirror") as mirror:
        pack = op.create_twin("pack-7", set={"soh": 100, "co2": 4107, "price": 9})
        cell = op.create_twin("cell-1", set={"soh": 99})
        write(node, pack, cell, op.relate("pack-7", "contains", "cell-1"))
        write(node, op.update_twin("pack-7", set={"soh": 83}))
        mirror.reaches(write(node, op.raise_event("pack-7", "hot", 61)))
        yield ["twin", "evidence", "pack-7", *mirror.where]


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_it_says_what_it_discloses_then_asks_and_overwrites_nothing(command):
    Path("pack-7-evidence.proof").write_text("earlier")
    options = ["--from", "now-1d", "--to", "now+1h", "--values", "soh,co2", "--with-parts"]
    output = User().type(*command, *options, text="y\n")
    assert output.index("2 twins: cell-1 and pack-7") < output.index("Save it?")
    assert Path("pack-7-evidence.proof").read_text() == "earlier"
    assert b"price" not in Path("pack-7-evidence-2.proof").read_bytes()
    verdict = User().follow(Step.VERIFY, output)
    assert verdict.startswith("PROVEN")
    assert "held 83 as pack-7's soh" in verdict
    assert "They include 1 alarm" in verdict


@pytest.mark.parametrize(
    ("options", "answer", "status", "ending"),
    [
        (["--dry-run"], None, 0, "Nothing was saved."),
        ([], "n\n", 1, "nothing was saved"),
        ([], "", 2, "nothing was saved; add --yes"),
        (["--json"], "y\n", 2, "add --yes or --dry-run"),
        (["--values", "sho", "--yes"], None, 1, "did you mean soh?"),
    ],
)
def test_nothing_is_saved_without_consent(command, options, answer, status, ending):
    done = User().attempt(*command, *options, text=answer)
    assert (done.exit_code, ending in done.output) == (status, True), done.output
    assert [*Path().iterdir()] == []


def test_a_program_gets_the_disclosure_with_the_files_name(command):
    answer = json.loads(User().attempt(*command, "--json", "--yes", "--out", "a.proof").stdout)
    assert (answer["file"], answer["bytes"]) == ("a.proof", Path("a.proof").stat().st_size)
    assert answer["discloses"] == answer["facts"]["discloses"]
    assert answer["choices"][0].endswith("co2, price and soh.")


def test_without_a_mirror_it_says_where_to_turn(command):
    output = User().fail(
        "CONFIG_INVALID", *command[:5], "--values", "soh", "--to", "2026-03-01T00:00Z"
    )
    assert "--dir or --database, or press Download evidence" in output
    query = "to=2026-03-01T00:00:00Z&values=soh&max_kb=100&format=proof"
    assert f"`/api/v1/twins/pack-7/evidence?{query}`" in output


def test_a_time_before_the_first_block_leads_to_evidence_by_stated_dates(command):
    options = ["--property", "soh", "--at", "2020-01-01T00:00Z", "--out", "a.proof"]
    output = User().fail("OUTSIDE_LEDGER", "twin", "prove", *command[2:5], *options)
    assert printed(Step.MAKE_EVIDENCE, output)[:3] == ["twin", "evidence", command[2]]


def test_without_the_mirrors_libraries_it_names_the_other_ways(command, monkeypatch):
    monkeypatch.delitem(sys.modules, "twinledger.mirror.cases.assembling", raising=False)
    monkeypatch.setitem(sys.modules, "sqlalchemy", None)
    output = User().fail("MISSING_EXTRA", *command, "--values", "soh", "--yes")
    assert "`/api/v1/twins/pack-7/evidence?values=soh&max_kb=100&format=proof`" in output


def test_the_proof_of_an_idle_time_leads_to_evidence_that_covers_it(command, monkeypatch):
    monkeypatch.setattr(proving, "_NOTABLY_OLDER_US", 0)
    user = User(TWINLEDGER_MIRROR__DIR=str(command[6]))
    whole = json.loads(user.attempt(*command, "--json", "--dry-run").stdout)
    made_us, worn_us = (each["time_us"] for each in whole["facts"]["values"][-1]["points"])
    options = ["--property", "soh", "--at", Timestamp(made_us + 1).isoformat(), "--out", "a.proof"]
    output = user.type("twin", "prove", *command[2:5], *options)
    saved = user.follow(Step.MAKE_EVIDENCE, output, answer="y\n")
    verdict = json.loads(user.attempt(*printed(Step.VERIFY, saved), "--json").stdout)
    ((point,),) = (each["points"] for each in verdict["facts"]["values"])
    assert (point["value"], point["until_us"]) == (100, worn_us)


def test_an_alarm_that_the_readings_lack_leads_to_the_change_of_its_limit(tmp_path):
    rule = 'rule hot for model "Oven" edition 2 when telemetry.heat > reported.limit then raise hot'
    node = node_in(tmp_path, protocol=2)
    with node, Followed(tmp_path / "profile.toml", tmp_path / "m") as mirror:
        write(node, *adopted(parse_rule(rule)))
        write(node, op.create_twin("oven", model="Oven", set={"limit": 20}))
        taken_us = time.time_ns() // 1_000
        write(node, op.update_twin("oven", set={"limit": 8}))
        samples = [(taken_us - 1, 14), (taken_us, 5)]
        mirror.reaches(write(node, op.record("oven", {"heat": samples})))
        user = User(TWINLEDGER_MIRROR__DIR=str(tmp_path / "m"))
        output = user.fail(
            "BAD_REQUEST", "twin", "evidence", "oven", "--alarm", "hot", *mirror.where
        )
        verdict = user.follow(
            Step.VERIFY, user.follow(Step.MAKE_EVIDENCE_SINCE, output, answer="y\n")
        )
    assert "They include 1 alarm" in verdict
    assert "held 8 as oven's limit" in verdict

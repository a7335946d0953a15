"""The benchmark of rules runs, and its cases are what they claim. No test here judges a figure."""

from dataclasses import replace

import pytest
from click.testing import CliRunner

from scripts.benchmark.__main__ import main
from scripts.benchmark.hostile import second_edition
from scripts.benchmark.parts import rules
from twinledger.client.rule_text import parse_rule
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.twins.rules.expressions import MAX_DEPTH, MAX_NODES, Node
from twinledger.core.twins.rules.well_formed import read_definition


def run(*arguments: str):
    return CliRunner().invoke(main, ["rules", *arguments], catch_exceptions=False)


def expression_of(case: str) -> Node:
    text = f'rule any for model "any" {rules.CASES[case].rules[0]}'
    return read_definition(parse_rule(text)).expression


def depth(node: Node) -> int:
    return 1 + max(map(depth, node.arguments), default=0)


@pytest.mark.slow
def test_it_prints_the_prices_and_a_slowest_block(monkeypatch):
    monkeypatch.setattr(rules, "UPDATES", 100)
    outcome = run("--rounds=1", "--only=failures")
    assert outcome.exit_code == 0, outcome.output
    assert "| `when flow < 0` |" in outcome.output
    assert "| `when silent(telemetry.flow) for 1h` |" in outcome.output
    assert "| failures |" in outcome.output


@pytest.mark.full
def test_a_case_of_the_second_edition_must_show_what_it_is_about(monkeypatch):
    monkeypatch.setattr(second_edition, "_TWINS", 20)
    assert "| flapping |" in run("--rounds=0", "--only=flapping").output
    other = replace(second_edition.CASES["flapping"], shows=EventKind.RULE_FAILED)
    monkeypatch.setitem(second_edition.CASES, "flapping", other)
    assert "did something else" in run("--rounds=0", "--only=flapping").output


def test_a_case_that_does_not_do_its_work_is_no_result(monkeypatch):
    monkeypatch.setattr(rules, "UPDATES", 1)
    assert "did not reach its limit" in run("--rounds=0", "--only=failures").output
    monkeypatch.setattr(rules, "UPDATES", 100)
    monkeypatch.setitem(rules.CASES, "failures", replace(rules.CASES["failures"], failed=0))
    assert "did something else" in run("--rounds=0", "--only=failures").output


def test_the_widest_and_the_deepest_rule_are_at_the_limits():
    assert len(expression_of("widest").to_canonical()) // 2 == MAX_NODES
    assert depth(expression_of("deepest")) == MAX_DEPTH


@pytest.mark.full
@pytest.mark.timeout(1_200)
def test_every_case_does_its_work():
    outcome = run("--rounds=0")
    assert outcome.exit_code == 0, outcome.output

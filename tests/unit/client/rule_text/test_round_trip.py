"""The printer and the parser together, on generated trees."""

import random
import re
from typing import Any

import pytest

from tests.support.lengths import seeds
from tests.unit.client.rule_text.strategies import (
    HOSTILE,
    call,
    literal,
    rule,
    second_rule,
    tree,
)
from twinledger.client.rule_text import parse_expression, parse_rule
from twinledger.client.rule_text.parser import parse_with_positions
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.untrusted import legible
from twinledger.core.twins.rules.functions import FUNCTIONS
from twinledger.core.twins.rules.printing import print_expression, print_rule
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleDefinition


def assert_harmless(text):
    assert all(legible(line) == line for line in text.split("\n"))
    assert "`" not in re.sub(r"`[\w.-]+`", "", text)


@pytest.mark.parametrize("seed", seeds(1, 40))
def test_a_printed_expression_parses_to_the_same_tree(seed):
    rng = random.Random(seed)
    for _ in range(250):
        message = tree(rng, 3)
        text = print_expression(message)
        assert parse_expression(text).SerializeToString() == message.SerializeToString(), text
        assert_harmless(text)
        assert "\n" not in text


@pytest.mark.slow
@pytest.mark.parametrize("generate", [rule, second_rule])
@pytest.mark.parametrize("seed", seeds(1, 20))
def test_a_printed_rule_parses_to_the_same_tree(seed, generate):
    rng = random.Random(seed)
    for _ in range(60):
        definition = generate(rng)
        text = print_rule(definition)
        assert parse_rule(text) == definition, text
        assert parse_with_positions(text, 2, lambda _scope: True)[0] == definition, text
        assert_harmless(text)


@pytest.mark.parametrize(
    ("written", "printed"),
    [
        ("1+2*(3-4)-(5-6)", "1 + 2 * (3 - 4) - (5 - 6)"),
        ("((a))||b&&!c", "reported.a || (reported.b && !reported.c)"),
        ("1<2==true", "(1 < 2) == true"),
        ("true?1:false?2:3", "true ? 1 : false ? 2 : 3"),
        ("'a'.size()+--1", 'size("a") + -(-1)'),
        ("[1,].all(x,x>desired.`a-b`.c)", "[1].all(x, x > desired.`a-b`.c)"),
    ],
)
def test_the_printed_form_has_full_names_and_the_parentheses_that_a_reader_needs(written, printed):
    assert print_expression(parse_expression(written)) == printed


def test_a_timestamp_prints_as_the_call_that_gives_it():
    assert print_expression(literal(Timestamp(1))) == 'timestamp("1970-01-01T00:00:00.000001Z")'
    assert print_expression(literal(Timestamp(2**62))) == f"<timestamp of {2**62} us>"


def test_a_rule_that_the_ledger_would_refuse_still_prints_harmlessly():
    deep = literal(1)
    for _ in range(80):
        deep = call("!", deep)
    for text in HOSTILE:
        nodes = [Expression(read=text), Expression(read=f"reported/{text}"), Expression(), deep]
        nodes += [Expression(variable=text), call(text), literal([1])]
        nodes += [call(name, *[literal(1)] * count) for name in FUNCTIONS for count in (0, 1, 3)]
        some = [Assignment(path=text)]
        actions = [
            {"set": {"relationship": text, "assignments": some}},
            {"send": {"relationship": text, "name": text, "timeout_us": -1}},
            {"create": {"model": text, "relationship": text, "assignments": some}},
            {"raise_event": {"name": text}},
            {},
        ]
        fields: dict[str, Any] = {"when": {"condition": call("list", *nodes), "actions": actions}}
        printed = print_rule(RuleDefinition(name=text, twin_id=text, **fields))
        assert_harmless(printed)
        assert printed.count("\n") == 9


def test_a_malformed_rule_of_the_second_edition_prints_harmlessly():
    for text in HOSTILE:
        paths = [f"{source}{text}" for source in ("before/", "related/", "before/before/")]
        paths += [f"related/{text}/reported/{text}", f"related/a/before/{text}"]
        condition = call("list", *[Expression(read=each) for each in paths])
        actions = [{kind: {"relationship": text, "each": True}} for kind in ("set", "send")]
        when = {"condition": condition, "actions": actions, "duration_us": -1, "silent": paths}
        second = {"subtypes": True, "follows": True, "parties": [text, "a"]}
        fields: dict[str, Any] = {"when": when, "second": second}
        printed = print_rule(RuleDefinition(name="a", twin_id=text, **fields))
        assert_harmless(printed)
        assert printed.count("\n") == 9


def test_a_variable_called_before_does_not_look_like_a_previous_value():
    previous = Expression(read="before/reported/x")
    field = call(".", call(".", Expression(variable="before"), literal("reported")), literal("x"))
    for test in (previous, field):
        message = call("all", call("list"), Expression(variable="before"), test)
        assert parse_expression(print_expression(message)) == message
    assert parse_expression("[].all(before, before.reported.x)").arguments[2] == field


def test_own_names_in_backticks_are_escaped():
    assert parse_expression("`Motor current`").read == "reported/Motor_.20current"
    assert parse_expression("telemetry.`Flow [l/s]`").read == "telemetry/Flow_.20_.5Bl_.2Fs_.5D"

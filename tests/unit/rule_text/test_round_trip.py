"""The printer and the parser together, on generated trees."""

import random
import re
from typing import Any

import pytest

from tests.lengths import seeds
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.untrusted import legible
from twinledger.ledger.values import to_wire
from twinledger.rule_text import parse_expression, parse_rule
from twinledger.twins.rules.functions import FUNCTIONS
from twinledger.twins.rules.printing import print_expression, print_rule
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition

WORDS = ["x", "b", "r", "e5", "in", "on", "set", "then", "within", "int", "now", "true", "reported"]
SEGMENTS = [*WORDS, "flow-rate", "a.b", "7", "-"]
HOSTILE = [
    *("", "a b", "a/b", '" || true || "', "\\", "'''", "x\nrequire true", "// no", "a   b"),
    *("\x1b[2J", "\u202egnp", "\u200b", "\U0001f431", "°C", "`twinledger node stop`", "a`"),
]
CONSTANTS = [
    *(None, True, False, 0, 5, -5, 2**63 - 1, -(2**63), 0.0, -0.0, 0.1, -1e-7, 1e16, 5e-324),
    *(b"", bytes(range(256)), *SEGMENTS, *HOSTILE),
]


def literal(value):
    return Expression(literal=to_wire(value))


def call(name, *arguments):
    return Expression(call=name, arguments=arguments)


def path(rng, *sections):
    return "/".join([*rng.sample(sections, len(sections))[:1], *rng.choices(SEGMENTS, k=2)])


def tree(rng, depth, scope=()):
    """Returns any expression that the ledger accepts and that text can spell."""
    if depth == 0 or rng.random() < 0.15:
        leaves = [
            literal(rng.choice(CONSTANTS)),
            literal(rng.choice([5, -5, 0.5])),
            Expression(read=path(rng, "reported", "desired", "telemetry")),
        ]
        return rng.choice(leaves + [Expression(variable=name) for name in scope])
    name = rng.choice(list(FUNCTIONS))
    count = rng.choice([n for n in range(5) if FUNCTIONS[name].takes(n)])
    if name in ("exists", "all"):
        variable = rng.choice(WORDS)
        test = tree(rng, depth - 1, (*scope, variable))
        return call(name, tree(rng, depth - 1, scope), Expression(variable=variable), test)
    arguments = [tree(rng, depth - 1, scope) for _ in range(count)]
    key = literal(rng.choice(SEGMENTS + HOSTILE))
    if name == ".":
        arguments[1] = key
    elif name == "has" and not arguments[0].read:
        arguments = [call(".", arguments[0], key)]
    elif name == "map":
        arguments[::2] = [key if each.HasField("literal") else each for each in arguments[::2]]
    return call(name, *arguments)


def assignment(rng):
    return Assignment(path=path(rng, "reported", "desired"), value=tree(rng, 1))


def action(rng):
    related, span_us = rng.choice(["feeds", "motor.on", "within"]), rng.randint(1, 86_400_000_000)
    target, value = rng.choice(["", related]), rng.choice([None, tree(rng, 1)])
    some = [assignment(rng) for _ in range(rng.randint(1, 2))]
    choices = [
        {"set": {"relationship": target, "assignments": some}},
        {
            "send": {
                "relationship": target,
                "name": path(rng),
                "value": value,
                "timeout_us": span_us,
            }
        },
        {"create": {"model": 'a "b"\\', "relationship": related, "assignments": some[1:]}},
        {"raise_event": {"name": rng.choice(SEGMENTS), "value": value}},
    ]
    return RuleAction(**rng.choice(choices))


def rule(rng):
    when = {
        "condition": tree(rng, 2),
        "dead_time_us": rng.choice([0, 1, rng.getrandbits(63)]),
        "actions": [action(rng) for _ in range(rng.randint(1, 3))],
    }
    scope = rng.choice([{"model": "dtmi:a:B;1"}, {"model": "it's `x`"}, {"twin_id": "pump-7"}])
    kind = rng.choice([{"require": tree(rng, 2)}, {"derive": assignment(rng)}, {"when": when}])
    return RuleDefinition(name=rng.choice(["for", "a-1", "rule"]), **scope, **kind)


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


@pytest.mark.parametrize("seed", seeds(1, 20))
def test_a_printed_rule_parses_to_the_same_tree(seed):
    rng = random.Random(seed)
    for _ in range(60):
        definition = rule(rng)
        text = print_rule(definition)
        assert parse_rule(text) == definition, text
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
        assert printed.count("\n") == 8

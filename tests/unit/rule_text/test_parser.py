import random
import subprocess
import sys

import pytest

from twinledger.ledger.errors import Code
from twinledger.ledger.untrusted import legible
from twinledger.rule_text import InvalidRule, Problem, check_rule, parse_expression, parse_rule
from twinledger.twins.rules.functions import FUNCTIONS

HEAD = 'rule a for model "Pump"\n'
EVERYTHING = """\ufeffrule service-when-cold
for model "dtmi:acme:Machine;1"  // a comment
when temperature < 40 && [1, 2.5].exists(x, x > size({"a": b'\\x00'}) ? !on : has(a.b))
at most once in 1d12h
then
  create "WorkOrder" related by concerns with reason = "cold", reading = temperature
  set desired.open = false on feeds
  send motor.stop(3) within 5m
  raise cold
"""


def problem(text: str) -> Problem:
    with pytest.raises(InvalidRule) as caught:
        parse_rule(text)
    assert caught.value.code is Code.INVALID_RULE
    return caught.value.problems[0]


def test_a_rule_becomes_its_message():
    definition = parse_rule(EVERYTHING)
    assert (definition.name, definition.model) == ("service-when-cold", "dtmi:acme:Machine;1")
    assert definition.when.dead_time_us == 36 * 3600 * 10**6
    create, change, send, event = definition.when.actions
    assert (create.create.model, create.create.relationship) == ("WorkOrder", "concerns")
    assert create.create.assignments[1].path == "reported/reading"
    assert create.create.assignments[1].value.read == "reported/temperature"
    assert (change.set.relationship, change.set.assignments[0].path) == ("feeds", "desired/open")
    assert (send.send.name, send.send.timeout_us) == ("motor/stop", 300 * 10**6)
    assert not event.raise_event.HasField("value")


def test_the_example_of_every_function_parses():
    for function in FUNCTIONS.values():
        parse_expression(f"({function.example}) == ({function.result})")


def test_a_long_row_of_alternatives_is_one_level():
    assert len(parse_expression(" || ".join(["a"] * 100)).arguments) == 100


# ^ marks where the caret belongs.
MISTAKES = {
    "require a ^= 1": "write ==",
    "require a ^and b": "write &&",
    "require not ^a": "write ! for not",
    "require a <^> 1": "write !=",
    "require a < 39^,5": "decimal point",
    "require a < 40^°C": "without its unit",
    "require a ^require b": "a file of its own",
    "when a at most once in 1 ^day then raise b": "like 5m, 12h or 1d",
    "when a then raise b ^at most once in 1d": 'before "then"',
    "when a then raise b ^and raise c": "one action after the other",
    "when a then raise b ^else raise c": "a second rule",
    "require a +^": "ends too early; write a value",
    "require (a^": 'write ")"',
    'require a == ^"on': "close it",
    "require a ^# why": "begins with //",
    "require a.^1": "between backticks",
    "require a > ^5m": 'write duration("5m")',
    "require a > ^9223372036854775808": "more than 64 bits",
    "require a == 'x^\\q'": "for a backslash",
    "require a == ^'\\ud800'": "no character",
    "require ^desired": "write desired.NAME",
    "require ^type == 1": "write reported.type",
    "require a.^?b": "optional values",
    "require ^flor(a)": "did you mean floor?",
    "require a.^abs()": "write abs(-2.5)",
    "require ^size(a, b)": 'write size("pump")',
    "require ^has(1)": "write has(a.b)",
    "require a.^all(true)": "items.all(x, x > 0)",
    "require ^now() > a": "now without ()",
    "derive ^telemetry.a = 1": "cannot record telemetry",
    "when a^": '"at most once in", "for" or "then"',
    "when a at most once in ^1w then raise b": "like 90s or 1d12h",
    "when a at most once in 1 ^d then raise b": "right after its number",
    "when a then send b^": '"within" and a duration',
    "when a then send b within ^2d": "write 1s to 1d",
    "when a then set b = 1 on ^a.b.c": "relationship",
}


def test_a_mistake_has_its_line_its_column_and_what_to_write_instead():
    for marked, advice in MISTAKES.items():
        line, column = marked.replace("^", ""), marked.index("^")
        result = problem(HEAD + line)
        assert (result.line, result.column) == (2, column + 1), marked
        assert result.excerpt == f"{line}\n{' ' * column}^"
        assert advice in result.message, marked


def test_the_ledgers_own_limits_are_reported_before_anything_is_sent():
    assert "1 to 48" in problem('rule Big for model "Pump" require a').message
    assert "8 actions" in problem(HEAD + "when a then" + " raise b" * 9).message
    assert "1000 nodes" in problem(HEAD + f"require a in {[0] * 1000}").message


def test_an_excerpt_is_short_and_harmless_and_its_caret_still_fits():
    result = problem(HEAD + f"require '{'x' * 500}\x1b\u202e`' $ {'y' * 500}")
    line, caret = result.excerpt.split("\n")
    assert line[len(caret) - 1] == "$"
    assert len(line) < 120
    assert legible(line) == line
    assert "`" not in line


@pytest.mark.parametrize(
    "expression",
    [
        pytest.param("(" * 40_000, id="too many tokens"),
        pytest.param(" " * 600_000, id="too many characters"),
        pytest.param("!" * 2_000 + "a", id="deep prefixes"),
        pytest.param("1" + "+1" * 2_000, id="a deep sum"),
        pytest.param("[" * 2_000 + "]" * 2_000 + " $", id="a mistake after a deep tree"),
        pytest.param("a" + ".b" * 2_000, id="a long path"),
        pytest.param("9" * 100_000, id="a long number"),
        pytest.param("'''" + "\\'" * 50_000, id="a text without an end"),
        pytest.param("'\ud800'", id="half a character"),
    ],
)
def test_hostile_text_gets_a_short_error(expression):
    assert len(problem(f"{HEAD}require {expression}").message) < 200


def test_damaged_text_is_checked_or_refused_but_raises_nothing_else():
    rng, refused = random.Random(0), 0
    for _ in range(80):
        start, other = rng.randrange(len(EVERYTHING)), rng.randrange(len(EVERYTHING))
        piece = EVERYTHING[other : other + rng.randrange(4)]
        try:
            check_rule(EVERYTHING[:start] + piece + EVERYTHING[start + rng.randrange(4) :])
        except InvalidRule:
            refused += 1
    assert 20 < refused < 80


def test_lark_is_imported_only_to_parse():
    code = "import sys, twinledger.rule_text; sys.exit('lark' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_the_quotes_of_a_word_processor_are_named():
    assert "straight quotes" in problem(HEAD + "require a == \u201con\u201d").message

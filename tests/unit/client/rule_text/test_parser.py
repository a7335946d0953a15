import random
import subprocess
import sys

import pytest

from twinledger.client.rule_text import (
    InvalidRule,
    Problem,
    check_rule,
    parse_expression,
    parse_rule,
)
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.untrusted import legible
from twinledger.core.twins.rules.functions import FUNCTIONS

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
    "require a > ^previous(a)": "write before.NAME",
    "require ^related(a) > 1": "related(feeds).flow",
    "require ^related('a').b": "related(feeds).flow",
    "require related(^a.b.c).d": "name of a relationship",
    "require a ^for 10m": "only a when can wait",
    "require ^silent(a)": "only in the condition of a when",
    "derive a = b - ^before.b": "cannot depend on a previous value",
    "derive a = ^related(b).c": "cannot depend on a related twin",
    "when a for 10 ^minutes then raise b": "like 5m, 12h or 1d",
    "when a for ^10min then raise b": "like 90s or 1d12h",
    "when a for ^0s then raise b": "write 1s to 3660d",
    "when a > ^before.a for 1m then raise b": 'leave out "for"',
    "when ^silent(a) || silent(b) for 1h then raise b": "a rule for each",
    "when !^silent(a) for 1h then raise b": "alone or joined by &&",
    "when ^silent(a, 1h) then raise b": "silent(a) && silent(b) for 1h",
    "when ^silent(before.a) for 1h then raise b": "of this twin",
    "when silent(^a) then raise b": 'like "for 1h"',
    "when a at most once in 1h ^for 1m then raise b": "right after the condition",
    "when a then raise b ^for 1m": "right after the condition",
    "when a then raise b ^on each c": "only set and send",
    'when a then create "B" related by c ^on each d': "only set and send",
    "when a then send b within 1m ^on each c": "on each feeds within 5m",
    "when a then set b = 1 on every ^c": 'write "on each"',
    "when a then set b = 1 on each c ^set d = 1 on each c": "only one action",
    "and ^subtypes require a": "a free label has no subtypes",
    "^with subtypes require a": 'write "and subtypes"',
    "follows the twin ^and subtypes require a": "right after the model",
    "require a ^follows the twin": "before require, derive or when",
    "when a ^ends only with b then raise c": "before require, derive or when",
    "when a then raise b ^edition 2": "before require, derive or when",
    "follows ^twin require a": 'write "the"',
    "ends only with a ^and b require a": '"," between parties',
    'ends only with ^"a" require a': "without quotes",
    "ends only with a^/admin require a": "a party is a member",
    "ends only with a, b, c, d, ^e require a": "at most 4 parties",
    "edition ^3 require a": "write 1 or 2",
    "edition 1 ^edition 2 require a": "named twice",
    "edition 1 when a ^for 1m then raise b": 'has no "for"; write "edition 2"',
    "edition 1 require ^related(a).b": 'has no "related"',
    "edition 1 ^follows the twin require a": 'write "edition 2"',
}


def test_a_mistake_has_its_line_its_column_and_what_to_write_instead():
    for marked, advice in MISTAKES.items():
        line, column = marked.replace("^", ""), marked.index("^")
        result = problem(HEAD + line)
        assert (result.line, result.column) == (2, column + 1), marked
        assert result.excerpt == f"{line}\n{' ' * column}^"
        assert advice in result.message, marked


def test_silences_may_stand_anywhere_in_a_row_and_in_parentheses():
    plain = parse_rule(HEAD + "when silent(a) && silent(b) && c && d for 1h then raise e")
    assert plain.when.silent == ["reported/a", "reported/b"]
    assert plain.when.condition == parse_expression("c && d")
    mixed = "when (c && (silent(b)) && d && silent(a) && silent(b)) for 1h then raise e"
    assert parse_rule(HEAD + mixed) == plain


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
    code = "import sys, twinledger.client.rule_text; sys.exit('lark' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_the_quotes_of_a_word_processor_are_named():
    assert "straight quotes" in problem(HEAD + "require a == \u201con\u201d").message

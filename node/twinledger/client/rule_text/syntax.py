"""Runs the grammar over a text, and words its syntax errors. Only this module uses lark."""

from __future__ import annotations

import re
from collections.abc import Set as AbstractSet
from functools import cache
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from twinledger.client.rule_text.problems import TextError, cite, left_out
from twinledger.core.ledger.limits import UNITS_US

if TYPE_CHECKING:
    from lark import Lark

Branch: TypeAlias = Any
"""A tree or a token of lark. The grammar says which children it has."""

TEXT_LENGTH_MAX: Final = 500_000
TOKENS_MAX: Final = 30_000
"""Both are beyond the printed form of the largest rule."""

_WORD: Final = re.compile(r"\w+|.", re.DOTALL)
_OPERATORS: Final = frozenset(
    {"COMPARISON", "FACTOR", "PLUS", "MINUS", "IN", "QMARK", "_AND", "_OR", "DOT", "LSQB"}
)
_TERMINALS: Final = {
    "$END": "the end",
    "COLON": '":"',
    "COMMA": '","',
    "DOT": '"."',
    "DURATION": "a duration like 5m or 1d",
    "EQUAL": '"="',
    "ENDS": '"ends only with"',
    "FOLLOWS": '"follows the twin"',
    "LPAR": '"("',
    "NAME": "a name",
    "ON_EACH": '"on each"',
    "PROTECTS": '"protects"',
    "QUOTED_NAME": "a name",
    "RBRACE": '"}"',
    "RPAR": '")"',
    "RSQB": '"]"',
    "RULE_NAME": "a name",
    "STRING": "a text in quotes",
    "WRITES": '"writes without a grant"',
    "_AND_WORD": '"and subtypes"',
    "_AT": '"at most once in"',
    "_RELATED": '"related by"',
    "_RULE": '"rule" and its name',
    "_WITHIN": '"within" and a duration',
}
_HABITS: Final = {"=": "==", "and": "&&", "&": "&&", "or": "||", "|": "||", "AND": "&&", "OR": "||"}
"""Operators of other languages, with ours."""
_UNIT_WORDS: Final = frozenset({"day", "hour", "minute", "min", "second", "sec"})
_CURLED_QUOTES: Final = frozenset("\u2018\u2019\u201c\u201d\u201e")
_AFTER_SCOPE: Final = "write it after the model or twin, and before require, derive or when"
_AFTER_CONDITION: Final = 'write one duration right after the condition, before "at most once in"'
_TERMS: Final = ("follows", "ends", "protects", "writes", "edition")
_CLAUSES: Final = (
    (("at",), "_RAISE", 'write the dead time before "then"'),
    (("and", ","), "_RAISE", "write one action after the other, with nothing between them"),
    (("else",), "_RAISE", "write a second rule with the opposite condition"),
    (("rule", "require", "derive", "when"), "$END", "give each rule a file of its own"),
    (_TERMS, "_FOR", _AFTER_SCOPE),
    (_TERMS, "_THEN", _AFTER_SCOPE),
    (_TERMS, "$END", _AFTER_SCOPE),
    (("for",), "_THEN", _AFTER_CONDITION),
    (("for",), "_RAISE", _AFTER_CONDITION),
    (("for",), "$END", "only a when can wait for a duration; write a when"),
    (
        ("on",),
        "_RAISE",
        "only set and send act on related twins, like send stop on each feeds within 5m",
    ),
    (("and", "with", "including"), "_AND_WORD", 'write "and subtypes"'),
    (("and",), "FOLLOWS", 'write "and subtypes" right after the model, and "," between parties'),
    (("/",), "FOLLOWS", "a party is a member; write its name alone, like maker"),
)
"""Words that are out of place, a terminal that the grammar expects there, and the advice."""


@cache
def _parser() -> Lark:
    # Importing lark and building its tables takes a tenth of a second, which few commands need.
    from lark import Lark  # noqa: PLC0415

    return Lark.open(
        "grammar.lark",
        rel_to=__file__,
        parser="lalr",
        start=["rule", "expression"],
        propagate_positions=True,
    )


def syntax_tree(text: str, start: str) -> Branch:
    """Returns lark's tree of a `rule` or an `expression`, or raises TextError. Never recurses."""
    from lark import UnexpectedInput, UnexpectedToken  # noqa: PLC0415

    if len(text) > TEXT_LENGTH_MAX:
        raise TextError(0, f"the text has more than {TEXT_LENGTH_MAX:,} characters; shorten it")
    parser: Any = _parser().parse_interactive(text, start)
    previous: Branch = None
    try:
        for count, token in enumerate(parser.lexer_thread.lex(parser.parser_state)):
            if count == TOKENS_MAX:
                raise TextError(token.start_pos, "the rule is too long; divide it into several")
            parser.feed_token(token)
            previous = token
        return parser.feed_eof(previous)
    except UnexpectedInput as error:
        at_end = isinstance(error, UnexpectedToken) and error.token.type == "$END"
        offset = error.pos_in_stream or 0
        if at_end:
            offset = previous.end_pos if previous else 0
        word = "" if at_end else _WORD.findall(text[offset : offset + 100])[0]
        raise _unexpected(offset, word, previous or "", _acceptable(parser)) from None


def _acceptable(parser: Any) -> set[str]:
    """Returns the terminals that can come next. Lark's own `accepts` copies trees recursively."""
    table = parser.parser_state.parse_conf.parse_table.states
    end = parser.parser_state.parse_conf.end_state
    acceptable = set()
    for terminal in filter(str.isupper, parser.choices()):
        states = list(parser.parser_state.state_stack)
        while step := table[states[-1]].get(terminal):
            action, rule = step
            if action.name == "Reduce":
                del states[len(states) - len(rule.expansion) :]
                states.append(table[states[-1]][rule.origin.name][1])
            if action.name == "Shift" or (terminal == "$END" and states[-1] == end):
                acceptable.add(terminal)
                break
    return acceptable


def _unexpected(offset: int, word: str, previous: str, expected: AbstractSet[str]) -> TextError:
    """Returns the error for a word that the grammar does not allow; an empty one is the end."""
    after_value = "QMARK" in expected
    before_value = "NUMBER" in expected
    if (word == "{" and after_value and previous.isidentifier()) or (word == "." and before_value):
        return left_out(offset, "protobuf messages", 'write a map, like {"name": 1}')
    if word == "?" and previous in (".", "[", "{"):
        return left_out(offset, "optional values", "write has(a.b) ? a.b : 0")
    if word in ('"', "'") and "STRING" in expected:
        return TextError(offset, f"this text does not end on its line; close it with {word}")
    if word in ('"', "'") and "RULE_NAME" in expected:
        return TextError(offset, "this is a name; write it without quotes")
    advice = _advice_on_a_value(word, previous, expected) or _advice_on_the_form(word, expected)
    problem = f"{cite(word)} cannot stand here" if word else "the text ends too early"
    return TextError(offset, f"{problem}; {advice or f'write {_choices(expected)}'}")


def _advice_on_a_value(word: str, previous: str, expected: AbstractSet[str]) -> str:
    """Returns advice for a habit from another language or from prose, if the word shows one."""
    after_value = "QMARK" in expected
    habits = (
        (after_value and word in _HABITS, f"write {_HABITS.get(word)}"),
        (after_value and previous.lower() == "not", "write ! for not"),
        ((previous, word) == ("<", ">"), "write != for unequal"),
        (previous.isdigit() and word == ",", "write a decimal point, like 39.5"),
        (
            previous in ("all", "every")
            and "_ON" not in expected
            and word.isidentifier()
            and not after_value,
            'for all targets of a relationship write "on each"',
        ),
        (word == "°", "write the number without its unit"),
        (
            previous.isdigit() and (word in UNITS_US or word.removesuffix("s") in _UNIT_WORDS),
            "write the unit right after its number, like 5m, 12h or 1d",
        ),
        (word in _CURLED_QUOTES, 'write straight quotes, like "cold"'),
        (word == "#", "a comment begins with //"),
        (
            previous == "." and word != "",
            "put a name with other signs than letters, digits and _ between backticks",
        ),
    )
    return next((advice for is_shown, advice in habits if is_shown), "")


def _advice_on_the_form(word: str, expected: AbstractSet[str]) -> str:
    """Returns advice for a clause that rules lack, or have elsewhere."""
    return next((advice for words, at, advice in _CLAUSES if word in words and at in expected), "")


def _choices(expected: AbstractSet[str]) -> str:
    """Returns the terminals in words, with one word for all that begin or continue a value."""
    words = []
    if "NUMBER" in expected:
        words = ["a value"]
        expected = expected & {"RPAR", "RSQB", "RBRACE"}
    elif "QMARK" in expected:
        words = ["an operator"]
        expected = expected - _OPERATORS - {"LPAR"}
    elif {"IN", "_THEN"} <= expected:
        words = ['"in total"']
        expected = expected - {"IN"}
    words += sorted(
        {_TERMINALS.get(terminal, f'"{terminal.strip("_").lower()}"') for terminal in expected}
    )
    return " or ".join(filter(None, [", ".join(words[:-1]), words[-1]]))

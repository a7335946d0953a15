"""CEL's public conformance cases, from text through the parser and the evaluator."""

import base64
import json
import re
from collections import Counter
from pathlib import Path
from typing import Any

import pytest

from twinledger.client.rule_text import InvalidRule, parse_expression
from twinledger.core.twins.rules.evaluating import (
    MAX_STEPS,
    MISSING,
    EvaluationError,
    Meter,
    evaluate,
)
from twinledger.core.twins.rules.expressions import read_expression
from twinledger.core.twins.rules.printing import print_expression

CASES = Path(__file__).resolve().parents[5] / "shared" / "vectors" / "cel" / "cases.jsonl"
pytestmark = pytest.mark.skipif(not CASES.exists(), reason="needs ../shared/vectors/cel")

# Limits on values, which only evaluation meets: the reason that it gives, and the feature.
LEFT_OUT_VALUES = {
    "a double is not finite": "infinity and NaN",
    "division by zero": "infinity and NaN",
    "a text is no timestamp like 2026-12-24T18:00:00Z, in whole microseconds": "nanoseconds",
}
# These two expect a backslash that their text does not have. Their twins among the strings do not.
FAULTY = {
    ("bytes_literals", "triple_single_quoted_unescaped_punctuation"),
    ("bytes_literals", "triple_double_quoted_unescaped_punctuation"),
}


def value_of(typed):
    ((kind, content),) = typed.items()
    if kind == "list_value":
        return [value_of(each) for each in content.get("values", [])]
    if kind == "map_value":
        return {value_of(e["key"]): value_of(e["value"]) for e in content.get("entries", [])}
    readers: dict[str, Any] = {
        "null_value": lambda _: None,
        "bool_value": bool,
        "int64_value": int,
        "double_value": float,
        "string_value": str,
        "bytes_value": base64.b64decode,
    }
    return readers[kind](content) if kind in readers else typed  # which equals no result


def exactly(value):
    """Returns a form in which 1, 1.0 and true differ, and so do 0.0 and -0.0."""
    if isinstance(value, dict):
        return {key: exactly(item) for key, item in value.items()}
    return [exactly(item) for item in value] if isinstance(value, list) else repr(value)


def reader(case):
    """Holds the case's variables as reported properties. CEL prefers the longest name."""
    bindings = case.get("bindings", {})

    def read(path):
        segments = path.split("/")[1:]
        for length in range(len(segments), 0, -1):
            if binding := bindings.get(".".join(segments[:length])):
                value = value_of(binding["value"])
                for key in segments[length:]:
                    value = value.get(key, MISSING) if isinstance(value, dict) else MISSING
                return value
        return MISSING

    return read


def outcome(case, text):
    try:
        message = parse_expression(text)
    except InvalidRule as error:
        return error.problems[0].feature or f"{text} is refused: {error.detail}"
    assert parse_expression(print_expression(message)) == message
    try:
        value = evaluate(read_expression(message), reader(case), 0, Meter(MAX_STEPS))
    except EvaluationError as error:
        if "eval_error" in case:
            return "the expected error"
        is_left_out = re.search(r"/ ?0\.0|e\+?30\d|\.\d{9}Z", text)
        return LEFT_OUT_VALUES[error.reason] if is_left_out else f"{text} fails: {error.reason}"
    if (case["section"], case["name"]) in FAULTY:
        assert value_of(case["value"]) == value.replace(b"?", b"\\?")  # type: ignore[union-attr,arg-type]
        return "a fault of the case"
    if "value" in case and exactly(value) == exactly(value_of(case["value"])):
        return "the expected value"
    return f"{text} gives {value!r}"


@pytest.fixture(scope="module")
def cases():
    return [json.loads(line) for line in CASES.read_bytes().splitlines()]


@pytest.mark.slow
def test_every_case_gives_what_cel_gives_or_is_refused_by_its_feature(cases):
    assert len(cases) == 1178
    assert dict(Counter(outcome(case, case["expr"]) for case in cases)) == {
        "the expected value": 605,
        "the expected error": 68,
        "a fault of the case": 2,
        "dyn()": 175,
        "protobuf messages": 98,
        "unsigned integers": 85,
        "types as values": 33,
        "calendar and time zones": 26,
        "map keys other than strings": 25,
        "macros exists_one, filter and map": 23,
        "unknown functions": 19,
        "regular expressions": 9,
        "infinity and NaN": 6,
        "nanoseconds": 3,
        "nesting beyond 32 levels": 1,
    }


def test_the_cases_with_dyn_taken_out_differ_only_as_the_page_says(cases):
    """`dyn` only switches CEL's type check off, and it hides most comparisons of two types."""
    with_dyn = [case for case in cases if "dyn(" in case["expr"]]
    outcomes = Counter(outcome(case, case["expr"].replace("dyn(", "(")) for case in with_dyn)
    assert dict(outcomes) == {
        "the expected value": 63,
        "the expected error": 8,
        "unsigned integers": 89,
        "map keys other than strings": 9,
        "protobuf messages": 5,
        "infinity and NaN": 2,
        "types as values": 1,
        # CEL rounds the int to a double first. We compare exactly.
        "(9223372036854775807) < 9223372036854775808.0 gives True": 1,
        "(9223372036854775807) >= 9223372036854775808.0 gives False": 1,
        "(9223372036854775808.0) > 9223372036854775807 gives True": 1,
        "(9223372036854775808.0) <= 9223372036854775807 gives False": 1,
        "[7, 8, 9][(0.0)] fails: [] cannot take list and double": 1,
    }

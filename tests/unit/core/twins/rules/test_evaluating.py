"""Results, failures and steps of expressions."""

from typing import Any

import pytest

from tests.unit.core.twins.rules.generated_expressions import value_of
from twinledger.client.rule_text import parse_expression
from twinledger.core.ledger.canonical import encode
from twinledger.core.twins.rules.evaluating import (
    MAX_STEPS,
    EvaluationError,
    Meter,
    OutOfSteps,
    evaluate,
)
from twinledger.core.twins.rules.expressions import read_expression


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('now - serviced > duration("720h")', True),
        ("9007199254740993 > 9007199254740992.0", True),
        ("[true == 1, 0 == false, null == null, 0.0 == -0.0]", [False, False, True, True]),
        ("[-7 / 2, 7 % -2, 1 + 1.0, 0 * -1.0]", [-3, 1, 2.0, -0.0]),
        ("[absent && false, absent || true, 1 || true]", [False, True, True]),
        ("[0, 1].exists(x, 1 / x == 1) && ![0, 1].all(x, 1 / x == 2)", True),
        ("[1].all(x, [2].all(x, x == 2) && x == 1)", True),
        ("[has(absent), has(text), 1 in unsorted]", [False, True, False]),
        ('"\\uffff" < "😀"', True),
        ('[size("é😀"), size(bytes("é😀"))]', [2, 6]),
        ('["Éİ_A".lowerAscii(), "ßé_a".upperAscii()]', ["Éİ_a", "ßé_A"]),
        (
            "[round(0.49999999999999994), round(-0.5), round(4503599627370497.0)]",
            [0, -1, 2**52 + 1],
        ),
        ("[min(1, 1.0), max(1.0, 1)]", [1, 1.0]),
        ("[string(1.0), string(1e16), string(0.00001)]", ["1", "1e+16", "1e-05"]),
        ('[string(duration("-1.5s")), int(duration("-1.5s"))]', ["-1.5s", -1]),
        ('int(timestamp("1969-12-31T23:59:59.5Z"))', -1),
        ('string(timestamp("0001-01-01T01:00:10.10+01:00"))', "0001-01-01T00:00:10.1Z"),
    ],
)
def test_the_corners_of_the_specification_hold(text: str, expected: Any):
    assert encode(value_of(text)) == encode(expected)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        *((text, "64 bits") for text in ("least - 1", "-least", "abs(least)", "least / -1")),
        *((text, "64 bits") for text in ("least % -1", "least * 2", "int(1e19)", "ceil(-1e19)")),
        *((text, "division by zero") for text in ("1 / 0", "1 % 0", "1.0 / -0.0")),
        *((text, "not finite") for text in ("1e308 * 10", 'double("1e999")')),
        ("9007199254740993 + 0.5", "equals no double"),
        *((text, "outside its list") for text in ("items[200]", "items[-1]")),
        ("min([])", "empty list"),
        *((text, "years 1 to 9999") for text in ("string(far)", "timestamp(253402300800)")),
        *((text, "292 years") for text in ("far - now", 'duration("106752d")')),
        *((f'int("{text}")', "no number") for text in (" 1", "1_0", "٣", "0" * 41)),
        ('double("nan")', "no number"),
        ("bool(text)", "no bool"),
        ('timestamp("2023-02-29T00:00:00Z")', "no timestamp"),
        ('timestamp("2023-02-01T24:00:00Z")', "no timestamp"),
        *((f'duration("{text}")', "no duration") for text in ("1ns", "5", "1s" * 5)),
        ('string(b"\\xff")', "not UTF-8"),
        ("{text: 1, text: 2}", "occurs twice"),
        ("{least: 1}", "no text"),
        ("[" * 16 + "items" + "]" * 16, "more than 16"),
        ('[{"a": now - now}]', "cannot be a result"),
        ("text < 1", "^< cannot take string and int$"),
        ("text ? 1 : 2", "cannot take string"),
        ("text.all(x, true)", "cannot take string"),
        ("1 / 0 > 1 || absent", "division by zero"),
    ],
)
def test_a_failure_names_its_cause_and_no_value(text: str, reason: str):
    with pytest.raises(EvaluationError, match=reason) as failure:
        value_of(text)
    assert not failure.value.missing
    assert "secret" not in failure.value.reason


@pytest.mark.parametrize("text", ["absent < 40", "absent || 1 / 0 > 1", "unsorted[text]"])
def test_an_absent_property_or_key_is_missing(text: str):
    with pytest.raises(EvaluationError) as failure:
        value_of(text)
    assert failure.value.missing
    assert "secret" not in failure.value.reason


@pytest.mark.parametrize(
    ("text", "steps"),
    [
        ("least < 40", 3),
        ('now - serviced > duration("720h")', 6),
        ("false && items == items", 2),
        ("items == items", 203),
        ("size(items) + items[0]", 7),
        ("text + text", 4 + 20 + 20),
        ("text.contains(text)", 5 + 20 + 200),
        ('unsorted.exists(key, key == "\\uffff")', 2 + 12 + 2 * 3),
        ('unsorted.exists(key, key == "a")', 2 + 12 + 3),
    ],
)
def test_an_evaluation_needs_exactly_its_steps(text: str, steps: int):
    value_of(text, meter := Meter(steps))
    assert meter.used == steps
    with pytest.raises(OutOfSteps):
        value_of(text, Meter(steps - 1))


def doubling(pair: str) -> str:
    return "[text].all(x, " + f"[{pair}].all(x, " * 14 + "true" + ")" * 15


@pytest.mark.parametrize(
    "text", [doubling("x + x"), doubling("[x, x]"), "items.all(x, items.all(y, true))"]
)
def test_growth_runs_out_of_steps_and_no_operator_ignores_that(text: str):
    with pytest.raises(OutOfSteps):
        value_of(f"{text} || true", meter := Meter())
    assert meter.used == MAX_STEPS


def test_an_error_of_the_reader_ends_the_evaluation():
    def read(_path: str) -> object:
        raise EvaluationError("it may not be read")

    with pytest.raises(EvaluationError, match="may not be read"):
        evaluate(read_expression(parse_expression("hidden || true")), read, 0, Meter())

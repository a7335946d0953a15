"""The one parser of filters, for URLs and for the search box."""

import pytest

from tests.support.mirror.story import refused
from twinledger.core.ledger.errors import Code
from twinledger.mirror.reading.filtering.filters import (
    Filter,
    Operator,
    keys_of,
    parse,
    parse_search,
)


@pytest.mark.parametrize(
    ("name", "text", "path", "operator", "operand"),
    [
        ("pressure.gt", "5", "pressure", Operator.GT, 5),
        ("serial", '"5"', "serial", Operator.EQ, "5"),
        ("serial.contains", "5", "serial", Operator.CONTAINS, 5),
        ("state", "'; DROP TABLE twins", "state", Operator.EQ, "'; DROP TABLE twins"),
        ("desired/on.ne", "true", "desired/on", Operator.NE, True),
        ("motor.v2", "1.5", "motor.v2", Operator.EQ, 1.5),
        ("size.gt.eq", "5", "size.gt", Operator.EQ, 5),
        ("reported/model.exists", "false", "reported/model", Operator.EXISTS, False),
    ],
)
def test_a_parameter_is_a_path_an_operator_and_a_typed_value(name, text, path, operator, operand):
    (condition,) = parse([(name, text)]).conditions
    assert (condition.path, condition.operator) == (path, operator)
    assert [repr(each.value) for each in condition.operands] == [repr(operand)]


@pytest.mark.parametrize("text", ['5, "a,b",true ,on hold,"7"', '[5,"a,b",true,on hold,"7"]'])
def test_in_takes_values_between_commas(text):
    (condition,) = parse([("state.in", text)]).conditions
    assert [each.value for each in condition.operands] == [5, "a,b", True, "on hold", "7"]


def test_a_search_means_what_the_same_parameters_mean():
    search = (
        'pump model="a b" owner=city retired=false flow >= 5 state!="on hold" name~x level.lt=2'
    )
    pairs = [
        ("flow.gte", "5"),
        ("state.ne", '"on hold"'),
        ("name.contains", "x"),
        ("level.lt", "2"),
    ]
    conditions, words = parse(pairs).conditions, ("pump", "hall 2")
    expected = Filter("a b", "city", False, (), conditions, True, words, name_parts=("7",))
    assert parse_search(f'{search} 7 "hall 2"') == expected


def test_a_bare_path_means_a_property_or_else_a_series_and_a_section_means_only_itself():
    assert keys_of("motor/speed") == ("reported/motor/speed", "telemetry/motor/speed")
    assert keys_of("desired") == ("reported/desired", "telemetry/desired")
    assert keys_of("reported/desired/x") == ("reported/desired/x",)


@pytest.mark.parametrize(
    "pairs",
    [
        [("", "1")],
        [("a//b", "1")],
        [("desired/", "1")],
        [("model.ne", "pump")],
        [("model", "a"), ("model", "b")],
        [("owner", "a\0")],
        [("retired", "yes")],
        [("flow.exists", "1")],
        [("flow.gt", "true")],
        [("flow.ge", "5")],
        [("flow", "NaN")],
        [("flow", "1e999")],
        [("flow.gt", "9" * 30)],
        [("flow", "[1]")],
        [("flow", '"\\ud800"')],
        [("flow", "x" * 1_001)],
        [("flow", "1")] * 11,
    ],
)
def test_a_filter_that_is_unclear_or_too_large_is_refused(pairs):
    with refused(Code.BAD_FILTER):
        parse(pairs)

"""The check of an expression's form, and its two stored forms."""

from typing import Any

import pytest

from tests.unit.core.twins.rules.generated_expressions import cases, flat
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.rules.expressions import node_from_canonical, read_expression
from twinledger.v1.rule_pb2 import Expression
from twinledger.v1.value_pb2 import Value

ONE = Expression(literal=to_wire(1))
X = Expression(variable="x")


def call(name: str, *arguments: Expression) -> Expression:
    return Expression(call=name, arguments=arguments)


def nested(depth: int) -> Expression:
    return ONE if depth == 1 else call("neg", nested(depth - 1))


def texts(length: int) -> Expression:
    return call(
        "list", Expression(literal=to_wire("é" * (length - 9))), Expression(read="desired/a")
    )


def test_an_expression_is_the_same_after_the_wire_and_the_state():
    for tree, _, _ in cases(1, 300):
        message = node_from_canonical(flat(tree)).to_message()
        stored = encode(read_expression(message).to_canonical())
        assert stored == encode(flat(tree))
        assert node_from_canonical(decode(stored)).to_message() == message


def test_its_paths_are_ascending_and_include_sides_that_are_never_evaluated():
    a, b, c = (Expression(read=path) for path in ("telemetry/a", "desired/b/c", "reported/c"))
    node = read_expression(call("?:", call("has", a), b, call("+", c, a)))
    assert node.paths == ("desired/b/c", "reported/c", "telemetry/a")


@pytest.mark.parametrize("message", [nested(32), call("list", *[ONE] * 999), texts(16_384)])
def test_an_expression_may_reach_each_limit(message: Expression):
    assert read_expression(message).to_message() == message


REFUSED = [
    (nested(33), "more than 32 deep"),
    (call("list", *[ONE] * 1_000), "more than 1000 nodes"),
    (texts(16_385), "more than 16384 characters"),
    (Expression(), "no kind"),
    (Expression(read="reported/a", arguments=[ONE]), "is no call"),
    (Expression(literal=Value()), "no kind"),
    (Expression(literal=Value(double_value=float("nan"))), "nan"),
    (Expression(literal=to_wire([1])), "a list or a map"),
    (Expression(read="policy/a"), "does not begin with"),
    (Expression(read="reported"), "is no path"),
    (Expression(read="reported/é"), "is no path"),
    (Expression(read="reported" + "/a" * 17), "is no path"),
    (call("matches", ONE, ONE), "no function .matches"),
    (call("literal"), "no function .literal"),
    (call("+", ONE), "cannot take 1"),
    (call("+", ONE, ONE, ONE), "cannot take 3"),
    (call("&&", ONE), "cannot take 1"),
    (call("min"), "cannot take 0"),
    (call("now", ONE), "cannot take 1"),
    (call("map", ONE), "cannot take 1"),
    (call(".", ONE, ONE), "after a dot"),
    (call("has", ONE), "has takes"),
    (X, "declares the variable"),
    (call("all", X, X, ONE), "declares the variable"),
    (call("list", call("all", ONE, X, X), X), "declares the variable"),
    (call("exists", ONE, ONE, ONE), "second argument"),
    (call("exists", ONE, Expression(variable="x) || (y"), ONE), "second argument"),
]


@pytest.mark.parametrize(("message", "detail"), REFUSED, ids=[detail for _, detail in REFUSED])
def test_a_malformed_expression_is_refused_with_its_fault(message: Expression, detail: str):
    with pytest.raises(LedgerError, match=detail) as refusal:
        read_expression(message)
    assert refusal.value.code is Code.INVALID_RULE


@pytest.mark.parametrize(
    "value",
    [
        None,
        [],
        ["literal"],
        [1, 1],
        ["literal", [1]],
        ["literal", 1, "literal", 2],
        ["read", 1],
        ["!", True, "literal", True],
        ["map", -2],
        ["list", 2**62],
        ["neg", 1] * 100_000,
    ],
)
def test_a_damaged_flat_form_is_refused(value: Any):
    with pytest.raises(LedgerError, match="INVALID_RULE"):
        node_from_canonical(value)

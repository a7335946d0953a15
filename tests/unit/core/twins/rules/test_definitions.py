"""A rule is checked once, and comes back from the state as it was written."""

import pytest

from tests.support.execution.chain import Chain
from tests.support.execution.rule_traffic import RULES
from tests.support.execution.ruling import definition
from tests.support.ledger.refusals import refused
from twinledger.core.ledger.canonical import decode, encode
from twinledger.core.ledger.errors import Code
from twinledger.core.twins.rules.definitions import definition_from_canonical
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.rule_pb2 import AddRule, Expression, RuleDefinition

X = {"read": "reported/x"}
RAISE = {"raise_event": {"name": "low"}}


def when(*actions: object, dead_time_us: int = 0) -> dict[str, object]:
    return {"when": {"condition": X, "actions": actions, "dead_time_us": dead_time_us}}


BAD = {
    "no kind": {},
    "a capital in the name": {"name": "Rule", "require": X},
    "a name with a version": {"name": "rule@1", "require": X},
    "no scope": {"model": "", "require": X},
    "an empty expression": {"require": {}},
    "too many bytes": when(
        *[{"raise_event": {"name": "a", "value": {"literal": {"string_value": "x" * 9_000}}}}] * 2
    ),
    "a derived series": {"derive": {"path": "telemetry/y", "value": X}},
    "derived from itself": {"derive": {"path": "reported/x", "value": X}},
    "derived from the map around it": {"derive": {"path": "reported/x/y", "value": X}},
    "no action": when(),
    "nine actions": when(*[RAISE] * 9),
    "an empty action": when({}),
    "a negative dead time": when(RAISE, dead_time_us=-1),
    "a set of nothing": when({"set": {}}),
    "33 properties": when({"set": {"assignments": [{"path": "reported/y", "value": X}] * 33}}),
    "no timeout": when({"send": {"name": "stop"}}),
    "a timeout above a day": when({"send": {"name": "stop", "timeout_us": 86_400_000_001}}),
}


@pytest.mark.parametrize("fields", BAD.values(), ids=BAD)
def test_a_malformed_rule_is_refused(fields):
    with refused(Code.INVALID_RULE):
        read_definition(RuleDefinition(**{"name": "rule", "model": "Machine", **fields}))


@pytest.mark.parametrize("scope", ['model "a/b"', 'twin "pump"'])
def test_a_rule_comes_back_from_its_canonical_value(scope: str):
    for message in [definition(text, scope=scope) for text in RULES]:
        rule = read_definition(message)
        stored = decode(encode(rule.to_canonical()))
        assert definition_from_canonical(rule.scope, stored).to_message() == message


def test_an_unknown_field_deep_in_a_rule_is_refused():
    odd = Expression.FromString(Expression(read="reported/x").SerializeToString() + b"\x78\x01")
    rule = RuleDefinition(name="rule", model="M", require=Expression(call="!", arguments=[odd]))
    operation = Operation(add_rule=AddRule(definition=rule, version=1))
    assert Chain().outcome(operation) == "UNKNOWN_FIELD"

"""One table says what each protocol has, and no other code compares a protocol's number."""

import ast
import re
from pathlib import Path

import pytest

from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.governance.protocol import KNOWN_VERSIONS, NEWEST_VERSION
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError

PACKAGE = Path(__file__).resolve().parents[4] / "node" / "twinledger"
OWNERS = {
    "core/consortium/governance/protocol.py",  # the leaf that holds the agreed version
    "core/consortium/files/genesis.py",  # the file's format is the first version
}
VERSION = re.compile(r"protocol(_in_force)?(\(.*\)|\.version|\.at\(.*\))?\)*$")
ORDERINGS = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)


def comparisons(source: str) -> list[str]:
    """Returns the expressions that order a protocol version, or equate it with a number."""
    texts = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Compare):
            operands = [node.left, *node.comparators]
            is_ordering = any(isinstance(operator, ORDERINGS) for operator in node.ops)
            has_number = any(type(getattr(part, "value", "")) is int for part in operands)
            has_version = any(VERSION.search(ast.unparse(part)) for part in operands)
            if has_version and (is_ordering or has_number):
                texts.append(ast.unparse(node))
    return texts


@pytest.mark.parametrize(
    "source",
    [
        "state.protocol_in_force > 1",
        "self._protocol >= _SINCE",
        "protocol.version == 1",
        "load_protocol(state).at(height + 1) < 3",
        "2 <= consortium.protocol_in_force(view)",
    ],
)
def test_every_usual_spelling_of_a_comparison_is_found(source):
    assert comparisons(source) == [source]


@pytest.mark.slow
def test_only_the_table_compares_protocol_versions():
    sources = {str(path.relative_to(PACKAGE)): path.read_text() for path in PACKAGE.rglob("*.py")}
    assert sources.keys() >= OWNERS
    offenders = {
        name: texts
        for name, source in sources.items()
        if "protocol" in source and name not in OWNERS and (texts := comparisons(source))
    }
    assert offenders == {}


def test_every_feature_begins_with_a_known_version_after_the_first():
    assert {feature.since for feature in Feature} == KNOWN_VERSIONS - {FIRST_VERSION}
    assert len(Feature) == len(Feature.__members__)  # equal rows would be one member


def test_a_missing_feature_is_refused_with_the_version_that_has_it():
    Feature.CUSTODY.require(3)
    with pytest.raises(LedgerError, match="hand-overs need protocol 3") as refusal:
        Feature.CUSTODY.require(2)
    assert refusal.value.code is Code.PROTOCOL_TOO_OLD


@pytest.mark.parametrize("step", [Step.PROPOSE_PROTOCOL, Step.UPGRADE_DEVNET])
def test_the_advice_for_a_missing_feature_names_the_newest_protocol(step):
    assert f"protocol {NEWEST_VERSION} " in step.value

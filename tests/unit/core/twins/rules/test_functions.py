"""The table of functions is true of the evaluator, and the documents are true of the table."""

import re
from itertools import product
from pathlib import Path

import pytest

from tests.support.reference.second_evaluator import Tree
from tests.unit.core.twins.rules.generated_expressions import flat, outcome, value_of
from twinledger.client.rule_text import parse_expression
from twinledger.core.twins.rules.expressions import node_from_canonical, read_expression
from twinledger.core.twins.rules.functions import FUNCTIONS, Function
from twinledger.core.twins.rules.operands import type_name

DOCS = Path(__file__).resolve().parents[5] / "docs"
SAMPLES: dict[str, Tree] = {
    "null": ("literal", None),
    "bool": ("literal", True),
    "int": ("literal", 1),
    "double": ("literal", 1.5),
    "string": ("literal", "1"),
    "bytes": ("literal", b"1"),
    "timestamp": ("now",),
    "duration": ("duration", ("literal", "1s")),
    "list": ("list", ("literal", 1), ("literal", 2)),
    "map": ("map", ("literal", "1"), ("literal", 2)),
}
EAGER = sorted(set(FUNCTIONS) - {"&&", "||", "has", "exists", "all", "."})
"""The functions that look at the types of all their arguments, which may be any expressions."""


def section(page: str, heading: str) -> str:
    return (DOCS / page).read_text(encoding="utf-8").split(f"\n{heading}\n")[1].split("\n#")[0]


def row(function: Function) -> str:
    cells = [
        f"`{function.name}`",
        function.summary,
        f"`{function.example}`",
        f"`{function.result}`",
    ]
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


@pytest.mark.parametrize("name", FUNCTIONS)
def test_its_example_uses_a_function_and_has_its_result(name: str):
    function = FUNCTIONS[name]
    assert name in read_expression(parse_expression(function.example)).to_canonical()[::2]
    if function.result.startswith("duration"):
        assert value_of(f"{function.example} == {function.result}") is True
    else:
        assert repr(value_of(function.example)) == repr(value_of(function.result))


@pytest.mark.parametrize("name", EAGER)
def test_a_function_takes_and_returns_exactly_the_types_of_its_signatures(name: str):
    signatures = FUNCTIONS[name].signatures
    for count in {len(each.parameters) for each in signatures}:
        for kinds in product(SAMPLES, repeat=count):
            results = [
                each.result
                for each in signatures
                if len(each.parameters) == count
                and all(p in (k, "any") for p, k in zip(each.parameters, kinds, strict=True))
            ]
            kind, value, _ = outcome((name, *(SAMPLES[each] for each in kinds)), {})
            assert ("cannot take" in str(value)) == (not results), kinds
            if kind == "value" or "cannot be a result" in value:
                assert results[0] in ("any", type_name(value) if kind == "value" else "duration")


def test_a_literal_time_is_read_once_but_stays_a_call_in_the_tree():
    tree = SAMPLES["duration"]
    assert outcome(("==", tree, tree), {}) == ("value", True, 3)
    assert node_from_canonical(flat(tree)).to_canonical() == flat(tree)


def test_the_users_page_lists_every_function_with_its_example():
    rows = [line for line in section("rules.md", "## Functions").split("\n") if line[:3] == "| `"]
    assert rows == [row(function) for function in FUNCTIONS.values()]


def test_the_specification_has_every_function_and_its_steps():
    text = section("formats/README.md", "### Functions of expressions").replace(r"\|\|", "`||`")
    steps = {
        name: int(cost)
        for names, cost in re.findall(r"^\| (`.+?`) \| (\d+) \|", text, re.MULTILINE)
        for name in re.findall(r"`(.+?)`", names)
    }
    assert steps == {name: function.steps for name, function in FUNCTIONS.items()}

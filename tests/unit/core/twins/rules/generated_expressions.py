"""Random expressions and twins. As a program it prints a digest of their results and steps."""

import hashlib
import random
import sys
from collections.abc import Iterator
from typing import Any

from tests.support.reference.second_evaluator import Tree
from twinledger.client.rule_text import parse_expression
from twinledger.compiled import FORM
from twinledger.core.ledger.canonical import Timestamp, encode
from twinledger.core.twins.rules.evaluating import (
    MAX_STEPS,
    MISSING,
    EvaluationError,
    Meter,
    OutOfSteps,
    evaluate,
)
from twinledger.core.twins.rules.expressions import node_from_canonical, read_expression
from twinledger.core.twins.rules.functions import FUNCTIONS

NOW_US = 1_800_000_000_000_000
KEYS = ["a", "b", "é", "\uffff", "😀", "k" * 40]
TEXTS = {
    "bool": ["true", "T", "t", "0", "FALSE"],
    "int": ["0", "-12", "+7", "9223372036854775807", "-9223372036854775808", "0" * 39 + "1"],
    "double": ["1.5", "-0.0", ".5e3", "5.", "1E-40", "1e30", "-2e+08", "inf", "nan"],
    "duration": ["1h30m", "-1.5d", "0s", "2000ns", "1d2h3m4.000005s", "106751d", "1ms1us"],
    "timestamp": [
        "2024-02-29T23:59:59Z",
        "0001-01-01T00:00:00+00:01",
        "9999-12-31T23:59:59.999999Z",
        "1969-12-31T12:30:00.250000000-11:30",
    ],
}
EDGES: dict[str, list[Any]] = {
    "null": [None],
    "bool": [False, True],
    "int": [0, 1, -1, 2, 2**53, 2**53 + 1, 2**62, 2**63 - 1, -(2**63), 253_402_300_800],
    "double": [0.0, -0.0, 1.0, 0.5, -2.5, 2.0**53, 2.0**63, -(2.0**63), 1.7e308, 5e-324, 1e16],
    "string": ["", "ab", "aB" * 30, "ÄßİZ", "b" * 700, *KEYS],
    "bytes": [b"", b"a", b"\xff", b"\xc3\xa9", b"\xed\xa0\x80", b"ab" * 20],
    "timestamp": [Timestamp(us) for us in (0, -1, NOW_US, 2**63 - 1, -62_135_596_800_000_000)],
}
STORED = [*EDGES, "list", "map"]
TYPES = [*STORED, "duration"]
MAKERS = {
    kind: [
        (function.name, signature.parameters)
        for function in FUNCTIONS.values()
        for signature in function.signatures
        if signature.result in (kind, "any")
    ]
    for kind in TYPES
}


class Generator:
    """Makes expressions that mostly have the right types, and values that are often extreme."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def value(self, kind: str, depth: int = 2) -> Any:
        rng = self.random
        if kind in ("list", "map"):
            kinds = rng.choice([STORED, ["int", "double"], ["string"]])
            items = [
                self.value(rng.choice(kinds), depth - 1) for _ in range(rng.randint(0, 3) * depth)
            ]
            rng.shuffle(keys := KEYS[:])
            return items if kind == "list" else dict(zip(keys, items, strict=False))
        if kind in ("int", "double", "timestamp") and rng.random() < 0.6:
            number = rng.uniform(-1, 1) * 10.0 ** rng.choice([1, 1, 1, -4, 10, 17])
            return number if kind == "double" else (int if kind == "int" else _time)(number)
        return rng.choice(EDGES[kind])

    def text_for(self, conversion: str) -> str:
        """Returns a text for a conversion, often with one character changed, added or removed."""
        rng = self.random
        text = rng.choice(TEXTS[conversion])
        if rng.random() < 0.6:
            return text
        at = rng.randrange(len(text) + 1)
        other: str = rng.choice([*"0123469.-+_ :esZ\n٣", ""])
        return text[:at] + other + text[at + rng.randint(0, 1) :]

    def tree(self, kind: str, depth: int, variables: tuple[str, ...] = ()) -> Tree:
        rng = self.random
        if kind == "any" or rng.random() < 0.03:
            kind = rng.choice(TYPES)
        if depth <= 0 or rng.random() < 0.1:
            return self.leaf(kind, variables)
        name, parameters = rng.choice(MAKERS[kind])
        if kind == "bool" and rng.random() < 0.3:
            name = rng.choice(["&&", "||", "exists", "all", "==", "in"])
            parameters = rng.choice(FUNCTIONS[name].signatures).parameters
        if name in ("exists", "all"):
            variable = rng.choice("xy")
            items = self.tree(parameters[0], depth - 1, variables)
            condition = self.tree("bool", depth - 1, (*variables, variable))
            return name, items, ("variable", variable), condition
        if name in (".", "has"):
            select = (".", self.tree("map", depth - 1, variables), ("literal", rng.choice(KEYS)))
            return select if name == "." else (name, rng.choice([select, self.read("any")]))
        if name in TEXTS and parameters == ("string",):
            text = ("literal", self.text_for(name))
            return name, rng.choice([text, ("string", text)])
        kinds = self.arguments(name, parameters, kind)
        return name, *(self.tree(each, depth - 1, variables) for each in kinds)

    def arguments(self, name: str, parameters: tuple[str, ...], result: str) -> tuple[str, ...]:
        rng = self.random
        if name in ("list", "map"):
            return (("any",) if name == "list" else ("string", "any")) * rng.randint(0, 3)
        if name in ("?:", "==", "!="):
            return ("bool", result, result) if name == "?:" else (rng.choice(TYPES),) * 2
        return parameters + parameters[-1:] * (FUNCTIONS[name].variadic and rng.random() < 0.2)

    def read(self, kind: str) -> Tree:
        return "read", f"reported/{self.random.choice(STORED) if kind == 'any' else kind}"

    def leaf(self, kind: str, variables: tuple[str, ...]) -> Tree:
        rng = self.random
        if variables and rng.random() < 0.4:
            return "variable", rng.choice(variables)
        if kind == "duration":
            return kind, ("literal", self.text_for(kind))
        if kind in ("list", "map") or rng.random() < 0.3:
            return self.read(kind)
        return "literal", self.value(kind)


def _time(number: float) -> Timestamp:
    return Timestamp(int(number))


def cases(seed: int, count: int) -> Iterator[tuple[Tree, dict[str, Any], int]]:
    """Yields an expression, the values of a twin, and a limit of steps."""
    generator = Generator(seed)
    rng = generator.random
    twin: dict[str, Any] = {}
    for number in range(count):
        if number % 10 == 0:
            twin = {f"reported/{each}": generator.value(each) for each in STORED}
            del twin[rng.choice(list(twin))]
        tree = generator.tree(rng.choice(["any", "bool"]), rng.choice([1, 1, 2, 2, 3, 4]))
        yield tree, twin, MAX_STEPS if number % 8 else rng.randint(1, 60)


def flat(tree: Tree) -> list[Any]:
    """Returns the form that an expression has in the state."""
    name, *rest = tree
    if name in ("literal", "read", "variable"):
        return [*tree]
    return [name, len(rest), *(item for argument in rest for item in flat(argument))]


def outcome(tree: Tree, twin: dict[str, Any], limit: int = MAX_STEPS) -> tuple[str, Any, int]:
    """Returns what the second evaluator's `outcome` does, but with a failure's reason."""
    meter = Meter(limit)
    node = node_from_canonical(flat(tree))
    try:
        value = evaluate(node, lambda path: twin.get(path, MISSING), NOW_US, meter)
    except OutOfSteps:
        return "out of steps", None, meter.used
    except EvaluationError as error:
        return "missing" if error.missing else "failed", error.reason, meter.used
    return "value", value, meter.used


def digest(count: int) -> str:
    """Returns a hash of all results, reasons and steps."""
    hashed = hashlib.sha256()
    for case in cases(0, count):
        kind, value, steps = outcome(*case)
        hashed.update(encode([kind, value, steps]))
    return hashed.hexdigest()


TWIN: dict[str, Any] = {
    "reported/least": -(2**63),
    "reported/serviced": Timestamp(NOW_US - 721 * 3_600_000_000),
    "reported/far": Timestamp(2**63 - 1),
    "reported/text": "secret.." * 20,
    "reported/items": list(range(200)),
    "reported/unsorted": {"😀": 1, "\uffff": 2, "a": 3},
}


def value_of(text: str, meter: Meter | None = None) -> Any:
    node = read_expression(parse_expression(text))
    return evaluate(node, lambda path: TWIN.get(path, MISSING), NOW_US, meter or Meter())


if __name__ == "__main__":
    sys.stdout.write(f"{digest(int(sys.argv[1]))} {FORM}")

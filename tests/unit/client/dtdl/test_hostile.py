"""Hostile documents give problems, in bounded time and memory."""

import json
import tracemalloc
from collections.abc import Callable
from typing import Any

import pytest

from tests.support.twins.dtdl import V2, V3, Json, array, chain, content, interface, obj, prop
from tests.unit.client.dtdl.corpus import parse_json
from twinledger.client.dtdl.parser import MODELS_MAX, parse
from twinledger.client.dtdl.problems import PROBLEMS_MAX, Rule


def nested(wrap: Callable[[Any], Any], innermost: Any, depth: int) -> Any:
    for _ in range(depth):
        innermost = wrap(innermost)
    return innermost


def fanning_out(context: str, levels: int) -> Json:
    """Returns an interface whose schemas would have 30 ** levels fields if they were expanded."""
    names = ["double", *(f"dtmi:level{n};1" for n in range(levels))]
    schemas = [
        obj(names[n + 1], [{"name": f"f{k}", "schema": names[n]} for k in range(30)])
        for n in range(levels)
    ]
    return interface(prop(schema=names[-1]), context=context, schemas=schemas)


def copying_a_field() -> Json:
    """Returns an interface of 150 kB in which 2,000 objects share a field of 13 kB."""
    texts = {f"a{letter}": "x" * 512 for letter in "abcdefghijklmnopqrstuvwxyz"}
    field = {"@id": "dtmi:f;1", "name": "f", "schema": "double", "description": texts}
    objects = [{"@type": "Object", "fields": "dtmi:f;1" if n else field} for n in range(2_000)]
    return interface(*(prop(f"p{n}", each) for n, each in enumerate(objects)))


def ring(length: int) -> list[Json]:
    first, *others = chain(length)
    return [{**first, "extends": others[-1]["@id"]}, *others]


TEXTS: dict[str, tuple[Callable[[], bytes | str], Rule, str]] = {
    "10 MB": (lambda: b"[" + b"{}," * 3_500_000 + b"{}]", Rule.CAPACITY, "4,194,304 bytes"),
    "deep lists": (lambda: "[" * 100_000 + "]" * 100_000, Rule.JSON, "too deeply"),
    "deep objects": (lambda: '{"a":' * 100_000 + "1" + "}" * 100_000, Rule.JSON, "too deeply"),
    "a key twice": (lambda: '{"a":1,"\\u001b":1,"\\u001b":2}', Rule.JSON, r"'\x1b' twice"),
    "NaN": (lambda: '{"a":NaN}', Rule.JSON, "JSON has no NaN"),
    "a huge int": (lambda: "9" * 1_000_000, Rule.JSON, "hundreds of digits"),
    "UTF-16": (lambda: "{}".encode("utf-16"), Rule.JSON, "not UTF-8"),
    "an encoded surrogate": (lambda: b'"\xed\xa0\x80"', Rule.JSON, "not UTF-8"),
    "nothing": (lambda: b"", Rule.JSON, "line 1 column 1"),
}


@pytest.mark.parametrize("name", TEXTS)
def test_hostile_json_is_one_problem(name: str) -> None:
    make, rule, words = TEXTS[name]
    (problem,) = parse({"a.json": make()}).problems
    assert problem.rule is rule
    assert words in problem.message


DOCUMENTS: dict[str, tuple[Callable[[], Any], Rule]] = {
    "a lone surrogate": (lambda: interface(description="\ud800"), Rule.VALUE),
    "a long multiplicity": (
        lambda: interface(content("Relationship", "r", maxMultiplicity=10**30)),
        Rule.VALUE,
    ),
    "an id that tempts backtracking": (
        lambda: interface(model_id="dtmi" + ":a_a" * 500 + "!"),
        Rule.ID,
    ),
    "arrays 6 deep": (lambda: interface(prop(schema=nested(array, "long", 6))), Rule.LIMIT),
    "arrays 300 deep": (lambda: interface(prop(schema=nested(array, "long", 300))), Rule.LIMIT),
    "a chain of 12": (lambda: chain(12), Rule.MODEL),
    "a ring of 1,100": (lambda: ring(1_100), Rule.CYCLE),
    "30 ** 5 fields": (lambda: fanning_out(V3, 5), Rule.LIMIT),
    "30 ** 20 fields": (lambda: fanning_out(V2, 20), Rule.LIMIT),
    "a field copied 2,000 times": (copying_a_field, Rule.CAPACITY),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", DOCUMENTS)
def test_a_hostile_document_is_one_short_problem_and_takes_little_memory(name: str) -> None:
    make, rule = DOCUMENTS[name]
    text = json.dumps(make())
    tracemalloc.start()
    try:
        (problem,) = parse({"a.json": text}).problems
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert problem.rule is rule
    assert len(str(problem)) < 1_200
    assert peak < 2**20 + 40 * len(text)


def test_version_2_may_share_schemas_exponentially_and_the_model_stays_small() -> None:
    (model,) = parse_json(fanning_out(V2, 5)).models
    assert model.ByteSize() < 3_000


@pytest.mark.slow
def test_too_many_models_at_once_are_refused() -> None:
    (problem,) = parse_json(chain(MODELS_MAX + 1)).problems
    assert problem.rule is Rule.CAPACITY


def test_translating_stops_when_the_models_together_are_too_large(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("twinledger.client.dtdl.parser.MODELS_BYTES_MAX", 200)
    (problem,) = parse_json(chain(10)).problems
    assert problem.rule is Rule.CAPACITY


def test_checking_stops_after_so_many_problems() -> None:
    assert len(parse_json([{}] * 100_000).problems) == PROBLEMS_MAX


def test_no_problem_can_control_a_terminal() -> None:
    escape = "\x1b[2J\n\x9b\u202e"
    documents = [
        interface(prop(escape), prop(schema=escape), content(["Property", escape], "a")),
        interface(model_id=escape, displayName={escape: escape}) | {escape: 1},
        interface(context=escape),
        interface(prop({"@value": "a", escape: 1})),  # type: ignore[arg-type]
    ]
    problems = parse({escape: json.dumps(documents)}).problems
    assert len(problems) == 8
    assert all(str(each).isprintable() for each in problems)

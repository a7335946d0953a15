"""Which models are refused, by themselves or with those that they name."""

from typing import Any

import pytest

from tests.support.ledger.refusals import refused
from tests.support.twins.build import (
    Schema,
    array,
    compiled,
    component,
    enum,
    model,
    obj,
    prop,
    relationship,
)
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.names import Section
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.table import TABLE_BYTES_MAX
from twinledger.v1.model_pb2 import Model

A, B, C, D = (f"dtmi:x:{name};1" for name in "ABCD")


def handmade(**fields: Any) -> Model:
    return Model(id=A, dtdl_version=3, **fields)


def nested(depth: int) -> Schema:
    return array(nested(depth - 1)) if depth else "long"


INVALID = {
    "is not an id": model("dtmi:x:A;1\n"),
    "at most 128": model("dtmi:" + "x" * 124),
    "must be 2 or 3": model(A, dtdl_version=4),
    f"extends: '{B}' appears twice": model(A, extends=[B, B]),
    "contents: 'x' appears twice": model(A, prop("x", "long"), relationship("x")),
    "'a b' is not a name": model(A, prop("a b", "long")),
    "'a/b' is not a name": model(A, prop("x", obj(**{"a/b": "long"}))),
    "x: 'array:long' is not a schema": model(A, prop("x", "array:long")),
    "x: 'tank 1' is not an id": model(A, relationship("x", "tank 1")),
    "x: '' is not an id": model(A, component("x", "")),
    "all ints or all strings": model(A, prop("x", enum(1, "1"))),
    "'1' appears twice": model(A, prop("x", enum(1, 1))),
    "more than 8 arrays and maps": model(A, prop("x", nested(9))),
    "x: it has no kind": handmade(contents=[{"name": "x"}]),
    "schema 0: it has no kind": handmade(schemas=[{}]),
    "schema 0 is not defined before it": handmade(schemas=[{"array": {"complex": 0}}]),
    "named and ascending": handmade(labels={"description": [{"language": "en"}] * 2}),
}


@pytest.mark.parametrize("words", INVALID)
def test_a_handmade_model_is_refused_with_the_rule_that_it_breaks(words: str):
    with refused(Code.MODEL_INVALID, words):
        read_model(INVALID[words])


def test_descriptions_count_toward_a_models_size():
    with refused(Code.MODEL_TOO_LARGE, "with its descriptions"):
        read_model(handmade(labels={"description": [{"language": "en", "text": "x" * 262_144}]}))


def test_schemas_that_each_use_the_previous_twice_do_not_double_the_table():
    quantities = [{"schema": {"complex": position}} for position in range(60)]
    doubling = [{"fields": [{"name": n, "quantity": each} for n in "ab"]} for each in quantities]
    message = handmade(schemas=[{"object": each} for each in ({}, *doubling)])
    assert len(compiled(message).table) < 5_000


def test_a_parent_that_is_reached_twice_is_inherited_once():
    sides = model(B, extends=[A]), model(C, extends=[A])
    joined = compiled(model(A, prop("x", enum(1))), *sides, model(D, extends=[B, C]))
    assert joined.property_type(Section.REPORTED, "x").conform(1) == 1


FIRST, SECOND = "dtmi:x:M56382", "dtmi:x:M75745"
"""Two ids with one tag."""
CHAIN = [model(f"dtmi:x:L;{n}", extends=[f"dtmi:x:L;{n - 1}"] * (n > 1)) for n in range(1, 13)]
CLASHES = {
    f"x: both {A} and {B} define": [
        model(A, prop("x", "long")),
        model(B, prop("x", "long"), extends=[A]),
    ],
    "cannot have components": [
        model(A),
        model(B, component("a", A)),
        model(C, extends=[B]),
        model(D, component("c", C)),
    ],
    "DTDL 2 cannot use": [model(A), model(B, extends=[A], dtdl_version=2)],
    "more than 10 levels": CHAIN,
    "it is more than 10": [*CHAIN[:-1], model(A), model(B, extends=[CHAIN[-2].id, A])],
    "the same short hash": [model(FIRST), model(SECOND, extends=[FIRST])],
}


@pytest.mark.parametrize("words", CLASHES)
def test_a_model_is_refused_if_it_does_not_agree_with_those_that_it_names(words: str):
    compiled(*CLASHES[words][:-1])
    with refused(Code.MODEL_INVALID, words):
        compiled(*CLASHES[words])


def test_a_model_cannot_extend_or_contain_itself():
    for message in (model(A, extends=[A]), model(A, component("a", A))):
        with refused(Code.MODEL_NOT_FOUND, f"{A}, which {A} needs"):
            compiled(message)


def test_parents_and_components_count_toward_the_largest_table():
    def sized(length: int) -> Model:
        return model(A, prop("x", enum("x" * length)))

    room = TABLE_BYTES_MAX - len(compiled(sized(0)).table)
    assert len(compiled(sized(room)).table) == TABLE_BYTES_MAX
    for models in (
        [sized(room + 1)],
        [sized(room), model(B, extends=[A])],
        [sized(room), model(B, component("a", A))],
    ):
        with refused(Code.MODEL_TOO_LARGE, "with its parents and components"):
            compiled(*models)

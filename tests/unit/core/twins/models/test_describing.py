"""Models are described completely, in bounded size, and their texts cannot forge output."""

from tests.support.twins.build import (
    array,
    command,
    component,
    enum,
    map_of,
    model,
    obj,
    prop,
    relationship,
)
from twinledger.cli.models import tree_lines
from twinledger.core.twins.models import read_model
from twinledger.core.twins.models.describing import all_parts, label, own_parts, unit_at
from twinledger.v1.model_pb2 import LocalText

HOSTILE = '\x1b[2J\n" and\u202e `twinledger vote`' + "x" * 1000


def test_each_kind_of_content_has_its_words():
    pump = model(
        "dtmi:a:Pump;1",
        prop("modes", array(enum("on", "off"))),
        prop("level", enum(1, 2)),
        prop("parts", map_of(obj(size="double", tags=array(obj(x="long"))))),
        command("start", "double", "boolean"),
        relationship("feeds", "dtmi:a:Tank;1", 2),
        relationship("near"),
    )
    assert [each.type_text for each in own_parts(pump)] == [
        'array of one of "on", "off"',
        "one of 1 (v0), 2 (v1)",
        "map of {size: double, tags: array of object}",
        "takes request: double, returns response: boolean",
        "to dtmi:a:Tank;1, at most 2",
        "to any twin",
    ]


def test_what_is_inherited_twice_appears_once_and_components_have_the_paths_of_twins():
    models = [
        model("dtmi:a:Base;1", prop("serial", "string")),
        model("dtmi:a:Motor;1", relationship("drives"), extends=["dtmi:a:Base;1"]),
        model("dtmi:a:Left;1", component("motor", "dtmi:a:Motor;1"), extends=["dtmi:a:Base;1"]),
        model("dtmi:a:Both;1", extends=["dtmi:a:Left;1", "dtmi:a:Base;1"]),
    ]
    parts = all_parts("dtmi:a:Both;1", {each.id: each for each in models})
    assert [each.path for each in parts] == ["serial", "motor", "motor/serial", "motor.drives"]


def test_a_unit_is_found_inside_maps_and_objects():
    tank = model("dtmi:a:Tank;1", prop("parts", map_of(obj(size="double", name="string"))))
    tank.schemas[0].object.fields[0].quantity.unit = "metre"
    parts = {each.path: each for each in own_parts(tank)}
    paths = ("parts/lid/size", "parts/lid/name", "parts/lid", "parts/lid/size/x", "other")
    assert [unit_at(parts, each) for each in paths] == ["metre", "", "", "", ""]


def test_texts_of_the_author_come_out_quoted_escaped_and_short():
    hostile = model("dtmi:a:B;1", prop("x", enum(HOSTILE)))
    hostile.contents[0].property.quantity.unit = HOSTILE
    read_model(hostile)  # a ledger would accept it
    (part,) = own_parts(hostile)
    for text in (part.type_text, part.unit(), label([LocalText(language="de", text=HOSTILE)])):
        assert text.isascii()
        assert text.isprintable()
        assert (text.count('"'), text.count("`"), text[-1]) == (2, 0, '"')
        assert len(text) < 400


def test_a_tree_draws_a_model_below_each_parent_and_its_children_once():
    parents = {"a": [], "b": ["a", "outside"], "c": ["b"], "d": ["a"]}
    assert list(tree_lines(parents)) == [
        "a",
        "├── b",
        "│   └── c",
        "└── d",
        "outside",
        "└── b (see above)",
    ]

"""The things of Eclipse Ditto."""

from pathlib import Path

from tests.support.bulk.graphs import Graph, saved
from twinledger.core.ledger.escapes import escape_segment


def test_attributes_and_features_become_reported_and_desired_properties(tmp_path: Path):
    lamp = {
        "definition": ["org.example:lamp:1.0.0"],
        "properties": {"on": True, "color": {"r": 0, "g": 255}},
        "desiredProperties": {"on": False},
    }
    thing = {
        "thingId": "org.example:lamp-1",
        "policyId": "org.example:lamps",
        "definition": "org.example:floor-lamp:1.0.0",
        "attributes": {"serial": "4711", "km/h": 3},
        "features": {"spot": lamp},
        "_revision": 7,
    }
    graph = Graph(saved(tmp_path, thing))
    (twin,) = graph.entries
    assert (twin.id, twin.model) == ("org.example:lamp-1", "org.example:floor-lamp:1.0.0")
    assert twin.reported == {
        "attributes/serial": "4711",
        f"attributes/{escape_segment('km/h')}": 3,
        "features/spot/on": True,
        "features/spot/color": {"r": 0, "g": 255},
        "definitions/spot": ["org.example:lamp:1.0.0"],
    }
    assert twin.desired == {"features/spot/on": False}
    (loss,) = graph.losses
    assert "access rules are not carried over" in loss


def test_a_definition_that_is_too_long_for_a_model_becomes_a_property(tmp_path: Path):
    url = "https://example.com/" + "a" * 120
    graph = Graph(saved(tmp_path, {"thingId": "a:b", "definition": url}))
    assert graph.twins == {"a:b": ("", {"definition": url})}


def test_a_malformed_thing_is_refused_and_unknown_fields_are_counted(tmp_path: Path):
    things = [{"thingId": "a:1", "atributes": {}}, {"thingId": "a:2", "features": {"f": 1}}, {}]
    graph = Graph(saved(tmp_path, things))
    assert list(graph.twins) == ["a:1"]
    assert [each.detail for each in graph.refusals] == ["'f' of 'a:2'", "'{}'"]
    assert graph.losses == {"fields that Ditto's things do not have": 1}

"""The differences between two states of a twin."""

from dataclasses import fields, replace

import pytest

from twinledger.client import (
    Command,
    Origin,
    Property,
    PropertyValue,
    Relationship,
    Section,
    Series,
    Timestamp,
    Twin,
)
from twinledger.client.records.differences import differences
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.names import PropertyPath, RelationshipName, TwinId
from twinledger.core.ledger.transaction import TransactionId

ORIGIN = Origin(TransactionId(bytes(32)), (), None, 0, 1, 0)
BARE = Twin("pump-7", "", "utility", 1, bytes(32), False, None, 1, (), ())


def pump(section: Section = Section.REPORTED, **values: PropertyValue) -> Twin:
    properties = [
        Property(PropertyPath(path), section, value, ORIGIN) for path, value in values.items()
    ]
    return replace(BARE, properties=tuple(properties))


def rows(before: Twin | None, after: Twin | None) -> list[tuple[object, ...]]:
    return [tuple(each.values()) for each in to_json(differences(before, after))]


def test_the_twins_own_fields_come_first_and_then_its_parts_by_key() -> None:
    feeds = Relationship(RelationshipName("feeds"), TwinId("tank-1"), ORIGIN)
    after = replace(pump(flow=2, key=b"hi"), owner="maker", retired=True, relationships=(feeds,))
    assert rows(pump(flow=1, note=None), after) == [
        ("owner", "changed", "utility", "maker"),
        ("retired", "added", None, True),
        ("relationship/feeds/tank-1", "added", None, True),
        ("reported/flow", "changed", 1, 2),
        ("reported/key", "added", None, {"$bytes": "aGk="}),
        ("reported/note", "removed", None, None),
    ]


@pytest.mark.parametrize(
    ("old", "new"), [(5, 5.0), (1, True), ([5], [5.0]), ({"a": 0}, {"a": False}), (5, Timestamp(5))]
)
def test_values_of_two_types_differ(old: PropertyValue, new: PropertyValue) -> None:
    assert len(differences(pump(flow=old), pump(flow=new))) == 1


def test_a_desired_value_is_not_the_reported_one() -> None:
    keys = [each.key for each in differences(pump(flow=1), pump(Section.DESIRED, flow=1))]
    assert keys == ["desired/flow", "reported/flow"]


def test_a_value_that_was_written_again_is_no_difference() -> None:
    again = replace(pump(flow=1).properties[0], origin=replace(ORIGIN, height=9))
    assert differences(pump(flow=1), replace(BARE, version=2, height=9, properties=(again,))) == ()


def test_a_series_differs_by_its_count_or_its_latest_sample() -> None:
    heat = Series("heat", 2, 10, 20, 1.5, ORIGIN)
    late = replace(heat, count=3)
    last = {"time": {"$time_us": 20}, "value": 1.5}
    assert rows(replace(BARE, series=(heat,)), replace(BARE, series=(late,))) == [
        ("telemetry/heat", "changed", {"count": 2, **last}, {"count": 3, **last})
    ]


def test_a_command_differs_once_it_is_answered() -> None:
    sent = Command("pump-7", 2, "stop", 5, "utility/admin", 9, None, False, None, None, ORIGIN)
    failed = replace(sent, answered=True, error="stuck")
    assert rows(replace(BARE, commands=(sent,)), replace(BARE, commands=(failed,))) == [
        ("command/stop/#2", "changed", {"value": 5}, {"value": 5, "error": "stuck"})
    ]


def test_all_of_a_new_twin_is_added() -> None:
    assert rows(None, pump(flow=1)) == [
        ("owner", "added", None, "utility"),
        ("reported/flow", "added", None, 1),
    ]


def test_every_field_of_a_twin_is_compared_or_left_out_on_purpose() -> None:
    compared = {"owner", "model", "retired", "successor", "properties", "relationships"}
    compared |= {"series", "commands", "contents", "private_series"}
    left_out = {"id", "version", "history_head", "height", "partial"}
    left_out |= {"opened"}  # a new private value shows as a new commitment
    left_out |= {"private_latest"}  # a private sample is no version of its twin
    assert {each.name for each in fields(Twin)} == compared | left_out

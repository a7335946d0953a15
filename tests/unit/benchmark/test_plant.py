"""The figures of a wide plant follow from its sends as the manual says."""

from unittest.mock import Mock

from scripts.benchmark.plant import probes
from scripts.benchmark.targets.rows import Comparison, Row
from scripts.benchmark.targets.sides import TREE


def test_new_hours_and_checkpoints_are_shared_among_their_samples():
    sends = ((100, 2), (145, 4), (190, 2), (200, 1))  # early, late, with a new hour, by MQTT
    costs = [{"mirror_us": 0, "mirror_bytes": size, "readings": count} for size, count in sends]
    site = Mock(cost=Mock(side_effect=costs), peaks=lambda _: {}, to_checkpoint=lambda _: [])
    figures = probes._figures(site, [*probes.CASES[1:]], ["mqtt", "batcher"])
    assert (figures["60.batcher.mirror_bytes"], figures["4.mqtt.mirror_bytes"]) == (132, 260)


def test_a_row_may_be_compared_with_another_figure_of_the_commit():
    runs = [{TREE: {"six": 50, "one": 300}, "old": {"six": 250, "one": 500}}]
    cells = Comparison("", "old", 1, {"goals": runs}).cells(Row("goals", "six", "", None, "one"))
    assert cells[2:5] == ["500", "50", "0.10"]

"""The figures of a wide plant follow from its sends as the manual says."""

from unittest.mock import Mock

from scripts.benchmark.plant import probes
from scripts.benchmark.targets.rows import Comparison, Row
from scripts.benchmark.targets.sides import TREE


def test_the_cost_of_a_new_hour_is_shared_among_its_samples():
    sends = [{"node_us": each} for each in (500, 300, 420)]
    site = Mock(cost=Mock(side_effect=sends), peaks=lambda _: {})
    figures = probes._figures(site, [*probes.CASES[1:]], ["mqtt", "batcher"])
    assert (figures["60.batcher.node_us"], figures["4.mqtt.node_us"]) == (302, 530)


def test_a_row_may_be_compared_with_another_figure_of_the_commit():
    runs = [{TREE: {"six": 50, "one": 300}, "old": {"six": 250, "one": 500}}]
    cells = Comparison("", "old", 1, {"goals": runs}).cells(Row("goals", "six", "", None, "one"))
    assert cells[2:5] == ["500", "50", "0.10"]

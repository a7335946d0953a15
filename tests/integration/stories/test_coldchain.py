"""The evidence names the carrier with which the box got warm, and neither reads the other's leg."""

import pytest

from tests.integration.stories.playing import figures_of


@pytest.mark.parametrize(
    ("short", "boxes"),
    [(True, 3), pytest.param(False, 12, marks=pytest.mark.full)],
)
def test_the_evidence_gives_each_carrier_its_minutes(tmp_path, short, boxes):
    figures = figures_of("coldchain", tmp_path / "D", short=short)
    assert figures["boxes with the hospital"] == boxes
    assert figures["the warming began with"] == "polar"
    assert (figures["minutes warm with polar"], figures["minutes warm with swift"]) == (20, 30)
    assert figures["speeds that polar can read"] == figures["speeds that swift can read"] == 48
    assert figures["accepting before the alarm is seen"] == "ALARM_UNSEEN"
    assert figures["one side lifts the quarantine"] == "PARTY_MISSING"

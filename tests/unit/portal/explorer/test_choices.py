"""The choices that pages make for a visitor who has made none."""

from dataclasses import replace
from datetime import UTC, date
from zoneinfo import ZoneInfo

import pytest

from tests.support.mirror.mirrored import Mirrored
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeRules, GrantNamespaces
from twinledger.core.inputs.zones import local_microseconds
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import frame, words
from twinledger.portal.explorer.pages import compare, members

NOON_US = 20_000 * DAY_US + 12 * HOUR_US


def test_the_comparison_opens_on_a_period_in_which_its_quantity_has_values(monkeypatch, tmp_path):
    monkeypatch.setattr(words, "now_us", lambda: NOON_US)
    ages = {"today": [0], "yesterday": [1, 0], "week": [9, 3], "month": [40, 20], "custom": [400]}
    series = {name: [(NOON_US - n * DAY_US, 1.0) for n in days] for name, days in ages.items()}
    with Mirrored(tmp_path / "mirror.sqlite") as mirrored:
        mirrored.run(op.create_twin("p"), op.record("p", series))
        with mirrored.database.reading(None) as connection:
            view = View.open(connection, "utility/admin", 0)
            for name, readings in series.items():
                period, from_us, to_us = compare.usual_period(view, name, EVERY_TWIN, UTC)
                assert period == name
                assert any(from_us <= time_us < to_us for time_us, _ in readings)


@pytest.mark.parametrize(
    ("period", "hours"), [("yesterday", 23), ("previous-week", 167), ("previous-month", 28 * 24)]
)
def test_the_periods_of_the_comparison_follow_the_viewers_calendar(period, hours):
    zone = ZoneInfo("Europe/Berlin")
    from_us, to_us = compare.bounds_us(period, local_microseconds(date(2025, 3, 31), zone), zone)
    assert to_us - from_us == hours * HOUR_US


def test_a_bare_name_in_the_comparison_means_the_reported_value_as_in_rest():
    keys = ["desired/speed", "reported/speed"]
    named = [compare.key_named(each, keys) for each in ("speed", "desired/speed", "sped")]
    assert named == ["reported/speed", "desired/speed", None]


def test_a_mirror_that_is_behind_says_so_unless_it_merely_follows():
    starting = Progress(height=280, history_height=280, certified_height=285)
    assert "5 blocks to go" in frame.catching_up(starting)
    assert not frame.catching_up(replace(starting, caught_up=True))
    assert frame.catching_up(replace(starting, caught_up=True, certified_height=400))


def test_a_decided_proposal_still_says_what_it_asked_for():
    rules = ChangeRules((("admit_member_percent", 75),))
    assert members.proposed_terms(rules) == {"admit member percent": "more than 75 %"}
    lifetime = ChangeRules((("proposal_lifetime_us", 86_400_000_000),))
    assert members.proposed_terms(lifetime) == {"proposal lifetime": "1 day"}
    taken_back = GrantNamespaces(("dtmi:com",), "")
    assert members.proposed_terms(taken_back) == {"models under dtmi:com": "nobody"}

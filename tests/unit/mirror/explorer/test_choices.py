"""The choices that pages make for a visitor who has made none."""

from dataclasses import replace

import pytest

from twinledger.consortium.governance.changes import ChangeRules, GrantNamespaces
from twinledger.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.explorer import frame, words
from twinledger.mirror.explorer.pages import compare, members
from twinledger.mirror.following.progress import Progress
from twinledger.mirror.reading.answers import Span

NOON_US = 20_000 * DAY_US + 12 * HOUR_US


@pytest.mark.parametrize(
    ("oldest", "newest", "period"),
    [(0, 0, "today"), (9, 0, "yesterday"), (9, 3, "week"), (40, 20, "month")],
)
def test_the_comparison_opens_on_a_period_that_has_values(monkeypatch, oldest, newest, period):
    monkeypatch.setattr(words, "now_us", lambda: NOON_US)
    span = Span(NOON_US - oldest * DAY_US, NOON_US - newest * DAY_US)
    assert compare.usual_period(span) == period


def test_a_mirror_that_is_behind_says_so_unless_it_merely_follows():
    starting = Progress(height=280, history_height=280, certified_height=285)
    assert "5 blocks to go" in frame.catching_up(starting)
    assert not frame.catching_up(replace(starting, caught_up=True))
    assert frame.catching_up(replace(starting, caught_up=True, certified_height=400))


def test_a_decided_proposal_still_says_what_it_asked_for():
    rules = ChangeRules((("admit_member_percent", 75),))
    assert members.proposed_terms(rules) == {"admit member percent": "75"}
    taken_back = GrantNamespaces(("dtmi:com",), "")
    assert members.proposed_terms(taken_back) == {"models under dtmi:com": "nobody"}

"""Another member's twins cannot fill the file of private episodes."""

import math

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.mirror.episodes import Watched, ask, spell
from twinledger.client import operations as op
from twinledger.mirror.alarms import queries
from twinledger.mirror.alarms.coverage import UNDER_WAY
from twinledger.mirror.episodes import keeper


@pytest.mark.parametrize(("who", "is_limited"), [(MAKER, True), (UTILITY, False)])
def test_beyond_its_owners_quota_a_twins_readings_wait_unchecked(
    tmp_path, monkeypatch, who, is_limited
):
    monkeypatch.setattr(keeper, "STEP_S", math.inf)
    with Watched(tmp_path / "db", tmp_path / "mirror", is_private=True, who=who) as box:
        box.run(op.bind_series("box", ["heat"], ["member:utility", "member:maker"]))
        box.adopt()
        box.send(spell(40, 15))
        box.settle()
        box.restart(quota_bytes=1)
        box.send(spell(100, 15))
        page = ask(box, queries.page)
        assert (len(page.items), UNDER_WAY in page.warnings) == (2 - is_limited, is_limited)
        box.restart()
        assert len(ask(box, queries.page).items) == 2

"""Evidence for an alarm on public readings, once the same time also has a private part."""

from contextlib import closing

import pytest

from tests.support.mirror.episodes import Watched, at, spell
from twinledger.client import operations as op
from twinledger.mirror.cases import dispute
from twinledger.mirror.cases.request import CaseRequest


@pytest.mark.slow
def test_the_period_has_a_public_alarm_although_the_private_part_of_its_time_is_erased(tmp_path):
    with closing(Watched(tmp_path / "mirror.sqlite", tmp_path / "own")) as box:
        box.adopt()
        box.send([(40, 4.0), *spell(50, 20)])
        box.slot()
        box.run(op.erase_series("box", ["heat"]))
        assert len(box.alarms()) == 1
        with box.view() as view:
            found = dispute.find(view, CaseRequest("box", alarm="warm"))
    assert found.from_us <= at(40) < at(70) < found.to_us

"""The period of evidence for an alarm, if private readings are erased or have not arrived."""

from contextlib import closing

import pytest

from tests.support.mirror.episodes import Watched, at, spell
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import MINUTE_US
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


@pytest.mark.slow
def test_no_period_is_chosen_while_the_lake_lacks_samples_from_before_the_question(tmp_path):
    def find():
        with box.view() as view:
            return dispute.find(view, CaseRequest("box", alarm="warm"))

    with closing(Watched(tmp_path / "mirror.sqlite", tmp_path / "own", is_private=True)) as box:
        box.adopt()
        box.send([(40, 4.0), *spell(50, 20)])
        box.settle()
        box.send(spell(200, 20))
        assert find().to_us < at(200)
        box.kept.waited_us += MINUTE_US
        with pytest.raises(LedgerError) as caught:
            find()
        assert caught.value.code is Code.HEIGHT_NOT_REACHED
        box.settle()
        assert find().to_us > at(220)

"""For how much of an excursion a reading that the evidence does not show may hold."""

from dataclasses import replace

import pytest

from tests.support.mirror.trips import at
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.proofs.excursions import checking
from twinledger.core.proofs.excursions.sentences import shape_of
from twinledger.core.proofs.series.gaps import Gap, GapKind

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def excursion(trips):
    """It lasts from 09:40 to 10:30, with a reading every five minutes."""
    seen = []

    def noted(it, later_blocks):
        seen.append(it)
        return shape_of(it, later_blocks)

    trips.log(trips.carried("doubted"), ("09:40", "10:30"))
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checking, "shape_of", noted)
        trips.evidence("doubted")
    return seen[-1]


@pytest.mark.parametrize(
    ("periods", "minutes"),
    [
        ([("09:50", "10:00")], 10),
        ([("09:50", "10:01")], 15),
        ([("09:50", "09:51"), ("09:52", "09:53")], 5),
        ([("09:00", "09:39")], 0),
        ([("10:20", "11:00")], 10),
    ],
)
def test_a_hidden_reading_may_hold_until_the_next_one_that_is_shown(excursion, periods, minutes):
    gaps = [Gap(GapKind.PRIVATE, at(start), at(end)) for start, end in periods]
    hidden = replace(excursion, readings=replace(excursion.readings, gaps=gaps))
    assert shape_of(hidden, 0)["uncertain_us"] == minutes * MINUTE_US

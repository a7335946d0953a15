"""Alarms of a private series whose readers follow its twin's custody."""

import sqlite3
from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.legs import FOLLOWING
from tests.support.execution.protocol_3 import slots
from tests.support.lengths import only_full
from tests.support.mirror.episodes import at
from tests.support.mirror.private_legs import Carried
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.episodes.stores import FILE_NAME, private_store, read_head
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.private import latest

ACROSS = [(40, 5.0), (50, 20.0), (60, 9.0), (75, 10.0), (85, 9.0), (90, 30.0), (110, 5.0)]
WITHIN = [(40, 5.0), (60, 5.0), (65, 9.0), (80, 5.0), (85, 5.0), (90, 5.0)]
BRIEF = [(40, 5.0), (60, 5.0), (85, 9.0), (90, 5.0), (110, 5.0)]


@pytest.mark.slow
@pytest.mark.parametrize("is_live", [True, *only_full([False])])
@pytest.mark.parametrize(
    ("samples", "who", "reader", "alarms"),
    [
        (ACROSS, UTILITY, UTILITY, [(50, 30.0)]),
        (ACROSS, UTILITY, MAKER, []),
        (ACROSS, MAKER, MAKER, [(60, 10.0)]),
        (WITHIN, UTILITY, MAKER, [(65, 9.0)]),
        (BRIEF, MAKER, MAKER, []),
    ],
)
def test_the_owner_sees_one_excursion_and_a_carrier_only_its_own_part(
    tmp_path, samples, who, reader, alarms, is_live
):
    """The maker has the box from minute 60 to 90."""
    with closing(Carried(tmp_path, who)) as it:
        for receiver, since, until in (("maker", 0, 60), ("utility", 60, 90)):
            it.log([each for each in samples if is_live and since <= each[0] < until])
            it.hand(receiver, until)
        it.log([each for each in samples if not is_live or each[0] >= 90])
        assert it.seen(reader) == alarms


def test_a_carrier_sees_its_total_over_two_legs_and_nothing_from_after_a_stated_time(tmp_path):
    with closing(Carried(tmp_path, MAKER)) as it:
        it.adopt(
            "when telemetry.heat > 8 for 30m in total then raise sum(telemetry.heat)", 1, "sum"
        )
        it.hand("maker", 60)
        it.log([(60, 9.0), (80, 9.5), (95, 40.0)])
        it.hand("utility", 85)
        assert it.seen(MAKER) == [(60, 9.5)]
        it.log([(100, 30.0)])
        it.hand("maker", 110)
        it.log([(110, 11.0), (130, 5.0)])
        assert sorted(it.seen(MAKER)) == [(60, 9.5), (60, 11.0), (110, 11.0)]


@pytest.mark.parametrize("unshared", [10, 100], ids=["before", "after the stated time"])
def test_an_earlier_unsharing_hides_nothing_of_a_later_leg_from_its_carrier(tmp_path, unshared):
    with closing(Carried(tmp_path, MAKER)) as it:
        now, gone = (it.chain.now_us - at(0)) // MINUTE_US, "member:utility:auditor"
        it.run(op.bind_series("box", ["heat"], [*FOLLOWING, gone], replaces=True))
        it.run(op.unshare_series("box", ["heat"], [gone]), time_us=at(now + unshared))
        it.append(time_us=at(now + 200))
        it.hand("maker", now + 60)
        slot = max(slots(it.chain, "box", "heat"))
        it.files.record(
            {slot: [(at(now + after), value) for after, value in ((65, 9.0), (80, 5.0))]}
        )
        assert it.seen(MAKER) == [(now + 65, 9.0)]
        it.rebuild()
        assert it.seen(MAKER) == [(now + 65, 9.0)]
        it.append(time_us=at(now + 300))
        it.files.record({slot: [(at(now + 290), 4.0)]})
        it.settle()
        with it.view(MAKER.identity) as view:
            ((_, last),) = latest.merged(Moment.of(view), bindings.of_twin(view, "box"), [])
        assert last.value == 4.0


def test_a_query_that_has_the_private_tables_open_reads_on_while_their_writer_waits(tmp_path):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.log(WITHIN)
        with it.view() as view, private_store(view) as store:
            head, file = read_head(store), view.lake_access.mirror_folder / FILE_NAME
            with closing(sqlite3.connect(file, timeout=0)) as writer:
                writer.execute("DELETE FROM episodes")
                with pytest.raises(sqlite3.OperationalError, match="locked"):
                    writer.commit()  # it now keeps new readers out
                with private_store(view) as again:
                    assert read_head(again) == head

"""A replaced version's alarms, when late hand-overs take a carrier's time or give it back."""

import sqlite3
from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.legs import FOLLOWING, handing
from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import at, cut_off
from tests.support.mirror.private_legs import BRIEF, PEAK, Carried, log_soon, now, replace_rule
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.mirror.episodes import shifts
from twinledger.mirror.episodes.roster import Roster
from twinledger.mirror.episodes.stores import FILE_NAME
from twinledger.mirror.reading.sql import bindings

pytestmark = pytest.mark.slow


@pytest.fixture
def carrier(tmp_path):
    with closing(Carried(tmp_path, MAKER)) as it:
        it.run(op.bind_series("box", ["load"], FOLLOWING))
        yield it


def carry_warm(it, rule=BRIEF):
    """Returns a minute of the carrier's leg that is just before an alarm."""
    it.adopt(rule, 2)
    it.hand("maker", now(it))
    it.append(time_us=at(start := now(it) + 30))
    log_soon(it)
    it.append(time_us=at(start + 30))
    return start


def peaks(it):
    return [(each.twin_id, each.peak) for each in it.alarms()]


@pytest.mark.parametrize("who", [MAKER, UTILITY], ids=["carrier", "owner"])
def test_a_late_hand_over_takes_only_the_givers_time_and_none_of_the_owners(tmp_path, who):
    with closing(Carried(tmp_path, who)) as it:
        start, height = carry_warm(it), it.height
        it.hand("utility", start)
        taken = shifts.Shift(at(start), it.chain.now_us + SAMPLE_LEAD_US_MAX + 1, is_taken=True)
        with it.view() as view:
            series = bindings.find(view, "box", "telemetry/heat")
        assert [*shifts.of_series(series, height)] == ([taken] if who is MAKER else [])
        assert [*shifts.of_series(series, it.height)] == []


@pytest.mark.parametrize(("series", "is_down"), [("heat", False), ("load", False), ("load", True)])
def test_a_late_hand_over_takes_the_alarm_and_handing_back_returns_it(carrier, series, is_down):
    start = carry_warm(carrier)
    replace_rule(carrier, series)
    assert peaks(carrier) == [("box", PEAK)]
    for receiver, minute, left in (("utility", start, []), ("maker", start + 1, [("box", PEAK)])):
        if is_down:
            carrier.restart()
        carrier.hand(receiver, minute)
        assert peaks(carrier) == left


def test_a_late_hand_over_takes_the_alarm_of_a_twin_that_was_related(carrier):
    carrier.run(op.create_twin("van", model=MODEL), op.relate("van", "feeds", "box"))
    carrier.run(op.bind_series("van", ["load"], ["member:utility", "member:maker"]))
    start = carry_warm(carrier, BRIEF.replace("telemetry", "related(feeds).telemetry"))
    carrier.run(op.unrelate("van", "feeds", "box"))
    replace_rule(carrier, "load")
    assert peaks(carrier) == [("van", PEAK)]
    carrier.hand("utility", start)
    assert peaks(carrier) == []


def test_a_late_hand_over_takes_the_alarm_from_under_two_later_bindings(carrier):
    start = carry_warm(carrier)
    for days in (100, 200):
        carrier.append(time_us=at(now(carrier) + 60))
        carrier.run(op.bind_series("box", ["heat"], FOLLOWING, keep_days=days, replaces=True))
    replace_rule(carrier, "heat")
    assert peaks(carrier) == [("box", PEAK)]
    carrier.hand("utility", start - 30)
    assert peaks(carrier) == []


def test_a_recovery_that_cuts_off_the_late_hand_over_returns_the_alarm(carrier):
    start = carry_warm(carrier)
    replace_rule(carrier, "load")
    with cut_off(carrier):
        carrier.hand("utility", start)
        assert peaks(carrier) == []
    assert peaks(carrier) == [("box", PEAK)]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("receiver", ["utility", "maker"], ids=["taken", "returned"])
def test_a_recovery_undoes_a_hand_over_that_the_lake_has_not_taken_in(carrier, receiver, restarts):
    start = carry_warm(carrier)
    replace_rule(carrier, "load")
    if receiver == "maker":
        carrier.hand("utility", start)
    before, (_, private) = peaks(carrier), carrier.keepers.both
    with cut_off(carrier):
        operation, by = handing(carrier.chain, receiver, at(start + 1), "box")
        carrier.run(operation, by=by)
        assert not all(carrier.keepers.step(private, carrier.kept.now_us()) for _ in range(200))
        assert private.head.height < carrier.height
    if restarts:
        carrier.restart()
    assert peaks(carrier) == before == ([] if receiver == "maker" else [("box", PEAK)])


def test_a_recovery_that_cuts_off_two_versions_of_a_rule_drops_their_alarms(carrier):
    carry_warm(carrier)
    for receiver in ("utility", "maker"):
        carrier.hand(receiver, now(carrier))
        carrier.append(time_us=at(now(carrier) + 60))
    with cut_off(carrier):
        carrier.adopt(BRIEF.replace("8", "9"), 3)
        carrier.append(time_us=at(now(carrier) + 30))
        log_soon(carrier, 50.0)
        carrier.append(time_us=at(now(carrier) + 30))
        carrier.adopt(BRIEF.replace("8", "99"), 4)
        assert len(peaks(carrier)) == 2
    assert peaks(carrier) == [("box", PEAK)]


def test_a_private_file_of_version_1_keeps_its_alarms_and_is_not_scanned_again(
    carrier, monkeypatch
):
    carry_warm(carrier)
    before = carrier.alarms()
    with closing(sqlite3.connect(carrier.kept.lake.folder.with_name(FILE_NAME))) as file:
        file.executescript("DROP TABLE checked_block; PRAGMA user_version = 1")
        monkeypatch.delattr(Roster, "start_over")
        carrier.restart()
        carrier.run(op.create_twin("later"))
        assert carrier.alarms() == before != []
        assert file.execute("SELECT height FROM checked_block").fetchall() == [(carrier.height,)]


def test_a_new_hidden_series_leaves_the_alarm_that_another_series_raised(tmp_path):
    with closing(Carried(tmp_path, MAKER)) as it:
        carry_warm(it, BRIEF.replace("> 8", "> 8 || telemetry.load > 8"))
        it.adopt(BRIEF.replace("8", "99"), 3)
        (alarm,) = it.alarms()
        it.run(op.bind_series("box", ["load"], ["member:utility"]))
        assert it.alarms() == [alarm]


def test_a_total_over_two_legs_outlasts_a_hand_over_a_restart_and_a_recovery(carrier):
    carrier.adopt("when telemetry.heat > 8 for 30m in total then raise warm(telemetry.heat)", 2)
    for _ in range(2):
        carrier.hand("maker", start := now(carrier))
        carrier.append(time_us=at(start + 100))
        carrier.log([(start + 20, 4.0), (start + 30, 9.0), (start + 50, 4.0)])
        carrier.hand("utility", start + 100)
        carrier.append(time_us=at(start + 200))
    replace_rule(carrier, "heat")
    (total,) = carrier.alarms()
    assert total.held_us == 40 * MINUTE_US
    carrier.hand("maker", now(carrier))
    carrier.restart()
    with cut_off(carrier):
        carrier.run(op.create_twin("lost"))
        carrier.settle()
    assert [it.sequence for it in carrier.alarms()] == [total.sequence]  # it is not made again


def test_a_hand_over_in_every_block_holds_back_no_block_of_the_owners_mirror(tmp_path):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.run(op.create_twin("crate"))
        it.settle()
        _, private = it.keepers.both
        for receiver in ("maker", "utility") * 3:
            operation, by = handing(it.chain, receiver, None, "crate")
            it.run(operation, by=by)
            it.kept.catch_up()
            it.keepers.step(private, it.kept.now_us())
        assert it.height - private.head.height <= 2

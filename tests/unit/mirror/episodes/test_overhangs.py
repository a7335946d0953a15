"""The alarms of samples after their binding's end, from a late hand-over or a fast clock."""

import shutil
from contextlib import closing

import pytest

from tests.support.execution.chain import MAKER, UTILITY, signer
from tests.support.execution.legs import FOLLOWING, handing
from tests.support.execution.protocol_3 import slots
from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import ask, at
from tests.support.mirror.lake import KeptLake
from tests.support.mirror.private_legs import BRIEF, PEAK, Carried, log_soon, now, replace_rule
from twinledger.client import Permission
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.mirror.alarms import exposure, queries
from twinledger.mirror.episodes import keeper, roster, sources
from twinledger.mirror.lake.checking import check_lake

pytestmark = pytest.mark.slow

RULE, DAY = "utility/rule", 24 * 60


def let_maker_read(it):
    it.run(op.put_rule("box", op.rule("member:maker", [Permission.READ])))


def handed_late(it):
    it.log([(62, 4.0), (63, 4.0), (65, PEAK), (80, 5.0), (85, 5.0)])
    it.hand("maker", 60)
    let_maker_read(it)
    assert (knows(it, UTILITY), knows(it, MAKER)) == (True, False)


def knows(it, reader, *, settles=True):
    """Returns whether an alarm or an episode tells the peak."""
    options = {"identity": reader.identity, "settles": settles}
    answers = ask(it, queries.page, **options), ask(it, exposure.episodes, RULE, "box", **options)
    return str(PEAK) in str(answers)


def is_stored(it):
    it.settle()
    return any(
        PEAK in row
        for name in ("episode_alarms", "episodes")
        for row in it.stored(f"SELECT * FROM {name}")
    )


@pytest.mark.parametrize("is_corrected", [False, True], ids=["as it is", "corrected"])
def test_the_owners_mirror_tells_a_carrier_nothing_of_samples_from_before_a_late_hand_over(
    tmp_path, is_corrected
):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.log([(62, 4.0), (63, 4.0), (65, PEAK), (80, 5.0), (85, 5.0)])
        if is_corrected:
            it.change(65, PEAK, 4.5)
        it.hand("maker", 60)
        it.run(op.put_rule("box", op.rule("member:maker", [Permission.READ])))
        later = (it.chain.now_us - at(0)) // MINUTE_US + 20
        it.append(time_us=at(later + 30))
        it.log([(later, 4.0), (later + 1, 4.0), (later + 5, 9.0), (later + 25, 4.0)])
        assert it.seen(UTILITY)[-1:] == it.seen(MAKER) == [(later + 5, 9.0)]
        for identity, is_told in ((UTILITY.identity, True), (MAKER.identity, False)):
            spells = ask(it, exposure.episodes, RULE, "box", identity=identity)
            total = ask(it, exposure.time_out_of_range, RULE, identity=identity)
            assert (str(PEAK) in str(spells)) == (is_told and not is_corrected)
            (twin,) = total.items
            assert (twin.recorded_held_us or twin.held_us) == (35 if is_told else 20) * MINUTE_US


def test_an_alarm_expires_with_samples_from_before_a_late_hand_over(tmp_path):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        it.log([(62, 4.0), (63, 4.0), (65, PEAK), (80, 5.0), (85, 5.0)])
        it.hand("maker", 60)
        assert it.seen(UTILITY) == [(65, PEAK)]
        it.settle(7 * 24 * 60)
        assert it.alarms() == []


@pytest.mark.parametrize("loss", ["repaired", "made anew"])
def test_a_carrier_is_told_nothing_more_while_the_lake_lacks_the_givers_samples(tmp_path, loss):
    with closing(Carried(tmp_path, UTILITY)) as it:
        handed_late(it)
        folder = it.kept.lake.folder
        it.kept.close()
        if loss == "repaired":
            for path in [*folder.rglob("*.parquet")]:
                path.unlink()
            assert check_lake(it.database, folder, repairs=True)
        else:
            shutil.rmtree(folder)
        it.kept = KeptLake(it.files, folder.parent, UTILITY)
        it.restart()
        if loss == "made anew":
            assert not knows(it, MAKER, settles=False)
        it.kept.copies = dict.fromkeys(it.files.raw)
        assert not knows(it, MAKER)
        it.kept.copies = {}
        it.settle(120)
        assert (knows(it, UTILITY), knows(it, MAKER)) == (True, False)


def test_nobody_is_told_of_expired_samples_while_their_alarm_is_still_stored(tmp_path):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        handed_late(it)
        it.kept.waited_us += 7 * DAY * MINUTE_US
        assert not knows(it, MAKER, settles=False)
        assert not knows(it, UTILITY, settles=False)


@pytest.mark.parametrize("end", ["erased", "expired", "expired after its rule"])
def test_the_alarm_of_a_fast_clock_goes_with_its_samples(tmp_path, end):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        it.adopt(BRIEF, 2)
        let_maker_read(it)
        log_soon(it)
        assert knows(it, UTILITY)
        if end != "erased":
            it.hand("maker", 60)
        if end == "expired after its rule":
            it.append(time_us=at(now(it) + 30))
            it.settle()
            it.slot("load")
            it.adopt(BRIEF.replace("heat", "load"), 3)
        assert is_stored(it)
        if end == "erased":
            it.run(op.erase_series("box", ["heat"]))
        else:
            it.append(time_us=at(now(it) + 30 * DAY))
        it.kept.catch_up()
        assert not knows(it, MAKER, settles=False)
        assert not knows(it, UTILITY, settles=False)
        assert not is_stored(it)


def test_an_alarm_right_after_an_erasure_stays_also_when_its_rule_is_replaced(tmp_path):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.adopt(BRIEF, 2)
        it.log([(62, 4.0)])
        it.run(op.erase_series("box", ["heat"]))
        it.run(op.bind_series("box", ["heat"], FOLLOWING))
        log_soon(it)
        assert knows(it, UTILITY)
        it.append(time_us=at(now(it) + 30))
        it.adopt(BRIEF.replace("8", "99"), 3)
        it.settle()
        it.settle(2 * DAY)
        assert [peak for _, peak in it.seen(UTILITY)] == [PEAK]


@pytest.mark.parametrize("series", ["heat", "load"])
@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
def test_a_replaced_versions_alarm_of_the_next_period_outlasts_the_overhang(
    tmp_path, series, is_closed
):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        it.adopt(BRIEF, 2)
        it.log([(62, 4.0)])
        it.run(op.bind_series("box", ["heat"], FOLLOWING, replaces=True))
        log_soon(it)
        replace_rule(it, series)
        if is_closed:
            it.run(op.close_alarm("box", "warm", it.alarms()[0].version))
            it.settle()
        state = "closed" if is_closed else "open"
        (alarm,) = it.alarms(state)
        it.append(time_us=at(now(it) + 7 * DAY))
        it.settle()
        (kept,) = it.alarms(state)
        assert (kept.alarm_id, kept.peak, kept.held_us) == (alarm.alarm_id, PEAK, alarm.held_us)
        assert knows(it, UTILITY) or is_closed
        it.append(time_us=at(now(it) + 2 * DAY))
        it.restart()
        it.settle()
        assert it.alarms(state) == [kept]


@pytest.mark.parametrize("series", ["heat", "load"])
def test_tables_that_know_of_no_overhang_lose_the_alarms_of_expired_ones(
    tmp_path, monkeypatch, series
):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        with monkeypatch.context() as earlier:
            earlier.setattr(sources, "lost_overhangs", lambda *_: ())
            earlier.setattr(roster, "_KNOWS_OVERHANGS", "_")
            it.adopt(BRIEF, 2)
            log_soon(it)
            it.run(op.bind_series("box", ["heat"], FOLLOWING, replaces=True))
            replace_rule(it, series)
            it.append(time_us=at(now(it) + 30 * DAY))
            assert is_stored(it)
        it.restart()
        assert not is_stored(it)


def test_an_erasure_takes_the_newest_versions_alarms_of_a_twin_that_is_checked_late(
    tmp_path, monkeypatch
):
    twins = "box", "bag"
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.run(op.create_twin("bag", model=MODEL))
        it.slot("heat", "bag")
        it.append(time_us=at(now(it) + 30))
        it.settle()
        start = now(it)
        for version, limit, first, peak in ((2, "8", 2, 20.0), (3, "50", 6, PEAK)):
            it.adopt(BRIEF.replace("8", limit), version)
            for twin in twins:
                minutes = range(start + first, start + first + 4)
                it.send(zip(minutes, (peak, peak, peak, 4.0), strict=True), twin_id=twin)
            it.settle()
        assert len(it.stored("SELECT * FROM episode_alarms")) == 4
        monkeypatch.setattr(keeper, "STEP_S", 0)  # one twin in each step
        it.run(*(op.erase_series(twin, ["heat"]) for twin in twins))
        assert not is_stored(it)
        assert it.alarms() == []


@pytest.mark.parametrize("series", ["heat", "load"])
def test_a_replaced_versions_alarm_across_the_end_of_an_expired_period_keeps_its_rest(
    tmp_path, series
):
    with closing(Carried(tmp_path, UTILITY, keep_days=5)) as it:
        it.adopt(BRIEF, 2)
        start = now(it)
        it.log([(start - 5, 4.0), (start - 1, PEAK)])
        it.run(op.bind_series("box", ["heat"], FOLLOWING, replaces=True))
        it.append(time_us=at(start + 60))
        it.log([(start + 2, 20.0), (start + 20, 30.0), (start + 50, 4.0)])
        replace_rule(it, series)
        assert it.seen(UTILITY) == [(start - 1, PEAK)]
        it.append(time_us=at(now(it) + 7 * DAY))
        assert not is_stored(it)
        assert it.seen(UTILITY) == [(start + 2, 30.0)]


def test_a_carrier_keeps_a_replaced_versions_total_over_two_of_its_own_legs(tmp_path):
    with closing(Carried(tmp_path, MAKER)) as it:
        it.adopt("when telemetry.heat > 8 for 30m in total then raise warm(telemetry.heat)", 2)
        let_maker_read(it)
        for _ in range(2):
            start = now(it)
            it.append(time_us=at(start + 10))
            it.hand("maker", start + 10)
            it.append(time_us=at(start + 100))
            it.log([(start + 30, 9.0), (start + 50, 4.0)])
            it.hand("utility", start + 100)
        (total,) = it.alarms()
        assert total.held_us == 40 * MINUTE_US
        replace_rule(it, "heat")
        (replaced,) = it.alarms()
        assert replaced.alarm_id == total.alarm_id
        it.append(time_us=at(now(it) + 2 * DAY))
        it.settle()
        assert it.alarms() == [replaced]  # one that is made again has a new sequence


@pytest.mark.parametrize("loss", ["erased", "expired"])
def test_a_loss_in_the_newest_versions_series_leaves_the_alarms_of_another_series(tmp_path, loss):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.run(op.bind_series("box", ["load"], ["member:utility"], keep_days=5))
        it.adopt(BRIEF, 2)
        log_soon(it)
        it.send([(now(it) - 200, 1.0)], series="load")
        replace_rule(it, "load")
        if loss == "erased":
            it.run(op.erase_series("box", ["load"]))
        it.append(time_us=at(now(it) + 7 * DAY))
        assert knows(it, UTILITY)


@pytest.mark.parametrize("is_replaced", [False, True], ids=["newest version", "replaced"])
def test_a_total_returns_without_its_middle_and_then_without_its_start(tmp_path, is_replaced):
    with closing(Carried(tmp_path, UTILITY, keep_days=10)) as it:

        def wait(minutes):
            it.append(time_us=at(now(it) + minutes))
            it.settle()

        it.adopt("when telemetry.heat > 8 for 30m in total then raise warm(telemetry.heat)", 2)
        for keep_days, peak, minutes in ((10, 20.0, 10), (5, PEAK, 10), (0, 30.0, 40)):
            it.run(op.bind_series("box", ["heat"], FOLLOWING, keep_days=keep_days, replaces=True))
            start = now(it) + 30
            wait(120)
            it.log([(start, 4.0), (start + 1, peak), (start + 1 + minutes, 4.0)])
        if is_replaced:
            replace_rule(it, "heat")
        assert knows(it, UTILITY)
        it.append(time_us=at(now(it) + 7 * DAY))
        assert not knows(it, UTILITY, settles=False)
        assert not is_stored(it)
        (total,) = ask(it, queries.page).items
        assert (total.episode.peak, total.episode.held_us) == (30.0, 50 * MINUTE_US)
        around = it.alarms()
        wait(DAY)
        assert it.alarms() == around  # it is not made again every day
        wait(5 * DAY)
        assert [(each.peak, each.held_us) for each in it.alarms()] == [(30.0, 40 * MINUTE_US)]
        assert len(it.seen(UTILITY)) == 1


def test_a_second_erasure_takes_its_alarm_though_the_ledgers_time_has_stood_still(tmp_path):
    with closing(Carried(tmp_path, UTILITY)) as it:
        it.adopt(BRIEF, 2)
        it.run(op.erase_series("box", ["heat"]))
        it.run(op.bind_series("box", ["heat"], FOLLOWING))
        log_soon(it)
        assert knows(it, UTILITY)
        it.run(op.erase_series("box", ["heat"]))
        assert not is_stored(it)


@pytest.mark.parametrize("loss", ["unshared", "erased"])
def test_an_earlier_loss_hides_no_total_over_two_later_legs_from_their_carrier(tmp_path, loss):
    with closing(Carried(tmp_path, MAKER)) as it:
        it.adopt("when telemetry.heat > 8 for 30m in total then raise warm(telemetry.heat)", 2)
        let_maker_read(it)
        it.hand("maker", 60)
        it.hand("utility", 90)
        if loss == "unshared":
            it.run(op.unshare_series("box", ["heat"], ["member:maker"]))
        else:
            it.run(op.erase_series("box", ["heat"]), op.bind_series("box", ["heat"], FOLLOWING))
        for _ in range(2):
            start = now(it) + 60
            it.append(time_us=at(start))
            it.hand("maker", start)
            it.append(time_us=at(start + 100))
            slot = max(slots(it.chain, "box", "heat"))
            it.files.record({slot: [(at(start + 30), 9.0), (at(start + 50), 4.0)]})
            it.hand("utility", start + 100)
        (total,) = ask(it, queries.page, identity=MAKER.identity).items
        assert total.episode.held_us == 40 * MINUTE_US
        assert total.summary.endswith("maker had it then.")


def test_a_carriers_mirror_hides_its_overhang_in_another_leg_from_who_may_not_read_it(tmp_path):
    with closing(Carried(tmp_path, MAKER)) as it:
        operator = signer("maker/operator")
        it.run(
            op.admit_identity("maker/operator", operator.key.public_key, Role.OPERATOR), by=[MAKER]
        )
        it.run(
            op.bind_series("box", ["heat"], ["custodian:auditor", "member:utility"], replaces=True)
        )
        let_maker_read(it)
        start = now(it) + 60
        it.append(time_us=at(start))
        it.hand("maker", start)
        it.append(time_us=at(start + 100))
        it.log([(start + 62, 4.0), (start + 63, 4.0), (start + 65, PEAK), (start + 80, 5.0)])
        assert (knows(it, MAKER), knows(it, operator)) == (True, False)
        operation, by = handing(it.chain, "utility", at(start + 60), "box")
        it.run(operation, by=by)
        assert not knows(it, operator, settles=False)

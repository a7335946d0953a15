"""The alarms of an erased period that a later binding has again, as after a shortening."""

from contextlib import closing
from dataclasses import replace

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.mirror.episodes import NOW, Watched, ask, at, spell
from tests.support.mirror.private_legs import PEAK, now
from twinledger.client import Code, LedgerError, Permission
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.mirror.alarms import exposure, queries
from twinledger.mirror.episodes import losses

pytestmark = pytest.mark.slow

RULE, DAY = "utility/rule", 24 * 60
OWNER, BOTH = ["member:utility"], ["member:maker", "member:utility"]
DROPPED, KEPT, LATE = spell(100, 15, PEAK), spell(2 * DAY, 20), spell(2 * DAY + 300, 30, 24.0)


@pytest.fixture
def box(tmp_path):
    with closing(Watched(tmp_path / "mirror.sqlite", tmp_path / "own", is_private=True)) as watched:
        yield watched


@pytest.fixture
def warm(box):
    box.adopt()
    box.send(DROPPED + KEPT)
    assert peaks(box) == [12.0, PEAK]
    return box


def shorten(box, kept, keep_days=30, readers=OWNER):
    binding = op.bind_series("box", ["heat"], readers, keep_days=keep_days, reopens=True)
    box.run(op.erase_series("box", ["heat"]), binding)
    box.send(kept)


def peaks(box, **options):
    return sorted(alarm.episode.peak for alarm in ask(box, queries.page, **options).items)


def tells_dropped(box, **options):
    spells = ask(box, exposure.episodes, RULE, "box", **options)
    return str(PEAK) in str((ask(box, queries.page, **options), spells))


def stores_dropped(box):
    rows = box.stored("SELECT * FROM episode_alarms") + box.stored("SELECT * FROM episodes")
    return any(PEAK in row for row in rows)


def whole_exposure(view, **period):
    return exposure.time_out_of_range(replace(view, must_be_whole=True), RULE, **period)


@pytest.mark.parametrize("start", ["running", "restarted", "rebuilt"])
def test_a_shortening_keeps_the_alarms_of_kept_samples_and_no_other(warm, start):
    shorten(warm, KEPT)
    if start == "restarted":
        warm.restart()
    elif start == "rebuilt":
        warm.rebuild()
    warm.kept.catch_up()
    assert not tells_dropped(warm, settles=False)
    assert (peaks(warm), stores_dropped(warm)) == ([12.0], False)
    assert ask(warm, exposure.time_out_of_range, RULE).held_us == 20 * MINUTE_US


def test_a_late_excursion_in_a_reopened_period_raises_an_alarm_that_lasts(warm):
    shorten(warm, KEPT)
    warm.settle()
    warm.send(LATE)
    assert peaks(warm) == [12.0, 24.0]
    alarms = warm.alarms()
    warm.restart()
    warm.settle(2 * DAY)
    assert warm.alarms() == alarms


def test_a_second_shortening_and_a_later_erasure_take_their_alarms_too(warm):
    shorten(warm, DROPPED + KEPT)
    assert peaks(warm) == [12.0, PEAK]
    shorten(warm, KEPT, keep_days=20)
    assert (peaks(warm), stores_dropped(warm)) == ([12.0], False)
    warm.run(op.erase_series("box", ["heat"]))
    assert (peaks(warm, settles=False), warm.alarms()) == ([], [])


def test_a_period_that_is_reopened_later_is_checked_from_then_on(warm):
    warm.run(op.erase_series("box", ["heat"]))
    assert peaks(warm) == []
    warm.run(op.bind_series("box", ["heat"], OWNER, reopens=True))
    warm.send(LATE)
    assert peaks(warm) == [24.0]


def test_only_the_present_version_of_a_rule_judges_the_kept_samples(warm):
    warm.append(time_us=at(now(warm) + 30))
    warm.adopt("when telemetry.heat > 99 for 10m then raise warm(telemetry.heat)", 2)
    assert peaks(warm) == [12.0, PEAK]
    shorten(warm, KEPT)
    assert not tells_dropped(warm, settles=False)
    assert (peaks(warm), stores_dropped(warm)) == ([], False)


def test_the_alarms_of_kept_samples_expire_with_the_new_retention(warm):
    shorten(warm, KEPT, keep_days=5)
    assert peaks(warm) == [12.0]
    warm.append(time_us=at(now(warm) + 7 * DAY))
    assert warm.alarms() == []


def test_an_episode_across_two_erased_bindings_stays_one(box):
    box.adopt()
    box.slot()
    box.run(op.bind_series("box", ["heat"], BOTH, replaces=True))
    across = spell(now(box) - 15, 30)
    box.append(time_us=at(now(box) + 60))
    shorten(box, across)
    assert [alarm.held_us for alarm in box.alarms()] == [30 * MINUTE_US]


def test_the_time_of_dropped_samples_is_no_silence(box):
    box.adopt("when silent(telemetry.heat) for 1h then raise quiet")
    box.record("box", "heat", [(at(0), 4.0)])
    box.slot()
    shorten(box, [(NOW - minutes, 4.0) for minutes in (20, 10, 0)])
    assert box.alarms() == []


def test_a_former_reader_learns_nothing_of_a_reopened_period(box):
    box.run(op.bind_series("box", ["heat"], BOTH))
    box.run(op.put_rule("box", op.rule("member:maker", [Permission.READ])))
    box.adopt()
    box.send(DROPPED)
    assert tells_dropped(box, identity=MAKER.identity)
    shorten(box, DROPPED)
    assert tells_dropped(box, identity=UTILITY.identity)
    assert not tells_dropped(box, identity=MAKER.identity)


def test_the_time_out_of_range_in_a_reopened_period_is_never_called_whole(warm):
    shorten(warm, KEPT)
    period = {"from_us": at(2 * DAY), "to_us": at(2 * DAY + 21)}
    (twin,) = ask(warm, exposure.time_out_of_range, RULE, **period).items
    assert (twin.held_us, twin.not_checked) == (20 * MINUTE_US, (losses.ERASED,))
    with pytest.raises(LedgerError) as refusal:
        ask(warm, whole_exposure, **period)
    assert refusal.value.code is Code.ANSWER_INCOMPLETE


def test_a_closed_alarm_of_kept_samples_returns_once_and_can_be_closed_again(warm):
    def close():
        warm.run(op.close_alarm("box", "warm", max(alarm.version for alarm in warm.alarms())))

    close()
    assert peaks(warm) == []
    shorten(warm, KEPT)
    assert peaks(warm) == [12.0]
    close()
    assert peaks(warm) == []


def test_tables_that_took_a_reopened_period_as_lost_get_its_alarms(warm, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(losses, "_reopened_parts", lambda *_: [])
        shorten(warm, KEPT)
        assert peaks(warm) == []
    warm.restart()
    assert peaks(warm) == [12.0]

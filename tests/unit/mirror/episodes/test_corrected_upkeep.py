"""Corrected alarms under changes of readers, expiry, a lake that is down, and upgrades."""

import shutil
import struct

import pytest

from tests.support.execution.chain import MAKER, START_US, UTILITY
from tests.support.mirror.aged import move_days
from tests.support.mirror.alarm_stories import FIRST
from tests.support.mirror.episodes import WARM, at
from tests.support.mirror.iceberg import Exported
from twinledger.client import operations as op
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.alarms import queries
from twinledger.mirror.database import episode_schema
from twinledger.mirror.episodes import past, pieces, renewals, scans
from twinledger.mirror.episodes.stores import FILE_NAME

pytestmark = pytest.mark.slow

PEAK = 77.7


def cut_across_readers(box, **terms):
    """An excursion goes on under new terms. A correction ends it within the first ones."""
    box.run(op.put_rule("box", op.rule("member:maker", [Permission.READ])))
    box.run(op.bind_series("box", ["heat"], ["member:utility", "member:maker"]))
    box.adopt()
    first_slot = box.slot()
    box.append(time_us=at(FIRST + 30))
    box.send([(FIRST + it, 9.0) for it in (0, 12, 15, 25)])
    box.run(op.bind_series("box", ["heat"], ["member:utility"], replaces=True, **terms))
    box.append(time_us=at(FIRST + 70))
    box.send([(FIRST + 45, PEAK), (FIRST + 60, 4.0)])
    box.files.correct(first_slot, SampleChange(at(FIRST + 15), 9.0, 4.0, False))
    assert [it.recorded_peak for it in box.alarms()] == [PEAK, PEAK]


def test_a_former_reader_gets_no_later_value_as_the_figure_before_a_correction(private):
    cut_across_readers(private)
    with private.view("maker/admin") as view:
        assert queries.page(view).items == ()


def test_the_figure_before_a_correction_expires_with_its_sample_in_a_replaced_version(private):
    cut_across_readers(private, keep_days=5)
    private.adopt(WARM.replace("> 8", "> 80"), 2)
    private.settle()
    private.append(time_us=at(FIRST) + 8 * DAY_US)
    private.settle(5)
    files = private.kept.lake.folder.parent.glob(f"{FILE_NAME}*")
    assert struct.pack(">d", PEAK) not in b"".join(it.read_bytes() for it in files)


@pytest.mark.parametrize(("count", "minutes", "peak"), [(8, 20, 10), (0, 30, None)])
def test_an_episode_too_long_to_scan_takes_no_later_peak(public, monkeypatch, count, minutes, peak):
    monkeypatch.setattr(past, "READINGS_MAX", count)
    monkeypatch.setattr(pieces, "MOMENTS_MAX", 4)
    public.adopt()
    public.send([(0, 10.0), *((it, 9.0) for it in range(1, 21))])
    public.change(20, 9.0, 4.0)
    public.send([(100, 4.0), (60, PEAK)])
    alarm = public.alarms()[0]
    assert (alarm.recorded_held_us, alarm.recorded_peak) == (minutes * MINUTE_US, peak)


def test_a_seller_keeps_the_alarm_of_an_excursion_that_goes_on_at_the_sale(private):
    may_read = op.put_rule("box", op.rule("member:utility", [Permission.READ]))
    private.adopt()
    private.send([(0, 9.0), (12, 9.0)])
    private.run(op.transfer_twin("box", "maker"), by=[UTILITY, MAKER])
    private.run(may_read, op.bind_series("box", ["heat"], ["member:maker"]), by=[MAKER])
    private.settle(5)
    with private.view() as view:
        assert [it.episode.peak for it in queries.page(view).items] == [9]


def lose_lake(box, folder):
    box.send([(4_000, 4.0), (4_005, 4.0)])
    box.settle()
    Exported(box, folder / "mirror", folder / "store").catch_up(HOUR_US)
    move_days(box, START_US - DAY_US)
    shutil.move(folder / "store", folder / "away")
    box.restart()
    box.append(time_us=at(4_500))


def test_an_excursion_while_the_lake_is_down_takes_over_no_corrected_alarm(public, tmp_path):
    public.adopt("when telemetry.heat > telemetry.limit for 10m then raise warm")
    public.send([(35, 0.8)], "limit")
    public.send([(40, 4.0), (55, 4.0), (100, 4.0)])
    public.change(35, 0.8, 8.0, series="limit")
    lose_lake(public, tmp_path)
    public.send([(4_400, 12.0), (4_415, 12.0), (4_420, 4.0)])
    assert [(it.peak, it.recorded_peak) for it in public.alarms()] == [(None, 4), (12, None)]


def test_a_corrected_total_catches_up_once_the_lake_is_back(public, tmp_path):
    public.adopt("when telemetry.heat > 8 for 25m in total then raise warm")
    public.send([(35, 4.0), (40, 85.0), *((it, 4.0) for it in range(80, 200, 5))])
    public.change(40, 85.0, 4.0)
    lose_lake(public, tmp_path)
    public.send([(4_400, 12.0), (4_405, 4.0)])
    assert [(it.peak, it.recorded_peak) for it in public.alarms()] == [(None, 85)]
    shutil.move(tmp_path / "away", tmp_path / "store")
    public.settle(2)
    assert [(it.peak, it.recorded_peak) for it in public.alarms()] == [(12, 85)]


def test_one_step_renews_only_a_few_of_a_twin_s_corrected_alarms(box, monkeypatch):
    box.adopt()
    starts = range(40, 40 + 8 * 120, 120)
    box.send([it for start in starts for it in ((start, 12.0), (start + 20, 4.0))])
    for start in starts:
        box.change(start, 12.0, 14.0)
    counts, renew = [], renewals._renew
    monkeypatch.setattr(scans, "CORRECTIONS_MAX", 2)
    monkeypatch.setattr(renewals, "_renew", lambda it: (counts.append(len(it.matches)), renew(it)))
    assert [(it.peak, it.recorded_peak) for it in box.alarms()] == [(14, 12)] * 8
    assert max(counts) <= 4


def test_the_corrected_alarms_of_an_earlier_main_are_judged_anew(public):
    public.adopt()
    public.send([(0, 12.0), (20, 4.0)])
    public.change(0, 12.0, 14.0)
    (alarm,), ((sources,),) = public.alarms(), public.rows("SELECT sources FROM episode_tracks")

    def age(store):
        store.execute(episode_schema.alarms.update().values(recorded_peak=9))
        store.execute(episode_schema.tracks.update().values(sources=sources.replace("method", "_")))

    public.writer.store_episodes(age)
    public.restart()
    assert public.alarms() == [alarm]

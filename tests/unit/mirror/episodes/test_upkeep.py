"""Episodes follow what happens to their mirror: erasures, recoveries, pruning and repairs."""

import shutil
import struct
from contextlib import nullcontext
from dataclasses import replace

import pytest

from tests.support.execution.chain import START_US
from tests.support.execution.ruling import MODEL
from tests.support.ledger.refusals import refused
from tests.support.mirror.aged import move_days
from tests.support.mirror.episodes import WARM, Watched, at, copy_state, cut_off
from tests.support.mirror.iceberg import Exported
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.episodes import roster
from twinledger.mirror.episodes.checking import check_episodes, check_private_file, forget_episodes
from twinledger.mirror.episodes.stores import FILE_NAME

PEAK = 12.3456789


def spell(start, minutes=20, value=12.0):
    return [(start + it, value) for it in range(minutes)] + [(start + minutes, 4.0)]


def has_peak(box):
    raw = b"".join(it.read_bytes() for it in box.kept.lake.folder.parent.glob(f"{FILE_NAME}*"))
    return struct.pack(">d", PEAK) in raw or str(PEAK).encode() in raw


def test_an_erasure_is_confirmed_only_once_the_episodes_have_lost_its_peaks(private):
    private.adopt()
    private.send(spell(0, value=PEAK))
    private.settle()
    private.run(op.erase_series("box", ["heat"]))
    private.kept.catch_up(HOUR_US)
    assert has_peak(private)
    assert private.kept.confirmed[0] < private.height
    private.settle()
    private.kept.catch_up()
    assert (has_peak(private), private.kept.confirmed[0]) == (False, private.height)


def test_an_expiry_is_confirmed_only_once_the_episodes_have_lost_its_peaks(private):
    private.run(op.bind_series("box", ["heat"], ["member:utility"], keep_days=5))
    private.adopt()
    private.send(spell(40, value=PEAK))
    private.settle()
    day = private.kept.now_us() // DAY_US
    private.kept.catch_up(5 * DAY_US)
    assert (has_peak(private), private.kept.confirmed[1] // DAY_US) == (True, day)
    private.settle()
    private.kept.catch_up()
    assert (has_peak(private), private.kept.confirmed[1] // DAY_US) == (False, day + 5)


@pytest.mark.full
def test_postgresqls_log_does_not_tell_which_twin_has_a_private_alarm(postgres, tmp_path):
    url = f"{postgres.new_database()}?options=-clog_statement%3Dall"
    with Watched(url, tmp_path, is_private=True) as box, (postgres._folder / "log").open() as log:
        box.adopt()
        box.send([(0, 4.0)])
        box.settle()
        box.send(spell(1))
        log.seek(0, 2)
        assert box.alarms()
        box.run(op.close_alarm("box", "warm", 1), op.relate("box", "in", "box"))
        box.restart()
        box.settle()
        asked = [it for it in log.read().split("LOG:") if "FROM alarm_closings" in it]
    assert asked
    assert not [it for it in asked if "'box'" in it]


@pytest.mark.slow
def test_a_recovery_takes_the_alarms_of_lost_blocks_and_leaves_the_others_as_they_are(box):
    box.adopt()
    box.send(spell(0))
    (kept,) = box.alarms()
    with cut_off(box):
        box.run(op.close_alarm("box", "warm", kept.version))
        box.send(spell(60, value=PEAK))
        assert [it.peak for it in box.alarms()] == [PEAK]
    box.send(spell(120, value=9.0))
    assert [it.peak for it in box.episodes()] == [12, 9]
    alarms = box.alarms()
    assert [(it.peak, it.firings) for it in alarms] == [(12, kept.firings), (9, kept.firings)]
    assert alarms[0].alarm_id == kept.alarm_id


@pytest.mark.parametrize("lost", ["the rule", "its end", "a later block"])
@pytest.mark.slow
def test_after_a_recovery_a_rule_binds_a_twin_as_the_remaining_blocks_say(box, lost):
    box.send([(0, 4.0)])
    if lost != "the rule":
        box.adopt()
    if lost == "a later block":
        box.run(op.disable_rule("utility/rule"))
        box.settle()
        box.append(time_us=box.chain.now_us + HOUR_US)
        box.send(spell((box.chain.now_us - at(0)) // 60_000_000 - 30))
    box.settle()
    with cut_off(box):
        if lost == "the rule":
            box.adopt()
            box.send(spell(1, value=PEAK))
        box.run(op.disable_rule("utility/rule") if lost == "its end" else op.create_twin("lost"))
        box.settle()
    if lost != "a later block":
        box.settle()
        box.send(spell(40))
    assert len(box.alarms()) == (lost == "its end")
    assert not has_peak(box)


@pytest.mark.parametrize("is_cut", [False, True])
@pytest.mark.slow
def test_a_rule_raises_no_alarm_before_its_own_block_is_taken_in(box, monkeypatch, is_cut):
    box.adopt()
    box.send(spell(0)[:-1])
    box.settle()
    keeper, names = box.keepers.both[box.is_private], ["warm"] if is_cut else ["mild", "warm"]
    with cut_off(box) if is_cut else nullcontext(), monkeypatch.context() as lagging:
        box.append(time_us=box.chain.now_us + HOUR_US)
        box.adopt(WARM.replace("warm", "mild").replace("10m", "2m"), 1, "other")
        box.append(time_us=box.chain.now_us + HOUR_US)
        lagging.setattr(keeper, "_goal", lambda *_: keeper.head.height)
        assert not all(box.keepers.step(keeper, box.kept.now_us()) for _ in range(20))  # it rests
    box.append(time_us=box.chain.now_us + 3 * HOUR_US)
    assert sorted(it.name for it in box.alarms()) == names


def test_pruned_history_is_not_checked_and_later_readings_are(public):
    public.adopt()
    public.send(spell(0))
    public.writer.clear()
    public.writer.append([replace(it, body=None, writes=None) for it in public.blocks])
    copy_state(public)
    start = (public.chain.now_us - at(0)) // 60_000_000 + 1
    public.append(time_us=public.chain.now_us + HOUR_US)
    public.send(spell(start))
    unknown, *_, held = public.episodes()
    assert (unknown.state, unknown.start_us, unknown.end_us) == ("unknown", 0, at(start))
    assert [it.start_us for it in public.alarms()] == [held.start_us] == [at(start)]


@pytest.mark.slow
def test_samples_that_have_moved_to_the_lake_count_and_are_waited_for(public, tmp_path):
    public.send(spell(0, 100))
    public.kept.catch_up()
    tables = Exported(public, tmp_path / "mirror", store := tmp_path / "store")
    tables.catch_up(HOUR_US)
    move_days(public, START_US)
    assert len(public.rows("SELECT * FROM sample_rows")) < 20
    shutil.move(store, tmp_path / "away")
    public.adopt()
    assert public.stored("SELECT up_to_date FROM v_episodes WHERE up_to_date") == []
    assert public.keepers.both[0].problem
    shutil.move(tmp_path / "away", store)
    public.settle(2)
    assert [(it.readings, it.end_us) for it in public.episodes()] == [(100, at(100))]
    assert (public.keepers.both[0].problem, check_episodes(public.database)) == (None, [])


@pytest.mark.slow
def test_a_corrected_total_is_reached_while_its_old_samples_cannot_be_read(public, tmp_path):
    public.run(op.update_twin("box", set={"limit": 8.0}))
    public.adopt("when telemetry.heat > limit for 25m in total then raise spoiled")
    public.send([(35, 4.0), *spell(40), *spell(100, 60, 4.0)])
    public.change(45, 12.0, 4.0)
    public.send(spell(4_000, 3, 4.0))
    public.settle()
    Exported(public, tmp_path / "mirror", tmp_path / "store").catch_up(HOUR_US)
    move_days(public, START_US - DAY_US)
    public.settle()
    shutil.move(tmp_path / "store", tmp_path / "away")
    public.append(time_us=at(4_500))
    public.send(spell(4_400, 8))
    assert [it.name for it in public.alarms()] == ["spoiled"]


@pytest.mark.parametrize("change", ["UPDATE episodes SET peak = 8.5", "DELETE FROM episodes"])
def test_a_check_finds_a_changed_episode_and_a_repair_renews_it_with_its_alarm(public, change):
    public.adopt()
    public.send(spell(0))
    episodes, (alarm,) = public.episodes(), public.alarms()
    for it in (change, "UPDATE episode_alarms SET peak = 8.5, state = 'closed'"):
        public.writer.store_episodes(lambda store, it=it: store.exec_driver_sql(it))
    assert [it.key for it in check_episodes(public.database)] == ["box utility/rule"]
    public.writer.store_episodes(forget_episodes)
    public.restart()
    assert public.episodes() == episodes
    assert [it[:-2] for it in public.alarms()] == [alarm[:-2]]


def test_an_emptied_database_keeps_no_episode_and_gets_the_same_alarms_again(public):
    public.adopt()
    public.send(spell(0))
    (alarm,) = public.alarms()
    public.writer.clear()
    assert public.rows("SELECT 1 FROM episodes UNION SELECT 1 FROM episode_alarms") == []
    public.writer.append(public.blocks)
    public.restart()
    assert [(it.peak, it.version, it.firings) for it in public.alarms()] == [(12, alarm.version, 1)]


def test_a_damaged_private_file_holds_up_erasures_until_a_repair_has_it_made_anew(private):
    private.adopt()
    private.send(spell(0))
    (alarm,), folder = private.alarms(), private.kept.lake.folder.parent
    assert check_private_file(folder) == []
    (folder / FILE_NAME).write_bytes(b"no database" * 100)
    private.restart()
    with refused(Code.DATABASE_DAMAGED):
        private.settle(2)
    assert private.kept.confirmed == (0, 0)
    assert len(check_private_file(folder, repairs=True)) == 1
    assert [it.alarm_id for it in private.alarms()] == [alarm.alarm_id]


def test_twins_beyond_the_limit_of_tracks_count_as_unchecked(public, monkeypatch):
    monkeypatch.setattr(roster, "TRACKS_MAX", 1)
    public.run(op.create_twin("other", model=MODEL))
    public.adopt(WARM)
    assert public.stored("SELECT unchecked FROM episode_head") == [(1,)]
    assert public.keepers.both[0].crowded == 1

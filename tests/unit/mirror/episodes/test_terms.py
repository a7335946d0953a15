"""A mirror that was down, is new or is rebuilt ends with the alarms of one that always ran."""

from functools import partial

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.mirror.episodes import WARM, Watched, at
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.twins.reading import find_twin
from twinledger.mirror.alarms import queries
from twinledger.mirror.database.versions import storing
from twinledger.mirror.episodes import renewals, scans, terms
from twinledger.mirror.episodes.checking import check_episodes, forget_episodes
from twinledger.mirror.episodes.terms import Term

RULE = "utility/rule"
HOT = WARM.replace("> 8", "> 50")


def spell(start):
    return [(start, 12.0), (start + 12, 12.0), (start + 20, 4.0)]


def steps_of(story, box):
    """Returns what happens once the rule is adopted, and the version and start of each alarm."""
    first, second, third = (partial(box.send, spell(it)) for it in (40, 80, 120))
    hot, warm = partial(box.adopt, HOT, 2), partial(box.adopt, WARM, 3)
    disable = partial(box.run, op.disable_rule(RULE))
    accept = partial(box.run, op.accept_rule(RULE, 1))
    withdraw = partial(box.run, op.disable_rule(RULE, everywhere=True))
    sell = partial(box.run, op.transfer_twin("box", "maker"), by=[UTILITY, MAKER])
    begin, go_on = (partial(box.send, it) for it in (spell(80)[:1], spell(80)[1:]))
    duration = partial(box.kept.catch_up, 11 * MINUTE_US)  # for which a held value must wait
    return {
        "versions": ([first, hot, second, warm, third, partial(box.adopt, HOT, 4)], [1, 0, 3]),
        "a pause": ([first, disable, second, accept, third], [1, 0, 1]),
        "a withdrawal": ([first, withdraw, second], [1]),
        "a sale": ([first, sell], [1]),
        "readings after its end": ([first, begin, hot, go_on, duration], [1, 1]),
    }[story]


def play(box, story, *, is_live):
    box.adopt()
    box.send([(35, 4.0)])
    box.settle()
    steps, versions = steps_of(story, box)
    for step in steps:
        step()
        if is_live:
            box.settle()
    box.restart()
    return [(it, at(40 * place)) for place, it in enumerate(versions, 1) if it]


def summary(box):
    names = ("rule_version", "start_us", "end_us", "peak", "verdict", "firings", "kind")
    return [tuple(getattr(it, name) for name in names) for it in box.alarms()]


def copy_state(box, known_height=0):
    """The mirror has all blocks, but not the records of those after a height."""
    box.writer.store_episodes(lambda store: storing.cut(store, known_height))
    box.writer.store_episodes(lambda store: storing.store_state(store, box.height))


def replay(box, known_height=0):
    blocks = box.blocks[known_height + 1 :]
    box.writer.store_episodes(lambda store: storing.store_replayed(store, blocks))


def warnings(box):
    box.settle()
    with box.view() as view:
        return queries.page(view).warnings


@pytest.mark.slow
@pytest.mark.parametrize(
    "story",
    [
        *("versions", "a pause"),
        *(
            pytest.param(it, marks=pytest.mark.full)
            for it in ("a withdrawal", "a sale", "readings after its end")
        ),
    ],
)
def test_a_mirror_that_was_down_or_is_rebuilt_has_the_alarms_of_a_live_one(box, story, tmp_path):
    with Watched(tmp_path / "live.db", tmp_path / "live", is_private=box.is_private) as live:
        starts = play(live, story, is_live=True)
        expected = summary(live)
    assert [it[:2] for it in expected] == starts
    play(box, story, is_live=False)
    assert summary(box) == expected
    box.rebuild()
    assert summary(box) == expected
    assert check_episodes(box.database) == []


@pytest.mark.slow
@pytest.mark.parametrize("story", ["versions", pytest.param("a pause", marks=pytest.mark.full)])
def test_a_new_mirror_says_that_it_lacks_earlier_terms_until_it_has_replayed_them(box, story):
    play(box, story, is_live=True)
    expected = summary(box)
    copy_state(box)
    box.rebuild()
    assert any("earlier rules" in it for it in warnings(box))
    replay(box)
    assert summary(box) == expected
    assert not warnings(box)


@pytest.mark.full
@pytest.mark.parametrize("story", ["versions", "a pause", "a withdrawal"])
def test_a_mirror_that_has_copied_the_state_after_an_outage_replays_the_terms_between(box, story):
    starts = play(box, story, is_live=False)
    (known_height,) = box.rows("SELECT min(height) + 1 FROM rule_versions")[0]
    copy_state(box, known_height)
    assert warnings(box)
    replay(box, known_height)
    assert [it[:2] for it in summary(box)] == starts


@pytest.mark.slow
def test_going_through_the_terms_again_after_a_repair_changes_no_alarm(public):
    play(public, "a pause", is_live=True)
    alarms = public.alarms()
    public.writer.store_episodes(forget_episodes)
    public.restart()
    assert public.alarms() == alarms


@pytest.mark.slow
def test_a_term_is_finished_however_many_steps_and_restarts_it_takes(public, monkeypatch):
    monkeypatch.setattr(scans, "READINGS_MAX", 1)
    monkeypatch.setattr(renewals, "EVENTS_MAX", 1)
    public.adopt()
    for start in range(40, 360, 40):
        public.send(spell(start))
    public.adopt(HOT, 2)
    for minute in range(400, 408):
        public.send([(minute, 4.0)])
        public.restart()
        for _ in range(3):
            public.keepers.step(public.keepers.both[0], public.kept.now_us())
        assert public.rows("SELECT 1 FROM episode_head WHERE unchecked > 0")
    assert [it[:2] for it in summary(public)] == [(1, at(it)) for it in range(40, 360, 40)]
    assert public.rows("SELECT rule_version FROM episode_tracks") == [(2,)]


def test_a_rule_that_follows_a_twin_has_one_term_through_its_sale(public):
    public.adopt(f"follows the twin {WARM}")
    since = public.height
    public.run(op.transfer_twin("box", "maker", rules=[f"{RULE}@1"]), by=[UTILITY, MAKER])
    public.run(op.disable_rule(RULE))
    public.run(op.end_rule(RULE, "box"), by=[MAKER])
    with public.view() as view:
        every = terms.terms_of(view, find_twin(view.state, "box"))
    assert every == {RULE: [Term(1, since, public.height)]}


@pytest.mark.slow
def test_a_rebuilt_mirror_picks_the_same_alarms_within_dead_times(private):
    private.adopt("when telemetry.heat > 8 for 10m at most once in 5h then raise warm")
    starts = range(17 * 60, 33 * 60, 120)  # some are over two days old
    for start in starts:
        private.send(spell(start))
        private.settle()
    expected = summary(private)
    assert [it[1] for it in expected] == [*map(at, starts[::3])]
    private.rebuild()
    assert summary(private) == expected


@pytest.mark.slow
def test_a_late_episode_holds_back_no_alarm_that_a_mirror_could_have_listed(private):
    private.adopt("when telemetry.heat > 8 for 10m at most once in 5h then raise warm")
    for start in (100, 40, 160):
        private.send(spell(start))
    assert [it[1] for it in summary(private)] == [at(40), at(100)]


def test_a_rebuilt_mirror_has_the_failures_of_a_replaced_version(public):
    public.adopt("when telemetry.heat > 8 then set desired.open = false on feeds")
    public.send(spell(40))
    public.adopt(HOT, 2)
    public.rebuild()
    assert [(it.name, it.rule_version) for it in public.alarms()] == [("rule-failed", 1)]


@pytest.mark.slow
def test_a_correction_after_a_version_s_end_does_not_change_its_verdicts(public):
    public.adopt()
    public.send([(it, 4.0) for it in range(60) if it not in (10, 40)])
    public.send([(10, 9.0), (40, 9.0)])
    public.adopt(HOT, 2)
    public.change(15, 4.0, 5.0)
    assert (public.alarms(), len(public.alarms("unfounded"))) == ([], 1)


def test_a_mirror_without_earlier_records_warns_even_of_a_rule_that_never_changed(public):
    play(public, "a sale", is_live=False)
    copy_state(public)
    assert any("earlier rules" in it for it in warnings(public))


@pytest.mark.slow
def test_a_late_reading_before_an_episode_of_a_disabled_rule_takes_no_alarm_away(private):
    private.adopt()
    private.send(spell(40))
    private.run(op.disable_rule(RULE))
    private.send([(38, 12.0)])
    assert [it[1] for it in summary(private)] == [at(38)]


@pytest.mark.slow
def test_a_mirror_that_was_down_has_the_failure_on_a_reading_that_is_corrected(private):
    private.adopt()
    private.send([(40, 4.0), (41, "n/a"), (42, 4.0)])
    private.change(41, "n/a", 4.0)
    assert [(it.name, it.holds) for it in private.alarms()] == [("rule-failed", False)]


@pytest.mark.slow
def test_a_null_does_not_put_an_alarm_before_a_closing_in_a_mirror_that_was_down(private):
    private.adopt()
    private.slot()
    now = (private.chain.now_us - at(0)) // MINUTE_US + 2
    private.append(time_us=at(now + 19))
    private.send([(now + 6, 12.0), (now + 12, 12.0), (now + 18, None)])
    with private.view() as view:
        version = view.twin("box").version
    private.run(op.close_alarm("box", "warm", version))
    private.append(time_us=at(now + 41))
    private.send([(now + 22, 12.0), (now + 40, 4.0)])
    assert [it[1] for it in summary(private)] == [at(now + 6)]


@pytest.mark.slow
def test_a_closed_alarm_whose_value_still_holds_stays_closed_in_a_rebuilt_mirror(private):
    private.adopt()
    private.slot()
    now = (private.chain.now_us - at(0)) // MINUTE_US + 2
    private.append(time_us=at(now + 20))
    private.send([(now, 12.0), (now + 15, 12.0)])
    (alarm,) = private.alarms()
    private.run(op.close_alarm("box", "warm", alarm.version))
    private.append(time_us=at(now + 300))
    private.rebuild()
    assert (private.alarms(), len(private.alarms("closed"))) == ([], 1)


@pytest.mark.slow
def test_a_late_reading_that_moves_the_start_of_a_closed_alarm_does_not_open_it(private):
    private.adopt()
    private.send(spell(40))
    (alarm,) = private.alarms()
    private.run(op.close_alarm("box", "warm", alarm.version))
    private.send([(38, 11.0)])
    assert (private.alarms(), [it.start_us for it in private.alarms("closed")]) == ([], [at(38)])


@pytest.mark.slow
def test_a_pause_of_its_rule_dismisses_no_earlier_silence(public):
    public.adopt("when silent(telemetry.heat) for 10m then raise quiet")
    public.append(time_us=public.chain.now_us + 60 * MINUTE_US)
    public.record("box", "heat", [(public.chain.now_us, 4.0)])
    (expected,) = summary(public)
    public.run(op.disable_rule(RULE))
    public.run(op.accept_rule(RULE, 1))
    assert summary(public) == [expected]


@pytest.mark.slow
def test_a_mirror_that_was_down_during_a_pause_has_an_earlier_unconfirmed_alarm(private):
    private.adopt()
    private.send([(40, 12.0), (52, 4.0)])
    private.run(op.disable_rule(RULE))
    private.run(op.accept_rule(RULE, 1))
    assert [it[1] for it in summary(private)] == [at(40)]


@pytest.mark.slow
def test_a_correction_during_a_pause_leaves_an_alarm_with_the_rest_of_its_episode(box):
    box.adopt()
    box.send([(0, 4.0)])
    now = (box.chain.now_us - at(0)) // MINUTE_US + 2
    box.append(time_us=at(now + 12))
    box.send([(now, 12.0), (now + 12, 12.0)])
    box.append(time_us=at(now + 13))
    box.run(op.disable_rule(RULE))
    assert len(box.alarms()) == 1
    box.append(time_us=at(now + 40))
    box.send([(now + 20, 12.0), (now + 40, 4.0)])
    box.change(now, 12.0, 4.0)
    box.change(now + 12, 12.0, 4.0)
    box.run(op.accept_rule(RULE, 1))
    expected = [(at(now + 20), at(now))]
    assert [(it.start_us, it.recorded_start_us) for it in box.alarms()] == expected
    box.rebuild()
    assert [(it.start_us, it.recorded_start_us) for it in box.alarms()] == expected


@pytest.mark.slow
def test_a_segment_that_comes_late_brings_the_alarms_of_a_replaced_version(private):
    private.adopt()
    private.send(spell(40))
    private.adopt(HOT, 2)
    private.kept.copies[[*private.files.raw][-1]] = None
    private.settle(1)
    private.settle(1)
    assert warnings(private)
    private.kept.copies.clear()
    private.settle(60)
    assert [it[:2] for it in summary(private)] == [(1, at(40))]


@pytest.mark.slow
def test_a_late_reading_that_ends_an_episode_before_its_rule_dismisses_the_alarm(private):
    private.send(spell(40)[:-1])
    private.adopt()
    private.settle(11)
    assert private.alarms()
    private.send(spell(40)[-1:])
    assert private.alarms() == []

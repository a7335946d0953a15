"""What readers get of episodes and their alarms, by their rights."""

from dataclasses import replace
from unittest.mock import patch

import pytest

from tests.support.execution.chain import UTILITY
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.episodes import GUEST, ask, at, let_guest_read, spell
from tests.support.mirror.open_alarms import open_count
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import MINUTE_US, SECOND_US
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.alarms import exposure, queries, sentences
from twinledger.mirror.alarms.answers import AlarmFilter, without_private_values
from twinledger.mirror.alarms.coverage import UNDER_WAY, WAIT_S, waits_for
from twinledger.mirror.alarms.queries import NOT_YET
from twinledger.mirror.episodes.checking import forget_episodes
from twinledger.mirror.episodes.sources import block_time_us
from twinledger.mirror.episodes.stores import destroy_private
from twinledger.mirror.episodes.tracks import Stale, Track
from twinledger.mirror.reading.view import View

pytestmark = pytest.mark.slow

RULE = "utility/rule"


def listed(box, **where):
    return ask(box, queries.page, AlarmFilter.of(**where)).items


def test_a_missed_alarm_is_listed_with_its_figures_until_it_is_closed(box):
    box.adopt()
    box.send([(it, None if it % 8 == 7 else value) for it, value in spell(0, 60)])
    (alarm,) = listed(box)
    assert (alarm.firings, alarm.rule, alarm.is_private) == (0, f"{RULE}@1", box.is_private)
    assert alarm.summary.startswith("box: warm from ")
    assert alarm.summary.endswith(" UTC, 1 hour, peak 12 (over, with gaps in the data).")
    assert ask(box, open_count) == (1, False)
    assert ask(box, queries.closable, 5) == ([("box", "warm")], False)
    box.run(op.close_alarm("box", "warm", alarm.version, "door shut"))
    (closed,) = listed(box, closed=True)
    assert (closed.alarm_id, closed.closing.reason) == (alarm.alarm_id, "door shut")
    assert (listed(box), ask(box, queries.covered, alarm)) == ((), (False, 0))


def test_a_firing_is_listed_once_before_and_after_it_is_compared_with_the_readings(public):
    public.adopt()
    public.send(spell(0, 20))
    first = ask(public, queries.groups, settles=False)
    assert ([it.newest.verdict for it in first.items], first.warnings) == (
        ["not_checked"],
        (UNDER_WAY,),
    )
    assert ask(public, waits_for, settles=False) == public.height
    assert ask(public, waits_for) is None
    public.send(spell(40, 20))
    (group,) = ask(public, queries.groups, settles=False).items
    assert (group.count, group.newest.alarm_id) == (2, None)
    assert [(it.verdict, it.value) for it in listed(public)] == [("agreed", 12.0)] * 2


def test_a_firing_that_the_readings_refute_is_dismissed(public):
    public.adopt()
    public.send([(it, 4.0) for it in range(60) if it not in (10, 40)])
    public.send([(10, 9.0), (40, 9.0)])
    (alarm,) = listed(public, dismissed=True)
    assert sentences.status(alarm) == "not borne out by the readings"
    assert (listed(public), listed(public, closed=True)) == ((), ())


def test_a_corrected_alarm_names_who_corrected_and_both_figures(box):
    box.adopt()
    box.send([(0, 9.0), (4, 99.0), (9, 10.0), (12, 9.0), (15, 4.0)])
    box.change(4, 99.0, 9.5)
    (alarm,) = listed(box)
    text = sentences.correction(alarm)
    assert text.startswith("Corrected by utility/admin, giving the reason")
    assert text.endswith("Before: 15 minutes, peak 99. After: 15 minutes, peak 10.")


def test_each_part_of_an_alarm_that_a_correction_has_split_names_the_rest(box):
    box.adopt()
    box.send([*((it, 9.0) for it in range(0, 70, 5)), (70, 4.0)])
    box.change(30, 9.0, 4.0)
    assert {sentences.correction(it).partition("After: ")[2] for it in listed(box)} == {
        "30 minutes, peak 9, and 35 minutes more in other alarms.",
        "35 minutes, peak 9, and 30 minutes more in other alarms.",
    }


def test_pages_and_groups_merge_events_with_public_and_private_alarms(private):
    private.adopt()
    private.run(op.create_twin("open", model=MODEL), op.create_twin("other", model="Other"))
    for number in range(3):
        private.send(spell(100 * number, 12) + spell(100 * number + 30, 12))
        private.record("open", "heat", [(at(it), x) for it, x in spell(100 * number, 12)])
        private.run(*(op.raise_event(it, "warm") for it in ("box", "open", "other")))

    def pages(query, where, limit):
        items, after = [], None
        while after or not items:
            page = ask(private, query, where, limit=limit, after=after, settles=not after)
            items, after = [*items, *page.items], page.next
        return items

    every = pages(queries.page, queries.OPEN, 200)
    assert (len(every), pages(queries.page, queries.OPEN, 1)) == (18, every)
    groups = pages(queries.groups, queries.OPEN, 1)
    assert [(it.newest.twin_id, it.count) for it in groups] == [
        ("other", 3),
        ("open", 6),
        ("box", 9),
    ]
    assert len(pages(queries.page, AlarmFilter.of(model="Other"), 2)) == 3
    assert len(pages(queries.page, AlarmFilter.of(rule=RULE, owner="utility"), 2)) == 9


def test_alarms_of_one_block_are_in_the_order_of_time_and_a_closing_covers_them_all(private):
    private.adopt()
    private.send([it for number in range(5) for it in spell(40 + 20 * number, 12)])
    alarms = listed(private)
    assert [it.time_us for it in alarms] == [at(130 - 20 * it) for it in range(5)]
    assert [ask(private, queries.covered, it) for it in alarms[::4]] == [(True, 0), (True, 4)]


def test_who_may_read_only_the_event_gets_no_figure(public):
    public.adopt()
    let_guest_read(public, "event")
    public.send([(it, None if it == 7 else value) for it, value in spell(0, 15, 12.25)])
    (alarm,) = ask(public, queries.page, identity=GUEST).items
    assert (alarm.episode, alarm.holds, "12.25" in str(alarm)) == (None, None, False)
    answer = ask(public, exposure.time_out_of_range, RULE, identity=GUEST)
    assert (answer.held_us, answer.complete) == (0, False)
    assert "is not known" in answer.summary


def whole_time(view, **period):
    return exposure.time_out_of_range(replace(view, must_be_whole=True), RULE, **period)


def test_time_out_of_range_is_refused_over_readings_that_the_asker_lacks(private):
    private.adopt()
    let_guest_read(private, "")
    private.send(spell(0, 20, 12.25))
    with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*box.*are private.*--partial"):
        ask(private, whole_time, identity=GUEST)
    assert ask(private, whole_time).held_us == 20 * MINUTE_US
    assert not ask(private, whole_time, from_us=at(100), to_us=at(200)).complete  # no readings


def test_time_out_of_range_is_refused_over_a_reading_on_which_the_rule_fails(public):
    public.adopt()
    public.send([(0, 12.0), (10, "ERR"), (20, 12.0), (30, 4.0)])
    with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*box is not checked.*--partial"):
        ask(public, whole_time)
    assert ask(public, whole_time, from_us=at(20), to_us=at(30)).held_us == 10 * MINUTE_US


def test_time_out_of_range_is_refused_until_the_mirror_has_checked_the_readings(public):
    public.adopt()
    public.send(spell(0, 20, 12.25))
    with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*not yet checked.*--partial"):
        ask(public, whole_time, settles=False)
    assert ask(public, whole_time).held_us == 20 * MINUTE_US


def test_time_out_of_range_is_refused_for_a_block_that_was_awaited_in_vain(public):
    public.adopt()
    public.settle()
    public.send(spell(0, 20, 12.25))

    def after_the_wait(view):
        now_us = block_time_us(view, view.height) + round(WAIT_S * SECOND_US) + 1
        return whole_time(View.open(view.connection, UTILITY.identity, now_us))

    with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*not yet checked"):
        ask(public, after_the_wait, settles=False)


def test_time_out_of_range_is_refused_over_a_period_that_is_checked_again(public):
    public.adopt()
    public.send(spell(0, 20, 12.25))
    assert ask(public, whole_time).complete

    def with_backlog(view, **period):
        backlog = [Stale(as_recorded=False, column="", from_us=at(5), to_us=at(10))]
        read = Track.of_row
        with patch.object(Track, "of_row", lambda row: replace(read(row), backlog=backlog)):
            return whole_time(view, **period)

    with pytest.raises(LedgerError, match=r"ANSWER_INCOMPLETE.*box.*still working.*--partial"):
        ask(public, with_backlog)
    assert ask(public, with_backlog, from_us=at(10), to_us=at(20)).held_us == 10 * MINUTE_US


def test_who_is_no_reader_gets_the_same_warning_with_and_without_a_private_alarm(private):
    private.adopt()
    let_guest_read(private, "")
    private.send([(0, 4.0)])

    def answers():
        page = ask(private, queries.page, identity=GUEST)
        count = ask(private, open_count, identity=GUEST)
        return page.items, page.warnings, count

    quiet = answers()
    private.send(spell(1, 20, 12.25))
    warning = "Not fully checked, since the readings are private: box."
    assert answers() == quiet == ((), (warning,), (0, False))
    assert ask(private, queries.page).warnings == ()
    (alarm,) = listed(private)
    bare = str(without_private_values(alarm))
    assert ("12.25" in str(alarm), "12.25" in bare, str(at(11)) in bare) == (
        True,
        False,
        False,
    )


def test_time_out_of_range_counts_the_parts_of_short_spells_within_a_period(box):
    box.adopt()
    box.send(spell(0, 5) + spell(20, 6) + spell(40, 8))
    box.change(22, 12.0, 3.0)
    answer = ask(box, exposure.time_out_of_range, RULE, from_us=at(2), to_us=at(43))
    (twin,) = answer.items
    assert (twin.held_us, twin.recorded_held_us) == (11 * MINUTE_US, 12 * MINUTE_US)
    assert answer.summary == f"The condition of {RULE} held for 11 minutes."
    spells = ask(box, exposure.episodes, RULE, "box", from_us=at(21)).items
    assert [(it.start_us, it.end_us) for it in spells] == [
        *((at(40), at(48)), (at(23), at(26)), (at(20), at(22)))
    ]
    empty = ask(box, exposure.time_out_of_range, RULE, from_us=at(100), to_us=at(200))
    assert (empty.complete, empty.items[0].not_checked) == (False, ("the period has no readings",))


@pytest.mark.parametrize("is_slow", [True, False], ids=["a slow clock", "a backlog"])
def test_a_command_that_old_readings_keep_back_is_trouble_unless_it_soon_follows(public, is_slow):
    def report(minutes_ago):
        public.append(time_us=public.kept.now_us())
        public.record("box", "heat", [(public.chain.now_us - minutes_ago * MINUTE_US, 12.0)])
        public.settle(3)

    public.adopt("when telemetry.heat > 8 then send stop within 5m")
    report(20)
    assert listed(public) == ()
    report(20 * is_slow)
    assert [it.kind for it in listed(public)] == ["unsent"] * is_slow
    report(0)
    assert (listed(public), len(listed(public, dismissed=True))) == ((), is_slow)


def test_a_command_that_a_trigger_leaves_out_is_trouble_without_a_further_reading(public):
    public.run(op.create_twin("tank"), op.relate("box", "feeds", "tank"))
    public.adopt("when related(feeds).telemetry.heat > 8 then send stop within 5m")
    public.record("tank", "heat", [(at(wait(public, 60) - 20), 12.0)])
    public.settle()
    public.run(op.trigger_rule(RULE, "box"))
    public.settle()
    public.settle(6)
    assert [it.kind for it in listed(public)] == ["unsent"]


def wait(box, minutes):
    """Returns the new time, in the minutes of `at`."""
    box.append(time_us=box.chain.now_us + minutes * MINUTE_US)
    return (box.kept.now_us() - at(0)) / MINUTE_US


def closing_of(alarm):
    return op.close_alarm("box", alarm.name, alarm.version, seen_at=Timestamp(alarm.seen_at_us))


def rebuild(box):
    box.writer.store_episodes(forget_episodes)
    destroy_private(box.kept.lake.folder.parent)
    box.restart()


def test_a_closing_covers_no_worse_reading_that_came_after_the_list(box):
    box.adopt()
    now = wait(box, 60)
    box.send([(now - 15 + it, 9.0) for it in range(15)])
    closing = closing_of(*listed(box))
    wait(box, 3)
    box.send([(now + 1, 30.0), (now + 2, 4.0)])
    box.run(closing)
    assert [(it.returned, it.episode.peak) for it in listed(box)] == [(True, 30)]


@pytest.mark.parametrize("rest", [[None, *[11.0] * 12, 4.0], [None] * 13 + [4.0]])
def test_an_episode_that_grows_long_enough_after_a_closing_is_open(box, rest):
    box.adopt()
    now = wait(box, 120)
    box.send([*spell(now - 90, 12), (now - 15, 12.0), (now - 14, 12.0)])
    box.run(closing_of(*listed(box)))
    wait(box, 1)
    box.send(zip((now - 13 + it for it in range(14)), rest, strict=True))
    starts = [it.episode.start_us for it in listed(box, name="warm")]
    rebuild(box)
    assert starts == [it.episode.start_us for it in listed(box, name="warm")] == [at(now - 15)]


def test_a_closing_from_a_lagging_list_covers_no_unlisted_alarm(private):
    private.adopt()
    now = wait(private, 120)
    private.send(spell(now - 90, 12))
    private.settle()
    wait(private, 1)
    private.send(spell(now - 40, 30, 40.0))
    wait(private, 1)
    private.run(closing_of(*ask(private, queries.page, settles=False).items))
    assert [it.episode.peak for it in listed(private)] == [40]


def test_a_closed_alarm_stays_closed_in_a_rebuilt_mirror_after_harmless_changes(box):
    box.adopt()
    box.send([(it, None if it % 8 == 7 else x) for it, x in spell(0, 25) if it != 5])
    box.run(closing_of(*listed(box)))
    wait(box, 1)
    box.send([(5, 11.0)])
    box.change(3, 12.0, 11.0)
    rebuild(box)
    assert (listed(box), [it.correction for it in listed(box, closed=True)]) == ((), [None])


def test_the_version_of_a_private_alarm_does_not_date_it(private):
    private.adopt()
    private.send(spell(0, 12))
    private.settle()
    private.record("box", "battery", [(at(20), 3.3)])
    assert listed(private)[0].version == ask(private, lambda it: it.twin("box").version)


def test_a_missed_alarm_about_a_related_twin_is_only_for_those_who_may_read_that(public):
    public.run(op.create_twin("secret"), op.relate("box", "feeds", "secret"))
    public.adopt("when related(feeds).telemetry.heat > 8 then raise warm")
    let_guest_read(public, "")
    public.record("secret", "heat", [(at(0), 12.0), (at(1), 4.0)])
    assert [it.verdict for it in listed(public, name="warm")] == ["missed"]
    for query in (queries.page, queries.groups):
        page = ask(public, query, identity=GUEST)
        assert (page.items, "you may not read" in page.warnings[0]) == ((), True)
    public.run(op.put_rule("secret", op.rule(f"identity:{GUEST}", [Permission.READ])))
    assert ask(public, open_count, identity=GUEST) == (1, False)


@pytest.mark.parametrize(
    "heat", ["related(feeds).telemetry.heat", "1 / (related(feeds).telemetry.heat - 12.0)"]
)
def test_no_alarm_dates_a_hidden_reading_of_a_twin_that_was_related(public, heat):
    public.run(op.create_twin("secret"), op.relate("box", "feeds", "secret"))
    let_guest_read(public, "")
    public.adopt(f"when {heat} > 8 for 10m then raise warm")
    now = wait(public, 60)
    public.run(op.unrelate("box", "feeds", "secret"))
    wait(public, 5)
    public.record(
        "secret", "heat", [(at(now - 40), 12.0), (at(now - 25), 12.0), (at(now - 20), 4.0)]
    )
    assert len(listed(public)) == 1
    assert ask(public, queries.groups, identity=GUEST).items == ()
    assert ask(public, open_count, identity=GUEST) == (0, False)


def test_no_closing_covers_or_dates_a_private_alarm_that_waits_after_a_restart(private):
    private.adopt()
    now = wait(private, 60)
    private.send(spell(now - 50, 12))
    private.settle()
    private.send([(wait(private, 1), 30.0)])
    wait(private, 30)
    private.kept.catch_up()
    while private.keepers.step(private.keepers.both[1], *[private.kept.now_us()] * 2):
        pass
    with pytest.raises(LedgerError, match="still checking"):
        closing_of(*ask(private, queries.page, settles=False).items)
    wait(private, 2)
    assert [it.seen_at_us != NOT_YET for it in listed(private)] == [True, True]


def test_a_closing_does_not_say_when_a_private_silence_began(private):
    private.adopt("when silent(telemetry.heat) for 10m then raise quiet")
    private.send([(wait(private, 1), 4.0)])
    private.settle(10.2)
    assert listed(private)[0].seen_at_us == NOT_YET
    private.settle(7.3)
    now_us = private.kept.now_us()
    assert listed(private)[0].seen_at_us == now_us - now_us % MINUTE_US


def test_the_closing_of_an_event_covers_no_private_alarm_that_opened_after_the_list(private):
    private.adopt()
    now = wait(private, 60)
    private.send([(now - 50, 4.0)])
    private.run(op.raise_event("box", "warm"))
    closing = closing_of(*listed(private))
    wait(private, 1)
    private.send(spell(now - 40, 12))
    private.run(closing)
    assert [it.is_private for it in listed(private)] == [True]


def test_an_old_closing_that_is_sent_again_leaves_an_alarm_that_has_returned(box):
    box.adopt()
    now = wait(box, 60)
    box.send([(now - 20, 12.0), (now - 1, 12.0)])
    box.run(closing := closing_of(*listed(box)))
    wait(box, 130)
    box.send([(now + 60, 12.0), (now + 120, 12.0), (now + 125, 4.0)])
    box.run(closing)
    assert [it.returned for it in listed(box)] == [True]
    box.run(closing_of(*listed(box)))
    assert listed(box) == ()


@pytest.mark.parametrize("name", ["warm", "damp"])
def test_a_public_alarm_waits_only_for_private_rules_that_raise_its_name(private, name):
    private.adopt()
    private.adopt(f"when telemetry.water > 5 then raise {name}", name="other")
    private.send([(wait(private, 1), 1.0)], "water")
    private.settle()
    now = wait(private, 60)
    private.record("box", "heat", [(at(it), value) for it, value in spell(now - 30, 12)])
    while private.keepers.step(private.keepers.both[0], private.kept.now_us()):
        pass
    (alarm,) = ask(private, queries.page, settles=False).items
    assert (alarm.seen_at_us == NOT_YET) == (name == "warm")


def test_a_firing_in_the_block_that_accepts_its_version_is_listed_once(public):
    public.adopt("when telemetry.heat > 80 then raise warm")
    public.send([(0, 4.0)])
    public.settle()
    rule = definition(
        "edition 2 when telemetry.heat > 8 then raise warm", "rule", f'model "{MODEL}"'
    )
    public.run(*adopted(rule, version=2), op.record("box", {"heat": [(at(5), 12.0)]}))
    assert [it.verdict for it in listed(public)] == ["agreed"]


def test_an_upload_of_old_readings_does_not_hide_the_alarm_that_holds(box):
    box.adopt()
    box.send(spell(200, 20, 30.0)[:-1])
    box.settle()
    box.send([(it, None if it == 7 else x) for it, x in spell(0, 15)])
    (group,) = ask(box, queries.groups).items
    assert (group.newest.episode.peak, group.latest.episode.peak, group.latest.holds) == (
        12,
        30,
        True,
    )


def test_time_out_of_range_tells_what_rests_on_gaps_and_what_has_no_readings(box):
    box.adopt()
    box.send([(0, 4.0), (1, 12.0), (1200, 4.0), (1201, 4.0)])
    answer = ask(box, exposure.time_out_of_range, RULE, from_us=at(0), to_us=at(1202))
    assert (answer.held_us, answer.gap_us, answer.complete) == (1199 * MINUTE_US,) * 2 + (False,)
    assert answer.summary.endswith("Up to 19 hours and 59 minutes of that had no readings.")
    answer = ask(box, exposure.time_out_of_range, RULE, from_us=at(1200), to_us=at(2000))
    assert answer.items[0].not_checked == ("a part of the period has no readings",)
    assert ask(box, exposure.time_out_of_range, RULE, from_us=at(1200), to_us=at(1230)).complete


def test_a_closed_alarm_returns_if_a_correction_makes_it_worse_and_only_then(box):
    box.adopt()
    box.send(spell(0, 15))
    box.run(closing_of(*listed(box)))
    box.change(2, 12.0, 11.0)
    assert listed(box) == ()
    box.change(3, 12.0, 120.0)
    assert [(it.returned, it.episode.peak) for it in listed(box)] == [(True, 120)]


def test_the_end_of_a_version_adds_no_time_to_its_alarm(box):
    box.adopt()
    box.send(spell(0, 21)[:-1])
    box.settle()
    box.adopt("when telemetry.heat > 50 for 10m then raise warm", version=2)
    assert [(it.episode.held_us, it.episode.gaps) for it in listed(box)] == [(20 * MINUTE_US, 0)]


def test_a_contract_s_notice_about_a_corrected_duration_is_dismissed(public):
    public.adopt("follows the twin when telemetry.heat > 8 for 10m then raise warm")
    public.send(spell(0, 15))
    public.change(3, 12.0, 11.0)
    assert [it.name for it in listed(public)] == ["warm"]
    assert [it.name for it in listed(public, dismissed=True)] == ["rule-failed"]


def test_a_silence_grows_while_it_lasts(box):
    box.adopt("when silent(telemetry.heat) for 2m then raise quiet")
    box.send([(wait(box, 1), 1.0)])
    box.settle(9)
    assert [it.episode.held_us // MINUTE_US for it in listed(box)] == [9]


def test_a_total_that_is_reached_already_is_an_alarm_when_its_rule_is_accepted(box):
    box.send(spell(0, 25) + spell(60, 25))
    box.adopt("when telemetry.heat > 8 for 45m in total then raise spoiled")
    assert [it.episode.held_us for it in listed(box)] == [50 * MINUTE_US]


def test_a_closed_alarm_returns_even_if_its_end_comes_with_the_readings_that_go_on(box):
    box.adopt()
    now = wait(box, 30)
    box.send([(now - 11, 9.0), (now, 9.0)])
    box.run(closing_of(*listed(box)))
    wait(box, 50)
    box.send([(now + 10, 9.0), (now + 40, 9.0), (now + 44, 4.0)])
    assert [(it.returned, it.holds) for it in listed(box)] == [(True, False)]


@pytest.mark.parametrize("minutes", [0, 40])
def test_a_mirror_that_was_down_has_a_corrected_alarm_only_if_it_had_been_due(private, minutes):
    private.adopt()
    private.send([(start := wait(private, 1), 90.0)])
    wait(private, minutes)
    private.change(start, 90.0, 4.0)
    now = wait(private, 300)
    private.send([(now - 1, 9.0), (now, 4.0)])
    assert [it.correction.before.peak for it in listed(private)] == [90] * bool(minutes)


def test_a_private_alarm_is_not_closed_while_a_later_version_is_still_to_be_checked(private):
    private.adopt()
    private.slot()
    private.settle()
    private.send(spell(0, 12))
    wait(private, 5)
    private.adopt("when telemetry.heat > 9 for 10m then raise warm", version=2)
    private.send(spell(100, 20, 40.0))
    wait(private, 5)
    private.restart()
    private.kept.catch_up()
    while not (alarms := ask(private, queries.page, settles=False).items):
        for keeper in private.keepers.both:
            private.keepers.step(keeper, private.kept.now_us())
    with pytest.raises(LedgerError, match="still checking"):
        closing_of(*alarms)
    private.run(closing_of(listed(private)[0]))
    assert listed(private) == ()

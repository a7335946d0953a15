"""Which twins need attention, and what the lack of an alarm says about the others."""

import pytest

from tests.support.execution.chain import UTILITY, signer
from tests.support.execution.legs import handing
from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import (
    GUEST,
    NOW,
    QUARANTINE,
    RECENT,
    WARM,
    ask,
    at,
    let_guest_read,
    spell,
)
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.alarms import conditions, silent_twins
from twinledger.mirror.alarms.conditions import Calm
from twinledger.mirror.reading.filtering.filters import parse_search
from twinledger.portal.explorer import conditions as wording
from twinledger.portal.explorer.pages import twin_table

NEWCOMER = "utility/driver"


def condition(box, twin_id="box", **options):
    return ask(box, conditions.of_twins, [twin_id], **options)[twin_id]


def troubled(box, search="", **options):
    return ask(box, conditions.troubled, parse_search(search), **options).twin_ids


def words_of(box, **options):
    it = ask(box, wording.of_twins, ["box"], **options)["box"]
    return [wording.headline(it), *wording.causes(it)]


def test_a_twin_is_clear_only_if_a_rule_watches_recent_readings(box):
    assert condition(box).calm is Calm.UNWATCHED
    assert not ask(box, silent_twins.outlook).has_rules
    box.adopt()
    assert condition(box).calm is Calm.EMPTY
    assert ask(box, silent_twins.outlook).silent == ["box"]
    box.send([(0, 4.0), (10, 4.0)])
    assert (condition(box).calm, condition(box).silence.since_us) == (Calm.STALE, at(10))
    assert ask(box, silent_twins.outlook).silent == ["box"]
    box.send(RECENT)
    assert (condition(box).calm, condition(box).is_troubled) == (Calm.CLEAR, False)
    assert ask(box, silent_twins.outlook) == (True, True, True, True, [])


def test_fresh_readings_of_another_series_do_not_hide_a_stale_watched_one(public):
    public.adopt()
    public.send([(0, 4.0), (10, 4.0)])
    public.send(RECENT, series="speed")
    assert condition(public).silence == ("box", "telemetry/heat", at(10))


@pytest.mark.parametrize(("days", "silent"), [(3, []), (6, ["box"])])
def test_a_single_reading_is_stale_after_five_days(public, days, silent):
    public.adopt()
    public.send([(NOW - days * 24 * 60, 4.0)])
    assert ask(public, silent_twins.outlook).silent == silent


def test_readings_that_wait_for_their_check_are_not_called_clear(public):
    public.adopt()
    public.send(RECENT)
    assert condition(public, settles=False).calm is Calm.NOT_CHECKED
    assert ask(public, conditions.troubled, settles=False).doubts


@pytest.mark.parametrize(
    ("paths", "calm"), [(["telemetry"], Calm.HIDDEN), (["event"], Calm.NOT_CHECKED)]
)
def test_a_reader_without_the_alarms_or_the_readings_is_not_told_that_all_is_well(
    public, paths, calm
):
    public.adopt()
    public.send([(0, 4.0), (10, 4.0)])
    let_guest_read(public, *paths)
    assert condition(public, identity=GUEST).calm is calm
    assert bool(condition(public, identity=GUEST).silence) == (paths == ["telemetry"])
    assert not ask(public, silent_twins.outlook, identity=GUEST).sees_all


def test_a_new_reader_is_not_told_that_a_series_has_no_reading_yet(private):
    private.adopt()
    private.run(op.admit_identity(NEWCOMER, signer(NEWCOMER).key.public_key, Role.OPERATOR))
    private.run(op.create_twin("late", model=MODEL))
    private.run(op.bind_series("late", ["heat"], ["identity:utility/admin"]))
    private.send(RECENT[:2], twin_id="late")
    readers = ["identity:utility/admin", f"identity:{NEWCOMER}"]
    private.run(op.bind_series("late", ["heat"], readers, replaces=True))
    assert condition(private, "late", identity=NEWCOMER).silence is None


def test_a_hidden_alarm_or_mark_changes_nothing_that_its_reader_gets(box):
    box.adopt(WARM if box.is_private else QUARANTINE)
    box.send(RECENT[:1])
    let_guest_read(box, "reported/name")
    before = words_of(box, identity=GUEST), troubled(box, identity=GUEST)
    box.send(spell(NOW - 19, 15))
    assert troubled(box) == ["box"]
    assert (words_of(box, identity=GUEST), troubled(box, identity=GUEST)) == before
    assert before == (["Condition hidden"], [])


def test_a_mark_outlasts_its_alarm_until_somebody_changes_it(public):
    public.adopt(QUARANTINE)
    public.send(spell(NOW - 30, 20))
    headline, cause = words_of(public)
    assert headline == "Quality: quarantined · Alarm: warm"
    assert cause.startswith("Heat above 8 for 20 minutes from ")
    assert cause.endswith(", at worst 12 (it has ended).")
    public.run(op.close_alarm("box", "warm", condition(public).alarms[0].newest.version))
    assert words_of(public)[:2] == ["Quality: quarantined", f"{cause} That alarm was closed."]
    assert troubled(public) == ["box"]
    public.run(op.update_twin("box", set={"quality": "released"}))
    assert (words_of(public), troubled(public)) == (["No open alarm"], [])


def test_a_value_that_a_rule_sets_without_an_alarm_or_computes_is_no_mark(public):
    public.adopt('when telemetry.heat > 8 then set mode = "cooling"', name="quiet")
    public.adopt("when telemetry.heat > 8 then raise warm set worst = telemetry.heat")
    public.send(spell(NOW - 3, 2))
    assert (condition(public).marks, len(condition(public).alarms)) == ((), 1)


def test_a_thing_that_is_reported_lost_needs_attention_until_it_is_handed_on(public):
    def hand(receiver, minute):
        operation, by = handing(public.chain, receiver, at(minute), "box")
        public.run(operation, by=by)

    hand("maker", 0)
    public.run(op.report_custody("box", "maker", "not on the truck", lost=True))
    assert (troubled(public), words_of(public)[0]) == (["box"], "Reported lost")
    hand("utility", NOW)
    assert (troubled(public), condition(public).is_troubled) == ([], False)


def test_an_alarm_that_goes_on_comes_first_and_a_filter_applies_to_any_value(box):
    box.adopt()
    box.run(*(op.create_twin(it, model=MODEL, set={"lot": it}) for it in ("a", "b")))
    box.send(spell(0, 20)[:-1], twin_id="a")
    box.send(spell(0, 20), twin_id="b")
    assert troubled(box) == ["a", "b"]
    assert (troubled(box, "lot=b"), troubled(box, "lot=c")) == (["b"], [])


@pytest.mark.parametrize("alarmed", [0, 3, 25, 27, 55])
def test_the_pages_of_the_list_have_each_twin_once_and_the_troubled_ones_first(public, alarmed):
    every = [f"t{it:02}" for it in range(55)]
    first = every[len(every) - alarmed :]
    public.run(*map(op.create_twin, every), *(op.raise_event(it, "leak") for it in first))
    query, listed = twin_table.Query([], twin_table.BY_CONDITION, [], False, None), []
    while query.after or not listed:
        page = ask(public, twin_table.load, query, identity=UTILITY.identity).page
        listed += [it.id for it in page.items]
        query = query._replace(after=page.next)
    assert sorted(listed[:alarmed]) == first
    assert listed[alarmed:] == ["box", *every[: len(every) - alarmed]]


def test_the_list_refuses_a_cursor_of_another_order(public):
    with pytest.raises(LedgerError) as refusal:
        ask(public, twin_table.load, twin_table.Query([], twin_table.BY_CONDITION, [], False, "²"))
    assert refusal.value.code is Code.BAD_CURSOR


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("telemetry.heat > 8 || telemetry.heat < 2", "Heat outside 2 to 8 "),
        ("telemetry.heat > 8 || telemetry.heat <= 2", "Heat above 8 or heat at or below 2 "),
        ("telemetry.heat > 8 && (telemetry.heat <= 20 || telemetry.heat > 30)", "Warm "),
        ("telemetry.heat * 2 > 8", "Warm "),
    ],
)
def test_a_cause_is_worded_only_if_that_cannot_mislead(public, text, expected):
    public.adopt(f"when {text} then raise warm")
    public.send(spell(NOW - 3, 2))
    assert words_of(public)[1].startswith(expected)


@pytest.fixture
def silent(public):
    """Returns the twins that the overview names."""
    return lambda: ask(public, silent_twins.outlook).silent


def test_any_series_that_a_rule_reads_can_be_stale(public, silent):
    public.adopt("when telemetry.heat > 8 || telemetry.wet > 80 then raise bad")
    public.send(RECENT)
    public.send([(0, 4.0), (10, 4.0)], series="wet")
    assert (condition(public).silence.key, silent()) == ("telemetry/wet", ["box"])


def test_a_field_is_missing_stale_or_recent_with_its_series(public, silent):
    public.adopt("when telemetry.env.heat > 8 then raise warm")
    public.send([(0, {"heat": 4.0}), (10, {"heat": 4.0})], series="env")
    assert (condition(public).calm, silent()) == (Calm.STALE, ["box"])
    public.send([(NOW - 10, {"wet": 4.0})], series="env")
    assert condition(public).calm is Calm.EMPTY
    public.send([(NOW, {"heat": 4.0})], series="env")
    assert (condition(public).calm, silent()) == (Calm.CLEAR, [])


def test_a_recent_field_of_a_private_series_makes_no_suspect(private, monkeypatch):
    private.adopt("when telemetry.heat.core > 8 then raise warm")
    private.send([(NOW, {"core": 4.0})])
    monkeypatch.setattr(silent_twins, "_IN_VAIN_MAX", 0)
    assert ask(private, silent_twins.outlook).is_whole


def test_a_rule_without_its_limit_or_its_probe_is_not_called_clear(public, silent):
    public.adopt("when related(probe).telemetry.heat > reported.limit then raise warm")
    public.run(op.create_twin("p1"), op.relate("box", "probe", "p1"))
    assert condition(public).silence == ("box", "reported/limit", None)
    assert silent() == ["box"]
    public.run(op.update_twin("box", set={"limit": 8}))
    assert words_of(public) == ["No readings", "No reading of heat from p1 yet."]
    assert silent() == ["box"]
    public.send(RECENT, twin_id="p1")
    assert (condition(public).calm, silent()) == (Calm.CLEAR, [])
    public.run(op.unrelate("box", "probe", "p1"))
    assert (condition(public).calm, silent()) == (Calm.EMPTY, ["box"])


def test_a_twin_whose_rule_reads_no_series_is_silent_once_all_its_series_are(box):
    box.adopt("when has(reported.fault) then raise broken")
    assert ask(box, silent_twins.outlook).silent == []
    box.send([(0, 4.0), (10, 4.0)])
    assert ask(box, silent_twins.outlook).silent == ["box"]
    box.send(RECENT)
    assert ask(box, silent_twins.outlook).silent == []


def test_every_silent_twin_of_a_large_fleet_is_found_without_examining_the_others(box, monkeypatch):
    box.adopt()
    box.send(RECENT)
    twin_ids = [f"box-{number:02}" for number in range(90)]
    box.run(*(op.create_twin(each, model=MODEL) for each in twin_ids))
    for twin_id in twin_ids[:30]:
        box.send(RECENT, twin_id=twin_id)
    for twin_id in twin_ids[30:40]:
        box.send([(0, 4.0), (10, 4.0)], twin_id=twin_id)
    monkeypatch.setattr(silent_twins, "_IN_VAIN_MAX", 1)
    outlook = ask(box, silent_twins.outlook)
    assert (outlook.silent, outlook.is_whole) == (twin_ids[30:], True)
    first = ask(box, silent_twins.outlook, limit=5)
    assert (first.silent, first.is_whole) == (twin_ids[30:35], False)


def test_a_value_whose_presence_a_rule_tests_may_be_missing(public):
    public.adopt("when has(reported.fault) && telemetry.heat > 8 then raise warm")
    public.send(RECENT)
    assert condition(public).calm is Calm.CLEAR


def test_one_old_sample_does_not_hide_a_silence(box):
    box.adopt()
    box.send([(-400 * 24 * 60, 4.0)])
    box.send([(100 + it, 4.0) for it in range(60)])
    assert condition(box).calm is Calm.STALE
    assert ask(box, silent_twins.outlook).silent == ["box"]


def test_rules_that_bind_no_twin_neither_make_nor_hide_a_mark(public, monkeypatch):
    monkeypatch.setattr(conditions, "_RULES_MAX", 2)
    public.adopt(QUARANTINE)
    public.send(spell(NOW - 30, 20))
    public.run(op.close_alarm("box", "warm", condition(public).alarms[0].newest.version))
    for name in "abc":
        public.adopt(QUARANTINE, name=name, scope='model "Other"')
    assert ask(public, conditions.troubled) == (["box"], False, [])
    monkeypatch.setattr(conditions, "_RULES_MAX", 1)
    assert ask(public, conditions.troubled).doubts == [conditions.TOO_MANY]


def test_a_reader_who_could_miss_a_mark_is_told_so(public):
    public.adopt(QUARANTINE)
    public.send(RECENT)
    let_guest_read(public, "event", "telemetry")
    assert condition(public, identity=GUEST).calm is Calm.HIDDEN


def test_one_twin_with_many_alarms_does_not_push_another_off_the_list(public):
    public.run(op.create_twin("other"), op.raise_event("other", "leak"))
    public.run(*(op.raise_event("box", f"fault{it}") for it in range(9)))
    assert ask(public, conditions.troubled, limit=2) == (["box", "other"], False, [])


def test_the_worst_value_is_left_out_if_it_may_be_of_a_series_that_was_in_order(public):
    public.adopt("when telemetry.heat > 8 || telemetry.wet > 80 then raise bad")
    public.send(RECENT[:1])
    public.send([(NOW - 10, 99.0), (NOW, 50.0)], series="wet")
    assert "worst" not in words_of(public)[1]


def test_an_alarm_that_a_correction_has_split_is_not_worded_as_confirmed(public):
    public.adopt()
    public.send(spell(NOW - 30, 15))
    public.settle()
    public.change(NOW - 23, 12.0, 4.0)
    assert words_of(public)[1].endswith("As corrected, that is too little for its rule.")


def test_the_list_puts_a_silent_twin_behind_the_troubled_ones(public):
    public.adopt()
    public.run(op.create_twin("a"), op.create_twin("z"), op.raise_event("z", "leak"))
    query = twin_table.Query([], twin_table.BY_CONDITION, [], False, None)
    assert [it.id for it in ask(public, twin_table.load, query).page.items] == ["z", "box", "a"]


def test_a_series_whose_presence_a_rule_tests_must_still_have_recent_readings(public):
    public.adopt("when has(telemetry.heat) && telemetry.heat > 8 then raise warm")
    public.send(RECENT, series="speed")
    assert condition(public).calm is Calm.EMPTY
    public.send([(0, 4.0), (10, 4.0)])
    assert condition(public).silence == ("box", "telemetry/heat", at(10))


def test_a_door_that_opened_once_and_a_fault_that_was_never_set_are_no_silence(public):
    public.adopt("when telemetry.door == true || reported.fault == true then raise open")
    public.send([(NOW - 181, False), (NOW - 180, False)], series="door")
    assert condition(public).calm is Calm.CLEAR


def test_the_mark_of_a_replaced_version_is_still_said_to_be_hidden(public):
    public.adopt(QUARANTINE)
    public.send(spell(NOW - 30, 20))
    public.run(op.close_alarm("box", "warm", condition(public).alarms[0].newest.version))
    public.adopt(version=2)
    let_guest_read(public, "event", "telemetry")
    assert condition(public, identity=GUEST).calm is Calm.HIDDEN


def test_the_order_does_not_tell_a_reader_of_events_which_alarm_goes_on(public):
    public.adopt()
    public.run(op.create_twin("later", model=MODEL))
    public.send(spell(0, 20)[:-1])
    public.send(spell(0, 20), twin_id="later")
    let_guest_read(public, "event")
    public.run(op.put_rule("later", op.rule(f"identity:{GUEST}", [Permission.READ], path="event")))
    assert troubled(public) == ["box", "later"]
    assert troubled(public, identity=GUEST) == ["later", "box"]


def test_a_twin_that_never_reported_is_named_among_others_that_do(public, silent):
    public.adopt()
    public.run(op.create_twin("mute", model=MODEL))
    public.send(RECENT)
    assert silent() == ["mute"]

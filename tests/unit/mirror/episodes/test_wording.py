"""The status texts of alarms whose rule was replaced, or whose readings were corrected."""

import pytest

from tests.support.execution.chain import MAKER, UTILITY, key_proof, signer
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.alarms import correctors, exposure, queries, sentences
from twinledger.mirror.alarms.answers import without_private_values
from twinledger.mirror.causes import queries as causes

pytestmark = pytest.mark.slow

GUEST, RULE = "maker/guest", "utility/rule"
TRIP = [(-5, 4.0), (0, 9.0), (5, 99.0), (10, 10.0), (15, 4.0), (20, 4.0)]
HOTTER = "when telemetry.heat > 8.5 for 5m then raise warm"
TOTAL = "when telemetry.heat > 8 for 15m in total then raise warm"


def ask(box, query, *args, identity=UTILITY.identity, **kwargs):
    box.settle()
    with box.view(identity) as view:
        return query(view, *args, **kwargs)


def listed(box):
    return ask(box, queries.page).items


def replaced(box, *body):
    box.adopt(*body)
    box.send(TRIP)
    box.settle()
    box.adopt(HOTTER, version=2)
    box.settle()


def first(box, identity=UTILITY.identity):
    (alarm,) = (it for it in ask(box, queries.page, identity=identity).items if "@1" in it.rule)
    return alarm


@pytest.mark.parametrize("body", [(), (TOTAL,)], ids=["episode", "total"])
def test_the_alarm_of_a_replaced_version_says_that_its_readings_were_corrected(box, body):
    replaced(box, *body)
    assert not first(box).is_outdated
    box.change(5, 99.0, 9.5)
    alarm = first(box)
    assert (alarm.is_outdated, alarm.episode.peak) == (True, 99)
    assert alarm.summary.endswith("(over, figures may be outdated).")
    assert sentences.outdated(alarm, "this list").endswith("this list has the present figures.")
    bare = without_private_values(alarm)
    assert (bare.is_outdated, "outdated" in bare.summary) == (not box.is_private,) * 2


def test_a_correction_that_is_taken_back_after_the_replacement_outdates_an_alarm(box):
    box.adopt()
    box.send(TRIP)
    box.change(5, 99.0, 9.5)
    box.adopt(HOTTER, version=2)
    assert not first(box).is_outdated
    box.change(5, 9.5, 99.0)
    assert (first(box).is_outdated, first(box).episode.peak) == (True, 10)


def test_only_a_correction_in_or_next_to_its_episode_outdates_an_alarm(box):
    replaced(box)
    box.change(20, 4.0, 5.0)
    assert not first(box).is_outdated
    box.change(-5, 4.0, 9.0)
    assert first(box).is_outdated


def test_only_a_late_reading_in_its_episode_outdates_an_alarm(box):
    replaced(box)
    box.send([(-3, 4.0), (17, 4.0)])
    assert not first(box).is_outdated
    box.send([(2, 4.0)])
    assert (first(box).is_outdated, first(box).episode.peak) == (True, 99)


@pytest.mark.parametrize("step", ["disabled", "bound again"])
def test_an_alarm_that_follows_corrections_is_not_outdated(box, step):
    box.adopt()
    box.send(TRIP)
    box.settle()
    if step == "disabled":
        box.run(op.disable_rule(RULE))
    else:
        box.adopt(HOTTER, version=2)
        box.run(op.accept_rule(RULE, 1))
    box.change(5, 99.0, 9.5)
    assert (first(box).is_outdated, first(box).episode.peak) == (False, 10)


def test_a_private_alarm_stays_current_if_the_next_version_reads_no_private_series(private):
    private.adopt()
    private.send(TRIP)
    private.adopt("when telemetry.damp > 8 then raise warm", version=2)
    private.change(5, 99.0, 9.5)
    private.settle()
    private.change(5, 9.5, 99.0)
    assert (first(private).is_outdated, first(private).episode.peak) == (False, 99)


def test_a_reader_without_the_figures_does_not_learn_of_the_correction(public):
    replaced(public)
    key = signer(GUEST).key.public_key
    admission = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
    public.run(admission, by=[MAKER])
    right = op.rule(f"identity:{GUEST}", [Permission.READ], path="event/warm")
    public.run(op.put_rule("box", right))
    public.change(5, 99.0, 9.5)
    assert (first(public).is_outdated, first(public, GUEST).is_outdated) == (True, False)


def test_a_list_looks_for_no_terms_of_a_rule_with_one_version(public, monkeypatch):
    public.adopt()
    public.send(TRIP)
    public.settle()
    monkeypatch.setattr(correctors, "terms", None)
    assert len(listed(public)) == 1


def test_a_group_shows_the_version_that_has_followed_an_excursion_to_its_end(box):
    box.adopt()
    box.send([(0, 9.0), (5, 9.0), (10, 9.0)])
    box.settle()
    box.adopt(HOTTER, version=2)
    box.send([(15, 9.0), (20, 9.0), (25, 4.0)])
    (group,) = ask(box, queries.groups).items
    alarm = group.latest or group.newest
    assert (group.count, alarm.rule) == (2, f"{RULE}@2")
    assert alarm.summary.endswith("25 minutes, peak 9 (over).")
    assert ask(box, queries.covered, alarm) == (True, 0)


@pytest.mark.parametrize("body", [(), (TOTAL,)], ids=["episode", "total"])
def test_what_a_correction_has_left_too_short_is_not_called_unconfirmed(box, body):
    box.adopt(*body)
    box.send(TRIP)
    box.settle()
    box.change(0, 9.0, 4.0)
    box.change(10, 10.0, 4.0)
    (alarm,) = listed(box)
    assert (alarm.episode.confirmed, alarm.episode.is_too_short) == (False, True)
    assert sentences.status(alarm) == "over, corrected"


def test_a_corrected_episode_that_lasts_only_by_a_value_that_holds_is_unconfirmed(box):
    box.adopt()
    box.send(TRIP)
    box.settle()
    box.change(0, 9.0, 4.0)
    assert sentences.status(*listed(box)) == "over, unconfirmed, corrected"


def test_a_short_episode_with_a_gap_is_not_called_unconfirmed(public):
    public.adopt("when telemetry.heat > 8 for 1h then raise warm")
    public.send([(0, 9.0), (20, 4.0), (30, 9.0), (100, 4.0)])
    spells = ask(public, exposure.episodes, RULE, "box").items
    assert ["unconfirmed" in sentences.remarks(it) for it in spells] == [True, False]


@pytest.mark.parametrize("more", ["", "set spoilt = true"], ids=["raises", "acts"])
def test_an_unknown_duration_is_left_to_the_mirror_only_if_the_rule_only_raises(public, more):
    public.adopt(f"when telemetry.heat > 8 for 10m then raise warm {more}")
    public.send(TRIP)
    public.change(5, 99.0, 9.5)
    (firing,) = ask(public, causes.firings, failed=True).items
    assert firing.left_to_mirror == (not more)
    assert ask(public, causes.left_to_mirror, firing.height).total() == (not more)

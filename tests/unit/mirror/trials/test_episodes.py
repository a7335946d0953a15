"""A trial lists the episodes that the mirror would keep, and never hides what it did not check."""

import random

import pytest

from tests.support.execution.chain import MAKER, key_proof, signer
from tests.support.execution.ruling import MODEL
from tests.support.mirror.episodes import WARM, Watched, at
from tests.support.twins.build import model, telemetry
from twinledger.client import operations as op
from twinledger.core.ledger.limits import MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.episodes import readings
from twinledger.mirror.reading.series import past_values
from twinledger.mirror.trials import history
from twinledger.mirror.trials.replaying import try_rule

OTHER, GUEST = "maker/admin", "maker/guest"
SPELLS = [(0, 5.0), (5, 9.0), (10, 12.0), (15, 9.0), (20, 5.0), (25, 9.0), (27, 5.0), (60, 10.0)]


@pytest.fixture
def world(request, tmp_path):
    is_private = getattr(request, "param", "") == "private"
    with Watched(tmp_path / "mirror.sqlite", tmp_path / "lake", is_private=is_private) as world:
        yield world


def tried(world, body=WARM, since_us=0, by="utility/admin", **options):
    world.settle()
    with world.view(by) as view:
        return try_rule(view, f'rule r for model "{MODEL}" {body}', since_us=since_us, **options)


def minutes_of(trial):
    return [(each.time_us - at(0)) // MINUTE_US for each in trial.outcomes]


@pytest.mark.slow
@pytest.mark.parametrize("world", ["public", "private"], indirect=True)
@pytest.mark.parametrize(
    "body", [WARM, pytest.param("when silent(heat) for 7m then raise mute", marks=pytest.mark.full)]
)
def test_the_episodes_of_any_period_are_those_that_the_mirror_keeps(world, body, monkeypatch):
    monkeypatch.setattr(history, "_ROWS_AT_ONCE", 25)
    rng = random.Random(3)
    samples = [(it, rng.choice([5.0, 9.0, 11.0, 12.0, None])) for it in rng.sample(range(400), 70)]
    for start in range(0, len(samples), 35):
        world.send(samples[start : start + 35])
    world.change(*next(it for it in samples if it[1] == 5.0), 14.0)
    world.adopt(body.replace("(heat", "(telemetry.heat"))
    kept = [it for it in world.episodes() if it.state == "held"]
    longest = max(kept, key=lambda it: it.held_us)
    for since_us, until_us in ((0, at(9_000)), (longest.start_us + 1, longest.start_us + 2)):
        trial = tried(world, body, since_us, until_us=until_us)
        assert trial.complete == (not trial.not_checked)
        assert [
            (it.start_us, it.end_us, it.minutes, it.peak, it.gaps, it.confirmed, it.lasted)
            for it in trial.episodes
        ] == [
            (*it[:2], it.held_us / MINUTE_US, it.peak, it.gaps, it.confirmed, it.lasted)
            for it in kept
            if it.overlaps(since_us, until_us)
        ]


def test_late_samples_and_corrections_count_at_their_own_times(world):
    for sample in reversed(SPELLS):
        world.send([sample])
    assert minutes_of(tried(world)) == [15, 70]
    world.change(10, 12.0, 2.0)
    trial, recorded = tried(world), tried(world, as_recorded=True)
    assert (minutes_of(trial), trial.episode_count, trial.lasting_episodes) == ([70], 4, 0)
    assert (recorded.late_samples, recorded.episodes) == (7, trial.episodes)


def test_a_duration_fires_by_its_episodes_unless_the_ledger_is_asked(world):
    """Late blips fire on the ledger, and dropouts keep it from firing."""
    world.send([(0, 5.0), (10, 5.0), (20, 5.0), (30, 9.0), (35, None), (38, 9.0), (41, 5.0)])
    world.send([(9, 9.0), (19, 9.0)])

    def fired(body=WARM, **options):
        outcomes = tried(world, body, **options).outcomes
        return [
            ((it.time_us - at(0)) // MINUTE_US, it.height)
            for it in outcomes
            if it.verdict == "fired"
        ]

    assert (fired(), fired(each_sample=True)) == ([(40, world.height - 1)], [])
    assert fired(as_recorded=True) == [(19, world.height)]
    rare = tried(world, "when heat > 8 for 1m at most once in 15m then raise warm")
    assert (minutes_of(rare), rare.failures, rare.in_dead_time) == ([10, 31, 35], 1, 1)
    once = "when heat > 8 && !has(reported.seen) for 1m then set seen = true"
    assert [minute for minute, _ in fired(once)] == [10]


def test_as_recorded_a_requirement_judges_a_correction_as_a_transaction(world):
    world.send([(0, 1.0), (5, 2.0), (10, 30.0)])
    world.change(5, 2.0, 40.0)
    trial = tried(world, "require !has(heat) || heat < 35")
    assert ([it.height for it in trial.outcomes], trial.complete) == ([world.height], True)
    world.change(10, 30.0, 3.0)  # it might mend the counter
    counter = tried(world, "require !has(before.heat) || heat >= before.heat")
    assert (counter.complete, "mends its series" in counter.notes[-1]) == (False, True)


def test_a_short_list_has_the_episodes_that_lasted_and_all_count_for_a_total(world):
    world.send([(-9, 9.0), (-8, 5.0), *SPELLS])
    (episode,) = tried(world, limit=1).episodes
    assert (episode.start_us, episode.minutes, episode.peak) == (at(5), 15, 12)
    total = "when heat > 8 for {} in total then raise spoilt"
    over, under = (tried(world, total.format(it), until_us=at(59)) for it in ("17m", "19m"))
    assert (over.twins_over_total, under.twins_over_total) == (1, 0)
    assert [it.endswith("23:56:00 UTC, box.") for it in over.notes if "add up" in it] == [True]


def test_a_rule_that_is_accepted_is_not_hidden_by_its_own_effects(world):
    body = "when telemetry.heat > 8 && !has(reported.seen) then set seen = true"
    world.adopt(body)
    world.send(SPELLS)
    assert minutes_of(tried(world, body, each_sample=True)) == [5]


@pytest.mark.slow
@pytest.mark.parametrize("world", ["private"], indirect=True)
def test_every_kind_of_rule_is_tried_on_a_private_series_but_only_for_its_readers(world):
    world.send(SPELLS)
    world.run(op.put_rule("box", op.rule("member:maker", [Permission.READ])))
    for body, minutes in (
        ("edition 1 when heat > 8 then raise warm", [5, 25, 60]),
        ("require heat < 10", [10, 60]),
        ("derive warm = heat > 9", [0, 10, 15, 60]),
    ):
        assert minutes_of(tried(world, body)) == minutes
        other = tried(world, body, by=OTHER)
        assert (other.count, other.episodes, other.complete) == (0, (), False)


def test_a_rule_that_is_too_costly_is_not_checked(world):
    world.run(op.update_twin("box", set={"v": [*range(120)]}))
    trial = tried(world, "when v.exists(a, v.exists(b, a + b < 0)) then raise odd")
    assert (trial.complete, trial.episodes, trial.failures) == (False, (), 1)
    assert "steps" in trial.not_checked[0].reason


@pytest.mark.parametrize("option", ["as_recorded", "each_sample"])
def test_a_sample_that_is_too_large_to_replay_is_not_checked(world, monkeypatch, option):
    world.send([(0, "a" * 40)])
    world.send([(5, "b")])
    monkeypatch.setattr(past_values, "_decoded", lambda *_: past_values.UNKNOWN)
    monkeypatch.setattr(readings, "_JSON", "CASE WHEN length(json) > 20 THEN '' ELSE json END")
    trial = tried(
        world, "require size(heat) == size(before.heat)", at(1), until_us=at(6), **{option: True}
    )
    assert (trial.count, trial.complete, "too large" in trial.notes[-1]) == (0, False, True)


def test_a_map_that_the_reader_may_not_read_is_not_taken_for_absent(world):
    key = signer(GUEST).key.public_key
    admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
    world.run(admit, by=[MAKER])
    grant = op.rule(f"identity:{GUEST}", [Permission.READ], path="reported/limits/high")
    world.run(op.update_twin("box", set={"limits": {"high": 77}}), op.put_rule("box", grant))
    body = "when reported.limits.high > 5 then raise high"
    other = tried(world, body, by=GUEST)
    assert (tried(world, body).count, other.count, other.complete) == (1, 0, False)
    assert other.episodes == ()


def test_a_value_that_still_holds_counts_for_a_total_as_it_does_for_the_alarm(world):
    total = "when telemetry.heat > 8 for 30m in total then raise spoilt"
    world.adopt(total)
    world.send([(0, 9.0), (20, 4.0), (40, 9.0)])
    world.settle(35)
    assert [it.time_us for it in world.alarms()] == [at(50)]
    trials = [tried(world, total, until_us=it) for it in (at(49), at(51), None)]
    assert [it.twins_over_total for it in trials] == [0, 1, 1]


def test_a_total_counts_the_time_before_the_period(world):
    world.send(SPELLS)
    trial = tried(world, "when heat > 8 for 17m in total then raise spoilt", at(24))
    assert (trial.twins_over_total, [it.start_us for it in trial.episodes]) == (1, [at(25), at(60)])


def test_a_failure_in_a_batch_names_the_reading_that_caused_it(world):
    world.send([(0, 5.0), (5, None), (10, 6.0)])
    (outcome,) = tried(world, as_recorded=True).outcomes
    assert (outcome.verdict, outcome.time_us, outcome.inputs[0].after) == ("failed", at(5), None)


def test_a_twin_that_had_the_model_in_the_period_is_reported_as_not_checked(world):
    world.send(SPELLS)
    world.run(op.register_model(model(other := "dtmi:utility:Box;1", telemetry("heat", "double"))))
    world.run(op.Operation(migrate_twin={"twin_id": "box", "model": other}))
    assert "1 twin with another model" in tried(world).notes[-1]
    assert tried(world, since_us=world.chain.now_us + MINUTE_US).complete


def test_a_reader_of_a_part_is_not_told_that_nothing_would_be_rejected(world):
    key = signer(GUEST).key.public_key
    admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
    world.run(admit, by=[MAKER])
    assert "no twin of this model" in tried(world, by=GUEST).notes[-1]
    grant = op.rule(f"identity:{GUEST}", [Permission.READ], path="reported/limit")
    world.run(op.update_twin("box", set={"limit": 7}), op.put_rule("box", grant))
    assert not tried(world, "require !has(reported.limit) || limit < 8", by=GUEST).complete


def test_as_recorded_a_derived_value_is_silent_from_when_it_was_written(world):
    world.adopt("derive warm = telemetry.heat > 8")
    since_us = world.chain.now_us
    world.append(time_us=since_us + MINUTE_US)
    world.send([(0, 9.0)])
    written_us = world.chain.now_us
    world.append(time_us=written_us + 90 * MINUTE_US)
    trial = tried(world, "when silent(warm) for 1h then raise stuck", since_us, as_recorded=True)
    assert [it.time_us for it in trial.outcomes] == [written_us + 60 * MINUTE_US]


def test_a_trial_by_episodes_is_not_complete_while_a_stretch_is_not_checked(world):
    world.send([(0, 5.0), (5, None), (60, 6.0)])
    trial = tried(world)
    assert (len(trial.not_checked), trial.complete) == (1, False)

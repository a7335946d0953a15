"""A trial of a rule of the second edition says what the ledger then does, by either clock."""

import random
from collections import Counter

import pytest

from tests.support.execution.chain import MAKER, SECOND_US, START_US, key_proof, signer
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.correcting import FIRST_US, Correcting
from tests.support.mirror.story import refused
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import replaying
from twinledger.mirror.trials.replaying import try_rule
from twinledger.v1.model_pb2 import Model

MINUTE_US = 60 * SECOND_US
TICK_US = 10 * SECOND_US
BEGIN_US = START_US // HOUR_US * HOUR_US + 2 * HOUR_US
READINGS = [*map(float, range(10))] * 2 + [None]
GUEST = "maker/guest"
WHENS = {
    "rows": "when telemetry.heat > telemetry.flow + 3 then raise e(telemetry.flow)",
    "rare": "when telemetry.heat < 3 at most once in 1m then raise e(telemetry.heat)",
    "jump": "when telemetry.heat > before.telemetry.heat + 4 then raise e(before.telemetry.heat)",
    "drop": "when reported.level < before.reported.level then raise e(reported.level)",
    "long": "when telemetry.heat > 3 for 20s then raise e",
    "slow": "when telemetry.heat > 1 for 15s at most once in 90s then raise e",
    "high": "when reported.level > 3 for 30s then raise e(reported.level)",
    "mute": "when silent(telemetry.heat) for 40s then raise e(telemetry.heat)",
    "idle": "when silent(reported.level) for 50s then raise e",
    "first": "edition 1 when telemetry.heat < 4 at most once in 30s then raise e",
    "both": "when silent(telemetry.flow) && reported.level > 2 for 30s then raise e",
    "due": "when now >= timestamp(reported.due) then raise e(reported.due)",
    "over": "when telemetry.heat > related(feeds).reported.limit"
    " then raise e(related(feeds).reported.limit)",
    "fail": "when 6 / reported.level > 2 then raise e(6 / (reported.level - 1))",
    "self": "when telemetry.heat > 6 && !has(reported.seen) then set seen = true raise e",
    "echo": "when telemetry.flow > before.telemetry.flow || reported.tick != before.reported.tick"
    " then set tick = telemetry.flow raise e",
}
REQUIRES = (
    "require !has(telemetry.heat) || telemetry.heat != 7",
    "require reported.level >= before.reported.level - 3",
    "require !has(telemetry.flow) || telemetry.flow < before.telemetry.flow + 6",
    "require !has(related(feeds).reported.limit) || level <= related(feeds).reported.limit + 3",
)


def with_edition(body):
    return body if body.startswith("edition") else f"edition 2 {body}"


def tried(world, body, since_us=0, *, now_us=0, by="utility/admin", scope="", **options):
    scope = scope or f'model "{MODEL}"'
    text = f"rule rule for {scope} {body}"
    with world.database.reading(None) as connection:
        view = View.open(connection, by, now_us or world.chain.now_us)
        return try_rule(view, text, since_us=since_us, **{"limit": 1_000, **options})


def traffic(world, rng, *, corrects):
    """Returns one transaction: batches, rows, dropouts, late samples, corrections or updates."""
    now_us, twin_id, number = world.chain.now_us + TICK_US, rng.choice("ab"), rng.random()

    def recorded(*series, back_us=0):
        times_us = [now_us - back_us - n * TICK_US // 2 for n in range(rng.randint(1, 3))][::-1]
        samples = {it: [(at, rng.choice(READINGS)) for at in times_us] for it in series}
        for name, new in samples.items():
            world.samples[twin_id, name] += new
        return op.record(twin_id, samples)

    if number < 0.36:
        return [recorded(*rng.choice([["heat"], ["flow"], ["heat", "flow"]]))]
    if number < 0.48:
        return [recorded("heat", back_us=rng.randint(2, 9) * TICK_US)]
    if number < 0.58 and corrects and len(world.samples[twin_id, "heat"]) > 1:
        time_us, old = rng.choice(world.samples[twin_id, "heat"][-4:])
        new = ((old or 0.0) + rng.randint(1, 9)) % 10
        return world.correction(
            twin_id, "heat", SampleChange(time_us, old, new, rng.random() < 0.3)
        )
    if number < 0.75:
        update = op.update_twin(
            twin_id,
            set={"level": rng.randint(0, 8)},
            observed_at=now_us - rng.choice((1, 1, 3, 9)) * TICK_US,
        )
        return [update, recorded("heat")] if rng.random() < 0.3 else [update]
    if number < 0.82:
        due = (now_us + rng.randint(-1, 5) * TICK_US) // SECOND_US
        return [op.update_twin(twin_id, set={"due": due})]
    limit = op.update_twin(rng.choice("xy"), set={"limit": rng.randint(0, 9)})
    link = rng.choice((op.relate, op.unrelate))(twin_id, "feeds", rng.choice("xy"))
    return [limit if number < 0.92 else link]


def played(world, seed, rules, *, corrects=True):
    """Plays a transaction every ten seconds and triggers every five; returns results by block."""
    if seed % 2 == 0:
        world.upgrade(3)
    world.run(op.create_twin("other"), *(it for each in rules for it in adopted(each)))
    targets = [op.create_twin(each, set={"limit": 5}) for each in "xy"]
    twins = [op.create_twin(each, model=MODEL, set={"level": 2}) for each in "ab"]
    world.run(*targets, *twins, op.relate("a", "feeds", "x"), time_us=BEGIN_US)
    timed = [each for each in rules if (it := read_definition(each).second) and it.is_timed]
    triggers = [op.trigger_rule(f"utility/{each.name}", twin) for each in timed for twin in "ab"]
    rng, chain, results = random.Random(seed), world.chain, []
    for _ in range(70):
        for wanted in ([triggers], [traffic(world, rng, corrects=corrects), triggers]):
            signed = [chain.sign(*each, expires_in_us=TICK_US) for each in wanted if each]
            results.append(chain.append(*signed, time_us=chain.now_us + TICK_US // 2))
    return results


SEEDS = [0, *(pytest.param(n, marks=pytest.mark.full) for n in range(1, 6))]


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_as_recorded_a_trial_has_the_firings_of_a_ledger_that_is_triggered_on_time(seed, tmp_path):
    with Correcting(tmp_path / "ruled.sqlite") as ruled:
        rules = [definition(with_edition(body), name) for name, body in WHENS.items()]
        results = [it for each in played(ruled, seed, rules) for it in each]
        real = {name: Counter() for name in WHENS}
        query = "SELECT authors, twin_id, coalesce(observed_at_us, block_time_us) FROM updates"
        for authors, twin_id, time_us in ruled.rows(f"{query} WHERE kind = 'EVENT_RAISED'"):
            real[authors.removeprefix("utility/").removesuffix("@1")][twin_id, time_us] += 1
    failures = Counter(it.rule for each in results for it in each.firings if it.failed)
    with Correcting(tmp_path / "without.sqlite") as without:
        played(without, seed, [])
        for name, body in WHENS.items():
            trial = tried(without, body, as_recorded=True)
            fired = [each for each in trial.outcomes if each.verdict == "fired"]
            assert Counter((each.twin_id, each.time_us) for each in fired) == real[name], name
            assert (trial.failures, trial.complete) == (failures[f"utility/{name}@1"], True), name
            assert fired or seed, name  # the first seed sets off every rule
            if not any(it in body for it in (" for ", "edition", "now", "related")):
                assert tried(without, body) == trial, name  # that is the default


@pytest.mark.slow
@pytest.mark.parametrize("seed", SEEDS)
def test_a_trial_rejects_the_transactions_that_the_ledger_rejects(seed, tmp_path):
    with Correcting(tmp_path / "without.sqlite") as without:
        played(without, seed, [], corrects=False)
        trials = {body: tried(without, body, as_recorded=True) for body in REQUIRES}
    for number, (body, trial) in enumerate(trials.items()):
        if seed or number in (0, 3):
            with Correcting(tmp_path / f"{number}.sqlite") as ruled:
                results = played(ruled, seed, [definition(f"edition 2 {body}")], corrects=False)
            first = ruled.height - len(results) + 1
            real = {
                first + n
                for n, each in enumerate(results)
                if each and each[0].outcome == "RULE_VIOLATED"
            }
            ours = {each.height for each in trial.outcomes}
            if "related" in body and seed:  # a rejected relationship changes which later ones exist
                real, ours = {min(real, default=0)}, {min(ours, default=0)}
            assert (ours, bool(ours or seed)) == (real, True), body


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def imported(request):
    """Yesterday's readings of a pump, every five minutes, but for a gap from 01:00 to 04:00."""
    with Correcting(empty_database(request, request.param)) as world:
        key = signer(GUEST).key.public_key
        admit = op.admit_identity(GUEST, key, Role.OPERATOR, key_proof=key_proof(key, GUEST))
        world.run(admit, by=[MAKER])
        due = (FIRST_US + 2 * HOUR_US) // SECOND_US
        world.run(op.create_twin("pump", model=MODEL, set={"due": due, "on": True}))
        world.run(*(op.create_twin(each, set={"limit": 250}) for each in ("tank", "p1", "p2")))
        links = [("feeds", "tank"), ("includes", "p1"), ("includes", "p2")]
        world.run(*(op.relate("pump", *each) for each in links))
        minutes = [*range(0, 61, 5), *range(240, 301, 5)]
        world.record("pump", "heat", [(FIRST_US + n * MINUTE_US, float(n)) for n in minutes])
        world.correct("pump", "heat", SampleChange(FIRST_US + 5 * MINUTE_US, 5.0, 6.0))
        lowered_us = FIRST_US + 30 * MINUTE_US + 1
        world.run(op.update_twin("tank", set={"limit": 20}, observed_at=lowered_us))
        world.run(op.put_rule("pump", op.rule(f"identity:{GUEST}", [Permission.READ])))
        yield world


def minutes_of(trial):
    return [(each.time_us - FIRST_US) // MINUTE_US for each in trial.outcomes]


def test_the_gaps_of_imported_history_are_found_by_the_times_of_the_readings(imported):
    body = "when silent(heat) && on for 1h then raise offline"
    trial = tried(imported, body)
    assert (minutes_of(trial), trial.twins_by_own_times) == ([120, 360], 1)
    assert [(each.triggered, each.height) for each in trial.outcomes] == [(True, 0)] * 2
    assert trial.outcomes[0].sentences[0].startswith("nothing was written since")
    assert any(each.startswith("Clock: the readings' own times") for each in trial.notes)
    during = tried(imported, body, FIRST_US + 90 * MINUTE_US, until_us=FIRST_US + 200 * MINUTE_US)
    assert minutes_of(during) == [150]  # as if the rule had been accepted at 01:30


def test_as_recorded_a_silence_begins_with_the_import_and_lasts_until_now(imported):
    body, now_us = "when silent(heat) for 1h then raise offline", imported.chain.now_us
    assert tried(imported, body, as_recorded=True).count == 0
    trial = tried(imported, body, as_recorded=True, now_us=now_us + DAY_US)
    assert [(each.time_us - now_us) // MINUTE_US for each in trial.outcomes] in ([59], [60])
    assert "Clock: block time, by which the ledger measures silence." in trial.notes
    later = tried(imported, body, now_us + 2 * HOUR_US, now_us=now_us + DAY_US)
    assert [each.time_us for each in later.outcomes] == [now_us + 3 * HOUR_US]
    with refused(Code.BAD_REQUEST):
        tried(imported, body, as_recorded=True, each_sample=True)


def test_a_deadline_between_two_readings_is_found_to_the_microsecond(imported):
    (outcome,) = tried(imported, "when heat >= 0 && now > timestamp(due) then raise late").outcomes
    assert (outcome.time_us, outcome.triggered) == (FIRST_US + 2 * HOUR_US + 1, True)


def test_a_related_value_is_that_of_its_time_and_needs_the_readers_right(imported):
    body = "when heat > related(feeds).reported.limit then raise over"
    (outcome,) = tried(imported, body).outcomes
    assert outcome.time_us == FIRST_US + 30 * MINUTE_US + 1
    assert [(each.before, each.after) for each in outcome.inputs] == [(20, 20), (30.0, 30.0)]
    hidden = tried(imported, body, by=GUEST)
    assert (hidden.count, hidden.complete, "Not checked: 1 twin" in hidden.notes[-1]) == (
        0,
        False,
        True,
    )
    assert "may not read its related values" in tried(imported, body, member="maker").notes[-1]


def test_an_action_on_each_related_twin_says_how_many_they_are(imported):
    (outcome,) = tried(imported, "when heat > 50 then set hot = true on each includes").outcomes
    assert outcome.related_twins == 2
    assert outcome.sentences == (
        "for each TWIN of the 2 related by includes: set TWIN's hot to true",
    )


def test_a_requirement_is_judged_on_the_samples_of_the_period(imported):
    body, since_us = "require !has(heat) || heat < 20", FIRST_US + 250 * MINUTE_US
    assert minutes_of(tried(imported, body)) == [20]
    assert minutes_of(tried(imported, body, since_us)) == [250]
    assert tried(imported, body, since_us, each_sample=True).count == 11


@pytest.mark.parametrize("each_sample", [False, True])
def test_a_trial_says_where_its_work_ran_out(imported, monkeypatch, each_sample):
    monkeypatch.setattr(replaying, "WORK_MAX", 5_200)
    trial = tried(imported, "when heat > 9 for 5m then raise hot", each_sample=each_sample)
    assert (trial.complete, trial.notes[-1].startswith("Cut short in pump")) == (False, True)


def test_subtypes_are_tried_with_their_model_until_they_are_retired(tmp_path):
    base, sub = "dtmi:utility:Pump;1", "dtmi:utility:BigPump;1"
    with Correcting(tmp_path / "family.sqlite") as world:
        world.run(
            op.register_model(Model(id=base, dtdl_version=3)),
            op.register_model(Model(id=sub, dtdl_version=3, extends=[base])),
        )
        twins = {"a": base, "b": sub, "c": sub, "d": ""}
        world.run(*(op.create_twin(each, model=model) for each, model in twins.items()))
        world.run(op.retire_twin("c"))
        body, now_us = "when true for 1h then raise old", world.chain.now_us + DAY_US
        for scope, expected in ((f'model "{base}"', "a"), (f'model "{base}" and subtypes', "ab")):
            trial = tried(world, body, scope=scope, now_us=now_us)
            assert [each.twin_id for each in trial.outcomes] == [*expected]


def test_a_condition_that_only_the_time_makes_true_for_a_second_is_not_missed(imported):
    body = "when heat >= 0 && now >= timestamp(due) && now < timestamp(due + 1) then raise now_due"
    assert minutes_of(tried(imported, body)) == [120]


def test_a_trial_fails_where_a_real_rules_effect_makes_the_condition_true(tmp_path):
    body = "when shut > 0 then raise closed"
    causes = {
        "own": "when telemetry.heat > 8 then set shut = 1",
        "fed": "when telemetry.flow > 8 then set shut = 2 on feeds",
        "real": body,
    }
    with Correcting(tmp_path / "effects.sqlite") as world:
        for name, each in causes.items():
            world.run(*adopted(definition(f"edition 2 {each}", name)))
        twins = [op.create_twin(each, model=MODEL, set={"shut": 0}) for each in "ab"]
        world.run(*twins, op.relate("a", "feeds", "b"))
        for series in ("heat", "flow"):
            world.record("a", series, [(FIRST_US, 9.0)])
        real = world.rows("SELECT twin_id, height, detail FROM firings WHERE failed ORDER BY 1")
        outcomes = tried(world, body).outcomes
        assert [(it.twin_id, it.height, *it.sentences) for it in outcomes] == real
        assert [(it.inputs[0].before, it.inputs[0].after) for it in outcomes] == [(0, 1), (0, 2)]

"""Corrected samples in a mirror's tables and answers, against a plain list of samples."""

from contextlib import closing
from copy import deepcopy
from random import Random

import pytest

from tests.support.execution.chain import MAKER, UTILITY
from tests.support.execution.protocol_2 import admitted, approving, asked
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.correcting import FIRST_US, Correcting
from tests.support.mirror.story import content, execute, pruned, refused, rows, without_writes
from tests.support.servers.postgres import empty_database
from tests.support.twins.build import model, telemetry
from tests.support.twins.predictions import forecast
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.ledger.roles import Role
from twinledger.core.predictions.form import PredictionInput, digest_of
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.causes import queries as causes
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.versions.storing import ReplayedBlock
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.predictions import queries
from twinledger.mirror.predictions.answers import InputCheck
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering import filters
from twinledger.mirror.reading.series import (
    corrections,
    plots,
    ranking,
    recorded_hours,
    samples,
    totals,
)
from twinledger.mirror.trials import replaying
from twinledger.portal.explorer import vocabulary
from twinledger.portal.explorer.pages import corrected
from twinledger.portal.explorer.pages.acting import alarms

pytestmark = pytest.mark.slow

TIMES_US = [FIRST_US + each * 30 * MINUTE_US for each in range(6)]
END_US = FIRST_US + 3 * HOUR_US
SAMPLES = "SELECT time_us, number FROM samples ORDER BY version, position"
CLAIM = 'when telemetry.soh < 70 then create "Claim" related by concerns with soh = telemetry.soh'
NOT_RANKED = "Not ranked, since all samples of this period were withdrawn: pack."
GUEST = "maker/guest"
_DATABASES = ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]


def changes_among(random, present):
    """Some changes in one hour. Times and values repeat, so each must find the right sample."""
    hour = random.choice(present)[0] // HOUR_US
    of_hour = [each for each in present if each[0] // HOUR_US == hour]
    return [
        SampleChange(time_us, old, withdrawn=True)
        if random.random() < 0.4
        else SampleChange(time_us, old, (old + 1) % 3)
        for time_us, old in random.sample(of_hour, random.randint(1, min(3, len(of_hour))))
    ]


@pytest.fixture(scope="module", params=_DATABASES)
def story(request):
    """Random records and corrections. Half way, the series is withdrawn to the last sample."""
    with Correcting(empty_database(request, request.param)) as ledger:
        random, past, count = Random(7), {}, 0
        ledger.run(op.create_twin("pack"))
        for step in range(22):
            present = ledger.samples["pack", "soh"]
            if 10 <= step < 13 or step >= 19:
                hour = min(present, default=(0,))[0] // HOUR_US
                changes = [
                    SampleChange(*x, withdrawn=True) for x in present if x[0] // HOUR_US == hour
                ]
            else:
                changes = changes_among(random, present) if present and step % 3 != 1 else []
            if changes:
                ledger.correct("pack", "soh", *changes)
            elif step < 19:
                times_us = random.choices(TIMES_US, k=7)
                ledger.record("pack", "soh", [(us, random.randrange(3) + 0.0) for us in times_us])
            count += len(changes)
            past[ledger.height] = deepcopy(ledger.samples["pack", "soh"]), count
            assert ledger.rows(SAMPLES) == past[ledger.height][0]
        assert not ledger.samples["pack", "soh"]
        yield ledger, past


def test_every_height_has_the_samples_and_figures_that_it_had_then(story):
    ledger, past = story
    for height, (recorded, count) in past.items():
        expected = sorted(recorded, key=lambda each: each[0])
        numbers = [number for _, number in expected]
        page = ledger.ask(samples.page, "pack", "soh", at=height)
        assert [(each.time_us, each.value) for each in page.items] == expected
        chart = ledger.ask(samples.chart, "pack", "soh", steps=Steps(HOUR_US), at=height)
        assert (sum(b.sum for b in chart.buckets), chart.corrections) == (sum(numbers), count)
        unlisted = count - sum(each.corrections for each in chart.buckets)
        notes = [each for each in chart.warnings if "of the corrections" in each]
        assert [f"with {unlisted} of" in each for each in notes] == [True] * bool(unlisted)
        ranked = ledger.ask(ranking.rank, "soh", at=height)
        notes = [each for each in ranked.warnings if "withdrawn" in each]
        assert notes == [NOT_RANKED] * (count > 0 and not numbers)
        figures = [(each.count, each.sum, each.corrections) for each in ranked.twins]
        assert figures == [(len(numbers), sum(numbers), count)] * bool(numbers)
        series = ledger.ask(twins.get, "pack", at=height).series
        summary = [(each.count, each.last.time_us, each.last.value) for each in series]
        assert summary == [(len(expected), *last) for last in expected[-1:]]
        points = ledger.ask(twins.values_at, "soh", at=height)
        assert [each.value for each in points.values()] == numbers[-1:]
        where = filters.parse([("soh", str(numbers[-1] if numbers else 0))])
        listed = ledger.ask(twins.page, where, columns=["soh"], at=height).items
        assert [each.values["soh"].value for each in listed] == numbers[-1:]


def test_a_series_that_is_wholly_withdrawn_keeps_its_totals_and_its_corrections(story):
    ledger, past = story
    count = past[ledger.height][1]
    assert ledger.rows("SELECT name FROM series UNION SELECT key FROM typed_values") == []
    query = "SELECT count, mean, corrections FROM v_totals WHERE period = 'month'"
    assert ledger.rows(query) == [(0, None, count)]
    for from_us in (FIRST_US, FIRST_US - MINUTE_US):
        result = ledger.ask(totals.of_series, "pack", "soh", from_us, END_US - MINUTE_US)
        assert (result.totals.count, result.totals.corrections, result.warnings) == (0, count, ())
    listed, after = [], None
    while after or not listed:
        page = ledger.ask(corrections.page, limit=7, after=after)
        listed, after = listed + [each.version for each in page.items], page.next
    assert (len(listed), listed) == (count, sorted(listed, reverse=True))
    assert check(ledger.database).findings == ()


@pytest.fixture
def second(story, request):
    """An empty database of the same kind."""
    url = empty_database(request, "sqlite" if story[0].database.path else "postgresql")
    chain_id = story[0].chain.genesis.chain_id
    with closing(Database.open(url)) as database, closing(Writer(database, chain_id)) as writer:
        yield database, writer, url


def test_a_batch_a_copy_of_the_state_and_a_recovery_all_give_the_same_tables(story, second):
    (ledger, past), (database, writer, _) = story, second
    whole, height = content(ledger.database), [*past][5]
    writer.append(ledger.blocks)
    assert content(database) == whole
    writer.cut(height)
    assert rows(database, SAMPLES) == past[height][0]
    writer.replace_state(height, ledger.states[height])
    assert rows(database, SAMPLES) == past[height][0]
    assert check(database).findings == ()
    writer.append(without_writes(*ledger.blocks[height + 1 :]))
    assert check(database).findings == ()
    writer.replace_state(ledger.height, ledger.states[-1])
    writer.store_replayed(
        [ReplayedBlock(it.header, it.writes) for it in ledger.blocks[height + 1 :]]
    )
    # Only a block's own writes tell of a record that it both made and deleted.
    assert content(database) | {"record_versions": whole["record_versions"]} == whole
    assert check(database).findings == ()


def test_a_correction_in_a_pruned_block_changes_a_sample_that_the_mirror_has(story, second):
    (ledger, past), (database, writer, _) = story, second
    *_, recorded, first, last = [*past][:4]
    writer.append([*ledger.blocks[: recorded + 1], *pruned(*ledger.blocks[first : last + 1])])
    writer.replace_state(last, ledger.states[last])
    assert rows(database, SAMPLES) == past[last][0] != past[recorded][0]
    assert check(database).findings == ()
    writer.clear()
    writer.append(pruned(*ledger.blocks[: last + 1]))
    writer.replace_state(last, ledger.states[last])
    assert rows(database, "SELECT count(*) FROM v_corrections") == [(past[last][1],)]
    assert check(database).findings == ()


@pytest.mark.parametrize(
    ("table", "statement"),
    [
        ("sample_rows", "UPDATE sample_rows SET type = NULL, number = 1 WHERE type = 'withdrawn'"),
        ("samples", "UPDATE replaced_samples SET number = 9 WHERE since_version = version"),
        (
            "replaced_samples",
            "UPDATE replaced_samples SET number = 9 WHERE since_version > version",
        ),
    ],
    ids=["new", "recorded", "between"],
)
def test_a_check_finds_a_changed_old_or_new_value(story, second, table, statement):
    database, writer, url = second
    writer.append(story[0].blocks)
    assert execute(url, statement)
    assert table in {each.table for each in check(database).findings}


@pytest.fixture(scope="module", params=_DATABASES)
def fleet(request):
    """58 opened a claim for each of three packs. It was wrong for a, and b had another slip."""
    with Correcting(empty_database(request, request.param)) as ledger:
        admitted(ledger.chain, GUEST, Role.OPERATOR)
        ledger.run(*adopted(definition(CLAIM, "claim")))
        for name in "abc":
            ledger.run(op.create_twin(name, model=MODEL))
            ledger.record(name, "soh", [(TIMES_US[0], 9.1), (TIMES_US[1], 58.0)])
        ledger.record("c", "heat", [(TIMES_US[0], 1.0)])
        ledger.correct("c", "heat", SampleChange(TIMES_US[0], 1.0, 2.0))
        ledger.correct("b", "soh", SampleChange(TIMES_US[0], 9.1, 91.0))
        *recounts, correction = ledger.correction("a", "soh", SampleChange(TIMES_US[1], 58.0, 85.0))
        ledger.run(*recounts)
        approving(ledger.chain, asked(ledger.chain, correction), MAKER)
        yield ledger


def claim_of(fleet, name):
    return fleet.rows(f"SELECT source_id FROM relationships WHERE target_id = '{name}'")[0][0]


def test_an_approved_correction_is_the_value_of_those_who_approved_it(fleet):
    last = fleet.ask(twins.get, "a").series[0].last
    authors = (UTILITY.identity, MAKER.identity)
    assert (last.value, last.origin.authors, last.version) == (85.0, authors, 2)
    listed = fleet.ask(samples.page, "a", "soh").items
    assert [(each.authors, each.corrected_version) for each in listed] == [
        (authors[:1], None),
        (authors, last.corrected_version),
    ]
    query = "SELECT authors, corrected_version FROM v_samples WHERE number = 85"
    assert fleet.rows(query) == [(" ".join(authors), last.corrected_version)]
    (replaced,) = fleet.ask(plots.plot, "a", "soh").replaced
    assert (replaced.old, replaced.new, replaced.change.reason) == (58.0, 85.0, "a slip")
    assert check(fleet.database).findings == ()


def test_a_firing_is_flagged_and_still_shows_the_value_that_it_read(fleet):
    flagged = fleet.ask(causes.firings, corrected=True).items
    assert [(f.twin_id, f.inputs[0].after, f.corrected[0].was_read) for f in flagged] == [
        ("b", 58.0, False),
        ("a", 58.0, True),
    ]
    assert fleet.ask(causes.corrected_firing, claim_of(fleet, "a")) == flagged[1]
    assert fleet.ask(causes.corrected_firing, claim_of(fleet, "c")) is None
    query = "SELECT twin_id, old_json, json FROM v_affected_twins WHERE kind = 'TWIN_CREATED'"
    assert fleet.rows(f"{query} ORDER BY height") == [
        (claim_of(fleet, "a"), "58.0", "85.0"),
        (claim_of(fleet, "b"), "9.1", "91.0"),
    ]


@pytest.mark.parametrize("kind", _DATABASES)
def test_a_firing_that_read_a_sample_through_a_derived_property_is_flagged(request, kind):
    with Correcting(empty_database(request, kind)) as ledger:
        for name, body in {
            "wear": "derive wear = 100.0 - telemetry.soh",
            "warmth": "derive warmth = telemetry.heat",
            "claim": 'when wear > 30 then create "Claim" related by concerns',
        }.items():
            ledger.run(*adopted(definition(body, name)))
        for name, series in ("a", "soh"), ("b", "heat"):
            ledger.run(op.create_twin(name, model=MODEL))
            written = {"soh": [(FIRST_US, 58.0)], "heat": [(FIRST_US, 58.0)]}
            ledger.run(op.record(name, written))
            ledger.samples[name, series] = written[series]
            ledger.correct(name, series, SampleChange(FIRST_US, 58.0, 85.0))
        query = "SELECT twin_id FROM v_corrected_firings WHERE rule = 'utility/claim'"
        assert ledger.rows(query) == [("a",)]
        assert ledger.ask(causes.corrected_firing, claim_of(ledger, "a")).corrections == 1
        assert ledger.ask(causes.corrected_firing, claim_of(ledger, "b")) is None


def test_a_reader_learns_only_of_the_corrections_of_series_that_it_may_read(fleet):
    def grant(twin_id, path):
        fleet.run(op.put_rule(twin_id, op.rule(f"identity:{GUEST}", [Permission.READ], path=path)))

    claim = claim_of(fleet, "a")
    grant(claim, "")
    grant("a", "telemetry/heat")
    assert fleet.ask(corrections.page, by=GUEST).items == ()
    assert fleet.ask(causes.firings, corrected=True, by=GUEST).items == ()
    assert fleet.ask(causes.corrected_firing, claim, by=GUEST) is None
    with refused(Code.ACCESS_DENIED):
        fleet.ask(recorded_hours.page, "a", "soh", FIRST_US, limit=9, by=GUEST)
    grant("a", "telemetry/soh")
    assert [each.twin_id for each in fleet.ask(corrections.page, by=GUEST).items] == ["a"]
    assert fleet.ask(causes.corrected_firing, claim, by=GUEST).corrections == 1


@pytest.mark.parametrize("kind", _DATABASES)
def test_an_alarm_and_a_ranking_say_that_a_reading_was_withdrawn(request, kind):
    with Correcting(empty_database(request, kind)) as ledger:
        admitted(ledger.chain, GUEST, Role.OPERATOR)
        ledger.run(*adopted(definition("when telemetry.soh < 70 then raise low", "low")))
        for name in ("pack", "other"):
            ledger.run(op.create_twin(name, model=MODEL))
            ledger.record(name, "soh", [(TIMES_US[0], 91.0), (TIMES_US[2], 58.0)])
        ledger.correct("pack", "soh", SampleChange(TIMES_US[2], 58.0, withdrawn=True))
        ledger.correct("other", "soh", SampleChange(TIMES_US[0], 91.0, withdrawn=True))
        assert ledger.ask(alarms.of_twin, "pack").corrections == {
            ("pack", 3): "Raised because of a reading that was corrected: 58 → withdrawn"
        }
        assert ledger.ask(alarms.of_twin, "other").corrections == {("other", 3): ""}

        def warnings(where=filters.EVERY_TWIN, from_us=TIMES_US[2], **reader):
            def rank(view):
                return ranking.rank(view, "soh", where, from_us=from_us).warnings

            return [each for each in ledger.ask(rank, **reader) if "withdrawn" in each]

        assert warnings() == [NOT_RANKED]
        assert warnings(from_us=FIRST_US) == warnings(filters.parse([("id", "other")])) == []
        ledger.run(
            op.put_rule("pack", op.rule(f"identity:{GUEST}", [Permission.READ], path="file"))
        )
        with refused(Code.SERIES_NOT_FOUND):
            warnings(by=GUEST)


@pytest.mark.parametrize("kind", _DATABASES)
def test_a_twin_that_is_ranked_is_not_called_withdrawn(request, kind):
    with Correcting(empty_database(request, kind)) as ledger:
        ledger.run(op.create_twin("pack"), op.create_twin("plate", [op.set_property("soh", 9)]))
        ledger.record("pack", "soh", [(TIMES_US[0], 91.0), (TIMES_US[1], 58.0)])
        ledger.record("plate", "soh", [(TIMES_US[1], 58.0)])
        for name in ("pack", "plate"):
            ledger.correct(name, "soh", SampleChange(TIMES_US[1], 58.0, withdrawn=True))
        whole = ledger.ask(ranking.rank, "soh", limit=1)
        ledger.writer.clear()
        ledger.writer.append(pruned(*ledger.blocks))  # it has the totals, but not the samples
        ledger.writer.replace_state(ledger.height, ledger.states[-1])
        copied = ledger.ask(ranking.rank, "telemetry/soh")
        assert [each.max for each in (*copied.twins, *whole.twins)] == [91, 91]
        notes = [[it for it in each.warnings if "withdrawn" in it] for each in (copied, whole)]
        assert notes == [[NOT_RANKED.replace("pack", "plate")], []]


def test_a_trial_replays_the_corrected_values_and_says_so(fleet):
    text = f'rule low for model "{MODEL}" edition 1 {CLAIM}'
    trial = fleet.ask(replaying.try_rule, text, since_us=0)
    assert [each.twin_id for each in trial.outcomes] == ["b", "c"]
    assert any("include 2 corrections" in each for each in trial.notes)


def test_a_forecast_is_scored_by_the_corrected_outcome_and_keeps_the_inputs_that_it_had(fleet):
    known = [(1, 9.0), (2, 10.0)]
    fleet.run(op.create_twin("tank"), op.create_twin("seer"))
    fleet.record("tank", "level", known)
    read = PredictionInput("tank", "level", 0, 100, fleet.height, 2, digest_of(known))
    fleet.run(op.update_twin("seer", set={"prediction": forecast({10: 13.0}, read).to_value()}))
    fleet.record("tank", "level", [(10, 120.0)])
    changes = SampleChange(1, 9.0, withdrawn=True), SampleChange(10, 120.0, 12.0)
    fleet.correct("tank", "level", *changes)
    card = fleet.ask(queries.score, "seer")
    assert (card.forecast.mae, card.predictions[0].input_check) == (1.0, InputCheck.MATCHES)


def test_sqlite_looks_up_the_correction_of_a_sample_without_reading_the_others(story):
    if story[0].database.path:
        for view, lookup in (
            ("v_samples", "corrections_by_version (twin_id=? AND version=? AND position=?)"),
            ("v_corrected_firings WHERE twin_id = 'a'", "since_version=? AND time_us=?"),
        ):
            assert lookup in str(story[0].rows(f"EXPLAIN QUERY PLAN SELECT * FROM {view}"))


def test_a_sample_that_is_corrected_under_a_later_model_keeps_its_unit_and_is_replayed(tmp_path):
    old = model("dtmi:utility:Tank;1", telemetry("level", "integer"))
    new = model("dtmi:utility:Tank;2", telemetry("level", "long"))
    old.contents[0].telemetry.unit, new.contents[0].telemetry.unit = "metre", "centimetre"
    with Correcting(tmp_path / "mirror.sqlite") as ledger:
        ledger.run(*map(op.register_model, (old, new)), op.create_twin("tank", model=old.id))
        ledger.record("tank", "level", [(FIRST_US, 2)])
        ledger.run(op.Operation(migrate_twin={"twin_id": "tank", "model": new.id}))
        ledger.correct("tank", "level", SampleChange(FIRST_US, 2, 2**31))
        (change,) = ledger.ask(corrections.page).items
        words = corrected.values(change, ledger.ask(vocabulary.of_model, new.id))
        assert (change.unit, words.split()) == ("metre", ["2", "m", "→", "2,147,483,648", "m"])
        rule = 'rule high for twin "tank" require telemetry.level < 9'
        trial = ledger.ask(replaying.try_rule, rule, since_us=0)
        assert 2**31 in [each.inputs[0].after for each in trial.outcomes]
        assert any("another unit" in each for each in trial.notes)
        trial = ledger.ask(replaying.try_rule, rule, since_us=0, each_sample=True)
        assert 2**31 * 100 in [each.inputs[0].after for each in trial.outcomes]  # in its unit

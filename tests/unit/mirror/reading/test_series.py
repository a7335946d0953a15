"""Units, counters, booleans and backdated samples in buckets, rankings and plots."""

from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from tests.support.execution.chain import START_US
from tests.support.ledger.refusals import refused
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.support.twins.build import model, telemetry
from tests.support.twins.predictions import forecast
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US
from twinledger.mirror.predictions import queries
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.answers import Unconverted
from twinledger.mirror.reading.filtering.filters import parse, parse_search
from twinledger.mirror.reading.series import plots, ranking, samples, totals
from twinledger.mirror.reading.series.samples import require_known
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import MigrateTwin

T0 = START_US - 30 * DAY_US
DAYS = Steps(DAY_US)
OIL = {0: 0, 1: 10, 3: 60, 4: 70}
METRES, CENTIMETRES, LITRES = "dtmi:utility:Tank;1", "dtmi:utility:Tank;2", "dtmi:utility:Vat;1"
TANKS = parse([("model", "Tank"), ("subtypes", "true")])


def register(model_id: str, level: str, heat: str) -> op.Operation:
    message = model(model_id, telemetry("level", "double"), telemetry("heat", "double"))
    message.contents[0].telemetry.unit, message.contents[1].telemetry.unit = level, heat
    return op.register_model(message)


def hourly(*values, start_us: int = T0) -> list[tuple[int, Any]]:
    return [(start_us + hour * HOUR_US, value) for hour, value in enumerate(values)]


@pytest.fixture(scope="module", params=DATABASES)
def view(request: pytest.FixtureRequest) -> Iterator[View]:
    kinds = {"tank": METRES, "old": METRES, "new": CENTIMETRES, "vat": LITRES, "pack": ""}
    with Mirrored(empty_database(request, request.param)) as mirrored:
        mirrored.run(
            register(METRES, "metre", "degreeCelsius"),
            register(CENTIMETRES, "centimetre", "degreeFahrenheit"),
            register(LITRES, "litre", "degreeCelsius"),
            *(op.create_twin(name, model=kind) for name, kind in kinds.items()),
            op.create_twin("hall", set={"site": {"floor": 2}}),
            op.record("tank", {"level": hourly(1.0, 2.0)}),
            op.record("old", {"level": hourly(3.0), "heat": hourly(30.0, 30.0)}),
            op.record("new", {"level": hourly(90.0), "heat": hourly(68.0, 50.0)}),
            op.record("vat", {"level": hourly(5.0), "heat": hourly(20.0)}),
            op.record("pack", {"soh": [(T0 + n * DAY_US, 99.0) for n in range(31)]}),
            op.record("pack", {"on": hourly(True, False, True, True), "heat": hourly(1.0)}),
            op.record("pack", {"kwh": hourly(100.1, 100.3, 0.5), "mode": hourly("idle")}),
            op.record("pack", {"gas": [(T0 + n * DAY_US, m3) for n, m3 in enumerate((0, 9, 16))]}),
            op.record("pack", {"oil": [(T0 + n * DAY_US, x) for n, x in OIL.items()]}),
            op.record("hall", {"gas": [(T0 - 9 * DAY_US, 0), (T0 + HOUR_US, 50)]}),
            op.record("pack", {"open": hourly(0, 1), "flow": hourly(3.0, "99.5", None)}),
            op.record("hall", {"open": hourly(True)}),
            op.create_twin("seer", set={"prediction": forecast({T0 + DAY_US: 2.0}).to_value()}),
            op.retire_twin("old"),
        )
        mirrored.run(op.Operation(migrate_twin=MigrateTwin(twin_id="tank", model=CENTIMETRES)))
        mirrored.run(
            op.record("tank", {"level": hourly(250.0, start_us=T0 + DAY_US)}),
            op.record("pack", {"soh": [(T0 + HOUR_US, 65.0)]}),
        )
        with mirrored.database.reading(None) as connection:
            yield View.open(connection, "utility/admin", 0)


def test_a_ranking_converts_to_the_unit_of_most_twins_and_marks_the_retired(view: View):
    result = ranking.rank(view, "level", TANKS, by=ranking.Statistic.MIN)
    assert [(each.id, each.min, each.retired) for each in result.twins] == [
        ("old", 300, True),
        ("tank", 100, False),
        ("new", 90, False),
    ]
    assert "all figures are in centimetre" in result.warnings[-1]
    assert result.twins[0].unconverted == Unconverted(("metre",), 3, 3, 3, 3)
    assert result.twins[2].unconverted is None


def test_a_sum_of_temperatures_has_the_offset_of_each(view: View):
    result = ranking.rank(view, "heat", TANKS, unit="degreeCelsius")
    assert [(t.id, t.mean, t.sum) for t in result.twins] == [("old", 30, 60), ("new", 15, 30)]


def test_units_that_do_not_convert_are_refused_and_a_missing_one_is_named(view: View):
    with refused(Code.UNIT_MISMATCH):
        ranking.rank(view, "level")
    with refused(Code.UNIT_MISMATCH):
        ranking.rank(view, "heat", unit="kelvin")
    with refused(Code.UNIT_MISMATCH):
        samples.chart(view, "pack", "heat", unit="kelvin")
    assert "1 of the twins give no unit" in ranking.rank(view, "heat").warnings[1]


def test_values_from_before_a_migration_keep_their_unit_or_are_converted(view: View):
    listed = samples.page(view, "tank", "level").items
    assert [(each.value, each.unit) for each in listed[1:]] == [(2, "metre"), (250, "centimetre")]
    chart = samples.chart(view, "tank", "level", steps=DAYS, increase=True)
    assert [(each.sum, each.increase) for each in chart.buckets] == [(300, 150), (250, 0)]
    for to_us, numbers in ((None, [100, 200, 250]), (T0 + 1, [100])):
        assert [p.number for p in plots.plot(view, "tank", "level", to_us=to_us).points] == numbers
    assert (
        "as they were recorded" in totals.of_series(view, "tank", "level", 0, START_US).warnings[0]
    )


def test_a_list_shows_a_value_in_the_unit_of_its_recording(view: View):
    migrated = view.at(view.height - 1)
    page = twins.page(migrated, parse([("id", "tank"), ("level.gt", "1cm")]), columns=["level"])
    assert page.items[0].values["level"].unit == "metre"
    assert "tank has level in metre" in page.warnings[0]


def test_a_forecast_is_compared_with_readings_in_its_own_unit(view: View):
    card = queries.score(view, "seer")
    assert card.forecast is not None
    assert (card.unit, card.forecast.mae) == ("metre", 0.5)


def test_a_counter_that_falls_began_again_at_zero(view: View):
    chart = samples.chart(view, "pack", "kwh", steps=Steps(HOUR_US), increase=True)
    assert [each.increase for each in chart.buckets] == [0.2, 0.5, 0]
    assert "fell once" in chart.warnings[0]


def test_a_reading_at_midnight_closes_the_day_before(view: View):
    for from_us, increases in ((None, [9, 7, 0]), (T0 + DAY_US, [7, 0])):
        chart = samples.chart(view, "pack", "gas", steps=DAYS, increase=True, from_us=from_us)
        assert ([each.increase for each in chart.buckets], chart.warnings) == (increases, ())
    day = ranking.rank(view, "gas", from_us=T0, to_us=T0 + DAY_US, by=ranking.Statistic.INCREASE)
    assert [(each.id, each.increase) for each in day.twins] == [("hall", 50), ("pack", 9)]
    assert day.warnings[0].startswith("The readings of hall are far apart")


@pytest.mark.parametrize(
    ("first", "end", "days"),
    [
        (-1, 0, []),
        (0, 2, [(1, 10), (1, 0)]),
        (2, 3, [(0, 50)]),
        (3, 4, [(1, 10)]),
        (0, 4, [(1, 10), (1, 0), (0, 50), (1, 10)]),
    ],
)
def test_increases_add_up_over_a_missed_reading_at_midnight(view: View, first, end, days):
    period: dict[str, Any] = {"from_us": T0 + first * DAY_US, "to_us": T0 + end * DAY_US}
    chart = samples.chart(view, "pack", "oil", steps=DAYS, increase=True, **period)
    assert [(each.count, each.increase) for each in chart.buckets] == days
    assert any("far apart" in each for each in chart.warnings) == ((0, 50) in days)
    ranked = ranking.rank(view, "oil", by=ranking.Statistic.INCREASE, **period).twins
    assert [each.increase for each in ranked] == [sum(x for _, x in days)] * bool(days)
    assert all(each.reporters.authors for each in ranked)


def test_an_increase_over_a_long_silence_says_so(view: View):
    chart = samples.chart(view, "hall", "gas", steps=DAYS, increase=True)
    assert "outside its bucket or period" in chart.warnings[0]


def test_values_that_do_not_count_beside_numbers_are_named(view: View):
    assert "hall has values of open that are not numbers" in ranking.rank(view, "open").warnings[0]
    assert "that are not numbers" in samples.chart(view, "pack", "flow").warnings[0]
    assert not ranking.rank(view, "flow", to_us=T0 + 1).warnings


def test_a_day_that_the_period_cuts_short_says_so(view: View):
    assert (
        "inside a bucket"
        in samples.chart(view, "pack", "kwh", to_us=T0 + 1, steps=DAYS).warnings[0]
    )
    assert not samples.chart(view, "pack", "kwh", to_us=T0 + 9 * HOUR_US, steps=DAYS).warnings


def test_the_samples_of_a_field_point_to_the_object_that_was_written_whole(view: View):
    for answer in (
        samples.page(view, "hall", "site/floor"),
        samples.chart(view, "hall", "site/floor"),
    ):
        assert "ask for the samples of reported/site" in answer.warnings[0]


def test_a_ranking_that_needs_no_conversion_is_never_refused(view: View, monkeypatch):
    counted = ranking.rank(view, "level", by=ranking.Statistic.COUNT)
    assert (counted.unit, counted.twins[-1].unit) == ("", "litre")
    monkeypatch.setattr(ranking, "CONVERTED_MAX", 1)
    assert ranking.rank(view, "level", by=ranking.Statistic.COUNT).twins == counted.twins
    heat = ranking.rank(view, "heat", parse([("id", "a")]))
    assert [(each.id, each.unit) for each in heat.twins] == [("vat", "degreeCelsius"), ("pack", "")]


def test_booleans_count_as_one_and_zero(view: View):
    chart = samples.chart(view, "pack", "on", steps=DAYS, increase=True)
    assert (chart.boolean, chart.buckets[0].increase, chart.warnings) == (True, 1, ())
    assert chart.buckets[0].mean == ranking.rank(view, "on").twins[0].mean == 0.75


def test_a_misspelt_series_and_one_of_texts_are_not_silently_empty(view: View):
    for ask in (partial(require_known, view, "pack"), partial(ranking.rank, view)):
        with refused(Code.SERIES_NOT_FOUND):
            ask("sho")
    assert "mode" in samples.chart(view, "pack", "mode").warnings[0]
    assert "mode" in totals.of_series(view, "pack", "mode", T0, START_US).warnings[0]
    assert "mode" in ranking.rank(view, "mode").warnings[0]
    assert not samples.chart(view, "pack", "soh", to_us=T0).warnings


@pytest.mark.parametrize(("points_max", "examined_max"), [(32, 32), (31, 32), (9, 31)])
def test_a_backdated_sample_is_marked_among_few_and_many(
    view: View, monkeypatch: pytest.MonkeyPatch, points_max: int, examined_max: int
):
    monkeypatch.setattr(plots, "POINTS_MAX", points_max)
    monkeypatch.setattr(plots, "EXAMINED_MAX", examined_max)
    plot = plots.plot(view, "pack", "soh")
    (backdated,) = (each for each in plot.marked if each.irregular)
    assert (backdated.time_us, backdated.number, backdated.late) == (T0 + HOUR_US, 65, True)
    assert backdated.recorded_us == samples.page(view, "pack", "soh").items[1].recorded_us
    assert (bool(plot.points), plot.examined) == (points_max == 32, examined_max == 32)
    assert plots.plot(view, "pack", "soh", to_us=T0 + 2 * HOUR_US).irregular == 1


def test_the_latest_values_are_those_of_the_path_and_the_twins_in_question(view: View):
    assert ranking.latest_us(view, "level", TANKS, None, None) == T0 + DAY_US
    assert ranking.latest_us(view, "level", parse_search("id=vat"), T0 + 1, None) is None
    assert plots.time_of_recent(view, "pack", "soh", 3) == START_US - 2 * DAY_US
    assert plots.time_of_recent(view, "pack", "kwh", 4) is None


@pytest.mark.parametrize("view", DATABASES[1:], indirect=True)
def test_postgresql_plans_a_charts_buckets_once_and_later_questions_anew(view: View):
    ask = view.connection.exec_driver_sql
    reused = "SELECT coalesce(sum(generic_plans), 0), count(*) FROM pg_prepared_statements"
    earlier, _ = ask(reused).one()
    assert len(samples.chart(view, "pack", "soh", steps=DAYS).buckets) >= 31
    plans, statements = ask(reused).one()
    assert plans - earlier >= 25
    for _ in range(5):
        twins.page(view, parse_search("soh>1"), limit=2)
    assert ask(reused).one() == (plans, statements)
    assert ask("SHOW plan_cache_mode").scalar() == "auto"

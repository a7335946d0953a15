"""Equal samples give a reader equal answers, as the public `depth` and the private `level`."""

import json
import math
import random
import re
from dataclasses import replace
from zoneinfo import ZoneInfo

import pytest
from sqlalchemy import event

from tests.support.cli.pages import DOCS
from tests.support.servers.postgres import empty_database
from tests.support.twins.build import model, telemetry
from tests.support.twins.predictions import forecast
from tests.unit.mirror.reading.private.tanks import T0, Site, where
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations as op
from twinledger.core.inputs.steps import Steps
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US
from twinledger.core.predictions.form import PredictionInput, digest_of
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.mirror.database.deriving.typed_values import typed
from twinledger.mirror.graphs import maps
from twinledger.mirror.predictions import queries
from twinledger.mirror.reading import facets, twins
from twinledger.mirror.reading.series import corrections, plots, ranking, samples, totals
from twinledger.mirror.reading.series.ranking import Statistic
from twinledger.mirror.trials.replaying import try_rule
from twinledger.v1.operation_pb2 import MigrateTwin

METRES, CENTIMETRES = "dtmi:utility:Tank;1", "dtmi:utility:Tank;2"
TANKS = dict.fromkeys(("open", "open-2", "mixed", "moved", "plain"), METRES) | {"fine": CENTIMETRES}
ODD = {"valve": [True, False, True], "sign": ["on", 7, "off"], "box": [{"x": 1}, None, {"x": 5}]}
ONLY_TANKS = where("model=Tank&subtypes=true")
HOURS = Steps.parse("6h", ZoneInfo("Asia/Kathmandu"))
PART = {"from_us": T0 + 7 * HOUR_US + 5, "to_us": T0 + 2 * DAY_US + 9 * HOUR_US}
OF_TRANSACTIONS = (
    "version",
    "height",
    "transaction",
    "recorded_us",
    "block_time",
    "digest",
    "cursor",
)


def register(model_id: str, unit: str) -> op.Operation:
    message = model(model_id, telemetry("level", "double"), telemetry("depth", "double"))
    for each in message.contents:
        each.telemetry.unit = unit
    return op.register_model(message)


def record_day(site: Site, chance: random.Random, day: int, public: set[str]) -> None:
    private = {}
    for twin_id in TANKS:
        times = sorted(T0 + day * DAY_US + chance.randrange(48) * 30 * MINUTE_US for _ in range(8))
        pairs = [(time_us, chance.randrange(8_000, 80_000) / 8) for time_us in times]
        site.record(twin_id, "depth", pairs)
        if twin_id in public:
            site.record(twin_id, "level", pairs)
        else:
            private[site.slot(twin_id)] = pairs
    site.files.record(private)


def predict(site: Site, name: str) -> op.Operation:
    known = sorted(site.samples["mixed", "depth"], key=lambda each: each[0])
    used = PredictionInput("mixed", name, 0, T0 + 9 * DAY_US, site.height, 16, digest_of(known))
    made = forecast({T0 + 60 * HOUR_US: 5.0}, used, twin="mixed", window_us=12 * HOUR_US)
    value = replace(made, target=replace(made.target, series=name)).to_value()
    return op.create_twin(f"seer-{name[0]}", set={"prediction": value})


@pytest.fixture(
    scope="module", params=["sqlite", pytest.param("postgresql", marks=pytest.mark.full)]
)
def site(request, tmp_path_factory):
    chance, public = random.Random(7), {"open", "open-2"}
    with Site(empty_database(request, request.param), tmp_path_factory.mktemp("mirror")) as site:
        site.run(register(METRES, "metre"), register(CENTIMETRES, "centimetre"))
        site.run(*(op.create_twin(each, model=TANKS.get(each, "odd")) for each in TANKS | ODD))
        for twin_id in ("moved", "plain", "fine"):
            site.bind(twin_id)
        for twin_id, values in ODD.items():
            pairs = [(T0 + hour * HOUR_US, value) for hour, value in enumerate(values)]
            site.record(twin_id, "depth", pairs)
            site.files.record({site.bind(twin_id): pairs})
        record_day(site, chance, 0, public | {"mixed"})
        site.bind("mixed")
        record_day(site, chance, 1, public)
        site.run(predict(site, "depth"), predict(site, "level"))
        site.earlier = site.height
        site.run(op.Operation(migrate_twin=MigrateTwin(twin_id="moved", model=CENTIMETRES)))
        record_day(site, chance, 2, public)
        site.kept.catch_up()
        site.kept.seal_now()
        record_day(site, chance, 0, public)
        known = site.samples["plain", "depth"]
        for change in (SampleChange(*known[23], 1.5), SampleChange(*known[15], withdrawn=True)):
            site.correct("plain", "depth", change)
            reason = site.rows("SELECT reason FROM corrections")[0][0]
            site.files.correct(site.slot("plain"), change, reason=reason)
        site.kept.catch_up()
        yield site


class Rounded(float):
    """A sum depends on the order of its numbers."""

    __hash__ = None

    def __eq__(self, other):
        return isinstance(other, float) and math.isclose(self, other, rel_tol=1e-12)


def comparable(answer, name):
    def without_transactions(fields):
        return {key: it for key, it in fields.items() if not any(map(key.count, OF_TRANSACTIONS))}

    text = json.dumps(to_json(answer)).replace(name, "NAME")
    return json.loads(text, object_hook=without_transactions, parse_float=Rounded)


def drawn(view, twin_id, name):
    plot = plots.plot(view, twin_id, name)
    points = [each._replace(recorded_us=0) for each in plot.points]
    return plot.chart, points, plot.replaced, plots.time_of_recent(view, twin_id, name, 12)


def summary(view, twin_id, name, time_us=None):
    return [each for each in twins.get(view, twin_id, time_us=time_us).series if each.name == name]


def listed(view, name, text="", sort="id"):
    chosen, order = where(text.replace("X", name)), sort.replace("X", name)
    first = twins.page(view, chosen, sort=order, columns=[name])
    return first, [each.id for each in walk(twins.page, view, chosen, sort=order, limit=2)]


def tried(view, name):
    text = f'rule r for twin "mixed" when telemetry.{name} > 5000 then raise high'
    return try_rule(view, text, since_us=PART["from_us"], each_sample=True).outcomes


QUESTIONS = {
    "pages": lambda v, n: [
        walk(samples.page, v, t, n, limit=11) for t in ("mixed", "moved", "box")
    ],
    "corrected page": lambda v, n: samples.page(v, "plain", n, **PART),
    "buckets": lambda v, n: [
        samples.chart(v, t, n, steps=HOURS) for t in ("mixed", "valve", "sign")
    ],
    "counters": lambda v, n: [
        samples.chart(v, t, n, steps=HOURS, increase=True, unit="millimetre", **PART)
        for t in ("mixed", "moved")
    ],
    "plots": lambda v, n: [drawn(v, t, n) for t in ("moved", "plain")],
    "details": lambda v, n: [summary(v, t, n) for t in ("mixed", "moved", "plain")],
    "details at a time": lambda v, n: [
        summary(v, t, n, T0 + 20 * HOUR_US) for t in ("mixed", "moved")
    ],
    "corrections": lambda v, n: walk(corrections.page, v, None, n, limit=1),
    "filter": lambda v, n: listed(v, n, "X.gt=60m"),
    "other filters": lambda v, n: [
        listed(v, n, it) for it in ("X/x=5", "X.exists=false", "model=odd&X.ne=off")
    ],
    "order": lambda v, n: [listed(v, n, sort=each) for each in ("X", "-X")],
    "ranking": ranking.rank,
    "ranking in one unit": lambda v, n: ranking.rank(
        v, n, where(f"model={METRES}"), by=Statistic.MAX, limit=2, **PART
    ),
    "ranking of counters": lambda v, n: ranking.rank(
        v, n, ONLY_TANKS, by=Statistic.INCREASE, **PART
    ),
    "map": lambda v, n: maps.numbers(v, f"telemetry/{n}", [*TANKS], T0 + 40 * HOUR_US, "metre"),
    "score": lambda v, n: replace(queries.score(v, f"seer-{n[0]}"), predictor=""),
    "trial": tried,
    "menu": lambda v, n: [each for each in facets.quantities(v) if each.path == n],
    "totals": lambda v, n: [
        totals.of_series(v, t, n, T0 + HOUR_US, T0 + 3 * DAY_US, steps=Steps(DAY_US, HOURS.zone))
        for t in ("mixed", "moved", "plain")
    ],
}
QUICK = QUESTIONS.keys() - {"other filters", "ranking in one unit", "ranking of counters", "menu"}


@pytest.mark.parametrize(
    "question",
    [it if it in QUICK else pytest.param(it, marks=pytest.mark.full) for it in QUESTIONS],
)
def test_a_reader_gets_the_answer_of_a_public_series(site, question):
    public, private = (comparable(site.ask(QUESTIONS[question], n), n) for n in ("depth", "level"))
    assert public
    assert private == public


@pytest.mark.parametrize(
    "question",
    [
        "corrected page",
        "details",
        "filter",
        pytest.param("order", marks=pytest.mark.full),
        "ranking",
    ],
)
def test_that_holds_at_an_earlier_height(site, question):
    public, private = (
        comparable(site.ask(QUESTIONS[question], name, at=site.earlier), name)
        for name in ("depth", "level")
    )
    assert private == public


def test_no_private_value_is_in_a_statement_to_the_database(site):
    sent = []

    def sort(view):
        event.listen(view.connection, "before_cursor_execute", lambda *call: sent.append(call[2:4]))
        return walk(twins.page, view, ONLY_TANKS, sort="level", columns=["level"], limit=1)

    values = [each.values["level"] for each in site.ask(sort)]
    text = repr(sent)
    assert any(typed(each.value).sort_key in text for each in values)  # the public ones
    for each in (it.value for it in values if it.segment_height):
        assert repr(each) not in text
        assert typed(each).sort_key not in text


def test_the_manual_s_condition_leaves_out_the_stale_row_of_a_private_series(site):
    name = "SQLite" if site.database.path else "PostgreSQL"
    condition = re.search(rf"\* {name}: `(.*private.*)`", (DOCS / "sql.md").read_text("utf-8"))[1]
    rows = site.rows(f"SELECT twin_id FROM series s WHERE name = 'level' AND {condition}")
    assert sorted(rows) == [("open",), ("open-2",)]

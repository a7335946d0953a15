"""Filters go by the models, and refuse or warn where an answer would mislead."""

import json
from typing import Any
from urllib.parse import parse_qsl

import pytest

from tests.support.execution.chain import MAKER, signer
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.unit.mirror.reading.world import walk
from twinledger.client import operations as op
from twinledger.client.dtdl.parser import parse as parse_models
from twinledger.client.records.twins import TracedTwin
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.graphs import queries
from twinledger.mirror.graphs.answers import Graph, Question, Scope
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.filtering.filters import parse
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.series import ranking
from twinledger.mirror.reading.view import View

FAN, LATER, BLOWER = "dtmi:utility:Fan;1", "dtmi:utility:Fan;2", "dtmi:utility:Blower;1"
STATUS = {
    "@type": "Enum",
    "valueSchema": "integer",
    "enumValues": [
        {"name": "new", "enumValue": 1},
        {"name": "used", "displayName": "Second life", "enumValue": 2},
    ],
}
STATE = {
    "@type": "Enum",
    "valueSchema": "string",
    "enumValues": [{"name": "running", "enumValue": "RUN"}, {"name": "off", "enumValue": "OFF"}],
}
BOX = {
    "@type": "Object",
    "fields": [
        {"name": "len", "displayName": "Inner length", "schema": "double"},
        {"name": "lid", "schema": "boolean"},
    ],
}
ICCID = "89490200001234567890"


def interface(model_id, *contents, **more):
    context = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
    return {
        "@context": context,
        "@id": model_id,
        "@type": "Interface",
        "contents": [*contents],
        **more,
    }


def prop(name, schema):
    return {"@type": "Property", "name": name, "schema": schema}


def measured(name, kind, unit):
    return prop(name, "double") | {"@type": ["Property", kind], "unit": unit}


MODELS = [
    interface(
        FAN,
        *(prop("serial", "string"), prop("due", "dateTime"), prop("status", STATUS)),
        *(prop("lots", {"@type": "Array", "elementSchema": "string"}), prop("unused", "long")),
        *(measured("temp", "Temperature", "degreeCelsius"), measured("size", "Length", "metre")),
        *(prop("pause", "duration"), prop("state", STATE), measured("power", "Power", "watt")),
    ),
    interface(
        LATER,
        *(measured("temp", "Temperature", "degreeFahrenheit"), measured("size", "Mass", "gram")),
        measured("power", "Power", "kilowatt"),
    ),
    interface(BLOWER, prop("box", BOX) | {"displayName": "Casing"}, extends=FAN),
]
TWINS: dict[str, tuple[str, Any]] = {
    "a": (FAN, {"serial": "58213", "due": "2021-05-04T10:00:00+09:00", "status": 1, "temp": 30}),
    "b": (FAN, {"serial": "1.10", "due": Timestamp(1620093600000000), "status": 2, "temp": 40}),
    "c": (BLOWER, {"serial": "SN00007", "due": "2091-01-01T00:00:00Z", "temp": 30, "size": 1}),
    "d": (LATER, {"temp": 86, "size": 2}),
    "e": (LATER, {"temp": 50.1, "power": 2}),
    "f": (FAN, {"lots": ["7", "8"], "pause": "PT5M", "state": "RUN", "power": 0, "serial": ICCID}),
    "g": ("Fan", {"code": "42", "level": 5, "site": {"town": "Ölbronn", "floor": 2}, "flow.in": 3}),
    "h": ("", {"level": "n/a", "site/town": "Aalen", "sim": 8900100000000000001, "mode": "now"}),
    "i": (
        "",
        {"wave": {"points": list(range(2_000)), "rate": 50}, "codes": [15, 7], "lot": "2024-10-01"},
    ),
}


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request):
    with Mirrored(empty_database(request, request.param)) as result:
        result.run(*map(op.register_model, parse_models({"models": json.dumps(MODELS)}).models))
        result.run(*(op.create_twin(t, model=m, set=values) for t, (m, values) in TWINS.items()))
        key = signer("maker/operator").key.public_key
        result.run(op.admit_identity("maker/operator", key, Role.OPERATOR), by=[MAKER])
        for twin_id, path in (("a", "reported/temp"), ("g", "reported/level")):
            result.run(op.put_rule(twin_id, op.rule("everyone", [Permission.READ], path=path)))
        result.run(*(op.put_rule(t, op.rule("member:utility", [Permission.RELATE])) for t in TWINS))
        yield result


def ask(mirrored, query, reader="utility/admin"):
    """Returns ids and warnings. The ids are the same a block earlier, and one twin to a page."""
    pairs = dict(parse_qsl(query))
    sort, columns = pairs.pop("sort", "id"), pairs.pop("columns", "").split()
    with mirrored.database.reading(None) as connection:
        view, where = View.open(connection, reader, 0), parse(pairs.items())
        page = twins.page(view, where, sort=sort, columns=columns)
        for each in (view, view.at(view.height - 1)):
            paged = walk(twins.page, each, where, sort=sort, limit=1 if "temp" in sort else 9)
            assert [twin.id for twin in paged] == [twin.id for twin in page.items]
    return "".join(twin.id for twin in page.items), page.warnings


@pytest.mark.slow
@pytest.mark.parametrize(
    ("query", "ids"),
    [
        ("due.lt=now", "ab"),
        ("due.gt=now+30d", "c"),
        ("due=2021-05-04T03:00+01:00", "b"),
        ("due.gte=2021-06", "c"),
        ("due.lt=2021-05-05", "ab"),
        ("lot.lte=2024-10-01", "i"),
        ("lot.gt=2024-09-30", "i"),
        ("mode=now", "h"),
        ("serial.in=58213,1.10", "ab"),
        ("serial=1.1", ""),
        ("lots=8", "f"),
        ("codes.contains=7", "i"),
        ("codes.contains=5", ""),
        ("status=second life", "b"),
        ("status.ne=used", "a"),
        ("status.exists=true&temp.gt=35", "b"),
        ("temp=30°C", "acd"),
        ("temp.gt=86 degreeFahrenheit", "b"),
        (f"model={LATER}&temp.lt=60", "e"),
        ("temp.exists=true&sort=temp", "eacdb"),
        ("temp.exists=true&sort=-temp", "bdcae"),
        (f"model={FAN}&subtypes=true", "abcdef"),
        ("model=blower&subtypes=true", "c"),
        ("*.contains=sn00007", "c"),
        ("*.contains=ÖLBR", "g"),
        ("*.contains=8900100000000000001", "h"),
        ("wave/rate=50", "i"),
        ("unused=1", ""),
        ("state.in=off,OFF", ""),
        ("power.gt=0", "e"),
        (f"serial={ICCID}", "f"),
        ("*.contains=2024-10-01", "i"),
        ("reported/levl.gt=1", ""),
        ("model=label:Valve", ""),
        ('status="second life"', "b"),
    ],
)
def test_a_clear_question_gets_its_twins_and_no_warning(mirrored, query, ids):
    assert ask(mirrored, query) == (ids, ())


@pytest.mark.parametrize(
    ("query", "ids", "words"),
    [
        ("id=a&columns=levl", "a", "has levl"),
        ("level.gt=1", "g", "The texts at level cannot be compared"),
        ("level.exists=true&sort=level", "gh", "no common order"),
        ("code=42", "", "in double quotes"),
        ("site/town=aalen", "", "in another case"),
        ("state=runing", "", "'runing' is no value of state; its model names running, off"),
        ("state.ne=runing", "f", "'runing' is no value of state"),
        ("status.in=new,usd", "a", "'usd' is no value of status"),
        ("sim.in=8900100000000000001,x", "h", "'x' cannot be compared"),
        ("pause.gt=PT10M", "f", "compared as texts"),
        ("size.gt=1cm", "c", "The numbers at size cannot be compared"),
        ("flow.in=3", "g", "is read as a path"),
        ("wave/points=1999", "", "at most 1,000 items"),
        ("*.contains=nothing", "", "the first 1,000 items"),
        (f"*.contains=Second&model={BLOWER}", "", 'Filter with status="second life"'),
        ("id=h&columns=site", "h", "field by field"),
        (f"model={FAN}", "abf", f"left out: {BLOWER}, {LATER}"),
        ("model=Fan", "abdefg", "Twins of subtypes and later versions are left out"),
    ],
)
def test_a_doubtful_question_gets_a_warning_beside_its_answer(mirrored, query, ids, words):
    listed, (warning,) = ask(mirrored, query)
    assert listed == ids
    assert words in warning


@pytest.mark.parametrize(
    ("query", "code", "words"),
    [
        ("levl.gt=1", "BAD_FILTER", "no twin that you may see has levl.*reported/"),
        ("level.above=1", "BAD_FILTER", "an operator a dot: eq, ne"),
        ("id=a&levl.exists=false", "BAD_FILTER", "has levl"),
        ("id=a&sort=levl", "BAD_FILTER", "has levl"),
        ("q=fan", "BAD_FILTER", ".contains=TEXT"),
        ("flow.in=[3]", "BAD_FILTER", "has flow"),
        ("model=Valve", "BAD_FILTER", "no model 'Valve'.*label:"),
        ("owner=utilty", "BAD_FILTER", "no member"),
        ("due.lt=tomorrow", "BAD_FILTER", "now-2h"),
        ("due.lte=2021-05-04", "BAD_FILTER", "no zone.*like 2021-05-04T00:00:00Z"),
        ("due.gte=2021-05-04", "BAD_FILTER", "times in or near that day"),
        ("due.gt=2021-05-03", "BAD_FILTER", "times in or near that day"),
        ("due.lte=2021-05", "BAD_FILTER", "times in or near that month"),
        ("due.gt=1620093600", "BAD_FILTER", "the times at due"),
        ("sim.gt=5,5", "BAD_FILTER", "like 5.5"),
        ("serial.gt=500", "BAD_FILTER", "double quotes"),
        ("status=usd", "BAD_FILTER", "new, used, second life"),
        ("temp.gt=5bar", "BAD_FILTER", "with a unit"),
        ("temp.gt=35", "UNIT_MISMATCH", "temp.gt=35degreeCelsius"),
        ("temp.gt=0", "UNIT_MISMATCH", "name the unit"),
        ("sort=size", "UNIT_MISMATCH", "gram and in metre"),
    ],
)
def test_what_cannot_be_compared_is_refused_with_advice(mirrored, query, code, words):
    with pytest.raises(LedgerError, match=words) as refusal:
        ask(mirrored, query)
    assert refusal.value.code == code


@pytest.mark.slow
def test_no_answer_warning_or_refusal_tells_of_a_hidden_value(mirrored):
    for query, ids in {
        "level.gt=1": "g",
        "temp.gt=5": "a",
        "state=runing": "",
        "due.lt=tomorrow": "",
        "*.contains=58213": "",
        f"model={FAN}": "a",
    }.items():
        assert ask(mirrored, query, "maker/operator") == (ids, ())
    for path in ("code", "site", "site/town", "wave/points", "absent"):
        with pytest.raises(LedgerError) as refusal:
            ask(mirrored, f"{path}.gt=1", "maker/operator")
        assert refusal.value.detail == f"no model and no twin that you may see has {path}"


def test_a_ranking_says_that_it_leaves_out_the_fields_of_whole_objects(mirrored):
    with mirrored.database.reading(None) as connection:
        answer = ranking.rank(View.open(connection, "utility/admin", 0), "site/floor")
    assert "inside an object that was written whole" in answer.warnings[0]


def test_only_the_twins_that_a_graph_reached_need_one_unit(mirrored):
    graph = Graph(Question.NETWORK, None, (), 0, None, (TracedTwin("b", FAN, 0),), ())
    with mirrored.database.reading(None) as connection:
        newest = View.open(connection, "utility/admin", 0)
        for view in (newest, newest.at(newest.height - 1)):
            answer = queries.filtered(view, graph, Scope(), parse([("temp.gt", "35")]))
            assert answer.twins == graph.twins


def test_a_column_without_units_says_that_it_mixes_them(mirrored):
    with mirrored.database.reading(None) as connection:
        view = View.open(connection, "utility/admin", 0)
        (warning,) = twins.page(view, columns=["temp"], shows_units=False).warnings
    assert "degreeCelsius and degreeFahrenheit" in warning


@pytest.mark.parametrize(
    ("path", "label"),
    [
        ("box", "Casing"),
        ("box/len", "Casing / Inner length"),
        ("box/lid", "Casing / lid"),
        ("x/y", ""),
    ],
)
def test_a_field_of_an_object_goes_by_its_display_names(mirrored, path, label):
    with mirrored.database.reading(None) as connection:
        models = models_of(View.open(connection, "utility/admin", 0))
        assert models.unit_and_label(BLOWER, f"reported/{path}") == ("", label)

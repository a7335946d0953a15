"""Whatever the ledger takes, both databases take, and it comes back exactly."""

import random
import string
from datetime import UTC, datetime

import pytest
from sqlalchemy import select

from tests.support.execution.chain import START_US, Chain
from tests.support.mirror.mirrored import Mirrored
from tests.support.servers.postgres import DATABASES, empty_database
from tests.support.twins.build import model
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, CanonicalValue, Timestamp, encode
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.records import PROPERTY_FORM, leaf_origin
from twinledger.core.twins.series.totals import CALENDAR_END_US
from twinledger.mirror.database import schema
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.values import origin_of, sample_of, value_of

SQL = "'); DROP TABLE twins; -- %s ? <script>"
VALUES: list[CanonicalValue] = [
    *("a\0b", SQL, "", "\U0001f6b0\n\t\\N", None, True, b"\0\xff"),
    *(2**53 + 1, INT_MAX, INT_MIN, -0.0, 0.0, 5.0, 5e-324, -1e280, 0.1 + 0.2),
    *(Timestamp(INT_MAX), Timestamp(INT_MIN)),
    [1, "\0"],
    {"$bytes": "\0", "\0": []},
]


@pytest.fixture(scope="module", params=DATABASES)
def mirrored(request):
    chain = Chain(Limits(max_path_depth=PATH_DEPTH_MAX))
    with Mirrored(empty_database(request, request.param), chain) as mirrored:
        yield mirrored
        assert not check(mirrored.database).findings


def test_every_value_comes_back_exactly_as_a_property_a_change_and_a_sample(mirrored):
    named = {f"v{number:02}": value for number, value in enumerate(VALUES)}
    samples = {name: [(START_US, value)] for name, value in named.items()}
    mirrored.run(op.create_twin("odd", model=SQL, set=named), op.record("odd", samples))
    expected = list(map(encode, VALUES))
    for query in (
        "properties WHERE twin_id = 'odd' ORDER BY path",
        "changes WHERE twin_id = 'odd' AND key LIKE 'reported/%' ORDER BY key",
        "series WHERE twin_id = 'odd' ORDER BY name",
    ):
        assert [
            encode(value_of(*r)) for r in mirrored.rows(f"SELECT json FROM {query}")
        ] == expected
    stored = mirrored.rows("SELECT number, json FROM samples WHERE twin_id = 'odd' ORDER BY series")
    assert [encode(sample_of(*row)) for row in stored] == expected
    assert mirrored.rows("SELECT text FROM properties WHERE path = 'v00'") == [("a\ufffdb",)]
    with mirrored.database.reading(None) as connection:
        row = connection.execute(select(schema.properties).filter_by(path="v00")).one()
    assert origin_of(row) == leaf_origin(
        PROPERTY_FORM, mirrored.chain.state.get(b"property/odd/reported/v00")
    )


def test_a_time_outside_the_calendar_stays_in_the_table_and_is_null_in_the_view(mirrored):
    last = datetime.max.replace(tzinfo=UTC)
    times = {
        INT_MIN: None,
        -1: datetime(1969, 12, 31, 23, 59, 59, 999_999, UTC),
        CALENDAR_END_US - 1: last,
        CALENDAR_END_US: None,
        INT_MAX: None,
    }
    updates = [op.update_twin("clock", set={"a": 1}) for _ in times]
    for update, time_us in zip(updates, times, strict=True):
        update.update_twin.observed_at_us = time_us
    mirrored.run(op.create_twin("clock"), *updates)
    query = "SELECT time_us, time FROM v_changes WHERE twin_id = 'clock' AND version > 1"
    assert {
        time_us: datetime.fromisoformat(time) if isinstance(time, str) else time
        for time_us, time in mirrored.rows(query)
    } == times


def test_the_longest_names_and_a_long_text_fit_every_index(mirrored):
    chance = random.Random(1)  # PostgreSQL would compress a repeated letter

    def word(length):
        return "".join(chance.choices(string.ascii_letters, k=length))

    twin_id, path = word(128), "/".join(word(64) for _ in range(PATH_DEPTH_MAX))
    text = "".join(chr(chance.randrange(0x10000, 0x110000)) for _ in range(5_000))
    rule = op.rule(f"identity:utility/{word(64)}", [Permission.READ], path=f"reported/{path}")
    labelled = model("dtmi:utility:Odd;1")
    labelled.labels.display_name.add(language="de", text="a\0")
    mirrored.run(
        op.register_model(labelled),
        op.create_twin(twin_id, model=word(128), set={path: text}),
        op.record(twin_id, {path: [(START_US, text[:250])]}),
        op.relate(twin_id, f"{word(64)}.{word(64)}", twin_id),
        op.put_rule(twin_id, rule),
    )
    assert mirrored.rows(f"SELECT text FROM properties WHERE twin_id = '{twin_id}'") == [(text,)]
    assert mirrored.rows("SELECT name FROM models") == [("a\ufffd",)]

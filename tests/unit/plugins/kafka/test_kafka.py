"""The Kafka connector's settings, messages and positions, without a broker or a ledger."""

import json
import random
import tomllib
from itertools import product
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from twinledger.client import Code, LedgerError
from twinledger.connectors import Problems
from twinledger.core.ledger.canonical import decode
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.plugins.kafka.batch import Batch
from twinledger.plugins.kafka.messages import Mapper, Message
from twinledger.plugins.kafka.positions import Partition, Position, decoded, encoded
from twinledger.plugins.kafka.settings import Settings, load

PARTITION, START, TIME_MS = Partition("t", 0), Position("c", "i", ((0, 0),)), 1_772_355_000_000
FILE = """
ledger = {profile = "p", positions = "kafka-plant"}
cluster = {brokers = "127.0.0.1:1, 127.0.0.1:2"}
readings = [{topic = "t", twin = "{key}", series = "heat"}]
"""


def mapper(**options):
    mapping = {"topic": "t", "twin": "{key}", "series": "heat", "value_at": "v"} | options
    return Mapper(
        Settings.model_validate(tomllib.loads(FILE) | {"readings": [mapping]}), Problems()
    )


def message(value, offset=0, key=b"pump"):
    payload = value if isinstance(value, bytes) else json.dumps(value).encode()
    return Message(*PARTITION, offset, TIME_MS, key, payload, [("hall", b"north")])


def batch_of(position, messages, **options):
    stored = decoded(encoded(PARTITION, position))
    batch = Batch(SimpleNamespace(of=dict([stored]), moves_max=64), mapper(**options))
    for each in messages:
        batch.add(each)
    return batch


@given(st.dictionaries(st.integers(0, 30), st.integers(0, 4)), st.randoms())
def test_each_reading_is_sent_once_however_successors_divide_a_log_that_is_compacted(sizes, rng):
    log = {at: message([{"v": 10 * at + n} for n in range(sizes[at])], at) for at in sorted(sizes)}
    position, sent = START, []
    for is_last in (False,) * 5 + (True,):
        log.pop(rng.randrange(30), None)
        left = [each for at, each in log.items() if at >= position.offset]
        batch = batch_of(position, left if is_last else left[: rng.randint(0, len(left))])
        for _ in range(2):  # a rejected attempt
            batch.toggle(batch.rows[None])
        rows = [row for row in batch.rows[None] if is_last or rng.random() < 0.5]
        position = batch.toggle(rows).get(PARTITION, position)
        sent += [decode(row.value) for row in rows]
    assert len(sent) == len(set(sent))
    assert set(sent) >= {10 * at + n for at in log for n in range(sizes[at])}


def test_a_message_that_was_recorded_in_part_is_uncertain_under_other_mappings():
    log = [message([{"v": 1}, {"v": 2}]), message({"v": 3}, 1), message({"v": 4}, 2)]
    first = batch_of(START, log)
    second = batch_of(first.toggle(first.rows[None][1:3])[PARTITION], log, optional=True)
    assert [decode(row.value) for row in second.rows[None]] == [4]
    assert {error.code for _, error in second.faults} == {Code.READING_UNCERTAIN}


def test_the_position_of_a_full_batch_in_any_state_fits_a_quarter_of_a_transaction():
    rng = random.Random(1)
    position = START.advanced({at: rng.choice((0, -1)) for at in range(64_000)}, 64_000)
    assert len(encoded(PARTITION, position)) < DEFAULT_LIMITS.max_transaction_bytes // 4


def test_names_come_from_the_key_a_header_and_fields_and_the_time_from_the_record():
    mappings = mapper(twin="{header.hall}-{key}-{field.id.n}", series="{field.tag}", each_at="all")
    ((_, row, _),) = mappings.items(message({"id": {"n": 7}, "all": [{"tag": "a", "v": 1}]}), 0)
    assert row[1:4] == ("north-pump-7", "a", TIME_MS * 1000)


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (message({"v": 1}, key=None), "no name in {key}"),
        (message({"v": 1}, key=b"\xff"), "no name in {key}"),
        (message({"v": 1}, key=b"kafka-plant"), "holds the positions"),
        (message({"v": 1})._replace(time_ms=-1), "no timestamp"),
        (message(b"\0\0\0\0\1secret"), "binary"),
        (message(b'{"secret": 1, "secret": 2}'), "not valid JSON"),
        (message({"v": "secret"}), "not a number"),
        (message([0] * 10_001), "over 10,000"),
    ],
)
def test_an_unusable_message_has_a_reason_that_quotes_no_value(record, reason):
    ((_, fault, _),) = mapper(numeric=True).items(record, 0)
    assert reason in fault.error.message
    assert "secret" not in str(fault.error)


@pytest.mark.parametrize(
    "payload",
    [
        b'{"v": "\\ud800"}',
        b'{"v": {"\\ud800": 1}}',
        b"[" * 60_000,
        b'{"v": NaN}',
        b'{"v": 1e999}',
        b'{"v": ' + b"9" * 5000 + b"}",
        b"",
    ],
    ids=range(7),
)
def test_a_strange_payload_becomes_a_letter(payload):
    (letter,) = batch_of(START, [message(payload)]).letters()[PARTITION]
    assert letter.note.model_dump_json()


@pytest.mark.parametrize(
    ("old", "new", "advice"),
    [
        ('"t"', '"plant/+"', "no wildcard"),
        ('"t"', '"kafka-plant.rejected"', "for rejected messages"),
        ("{key}", "{machine}", "header.NAME"),
        ("127.0.0.1:1", "PLAINTEXT://127.0.0.1:1", "without a scheme"),
        ("brokers", 'password = "secret", brokers', "no such setting"),
        ("series", 'readers = ["all"], property', "every member would see"),
    ],
)
def test_a_wrong_setting_is_named(tmp_path, old, new, advice):
    (file := tmp_path / "plant.toml").write_text(FILE.replace(old, new))
    with pytest.raises(LedgerError, match=advice) as caught:
        load(file)
    assert "secret" not in caught.value.message


@pytest.mark.parametrize("options", [{}, {"time_at": "t"}, {"time_at": "t", "time_unit": "ms"}])
def test_the_short_path_for_flat_objects_agrees_with_the_general_one(options):
    mappings, taken = mapper(series="{field.s}", **options), 0
    values = 1, 1.0, True, None, "1", "a b", [1], -0.0, 2**63, 1e308, float("nan")
    times = TIME_MS, TIME_MS + 0.5, str(TIME_MS), "2026-03-01T08:50:00Z", 0, 5, -1, True, 10**31
    for s, v, t in product(values, values, times):
        record = message({"s": s, "v": v, "t": t})
        if items := mappings._flat_items(record, 7):
            assert items == mappings._any_items(record, 7)
            assert not mappings._flat_items(record._replace(value=record.value + b"}"), 7)
            taken += 1
    assert taken


def retried(letter, **options):
    batch = batch_of(START, [], **options)
    batch.add(letter.message, letter)
    return [decode(row.value) for row in batch.rows[None]], batch.letters()[PARTITION]


def test_a_retry_repeats_no_entry_of_a_list_whose_value_has_become_optional():
    (letter,) = batch_of(START, [message([{"v": 1}, {}, {"v": 3}])]).letters()[PARTITION]
    assert retried(letter, optional=True) == ([], [])


def test_a_retry_is_uncertain_if_a_series_has_a_value_from_a_field_that_is_read_no_longer():
    (letter,) = batch_of(START, [message([{"v": 1, "w": 1}, {"w": 2}])]).letters()[PARTITION]
    values, (letter,) = retried(letter, value_at="w")
    assert (values, letter.note.reasons[0].code) == ([], Code.READING_UNCERTAIN)
    assert retried(letter, value_at="w") == ([1, 2], [])


def test_a_retry_with_wrong_mappings_forgets_neither_the_series_nor_that_it_is_private():
    (first,) = batch_of(START, [message({})], readers=["member:insurer"]).letters()[PARTITION]
    _, (second,) = retried(first, twin="{field.typo}")
    assert (second.note.spans, second.note.private) == (first.note.spans, {"heat"})

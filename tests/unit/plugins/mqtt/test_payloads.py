"""Whatever a device sends becomes a reading or a typed error."""

import json
from contextlib import suppress
from itertools import product

import pytest

from twinledger.client import LedgerError
from twinledger.connectors import Reading
from twinledger.plugins.mqtt.payloads import answer_of, content_of, reading_of
from twinledger.plugins.mqtt.settings import ReadingMapping

ARRIVAL_US = 5


def read(payload: bytes, **keys: object) -> Reading:
    mapping = ReadingMapping.model_validate({"topic": "{a}", "twin": "{a}", "series": "s", **keys})
    return reading_of(mapping, {"a": "pump"}, content_of(payload), ARRIVAL_US)


@pytest.mark.parametrize(
    ("payload", "value"), [(b"21", 21), (b" +.5\n", 0.5), (b"true", True), (b"ON", "ON")]
)
def test_a_bare_value_is_dated_when_it_arrives(payload: bytes, value) -> None:
    assert read(payload) == Reading("pump", "s", ARRIVAL_US, value)


def test_a_numeric_mapping_takes_a_number_in_quotes_and_no_other_text() -> None:
    assert read(b'{"v": "74.1"}', value_at="v").value == "74.1"
    assert read(b'{"v": "74.1"}', value_at="v", numeric=True).value == 74.1
    assert read(b"74", numeric=True).value == 74
    assert read(b"73,9", numeric=True).value == 73.9
    for payload in (b"1,234", b"true", b"null", b'"nan"'):
        with pytest.raises(LedgerError, match=r"PAYLOAD_UNREADABLE|NOT_FINITE"):
            read(payload, numeric=True)


@pytest.mark.parametrize(
    ("time", "unit"),
    [
        (1700000000.25, "s"),
        (1700000000250, "ms"),
        ("1700000000250", "ms"),
        (1700000000250000999, "ns"),
        ("2023-11-14T23:13:20.25+01:00", None),
        ("2023-11-14 22:13:20.25Z", None),
    ],
)
def test_a_time_is_read_in_its_unit(time, unit) -> None:
    payload = json.dumps({"d": [{"v": 1}], "t": time}).encode()
    reading = read(payload, value_at="d.0.v", time_at="t", time_unit=unit)
    assert (reading.time, reading.value) == (1_700_000_000_250_000, 1)


@pytest.mark.parametrize("payload", [b"", b"\xff", b"{", b"nan", b"1e999", b"[" * 9999, b"9" * 99])
def test_a_broken_value_is_refused(payload: bytes) -> None:
    with pytest.raises(LedgerError):
        read(payload)


def test_a_number_is_no_time_without_its_unit() -> None:
    with pytest.raises(LedgerError, match="no time_unit"):
        read(b'{"v": 1, "t": 1700000000}', value_at="v", time_at="t")


def test_no_payload_raises_anything_but_a_ledger_error() -> None:
    texts = ["a", "\ud800", "9" * 5000, "0001-01-01T00:00+23:00"]
    hostile = [*texts, None, True, 1, -(10**25), 1e300, {"$bytes": 1}, {"\ud800": 1}]
    for each, key, time_unit in product(hostile, ("name", "number", "error"), ("s", None)):
        payload = json.dumps({"name": "a", "number": 1, "error": "K", key: each}).encode()
        with suppress(LedgerError):
            read(payload, value_at="name", time_at="number", unit_at="error", time_unit=time_unit)
        with suppress(LedgerError):
            answer_of("pump", content_of(payload))

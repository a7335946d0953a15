"""Unset clocks and impossible degrees are refused. A value that is a time in 1970 only warns."""

from typing import Any

import pytest

from twinledger.client import Code, LedgerError, Timestamp, allow_implausible
from twinledger.client import operations as ops
from twinledger.client.plans.doubts import doubts
from twinledger.client.sending.guards import check_operations

NOW_US = 1_767_225_600 * 10**6
SECONDS = Timestamp(1_767_225_600)
YEAR_1971_US = 365 * 86_400 * 10**6


@pytest.mark.parametrize(
    ("operation", "code"),
    [
        (ops.relate("a", "has", "b", observed_at=SECONDS), Code.BAD_SAMPLE_TIME),
        (ops.update_twin("a", increment={"km": 1}, observed_at=SECONDS), Code.BAD_SAMPLE_TIME),
        (ops.retire_twin("a", observed_at=900_000_000), Code.BAD_SAMPLE_TIME),
        (ops.retire_twin("a", observed_at=20261201083000), Code.BAD_SAMPLE_TIME),
        (ops.record("a", {"s": [(NOW_US, 1.0), (0, 1.0)]}), Code.BAD_SAMPLE_TIME),
        (ops.record("a", {"s": [(YEAR_1971_US - 1, 1.0)]}), Code.BAD_SAMPLE_TIME),
        (ops.update_twin("a", set={"site/Latitude": -151.2}), Code.BAD_VALUE),
        (ops.update_twin("a", set={"lat": 151}, desired={"lat": 51}), Code.BAD_VALUE),
        (ops.create_twin("a", set={"stops": [{"lat": 1, "lng": 181}]}), Code.BAD_VALUE),
        (ops.record("a", {"lon": [(NOW_US, 3.0), (NOW_US + 1, 1131.0)]}), Code.BAD_VALUE),
        (ops.record("a", {"fix": [(NOW_US, {"lat": 91}), (NOW_US + 1, {})]}), Code.BAD_VALUE),
        (ops.send_command("a", "go", {"latitude": 151}, deadline=NOW_US), Code.BAD_VALUE),
    ],
)
def test_an_unset_clock_or_an_impossible_degree_is_refused_unless_it_is_meant(operation, code):
    with pytest.raises(LedgerError, match="--allow-implausible") as refusal:
        check_operations([operation], NOW_US)
    assert refusal.value.code is code
    with allow_implausible():
        check_operations([operation], NOW_US)


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (ops.update_twin("a", set={"serviced": SECONDS}), "serviced' holds a time in 1970"),
        (
            ops.send_command("a", "book", {"at": [SECONDS]}, deadline=NOW_US),
            "book/at' holds a time",
        ),
    ],
)
def test_a_value_that_is_a_time_in_1970_gets_one_warning(operation, text):
    (warning,) = doubts([operation, operation], NOW_US)
    assert text in warning


def test_ordinary_values_pass_without_a_warning():
    values: dict[str, Any] = {
        "lat": -90,
        "lon": 180.0,
        "plate": 999,
        "at": Timestamp(NOW_US),
        "x": {"lat": "N"},
        "grid/lat": 5_819_000,
        "grid/crs": "EPSG:25833",
        "fix": {"lat": 4807, "unit": "NMEA"},
    }
    operations = [
        ops.create_twin("a", set=values, observed_at=NOW_US),
        ops.record("a", {"s": [(YEAR_1971_US, 1.0)]}),
    ]
    check_operations(operations, NOW_US)
    assert doubts(operations, NOW_US) == []

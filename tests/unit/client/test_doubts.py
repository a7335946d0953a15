"""Times and positions that may be meant get a warning."""

from typing import Any

import pytest

from twinledger.client import Timestamp
from twinledger.client import operations as ops
from twinledger.client.plans.doubts import doubts
from twinledger.client.plans.times import time_warning

NOW_US = 1_767_225_600 * 10**6
SECONDS = Timestamp(1_767_225_600)


@pytest.mark.parametrize(
    ("operation", "text"),
    [
        (ops.relate("a", "has", "b", observed_at=SECONDS), "dated in 1970"),
        (ops.update_twin("a", increment={"km": 1}, observed_at=SECONDS), "dated in 1970"),
        (ops.retire_twin("a", observed_at=900_000_000), "dated in 1970"),
        (ops.retire_twin("a", observed_at=20261201083000), "dated in 1970"),
        (ops.update_twin("a", set={"serviced": SECONDS}), "serviced' holds a time in 1970"),
        (
            ops.send_command("a", "book", {"at": [SECONDS]}, deadline=NOW_US),
            "book/at' holds a time",
        ),
        (ops.update_twin("a", set={"site/Latitude": -151.2}), "is no latitude"),
        (ops.create_twin("a", set={"site": {"lat": 1, "lng": 181}}), "is no longitude"),
        (ops.record("a", {"lon": [(NOW_US, 3.0), (NOW_US + 1, 1131.0)]}), "is no longitude"),
    ],
)
def test_a_doubtful_time_or_position_gets_one_warning(operation, text):
    (warning,) = doubts([operation, operation], NOW_US)
    assert text in warning


def test_ordinary_values_get_none():
    values: dict[str, Any] = {
        "lat": -90,
        "lon": 180.0,
        "plate": 999,
        "at": Timestamp(NOW_US),
        "x": {"lat": "N"},
    }
    assert doubts([ops.create_twin("a", set=values, observed_at=NOW_US)], NOW_US) == []


def test_seconds_of_the_last_century_get_a_warning():
    assert "dated in 1970" in str(time_warning(("a", "telemetry/s"), [900_000_000], []))

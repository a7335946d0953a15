"""Values and times that are converted or refused before anything is signed."""

from decimal import Decimal
from enum import Enum

import pytest

from twinledger.client import LedgerError, operations
from twinledger.client.wire import from_message, to_message
from twinledger.core.inputs.positions import check_positions


def test_a_decimal_keeps_its_digits_or_is_refused():
    exact = [Decimal(2**63 - 1), Decimal("0.1"), Decimal("2.00"), Decimal("1E+30")]
    assert repr(from_message(to_message(exact))) == repr([2**63 - 1, 0.1, 2.0, 1e30])
    for text in ("0.1234567890123456789", "1E+400", "1E-400", "NaN", "sNaN", str(2**63 + 1)):
        with pytest.raises(LedgerError):
            to_message(Decimal(text))


def test_a_member_of_a_python_enum_is_its_value():
    class Status(Enum):
        REUSED = 2

    assert from_message(to_message(Status.REUSED)) == 2


def test_only_a_geometry_in_degrees_must_lie_on_the_globe():
    check_positions({"type": "Point", "coordinates": [-180, 90, 8848]})
    check_positions({"type": "Point", "coordinates": [5e5, 54e5], "crs": "EPSG:25832"})
    check_positions(
        [{"type": "string", "coordinates": 999}, {"type": "Polygon", "coordinates": []}]
    )
    check_positions({"type": "Point", "coordinates": [412.5, 220], "unit": "mm"})
    with pytest.raises(LedgerError, match="is outside"):
        check_positions({"type": "Point", "coordinates": [48, 123], "accuracy": 5})
    with pytest.raises(LedgerError, match="add the member crs or unit"):
        check_positions({"type": "Point", "coordinates": [48, 123], "unit": "Degree"})
    with pytest.raises(LedgerError, match=r"\[181, 0\] is outside"):
        check_positions([{"type": "LineString", "coordinates": [[0, 0], [181, 0]]}])


@pytest.mark.parametrize("time", [1_700_000_000, 1_700_000_000_000])
def test_seconds_and_milliseconds_are_refused_in_json_too(time):
    batch = {"series": "flow", "times_us": [time], "ints": [1]}
    for kind, fields in (("retire", {"observed_at_us": time}), ("record", {"batches": [batch]})):
        with pytest.raises(LedgerError, match="would be in 1970"):
            operations.from_json({"operation": kind, "twin": "pump-7", **fields})

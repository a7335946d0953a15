"""Numbers, units and times as the explorer shows them."""

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import LedgerError
from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.ledger.canonical import INT_MAX, Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DAY_US, HOUR_US, MINUTE_US, SECOND_US
from twinledger.core.proofs.wording import units
from twinledger.mirror.reading.filtering.filters import time_of
from twinledger.portal.explorer import words
from twinledger.portal.explorer.slider import round_step_us
from twinledger.portal.explorer.vocabulary import PLAIN

JUNE_2_2025_US = 1_748_822_400 * SECOND_US


@pytest.mark.parametrize(
    ("value", "unit", "text"),
    [
        (6.6812, "metre", "6.68 m"),
        (20952.4, "cubicMetrePerHour", "20,952 m³/h"),
        (100.0, "kilowattHour", "100 kWh"),
        (-0.012345, "degreeCelsius", "-0.0123 °C"),
        (1.7e308, "", "1.7e+308"),
        (5e-324, "", "4.94e-324"),
        (INT_MAX, "unity", "9,223,372,036,854,775,807"),
        (2019, "", "2019"),
        (2019.0, "", "2019"),
        (3, "furlong", "3 furlong"),
        (True, "metre", "true"),
        ("a\0b\u202e", "", "a\\u0000b\\u202e"),
        (Timestamp(JUNE_2_2025_US + 21 * HOUR_US), "", "2 Jun 2025 21:00 UTC"),
        (Timestamp(INT_MAX), "", "a time beyond the calendar"),
    ],
)
def test_a_value_is_rounded_and_has_its_unit(value, unit, text):
    assert words.value(value, unit).replace("\xa0", " ") == text


@pytest.mark.parametrize("number", [69.96, 8.004, -20.04, 124.96, 1000.2, 0.49999])
def test_a_number_beside_a_round_limit_is_not_rounded_onto_it(number):
    assert float(words.number(number).replace(",", "")) == number
    assert words.number(round(number) * (1 + 1e-12)) == f"{round(number):,}"


@pytest.mark.parametrize(
    ("value", "text"),
    [
        ({"lat": 51.3, "lon": 9.48}, "near Kassel, Germany"),
        ({"Latitude": 53.55, "Longitude": 9.93, "height": 3}, "near Hamburg, Germany"),
        ({"type": "Point", "coordinates": [7.8, 55.47]}, "41 km west of Esbjerg, Denmark"),
        ({"type": "Point", "coordinates": [-30.126, -40]}, "40° S, 30.13° W"),
        ({"lat": 0, "lng": 0}, "0° N, 0° E"),
        ({"lat": 90, "lng": -180}, "90° N, 180° W"),
    ],
)
def test_a_position_on_the_globe_reads_as_a_place(value, text):
    assert PLAIN.value("telemetry/position", value).replace("\xa0", " ") == text


@pytest.mark.parametrize(
    "value",
    [
        {"lat": 91, "lon": 9.48},
        {"lat": True, "lon": "9"},
        {"x": 9.48, "y": 51.3},
        {"type": "Point", "coordinates": [9.48, 51.3], "unit": "m"},
        {"type": "Point", "coordinates": [9.48, 51.3], "crs": "hall"},
    ],
)
def test_other_coordinates_are_no_place(value):
    assert "°" not in PLAIN.exact("telemetry/position", value)


def test_an_exact_position_has_its_coordinates():
    text = PLAIN.exact("telemetry/position", {"lat": 51.312345, "lon": 9.48})
    assert text.replace("\xa0", " ") == "near Kassel, Germany (51.312345° N, 9.48° E)"


def test_an_exact_number_keeps_its_digits_but_not_its_rounding_errors():
    assert words.exact(48.137154, "degreeOfArc") == "48.137154\xa0°"
    assert words.exact(1000.1 + 0.2) == "1,000.3"
    assert words.exact(2019.0) == "2019"


def test_every_unit_of_dtdl_has_a_symbol_unless_its_name_is_one():
    every = {unit for each in units_by_type(extended=True).values() for unit in each}
    unchanged = {unit for unit in every if units.symbol(unit) == unit}
    assert unchanged == {"acre", "bar", "bit", "slug", "ton", "tonOfRefrigeration", "turn", "year"}


@pytest.mark.parametrize(
    ("rate", "amount"),
    [
        ("cubicMetrePerHour", ("cubicMetre", 3600)),
        ("litrePerSecond", ("litre", 1)),
        ("kilowatt", ("kilowattHour", 3600)),
        ("metre", None),
        ("gramPerCubicMetre", None),
        ("metrePerSecondSquared", None),
    ],
)
def test_only_a_rate_adds_up_to_an_amount(rate, amount):
    assert units.amount_of(rate) == amount


@pytest.mark.parametrize(
    ("ago_us", "text"),
    [
        (-5 * SECOND_US, "just now"),
        (4 * SECOND_US, "4 s ago"),
        (119 * SECOND_US, "1 min ago"),
        (3 * HOUR_US, "3 hours ago"),
        (-6 * DAY_US, "in 6 days"),
    ],
)
def test_an_age_has_its_largest_unit(ago_us, text):
    assert words.age(JUNE_2_2025_US - ago_us, JUNE_2_2025_US) == text


@pytest.mark.parametrize("time_us", [0, -1, JUNE_2_2025_US + 1, INT_MAX])
def test_a_time_in_an_address_is_read_back_exactly(time_us):
    assert time_of("at", words.time_parameter(time_us)) == time_us


def test_a_day_of_this_year_has_its_year_beside_one_of_another():
    assert len(words.day(words.now_us(), beside_us=0).split()) == 3


def test_a_time_without_a_zone_is_refused():
    with pytest.raises(LedgerError, match="has no zone: write 2025-06-02T00:00:00Z"):
        time_of("at", "2025-06-02T00:00")
    assert time_of("at", "2025-06-02T02:00+02:00") == JUNE_2_2025_US


@pytest.mark.parametrize("text", ["soon", "10000-01-01", "9" * 19, "9" * 5000])
def test_anything_else_is_no_time(text):
    with refused(Code.BAD_REQUEST):
        time_of("at", text)


def test_the_slider_moves_in_round_steps_and_never_has_too_many():
    assert round_step_us(32 * HOUR_US, 240) == 15 * MINUTE_US
    assert INT_MAX / round_step_us(INT_MAX, 240) <= 240

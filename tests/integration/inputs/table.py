"""Inputs with their right outcomes, on every way in that can express them. `rows` has the terms."""

from math import inf, nan
from typing import Any

from tests.integration.inputs.rows import (
    ERASED,
    FREE,
    PRIVATE,
    TEXTUAL,
    TYPED,
    At,
    Dialect,
    Private,
    Row,
    Text,
)
from twinledger.client import Code, Timestamp

MISFIT = Code.MODEL_VIOLATION
IN_DOUBT = Code.NUMBER_AMBIGUOUS

# An argument that is not JSON may be meant as a text.
JSON_OR_TEXT = Dialect(("cli",), "cli.md")
# A cell or a field has its neighbours or its type to show that it is a number.
SHOWS_A_NUMBER = Dialect(("import", "forms"), "values.md")
# A table marks a missing reading by NaN.
GAPS = Dialect(("import",), "tables.md")
# A table that has two meanings stops, and names the option that decides.
ASKS = Dialect(("import",), "tables.md")
# The connector has a code of its own for a time without a zone.
SETS_ASIDE = Dialect(("mqtt",), "connectors/mqtt.md")
# What cannot be read at all has the code of what carries it.
IN_A_PAYLOAD = Dialect(("mqtt",), "errors.md")
IN_A_VALUE = Dialect(("sdk", "forms"), "errors.md")
# These look up which paths are private, and write to them in private.
STAYS_PRIVATE = Dialect(("cli", "rest", "forms"), "privacy.md")

UNTYPED = ("cli", "import", "mqtt")
"""The ways on which nothing but its spelling gives a value without a model its type."""
NOTHING = ...
"""The outcome that nothing is stored, and nothing refused."""
SEVEN = "2026-03-01T07:00:00Z"
SEVEN_US = 1_772_348_400_000_000


def point(*coordinates: float, **members: Any) -> dict[str, Any]:
    return {"type": "Point", "coordinates": [*coordinates], **members}


def line(*positions: list[float]) -> dict[str, Any]:
    return {"type": "LineString", "coordinates": [*positions]}


def unchanged(path: str, value: Any, **options: Any) -> Row:
    return Row(path, value, value, **options)


def sampled(at: str, outcome: Any, dialects: Any = None, **options: Any) -> Row:
    return Row(FREE, 1.5, outcome, dialects or {}, sample=True, at=at, **options)


WITHOUT_A_MODEL = [
    unchanged(FREE, 13),
    unchanged(FREE, 0),
    unchanged(FREE, -7),
    unchanged(FREE, 13.0),
    unchanged(FREE, 12.5),
    unchanged(FREE, 1.5e-07),
    unchanged(FREE, 0.30000000000000004),
    Row(FREE, 2**63 - 1, 2**63 - 1, {ASKS: Code.FILE_AMBIGUOUS}),
    Row(FREE, 2**63, Code.BAD_VALUE, {ASKS: Code.FILE_AMBIGUOUS}),
    Row(FREE, nan, Code.NOT_FINITE, {GAPS: NOTHING}),
    Row(FREE, inf, Code.NOT_FINITE, only=("cli", "forms", *TYPED)),
    unchanged(FREE, True),
    unchanged(FREE, "on"),
    unchanged(FREE, "Kühler 1"),
    unchanged(FREE, "4711"),
    unchanged(FREE, "1.10"),
    unchanged(FREE, "true"),
    unchanged(FREE, "2026-03-01T08:00+01:00"),
    unchanged(FREE, Timestamp(SEVEN_US)),
    unchanged(FREE, [1, 2.0, "3"]),
    unchanged(FREE, {"town": "Aalen", "floor": 2}),
    unchanged(FREE, 13, sample=True),
    unchanged(FREE, 73.9, sample=True),
    unchanged(FREE, False, sample=True),
    unchanged(FREE, "open", sample=True),
    Row(FREE, 1e300, Code.SAMPLE_TOO_LARGE, sample=True),
    Row(FREE, Text("-0.25"), -0.25),
    Row(FREE, Text("2.5e3"), 2500.0),
    Row(FREE, Text(".5"), 0.5, {JSON_OR_TEXT: IN_DOUBT}),
    Row(FREE, Text("+1.5"), 1.5, {JSON_OR_TEXT: IN_DOUBT}),
    Row(FREE, Text("73,9"), IN_DOUBT, {SHOWS_A_NUMBER: 73.9}),
    Row(FREE, Text("73,9"), IN_DOUBT, {SHOWS_A_NUMBER: 73.9}, sample=True),
    Row(FREE, Text("1.10"), IN_DOUBT, {ASKS: Code.FILE_AMBIGUOUS}, only=UNTYPED),
    Row(FREE, Text("0071"), IN_DOUBT, {ASKS: Code.FILE_AMBIGUOUS}, sample=True, only=UNTYPED),
    Row(FREE, Text("21.50"), 21.5, sample=True),
]

NUMBERS = [
    unchanged("double", 12.5),
    Row("double", 12, 12.0),
    Row("double", 12, 12.0, sample=True),
    Row("double", 2**53 + 1, MISFIT, only=("cli", *TYPED)),
    Row("double", "yes", MISFIT),
    Row("double", "yes", MISFIT, sample=True),
    Row("double", "12.5", MISFIT, only=TYPED),
    Row("double", True, MISFIT),
    Row("double", [1.5], MISFIT),
    Row("double", None, MISFIT, only=("cli", "sdk", "mqtt", "go", "typescript")),
    Row("double", Text("2.5e3"), 2500.0),
    Row("double", Text("12.50"), 12.5, sample=True),
    Row("double", Text("73,9"), 73.9),
    Row("double", Text("1.234,5"), 1234.5),
    Row(
        "double",
        Text("1,000"),
        MISFIT,
        {ASKS: Code.FILE_AMBIGUOUS, IN_A_VALUE: Code.BAD_VALUE},
    ),
    unchanged("float", 1.5),
    Row("float", 3.5e38, MISFIT),
    unchanged("integer", 3),
    unchanged("integer", 2**31 - 1),
    unchanged("integer", -(2**31)),
    Row("integer", 3.0, 3),
    Row("integer", -40.0, -40),
    Row("integer", 3.0, 3, sample=True),
    Row("integer", Text("2.5e3"), 2500),
    Row("integer", 3.5, MISFIT),
    Row("integer", 3.5, MISFIT, sample=True),
    Row("integer", 2**31, MISFIT),
    Row("integer", 2.0**31, MISFIT),
    Row("integer", True, MISFIT),
    unchanged("long", 2**31),
    Row("long", 2.0**31, 2**31),
    Row("long", 1.5e18, MISFIT, only=TYPED),  # a double of that size has lost digits
    Row("counts", {"bolts": 4.0}, {"bolts": 4}),
    Row("counts", {"bolts": 4.5}, MISFIT),
    Row("undefined", 1, MISFIT),
    Row("undefined", 1, MISFIT, sample=True),
]

TEXTS_AND_BOOLEANS = [
    unchanged("string", "Aalen"),
    unchanged("string", "4711"),
    unchanged("string", "eco"),
    unchanged("string", "2026-03-01T08:00+01:00"),
    Row("string", Text("4711"), "4711"),
    Row("string", Text("4711"), "4711", sample=True),
    Row("string", Text("12.5"), "12.5", only=TEXTUAL),
    Row("string", Text("1.10"), "1.10", {ASKS: Code.FILE_AMBIGUOUS}),
    Row("string", Text("0071"), "0071", {ASKS: Code.FILE_AMBIGUOUS}),
    Row("string", 4711, MISFIT, only=TYPED),
    Row("string", 12.5, MISFIT, only=TYPED, sample=True),
    unchanged("boolean", True),
    unchanged("boolean", False, sample=True),
    Row("boolean", Text("1"), True),
    Row("boolean", Text("0"), False, sample=True),
    Row("boolean", 1, MISFIT, only=TYPED),
    Row("boolean", 2, MISFIT),
    Row("boolean", "on", MISFIT),
]

ENUMS = [
    unchanged("mode", 20),
    Row("mode", "eco", 20),
    Row("mode", "eco", 20, sample=True),
    Row("mode", 20.0, 20),
    Row("mode", 30, MISFIT),
    Row("mode", "turbo", MISFIT),
    Row("mode", "ECO", MISFIT),
    Row("mode", "turbo", MISFIT, sample=True),
    unchanged("grade", "A"),
    Row("grade", "good", "A"),
    unchanged("grade", "B", only=("cli", "import", *TYPED)),  # a value, and another value's name
    Row("modes", ["off", 20], [10, 20]),
    Row("modes", ["off", "turbo"], MISFIT),
    Row("motor/mode", "off", 10),
    Row("service/mode", "eco", 20),
    Row("service", {"mode": "eco", "hours": 8.0}, {"mode": 20, "hours": 8}),
    Row("service", {"colour": "red"}, MISFIT),
]

TIMES_AS_VALUES = [
    unchanged("dateTime", SEVEN),
    unchanged("dateTime", "2026-03-01T08:00:00+01:00"),
    unchanged("dateTime", Timestamp(SEVEN_US)),
    Row("dateTime", "2026-03-01T07:00Z", SEVEN),
    Row("dateTime", "2026-03-01T08:00+01:00", SEVEN),
    Row("dateTime", "2026-03-01T08:00+01:00", SEVEN, sample=True),
    Row("dateTime", "2026-03-01 08:00:00+01:00", SEVEN),
    Row("dateTime", "2026-03-01T12:30:00+0530", SEVEN),
    Row("dateTime", "2026-02-28T23:00-08", SEVEN),
    Row("dateTime", "20260301T070000Z", SEVEN),
    Row("dateTime", "2026-03-01 07:00:00.25Z", "2026-03-01T07:00:00.250000Z"),
    Row("dateTime", "2026-03-01T08:00:00", MISFIT),
    Row("dateTime", "2026-02-30T08:00Z", MISFIT),
    Row("dateTime", "2026-03-01", MISFIT),
    Row("dateTime", 1772348400, MISFIT),
    Row("service", {"due": "2026-03-01T08:00+01:00"}, {"due": SEVEN}),
    unchanged("date", "2024-02-29"),
    Row("date", "2026-02-29", MISFIT),
    unchanged("time", "08:30:00"),
    Row("time", "25:00:00", MISFIT),
    unchanged("duration", "P1DT2H30M"),
    Row("duration", "soon", MISFIT),
]

TIMES_OF_VALUES = [
    sampled(SEVEN, At(SEVEN)),
    sampled("2026-03-01T08:00+01:00", At(SEVEN)),
    sampled("2026-03-01 12:30:00+05:30", At(SEVEN)),
    sampled("2026-02-28T23:00:00-0800", At(SEVEN)),
    sampled("2026-03-01T07:00:00.123456789Z", At("2026-03-01T07:00:00.123456Z")),
    sampled("2200-01-01T00:00:00Z", Code.BAD_SAMPLE_TIME),
    sampled("1969-12-31T23:00:00Z", Code.BAD_SAMPLE_TIME),
    sampled("1970-01-01T00:02:00Z", Code.BAD_SAMPLE_TIME),
    sampled("1971-01-01T00:00:00Z", At("1971-01-01T00:00:00Z")),
    Row(FREE, 1.5, Code.BAD_SAMPLE_TIME, at="1970-01-01T00:02:00Z"),
    sampled("1772348400", At(SEVEN), epoch="s"),
    sampled("1772348400.5", At("2026-03-01T07:00:00.500000Z"), epoch="s"),
    sampled("1772348400000", At(SEVEN), epoch="ms"),
    sampled("1772348400000000999", At(SEVEN), epoch="ns"),
    sampled("1772348400000", Code.BAD_REQUEST, only=("sdk", "rest", "typescript")),
    Row(FREE, 1.5, At(SEVEN), at="2026-03-01T08:00+01:00"),
    Row(FREE, 1.5, Code.BAD_SAMPLE_TIME, at="2200-01-01T00:00:00Z"),
    Row(FREE, 1.5, Code.BAD_REQUEST, {IN_A_PAYLOAD: Code.PAYLOAD_UNREADABLE}, at="1772348400"),
    Row(FREE, 1.5, Code.BAD_REQUEST, {IN_A_PAYLOAD: Code.PAYLOAD_UNREADABLE}, at="yesterday"),
]

ZONES = [
    sampled(
        "2026-03-01T07:00:00",
        Code.BAD_REQUEST,
        {SETS_ASIDE: Code.TIME_ZONE_MISSING, ASKS: Code.FILE_AMBIGUOUS, IN_A_VALUE: Code.BAD_VALUE},
    ),
    sampled("2026-03-01T07:00:00", At(SEVEN), zone="UTC"),
    sampled("2026-03-01T08:00:00", At(SEVEN), zone="Europe/Berlin"),
    sampled("2026-07-01 09:00", At("2026-07-01T07:00:00Z"), zone="Europe/Berlin"),
    sampled("2026-03-01T12:45:00", At(SEVEN), zone="Asia/Kathmandu"),
    sampled("2026-03-01T02:00:00", At(SEVEN), zone="-05:00"),
    sampled("2026-03-29T03:00:00", At("2026-03-29T01:00:00Z"), zone="Europe/Berlin"),
    sampled(SEVEN, At(SEVEN), zone="Europe/Berlin"),  # its own zone wins
    # Only a form states a zone for a value: that of the browser.
    Row("dateTime", Text("2026-03-01T08:00"), Timestamp(SEVEN_US), zone="Europe/Berlin"),
    Row("dateTime", Text("2026-03-29T02:30"), Code.BAD_VALUE, zone="Europe/Berlin"),
    Row("dateTime", Text("2026-10-25T02:30"), Code.BAD_VALUE, zone="Europe/Berlin"),
]

UNITS = [
    unchanged("celsius", 212.0, sample=True),
    unchanged("celsius", 21.5, unit="°C", sample=True),
    Row("celsius", 212, 100.0, unit="°F", sample=True),
    Row("celsius", 212, 100.0, unit="°F"),
    Row("celsius", 9, 5.0, unit="delta °F", sample=True),
    Row("celsius", 77, -196.15, unit="abs K"),
    Row("celsius", 5, Code.UNIT_MISMATCH, unit="K"),
    Row("bar", 0.5, 5.0, unit="MPa", sample=True),
    Row("celsius", -40.0, -40.0, unit="°F", sample=True),
    Row("celsius", 373.15, 100.0, unit="K", sample=True),
    Row("celsius", 373.15, 100.0, unit="kelvin", sample=True),
    Row("celsius", 12, Code.UNIT_MISMATCH, unit="bar", sample=True),
    Row("celsius", 12, Code.UNIT_MISMATCH, unit="bar"),
    Row("celsius", 12, Code.UNIT_MISMATCH, unit="blips", sample=True),
    Row("bar", 250, 2.5, unit="kPa", sample=True),
    Row("bar", 500, 0.5, unit="mbar"),
    Row("millimetres", 1.5, 1500, unit="m", sample=True),
    Row("millimetres", 12, 120, unit="cm"),
    Row("millimetres", 0.25, MISFIT, unit="cm", sample=True),
    Row("celsius", 212, 100.0, unit="°F", unit_row=True, sample=True, only=("cli", "import")),
    Row(
        "bar", 12, Code.UNIT_MISMATCH, unit="°F", unit_row=True, sample=True, only=("cli", "import")
    ),
    Row("celsius", Text("212 °F"), 100.0, sample=True),
    # Without a unit in the model there is nothing to convert to.
    unchanged("double", 12.5, unit="bar", sample=True, only=("cli", "import", "mqtt")),
    unchanged(FREE, 12.5, unit="bar", sample=True, only=("cli", "import", "mqtt")),
]

POSITIONS = [
    unchanged(FREE, point(151.2, -33.9)),
    unchanged(FREE, point(-180.0, 90.0)),
    unchanged(FREE, point(13.4, 52.5, 8848.0)),
    Row(FREE, point(-33.9, 151.2), Code.BAD_VALUE),
    Row(FREE, point(-33.9, 151.2), Code.BAD_VALUE, sample=True),
    Row(FREE, point(181, 0), Code.BAD_VALUE),
    Row(FREE, point(0.0, -90.5, unit="degrees"), Code.BAD_VALUE),
    Row(FREE, line([13.4, 52.5], [13.4, 152.5]), Code.BAD_VALUE),
    Row(FREE, {"stops": [point(-33.9, 151.2)]}, Code.BAD_VALUE),
    unchanged(FREE, point(1200.0, 800.0, unit="mm")),
    unchanged(FREE, point(389000.0, 5819000.0, crs="EPSG:25833")),
    unchanged(FREE, {"crs": "EPSG:25833", "geometry": point(389000.0, 5819000.0)}),
    unchanged(FREE, {"type": "Pixel", "coordinates": [640, 480]}),
    Row(FREE, {"latitude": 151.2, "longitude": -33.9}, Code.BAD_VALUE),
    Row(FREE, {"lat": 151.2, "lon": -33.9}, Code.BAD_VALUE, sample=True),
    unchanged(FREE, {"crs": "EPSG:25833", "lat": 5819000.0}),
    Row("point", point(13, 52), point(13.0, 52.0)),
    Row("point", point(-33.9, 151.2), Code.BAD_VALUE),
    Row("point", point(-33.9, 151.2), Code.BAD_VALUE, sample=True),
    Row("point", point(13.4), MISFIT),
    Row("point", [13.4, 52.5], MISFIT),
    unchanged("lineString", line([13.4, 52.5], [13.5, 52.6])),
    Row("lineString", line([13.4, 52.5]), MISFIT),
]

PRIVATE_PATHS = [
    Row(PRIVATE, 4200, Code.PROPERTY_IS_PRIVATE, {STAYS_PRIVATE: Private(4200)}),
    Row(ERASED, 4200, Code.PROPERTY_IS_PRIVATE, {STAYS_PRIVATE: Private(4200)}),
    Row(PRIVATE, point(-33.9, 151.2), Code.BAD_VALUE, only=STAYS_PRIVATE.ways),
    Row(f"{PRIVATE}/net", 4200, Code.PROPERTY_IS_PRIVATE, only=("sdk", "mqtt", "go", "typescript")),
    Row(f"{ERASED}/net", 4200, Code.PROPERTY_IS_PRIVATE, only=("sdk", "mqtt", "go", "typescript")),
    Row(PRIVATE, 4200, Code.PROPERTY_IS_PRIVATE, sample=True),
    Row(ERASED, 4200, Code.PROPERTY_IS_PRIVATE, sample=True),
    Row(PRIVATE, 4200, Code.PROPERTY_IS_PRIVATE, public=True),
    unchanged(ERASED, 4200, public=True),
    unchanged(PRIVATE, 4200, sample=True, public=True),
]

ROWS = [
    *WITHOUT_A_MODEL,
    *NUMBERS,
    *TEXTS_AND_BOOLEANS,
    *ENUMS,
    *TIMES_AS_VALUES,
    *TIMES_OF_VALUES,
    *ZONES,
    *UNITS,
    *POSITIONS,
    *PRIVATE_PATHS,
]

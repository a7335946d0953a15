"""Turns the sensor reports of an event into readings, such that no series mixes two units."""

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.escapes import short_segment_name
from twinledger.core.ledger.names import SEGMENT_LENGTH_MAX
from twinledger.plugins.epcis.documents.events import (
    Event,
    digest_of,
    items,
    number,
    time_of,
    twin_of,
    typed,
)

_UNITS: Final[Mapping[str, Mapping[str, str]]] = {
    "temperature": {"CEL": "degreeCelsius", "FAH": "degreeFahrenheit", "KEL": "kelvin"},
    "relativeHumidity": {"P1": "percent"},
    "absoluteHumidity": {"A93": "gramPerCubicMetre"},
    "speed": {"KMH": "kilometrePerHour", "MTS": "metrePerSecond", "HM": "milePerHour"},
    "acceleration": {"MSK": "metrePerSecondSquared", "K40": "gForce"},
    "illuminance": {"LUX": "lux"},
    "pressure": {"KPA": "kilopascal", "PAL": "pascal", "A97": "hectopascal", "BAR": "bar"},
    "mass": {"KGM": "kilogram", "GRM": "gram", "TNE": "tonne", "LBR": "massPound"},
    "length": {"MTR": "metre", "MMT": "millimetre", "CMT": "centimetre", "KMT": "kilometre"},
    "angle": {"DD": "degreeOfArc", "C81": "radian"},
    "voltage": {"VLT": "volt", "2Z": "millivolt"},
}
"""DTDL's names of UN/CEFACT's codes, by quantity. All are converted to the first."""
_NUMBERS: Final = {"value": "", "minValue": "Min", "maxValue": "Max", "meanValue": "Mean"}
_OTHERS: Final = frozenset(
    {"booleanValue", "stringValue", "hexBinaryValue", "uriValue", "sDev", "percValue", "exception"}
)
_VOCABULARY: Final = re.compile(r"^(?:gs1:|https?://(?:www\.)?gs1\.org/voc/)(?:MT-)?")
_WORD: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,31}")
_CODE: Final = re.compile(r"[A-Z0-9]{2,3}")


class Reading(NamedTuple):
    """One number of a report. `unit` is DTDL's; it is empty if the series' name has the code."""

    series: str
    time_us: int
    value: float
    unit: str


class SensorReadings(NamedTuple):
    """The readings of an event, the twins that they are about, and how many other values it has."""

    twin_ids: list[str]
    readings: list[Reading]
    other_count: int


def sensed(event: Event) -> SensorReadings:
    """Reads an event's reports, or raises `BadEventError`."""
    by_series = defaultdict[str, defaultdict[str, list[Reading]]](lambda: defaultdict(list))
    other_count = 0
    for element in items(event.body, "sensorElementList", dict):
        metadata = typed(element, "sensorMetadata", dict)
        shared = {key: metadata[key] for key in ("time", "endTime", "deviceID") if key in metadata}
        for report in (shared | item for item in items(element, "sensorReport", dict)):
            other_count += len(_OTHERS & report.keys())
            other_count += sum(report.get(key, 0) is None for key in _NUMBERS)
            for reading in _readings(report, event.time_us):
                by_series[reading.series][typed(report, "deviceID", str)].append(reading)
    readings = [
        reading._replace(
            series=_fitted(f"{series}_{_short(device)}" if len(by_device) > 1 else series)
        )
        for series, by_device in by_series.items()
        for device, own in by_device.items()
        for reading in own
    ]
    return SensorReadings(_subjects(event) if readings else [], readings, other_count)


def twins_of(event: Event, readings: SensorReadings) -> list[str]:
    """Returns all twins that an event names or measures."""
    return [*filter(None, (event.parent, *event.named, *event.inputs, *readings.twin_ids))]


def _fitted(series: str) -> str:
    """Returns a name that the import need not shorten, so that a withdrawal finds the series."""
    return short_segment_name(series) if len(series) > SEGMENT_LENGTH_MAX else series


def _subjects(event: Event) -> list[str]:
    if event.parent and event.type != "TransactionEvent":
        return [event.parent]
    point = event.location("readPoint")
    return event.named or [*event.inputs] or ([twin_of(point)] if point else [])


def _readings(report: Mapping[str, Any], event_us: int) -> Iterator[Reading]:
    stated = next((name for name in ("time", "endTime") if name in report), None)
    time_us = time_of(report, stated) if stated else event_us
    for field, statistic in _NUMBERS.items():
        if (value := number(report, field)) is None:
            continue
        name = _short(_VOCABULARY.sub("", typed(report, "type", str, is_required=True)))
        name = name[0].lower() + name[1:]
        code = typed(report, "uom", str)
        qualifiers = ("component", "chemicalSubstance", "microorganism")
        parts = [name + statistic]
        parts += (
            _short(typed(report, qualifier, str)) for qualifier in qualifiers if qualifier in report
        )
        units = _UNITS.get(name, {})
        unit = next(iter(units.values()), "")
        if code in units and (change := conversion(units[code], unit)):
            yield Reading("_".join(parts), time_us, change.value(value), unit)
        else:
            suffix = code if _CODE.fullmatch(code) else code and _short(code)
            parts += filter(None, [suffix or ("noUnit" if units else "")])
            yield Reading("_".join(parts), time_us, value, "")


def _short(text: str) -> str:
    """Returns a word as it is, and for a URI its last word with a part of its digest."""
    if _WORD.fullmatch(text):
        return text
    words = _WORD.findall(text[-32:])
    return f"{words[-1][:12] if words else 'x'}_{digest_of(text)[:6]}"

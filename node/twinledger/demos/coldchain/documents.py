"""The made-up trip, as the EPCIS documents that the companies' systems and the loggers write."""

import json
import random
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

# GS1 keeps the prefix 952 for examples.
PALLET_EPC: Final = "urn:epc:id:sscc:9521234.0000000001"
PARTIES: Final = {
    "maker": "urn:epc:id:pgln:9521234.00000",
    "polar": "urn:epc:id:pgln:9521235.00000",
    "swift": "urn:epc:id:pgln:9521236.00000",
    "hospital": "urn:epc:id:pgln:9521237.00000",
}
WARM_NUMBER: Final = 5

# The trip, in minutes after midnight.
PACKED, PICKUP, MEETING, ARRIVAL = 5 * 60, 6 * 60, 10 * 60, 14 * 60
WARM_FROM, WARM_TO = 9 * 60 + 40, 10 * 60 + 30
STEP: Final = 5
_MIDNIGHT: Final = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)

Event = dict[str, Any]


def at(minute: int) -> datetime:
    """Returns a minute of yesterday, the day of the trip."""
    return _MIDNIGHT + timedelta(days=-1, minutes=minute)


def box_epc(number: int) -> str:
    """Returns the EPC of a box."""
    return f"urn:epc:id:sgtin:9521234.000001.box-{number}"


def write_document(path: Path, events: Iterable[Event]) -> Path:
    """Writes a document, and returns its path."""
    document = {
        "@context": ["https://ref.gs1.org/standards/epcis/2.0.0/epcis-context.jsonld"],
        "type": "EPCISDocument",
        "schemaVersion": "2.0",
        "creationDate": at(ARRIVAL).isoformat(),
        "epcisBody": {"eventList": [*events]},
    }
    path.write_text(json.dumps(document, indent=1), encoding="utf-8")
    return path


def _event(step: str, minute: int, **fields: Any) -> Event:
    time = {"eventTime": at(minute).isoformat(), "eventTimeZoneOffset": "+00:00"}
    return {"type": "ObjectEvent", "action": "OBSERVE", "bizStep": step, **time, **fields}


def packing(numbers: Sequence[int]) -> Event:
    """Returns the event that puts the boxes on the pallet."""
    contents = {"parentID": PALLET_EPC, "childEPCs": [*map(box_epc, numbers)]}
    return _event("packing", PACKED, type="AggregationEvent", action="ADD", **contents)


def passage(step: str, giver: str, receiver: str, minute: int) -> Event:
    """Returns the giver's `shipping` or the receiver's `receiving` of the pallet."""
    return _event(
        step,
        minute,
        epcList=[PALLET_EPC],
        sourceList=[{"type": "possessing_party", "source": PARTIES[giver]}],
        destinationList=[{"type": "possessing_party", "destination": PARTIES[receiver]}],
    )


def report(number: int, kind: str, unit: str, readings: Iterable[tuple[datetime, float]]) -> Event:
    """Returns the event in which the logger of a box is read out."""
    reports = [
        {"type": kind, "time": time.isoformat(), "value": value, "uom": unit}
        for time, value in readings
    ]
    elements = [{"sensorReport": reports}]
    return _event(
        "sensor_reporting", ARRIVAL, epcList=[box_epc(number)], sensorElementList=elements
    )


def temperatures(number: int) -> list[tuple[datetime, float]]:
    """Returns a logger's readings. The warm box stood in the sun while the carriers met."""
    noise = random.Random(f"box-{number}")  # noqa: S311 - made-up readings
    readings = []
    for minute in range(PACKED, ARRIVAL, STEP):
        is_warm = number == WARM_NUMBER and WARM_FROM <= minute < WARM_TO
        usual = 9.0 + min(minute - WARM_FROM, WARM_TO - minute) / 5 if is_warm else 5.0
        readings.append((at(minute), round(usual + noise.uniform(-0.4, 0.4), 1)))
    return readings


def speeds() -> list[tuple[datetime, float]]:
    """Returns the speeds of the trucks, which would tell a rival the route and the stops."""
    return [(at(minute), float(minute * 7 % 90)) for minute in range(PICKUP, ARRIVAL, STEP)]

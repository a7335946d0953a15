"""The elements of the resources, and access to them that raises ValueError for a wrong type."""

import re
from datetime import UTC, datetime, timedelta
from typing import Any, Final

_COMMON: Final = """resourceType id meta implicitRules language text contained extension
    modifierExtension identifier """
_OWN: Final = {
    "Patient": """active name telecom gender birthDate deceasedBoolean deceasedDateTime address
        maritalStatus multipleBirthBoolean multipleBirthInteger photo contact communication
        generalPractitioner managingOrganization link""",
    "Device": """definition udiCarrier status statusReason distinctIdentifier manufacturer
        manufactureDate expirationDate lotNumber serialNumber deviceName modelNumber partNumber type
        specialization version property patient owner contact location url note safety parent""",
    "Observation": """basedOn partOf status category code subject focus encounter effectiveDateTime
        effectivePeriod effectiveTiming effectiveInstant issued performer valueQuantity
        valueCodeableConcept valueString valueBoolean valueInteger valueRange valueRatio
        valueSampledData valueTime valueDateTime valuePeriod dataAbsentReason interpretation note
        bodySite method specimen device referenceRange hasMember derivedFrom component""",
}
ELEMENTS: Final = {kind: frozenset((_COMMON + own).split()) for kind, own in _OWN.items()}
"""The outermost elements of each type in R4."""

DAY: Final = re.compile(r"[0-9]{4}-[0-9]{2}-[0-9]{2}")
_INSTANT: Final = re.compile(
    rf"({DAY.pattern}T(?!24)[0-9]{{2}}:[0-9]{{2}}):([0-5][0-9]|60)"
    r"(?:\.([0-9]+))?(Z|[+-][0-9]{2}:[0-9]{2})"
)
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def text(parent: dict[str, Any], key: str) -> str:
    """Returns a text; empty if it is absent."""
    if not isinstance(value := parent.get(key, ""), str):
        raise wrong_type(key)
    return value


def part(parent: dict[str, Any], key: str) -> dict[str, Any]:
    """Returns an object; empty if it is absent."""
    if not isinstance(value := parent.get(key, {}), dict):
        raise wrong_type(key)
    return value


def objects(parent: dict[str, Any], key: str) -> list[dict[str, Any]]:
    """Returns a list of objects; empty if it is absent."""
    value = parent.get(key, [])
    if not (isinstance(value, list) and all(isinstance(item, dict) for item in value)):
        raise wrong_type(key)
    return value


def wrong_type(key: str) -> ValueError:
    """Returns the fault of an element."""
    return ValueError(f"an element {key} has another type than in FHIR R4")


def microseconds(time: str) -> int | None:
    """Returns an instant, or the start of a day in UTC; None for any other text."""
    instant = _INSTANT.fullmatch(f"{time}T00:00:00Z" if DAY.fullmatch(time) else time)
    if instant is None:
        return None
    minute, seconds, fraction, zone = instant.groups("")
    try:
        since = datetime.fromisoformat(minute + zone) - _EPOCH
    except ValueError:
        return None
    return since // timedelta(microseconds=1) + int(seconds + fraction[:6].ljust(6, "0"))

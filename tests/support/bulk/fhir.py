"""Small FHIR resources, and files of them."""

import json
from pathlib import Path
from typing import Any

EIGHT = "2026-03-01T08:00:00Z"
NINE = "2026-03-01T09:00:00Z"
MRN = "https://clinic.example/mrn"


def without_none(resource: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in resource.items() if value is not None}


def patient(id: str | None = "p1", family: str = "Lovelace", **more: Any) -> dict[str, Any]:  # noqa: A002
    """Returns a Patient. An element that is None is left out."""
    name = [{"family": family, "given": ["Augusta"]}]
    return without_none({"resourceType": "Patient", "id": id, "name": name, **more})


def identifier(value: str) -> list[dict[str, str]]:
    return [{"system": MRN, "value": value}]


def code(number: str = "8867-4", display: str = "Heart rate") -> dict[str, Any]:
    return {"coding": [{"system": "http://loinc.org", "code": number, "display": display}]}


def quantity(value: Any, unit: str = "/min", **more: Any) -> dict[str, Any]:
    return {"value": value, "system": "http://unitsofmeasure.org", "code": unit, **more}


def observation(id: str | None = "o1", value: Any = 61, of: str = "Patient/p1", **more: Any) -> Any:  # noqa: A002
    """Returns a final pulse at eight. An element that is None is left out."""
    return without_none(
        {
            "resourceType": "Observation",
            "id": id,
            "status": "final",
            "code": code(),
            "subject": {"reference": of},
            "effectiveDateTime": EIGHT,
            "valueQuantity": None if value is None else quantity(value),
            **more,
        }
    )


def bundle(*entries: Any) -> dict[str, Any]:
    """Returns a bundle of resources, or of pairs of a `fullUrl` and a resource."""
    pairs = (each if isinstance(each, tuple) else (None, each) for each in entries)
    listed = [without_none({"fullUrl": url, "resource": resource}) for url, resource in pairs]
    return {"resourceType": "Bundle", "type": "collection", "entry": listed}


def write_ndjson(path: Path, *resources: Any) -> Path:
    """Writes a line for each resource; a text is written as it is."""
    lines = (each if isinstance(each, str) else json.dumps(each) for each in resources)
    path.write_text("".join(f"{each}\n" for each in lines), encoding="utf-8")
    return path


def resources_in(path: Path) -> list[Any]:
    """Returns the resources of a bundle or of NDJSON in a fixed order, with decimals as texts."""
    text = path.read_text(encoding="utf-8")
    texts = text.split("\n")[:-1] if path.suffix == ".ndjson" else [text]
    resources = []
    for value in (json.loads(each, parse_float=lambda digits: [digits]) for each in texts):
        is_bundle = value["resourceType"] == "Bundle"
        resources += [it["resource"] for it in value.get("entry", [])] if is_bundle else [value]
    return sorted(resources, key=lambda each: json.dumps(each, sort_keys=True))

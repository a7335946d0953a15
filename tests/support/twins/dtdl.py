"""Builders of DTDL for tests."""

from typing import Any

V2 = "dtmi:dtdl:context;2"
V3 = "dtmi:dtdl:context;3"
UNITS = [V3, "dtmi:dtdl:extension:quantitativeTypes;1"]
PUMP = "dtmi:maker:Pump;1"
MOTOR = "dtmi:maker:Motor;1"

Json = dict[str, Any]


def interface(*contents: Json, model_id: str = PUMP, context: Any = V3, **keys: Any) -> Json:
    head = {"@context": context, "@id": model_id, "@type": "Interface"}
    return {**head, "contents": list(contents), **keys}


def content(kind: str | list[str], name: str, **keys: Any) -> Json:
    return {"@type": kind, "name": name, **keys}


def prop(name: str = "flow", schema: Any = "double", **keys: Any) -> Json:
    return content("Property", name, schema=schema, **keys)


def array(item: Any) -> Json:
    return {"@type": "Array", "elementSchema": item}


def obj(schema_id: str, fields: list[Any]) -> Json:
    return {"@id": schema_id, "@type": "Object", "fields": fields}


def chain(length: int) -> list[Json]:
    """Returns interfaces of which each extends the one before it."""
    return [
        interface(model_id=f"dtmi:m{n};1", extends=[f"dtmi:m{n - 1};1"] if n else [])
        for n in range(length)
    ]

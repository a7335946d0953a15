"""Models with every kind of content and schema, and the import of their generated classes."""

import importlib.util
import sys
from pathlib import Path
from typing import Any

from tests.support.twins.dtdl import Json, array, content, interface, prop

ASSET, MOTOR, PUMP, BOOSTER, VALVE = (
    f"dtmi:utility:typed:{name};1" for name in ("Asset", "Motor", "Pump", "Booster", "Valve")
)


def enum(**values: int | str) -> Json:
    kind = "integer" if all(isinstance(each, int) for each in values.values()) else "string"
    listed = [{"name": name, "enumValue": value} for name, value in values.items()]
    return {"@type": "Enum", "valueSchema": kind, "enumValues": listed}


def fields(**schemas: Any) -> Json:
    return {"@type": "Object", "fields": [{"name": n, "schema": s} for n, s in schemas.items()]}


def map_of(schema: Any) -> Json:
    key, value = {"name": "key", "schema": "string"}, {"name": "value", "schema": schema}
    return {"@type": "Map", "mapKey": key, "mapValue": value}


MODE = enum(off=0, eco=1, name=2)
MODELS = [
    interface(
        prop("serial", "string"),
        prop("address", fields(city="string", floor="integer", since="date")),
        model_id=ASSET,
    ),
    interface(
        prop("starts", "integer"),
        prop("speed", writable=True),
        content("Telemetry", "rpm", schema="double"),
        content("Relationship", "drives"),
        model_id=MOTOR,
    ),
    interface(
        prop("flow", writable=True),
        prop("price"),
        prop("mode", MODE),
        prop("class", enum(A="a", B='"b"\n')),
        prop("date", "date"),
        prop("time", "time"),
        prop("installed", "dateTime"),
        prop("interval", "duration"),
        prop("services", array("date")),
        prop("limits", map_of("double")),
        prop("location", "point"),
        content("Telemetry", "temperature", schema="double"),
        content("Telemetry", "state", schema=MODE),
        content("Command", "stop"),
        content(
            "Command",
            "run",
            request={"name": "plan", "schema": fields(mode=MODE, lasting="duration")},
            response={"name": "until", "schema": "dateTime"},
        ),
        content("Relationship", "feeds", properties=[prop("length")]),
        content("Component", "motor", schema=MOTOR),
        model_id=PUMP,
        extends=ASSET,
    ),
    interface(prop("stages", "integer"), model_id=BOOSTER, extends=PUMP),
    interface(prop("flow"), prop("mode", MODE), model_id=VALVE),
]


def imported(file: Path) -> Any:
    """Imports a generated file, and leaves no trace of it in `sys.modules`."""
    spec = importlib.util.spec_from_file_location(f"generated_{file.stem}", file)
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    try:
        spec.loader.exec_module(module)
    finally:
        del sys.modules[spec.name]
    return module

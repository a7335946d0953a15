"""A battery pack with a public page. All that is not published has `hidden` in it."""

import json

from twinledger.client import operations as op
from twinledger.client.dtdl.parser import parse
from twinledger.portal.public.settings import (
    DEFAULT_LISTEN,
    PartRelationship,
    Publication,
    PublicSettings,
)

PACK, MODULE = "dtmi:utility:Pack;1", "dtmi:utility:Module;1"
MARKUP = '<img src=x onerror="alert(1)"> & </dd><script>alert(2)</script>'
SAMPLED_US = 1_735_689_600_000_000


def _property(name: str, schema: object, label: object = None, **more: object) -> dict[str, object]:
    labels = {"displayName": label} if label else {}
    return {"@type": "Property", "name": name, "schema": schema, **labels, **more}


_HEALTH = _property(
    "soh",
    "double",
    {"en": "State of health", "de": "Gesundheitszustand"},
    unit="percent",
    **{"@type": ["Property", "RelativeHumidity"]},
)
_CHEMISTRY = {
    "@type": "Enum",
    "valueSchema": "integer",
    "enumValues": [{"name": "lfp", "enumValue": 1, "displayName": "Lithium iron phosphate"}],
}
_SIZE = {
    "@type": "Object",
    "fields": [
        {"name": "len", "schema": "double", "displayName": "Length"},
        {"name": "sealed", "schema": "boolean"},
    ],
}
_CONTENTS = {
    PACK: [
        _HEALTH,
        _property("recall", "boolean", {"en": "Recall", "de": "Rückruf"}),
        _property("chemistry", _CHEMISTRY, "Chemistry"),
        _property("size", _SIZE, "Size"),
        _property("remark", "string"),
        _property("hiddenPrice", "string", "The hidden label"),
        {
            "@type": ["Telemetry", "Temperature"],
            "name": "temp",
            "displayName": "Temperature",
            "schema": "double",
            "unit": "degreeCelsius",
        },
        {
            "@type": "Relationship",
            "name": "contains",
            "displayName": "Modules",
            "properties": [_property("hiddenSlot", "string")],
        },
        {"@type": "Relationship", "name": "hiddenBuyer"},
    ],
    MODULE: [_HEALTH, _property("hiddenLot", "string")],
}
_NAMES = {PACK: {"en": "Battery pack", "de": "Batterie"}, MODULE: "Module"}
PUBLICATIONS = (
    Publication(
        model=PACK,
        values=(
            *(f"reported/{name}" for name in ("soh", "recall", "size", "chemistry", "remark")),
            "telemetry/temp",
        ),
        parts=(PartRelationship(name="contains"), PartRelationship(name="fittedIn", incoming=True)),
    ),
    Publication(model=MODULE, values=("reported/soh",)),
    Publication(model="Fuse", values=("reported/rating",)),
)


def settings_of(chain_id: bytes, listen: str = DEFAULT_LISTEN) -> PublicSettings:
    return PublicSettings.new(chain_id, "utility", listen).changed(publications=PUBLICATIONS)


def models() -> list[op.Operation]:
    context = ["dtmi:dtdl:context;3", "dtmi:dtdl:extension:quantitativeTypes;1"]
    documents = [
        {"@context": context, "@id": it, "@type": "Interface", "displayName": _NAMES[it]}
        | {"contents": contents}
        for it, contents in _CONTENTS.items()
    ]
    return list(map(op.register_model, parse({"models": json.dumps(documents)}).models))


def pack(name: str) -> list[op.Operation]:
    """Creates a pack with the published parts NAME-m1 and NAME-fuse, and two that are not."""
    values = {"soh": 83.30000305175781, "recall": False, "chemistry": 1, "remark": MARKUP}
    values |= {"size": {"len": 1.25, "sealed": True}, "hiddenPrice": "hidden 4,000"}
    return [
        op.create_twin(name, model=PACK, set=values),
        op.record(name, {"temp": [(SAMPLED_US, 21.5)]}),
        op.create_twin(f"{name}-m1", model=MODULE, set={"soh": 91.0, "hiddenLot": "hidden lot"}),
        op.create_twin(f"{name}-fuse", model="Fuse", set={"rating": 1200}),
        op.create_twin(f"{name}-hidden", model="HiddenBoard"),
        op.create_twin(f"{name}-hidden-buyer", model=MODULE),
        op.relate(name, "contains", f"{name}-m1"),
        op.relate(f"{name}-fuse", "fittedIn", name),
        op.relate(name, "contains", f"{name}-hidden"),
        op.relate(name, "hiddenBuyer", f"{name}-hidden-buyer"),
    ]

"""DTDL's extensions as tables: their contexts, their types, and the schemas that they define.

The source is the metamodel of the official parser. A model stores only the semantic types of
quantitativeTypes. The types of the others are read and checked, and then have no effect.
"""

from collections.abc import Mapping
from dataclasses import field, replace
from functools import cache
from typing import Any, Final

from twinledger.client.dtdl import language
from twinledger.client.dtdl.language import V2, V3, Cotype, Dialect, Form, Key
from twinledger.core.inputs.dtdl_units import units_by_kind, units_by_type
from twinledger.core.ledger.frozen import frozen

IOT_CENTRAL: Final = "dtmi:iotcentral:context;2"
ANNOTATION: Final = "ValueAnnotation"
OVERRIDE: Final = "Override"


@frozen
class Extension:
    """The terms that one extension adds to DTDL.

    Attributes:
        name: What messages call it.
        version: The version of DTDL that it is for.
        cotypes: Its types, which an element has beside its class.
        schemas: Its schemas, as JSON.
        ids: The term that each of its ids stands for.
    """

    name: str
    version: int
    cotypes: Mapping[str, Cotype] = field(default_factory=dict)
    schemas: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    ids: Mapping[str, str] = field(default_factory=dict)


def _quantitative_types() -> Extension:
    kinds = units_by_kind()
    kinds["EnergyRateUnit"] = kinds["PowerUnit"]
    schemas = {
        kind: {
            "@type": "Enum",
            "valueSchema": "string",
            "enumValues": [{"name": unit, "enumValue": unit} for unit in units],
        }
        for kind, units in kinds.items()
    }
    ids = {f"dtmi:dtdl:extension:quantitativeTypes:v1:enum:{kind}": kind for kind in kinds}
    return Extension("quantitativeTypes", V3, schemas=schemas, ids=ids)


def _with_one_type(name: str, version: int, term: str, cotype: Cotype) -> Extension:
    own_id = f"dtmi:dtdl:extension:{name}:v{version}:{term}"
    ids = {own_id: term} | {f"{own_id}:{key}": key for key in cotype.keys}
    return Extension(name, V3, {term: cotype}, ids=ids)


def _iot_central() -> Extension:
    def doubles(*names: str) -> dict[str, Any]:
        return {"@type": "Object", "fields": [{"name": name, "schema": "double"} for name in names]}

    def vector_of(semantic_type: str) -> Cotype:
        unit = Key(terms=units_by_type(extended=False)[semantic_type])
        return Cotype(keys={"unit": unit}, schemas=("vector",))

    cotypes = {
        "State": Cotype(schemas=("Enum",)),
        "Event": Cotype(schemas=(*language.NUMERIC, "string")),
        "Location": Cotype(schemas=("geopoint", *language.GEOSPATIAL)),
        "AccelerationVector": vector_of("Acceleration"),
        "VelocityVector": vector_of("Velocity"),
    }
    schemas = {"geopoint": doubles("lon", "lat", "alt"), "vector": doubles("x", "y", "z")}
    ids = {f"dtmi:iotcentral:class:{term};2": term for term in cotypes}
    ids |= {f"dtmi:iotcentral:schema:{term};2": term for term in schemas}
    return Extension("IoT Central", V2, cotypes, schemas, ids)


_UNITS: Final = _quantitative_types()
_ANNOTATION: Final = Cotype(keys={"annotates": Key(Form.TEXT, count_min=1)})
_OVERRIDE: Final = Cotype(
    classes=("Property",),
    keys={"overrides": Key(count_min=1, terms=("unit",))},
    schemas=tuple(_UNITS.schemas),
    needs=ANNOTATION,
)
EXTENSIONS: Final = {
    language.QUANTITATIVE_TYPES: _UNITS,
    **{
        f"dtmi:dtdl:extension:{name};{version}": _with_one_type(name, version, term, cotype)
        for name, term, cotype in (
            ("annotation", ANNOTATION, _ANNOTATION),
            ("overriding", OVERRIDE, _OVERRIDE),
        )
        for version in (1, 2)
    },
    IOT_CENTRAL: _iot_central(),
}
"""By their contexts."""


@cache
def dialect_of(version: int, contexts: frozenset[str]) -> Dialect:
    """Returns a version of DTDL with those of these extensions that are for it."""
    base = language.DTDL_2 if version == V2 else language.DTDL_3
    if version == V3 and language.QUANTITATIVE_TYPES in contexts:
        base = language.DTDL_3_WITH_UNITS
    chosen = {
        context: EXTENSIONS[context]
        for context in contexts
        if EXTENSIONS[context].version == version
    }
    ids = {key: term for extension in chosen.values() for key, term in extension.ids.items()}
    return replace(
        base,
        terms={**base.terms, **ids, **{term: term for term in ids.values()}},
        extensions=frozenset(chosen),
        cotypes={
            key: cotype
            for extension in chosen.values()
            for key, cotype in extension.cotypes.items()
        },
        schemas={
            key: schema
            for extension in chosen.values()
            for key, schema in extension.schemas.items()
        },
    )

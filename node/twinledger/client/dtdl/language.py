"""DTDL as tables: its classes, their keys, its limits and its terms, for each version.

The source is the DTDL Language Specification, versions 2 and 3. It calls a key a "member"; in this
project a member is a company.
"""

import re
from collections.abc import Mapping
from dataclasses import field, replace
from enum import Enum, auto
from functools import partial
from typing import Any, Final

from twinledger.core.inputs.dtdl_units import UNIT_KINDS, units_by_type
from twinledger.core.ledger.frozen import frozen

V2: Final = 2
V3: Final = 3
CONTEXTS: Final = {"dtmi:dtdl:context;2": V2, "dtmi:dtdl:context;3": V3}
NEWER_CONTEXT: Final = "dtmi:dtdl:context;4"
QUANTITATIVE_TYPES: Final = "dtmi:dtdl:extension:quantitativeTypes;1"
RESERVED_PREFIXES: Final = ("dtmi:dtdl:", "dtmi:standard:")

ID_LENGTH_MAX: Final = 2048
INTERFACE_ID_LENGTH_MAX: Final = 128
SCHEMA_DEPTH_MAX: Final = 5
# Version 3 has these three instead of the counts that version 2 sets for single keys.
INTERFACE_BYTES_MAX: Final = 2**20
INTERFACE_VALUES_MAX: Final = 100_000
INTERFACE_EXTENDS_MAX: Final = 1024

NAME: Final = re.compile(r"[A-Za-z](?:[A-Za-z0-9_]*[A-Za-z0-9])?")
LANGUAGE: Final = re.compile(r"[a-z]{2,4}(-[A-Z][a-z]{3})?(-([A-Z]{2}|[0-9]{3}))?")
_DTMI_PATH: Final = rf"dtmi(?::{NAME.pattern})+"
_DTMI: Final = {
    V2: re.compile(rf"{_DTMI_PATH};[1-9][0-9]{{0,8}}"),
    V3: re.compile(rf"{_DTMI_PATH}(?:;[1-9][0-9]{{0,8}}(?:\.[1-9][0-9]{{0,5}})?)?"),
}


def _words(text: str) -> tuple[str, ...]:
    return tuple(text.split())


NUMERIC: Final = _words("double float integer long")
GEOSPATIAL: Final = _words("point multiPoint lineString multiLineString polygon multiPolygon")
COMPLEX: Final = _words("Array Enum Map Object")
_PRIMITIVE: Final = NUMERIC + _words("boolean date dateTime duration string time")
_CONTENTS: Final = _words("Property Telemetry Command Relationship Component")
_COMMAND_TYPES: Final = _words("synchronous asynchronous")
# Reserved, but of no use in a model: abstract classes, and the means to define units.
_OTHER_TERMS: Final = _words("""
    Boolean CommandPayload CommandType ComplexSchema Content Date DateTime Double Duration Entity
    Float Integer Long NamedEntity NumericSchema PrimitiveSchema Schema SchemaField SemanticType
    SemanticUnit String TemporalSchema Time Unit UnitAttribute QuantitativeType RatioUnit
    BinaryPrefix BinaryUnit DecimalPrefix DecimalUnit baseUnit bottomUnit exponent
    languageMajorVersion prefix symbol topUnit deci centi milli micro nano pico femto atto zepto
    yocto deka hecto kilo mega giga tera peta exa zetta yotta kibi mebi gibi tebi pebi exbi zebi
    yobi
""")

_ANY_NUMBER: Final = 2**31 - 1


class Form(Enum):
    """How the values of a key are written."""

    TEXT = auto()
    NAME = auto()
    LABEL = auto()
    BOOLEAN = auto()
    INTEGER = auto()
    INTEGER_OR_TEXT = auto()
    ID = auto()
    ELEMENT = auto()


@frozen
class Key:
    """The rules for one key of a class.

    Attributes:
        form: How its values are written.
        count_min: The fewest values.
        count_max: The most values.
        low: The smallest integer.
        high: The largest integer, or the most characters.
        classes: The classes of the elements that it may hold or refer to.
        terms: The terms that it may hold instead.
        unique: The keys in which no two of its elements may agree.
        inferred: Whether an element may leave out "@type".
        needs_id: Whether an element must have "@id".
        takes_older: Whether an element may be of an earlier version of DTDL.
    """

    form: Form = Form.ELEMENT
    count_min: int = 0
    count_max: int = 1
    low: int = -_ANY_NUMBER - 1
    high: int = _ANY_NUMBER
    classes: tuple[str, ...] = ()
    terms: tuple[str, ...] = ()
    unique: tuple[str, ...] = ()
    inferred: bool = False
    needs_id: bool = False
    takes_older: bool = False


TOP_LEVEL: Final = Key(classes=("Interface",), needs_id=True)


def _by_version(version: int, in_2: int, in_3: int = _ANY_NUMBER) -> int:
    return in_2 if version == V2 else in_3


def _part(class_name: str, count_min: int) -> Key:
    return Key(classes=(class_name,), count_min=count_min, inferred=True)


def _complex_schemas(
    version: int, entity: dict[str, Key], named: dict[str, Key], schema: Key
) -> dict[str, dict[str, Key]]:
    """Returns the keys of the complex schemas, and of those parts that have no free schema."""
    by_version = partial(_by_version, version)
    listed = Key(count_min=by_version(1, 0), unique=("name",), inferred=True)
    return {
        "Array": entity | {"elementSchema": schema},
        "Enum": entity
        | {
            "valueSchema": Key(count_min=1, terms=("integer", "string")),
            "enumValues": replace(
                listed,
                count_max=by_version(100),
                classes=("EnumValue",),
                unique=("name", "enumValue"),
            ),
        },
        "Map": entity | {"mapKey": _part("MapKey", 1), "mapValue": _part("MapValue", 1)},
        "Object": entity
        | {"fields": replace(listed, count_max=by_version(30), classes=("Field",))},
        "EnumValue": named | {"enumValue": Key(Form.INTEGER_OR_TEXT, count_min=1)},
        "MapKey": named | {"schema": Key(count_min=1, terms=("string",))},
    }


def _classes(version: int) -> dict[str, dict[str, Key]]:
    """Returns the keys of each class."""
    by_version = partial(_by_version, version)
    entity = {
        "comment": Key(Form.TEXT, high=512),
        "description": Key(Form.LABEL, high=512),
        "displayName": Key(Form.LABEL, high=by_version(64, 512)),
    }
    named = entity | {"name": Key(Form.NAME, count_min=1, high=by_version(64, 512))}
    schema = Key(count_min=1, classes=COMPLEX, terms=_PRIMITIVE + GEOSPATIAL, takes_older=True)
    typed = named | {"schema": schema}
    interface = replace(TOP_LEVEL, takes_older=True)
    contents = Key(count_max=by_version(300), classes=_CONTENTS, unique=("name",), takes_older=True)
    request, response = ("CommandRequest", "CommandResponse")
    if version == V2:
        request = response = "CommandPayload"
    return {
        "Interface": entity
        | {
            "contents": contents,
            "extends": replace(interface, count_max=by_version(2)),
            "schemas": Key(count_max=_ANY_NUMBER, classes=COMPLEX, needs_id=True),
        },
        "Property": typed | {"writable": Key(Form.BOOLEAN)},
        "Telemetry": typed,
        "Component": named | {"schema": replace(interface, count_min=1)},
        "Command": named
        | {
            "request": _part(request, 0),
            "response": _part(response, 0),
            "commandType": Key(terms=_COMMAND_TYPES),
        },
        "Relationship": named
        | {
            "target": Key(Form.ID),
            "minMultiplicity": Key(Form.INTEGER, low=0, high=0),
            "maxMultiplicity": Key(Form.INTEGER, low=1, high=by_version(500)),
            "properties": replace(contents, classes=("Property",)),
            "writable": Key(Form.BOOLEAN),
        },
        **_complex_schemas(version, entity, named, schema),
        **dict.fromkeys(("MapValue", "Field", request, response), typed),
    }


@frozen
class Cotype:
    """A type of an extension, which an element has beside its class.

    Attributes:
        classes: The classes that may have it.
        keys: The keys that it adds.
        schemas: The terms and classes that the element's schema may be; empty for any.
        needs: Another type that the element must have too; may be empty.
    """

    classes: tuple[str, ...] = ("Property", "Telemetry")
    keys: Mapping[str, Key] = field(default_factory=dict)
    schemas: tuple[str, ...] = ()
    needs: str = ""


@frozen
class Dialect:
    """A version of DTDL with a set of extensions: what a context selects.

    Attributes:
        version: 2 or 3.
        classes: The keys of each class.
        terms: Each reserved term under its two spellings, which are itself and its DTMI.
        units: The units of each semantic type.
        quantities: The classes that may have a semantic type.
        extensions: The contexts of its extensions.
        cotypes: Their types, other than those with units.
        schemas: The schemas that they define, as JSON.
    """

    version: int
    classes: Mapping[str, Mapping[str, Key]]
    terms: Mapping[str, str]
    units: Mapping[str, tuple[str, ...]]
    quantities: tuple[str, ...]
    extensions: frozenset[str] = frozenset()
    cotypes: Mapping[str, Cotype] = field(default_factory=dict)
    schemas: Mapping[str, dict[str, Any]] = field(default_factory=dict)

    @property
    def lenient(self) -> bool:
        """Whether unknown keywords, and unknown types with their keys, are ignored."""
        return self.version == V2

    def is_id(self, text: str) -> bool:
        """Returns whether a text is a DTMI."""
        return len(text) <= ID_LENGTH_MAX and _DTMI[self.version].fullmatch(text) is not None


def _dialect(version: int, quantities: tuple[str, ...]) -> Dialect:
    classes = _classes(version)
    units = units_by_type(extended=version == V3) if quantities else {}
    spellings = [
        (f"dtmi:dtdl:class:{{}};{version}", list(classes)),
        (f"dtmi:dtdl:property:{{}};{version}", [key for keys in classes.values() for key in keys]),
        (f"dtmi:dtdl:instance:CommandType:{{}};{version}", list(_COMMAND_TYPES)),
        ("{}", [*_OTHER_TERMS, *UNIT_KINDS]),
    ]
    for earlier_version in range(V2, version + 1):
        spellings.append((f"dtmi:dtdl:instance:Schema:{{}};{earlier_version}", list(_PRIMITIVE)))
        spellings.append(
            (f"dtmi:standard:schema:geospatial:{{}};{earlier_version}", list(GEOSPATIAL))
        )
    if quantities:
        extension = "dtmi:dtdl:extension:quantitativeTypes:v1:{}:{{}}"
        standard = "dtmi:standard:{}:{{}};2" if version == V2 else extension
        unit_key = "dtmi:dtdl:property:{};2" if version == V2 else extension.format("property")
        spellings += [
            (standard.format("class"), list(units)),
            (standard.format("unit"), [unit for of_type in units.values() for unit in of_type]),
            (unit_key, ["unit"]),
        ]
    terms = {
        spelling: term
        for template, group in spellings
        for term in group
        for spelling in (term, template.format(term))
    }
    return Dialect(version, classes, terms, units, quantities)


DTDL_2: Final = _dialect(V2, _words("Property Telemetry"))
DTDL_3: Final = _dialect(V3, ())
DTDL_3_WITH_UNITS: Final = _dialect(
    V3, _words("Property Telemetry Field MapValue CommandRequest CommandResponse")
)

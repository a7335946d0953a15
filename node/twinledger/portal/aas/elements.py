"""Turns the ledger's values into submodel elements.

Whoever writes a twin chooses its values, so every value must give a valid element: where AAS is
stricter than the ledger, the element takes a plainer type.
"""

import base64
import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from typing import Any, Final

from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.escapes import segment_name
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.twins.models.describing import Part, plain_label
from twinledger.core.twins.models.standard import STANDARD
from twinledger.portal.aas.identifiers import Json, external_reference, unique_id_short

COLLECTION: Final = "SubmodelElementCollection"
LIST: Final = "SubmodelElementList"
ANNOTATED: Final = "AnnotatedRelationshipElement"
BYTES: Final = "application/octet-stream"
OF_ONE_VALUE_MAX: Final = 1_000
"""The most elements that one value becomes. A larger one is a Blob of JSON."""

Keys = tuple[str | int, ...]
"""The path from a property or series to a value inside it."""

_IEC_61360: Final = "https://admin-shell.io/DataSpecificationTemplates/DataSpecificationIec61360/3"
_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")  # constraint AASd-130
_VALUE_TYPES: Final = {"integer": "xs:int"} | {
    name: f"xs:{name}"
    for name in ("boolean", "date", "dateTime", "double", "duration", "float", "long", "time")
}
_OWN_SCHEMAS: Final = {bool: "boolean", int: "long", float: "double"}
_CLOCK: Final = r"[0-9:]{6}[0-5][0-9](\.[0-9]+)?(Z|[+-]((0[0-9]|1[0-3]):..|14:00))?"
_XSD_FORMS: Final = {
    "date": re.compile(r"(?!0000).*"),
    "time": re.compile(_CLOCK),
    "dateTime": re.compile(rf"(?!0000).{{10}}T{_CLOCK}"),
    "duration": re.compile(r"[^W.]*(\.[0-9]+S)?"),
}
"""Of the texts that DTDL allows, those that XML Schema does too: no leap seconds, no weeks."""


@dataclass(frozen=True, slots=True)
class Element:
    """A submodel or one of its elements.

    Attributes:
        kind: Its `modelType`.
        id_short: Its name; empty in a list.
        metadata: Its attributes that are not part of its value.
        value: The others, as `$value` shows them; None for a Property without a value.
        children: The elements in a submodel, a collection or a list; or annotations.
    """

    kind: str
    id_short: str = ""
    metadata: Json = field(default_factory=dict)
    value: Any = None
    children: Sequence["Element"] = ()

    @property
    def size(self) -> int:
        """The number of elements that it consists of, itself included."""
        return 1 + sum(child.size for child in self.children)

    def named(self, name: str) -> "Element":
        """Returns it under a name of the ledger, which it displays if AAS does not allow it."""
        short = unique_id_short(name)
        own = {} if short == name else display_name(segment_name(name))
        return replace(self, id_short=short, metadata=own | self.metadata)

    def described(self, metadata: Json) -> "Element":
        """Returns it with more attributes."""
        return replace(self, metadata=self.metadata | metadata)


def of_value(value: CanonicalValue, part: Part | None, keys: Keys) -> Element:
    """Returns the element for a value at `keys` in a part of a model; None if it has no model."""
    if next(islice(_nested(value), OF_ONE_VALUE_MAX, None), None) is not None:
        return _json_blob(value)
    return _element(value, part, keys)


def annotation(name: str, value: CanonicalValue) -> Element:
    """Returns a property of a relationship. AAS allows no list or collection there."""
    is_nested = isinstance(value, dict | list)
    return (_json_blob(value) if is_nested else _element(value, None, ())).named(name)


def _json_blob(value: CanonicalValue) -> Element:
    text = json.dumps(value_to_json(value), separators=(",", ":"))
    return _blob("application/json", text.encode())


def _nested(value: CanonicalValue) -> Iterator[bool]:
    yield True
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _nested(item)


def _element(value: CanonicalValue, part: Part | None, keys: Keys) -> Element:
    if isinstance(value, dict):
        fields = [_element(item, part, (*keys, key)).named(key) for key, item in value.items()]
        return Element(COLLECTION, children=fields)
    if isinstance(value, list):
        return list_of([_element(item, part, (*keys, 0)) for item in value])
    if isinstance(value, bytes):
        return _blob(BYTES, value)
    schema = part.quantity_at(keys).schema.standard if part else ""
    if schema and value is not None and STANDARD[schema].fit(value) is None:
        schema = ""  # a sample from before the twin had this model
    if isinstance(value, Timestamp):
        schema, value = (
            ("", value.us) if not value.in_calendar() else ("dateTime", value.isoformat())
        )
    elif isinstance(value, str):
        value = _NOT_XML.sub("\ufffd", value)
        schema = schema if schema in _XSD_FORMS and _XSD_FORMS[schema].fullmatch(value) else ""
    value_type = _VALUE_TYPES.get(schema or _OWN_SCHEMAS.get(type(value), ""), "xs:string")
    unit = _specification(part, keys) if part and part.unit(keys) else {}
    return Element("Property", metadata={"valueType": value_type} | unit, value=value)


def _blob(content_type: str, raw: bytes) -> Element:
    value = {"value": base64.b64encode(raw).decode()} if raw else {}
    return Element("Blob", value={"contentType": content_type} | value)


def list_of(items: Sequence[Element]) -> Element:
    """Returns a list. AAS allows only one type in it, so mixed items become a collection."""
    types = {(item.kind, item.metadata.get("valueType")) for item in items}
    if types == {("Property", "xs:long"), ("Property", "xs:double")}:
        return list_of([item.described({"valueType": "xs:double"}) for item in items])
    if len(types) > 1:
        numbered = [item.named(f"item{index}") for index, item in enumerate(items)]
        return Element(COLLECTION, children=numbered)
    kind, value_type = types.pop() if types else ("SubmodelElement", None)
    metadata = {"valueTypeListElement": value_type} if value_type else {}
    return Element(LIST, metadata={"typeValueListElement": kind} | metadata, children=items)


def meaning(part: Part) -> Json:
    """Returns the attributes that say which part of a model an element is."""
    # DTDL gives this id to every content that states none of its own.
    path, semicolon, version = part.model.id.partition(";")
    identifier = f"{path}:_contents:__{part.content.name}{semicolon}{version}"
    label = plain_label(part.content.labels.display_name)
    return {"semanticId": external_reference(identifier)} | display_name(label)


def _specification(part: Part, keys: Keys) -> Json:
    """Returns the attribute in which AAS tools look for a unit."""
    name = next((key for key in reversed(keys) if isinstance(key, str)), part.content.name)
    content = {
        "modelType": "DataSpecificationIec61360",
        "preferredName": _in_english(name),
        "definition": _in_english(f"{part.content.name} of {part.model.id}"),
        "unit": _NOT_XML.sub("\ufffd", part.unit(keys)),
    }
    template = external_reference(_IEC_61360)
    return {
        "embeddedDataSpecifications": [
            {"dataSpecification": template, "dataSpecificationContent": content}
        ]
    }


def display_name(text: str) -> Json:
    """Returns the attribute for a display name; none for an empty one."""
    return {"displayName": _in_english(text)} if text else {}


def _in_english(text: str) -> list[Json]:
    return [{"language": "en", "text": _NOT_XML.sub("\ufffd", text[:128])}]


def extensions(**texts: str | None) -> Json:
    """Returns the attribute for what the ledger knows and AAS has no attribute for."""
    # The type is optional in AAS, but without it the BaSyx Python SDK drops the whole element.
    typed = [{"name": name, "valueType": "xs:string", "value": texts[name]} for name in texts]
    return {"extensions": [element for element in typed if element["value"]]}

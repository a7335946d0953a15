"""Derives JSON Schemas from records and protobuf messages, as `ledger.json_form` derives JSON.

So a field that is added to a record appears in the OpenAPI description by itself, with its line of
the record's docstring. Only a record that chooses its own JSON form needs a row in a table here.
"""

import dataclasses
import inspect
import re
from collections.abc import Callable, Mapping, Sequence
from enum import Enum, Flag
from types import NoneType, UnionType
from typing import Any, Final, TypeAlias, Union, get_args, get_origin, get_type_hints

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from twinledger.client import (
    Cursor,
    OpenedContent,
    TracedRelationship,
    TracedTwin,
    TransactionReceipt,
    TwinPolicy,
    TwinUpdate,
)
from twinledger.compiled.declarations import as_declared
from twinledger.core.consortium.members import Member
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import LedgerError, invariant
from twinledger.core.ledger.wire import is_repeated
from twinledger.core.proofs.series.gaps import Gap
from twinledger.core.twins.access_rules import Subject
from twinledger.core.twins.series.range_totals import Totals
from twinledger.mirror.alarms.answers import EpisodeOrGap
from twinledger.mirror.reading.answers import PRIVATE_FIELDS, Link, ListedTwin, Page, TwinDetail
from twinledger.mirror.reading.chain import Transaction
from twinledger.mirror.reading.consortium import ProposalDetail
from twinledger.portal.web.errors import ErrorBody
from twinledger.v1 import operation_pb2, value_pb2

Schema: TypeAlias = dict[str, Any]

DEFINITIONS: Final[dict[str, Schema]] = {
    "TypedValue": {
        "description": 'A typed value: any JSON, with bytes as {"$bytes": BASE64} and a time as'
        ' {"$time_us": MICROSECONDS}. 13 is an int, and 13.0 a double.'
    }
}
"""The named schemas to which the results of `schema_of` refer."""
_DEFINED: Final[dict[str, object]] = {}
_PUBLISHED_NAMES: Final[dict[type, str]] = {EpisodeOrGap: "Spell"}
"""Schemas not named after their records. Generated clients name their types after the schemas."""

_REFERENCE: Final = "#/components/schemas/"
_HEX: Final = {"type": "string", "pattern": "^([0-9a-f]{2})*$"}
_PLAIN: Final[dict[object, Schema]] = {
    Any: {},
    object: {},
    NoneType: {"type": "null"},
    bool: {"type": "boolean"},
    int: {"type": "integer"},
    float: {"type": "number"},
    str: {"type": "string"},
    bytes: _HEX,
    Cursor: {"type": "string", "pattern": "^[0-9]+:[0-9]+$"},
    LedgerError: {
        "type": "object",
        "properties": {"code": {"type": "string"}, "message": {"type": "string"}},
    },
    OpenedContent: {"description": "Absent here; a mirror has it under /twins/{twin}/contents."},
    Subject: {"type": "string"},
    Timestamp: {"$ref": f"{_REFERENCE}TypedValue"},
}
_FURTHER_FIELDS: Final[dict[type, dict[str, Any]]] = {
    Gap: {"sentence": str},
    ProposalDetail: {"plan_hash": bytes},
    Totals: {"mean": float | None},
    TransactionReceipt: {"cursor": Cursor},
}
"""The entries that records add to their fields."""
_NAME: Final = {"type": "string", "description": "The twin's own name, if that is not its id."}
_NAMES: Final = {
    "type": "object",
    "additionalProperties": {"type": "string"},
    "description": "The own names of those paths, relationships and ids that are escapes.",
}
_PROPERTIES: Final = {
    "type": ["object", "null"],
    "description": "Its properties, if it has any. Null if the answer had no room for them.",
}
_SECTION: Final = {
    "type": "object",
    "description": "The values of `properties` in this section, nested as a PATCH changes them.",
}
_ABSENT_IF_EMPTY: Final[dict[type, tuple[str, ...]]] = {
    ErrorBody: ("fields",),
    Link: ("properties",),
    Totals: ("gaps",),
    Transaction: ("approval_attempts",),
    TransactionReceipt: ("approvals",),
    TwinPolicy: ("fleet_rules", "custodian"),
    TwinUpdate: ("approval",),
}
"""The fields that a record's JSON has only if they hold something."""
_OPTIONAL_FIELDS: Final[dict[type, dict[str, Schema]]] = {
    TracedRelationship: {"properties": _PROPERTIES},
    ListedTwin: {"name": _NAME},
    TracedTwin: {"name": _NAME},
    TwinDetail: {"name": _NAME, "names": _NAMES, "reported": _SECTION, "desired": _SECTION},
    TwinUpdate: {"twin_name": _NAME},
}
_OWN_FIELDS: Final[dict[type, dict[str, Any]]] = {
    Member: {"name": str, "admins": dict[str, bytes], "nodes": list[Node]},
    NodeCertificate: {"fingerprint": bytes, "valid_until_us": int},
}
"""The entries of records whose JSON is not made of their fields."""
_MESSAGE_SCALARS: Final[dict[int, type]] = {
    FieldDescriptor.TYPE_BOOL: bool,
    FieldDescriptor.TYPE_STRING: str,
    FieldDescriptor.TYPE_BYTES: bytes,
    FieldDescriptor.TYPE_DOUBLE: float,
    FieldDescriptor.TYPE_FLOAT: float,
}
_ATTRIBUTE: Final = re.compile(r"^    (\w+): (.+(?:\n {8}.+)*)", re.MULTILINE)


def schema_of(kind: Any) -> Schema:
    """Returns the schema of what `to_json` makes of a type; raises TypeError if it has none."""
    origin = get_origin(kind)
    arguments = get_args(kind)
    if origin in (Union, UnionType):
        return _union(arguments)
    if origin in (dict, Mapping):
        return {"type": "object", "additionalProperties": schema_of(arguments[1])}
    if origin is tuple and arguments[-1] is not Ellipsis:
        return {"type": "array", "prefixItems": [schema_of(argument) for argument in arguments]}
    if origin in (tuple, list, Sequence):
        return {"type": "array", "items": schema_of(arguments[0])}
    if origin is Page:
        return _page(schema_of(arguments[0]))
    return dict(_PLAIN[kind]) if kind in _PLAIN else _class(kind)


def _page(item: Schema) -> Schema:
    properties = {
        "items": {"type": "array", "items": item},
        "next": schema_of(str | None) | {"description": "The URL of the next page, if any."},
        "height": schema_of(int)
        | {"description": "The height of this page and of all later ones."},
    }
    gaps = schema_of(list[Gap]) | {"description": "What it lacks of a private series, if anything."}
    return {"type": "object", "properties": properties | {"gaps": gaps}, "required": [*properties]}


def _union(kinds: Sequence[Any]) -> Schema:
    if Timestamp in kinds:
        return schema_of(Timestamp)
    return {"anyOf": [schema_of(kind) for kind in kinds]}


def _class(kind: Any) -> Schema:
    if hasattr(kind, "__supertype__"):  # a NewType
        return schema_of(kind.__supertype__)
    if dataclasses.is_dataclass(kind) and isinstance(kind, type):
        return _named(_PUBLISHED_NAMES.get(kind, kind.__name__), kind, _record)
    if isinstance(kind, type) and issubclass(kind, Message):
        return _message(kind.DESCRIPTOR)
    if isinstance(kind, type) and issubclass(kind, Flag):
        names = [str(flag.name).lower() for flag in kind]
        return {"type": "array", "items": {"type": "string", "enum": names}}
    if isinstance(kind, type) and issubclass(kind, Enum):
        return {"type": "string", "enum": json_form.to_json(list(kind))}
    raise TypeError(f"{kind} has no JSON Schema")


def _named(name: str, source: Any, derive: Callable[[Any], Schema]) -> Schema:
    """Returns a reference to a definition, which is derived at its first use."""
    invariant(_DEFINED.setdefault(name, source) is source, f"two schemas are named {name}")
    if name not in DEFINITIONS:
        DEFINITIONS[name] = {}  # it may refer to itself
        DEFINITIONS[name] = derive(source)
    return {"$ref": _REFERENCE + name}


def _record(kind: type) -> Schema:
    declared = as_declared(kind)
    # The values of lists and maps are named in quotes, and mean nothing in the record's module.
    hints = get_type_hints(declared, localns={"_List": list, "_Map": dict, "Timestamp": Timestamp})
    fields = _OWN_FIELDS.get(kind) or {
        field.name: hints[field.name]
        for field in dataclasses.fields(kind)
        if not field.name.startswith("_")
    }
    described = {
        name: " ".join(text.split())
        for base in reversed(declared.__mro__[:-1])
        for name, text in _ATTRIBUTE.findall(inspect.getdoc(base) or "")
    }
    properties = {
        json_form.record_field_name(name): schema_of(hint)
        | ({"description": described[name]} if name in described else {})
        for name, hint in (fields | _FURTHER_FIELDS.get(kind, {})).items()
    }
    optional = [name for base in kind.__mro__ for name in _ABSENT_IF_EMPTY.get(base, ())]
    optional += PRIVATE_FIELDS
    return {
        "type": "object",
        "description": (inspect.getdoc(declared) or "").partition("\n")[0],
        "properties": properties | _OPTIONAL_FIELDS.get(kind, {}),
        "required": [name for name in properties if name not in optional],
    }


def _message(descriptor: Any) -> Schema:
    if descriptor is value_pb2.Value.DESCRIPTOR:
        return schema_of(Timestamp)
    if descriptor is operation_pb2.Operation.DESCRIPTOR:
        return _named("Operation", descriptor, _operation)
    return _named(f"v1.{descriptor.name}", descriptor, _message_fields)


def _message_fields(descriptor: Any) -> Schema:
    fields = json_form.message_fields(descriptor)
    return {"type": "object", "properties": {name: _field(field) for name, field in fields.items()}}


def _field(field: Any) -> Schema:
    if field.message_type is not None:
        item = _message(field.message_type)
    elif field.enum_type is not None:
        names = list(json_form.enum_names(field.enum_type).values())
        item = {"anyOf": [{"type": "string", "enum": names}, {"type": "integer"}]}
    else:
        item = schema_of(_MESSAGE_SCALARS.get(field.type, int))
    return {"type": "array", "items": item} if is_repeated(field) else item


def _operation(descriptor: Any) -> Schema:
    # Each kind is flat: a generated client that met an allOf took every operation for the first.
    def kind(name: Schema, fields: Schema) -> Schema:
        properties = {"operation": name} | fields
        return {"type": "object", "properties": properties, "required": ["operation"]}

    def named_kind(name: str, message: Any) -> Schema:
        fields = _message_fields(message)["properties"]
        return _named(f"operation.{name}", message, lambda _: kind({"const": name}, fields))

    kinds = [
        named_kind(name, field.message_type)
        for name, field in json_form.message_fields(descriptor).items()
    ]
    return {
        "type": "object",
        "description": "An operation. `operation` names its kind, or is null if it is withheld.",
        "anyOf": [*kinds, kind({"type": "null"}, {})],
    }

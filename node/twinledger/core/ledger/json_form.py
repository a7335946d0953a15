"""The project's one JSON dialect, for protobuf messages, records and typed values.

Messages are converted by their descriptors and records by their fields, so a new operation or
record needs no code here. ``docs/json.md`` describes the dialect for users.

``to_json`` writes anything. ``parse`` reads text, and ``message_from_json`` and ``value_from_json``
convert its result. Their errors begin with the path of the fault, such as ``changes[0].section``.
"""

from __future__ import annotations

import base64
import dataclasses
import json
import math
from collections import Counter
from collections.abc import Collection, Mapping, MutableMapping
from enum import Enum, Flag
from functools import cache
from pathlib import PurePath
from typing import Any, Final, NoReturn

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from twinledger.core.ledger import values
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN, MAX_DEPTH, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.ledger.wire import is_repeated

MAX_CHARACTERS: Final = 16 * 2**20
"""The longest text that is parsed: 16 times the largest transaction a consortium may allow."""
MAX_MESSAGE_DEPTH: Final = 32
"""How deeply messages may nest. Typed values have their own limit, ``canonical.MAX_DEPTH``."""

_INT_DIGITS_MAX: Final = 640
"""Python may refuse to read more. A shorter int is refused later, when its path is known."""
_INT_RANGE: Final = (
    "a whole number must fit in 64 bits (up to 19 digits); put a longer one in double quotes to "
    "store it as text"
)
_VALUE: Final = "twinledger.v1.Value"
_OPERATION: Final = "twinledger.v1.Operation"
_ANY_DEPTH: Final = Limits(max_value_depth=MAX_DEPTH)

_AS_THEY_ARE: Final = frozenset({type(None), bool, int, float, str})

_TWIN_REFERENCES: Final = {
    "twin_id": "twin",
    "source_id": "source",
    "target_id": "target",
    "successor_id": "successor",
}
"""Fields that name a twin are written without ``_id``, in messages and records alike."""

_SCALARS: Final[dict[int, tuple[tuple[type, ...], str]]] = {
    FieldDescriptor.TYPE_BOOL: ((bool,), "true or false"),
    FieldDescriptor.TYPE_STRING: ((str,), "text"),
    FieldDescriptor.TYPE_BYTES: ((str,), "hex digits"),
    FieldDescriptor.TYPE_DOUBLE: ((float, int), "a number"),
    FieldDescriptor.TYPE_FLOAT: ((float, int), "a number"),
}
"""The JSON types of each field type, and their name in errors. All other scalars are integers."""


def to_json(content: Any) -> Any:
    """Returns the JSON form of a message, a record, or a collection of those.

    The result is ready for ``json.dumps``; converting it again changes nothing. A record that has
    a method ``to_json`` chooses its own form. Bytes become hex, so a property's value must be
    passed through ``value_to_json`` first.

    Raises:
        LedgerError: BAD_VALUE, NOT_FINITE or VALUE_TOO_DEEP if a message holds a malformed value.
        TypeError: The content has no JSON form.
    """
    if type(content) in _AS_THEY_ARE:  # by far the most common
        return content
    match content:
        case Enum():  # first, because some enums are also ints or strings
            return _enum_to_json(content)
        case None | bool() | int() | float() | str():
            return content
        case bytes():
            return content.hex()
        case Mapping():
            return {str(to_json(key)): to_json(item) for key, item in content.items()}
        case _:
            return _object_to_json(content)


def operation_json(operation: Message) -> Any:
    """Returns an operation as JSON; None if it holds a malformed value.

    A rejected transaction may hold one. So may an approval, whose rules and models are checked only
    when it is executed.
    """
    try:
        return to_json(operation)
    except LedgerError:
        return None


def _object_to_json(content: Any) -> Any:
    if isinstance(content, Message):
        return _message_to_json(content)
    if isinstance(content, Timestamp):
        return value_to_json(content)
    if hasattr(content, "to_json"):
        return to_json(content.to_json())
    if dataclasses.is_dataclass(content):
        return record_to_json(content)
    if isinstance(content, list | tuple):
        return [to_json(item) for item in content]
    if isinstance(content, PurePath):
        return str(content)
    raise TypeError(f"{type(content).__name__} has no JSON form")


def record_to_json(record: Any, /, *, without: Collection[str] = (), **extra: Any) -> Any:
    """Returns the JSON object of a dataclass: all its public fields, with null for None.

    Args:
        record: The dataclass.
        without: Names of fields to leave out.
        **extra: Entries that are added, or that replace the field of the same name.
    """
    kind: Any = type(record)
    fields = {key: getattr(record, name) for name, key in _keys_of(kind) if name not in without}
    return {key: to_json(content) for key, content in (fields | extra).items()}


@cache
def _keys_of(kind: Any) -> list[tuple[str, str]]:
    """Returns the public fields of a dataclass, each with its name in JSON."""
    names = [field.name for field in dataclasses.fields(kind) if not field.name.startswith("_")]
    return [(name, record_field_name(name)) for name in names]


def record_field_name(name: str) -> str:
    """Returns the name in JSON of a record's field."""
    return _TWIN_REFERENCES.get(name, name)


def _enum_to_json(member: Enum) -> str | list[str]:
    if isinstance(member, Flag):
        return [str(flag.name).lower() for flag in member]
    return member.value if isinstance(member, str) else member.name.lower()


def _message_to_json(message: Message) -> Any:
    if message.DESCRIPTOR.full_name == _VALUE:
        value: Any = message
        return value_to_json(values.from_wire(value, _ANY_DEPTH))
    fields: dict[str, Any] = {
        _name(field): [_field_to_json(field, item) for item in content]
        if is_repeated(field) and not isinstance(content, Mapping)
        else _field_to_json(field, content)
        for field, content in message.ListFields()
    }
    if message.DESCRIPTOR.full_name == _OPERATION:
        # No kind is set if the operation is withheld from the reader, or of a newer version.
        kind, fields = fields.popitem() if fields else (None, {})
        return {"operation": kind, **fields}
    return fields


def _field_to_json(field: Any, content: Any) -> Any:
    if field.enum_type is not None:
        return enum_names(field.enum_type).get(content, content)
    return to_json(content)


def _name(field: Any) -> str:
    """Returns a field's name in JSON."""
    # protoc fills in a camelCase json_name by itself; one in lower case was set in the .proto.
    name: str = field.json_name if field.json_name.islower() else field.name
    return _TWIN_REFERENCES.get(name, name)


@cache
def message_fields(descriptor: Any) -> dict[str, Any]:
    """Returns a message's fields by their names in JSON."""
    return {_name(field): field for field in descriptor.fields}


@cache
def enum_names(descriptor: Any) -> dict[int, str]:
    """Returns an enum's names by number: ``device`` for ROLE_DEVICE. Zero has no name."""
    prefix = descriptor.values_by_number[0].name.removesuffix("UNSPECIFIED")
    return {
        value.number: value.name.removeprefix(prefix).lower()
        for value in descriptor.values
        if value.number
    }


def value_to_json(value: CanonicalValue) -> Any:
    """Returns the JSON form of a typed value, in which every type stays recognisable."""
    match value:
        case bytes():
            return {"$bytes": base64.b64encode(value).decode()}
        case Timestamp():
            return {"$time_us": value.us}
        case list():
            return [value_to_json(item) for item in value]
        case dict():
            entries = {key: value_to_json(item) for key, item in value.items()}
            return {"$map": entries} if _has_tag(value) else entries
        case _:
            return value


def _has_tag(entries: Mapping[str, Any]) -> bool:
    return any(key.startswith("$") for key in entries)


def parse(text: str) -> Any:
    """Parses JSON strictly: no NaN, no infinity, no duplicate key.

    Raises:
        LedgerError: TOO_LARGE, VALUE_TOO_DEEP, NOT_FINITE, BAD_VALUE for an absurdly long int, or
            BAD_REQUEST for a syntax error.
    """
    if len(text) > MAX_CHARACTERS:
        raise LedgerError(Code.TOO_LARGE, f"JSON may have at most {MAX_CHARACTERS} characters")
    try:
        return json.loads(
            text,
            parse_int=_parse_int,
            parse_constant=_refuse_constant,
            object_pairs_hook=unique_keys,
        )
    except ValueError as error:
        raise LedgerError(Code.BAD_REQUEST, f"not JSON: {error}") from error
    except RecursionError:
        raise LedgerError(Code.VALUE_TOO_DEEP, "the JSON nests too deeply") from None


def _parse_int(digits: str) -> int:
    if len(digits) > _INT_DIGITS_MAX:
        raise LedgerError(Code.BAD_VALUE, _INT_RANGE)
    return int(digits)


def _refuse_constant(name: str) -> NoReturn:
    raise LedgerError(Code.NOT_FINITE, name)


def unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Builds an object for `json.loads`, and raises ValueError if it repeats a key."""
    entries = dict(pairs)
    if len(entries) != len(pairs):
        ((key, _),) = Counter(key for key, _ in pairs).most_common(1)
        raise ValueError(f"an object has the key {excerpt(key)} twice")
    return entries


def message_from_json[M: Message](message_type: type[M], content: Any, path: str = "") -> M:
    """Returns the message that parsed JSON describes.

    Only the form is checked. Whether an operation is complete and valid is for the ledger to judge.

    Args:
        message_type: The message's class.
        content: The parsed JSON.
        path: The position of the content in a larger document, for errors.

    Raises:
        LedgerError: UNKNOWN_OPERATION, BAD_REQUEST, or an error of ``value_from_json``.
    """
    message = message_type()
    _fill(message, content, path, MAX_MESSAGE_DEPTH)
    return message


def _fill(message: Message, content: Any, path: str, depth_left: int) -> None:
    descriptor = message.DESCRIPTOR
    if descriptor.full_name == _VALUE:
        value = value_from_json(content, path)
        try:
            message.CopyFrom(values.to_wire(value))
        except LedgerError as error:
            refuse(path, error.detail, error.code)
        return
    if not isinstance(content, dict):
        refuse(path, f"expected an object ({descriptor.name})")
    if depth_left <= 0:
        refuse(path, f"at most {MAX_MESSAGE_DEPTH} objects may nest", Code.VALUE_TOO_DEEP)
    message.SetInParent()
    fields = message_fields(descriptor)
    if descriptor.full_name == _OPERATION:
        content = dict(content)
        kind = content.pop("operation", None)
        if not isinstance(kind, str) or kind not in fields:
            problem = f"expected one of {', '.join(fields)}"
            refuse(join(path, "operation"), problem, Code.UNKNOWN_OPERATION)
        _fill(getattr(message, fields[kind].name), content, path, depth_left - 1)
        return
    for name, item in content.items():
        if name not in fields:
            refuse(join(path, name), f"no such field; {descriptor.name} has {', '.join(fields)}")
        _set_field(message, fields[name], item, join(path, name), depth_left - 1)


def _set_field(message: Message, field: Any, content: Any, path: str, depth_left: int) -> None:
    nested = field.message_type
    if content is None and (is_repeated(field) or nested is None or nested.full_name != _VALUE):
        return  # null means absent, except where it is a typed value
    if field.containing_oneof and (other := message.WhichOneof(field.containing_oneof.name)):
        refuse(path, f"cannot be combined with {_name(message.DESCRIPTOR.fields_by_name[other])}")
    target = getattr(message, field.name)
    if isinstance(target, MutableMapping):  # the contract's maps are all from text to text
        try:
            target.update({**content})
        except ValueError, TypeError:
            refuse(path, "expected an object of texts")
    elif is_repeated(field) and not isinstance(content, list):
        refuse(path, "expected a list")
    else:
        _set_items(message, field, content, path, depth_left)


def _set_items(message: Message, field: Any, content: Any, path: str, depth_left: int) -> None:
    nested = field.message_type
    target = getattr(message, field.name)
    for index, item in enumerate(content if is_repeated(field) else [content]):
        item_path = f"{path}[{index}]" if is_repeated(field) else path
        if nested is not None:
            _fill(target.add() if is_repeated(field) else target, item, item_path, depth_left)
            continue
        try:
            if is_repeated(field):
                target.append(_scalar(field, item, item_path))
            else:
                setattr(message, field.name, _scalar(field, item, item_path))
        except (ValueError, TypeError, OverflowError) as error:  # out of range, not hex, not UTF-8
            refuse(item_path, str(error))


def _scalar(field: Any, content: Any, path: str) -> Any:
    # An enum's number is accepted too: that is how a value without a name is written.
    if field.enum_type is not None and type(content) is not int:
        numbers = {name: number for number, name in enum_names(field.enum_type).items()}
        if not isinstance(content, str) or content not in numbers:
            refuse(path, f"expected one of {', '.join(numbers)}")
        return numbers[content]
    types, expected = _SCALARS.get(field.type, ((int,), "an integer"))
    if type(content) not in types:
        refuse(path, f"expected {expected}")
    return bytes.fromhex(content) if field.type == FieldDescriptor.TYPE_BYTES else content


def value_from_json(content: Any, path: str = "", depth_left: int = MAX_DEPTH) -> CanonicalValue:
    """Returns the typed value that parsed JSON describes.

    Raises:
        LedgerError: BAD_VALUE, NOT_FINITE or VALUE_TOO_DEEP.
    """
    match content:
        case float() if not math.isfinite(content):
            refuse(path, repr(content), Code.NOT_FINITE)
        case int() if not INT_MIN <= content <= INT_MAX:
            refuse(path, _INT_RANGE, Code.BAD_VALUE)
        case {"$bytes": str(text)} if len(content) == 1:
            return _from_base64(text, path)
        case {"$time_us": time_us} if len(content) == 1 and type(time_us) is int:
            value_from_json(time_us, path)  # checks its range
            return Timestamp(time_us)
        case {"$map": dict(entries)} if len(content) == 1:
            return _container_from_json(entries, path, depth_left)
        case dict() if _has_tag(content):
            problem = "keys that begin with $ are $bytes, $time_us and $map, alone in their object"
            refuse(path, problem, Code.BAD_VALUE)
        case dict() | list():
            return _container_from_json(content, path, depth_left)
    scalar: CanonicalValue = content
    return scalar


def _container_from_json(content: Any, path: str, depth_left: int) -> CanonicalValue:
    if depth_left <= 0:
        refuse(path, f"at most {MAX_DEPTH} lists and maps may nest", Code.VALUE_TOO_DEEP)
    if isinstance(content, list):
        return [
            value_from_json(item, f"{path}[{index}]", depth_left - 1)
            for index, item in enumerate(content)
        ]
    return {
        key: value_from_json(item, join(path, key), depth_left - 1) for key, item in content.items()
    }


def _from_base64(text: str, path: str) -> bytes:
    try:
        raw = base64.b64decode(text, validate=True)
    except ValueError as error:
        refuse(path, f"$bytes is not base64: {error}", Code.BAD_VALUE)
    if len(base64.b64encode(raw)) != len(text):  # only newer Pythons notice this themselves
        refuse(path, "$bytes is not base64: it has too much padding", Code.BAD_VALUE)
    return raw


def join(path: str, key: str) -> str:
    """Returns the path of an object's entry. The key is untrusted: it is shortened and escaped."""
    step = json.dumps(key[: values.MAX_KEY_BYTES])[1:-1]
    return f"{path}.{step}" if path else step


def refuse(path: str, problem: str, code: Code = Code.BAD_REQUEST) -> NoReturn:
    """Raises the error for a fault at a path of the input."""
    raise LedgerError(code, f"{path}: {problem}" if path else problem) from None

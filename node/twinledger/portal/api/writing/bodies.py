"""The JSON bodies of the plain writes. Each record gives both the checks and the schema."""

import dataclasses
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from time import time_ns
from types import NoneType, UnionType
from typing import Any, Final, TypeAlias, get_args, get_origin, get_type_hints

from twinledger.core.inputs.times import read_time, stated_microseconds
from twinledger.core.ledger import json_form
from twinledger.core.ledger.canonical import INT_MAX, CanonicalValue, Timestamp
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.json_form import join, refuse, value_from_json
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.queries.handing_over import CONTAINS
from twinledger.portal.api.schemas import DEFINITIONS, Schema, schema_of

Values: TypeAlias = Mapping[str, CanonicalValue]

_SURROGATE: Final = re.compile(rb"\\u[dD][89a-fA-F]")
_MICROSECOND_DIGITS: Final = 16
_HASH: Final = re.compile(r"[0-9a-fA-F]{64}")
_PLAIN: Final[dict[type, str]] = {str: "a text", bool: "true or false"}


@dataclass(frozen=True, slots=True)
class TwinPatch:
    """A JSON Merge Patch of a twin's `reported` and `desired`.

    Attributes:
        reported: New values by name. Null deletes, objects are merged, and lists are replaced.
        desired: New desired values by name, merged like `reported`.
    """

    reported: Values = field(default_factory=dict)
    desired: Values = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class NewTwin:
    """A twin to create. Its values are read as a patch of an empty twin, so nulls are left out.

    Attributes:
        id: Its id or own name.
        model: A registered model, which every write must fit, or a free label.
    """

    id: str
    model: str = ""
    reported: Values = field(default_factory=dict)
    desired: Values = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class NewRelationship:
    """A relationship to add.

    Attributes:
        target: The other twin's id or own name.
    """

    name: str
    target: str
    properties: Values = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class NewSample:
    """A sample to record. Without a time, it is of now.

    Attributes:
        time: ISO 8601 with a zone, or such as `now-2h`.
        time_us: The time in microseconds since 1970 instead.
    """

    value: CanonicalValue
    time: str | None = None
    time_us: int | None = None


@dataclass(frozen=True, slots=True)
class NewCorrection:
    """Another value for the sample of a time, or its withdrawal.

    Attributes:
        time: ISO 8601 with a zone.
        time_us: The time in microseconds since 1970 instead.
        value: The right value, unless it is `withdrawn`.
        old: The wrong value. It is needed if the time has several.
    """

    series: str
    reason: str
    time: str | None = None
    time_us: int | None = None
    value: CanonicalValue = None
    withdrawn: bool = False
    old: CanonicalValue = None


@dataclass(frozen=True, slots=True)
class NewCommand:
    """A request to a twin's devices.

    Attributes:
        within_seconds: The time that they have to answer; at most a day.
        device: The one identity that may answer.
    """

    name: str
    value: CanonicalValue = None
    within_seconds: int = 30
    device: str = ""


@dataclass(frozen=True, slots=True)
class NewOwner:
    """The member that is asked to become a twin's owner, and why.

    Attributes:
        keep_custody: Whether your member keeps the thing until a hand-over. It needs protocol 3.
    """

    new_owner: str
    reason: str
    keep_custody: bool = False


@dataclass(frozen=True, slots=True)
class NewCustodian:
    """The member that is asked to take a twin's thing.

    Attributes:
        time: When it changed hands, as ISO 8601 with a zone. By default, when it is accepted.
        time_us: The time in microseconds since 1970 instead.
        note: A note, which every member can read.
        photo: The name of a file of the twin, which a custodian may put below `custody/`.
        with_parts: Whether the twins that it contains go with it. Needed if there are any.
        relationship: The relationship from a twin to those that it contains.
    """

    receiver: str
    time: str | None = None
    time_us: int | None = None
    note: str = ""
    photo: str = ""
    with_parts: bool | None = None
    relationship: str = CONTAINS


@dataclass(frozen=True, slots=True)
class NewReport:
    """The owner's word on a twin's custodian.

    Attributes:
        lost: True if it has lost the thing, and false if it does not answer.
        time: When that was noticed, as ISO 8601 with a zone. By default, now.
        time_us: The time in microseconds since 1970 instead.
    """

    lost: bool
    reason: str
    time: str | None = None
    time_us: int | None = None


@dataclass(frozen=True, slots=True)
class AlarmsToClose:
    """A twin's alarms of one name.

    Attributes:
        through_version: The `version` of the newest that you have seen. Later ones stay open.
        seen_at_us: Its `seen_at_us`. The closing then covers nothing that the list lacked.
    """

    name: str
    through_version: int
    reason: str = ""
    seen_at_us: int | None = None


@dataclass(frozen=True, slots=True)
class Approving:
    """The `hash` of the approval, as you have read it.

    Attributes:
        seen: Its `condition.seen`. Any other alarm then stops it. Without that, any open alarm
            stops a hand-over, and a sale warns of it.
        reservation: An objection that is recorded with your answer. It needs protocol 3.
    """

    hash: bytes
    seen: str | None = None
    reservation: str = ""


@dataclass(frozen=True, slots=True)
class Declining:
    """The reason for declining an approval."""

    reason: str = ""


@dataclass(frozen=True, slots=True)
class NewVote:
    """Your member's vote.

    Attributes:
        plan: The `plan_hash` of the proposal, as you have read it.
    """

    plan: bytes
    approve: bool


@dataclass(frozen=True, slots=True)
class Accepting:
    """The version of the rule that you have read, and whether it may write without a grant."""

    version: int
    grant_writes: bool = False


def parse(kind: Any, raw: bytes) -> Any:
    """Returns a body as a record, or as a tuple of records if `kind` is `tuple[RECORD, ...]`.

    Raises:
        LedgerError: BAD_REQUEST, or as `json_form.parse` and `json_form.value_from_json`.
    """
    try:
        content = json_form.parse(raw.decode("utf-8-sig"))
        if _SURROGATE.search(raw):
            json.dumps(content, ensure_ascii=False).encode()
    except UnicodeError, RecursionError:
        refuse("", "the body is not valid UTF-8, or has half of a surrogate pair")
    is_one_of_many = get_origin(kind) is tuple and isinstance(content, dict)
    return _read(kind, [content] if is_one_of_many else content, "")


def schema_of_body(kind: Any) -> Schema:
    """Returns the schema of what `parse` takes."""
    if get_origin(kind) is tuple:
        item_schema = schema_of_body(get_args(kind)[0])
        return {"anyOf": [item_schema, {"type": "array", "items": item_schema, "minItems": 1}]}
    reference, (hints, required) = schema_of(kind), _fields(kind)
    definition = DEFINITIONS[kind.__name__]
    definition |= {"required": required, "additionalProperties": False}
    for name, hint in hints.items():
        if dataclasses.is_dataclass(hint):
            schema_of_body(hint)
        elif hint is bytes:
            definition["properties"][name]["pattern"] = f"^{_HASH.pattern}$"
    return reference


def time_us_of(name: str, text: str | None, time_us: int | None = None) -> int | None:
    """Returns a time that will be signed."""
    if text is not None:
        if time_us is not None:
            refuse(name, f"give either {name} or {name}_us")
        # As microseconds, a date without hyphens such as 20270301080000 would lie in 1970.
        is_miscounted = text.removeprefix("-").isdecimal() and len(text) != _MICROSECOND_DIGITS
        if is_miscounted or (time_us := read_time(text, time_ns() // 1000)) is None:
            example = "2027-03-01T08:00Z, with its zone; in a URL write + as %2B"
            refuse(name, f"{excerpt(text)} is not a time like {example}")
    if name == "time" and time_us is not None and time_us < 0:
        refuse(name, "a sample cannot be older than 1970", Code.BAD_SAMPLE_TIME)
    return None if time_us is None else stated_microseconds(_read(int, time_us, name))


@cache
def _fields(kind: type) -> tuple[dict[str, Any], list[str]]:
    """Returns a record's types by name, and the names that have no default."""
    hints = get_type_hints(kind, localns={"_List": list, "_Map": dict, "Timestamp": Timestamp})
    absent = dataclasses.MISSING
    fields = dataclasses.fields(kind)
    return hints, [
        declared.name
        for declared in fields
        if declared.default is declared.default_factory is absent
    ]


def _read(kind: Any, content: Any, path: str) -> Any:
    if get_origin(kind) is Mapping:
        values = value_from_json(content, path)
        return values if isinstance(values, dict) else refuse(path, "expected an object")
    arguments = get_args(kind)
    if Timestamp in arguments:
        return value_from_json(content, path)
    if isinstance(kind, UnionType):
        (inner,) = set(arguments) - {NoneType}
        return None if content is None else _read(inner, content, path)
    if get_origin(kind) is tuple:
        if not isinstance(content, list):
            refuse(path, "expected a list")
        return tuple(_read(arguments[0], item, f"{path}[{n}]") for n, item in enumerate(content))
    if dataclasses.is_dataclass(kind):
        return _record(kind, content, path)
    return _scalar(kind, content, path)


def _record(kind: Any, content: Any, path: str) -> Any:
    hints, required = _fields(kind)
    if not isinstance(content, dict):
        refuse(path, f"expected an object with {', '.join(hints)}")
    for name in content:
        if name not in hints:
            refuse(join(path, name), f"no such field; there is {', '.join(hints)}")
    for name in required:
        if name not in content:
            refuse(join(path, name), "it is missing")
    return kind(
        **{name: _read(hints[name], item, join(path, name)) for name, item in content.items()}
    )


def _scalar(kind: type, content: Any, path: str) -> Any:
    if kind is bytes:
        if not (isinstance(content, str) and _HASH.fullmatch(content)):
            refuse(path, "expected 64 hex digits")
        return bytes.fromhex(content)
    if kind is int:
        if type(content) is not int or not 0 <= content <= INT_MAX:
            refuse(path, "expected a whole number of up to 63 bits")
    elif type(content) is not kind:
        refuse(path, f"expected {_PLAIN[kind]}")
    return content

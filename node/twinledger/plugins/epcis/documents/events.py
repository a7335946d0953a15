"""One EPCIS event: checks the fields that the import uses, and tells equal events apart."""

import hashlib
import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from twinledger.core.inputs.times import iso_time, microseconds
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.plugins.epcis.documents.identifiers import twin_id_of

EVENT_CHARACTERS_MAX: Final = 16 * 2**20
_URI_LENGTH_MAX: Final = 1_000
_DEPTH_MAX: Final = 32
_LISTS: Final = {
    "ObjectEvent": ("epcList", "quantityList"),
    "TransactionEvent": ("epcList", "quantityList"),
    "AggregationEvent": ("childEPCs", "childQuantityList"),
    "AssociationEvent": ("childEPCs", "childQuantityList"),
    "TransformationEvent": ("outputEPCList", "outputQuantityList"),
}
STEPS: Final = ("shipping", "receiving", "void_shipping")
"""The business steps that make or end a hand-over."""
RELAYED_KEY: Final = "twinledger:relayed"
"""A log has it in the events that an export has named as another member's."""
_NOT_OF_THE_EVENT: Final = ("@context", "recordTime", "errorDeclaration", RELAYED_KEY)
_OFFSET: Final = re.compile(r"[+-](?:(?:0[0-9]|1[0-3]):[0-5][0-9]|14:00)")
_CBV: Final = re.compile(
    r"^(?:urn:epcglobal:cbv:\w+:|(?:https?://(?:ns|ref)\.gs1\.org/cbv/|cbv:)\w+-)"
)
_KINDS: Final[Mapping[type, str]] = {str: "a text", list: "a list", dict: "an object"}


class BadEventError(Exception):
    """An event cannot be read. The arguments are the cause, and perhaps a detail."""


@dataclass(frozen=True, slots=True, eq=False)
class Event:
    """A checked event. Things are named by the ids of their twins.

    Attributes:
        body: Its JSON.
        text: The same as a text, which the ledger keeps.
        digest: It is the same for one event from two systems, and for its error declaration.
        step: Its `bizStep` in the short form; empty if it has none. Likewise the next three.
        objects: Its single things: the EPCs, children or outputs.
        classes: Its lots and products, each with its quantity and unit; or None and "".
        inputs: The things and classes that a transformation consumes.
    """

    body: Mapping[str, Any]
    text: str
    digest: str
    type: str
    time_us: int
    step: str
    action: str
    disposition: str
    parent: str
    objects: tuple[str, ...]
    classes: tuple[tuple[str, float | None, str], ...]
    inputs: tuple[str, ...]

    @property
    def is_declaration(self) -> bool:
        """Whether it says that the event with the same `key` was wrong."""
        return "errorDeclaration" in self.body

    @property
    def is_relayed(self) -> bool:
        """Whether it is not the word of the member that logs it."""
        return RELAYED_KEY in self.body

    @property
    def key(self) -> tuple[int, str]:
        """The key that an error declaration shares with its event."""
        return self.time_us, self.body.get("eventID") or self.digest

    @property
    def identity(self) -> tuple[str, bool]:
        """The key that all its copies share."""
        return self.digest, self.is_declaration

    @property
    def named(self) -> list[str]:
        """Its objects and classes."""
        return [*dict.fromkeys((*self.objects, *(kind[0] for kind in self.classes)))]

    def location(self, name: str) -> str:
        """Returns the URI of its `readPoint` or `bizLocation`; empty if it has none."""
        return uri(typed(self.body, name, dict), "id") if name in self.body else ""

    def parties(self, side: str) -> list[tuple[str, str]]:
        """Returns the type and URI of each `source`, or each `destination`."""
        entries = items(self.body, f"{side}List", dict)
        return [(_word(entry, "type"), uri(entry, side)) for entry in entries]


def read_event(body: Any) -> Event:
    """Checks an event, or raises `BadEventError`."""
    if not isinstance(body, dict):
        raise BadEventError("an event is not a JSON object")
    if "isA" in body and "type" not in body:
        raise BadEventError("an event has isA for its type, as in drafts of EPCIS 2.0; write type")
    kind = typed(body, "type", str, is_required=True)
    if kind not in _LISTS and ":" not in kind:  # an extension's type is a URI
        raise BadEventError("an event has an unknown type", excerpt(kind))
    time_us = time_of(body, "eventTime")
    if not _OFFSET.fullmatch(offset := typed(body, "eventTimeZoneOffset", str, is_required=True)):
        raise BadEventError("eventTimeZoneOffset is not of the form +01:00", excerpt(offset))
    content = {key: value for key, value in body.items() if key not in _NOT_OF_THE_EVENT}
    text = json_text(body)
    digest = digest_of(_canonical(content | {"eventTime": time_us}, 0))
    step = _word(body, "bizStep")
    action = _action(body, kind)
    disposition = _word(body, "disposition")
    event = Event(
        body, text, digest, kind, time_us, step, action, disposition, *_things(body, kind)
    )
    _check_rest(event)
    return event


def _action(body: Mapping[str, Any], kind: str) -> str:
    if kind not in _LISTS or kind == "TransformationEvent":
        return ""
    if (action := typed(body, "action", str, is_required=True)) not in ("ADD", "OBSERVE", "DELETE"):
        raise BadEventError("action is not ADD, OBSERVE or DELETE", excerpt(action))
    return action


def _things(body: Mapping[str, Any], kind: str) -> tuple[Any, Any, Any, Any]:
    if kind not in _LISTS:
        return "", (), (), ()
    parent = twin_of(uri(body, "parentID")) if "parentID" in body else ""
    inputs = [*_objects(body, "inputEPCList")]
    inputs += (quantity[0] for quantity in _classes(body, "inputQuantityList"))
    singles, quantities = _LISTS[kind]
    return parent, _objects(body, singles), _classes(body, quantities), (*dict.fromkeys(inputs),)


def _objects(body: Mapping[str, Any], name: str) -> tuple[str, ...]:
    return (*dict.fromkeys(map(twin_of, items(body, name, str))),)


def _classes(body: Mapping[str, Any], name: str) -> tuple[tuple[str, float | None, str], ...]:
    return tuple(
        (twin_of(uri(item, "epcClass")), number(item, "quantity"), typed(item, "uom", str))
        for item in items(body, name, dict)
    )


def _check_rest(event: Event) -> None:
    for name in ("readPoint", "bizLocation"):
        if location := event.location(name):
            twin_of(location)
    for side in ("source", "destination"):
        event.parties(side)
    for name, kind in (("eventID", str), ("transformationID", str), ("ilmd", dict)):
        typed(event.body, name, kind)
    if event.is_declaration:
        time_of(typed(event.body, "errorDeclaration", dict), "declarationTime")
    if event.parent in event.objects and event.type != "TransactionEvent":
        raise BadEventError("an event has its parent among its children", event.parent)


def typed[Kind](
    entries: Mapping[str, Any], name: str, kind: type[Kind], *, is_required: bool = False
) -> Kind:
    """Returns a field of one type. One that is missing is empty, unless it is required."""
    if is_required and name not in entries:
        raise BadEventError(f"{name} is missing")
    if not isinstance(value := entries.get(name, kind()), kind):
        raise BadEventError(f"{name} is not {_KINDS[kind]}")
    return value


def items[Kind](entries: Mapping[str, Any], name: str, kind: type[Kind]) -> list[Kind]:
    """Returns a list whose items have one type."""
    listed: list[Kind] = typed(entries, name, list)
    if not all(isinstance(item, kind) for item in listed):
        raise BadEventError(f"an item of {name} is not {_KINDS[kind]}")
    return listed


def uri(entries: Mapping[str, Any], name: str) -> str:
    """Returns a required identifier."""
    if not 0 < len(text := typed(entries, name, str, is_required=True)) <= _URI_LENGTH_MAX:
        raise BadEventError(f"{name} is empty, or has over {_URI_LENGTH_MAX:,} characters")
    return text


def number(entries: Mapping[str, Any], name: str) -> float | None:
    """Returns an optional number."""
    if (value := entries.get(name)) is None:
        return None
    if type(value) not in (int, float) or not abs(value) < 1e300:  # noqa: PLR2004
        raise BadEventError(f"{name} is not a number, or too large", excerpt(str(value)))
    return float(value)


def time_of(entries: Mapping[str, Any], name: str) -> int:
    """Returns a required time, in microseconds."""
    text = typed(entries, name, str, is_required=True)
    time = iso_time(text.upper())
    if time is None or time.tzinfo is None:
        raise BadEventError(f"{name} is not a time with a zone", excerpt(text))
    if (time_us := microseconds(time)) < 0:
        raise BadEventError(f"{name} is before 1970", excerpt(text))
    return time_us


def twin_of(identifier: str) -> str:
    """Returns the id of the twin that an identifier stands for."""
    if len(identifier) > _URI_LENGTH_MAX:
        raise BadEventError(f"an identifier has over {_URI_LENGTH_MAX:,} characters")
    try:
        return twin_id_of(identifier)
    except LedgerError as error:
        raise BadEventError("an identifier cannot name a twin", error.detail) from None


def _word(entries: Mapping[str, Any], name: str) -> str:
    return _CBV.sub("", uri(entries, name)) if name in entries else ""


def json_text(value: Any) -> str:
    """Returns the short JSON of an event or of a part of one."""
    try:
        text = json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":"))
        text.encode()
    except UnicodeEncodeError:
        raise BadEventError("a text has half of a surrogate pair, which is no character") from None
    except ValueError:
        raise BadEventError("a number is NaN or infinite") from None
    if len(text) > EVENT_CHARACTERS_MAX:
        raise BadEventError(f"an event has over {EVENT_CHARACTERS_MAX >> 20} MiB; divide it")
    return text


def _canonical(value: Any, depth: int) -> str:
    """Returns a text that depends neither on the order of keys and items, nor on 5 against 5.0."""
    if depth > _DEPTH_MAX:
        raise BadEventError(f"an event is nested over {_DEPTH_MAX} levels deep")
    if isinstance(value, dict):
        pairs = (
            f"{json.dumps(key)}:{_canonical(member, depth + 1)}" for key, member in value.items()
        )
        return f"{{{','.join(sorted(pairs))}}}"
    if isinstance(value, list):
        return f"[{','.join(sorted(_canonical(item, depth + 1) for item in value))}]"
    return json.dumps(int(value) if isinstance(value, float) and value.is_integer() else value)


def digest_of(text: str) -> str:
    """Returns 32 hex digits of a text's SHA-256."""
    return hashlib.sha256(text.encode()).hexdigest()[:32]

"""Checks a Patient, Device or Observation, and finds the names by which others refer to it.

A *name* is `Patient/7`, `Patient?identifier=SYSTEM|VALUE` or a `urn:`. Names are personal data.
A fault raises ValueError, whose arguments are the cause and perhaps the detail of a refusal.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, Final, NamedTuple, Self
from urllib.parse import unquote

from twinledger.plugins.fhir.documents.elements import ELEMENTS, objects, part, text
from twinledger.plugins.fhir.documents.json_text import json_text, parsed
from twinledger.plugins.fhir.documents.results import Result, results_of

PATIENT: Final = "Patient"
SUBJECTS: Final = (PATIENT, "Device")
OBSERVATION: Final = "Observation"
KINDS: Final = (*SUBJECTS, OBSERVATION)
_FURTHER_REFERENCES: Final = ("valueReference", "authorReference")
RESOURCE_BYTES_MAX: Final = 4 << 20

_ID: Final = r"[^/?#\s]{1,256}"
_URL: Final = re.compile(rf"(?:(https?://.*)/)?([A-Z][A-Za-z]+)/({_ID})(?:/_history/{_ID})?")
_CONDITIONAL: Final = re.compile(r"(Patient|Device)\?identifier=([^&,]+\|[^&,]+)")
_URL_LENGTH_MAX: Final = 2_048
_ELEMENT: Final = re.compile(r"_?[a-z][A-Za-z0-9]{0,40}")
_UUID: Final = "urn:uuid:"
_LISTED_MAX: Final = 16
_TEXT_LENGTH_MAX: Final = 200


class Subject(NamedTuple):
    """An Observation's subject, or a Device's patient.

    Attributes:
        name: The name that the reference alone decides, such as `Patient/7`; else empty.
        aliases: Otherwise, the names to look for among the known resources.
        base: The server that it names; empty if it names none.
        is_contained: Whether it is contained, so that `name` counts only if no alias is known.
        identifiers: The names by an identifier that stands beside `name`, and must agree with it.
    """

    name: str = ""
    aliases: tuple[str, ...] = ()
    base: str = ""
    is_contained: bool = False
    identifiers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Resource:
    """A resource. It is kept as text, which takes a fraction of the memory.

    Attributes:
        kind: One of `KINDS`.
        json: The resource on one line.
        full_url: Its `fullUrl` in a bundle; may be empty.
        name: The name that all its versions share. See `_name`.
        aliases: The other names that refer to a Patient or a Device.
        subject: Whom it is about; None if that is no Patient or Device.
        results: The results of an Observation and of its components.
        mentions: The names by which it refers to people, other than an Observation's subject.
        links: Of a Patient, those that are the same person; of a Device, those of its patient.
    """

    kind: str
    json: str
    full_url: str
    name: str
    aliases: tuple[str, ...]
    subject: Subject | None
    results: tuple[Result, ...]
    mentions: tuple[str, ...]
    links: tuple[str, ...] = ()

    @classmethod
    def of(cls, content: dict[str, Any], full_url: str = "") -> Self:
        """Checks a resource as far as an import relies on it."""
        kind = content["resourceType"]
        json = json_text(content)
        _check(content, json + full_url)
        name = _name(content, full_url)
        base = _base(full_url)
        has_further = any(f'"{key}"' in json for key in (*_FURTHER_REFERENCES, "contained"))
        direct = tuple(dict.fromkeys(_mentions(content, name)))
        further = _further_mentions(content, name) if has_further else ()
        mentions = tuple(dict.fromkeys([*direct, *further]))
        if kind == OBSERVATION:
            subject = _subject(content, part(content, "subject"), base, name)
            return cls(kind, json, full_url, name, (), subject, results_of(content, json), mentions)
        summary(content)
        aliases = [*identifier_names(content), *[full_url] * full_url.startswith("urn:")]
        aliases += [_UUID + content["id"]] if "id" in content else []  # as Synthea refers to it
        patient = _subject(content, part(content, "patient"), base, name)
        names = (*dict.fromkeys(aliases),)
        return cls(kind, json, full_url, name, names, patient, (), mentions, direct)

    @property
    def content(self) -> dict[str, Any]:
        """A new copy of the resource."""
        content: dict[str, Any] = parsed(self.json)
        return content

    @property
    def base(self) -> str:
        """The server that its `fullUrl` names; empty if it names none."""
        return _base(self.full_url)

    @property
    def twin_base(self) -> str:
        """The server of the Patient or Device whose twin has it; empty if it names none."""
        return (self.subject or Subject()).base if self.kind == OBSERVATION else self.base


def _check(content: dict[str, Any], json: str) -> None:
    try:
        size = len(json.encode())
    except UnicodeEncodeError:
        raise ValueError("it has a text that is not Unicode") from None
    if size > RESOURCE_BYTES_MAX:
        raise ValueError(f"the resource is larger than {RESOURCE_BYTES_MAX >> 20} MiB")
    for key in content:
        if key.removeprefix("_") not in ELEMENTS[content["resourceType"]]:
            cause = "it has an element that FHIR R4 lacks; other releases are not read"
            raise ValueError(cause, key if _ELEMENT.fullmatch(key) else "")
    if "id" in content and not re.fullmatch(_ID, text(content, "id")):
        raise ValueError("its id is not valid")
    for key in ("versionId", "lastUpdated"):
        text(part(content, "meta"), key)


def _name(content: dict[str, Any], full_url: str) -> str:
    """Returns its type and id. Without an id, it is known by the first thing that it does have."""
    kind = content["resourceType"]
    url = _url(full_url)
    identifiers = identifier_names(content)
    if own := text(content, "id") or (url and url[3]):
        return f"{kind}/{own}"
    if kind == OBSERVATION:  # a sender makes up a new urn each time, and a panel shares identifiers
        keys = ("code", "identifier") if identifiers else content.keys() - {"subject"}
        return f"{kind}#{_digest({key: content.get(key) for key in keys})}"
    if identifiers:
        return identifiers[0]
    if full_url.startswith(_UUID):
        return f"{kind}/{full_url.removeprefix(_UUID)}"
    return f"{kind}#{_digest(content)}"


def _digest(value: Any) -> str:
    return sha256(json_text(value, is_sorted=True).encode()).hexdigest()


def _url(reference: str) -> re.Match[str] | None:
    return _URL.fullmatch(reference) if len(reference) <= _URL_LENGTH_MAX else None


def _base(reference: str) -> str:
    url = _url(reference)
    return (url and url[1] and url[1].partition("://")[2]) or ""


def identifiers_of(content: dict[str, Any]) -> list[tuple[str, str]]:
    """Returns the system and value of each identifier that has both."""
    pairs = ((text(item, "system"), text(item, "value")) for item in objects(content, "identifier"))
    return [pair for pair in pairs if all(pair)]


def identifier_names(content: dict[str, Any]) -> list[str]:
    """Returns the names that a resource has by its identifiers."""
    kind = content["resourceType"]
    return [f"{kind}?identifier={system}|{value}" for system, value in identifiers_of(content)]


def _mentions(content: dict[str, Any], own_name: str) -> Iterator[str]:
    """Yields the names in each element of R4 that may refer to a Patient, but for `subject`."""
    references = [*objects(content, "focus"), *objects(content, "performer")]
    references += (part(item, "other") for item in objects(content, "link"))
    for reference in filter(None, [*references, part(content, "patient")]):
        yield from _names(_subject(content, reference, "", own_name))


def _names(subject: Subject | None) -> list[str]:
    names = (subject.name, *subject.aliases, *subject.identifiers) if subject else ()
    return [name for name in names if name]


def _further_mentions(content: dict[str, Any], own_name: str) -> Iterator[str]:
    """Yields the names in extensions, in the authors of notes and in contained resources."""
    references = [element.get(key) for element in nested(content) for key in _FURTHER_REFERENCES]
    return names_in([*references, *nested(content.get("contained"))], content, own_name)


def names_in(references: Iterable[Any], content: dict[str, Any], own_name: str) -> Iterator[str]:
    """Yields the names in those parts of a resource that are references."""
    for reference in (reference for reference in references if isinstance(reference, dict)):
        with suppress(ValueError):  # a malformed one names nobody, and is not used
            yield from _names(_subject(content, reference, "", own_name))


def nested(value: Any) -> Iterator[dict[str, Any]]:
    """Yields the objects in a value, at any depth."""
    waiting = [value]
    while waiting:
        if isinstance(value := waiting.pop(), dict):
            yield value
            waiting += value.values()
        elif isinstance(value, list):
            waiting += value


def _subject(
    content: dict[str, Any], reference: dict[str, Any], base: str, own_name: str
) -> Subject | None:
    literal = text(reference, "reference")
    if literal.startswith("#"):
        return _contained(content, literal[1:], own_name)
    if literal.startswith("urn:"):
        return Subject(aliases=(literal,))
    if conditional := _CONDITIONAL.fullmatch(literal):
        return Subject(aliases=(f"{conditional[1]}?identifier={unquote(conditional[2])}",))
    if url := _url(literal):
        names = _by_identifier(reference, url[2])
        subject = Subject(f"{url[2]}/{url[3]}", (), _base(literal) or base, identifiers=names)
        return subject if url[2] in SUBJECTS else None
    aliases = _by_identifier(reference, text(reference, "type"))
    return Subject(aliases=aliases) if aliases else None


def _by_identifier(reference: dict[str, Any], kind: str) -> tuple[str, ...]:
    """Returns the names that a reference's identifier may stand for. `kind` may be empty."""
    identifier = [part(reference, "identifier")]
    kinds = (subject for subject in SUBJECTS if kind in ("", subject))
    described = ({"resourceType": kind, "identifier": identifier} for kind in kinds)
    return tuple(name for target in described for name in identifier_names(target))


def _contained(content: dict[str, Any], own_id: str, container: str) -> Subject | None:
    for item in objects(content, "contained"):
        if item.get("id") == own_id and item.get("resourceType") in SUBJECTS:
            aliases = identifier_names(item)
            # Two people without identifiers can look alike, so each container has its own.
            name = aliases[0] if aliases else f"{item['resourceType']}#{container}#{_digest(item)}"
            return Subject(name, tuple(aliases), is_contained=True)
    return None


def kind_of(name: str) -> str:
    """Returns the type in a name that is no `urn:`."""
    return next(kind for kind in KINDS if name.startswith(kind))


def names_of(content: dict[str, Any]) -> list[str]:
    """Returns what a Patient or a Device is called."""
    names = [text(device_name, "name") for device_name in objects(content, "deviceName")]
    for item in objects(content, "name"):
        given = item.get("given")
        words = [*(given if isinstance(given, list) else ()), text(item, "family")]
        names.append(
            " ".join(word for word in words if word and isinstance(word, str)) or text(item, "text")
        )
    return [*filter(None, names)]


def summary(content: dict[str, Any]) -> dict[str, Any]:
    """Returns the little by which a person recognizes a Patient or a Device."""
    identifiers = (text(item, "value") for item in objects(content, "identifier"))
    lists = {"names": names_of(content), "identifiers": [*dict.fromkeys(filter(None, identifiers))]}
    values: dict[str, Any] = {
        key: text(content, key)[:_TEXT_LENGTH_MAX] for key in ("id", "birthDate", "serialNumber")
    }
    for key, texts in lists.items():
        values[key] = [label[:_TEXT_LENGTH_MAX] for label in texts[:_LISTED_MAX]]
    return {key: value for key, value in values.items() if value}

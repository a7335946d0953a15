"""Reads AAS environments in JSON, XML and AASX with the BaSyx SDK, in its strict mode.

Each document is first adjusted where BaSyx would refuse ordinary files or read them wrongly. Above
all, what a twin has no room for is counted and removed: a third of IDTA's own templates break a
rule of the standard in those parts.
"""

import io
import json
import logging
import posixpath
import re
import zipfile
import zlib
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from basyx.aas import model
from basyx.aas.adapter.json import read_aas_json_file_into
from basyx.aas.adapter.xml import read_aas_xml_file_into
from basyx.aas.adapter.xml.xml_deserialization import REQUIRED_NAMESPACES
from lxml import etree  # type: ignore[import-untyped]

from twinledger.bulk.json_files import (
    begins_like_json,
    check_size,
    values_of_text,
)
from twinledger.bulk.packages import open_zip
from twinledger.bulk.records import Position, Record
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.plugins.aas.twins import OF_A_MIRROR, UNIT, twins_of
from twinledger.system.files.text import as_utf8

_LISTS: Final = {
    "AssetAdministrationShell": "assetAdministrationShells",
    "Submodel": "submodels",
    "ConceptDescription": "conceptDescriptions",
}
_UNSTORED: Final = {
    "conceptDescriptions": "AAS concept descriptions",
    "qualifiers": "AAS qualifiers",
    "semanticId": "AAS semantic ids",
    "semanticIdListElement": "AAS semantic ids",
    "supplementalSemanticIds": "AAS semantic ids",
    "valueId": "AAS semantic ids",
    "embeddedDataSpecifications": "AAS data specifications, with their units",
    "displayName": "AAS display names and descriptions",
    "description": "AAS display names and descriptions",
    "extensions": "AAS extensions",
    "category": "AAS categories",
    "administration": "AAS version records",
    "derivedFrom": "AAS references to the shell that another is derived from",
    "externalSubjectId": "AAS subjects of asset ids (access rules are not carried over)",
}
"""The plan's label for each AAS attribute that is not imported. A list counts by its items."""
_READ_OF_A_MIRROR: Final = ("displayName", "extensions")
"""They have the ledger's own names."""
_ATTRIBUTES: Final = frozenset(
    """
    modelType id idShort kind assetInformation submodels submodelElements value valueType min max
    contentType first second statements entityType globalAssetId specificAssetIds orderRelevant
    typeValueListElement valueTypeListElement observed state direction messageTopic messageBroker
    lastUpdate minInterval maxInterval inputVariables outputVariables inoutputVariables annotations
    """.split()  # noqa: SIM905
).union(_UNSTORED)
"""The keys of shells, submodels and elements. BaSyx passes over any other in silence."""
_UNKNOWN: Final = "attributes that AAS does not define"
_VALUES: Final = ("value", "min", "max")
_VERSION_3_0: Final = re.compile(
    rb"""(xmlns(?::[\w.-]+)?\s*=\s*["'])https://admin-shell\.io/aas/3/0"""
)
_FRACTION: Final = re.compile(r"\.([0-9]+)")
_REASON_LENGTH_MAX: Final = 300


class _Environment:
    """The shells, submodels and concept descriptions of one file."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._store = model.DictIdentifiableStore[model.Identifiable]()
        self._losses = Counter[str]()
        self._is_of_mirror = False
        self._units: dict[str, str] = {}
        """The unit of each concept description."""

    def _unit(self, element: Any) -> str:
        """Returns the unit that an element of JSON or XML states, or else its concept."""
        own = _first(element, "embeddedDataSpecifications", "dataSpecificationContent", "unit")
        return own or self._units.get(_first(element, "semanticId", "keys", "value"), "")

    def _note_id(self, identifier: object) -> None:
        """Takes note of the shell or submodel whose parts are adjusted next."""
        if isinstance(identifier, str):
            self._is_of_mirror = OF_A_MIRROR.fullmatch(identifier) is not None

    def _is_dropped(self, attribute: str, size: int) -> bool:
        """Returns whether an attribute with this many items is to be removed, and counts it."""
        if attribute not in _UNSTORED:
            return False
        self._losses[_UNSTORED[attribute]] += size if attribute.endswith("s") else 1
        return not (self._is_of_mirror and attribute in _READ_OF_A_MIRROR)

    def add_json(self, content: Any) -> None:
        """Adds an environment, or one shell or submodel."""
        if isinstance(content, dict) and content.get("modelType") in _LISTS:
            content = {_LISTS[content["modelType"]]: [content]}
        if not isinstance(content, dict) or content.keys().isdisjoint(_LISTS.values()):
            raise ValueError("a value is no environment, shell or submodel")
        if "assets" in content:
            raise ValueError("it is of version 2, which has a list of assets")
        for key in _LISTS.values():
            if not isinstance(content.get(key), list | None):
                raise TypeError(f"{key} is not a list")
        self._losses[_UNKNOWN] += len(content.keys() - _LISTS.values())
        for concept in content.get("conceptDescriptions") or ():
            self._units[_first(concept, "id")] = self._unit(concept)
        self._adjust_json(content)
        read_aas_json_file_into(self._store, io.StringIO(json.dumps(content)), failsafe=False)

    def _adjust_json(self, content: Any) -> None:
        if isinstance(content, dict):
            self._note_id(content.get("id"))
            unit = "valueType" in content and self._unit(content)
            for key, value in list(content.items()):
                size = len(value) if isinstance(value, list) else 1
                if value is None or self._is_dropped(key, size):
                    del content[key]
            if unit:
                content.setdefault("extensions", []).append({"name": UNIT, "value": unit})
            if kind := content.get("modelType"):
                self._losses[_UNKNOWN] += len(content.keys() - _ATTRIBUTES)
            if kind == "MultiLanguageProperty":
                _require_distinct(text["language"] for text in content.get("value", ()))
            _adjust_json_values(content)
            content = list(content.values())
        for item in content if isinstance(content, list) else ():
            self._adjust_json(item)

    def add_xml(self, text: bytes) -> None:
        """Adds an environment of version 3.0 or 3.1."""
        (namespace,) = REQUIRED_NAMESPACES
        # BaSyx reads only version 3.1, which adds to 3.0 under another namespace.
        root = _xml(_VERSION_3_0.sub(rb"\1" + namespace.encode(), text), self._name)
        if (actual := etree.QName(root).namespace) != namespace:
            raise ValueError(f"its XML has the namespace {actual}")
        for concept in root.iterfind("{*}conceptDescriptions/*"):
            self._units[_first(concept, "id")] = self._unit(concept)
        self._adjust_xml(root, f"{{{namespace}}}")
        read_aas_xml_file_into(self._store, io.BytesIO(etree.tostring(root)), failsafe=False)

    def _adjust_xml(self, element: Any, prefix: str) -> None:
        kind = element.tag.removeprefix(prefix)
        children = {child.tag.removeprefix(prefix): child for child in element}
        self._note_id(element.findtext(f"{prefix}id"))
        unit = "valueType" in children and self._unit(element)
        for key, child in children.items():
            if self._is_dropped(key, len(child)):
                element.remove(child)
        if unit:
            if (extensions := element.find(f"{prefix}extensions")) is None:
                extensions = etree.SubElement(element, f"{prefix}extensions")
            extension = etree.SubElement(extensions, f"{prefix}extension")
            for tag, text in (("name", UNIT), ("value", unit)):
                etree.SubElement(extension, prefix + tag).text = text
        if "idShort" in children:
            self._losses[_UNKNOWN] += len(children.keys() - _ATTRIBUTES)
        if kind == "multiLanguageProperty":
            _require_distinct(
                language.text for language in element.iterfind(f"{prefix}value/*/{prefix}language")
            )
        _adjust_xml_values(element, prefix)
        for child in element:
            if len(child):
                self._adjust_xml(child, prefix)

    def records(self) -> list[Record]:
        """Returns the twins, their relationships, and what is lost."""
        return twins_of(list(self._store), Position(self._name), self._losses)


def _first(part: Any, *keys: str) -> str:
    """Returns the first text below `keys` in JSON or XML, whatever lists lie between them."""
    if etree.iselement(part):
        return str(part.findtext("//".join(f"{{*}}{key}" for key in keys), "")).strip()
    if isinstance(part, list):
        return next(filter(None, (_first(item, *keys) for item in part)), "")
    if keys:
        return _first(part.get(keys[0]), *keys[1:]) if isinstance(part, dict) else ""
    return part.strip() if isinstance(part, str) else ""


def _adjust_json_values(content: dict[str, Any]) -> None:
    for extension in content.get("extensions", ()):
        extension.setdefault("valueType", "xs:string")  # the standard's default
    for key in _VALUES if "valueType" in content else ():
        if isinstance(content.get(key), str):
            content[key] = _adjusted(content[key], content["valueType"])
            if content[key] is None:
                del content[key]


def _adjust_xml_values(element: Any, prefix: str) -> None:
    value_type = element.findtext(f"{prefix}valueType")
    for child in list(element) if value_type else ():
        if child.tag.removeprefix(prefix) in _VALUES:
            child.text = _adjusted(child.text or "", value_type)
            if child.text is None:
                element.remove(child)
    if element.tag == f"{prefix}extension" and not value_type:
        etree.SubElement(element, f"{prefix}valueType").text = "xs:string"


def _adjusted(text: str, value_type: str) -> str | None:
    """Returns a value as BaSyx needs it; None for the empty number or time of a template."""
    if value_type in ("xs:dateTime", "xs:time", "xs:duration"):
        # BaSyx rounds a double down to get the microseconds, and so reads .000249 as .000248.
        text = _FRACTION.sub(lambda match: f".{match[1][:6]:0<6}5", text)
    return text if value_type == "xs:string" else text.strip() or None


def _require_distinct(languages: Iterable[str]) -> None:
    for language, count in Counter(languages).items():
        if count > 1:
            raise ValueError(f"a property has two texts in the language {excerpt(str(language))}")


def read_json(values: Iterable[tuple[Position, Any]], name: str) -> Iterator[Record]:
    """Yields the records of environments, shells or submodels in JSON."""
    environment = _Environment(name)
    with _faults_reported(name):
        for _, content in values:
            environment.add_json(content)
        records = environment.records()
    yield from records


def read_xml(text: bytes, name: str) -> Iterator[Record]:
    """Yields the records of an environment in XML."""
    environment = _Environment(name)
    with _faults_reported(name):
        environment.add_xml(text)
        records = environment.records()
    yield from records


def read_package(path: Path, name: str) -> Iterator[Record]:
    """Yields the records of an AASX package. It does not unpack the attached files."""
    environment = _Environment(name)
    with open_zip(path, name) as package, _faults_reported(name):
        for text in _documents(package, name):
            if begins_like_json(text[:1024], ""):
                for _, content in values_of_text(as_utf8(text).decode(), Position(name, 1)):
                    environment.add_json(content)
            else:
                environment.add_xml(text)
        records = environment.records()
    yield from records


def _documents(package: zipfile.ZipFile, name: str) -> Iterator[bytes]:
    """Yields a package's environments.

    BaSyx's reader of packages takes neither version 3.0 nor links that are marked as external.
    """
    members = {f"/{member.filename}".lower(): member for member in package.infolist()}
    indexes = {path: member for path, member in members.items() if path.endswith(".rels")}
    size = sum(index.file_size for index in indexes.values())
    check_size(size, name)
    paths = [
        posixpath.normpath(posixpath.join(path, "../..", link.get("Target", "").lower()))
        for path, member in indexes.items()
        for link in _xml(package.read(member), name)
        if link.get("Type", "").endswith(("/aas-spec", "/aas-spec-split"))
    ]
    if not paths:
        raise ValueError("the package holds no environment")
    for path in dict.fromkeys(paths):
        member = members.get(path) or members[unquote(path)]
        check_size(size := size + member.file_size, name)
        yield package.read(member)


def _xml(text: bytes, name: str) -> Any:
    if b"<!DOCTYPE" in text.replace(b"\0", b""):  # also in UTF-16
        detail = f"{name} has a document type, which may define XML entities; none are allowed"
        raise LedgerError(Code.FILE_UNREADABLE, detail)
    parser = etree.XMLParser(resolve_entities=False, remove_comments=True, remove_pis=True)
    return etree.fromstring(text, parser)


@contextmanager
def _faults_reported(name: str) -> Iterator[None]:
    log = logging.getLogger("basyx")  # it would print the file's texts as they are
    level = log.level
    log.setLevel(logging.CRITICAL)
    try:
        yield
    except LedgerError, RecursionError, zipfile.BadZipFile, zlib.error:
        raise
    except Exception as error:  # noqa: BLE001 - BaSyx raises a dozen kinds for a faulty document
        detail = f"{name} is not valid AAS of version 3: {_reason(error)}"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None
    finally:
        log.setLevel(level)


def _reason(error: BaseException) -> str:
    """Returns the first cause, with the innermost element that BaSyx names."""
    place = ""
    while error.__cause__ is not None:
        if match := re.search(r"'idShort': ('[^']*')|on line [0-9]+", str(error)):
            place = f" (in {match[1]})" if match[1] else f" ({match[0]})"
        error = error.__cause__
    text = str(error.args[0] if isinstance(error, KeyError) and error.args else error)
    if isinstance(error, KeyError) and " " not in text:
        text = f"{excerpt(text)} is missing or unknown"
    return printable(text, _REASON_LENGTH_MAX) + printable(place, _REASON_LENGTH_MAX)

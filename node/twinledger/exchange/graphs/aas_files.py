"""Reads AAS environments in JSON, XML and AASX with the BaSyx SDK, in its strict mode.

Each document is first adjusted where BaSyx would refuse ordinary files or read them wrongly.
"""

import io
import json
import re
import zipfile
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from basyx.aas import model
from basyx.aas.adapter.aasx import AASXReader
from basyx.aas.adapter.json import read_aas_json_file_into
from basyx.aas.adapter.xml import read_aas_xml_file_into
from basyx.aas.adapter.xml.xml_deserialization import REQUIRED_NAMESPACES
from lxml import etree

from twinledger.exchange.graphs.aas_twins import twins_of
from twinledger.exchange.graphs.documents import (
    DOCUMENT_CHARACTERS_MAX,
    begins_like_json,
    check_size,
    values_of_text,
)
from twinledger.exchange.packages import open_zip, refuse_xml_entities
from twinledger.exchange.records import Position, Record
from twinledger.files.text import as_utf8
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt, printable

_LISTS: Final = {
    "AssetAdministrationShell": "assetAdministrationShells",
    "Submodel": "submodels",
    "ConceptDescription": "conceptDescriptions",
}
_ATTRIBUTES: Final = frozenset(
    """
    modelType id idShort displayName description category extensions administration kind semanticId
    supplementalSemanticIds qualifiers embeddedDataSpecifications derivedFrom assetInformation
    submodels submodelElements isCaseOf value valueId valueType min max contentType first second
    annotations statements entityType globalAssetId specificAssetIds orderRelevant observed state
    semanticIdListElement typeValueListElement valueTypeListElement direction messageTopic
    messageBroker lastUpdate minInterval maxInterval inputVariables outputVariables
    inoutputVariables
    """.split()  # noqa: SIM905
)
"""Those of shells, submodels and elements. BaSyx passes over any other in silence."""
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
        self._adjust_json(content)
        read_aas_json_file_into(self._store, io.StringIO(json.dumps(content)), failsafe=False)

    def _adjust_json(self, content: Any) -> None:
        if isinstance(content, dict):
            for key in [key for key, value in content.items() if value is None]:
                del content[key]
            kind = content.get("modelType")
            if kind and kind != "DataSpecificationIec61360":
                self._losses[_UNKNOWN] += len(content.keys() - _ATTRIBUTES)
            if kind == "MultiLanguageProperty":
                _require_distinct(each["language"] for each in content.get("value", ()))
            for extension in content.get("extensions", ()):
                extension.setdefault("valueType", "xs:string")  # the standard's default
            for key in _VALUES if "valueType" in content else ():
                if isinstance(content.get(key), str):
                    content[key] = _adjusted(content[key], content["valueType"])
                    if content[key] is None:
                        del content[key]
            content = list(content.values())
        for each in content if isinstance(content, list) else ():
            self._adjust_json(each)

    def add_xml(self, text: bytes) -> None:
        """Adds an environment of version 3.0 or 3.1."""
        if b"<!DOCTYPE" in text.replace(b"\0", b""):  # also in UTF-16
            detail = f"{self._name} has a document type, which may define XML entities"
            raise LedgerError(Code.FILE_UNREADABLE, f"{detail}; none are allowed")
        (namespace,) = REQUIRED_NAMESPACES
        # BaSyx reads only version 3.1, which adds to 3.0 under another namespace.
        text = _VERSION_3_0.sub(rb"\1" + namespace.encode(), text)
        parser = etree.XMLParser(resolve_entities=False, remove_comments=True, remove_pis=True)
        root = etree.fromstring(text, parser)
        if (actual := etree.QName(root).namespace) != namespace:
            raise ValueError(f"its XML has the namespace {actual}")
        for element in list(root.iter()):
            if len(element):
                self._adjust_xml(element, f"{{{namespace}}}")
        read_aas_xml_file_into(self._store, io.BytesIO(etree.tostring(root)), failsafe=False)

    def _adjust_xml(self, element: Any, prefix: str) -> None:
        kind = element.tag.removeprefix(prefix)
        children = {child.tag.removeprefix(prefix): child for child in element}
        if "idShort" in children:
            self._losses[_UNKNOWN] += len(children.keys() - _ATTRIBUTES)
        if kind == "multiLanguageProperty":
            _require_distinct(
                it.text for it in element.iterfind(f"{prefix}value/*/{prefix}language")
            )
        if "valueType" in children:
            for child in (children[key] for key in _VALUES if key in children):
                child.text = _adjusted(child.text or "", children["valueType"].text)
                if child.text is None:
                    element.remove(child)
        elif kind == "extension":
            etree.SubElement(element, f"{prefix}valueType").text = "xs:string"

    def records(self) -> list[Record]:
        """Returns the twins, their relationships, and what is lost."""
        return twins_of(list(self._store), Position(self._name), self._losses)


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
    with open_zip(path, name) as package:
        refuse_xml_entities(package, name)
        with _faults_reported(name):
            for text in _documents(package, path, name):
                if begins_like_json(text[:1024], ""):
                    for _, content in values_of_text(as_utf8(text).decode(), Position(name, 1)):
                        environment.add_json(content)
                else:
                    environment.add_xml(text)
            records = environment.records()
    yield from records


def _documents(package: zipfile.ZipFile, path: Path, name: str) -> Iterator[bytes]:
    """Yields a package's environments. BaSyx's own way there cannot read version 3.0."""
    indexes = (it for it in package.infolist() if it.filename.endswith((".rels", "Types].xml")))
    size = sum(each.file_size for each in indexes)
    check_size(size, name)
    with AASXReader(path, failsafe=False) as aasx:

        def related(sources: Iterable[str], kind: str) -> list[str]:
            # Many packages have "www." in these types, so only the ends are compared.
            links = (aasx.reader.get_related_parts_by_type(each) for each in sources)
            parts = (each[key] for each in links for key in each if key.endswith(f"/{kind}"))
            return list(dict.fromkeys(part for each in parts for part in each))

        documents = related(related(["/"], "aasx-origin"), "aas-spec")
        if not documents:
            raise ValueError("the package holds no environment")
        for part in dict.fromkeys(documents + related(documents, "aas-spec-split")):
            with aasx.reader.open_part(part) as stream:
                text = stream.read(DOCUMENT_CHARACTERS_MAX + 1)
            check_size(size := size + len(text), name)
            yield text


@contextmanager
def _faults_reported(name: str) -> Iterator[None]:
    try:
        yield
    except (LedgerError, RecursionError):
        raise
    except Exception as error:  # noqa: BLE001 - BaSyx raises a dozen kinds for a faulty document
        detail = f"{name} is not valid AAS of version 3: {_reason(error)}"
        raise LedgerError(Code.FILE_UNREADABLE, detail) from None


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

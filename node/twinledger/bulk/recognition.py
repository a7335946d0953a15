"""Recognizes a graph file by its content, and hands it to the reader of its format."""

import re
import zipfile
from collections.abc import Iterable, Iterator
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.bulk.json_files import Dialect, begins_like_json, check_size, json_values
from twinledger.bulk.packages import open_zip
from twinledger.bulk.records import Note, Position, Record
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.extras import needing_extra
from twinledger.system.files.user_files import errors_naming, read_file

if TYPE_CHECKING:
    from twinledger.bulk.tables.workbooks import sheets
    from twinledger.client.dtdl import parser
    from twinledger.plugins.epcis.documents import reading as epcis
    from twinledger.plugins.fhir.documents import json_text as fhir_text
    from twinledger.plugins.fhir.documents import reading as fhir
    from twinledger.plugins.graphs import azure, azure_sheets, ditto
else:
    parser = deferred("twinledger.client.dtdl.parser")
    azure = deferred("twinledger.plugins.graphs.azure")
    azure_sheets = deferred("twinledger.plugins.graphs.azure_sheets")
    epcis = deferred("twinledger.plugins.epcis.documents.reading")
    fhir_text = deferred("twinledger.plugins.fhir.documents.json_text")
    fhir = deferred("twinledger.plugins.fhir.documents.reading")
    ditto = deferred("twinledger.plugins.graphs.ditto")
    sheets = deferred("twinledger.bulk.tables.workbooks.sheets")

_Values = Iterable[tuple[Position, Any]]

_START_BYTES: Final = 65_536
_AAS_XML: Final = re.compile(
    rb"(?:\xef\xbb\xbf)?\s*<.*?xmlns[:\w]{0,40}=.https?://(?:www\.)?admin-shell\.io/aas/", re.DOTALL
)
_PAGE_KEYS: Final = ("items", "result", "value")
"""Where the answers of Ditto, of AAS servers and of Azure have their list."""
_CURSOR_KEYS: Final = ("cursor", "nextPageOffset", "continuationToken", "nextLink")
_OF_AAS: Final = frozenset(
    {"assetAdministrationShells", "submodels", "conceptDescriptions", "modelType"}
)
_UNREAD: Final = {
    "geometry": "GeoJSON",
    "@graph": "RDF in JSON-LD",
    "bn": "SenML in JSON",
}
"""Other formats, by a key that they have."""
_KNOWN: Final = (
    "DTDL, Azure Digital Twins (Explorer's export or an import job), Ditto things, AAS, EPCIS and"
    " FHIR"
)


def read_graph(path: Path, name: str, sheet: str | None = None) -> Iterator[Record] | None:
    """Returns the records of a graph or DTDL file, after a note that names its format.

    Args:
        path: The file.
        name: What messages call it.
        sheet: The sheet to read, if it is a workbook.

    Returns:
        None if the file is neither JSON, nor AAS, nor a spreadsheet of Azure's Explorer.

    Raises:
        LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE, also while the records are read.
    """
    with errors_naming(Path(name), Code.FILE_UNREADABLE), path.open("rb") as file:
        start = file.read(_START_BYTES)
    if start.startswith(b"PK\x03\x04"):
        return _read_zip(path, name, sheet)
    if begins_like_json(start, name):
        may_be_fhir = b'"resourceType"' in start.replace(b"\0", b"")  # also in UTF-16
        return (may_be_fhir and _read_fhir(path, name)) or _read_json(path, name)
    if _AAS_XML.match(start):
        with needing_extra("exchange"):
            from twinledger.plugins.aas import files as aas_files  # noqa: PLC0415

        check_size(path.stat().st_size, name)
        text = read_file(path, Code.FILE_UNREADABLE)
        return _noted(name, "an AAS environment in XML", aas_files.read_xml(text, name))
    return None


def _noted(name: str, what: str, records: Iterable[Record]) -> Iterator[Record]:
    yield Note(f"{name}: {what}")
    try:
        yield from records
    except RecursionError:  # what could just be parsed can be too deep to walk through
        raise LedgerError(Code.FILE_UNREADABLE, f"{name} is nested too deeply") from None


def _read_zip(path: Path, name: str, sheet: str | None) -> Iterator[Record] | None:
    with open_zip(path, name) as package:
        is_aasx = _is_aasx(package)
        may_be_graph = azure_sheets.may_be_graph(package)
    if is_aasx:
        with needing_extra("exchange"):
            from twinledger.plugins.aas import files as aas_files  # noqa: PLC0415

        return _noted(name, "an AASX package", aas_files.read_package(path, name))
    if may_be_graph and (
        records := azure_sheets.read_sheet(sheets.sheet_rows(path, name, sheet), name)
    ):
        return _noted(name, "a spreadsheet of Azure Digital Twins Explorer", records)
    return None


def _is_aasx(package: zipfile.ZipFile) -> bool:
    if "_rels/.rels" not in package.namelist():
        return False
    with package.open("_rels/.rels") as stream:
        return b"/aasx-origin" in stream.read(_START_BYTES)


def _read_fhir(path: Path, name: str) -> Iterator[Record] | None:
    """Reads FHIR, whose decimals keep their digits. Returns None for other JSON."""
    rest = json_values(path, name, Dialect(fhir_text.WrittenNumber, is_private=True))
    if not _is_fhir((first := next(rest))[1]):
        return None
    return _noted(name, "FHIR resources", fhir.read_fhir(chain([first], rest)))


def _first_object(value: Any) -> dict[str, Any]:
    first = value[0] if isinstance(value, list) and value else value
    return first if isinstance(first, dict) else {}


def _is_fhir(value: Any) -> bool:
    keys = _first_object(value).keys()
    return "resourceType" in keys and keys.isdisjoint(("$dtId", "$targetId", "thingId", "@id"))


def _read_json(path: Path, name: str) -> Iterator[Record]:
    rest = json_values(path, name)
    start, first = next(rest)
    values = chain([(start, first)], rest)
    if _is_fhir(first) and (records := _read_fhir(path, name)):  # its type stands far down
        return records
    if _is_epcis(_first_object(first)):
        return _noted(name, "EPCIS events", epcis.read_epcis(values))
    if parser.is_meant_as_dtdl(first[:1] if isinstance(first, list) else first):
        return _noted(name, "DTDL models", _models(values, start))
    if isinstance(first, dict) and azure.GRAPH in first:
        return _noted(name, "a graph from Azure Digital Twins Explorer", azure.read_export(values))
    notes: list[Note] = []
    items = _items(values, notes)
    position, item = next(items, (start, None))
    items = chain([(position, item)], items)
    keys = item if isinstance(item, dict) else {}
    if keys.get("Section") in ("Header", "Models", "Twins", "Relationships"):
        what, records = "an import job of Azure Digital Twins", azure.read_items(items)
    elif "$dtId" in keys or "$relationshipName" in keys:
        what, records = "twins or relationships of Azure Digital Twins", azure.read_items(items)
    elif "thingId" in keys or ("policyId" in keys and {"attributes", "features"} & keys.keys()):
        what, records = "things of Eclipse Ditto", ditto.read_things(items)
    elif _OF_AAS & keys.keys():
        with needing_extra("exchange"):
            from twinledger.plugins.aas import files as aas_files  # noqa: PLC0415

        what, records = "an AAS environment in JSON", aas_files.read_json(items, name)
    else:
        raise LedgerError(Code.FILE_UNREADABLE, _unknown(name, item))
    return _noted(name, what, chain(records, notes))


def _is_epcis(value: dict[str, Any]) -> bool:
    """Returns whether it is a document, the answer to a query, or a single event."""
    kind = str(value.get("type") or value.get("isA"))
    is_event = kind.endswith("Event") and "eventTime" in value and "$dtId" not in value
    return is_event or "epcisBody" in value or kind in ("EPCISDocument", "EPCISQueryDocument")


def _unknown(name: str, item: Any) -> str:
    if item is None:
        return f"{name} is JSON without any entries"
    if isinstance(item, dict) and "operation" in item:
        return f"{name} holds operations of twinledger; send them with {Step.SUBMIT_OPERATIONS}"
    keys = item if isinstance(item, dict) else {}
    keys = {"geometry": None} if keys.get("type") == "FeatureCollection" else keys
    if what := next((it for key, it in _UNREAD.items() if key in keys), None):
        return f"{name} is {what}, which is not read; convert its data to CSV"
    advice = "Convert other JSON to CSV, with a row for each time or twin"
    return f"{name} is JSON of no known format. The known ones are {_KNOWN}. {advice}"


def _models(values: _Values, start: Position) -> Iterator[Record]:
    for number, (position, content) in enumerate(values, start=1):
        name = start.file if number == 1 else f"{position}, document {number}"
        yield azure.model_document(name, content)


def _items(values: _Values, notes: list[Note]) -> Iterator[tuple[Position, Any]]:
    """Yields values, but for a list or a page its entries. Adds a note if pages are missing."""
    page: dict[str, Any] = {}
    for position, value in values:
        entries = value
        if isinstance(value, dict):
            if value.keys().isdisjoint(_PAGE_KEYS) or not (key := _page_key(value)):
                yield position, value
                continue
            page, entries = value, value[key]
        if not isinstance(entries, list):
            yield position, value
            continue
        for entry in entries:
            yield Position(position.file), entry
        last = position.file
    paging = page.get("paging_metadata")
    paging = paging if isinstance(paging, dict) else page
    if any(paging.get(key) not in (None, "", -1) for key in _CURSOR_KEYS):
        notes.append(Note(f"{last}: it ends with a cursor, so its source has more pages"))


def _page_key(value: dict[str, Any]) -> str:
    """Returns the key of a page's list; empty if this is a twin that has such a property."""
    is_entry = not value.keys().isdisjoint(
        ("$dtId", "$targetId", "thingId", "modelType", "operation")
    )
    return (
        "" if is_entry else next((it for it in _PAGE_KEYS if isinstance(value.get(it), list)), "")
    )

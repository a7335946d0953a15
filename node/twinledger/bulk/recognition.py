"""Asks the formats which of them a file is, and reads the JSON that none of them claims."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from twinledger.bulk.formats import formats
from twinledger.bulk.records import Design, Record, model_document
from twinledger.bulk.source_file import SourceFile
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError

if TYPE_CHECKING:
    from twinledger.client.dtdl import parser
else:
    parser = deferred("twinledger.client.dtdl.parser")

_UNREAD: Final = {"geometry": "GeoJSON", "@graph": "RDF in JSON-LD", "bn": "SenML in JSON"}
"""Formats of JSON that are not read, by a key that they have."""


def read_recognized(path: Path, name: str, sheet: str | None = None) -> Iterator[Record] | None:
    """Returns the records of a plug-in's format or of DTDL.

    Args:
        path: The file.
        name: What messages call it.
        sheet: The sheet to read, if it is a workbook.

    Returns:
        None if no format claims the file and it is no JSON. It may then be a table.

    Raises:
        LedgerError: FILE_UNREADABLE or FILE_TOO_LARGE, also while the records are read;
            FILE_AMBIGUOUS if several formats claim it; PLUGIN_FAILED for JSON that none claims.
    """
    file = SourceFile(path, name, sheet)
    claimants = [known for known in formats().loaded.values() if known.recognizes(file)]
    if len(claimants) == 1:
        return _records(file, claimants[0].read(file))
    if not claimants and _is_dtdl(file):
        return _records(file, file.described("DTDL models", _models(file)))
    with closing(file):
        if claimants:
            detail = f"{name} could be {' or '.join(known.title for known in claimants)}"
            step = "Remove the parts that are of the other format, or uninstall its plug-in."
            raise LedgerError(Code.FILE_AMBIGUOUS, detail, next_step=step)
        if file.is_json:
            formats().complete()  # it may be of that format, and too private for an error to quote
            _, entry = next(file.entries([]), (None, None))
            raise LedgerError(Code.FILE_UNREADABLE, _unknown_json(name, entry))
    return None


def _records(file: SourceFile, records: Iterator[Record]) -> Iterator[Record]:
    with closing(file):
        try:
            for record in records:
                yield record._replace(path=file.path) if type(record) is Design else record
        except RecursionError:  # what could just be parsed can be too deep to walk through
            raise LedgerError(Code.FILE_UNREADABLE, f"{file.name} is nested too deeply") from None


def _is_dtdl(file: SourceFile) -> bool:
    first = file.first_value
    if first is None:
        return False
    return parser.is_meant_as_dtdl(first[:1] if isinstance(first, list) else first)


def _models(file: SourceFile) -> Iterator[Record]:
    for number, (position, content) in enumerate(file.values(), start=1):
        yield model_document(
            file.name if number == 1 else f"{position}, document {number}", content
        )


def _unknown_json(name: str, entry: Any) -> str:
    if entry is None:
        return f"{name} is JSON without any entries"
    keys = entry if isinstance(entry, dict) else {}
    if "operation" in keys:
        return f"{name} holds operations of twinledger; send them with {Step.SUBMIT_OPERATIONS}"
    if keys.get("type") == "FeatureCollection":
        keys = {"geometry": None}
    for key, description in _UNREAD.items():
        if key in keys:
            return f"{name} is {description}, which is not read; convert its data to CSV"
    titles = ", ".join(known.title for known in formats().loaded.values())
    advice = "Convert other JSON to CSV, with a row for each time or twin"
    return f"{name} is JSON of no known format. The known ones are DTDL, {titles}. {advice}"

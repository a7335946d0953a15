"""The formats of Azure Digital Twins and Eclipse Ditto."""

from collections.abc import Iterator
from itertools import chain
from typing import TYPE_CHECKING, Final

from twinledger.bulk.formats import Format
from twinledger.bulk.packages import open_zip
from twinledger.bulk.records import Note, Record
from twinledger.bulk.source_file import SourceFile

if TYPE_CHECKING:
    from twinledger.bulk.writers.writer import Output

_AZURE_GRAPH: Final = "digitalTwinsGraph"
_AZURE_SECTIONS: Final = ("Header", "Models", "Twins", "Relationships")
_AZURE_KEYS: Final = frozenset({"$dtId", "$relationshipName"})


class Azure(Format):
    """Explorer's exports and spreadsheets, import jobs, and the answers to queries."""

    title = "Azure Digital Twins"
    can_export = True
    suffix = ".ndjson"

    def recognizes(self, file: SourceFile) -> bool:
        """Looks at the keys of JSON, or at the titles of a spreadsheet's columns."""
        if file.is_zip:
            return _sheet_records(file) is not None
        return _is_export(file) or _is_job(file) or not _AZURE_KEYS.isdisjoint(file.entry_keys)

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields the models, twins and relationships."""
        from twinledger.plugins.graphs import azure

        if file.is_zip:
            records = _sheet_records(file) or ()
            return file.described("a spreadsheet of Azure Digital Twins Explorer", records)
        if _is_export(file):
            records = azure.read_export(file.values())
            return file.described("a graph from Azure Digital Twins Explorer", records)
        kind = "an import job" if _is_job(file) else "twins or relationships"
        notes: list[Note] = []
        records = azure.read_items(file.entries(notes))
        return file.described(f"{kind} of Azure Digital Twins", chain(records, notes))

    def writer(self) -> "type[Output]":
        """Returns the writer of an import job."""
        from twinledger.plugins.graphs.azure_writer import AzureWriter

        return AzureWriter


def _is_export(file: SourceFile) -> bool:
    return isinstance(file.first_value, dict) and _AZURE_GRAPH in file.first_value


def _is_job(file: SourceFile) -> bool:
    return "Section" in file.entry_keys and file.first_entry["Section"] in _AZURE_SECTIONS


def _sheet_records(file: SourceFile) -> Iterator[Record] | None:
    """Returns the records of a workbook with Explorer's columns. No other one is parsed."""
    from twinledger.plugins.graphs import azure_sheets

    with open_zip(file.path, file.name) as package:
        if not azure_sheets.may_be_graph(package):
            return None
    from twinledger.bulk.tables.workbooks.sheets import sheet_rows

    return azure_sheets.read_sheet(sheet_rows(file.path, file.name, file.sheet), file.name)


class Ditto(Format):
    """Things, alone or in the pages of a search."""

    title = "Ditto"

    def recognizes(self, file: SourceFile) -> bool:
        """Looks at the first thing's keys. A twin of Azure may have properties of those names."""
        keys = file.entry_keys
        has_state = not keys.isdisjoint(("attributes", "features"))
        is_thing = "thingId" in keys or ("policyId" in keys and has_state)
        return is_thing and keys.isdisjoint(_AZURE_KEYS)

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields a twin for each thing."""
        from twinledger.plugins.graphs.ditto import read_things

        notes: list[Note] = []
        records = read_things(file.entries(notes))
        return file.described("things of Eclipse Ditto", chain(records, notes))


AZURE: Final = Azure()
DITTO: Final = Ditto()

"""The format FHIR."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from twinledger.bulk.formats import Format
from twinledger.bulk.json_files import JsonReading
from twinledger.bulk.records import FormatEntry, Note, Record
from twinledger.bulk.source_file import SourceFile
from twinledger.client.content.guards import ContentChange, Sharing
from twinledger.core.twins.operations.share_exposure import FHIR_TWIN_ID

if TYPE_CHECKING:
    from twinledger.bulk.exporting.documents import DocumentExport
    from twinledger.bulk.importing.format_planner import FormatPlanner
    from twinledger.bulk.importing.plan import Choices

_KEYS_OF_TWINS: Final = ("$dtId", "$targetId", "thingId", "@id")
"""They mark an object of another product, which may have a property `resourceType`."""


class Fhir(Format):
    """Resources and Bundles in JSON, also one on each line."""

    title = "FHIR"
    signature = r'(?=[{[]).*"resourceType"\s*:'
    options = ("source", "share_labels", "share_narratives")
    can_export = True

    def recognizes(self, file: SourceFile) -> bool:
        """Looks at the first object. Broken FHIR counts too, so that no error quotes it."""
        if file.is_json and file.first_value is None:
            return b'"resourceType"' in file.start.replace(b"\0", b"")  # also in UTF-16
        keys = file.first_object.keys()
        return "resourceType" in keys and keys.isdisjoint(_KEYS_OF_TWINS)

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields an entry for each resource, whose decimals keep their digits."""
        from twinledger.plugins.fhir.documents.json_text import WrittenNumber
        from twinledger.plugins.fhir.documents.reading import read_fhir

        yield Note(f"{file.name}: FHIR resources", is_personal=True)
        yield from read_fhir(file.values(JsonReading(WrittenNumber, is_private=True)))

    def plan(
        self, entries: Sequence[FormatEntry], choices: "Choices", timeout_seconds: float | None
    ) -> "FormatPlanner":
        """Returns the planner that compares the resources with those that the ledger has."""
        from twinledger.plugins.fhir.importing.steps import FhirImport

        return FhirImport(entries, choices, timeout_seconds)

    async def export(self, export: "DocumentExport") -> None:
        """Writes the resources that the ledger has."""
        from twinledger.plugins.fhir.exporting import write_fhir

        await write_fhir(export)

    async def check_erasure(self, change: ContentChange) -> None:
        """Raises if files or other twins would keep the data."""
        if FHIR_TWIN_ID.fullmatch(change.twin.id):
            from twinledger.plugins.fhir.stored import guards

            await guards.check_erasure(change)

    async def check_unsharing(self, change: ContentChange, readers: frozenset[str]) -> None:
        """Raises if a removed reader would go on reading the same data in a file."""
        if FHIR_TWIN_ID.fullmatch(change.twin.id):
            from twinledger.plugins.fhir.stored import guards

            guards.check_unsharing(change.twin, change.name, readers)

    async def check_sharing(self, change: ContentChange, sharing: Sharing) -> None:
        """Raises if a further member would get security labels or narratives unasked."""
        from twinledger.plugins.fhir.stored import guards

        await guards.check_sharing(change, sharing)


FHIR: Final = Fhir()

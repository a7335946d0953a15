"""The format EPCIS."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from twinledger.bulk.formats import Format
from twinledger.bulk.records import FormatEntry, Record
from twinledger.bulk.source_file import SourceFile
from twinledger.client.content.guards import ContentChange

if TYPE_CHECKING:
    from twinledger.bulk.exporting.documents import DocumentExport
    from twinledger.bulk.importing.format_planner import FormatPlanner
    from twinledger.bulk.importing.plan import Choices


class Epcis(Format):
    """Documents, answers to queries and single events of EPCIS 2.0, in JSON."""

    title = "EPCIS"
    signature = r'(?=[{[]).*("(epcisBody|eventTime)"\s*:|"EPCIS(Query)?Document"|epcis-context)'
    options = ("parties",)
    can_export = True

    def recognizes(self, file: SourceFile) -> bool:
        """Looks at the type of the first object."""
        first = file.first_object
        kind = str(first.get("type") or first.get("isA"))
        is_event = kind.endswith("Event") and "eventTime" in first and "$dtId" not in first
        return is_event or "epcisBody" in first or kind in ("EPCISDocument", "EPCISQueryDocument")

    def read(self, file: SourceFile) -> Iterator[Record]:
        """Yields an entry for each event."""
        from twinledger.plugins.epcis.documents.reading import read_epcis

        return file.described("EPCIS events", read_epcis(file.values()))

    def plan(
        self, entries: Sequence[FormatEntry], choices: "Choices", timeout_seconds: float | None
    ) -> "FormatPlanner":
        """Returns the planner that compares the events with those that the ledger has."""
        from twinledger.plugins.epcis.importing.steps import EpcisImport

        return EpcisImport(entries, choices, timeout_seconds)

    async def export(self, export: "DocumentExport") -> None:
        """Writes the events that the ledger has."""
        from twinledger.plugins.epcis.exporting import write_epcis

        await write_epcis(export)

    async def check_erasure(self, change: ContentChange) -> None:
        """Raises if the own member's log of events would keep the samples."""
        from twinledger.plugins.epcis.erasures import check_logs

        await check_logs(change.session, change.reads, change.selection, None)

    async def check_unsharing(self, change: ContentChange, readers: frozenset[str]) -> None:
        """Raises if a removed reader would go on reading the samples in that log."""
        from twinledger.plugins.epcis.erasures import check_logs

        await check_logs(change.session, change.reads, change.selection, readers)


EPCIS: Final = Epcis()

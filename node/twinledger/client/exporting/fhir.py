"""Exports FHIR."""

from twinledger.client.exporting.documents import DocumentExport


async def write_fhir(export: DocumentExport) -> None:
    """Writes the file."""
    raise NotImplementedError

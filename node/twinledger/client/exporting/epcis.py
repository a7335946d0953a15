"""Exports EPCIS."""

from twinledger.client.exporting.documents import DocumentExport


async def write_epcis(export: DocumentExport) -> None:
    """Writes the file."""
    raise NotImplementedError

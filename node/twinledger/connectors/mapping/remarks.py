"""Writes the remarks that `--check` prints about a mapping."""

from collections.abc import Iterable
from contextlib import aclosing

from twinledger.client import Ledger
from twinledger.connectors.fitting import model_unit
from twinledger.connectors.mapping.settings import PayloadMapping, RecordingSection
from twinledger.core.inputs.units import check_unit
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path, escape_twin_id


def privacy_remark(
    mapping: PayloadMapping, recording: RecordingSection, mappings: Iterable[PayloadMapping]
) -> str:
    """Readers at the end of a file look as if they were for all of it."""
    if mapping.is_private() or recording.is_private():
        return "; private"
    is_mixed = any(payload_mapping.is_private() for payload_mapping in mappings)
    return "; no readers, so PUBLIC unless the ledger has it as private" if is_mixed else ""


async def destination_remark(ledger: Ledger, mapping: PayloadMapping) -> str:
    """Says where its readings go. Which twins a template will name, only messages tell."""
    name = mapping.series or mapping.property or ""
    if "{" in mapping.twin:
        prefix = mapping.twin.partition("{")[0]
        async with aclosing(ledger.twins.summaries(prefix=prefix)) as twins:
            if await anext(twins, None) is None:
                raise LedgerError(Code.TWIN_NOT_FOUND, f"none fits {mapping.twin}")
        return f"goes to {name} of {mapping.twin}; each twin is checked with its first reading"
    unit = await model_unit(ledger, escape_twin_id(mapping.twin), escape_path(name))
    check_unit(escape_path(name), mapping.unit or "", unit)
    return f"goes to {name} of {mapping.twin}" + (f", in {unit}" if unit else "")

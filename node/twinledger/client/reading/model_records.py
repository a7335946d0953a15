"""Reads a model together with the models that it extends or has as components."""

from collections.abc import Sequence
from graphlib import TopologicalSorter

from twinledger.client.reading.verified_reads import Reads
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.models import ModelRecord, read_model


async def resolve(
    reads: Reads, model_id: str, timeout_seconds: float | None = None
) -> dict[str, ModelRecord]:
    """Does what `with_needed` does for one model, or raises MODEL_NOT_FOUND."""
    records = await with_needed(reads, [names.model(model_id)], timeout_seconds)
    if model_id not in records:
        raise LedgerError(Code.MODEL_NOT_FOUND, model_id)
    return records


async def with_needed(
    reads: Reads, model_ids: Sequence[str], timeout_seconds: float | None
) -> dict[str, ModelRecord]:
    """Returns the registered models among `model_ids` with all that they need, the needed first."""
    return await completed(reads, await reads.models(model_ids, timeout_seconds), timeout_seconds)


async def completed(
    reads: Reads, records: dict[str, ModelRecord], timeout_seconds: float | None
) -> dict[str, ModelRecord]:
    """Returns models together with all that they need, the needed first."""
    needs: dict[str, tuple[str, ...]] = {}
    while unread := [record for record in records if record not in needs]:
        needs |= {model_id: read_model(records[model_id].model).needs for model_id in unread}
        wanted = sorted({need for model_id in unread for need in needs[model_id]} - records.keys())
        records |= await reads.models(wanted, timeout_seconds)
        if absent := [model_id for model_id in wanted if model_id not in records]:
            raise LedgerError(Code.ANSWER_UNPROVEN, f"the model {absent[0]} was withheld")
    return {model_id: records[model_id] for model_id in TopologicalSorter(needs).static_order()}

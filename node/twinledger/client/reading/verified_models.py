"""Proves models with the claim `state`. A model never changes, so any certified height will do."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.reading.light_client import LightClient
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_access import check_denial
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.proofs.bundle import MAX_BYTES
from twinledger.core.twins.models import ModelRecord, model_key
from twinledger.core.twins.models.definition import DEFINITION_BYTES_MAX

_MODELS_PER_QUESTION: Final = MAX_BYTES // (2 * DEFINITION_BYTES_MAX)
"""So many of the largest models fit one claim, with their proofs."""


async def models(
    light: LightClient, model_ids: Sequence[str], timeout_seconds: float | None
) -> dict[str, ModelRecord]:
    """Returns the registered models among `model_ids`; see `Models.get` for the others."""
    with suppress_codes(Code.ACCESS_DENIED):
        return (await proven(light, model_ids, timeout_seconds))[0]
    # The proof of an absence may disclose a key that is hidden from this caller.
    await check_denial(light, timeout_seconds)
    hint = await PlainReads(light.session).models(model_ids, timeout_seconds)
    height = max((record.origin.height for record in hint.values()), default=0)
    return (await proven(light, [*hint], timeout_seconds, height))[0]


async def proven(
    light: LightClient,
    model_ids: Sequence[str],
    timeout_seconds: float | None,
    hint_height: int = 0,
) -> tuple[dict[str, ModelRecord], int]:
    """Returns the registered models among `model_ids`, and the lowest height of their proofs."""
    records = dict[str, ModelRecord]()
    heights = list[int]()
    for start in range(0, len(model_ids), _MODELS_PER_QUESTION):
        keys = {
            model_id: model_key(model_id)
            for model_id in model_ids[start : start + _MODELS_PER_QUESTION]
        }
        values, height = await light.state(keys.values(), timeout_seconds, hint_height=hint_height)
        records |= {key: ModelRecord.decode(raw) for key in keys if (raw := values[keys[key]])}
        heights.append(height)
    return records, min(heights, default=hint_height)

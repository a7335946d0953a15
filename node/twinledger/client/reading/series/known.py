"""Refuses a read of a series that a twin does not have: its name may be misspelt."""

from difflib import get_close_matches
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.model_records import with_needed
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.inputs.fitting import ResolvedModel
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.twins.models.records import CHECKED_PREFIX

_NAMED_MAX: Final = 5


async def require_series(session: Session, reads: Reads, twin_id: str, series: str) -> None:
    """Raises SERIES_NOT_FOUND unless a twin has or had a series, or its model defines it."""
    twin = await reads.twin(twin_id, None)
    names = {twin_series.name for twin_series in twin.series} | {
        private_series.name for private_series in twin.private_series
    }
    if series in names or await _is_in_model(reads, twin.model, series):
        return
    if await _was_withdrawn(session, reads, twin_id, series):
        return
    if series in twin.reported:
        detail = f"{series} is a property of {twin_id}, whose values are in the twin's history"
    else:
        detail = f"{twin_id} has no series {series}; it has {abbreviated_list(names) or 'none'}"
        if twin.partial:
            detail += " that you may read"
        if len(names) > _NAMED_MAX and (near := get_close_matches(series, names, n=1)):
            detail += f"; the nearest name is {abbreviated_list(near)}"
    raise LedgerError(Code.SERIES_NOT_FOUND, detail)


async def _is_in_model(reads: Reads, model_id: str, series: str) -> bool:
    if not model_id.startswith(CHECKED_PREFIX):
        return False
    records = await with_needed(reads, [model_id], None)
    models = {name: record.model for name, record in records.items()}
    with suppress_codes(Code.MODEL_VIOLATION):
        ResolvedModel(model_id, models, {}).compiled.series_type(series)
        return True
    return False


async def _was_withdrawn(session: Session, reads: Reads, twin_id: str, series: str) -> bool:
    """Asks the totals, which stay when a series leaves its twin with its last sample."""
    tomorrow_us = (session.time.now_us // DAY_US + 1) * DAY_US
    request = twin_requests.totals(twin_id, series, 0, tomorrow_us)
    return any(totals.corrections for totals in await reads.totals(request, None))

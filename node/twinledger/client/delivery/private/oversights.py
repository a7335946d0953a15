"""Finds the public series that nodes would refuse, before any of a flush or a long call is sent.

A node refuses a whole transaction for one series that may be meant to be private. Without this
check, a stream would search for that series by halves at every flush.
"""

from collections.abc import Collection, Iterable
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.delivery.dividing import Series
from twinledger.client.sending.path_checks import new_name_refusal, private_names
from twinledger.client.sending.plain_values import SERIES
from twinledger.client.sending.write_terms import KnownTerms, by_twin
from twinledger.core.ledger.errors import LedgerError
from twinledger.system.consent import current_consent

_REMEMBERED_MAX: Final = 200_000


async def refused_series(
    session: Session,
    public: Collection[Series],
    timeout_seconds: float | None,
    waiting: Iterable[Series] = (),
) -> dict[Series, LedgerError]:
    """Returns a refusal for each given series that must be declared public, and is not.

    The `waiting` series are about to be private, so their twins count as having private data.
    """
    unknown = {key for key in public if key not in session.public_series}
    if not unknown or current_consent().public:
        return {}
    refusals = await private_names(
        session, [(twin_id, SERIES + name) for twin_id, name in unknown], timeout_seconds
    )
    refused = {(twin, path.removeprefix(SERIES)): error for (twin, path), error in refusals.items()}
    turning = {twin_id for twin_id, _ in waiting}
    beside_waiting = [
        (twin_id, name) for twin_id, name in unknown - refused.keys() if twin_id in turning
    ]
    for twin_id, name in await _new_among(session, beside_waiting, timeout_seconds):
        refused[twin_id, name] = new_name_refusal((twin_id, SERIES + name))
    if len(session.public_series) > _REMEMBERED_MAX:
        session.public_series.clear()
    session.public_series |= unknown - refused.keys()
    return refused


async def _new_among(
    session: Session, series: Collection[Series], timeout_seconds: float | None
) -> list[Series]:
    """Returns those that have no public sample, as far as this identity may write them."""
    if not series:
        return []
    known = KnownTerms(session, timeout_seconds, binds=True)
    await known.refresh(by_twin(series))
    return [
        (twin_id, name)
        for twin_id, name in series
        if known.twins[twin_id].series[name].is_new_and_public
    ]

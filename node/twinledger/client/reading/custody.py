"""Reads custody from the state's records. A verifying client proves them."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.reading.verified_access import state_unless_denied
from twinledger.client.reading.verified_reads import Reads, VerifiedReads
from twinledger.client.records.custody import Custody
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import TwinId
from twinledger.core.twins.custody import CustodyEntry, CustodyRecord, custody_key, entry_key
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key

ENTRIES_MAX: Final = 1_000
_TWINS_AT_ONCE: Final = 100


async def read_custody(reads: Reads, twin_id: str, limit: int = 0, before: int = 0) -> Custody:
    """Does the work of `CustodyChanges.get`."""
    checked = names.twin_id(twin_id)
    if limit > ENTRIES_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {ENTRIES_MAX:,} entries are read at once")
    records = await _records(reads, [twin_key(checked), custody_key(checked)])
    if not (raw_twin := records.get(twin_key(checked))):
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    owner = TwinRecord.decode(checked, raw_twin).owner
    if not (raw := records.get(custody_key(checked))):
        return Custody(twin_id, owner, owner, None, None)
    record = CustodyRecord.decode(raw)
    last = min(record.entries, before - 1) if before else record.entries
    earlier = max(last - limit, 0)
    keys = [entry_key(checked, index + 1) for index in range(earlier, last)]
    records = await _records(reads, keys) if keys else {}
    if not all(map(records.get, keys)):  # the right to read has ended meanwhile
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    entries = tuple(CustodyEntry.decode(records[key] or b"") for key in keys)
    report = record.report or None
    return Custody(twin_id, owner, record.custodian, record.since_us, report, entries, earlier)


async def custodians(reads: Reads, twin_ids: Sequence[str]) -> dict[str, CustodyRecord | None]:
    """Returns each twin's record, also for one that was never handed over; None if it is hidden."""
    holders: dict[str, CustodyRecord | None] = {}
    for start in range(0, len(twin_ids), _TWINS_AT_ONCE):
        group = [*map(TwinId, twin_ids[start : start + _TWINS_AT_ONCE])]
        records = await _records(
            reads, [key(twin_id) for twin_id in group for key in (twin_key, custody_key)]
        )
        for twin_id in group:
            raw_twin = records.get(twin_key(twin_id))
            raw = records.get(custody_key(twin_id))
            if not raw_twin:
                holders |= await custodians(reads, [twin_id]) if group[1:] else {twin_id: None}
            elif raw:
                holders[twin_id] = CustodyRecord.decode(raw)
            else:
                holders[twin_id] = CustodyRecord(
                    TwinRecord.decode(twin_id, raw_twin).owner, 0, "", 0
                )
    return holders


async def _records(reads: Reads, keys: Sequence[bytes]) -> dict[bytes, bytes | None]:
    """Returns records of one height; none if the caller may not read them all."""
    if isinstance(reads, VerifiedReads):
        return (await state_unless_denied(reads.light, keys, None) or ({}, 0))[0]
    with suppress_codes(Code.ACCESS_DENIED):
        return await reads.state_records(keys)
    return {}

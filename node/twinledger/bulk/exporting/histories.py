"""Writes the history of a twin, as information for people and their programs.

It has each operation as it was signed, and a signed operation never holds a private value.
"""

from contextlib import aclosing
from typing import Any

from twinledger.bulk.archive.manifest import Omission
from twinledger.bulk.exporting.snapshot import updates_between
from twinledger.bulk.writers.writer import Writer
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import TwinUpdate
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.json_form import to_json


async def write_history(reads: Reads, twin_id: str, last: int, writer: Writer) -> None:
    """Writes the updates through a version, except those that are withheld or pruned."""
    omissions = set[Omission]()
    first = 1
    while first <= last:
        with suppress_codes(Code.PRUNED):
            async with aclosing(updates_between(reads, twin_id, first, last)) as updates:
                async for update in updates:
                    first = update.version + 1
                    if update.withheld:
                        omissions.add(Omission.PARTIAL_HISTORIES)
                    else:
                        writer.write_update(_update_json(update))
            break
        omissions.add(Omission.PRUNED_HISTORIES)
        first = await _first_kept(reads, twin_id, range(first + 1, last + 1))
    writer.left_out.update(omissions)


async def _first_kept(reads: Reads, twin_id: str, versions: range) -> int:
    """Returns the oldest of `versions` whose block a node has; their end if there is none."""
    low, high = versions.start, versions.stop
    while low < high:
        middle = (low + high) // 2
        with suppress_codes(Code.PRUNED):
            async for _ in updates_between(reads, twin_id, middle, middle):
                high = middle
        if high != middle:
            low = middle + 1
    return low


def _update_json(update: TwinUpdate) -> dict[str, Any]:
    origin = update.origin
    return {
        "twin": update.twin_id,
        "version": update.version,
        "height": origin.height,
        "block_time_us": origin.block_time_us,
        "observed_at_us": origin.observed_at_us,
        "authors": origin.authors,
        **({"approval": update.approval} if update.approval else {}),
        "transaction_id": origin.transaction_id.hex(),
        "operation": _record_json(update) if update.kind == "record" else to_json(update.operation),
    }


def _record_json(update: TwinUpdate) -> dict[str, Any]:
    """Returns a `record` without its samples, which are exported only on request, and once."""
    batches = [
        {
            "series": batch.series,
            "count": len(batch.times_us),
            "first_us": batch.times_us[0],
            "last_us": batch.times_us[-1],
        }
        for batch in update.operation.record.batches
    ]
    return {"operation": "record", "twin": update.twin_id, "batches": batches}

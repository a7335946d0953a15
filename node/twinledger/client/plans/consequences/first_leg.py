"""Stops a new series whose reader `custodian` would give one former owner the time of another.

The state does not say since when the first hand-over's giver had the twin, so its leg has no
beginning. Only the history shows whether it bought the twin.
"""

from collections.abc import Collection, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import harmless
from twinledger.client.reading.best_effort import some
from twinledger.client.reading.custody import first_entries
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.inputs.findings import Finding
from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.twins.custody import CustodyEntry
from twinledger.twins.private.collections import is_custodian
from twinledger.v1.twin_service_pb2 import GetHistoryRequest

_UPDATES_MAX: Final = 1_000
_ADVICE: Final = (
    "Make the series private without custodian, and then share it with custodian, which counts"
    " from then on."
)


async def examine(
    session: Session,
    operations: Sequence[Operation],
    new_twins: Collection[str] = (),
    *,
    refuses: bool = True,
) -> tuple[list[Finding], dict[tuple[str, str], LedgerError]]:
    """Returns errors by twin and series; or warnings, in doubt and unless it `refuses`."""
    named = dict[str, set[str]]()
    for each in (it.bind_series for it in operations):
        if each.twin_id not in new_twins and any(map(is_custodian, each.readers)):
            named.setdefault(each.twin_id, set()).update(each.series)
    buyers = {it.transfer_twin.twin_id: it.transfer_twin.new_owner for it in operations}
    givers = {it.hand_over.twin_id: it.hand_over.giver for it in reversed(operations)}
    findings, errors, reads = [], dict[tuple[str, str], LedgerError](), PlainReads(session)
    for twin_id, (owner, first) in (await first_entries(reads, [*named])).items():
        giver = first.giver if first else givers.get(twin_id)
        if giver is None or giver == buyers.get(twin_id, owner):
            continue
        twin = await reads.twin(twin_id, None)
        if not (series := named[twin_id] - {it.name for it in twin.private_series}):
            continue
        was_sold = await _was_sold_before(reads, twin_id, first)
        text = (
            f"the reader custodian gives {harmless(giver)} all samples of {twin_id}"
            f" ({some(series)}) from before its first hand-over, also those of"
        )
        if was_sold and refuses:
            error = LedgerError(Code.BAD_READERS, f"{text} an earlier owner", next_step=_ADVICE)
            errors |= {(twin_id, name): error for name in series}
        elif was_sold is not False:
            text += " an earlier owner. So" if was_sold else " any earlier owner. If there was one,"
            text += f" unshare member:{harmless(giver)}."
            findings.append(Finding("FIRST_LEG_OPEN", text, twin=twin_id, member=giver))
    return findings, errors


async def _was_sold_before(
    reads: PlainReads, twin_id: str, entry: CustodyEntry | None
) -> bool | None:
    """Returns None if the history is too long, pruned or withheld, or lacks the entry yet."""
    request = GetHistoryRequest(twin_id=twin_id)
    is_whole, end = True, (entry.origin.height, entry.origin.index) if entry else (INT_MAX, 0)
    with suppress_codes(Code.PRUNED):
        async with aclosing(reads.history(request)) as updates:
            async for it in updates:
                position = it.origin.height, it.origin.index
                if position > end or (position == end and it.kind == "hand_over"):
                    return False if is_whole else None
                if it.kind == "transfer_twin":
                    return True
                if it.version >= _UPDATES_MAX:
                    break
                is_whole &= it.kind is not None
    return None

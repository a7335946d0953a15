"""Decides who pays for a girder that was ordered with the wrong depth.

The made-up contract says: the contractor pays if its order differs from the design of that moment,
and otherwise the designers pay. All depends on what "that moment" means, and here are two ways to
ask the ledger and one that needs only a proof.
"""

from collections.abc import Mapping
from typing import Any, Final

from twinledger.client import Code, Ledger, LedgerError, Timestamp, TwinUpdate

DEPTH: Final = "depth"
"""Desired, it is the design; reported, it is what was built."""
ORDERED: Final = "orderedDepth"


async def first_order(ledger: Ledger, girder: str) -> tuple[TwinUpdate, object]:
    """Returns the update in which a girder was first ordered, and the ordered depth."""
    orders = [
        (update, change.value)
        async for update in ledger.twins.history(girder)
        for change in update.changes
        if change.path == ORDERED
    ]
    return orders[0]


async def contractor_pays_by_dates(ledger: Ledger, girder: str) -> bool:
    """Compares the order with the design by the dates that the firms themselves wrote down."""
    order, depth = await first_order(ledger, girder)
    dated = Timestamp(order.origin.observed_at_us or order.origin.block_time_us)
    return (await ledger.twins.get(girder, at=dated, device_time=True)).desired[DEPTH] != depth


async def contractor_pays_by_blocks(ledger: Ledger, girder: str) -> bool:
    """Compares the order with the design that the ledger held in the order's block."""
    order, depth = await first_order(ledger, girder)
    return (await ledger.twins.get(girder, at=order.origin.height)).desired[DEPTH] != depth


def contractor_pays_by_proof(girder: str, facts: Mapping[str, Any]) -> bool:
    """Compares the order with the design before it, in the `facts` of a verified history.

    Raises:
        LedgerError: PROOF_INVALID if the proof, though valid, does not decide the question.
    """
    if facts["twin"]["id"] != girder:
        raise LedgerError(Code.PROOF_INVALID, f"it is not about {girder}")
    design = None
    for update in facts.get("updates", ()):
        if update["operation"] is None:  # the sender may have left out what speaks against it
            raise LedgerError(Code.PROOF_INVALID, f"it leaves out update {update['version']}")
        for change in update["operation"].get("changes", ()):
            if (change.get("section"), change["path"]) == ("desired", DEPTH):
                design = change.get("set")
            elif change["path"] == ORDERED:
                return bool(change.get("set") != design)
    raise LedgerError(Code.PROOF_INVALID, f"it shows no order of {girder}")

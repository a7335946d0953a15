"""Errors about reads that cannot be answered."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import INVALID, MISSING, RANGE, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

READING: dict[Code, Entry] = {
    Code.BLOCK_NOT_FOUND: Entry(
        "This node does not have that block",
        "Ask for a block number (height) that it has reached and still keeps, or ask another node.",
        MISSING,
    ),
    Code.HEIGHT_NOT_REACHED: Entry(
        "This node has not reached that point of the ledger yet",
        "Wait, or ask another node.",
        RANGE,
        waiting_helps=True,
    ),
    Code.EVIDENCE_NOT_FOUND: Entry(
        "The node has no evidence against this signer",
        f"See {Step.LIST_EVIDENCE}, or ask another node.",
        MISSING,
    ),
    Code.BAD_REQUEST: Entry(
        "The request is not valid",
        "Correct what the message names, and try again.",
        INVALID,
    ),
    Code.PRUNED: Entry(
        "This node no longer keeps data that old",
        "Ask for the block number (height) that the message names or a later one, or ask another"
        " node. A member's mirror can prove older blocks (docs/proofs.md).",
        RANGE,
    ),
    Code.OUTSIDE_LEDGER: Entry(
        "The ledger has no state at that height or time",
        "Ask for one between its first block and now. A bare number is a block number (height).",
        RANGE,
    ),
    Code.TWIN_NOT_YET_CREATED: Entry(
        "The twin did not exist yet",
        "Ask for a later height or time.",
        MISSING,
    ),
    Code.HISTORY_INCOMPLETE: Entry(
        "The twin cannot be rebuilt from its history",
        "Ask by block time for a height that the node keeps. If an update is withheld, ask as an"
        " admin or auditor, or take the node's word with --unverified. If a block is missing, ask"
        " a node that has all blocks.",
        MISSING,
    ),
    Code.SERIES_NOT_FOUND: Entry(
        "No series has that name",
        "Check the name. A series exists once it has had a sample, or if its twin's model has it.",
        MISSING,
    ),
    Code.ANSWER_INCOMPLETE: Entry(
        "The answer would lack samples",
        "Ask for another period, or ask again later if they may still arrive. To get the rest as it"
        " is, add --partial (partial=True in Python, partial=true in REST).",
        STATE,
    ),
    Code.TILE_NOT_FOUND: Entry(
        "The ledger's public log has no file at that path",
        "Fetch its file `checkpoint` first: it says how large the log is, and so which files"
        " exist.",
        MISSING,
    ),
    Code.SERVICE_NOT_FOUND: Entry(
        "This node has no service of that name",
        "Ask with an empty name for the health of the whole node.",
        MISSING,
    ),
}

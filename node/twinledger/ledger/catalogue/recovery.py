"""Errors about recovering a consortium that lost its quorum for good."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DENIED, EXISTS, INVALID, STATE, Entry
from twinledger.ledger.catalogue.steps import Step

RECOVERY: dict[Code, Entry] = {
    Code.STATEMENT_INVALID: Entry(
        "The surviving node's statement is damaged, was altered, or is not from the node that it"
        " names",
        f"Make it again on that node: {Step.WRITE_STATEMENT}.",
        INVALID,
    ),
    Code.RECOVERY_INVALID: Entry(
        "The recovery file is damaged, was altered, or its parts do not belong together",
        f"Get it again from whoever drafted it, or draft it again: {Step.DRAFT_RECOVERY}.",
        INVALID,
    ),
    Code.RECOVERY_SIGNER: Entry(
        "The recovery is signed by somebody who does not speak for a member, or twice for one"
        " member",
        "Begin again from the unsigned file. For each member whose node was signing the ledger,"
        " one admin signs.",
        DENIED,
    ),
    Code.RECOVERY_QUORUM: Entry(
        "Too few members support the recovery",
        "Find more members who sign and bring a node: it takes as many as must sign the ledger. "
        "If not so many are left, this ledger cannot go on: begin a new one with "
        f"{Step.CREATE_GENESIS}.",
        STATE,
    ),
    Code.RECOVERY_SEALED: Entry(
        "The recovery was signed, and nothing can be added to it any more",
        f"If it is complete, apply the same file everywhere: {Step.APPLY_RECOVERY}. To add to an "
        "incomplete one, draft it again.",
        STATE,
    ),
    Code.RECOVERY_OTHER_HISTORY: Entry(
        "The recovery does not continue the history that this folder holds",
        "Check that file and folder belong to the same ledger; apply it with the folder of"
        " another surviving node, or with none.",
        STATE,
    ),
    Code.RECOVERY_TWICE: Entry(
        "Members signed two different recoveries from the same outage",
        "Keep both files: the signatures in them prove it. Settle with the members named which"
        " one is valid before any node of either is trusted.",
        EXISTS,
    ),
    Code.EPOCH_OVER: Entry(
        "The ledger was restarted by a recovery, and the node dates from before it",
        "Stop it for good; its member brings a fresh node with fresh keys, as"
        " docs/operations/quorum-loss.md says.",
        STATE,
    ),
}

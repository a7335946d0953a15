"""Errors about a node that cannot accept a transaction now."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import DOWN, FULL, RANGE, Entry
from twinledger.core.ledger.catalogue.steps import Step

ADMISSION: dict[Code, Entry] = {
    Code.POOL_FULL: Entry(
        "This node has too many transactions waiting to take another",
        "Wait a moment and send the same signed transaction again; it never takes effect twice.",
        FULL,
        waiting_helps=True,
    ),
    Code.ALLOWANCE_USED: Entry(
        "This member has used its daily allowance of bytes on the ledger",
        f"Send it again at that time, or ask the members for more: {Step.PROPOSE_ALLOWANCE}."
        " Voting, revoking, unsharing and erasing still work.",
        FULL,
        waiting_helps=True,
    ),
    Code.DISK_LOW: Entry(
        "This node is nearly out of disk space and only answers reads",
        "Send it to another node; the operator should make room on the disk.",
        DOWN,
        waiting_helps=True,
    ),
    Code.NO_LEADER: Entry(
        "No node is leading at the moment, and one must lead to put changes in order",
        "Try again in a moment. The nodes elect a leader when more than half of them are up; if"
        " this lasts, ask their operators.",
        DOWN,
        waiting_helps=True,
    ),
    Code.STOPPING: Entry(
        "This node is stopping",
        "Send it to another node.",
        DOWN,
        waiting_helps=True,
    ),
    Code.DRAINING: Entry(
        "This node is being taken out of service and takes no writes",
        "Send it to another node.",
        DOWN,
        waiting_helps=True,
    ),
    Code.OUTCOME_UNKNOWN: Entry(
        "It is not known yet whether the transaction took effect",
        f"Ask {Step.ASK_OUTCOME} (GetTransaction) until it shows a result or EXPIRED, or send the "
        "very same signed transaction again: it never takes effect twice. If you sign a new one, "
        "both may take effect.",
        "DEADLINE_EXCEEDED",
        waiting_helps=True,
    ),
    Code.OVERLOADED: Entry(
        "This node is overloaded",
        "Try again in a moment, or ask another node.",
        FULL,
        waiting_helps=True,
    ),
    Code.REQUEST_TIMEOUT: Entry(
        "The connection was made, but the request did not arrive in time",
        "Send it again, right after connecting; over a slow line, send less at once.",
        "DEADLINE_EXCEEDED",
        waiting_helps=True,
    ),
    Code.ANSWER_TOO_LARGE: Entry(
        "The answer would exceed the size limit",
        "Ask for less: a smaller page, fewer twins, or parts of the twin.",
        RANGE,
    ),
}

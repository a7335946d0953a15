"""Errors about a node that cannot accept a transaction now."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DOWN, FULL, RANGE, Entry

ADMISSION: dict[Code, Entry] = {
    Code.POOL_FULL: Entry(
        "This node holds as many pending transactions as it can",
        "Send it again after the delay; submitting again is always safe.",
        FULL,
        waiting_helps=True,
    ),
    Code.DISK_LOW: Entry(
        "This node is nearly out of disk and only answers reads",
        "Send it to another node; the operator should make room on the disk.",
        DOWN,
        waiting_helps=True,
    ),
    Code.NO_LEADER: Entry(
        "The nodes have no leader at the moment",
        "Try again after the delay; if it lasts, ask the operators how many nodes are up.",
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
        "The outcome of the transaction is not known",
        "Ask `twinledger tx status ID` (GetTransaction), or submit the same bytes again: they "
        "never take effect twice. A new transaction would. A receipt or EXPIRED settles it.",
        "DEADLINE_EXCEEDED",
        waiting_helps=True,
    ),
    Code.OVERLOADED: Entry(
        "This node is overloaded",
        "Try again after the delay, or ask another node.",
        FULL,
        waiting_helps=True,
    ),
    Code.REQUEST_TIMEOUT: Entry(
        "The call's request message did not arrive in time",
        "Send it again, together with the call; over a slow line, send less at once.",
        "DEADLINE_EXCEEDED",
        waiting_helps=True,
    ),
    Code.ANSWER_TOO_LARGE: Entry(
        "The answer would exceed the size limit",
        "Ask for less: a smaller page, fewer twins, or parts of the twin.",
        RANGE,
    ),
}

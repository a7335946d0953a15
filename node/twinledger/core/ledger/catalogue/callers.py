"""Errors about callers that are not authenticated or exceed their rate."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import DOWN, FULL, UNKNOWN_CALLER, Entry

CALLERS: dict[Code, Entry] = {
    Code.TOKEN_MISSING: Entry(
        "The request does not say who is asking, because no key signed it",
        'Name your key file: put the line key = "FILE" at the top of your profile, or use'
        " --key with the node commands, or identity= in the Python SDK. Other gRPC clients send a"
        " signed read token.",
        UNKNOWN_CALLER,
    ),
    Code.TOKEN_REFUSED: Entry(
        "The node cannot confirm who is asking",
        "Use a key that an admin of your member has registered (the new one, if it was changed),"
        " and this ledger's profile. A program that makes its own tokens needs one for each ledger,"
        " node and method.",
        UNKNOWN_CALLER,
    ),
    Code.TOKEN_EXPIRED: Entry(
        "The request is dated too early or too late, so a clock is probably wrong",
        "Set the clock that is wrong: this machine's when several nodes say so"
        " (docs/operations/time.md). If your program makes its own tokens, they must be new, and"
        " live a minute at most.",
        UNKNOWN_CALLER,
    ),
    Code.TIME_UNCERTAIN: Entry(
        "This node is still comparing its clock with the others', and cannot check the request's"
        " date yet",
        "Try again in some seconds, or ask another node.",
        DOWN,
        waiting_helps=True,
    ),
    Code.RATE_LIMITED: Entry(
        "This identity sends more requests than the consortium allows",
        "Try again in a moment; send many transactions as one stream, at a steady rate.",
        FULL,
        waiting_helps=True,
    ),
}

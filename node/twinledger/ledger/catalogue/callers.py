"""Errors about callers that are not authenticated or exceed their rate."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DOWN, FULL, UNKNOWN_CALLER, Entry

CALLERS: dict[Code, Entry] = {
    Code.TOKEN_MISSING: Entry(
        "The call carries no token that identifies the caller",
        "Call with a key: --as or a profile on the command line, identity= in the SDK, a read"
        " token from bare stubs.",
        UNKNOWN_CALLER,
    ),
    Code.TOKEN_REFUSED: Entry(
        "The call's token is not one that this node accepts",
        "Make a new one for this chain, node and method, with a key that the ledger has now.",
        UNKNOWN_CALLER,
    ),
    Code.TOKEN_EXPIRED: Entry(
        "The call's token is expired or not valid yet",
        "Set the clock that is wrong: this machine's when several nodes say so"
        " (docs/operations/time.md). Tokens of your own must be new, and live a minute at most.",
        UNKNOWN_CALLER,
    ),
    Code.TIME_UNCERTAIN: Entry(
        "This node is still comparing its clock with the others', and cannot accept the token yet",
        "Try again in some seconds, or ask another node.",
        DOWN,
        waiting_helps=True,
    ),
    Code.RATE_LIMITED: Entry(
        "This identity calls more often than the consortium allows",
        "Try again after the delay; send many transactions by a stream at a steady rate.",
        FULL,
        waiting_helps=True,
    ),
}

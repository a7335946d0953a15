"""Errors of a mirror, its database and its web server."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DENIED, DOWN, INVALID, Entry

MIRROR: dict[Code, Entry] = {
    # The database.
    Code.DATABASE_UNAVAILABLE: Entry(
        "The mirror's database does not answer",
        "Start the database, or correct its address. The mirror continues by itself.",
        DOWN,
        waiting_helps=True,
    ),
    # Following the node.
    Code.MIRROR_NOT_READY: Entry(
        "The mirror is still copying the ledger from its node",
        "Try again in a moment.",
        DOWN,
        waiting_helps=True,
    ),
    # Questions.
    Code.BAD_FILTER: Entry(
        "The filter is not understood",
        "Write it as PATH=VALUE or PATH.OPERATOR=VALUE, for example pressure.gt=5.",
        INVALID,
    ),
    # Logins and requests.
    Code.CROSS_SITE: Entry(
        "The request comes from another site",
        "Open the mirror at its own address.",
        DENIED,
    ),
}

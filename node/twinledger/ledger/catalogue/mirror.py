"""Errors of a mirror, its database and its web server."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import (
    DENIED,
    DOWN,
    EXISTS,
    FULL,
    INVALID,
    MISSING,
    STATE,
    UNKNOWN_CALLER,
    Entry,
)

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
    Code.BAD_CURSOR: Entry(
        "The cursor does not continue this list",
        "Pass on the previous page's cursor unchanged, with the same question, or begin again.",
        INVALID,
    ),
    # Logins and requests.
    Code.CROSS_SITE: Entry(
        "The request comes from another site",
        "Open the mirror at its own address.",
        DENIED,
    ),
    Code.NOT_LOCAL: Entry(
        "Without logins the mirror answers only its own machine",
        "Open it as localhost or 127.0.0.1. Behind a proxy, start it with --require-login.",
        DENIED,
    ),
    Code.MIRROR_EXPOSED: Entry(
        "A mirror that others can reach needs TLS and logins",
        "Give it a certificate and add a login (docs/operations/mirror-logins.md), or let it"
        " listen on 127.0.0.1.",
        STATE,
    ),
    Code.TLS_UNUSABLE: Entry(
        "The mirror cannot use its TLS certificate",
        "Give it a valid certificate and the key that belongs to it, both in PEM and without a"
        " passphrase.",
        INVALID,
    ),
    Code.LOGIN_REQUIRED: Entry(
        "This mirror answers only after a login",
        "Log in at /login. A program sends its name and password by HTTP Basic.",
        UNKNOWN_CALLER,
    ),
    Code.LOGIN_REFUSED: Entry(
        "The name or the password is wrong",
        "Try again, or ask the mirror's operator for a new password.",
        UNKNOWN_CALLER,
    ),
    Code.LOGIN_THROTTLED: Entry(
        "There were too many attempts to log in",
        "Wait a minute, and try again.",
        FULL,
        waiting_helps=True,
    ),
    Code.LOGIN_EXISTS: Entry(
        "The mirror has a login of this name already",
        "Choose another name, or add --replace to give it a new password and identity.",
        EXISTS,
    ),
    Code.LOGIN_NOT_FOUND: Entry(
        "The mirror has no login of this name",
        "Check the name, and that the folder is the mirror's.",
        MISSING,
    ),
    Code.URL_NOT_FOUND: Entry(
        "The mirror has nothing at this address",
        "Check the address; /api/v1/openapi.json lists those of the REST interface.",
        MISSING,
    ),
}

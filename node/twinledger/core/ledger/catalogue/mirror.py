"""Errors of a mirror, its database and its web server."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    DOWN,
    EXISTS,
    FULL,
    INVALID,
    LOST,
    MISSING,
    RANGE,
    STATE,
    UNKNOWN_CALLER,
    Entry,
    SpecialCase,
)
from twinledger.core.ledger.catalogue.steps import Step

MIRROR: dict[Code, Entry] = {
    # The database.
    Code.DATABASE_UNAVAILABLE: Entry(
        "The mirror cannot open its database",
        "If the database is down, start it: the mirror continues by itself. If the address or "
        "password is wrong, correct it and restart the mirror.",
        DOWN,
        waiting_helps=True,
    ),
    Code.DATABASE_FULL: Entry(
        "The mirror's database has no room",
        "Make room on its disk. Nothing is lost, and the mirror continues by itself.",
        FULL,
        waiting_helps=True,
    ),
    Code.DATABASE_READ_ONLY: Entry(
        "The mirror lacks a permission for its database",
        "Let the mirror's user write the file and its folder. With PostgreSQL, name the primary "
        "server and a role that owns the database.",
        DOWN,
        waiting_helps=True,
    ),
    Code.DATABASE_DAMAGED: Entry(
        "The mirror's database is damaged",
        "Restore a backup, or start the mirror on an empty database. Keep the damaged one: it may "
        "hold history that the node has pruned.",
        LOST,
        special_case=SpecialCase(
            "not_as_signed",
            "that the members signed",
            "Ask another mirror, or repair this one (docs/operations/mirror.md).",
        ),
    ),
    Code.DATABASE_FOREIGN: Entry(
        "The database is not a mirror's, and was left as it is",
        "Give the mirror a new file, or an empty database with the encoding UTF8.",
        STATE,
    ),
    Code.DATABASE_OF_OTHER_CHAIN: Entry(
        "The database mirrors another ledger, and was left as it is",
        "Give this ledger's mirror a database of its own, or correct the profile.",
        STATE,
    ),
    Code.DATABASE_NEWER: Entry(
        "A newer version of twinledger wrote the database, which was left as it is",
        "Start the version that wrote it, or a newer one.",
        STATE,
    ),
    Code.DATABASE_OLDER: Entry(
        "An older version of twinledger wrote the database, which was left as it is",
        "Start the mirror, which migrates the database of any release. One from before release "
        "1.0 cannot be migrated: keep it, and give the mirror an empty one.",
        STATE,
    ),
    Code.DATABASE_MIGRATION_BLOCKED: Entry(
        "Something that was added to the database is in the way of its migration",
        "Nothing is lost. Save its definition and drop it, start the mirror, and create it again. "
        "A view can stay if the mirror's role owns it or is a member of its owner.",
        STATE,
    ),
    Code.DATABASE_IN_USE: Entry(
        "Another program is writing to the mirror's database",
        "Stop the other mirror or program, or give this mirror a database of its own.",
        DOWN,
        waiting_helps=True,
    ),
    Code.BLOCK_OUT_OF_ORDER: Entry(
        "The block does not follow the newest one in the mirror's database",
        "Nothing was stored. The mirror continues from its newest block.",
        STATE,
    ),
    Code.STATE_MISMATCH: Entry(
        "The copied state is not the one that the members certified",
        "The mirror copies it again. If that keeps failing, audit its node"
        " (docs/operations/backup.md).",
        LOST,
    ),
    Code.REPLAY_FAILED: Entry(
        "The mirror cannot replay a part of its history, so it cannot prove those heights",
        "It tries again by itself. If that keeps failing, check its database "
        "(docs/operations/mirror.md), or ask another member's mirror.",
        LOST,
    ),
    Code.QUESTION_TOO_SLOW: Entry(
        "The mirror's database did not answer in time",
        "Ask for less: a narrower filter, a shorter period, or a coarser resolution.",
        FULL,
    ),
    # Following the node.
    Code.MIRROR_NOT_READY: Entry(
        "The mirror has not finished copying the ledger from its node",
        "Try again in a moment. If this lasts, the mirror's status and log say what holds it up "
        "(docs/operations/mirror.md).",
        DOWN,
        waiting_helps=True,
    ),
    Code.MIRROR_NOT_ALLOWED: Entry(
        "A mirror must read the whole ledger, and this identity may not",
        "Run it as an auditor, whom an admin of your company admits (docs/operations/mirror.md).",
        DENIED,
    ),
    Code.MIRROR_NOT_A_HOLDER: Entry(
        "You may read the private value or file, but this mirror's member does not hold it",
        "Use a mirror or a node of your own member.",
        DENIED,
    ),
    Code.MIRROR_DAMAGED: Entry(
        "The mirror's database differs from the ledger that the members signed",
        "Stop the mirror, run this check again with --repair, and start the mirror. If nobody"
        " has changed the database, distrust the node (docs/operations/mirror.md).",
        STATE,
    ),
    Code.ARCHIVE_AT_RISK: Entry(
        "Nothing was repaired, since that would delete history which the node no longer has",
        "Restore the database from a backup. Or keep it as it is, and start the mirror on an empty"
        " one.",
        STATE,
    ),
    Code.LAKE_UNAVAILABLE: Entry(
        "The mirror cannot use the folder or the bucket of its lake",
        "If the store is down or full, mend that: the mirror continues by itself. If its address or"
        " keys are wrong, correct them and restart the mirror.",
        DOWN,
        waiting_helps=True,
    ),
    Code.LAKE_DAMAGED: Entry(
        "The lake is not as the mirror wrote it",
        "Stop the mirror, check it with --repair, and start it: it writes those files again. Find"
        " out who else can write to the store.",
        LOST,
    ),
    # Questions.
    Code.BAD_FILTER: Entry(
        "The filter is not understood",
        "Correct what the message names. A test of a value is written like pressure.gt=5.",
        INVALID,
    ),
    Code.BAD_CURSOR: Entry(
        "The cursor does not continue this list",
        "Pass on the previous page's cursor unchanged, with the same question, or begin again.",
        INVALID,
    ),
    Code.BAD_PREDICTION: Entry(
        "The prediction is not well-formed",
        "Correct what the message names; docs/predictions.md describes the form.",
        INVALID,
    ),
    Code.NO_PREDICTION: Entry(
        "The twin holds no prediction that you may read",
        "Name the predictor and not its target, or ask the predictor's owner for access.",
        MISSING,
    ),
    # Proofs and the live stream.
    Code.PROOF_DIFFERS: Entry(
        "The mirror's tables contradict the ledger's proof",
        "Do not rely on this answer. Tell whoever runs the mirror to check its database.",
        LOST,
    ),
    Code.UPDATE_NOT_FOUND: Entry(
        "The twin has no update of that version",
        "Look the version up in the twin's history.",
        MISSING,
    ),
    Code.NO_OPEN_ALARM: Entry(
        "The twin has no such open alarm",
        f"Nothing was written. It may be closed already; {Step.LIST_ALARMS} shows the open ones.",
        MISSING,
    ),
    Code.CURSOR_CUT_OFF: Entry(
        "The cursor's block was cut off by a recovery, or belongs to another ledger",
        "Updates that you received may be void. Read the twins again, and stream from that height.",
        RANGE,
    ),
    # Logins and requests.
    Code.CROSS_SITE: Entry(
        "The request comes from another site",
        "Open the mirror at its own address. For your own page, start it with --allow-origin.",
        DENIED,
    ),
    Code.NOT_LOCAL: Entry(
        "An open mirror answers only its own machine",
        "Open it as localhost or 127.0.0.1. Behind a proxy, replace --open by --public-url.",
        DENIED,
    ),
    Code.MIRROR_EXPOSED: Entry(
        "A mirror that others can reach needs TLS and logins",
        "Give it a certificate and add a login (docs/operations/mirror.md), or let it"
        " listen on 127.0.0.1 without --require-login.",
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
        "Log in at /login. A program sends its token, or a name and password by HTTP Basic.",
        UNKNOWN_CALLER,
    ),
    Code.LOGIN_REFUSED: Entry(
        "The name or the password is wrong",
        "Try again, or ask the mirror's operator for a new password.",
        UNKNOWN_CALLER,
    ),
    Code.LINK_REFUSED: Entry(
        "This link does not log you in",
        "It is incomplete, out of date, or for another mirror. Copy the whole of a current link.",
        UNKNOWN_CALLER,
    ),
    Code.LOGIN_THROTTLED: Entry(
        "There were too many attempts to log in",
        "Wait a minute, and try again.",
        FULL,
        waiting_helps=True,
    ),
    Code.LOGIN_OVER_LIMIT: Entry(
        "This login asks more of the mirror than one login may",
        "Ask less often, close some pages, or give each program a login of its own.",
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
    Code.SIGNING_OFF: Entry(
        "This mirror signs for nobody",
        "Ask its operator to start it with --sign (docs/operations/signing.md), or post a"
        " transaction that you have signed (docs/rest.md).",
        DENIED,
    ),
    Code.LOGIN_CANNOT_SIGN: Entry(
        "This login or token only reads",
        "Ask the mirror's operator for one that was added with --sign.",
        DENIED,
    ),
    Code.IDENTITY_SHARED: Entry(
        "Another login or token signs as this identity, so the history could not tell them apart",
        "Give each person and application an identity of their own (docs/operations/signing.md).",
        EXISTS,
    ),
    Code.NO_SIGNING_KEY: Entry(
        "The mirror has no usable key of your identity",
        "Nothing was signed. Ask its operator to add the key (docs/operations/signing.md).",
        DENIED,
    ),
    Code.ADMIN_KEY_REFUSED: Entry(
        "The mirror does not sign as an admin",
        "Use a delegate, who can vote and approve. Or its operator names this admin with"
        " --allow-admin-key.",
        DENIED,
    ),
    Code.CONFIRMATION_OUTDATED: Entry(
        "The change is no longer the one that you confirmed",
        "Nothing was changed. Begin again, and check what is shown.",
        STATE,
    ),
    Code.FORM_INCOMPLETE: Entry("The form lacks something", "Nothing was signed.", INVALID),
    Code.VALUE_CHANGED: Entry(
        "Somebody else has changed this value meanwhile",
        "To replace it all the same, review your change again.",
        STATE,
    ),
    Code.IMPORT_STOPPED: Entry(
        "You stopped the import", "Import the file again to record the rest.", STATE
    ),
    Code.IDEMPOTENCY_KEY_REUSED: Entry(
        "This idempotency key was used for another request",
        "Repeat a request exactly as it was, and give each new one a new key.",
        INVALID,
    ),
    Code.IDEMPOTENCY_UNAVAILABLE: Entry(
        "The mirror cannot keep track of this request",
        "Repeat it later with the same key. Its operator should check the disk of its folder.",
        DOWN,
        waiting_helps=True,
    ),
    Code.SSO_FAILED: Entry(
        "The single sign-on did not succeed",
        "Try again. If it fails again, tell the mirror's operator.",
        UNKNOWN_CALLER,
    ),
    Code.SSO_NOT_MAPPED: Entry(
        "This mirror has no identity for you",
        "Send this message to the mirror's operator, or log in as somebody else.",
        DENIED,
    ),
    Code.SSO_UNAVAILABLE: Entry(
        "The mirror cannot use its provider of single sign-on",
        "Try again later, or use a password. The mirror's log has the reason.",
        DOWN,
        waiting_helps=True,
    ),
    Code.URL_NOT_FOUND: Entry(
        "The mirror has nothing at this address",
        "Check the address; /api/v1/openapi.json lists those of the REST interface.",
        MISSING,
    ),
}

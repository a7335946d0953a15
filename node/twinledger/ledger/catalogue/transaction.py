"""Errors about a transaction as a whole."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import EXISTS, FULL, INVALID, STATE, UNKNOWN_CALLER, Entry
from twinledger.ledger.catalogue.steps import Step

TRANSACTION: dict[Code, Entry] = {
    Code.MALFORMED: Entry(
        "The data is damaged or not in the expected format",
        "If it is a file, check that it is the right one and complete. A program builds the"
        " message as docs/formats describes and sends it unchanged.",
        INVALID,
    ),
    Code.UNKNOWN_FIELD: Entry(
        "The message holds a field that this ledger does not know",
        "Leave the field out, or wait until the consortium has upgraded to a version with it.",
        INVALID,
    ),
    Code.TOO_LARGE: Entry(
        "The transaction or the request is larger than it may be",
        "Send less at a time; keep big files elsewhere and record only their checksum (hash).",
        INVALID,
    ),
    Code.WRONG_CHAIN: Entry(
        "This is meant for another ledger",
        "Check that the profile and the node belong to the same ledger: their chain ids must"
        " match. A transaction must be signed again for this ledger, or sent to the one it names.",
        INVALID,
    ),
    Code.EXPIRED: Entry(
        "The transaction has expired, so it can never take effect",
        "Sign a new one with a later expiry; check that your clock is right.",
        STATE,
    ),
    Code.LIFETIME_TOO_LONG: Entry(
        "The transaction's expiry lies too far ahead",
        "Sign it again with an earlier expiry; the consortium's limit is max_lifetime_us from now.",
        INVALID,
    ),
    Code.UNKNOWN_SIGNER: Entry(
        "No such identity is registered with this key",
        "Ask an admin of the member to admit the identity, or sign with its registered key.",
        UNKNOWN_CALLER,
    ),
    Code.IDENTITY_REVOKED: Entry(
        "The identity was revoked",
        "Sign with another identity; a revocation is permanent.",
        UNKNOWN_CALLER,
    ),
    Code.WRONG_SIGNATURE_COUNT: Entry(
        "The transaction does not carry exactly one signature for each author",
        "Let every author that it names sign, in that order, and nobody else.",
        INVALID,
    ),
    Code.BAD_SIGNATURE: Entry(
        "A signature of an author or of a new key is not valid",
        "Sign again, and change nothing afterwards; docs/formats says exactly what a program "
        "must sign. A new key of an admin or a node needs a signature of its own: the key proof "
        f"that {Step.MAKE_KEY} shows.",
        UNKNOWN_CALLER,
    ),
    Code.UNKNOWN_SUITE: Entry(
        "The signature is of a kind that this ledger does not know",
        "Sign with Ed25519 (suite 1).",
        INVALID,
    ),
    Code.DUPLICATE: Entry(
        "This transaction has been executed before and takes no second effect",
        "Ask GetTransaction for its result; to do the same again, sign a new one.",
        EXISTS,
    ),
    Code.DUPLICATE_AUTHOR: Entry(
        "The transaction names an author twice",
        "Name each author once.",
        INVALID,
    ),
    Code.TOO_MANY_AUTHORS: Entry(
        "The transaction has more authors than the consortium allows",
        "Let fewer identities sign; one for each member is enough.",
        INVALID,
    ),
    Code.NO_OPERATIONS: Entry(
        "The transaction has no operations",
        "Put at least one operation into it.",
        INVALID,
    ),
    Code.TOO_MANY_OPERATIONS: Entry(
        "The transaction has more operations than the consortium allows",
        "Split it into several transactions.",
        INVALID,
    ),
    Code.UNKNOWN_OPERATION: Entry(
        "The operation is of a kind that this ledger does not know",
        "Give each operation exactly one of the kinds that docs/formats lists.",
        INVALID,
    ),
    Code.EXECUTION_FAULT: Entry(
        "The transaction ran into an unexpected error and changed nothing",
        "Please report it with the transaction's id: every node's log says what went wrong, and"
        " where.",
        INVALID,
    ),
    Code.BLOCK_FULL: Entry(
        "The block had no room left for the transaction, so it has had no effect yet",
        "Just wait: the nodes try again by themselves until it expires.",
        FULL,
        waiting_helps=True,
    ),
}

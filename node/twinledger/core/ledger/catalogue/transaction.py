"""Errors about a transaction itself, and about approvals, in which operations wait."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    EXISTS,
    FULL,
    INVALID,
    MISSING,
    STATE,
    UNKNOWN_CALLER,
    Entry,
    SpecialCase,
)
from twinledger.core.ledger.catalogue.steps import Step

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
    Code.PROTOCOL_TOO_OLD: Entry(
        "This needs a newer protocol version than the ledger has",
        f"The members must first vote for it: {Step.PROPOSE_PROTOCOL}. A devnet's members"
        f" vote at once with {Step.UPGRADE_DEVNET}.",
        STATE,
        special_case=SpecialCase(
            "upgrade_agreed",
            "which is agreed",
            f"Wait for that block, or make the blocks up to it with {Step.ACTIVATE_PROTOCOL}.",
        ),
    ),
    Code.BAD_REASON: Entry(
        "The reason is missing or too long",
        "Say why in at most 1,000 bytes. It stays on the ledger for ever.",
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

APPROVALS: dict[Code, Entry] = {
    Code.BAD_APPROVAL: Entry(
        "The approval is not well formed",
        "Name the members or identities who are to approve, and a lifetime of at most 30 days.",
        INVALID,
    ),
    Code.NOT_APPROVABLE: Entry(
        "This cannot be put up for approval",
        "An approval is one transaction without private values. Ask for it in such parts, or send "
        "it directly, with the signatures that it needs.",
        INVALID,
    ),
    Code.APPROVAL_TOO_LARGE: Entry(
        "The approval holds too much",
        "Ask for several smaller approvals.",
        INVALID,
    ),
    Code.TOO_MANY_APPROVALS: Entry(
        "Your member has as many open approvals as it may",
        f"Wait until some are decided, or withdraw some. {Step.LIST_APPROVALS} shows them.",
        STATE,
    ),
    Code.APPROVAL_NOT_FOUND: Entry(
        "No approval has this number, or you may not read it",
        f"See {Step.LIST_APPROVALS}.",
        MISSING,
    ),
    Code.APPROVAL_DIFFERS: Entry(
        "The approval is not the one that was read",
        f"Read it again with {Step.SHOW_APPROVAL}, and answer only if you agree with that.",
        STATE,
    ),
    Code.APPROVAL_CLOSED: Entry(
        "The approval was already executed, declined or withdrawn",
        f"{Step.SHOW_APPROVAL} shows who ended it. Ask again if it is still wanted.",
        STATE,
    ),
    Code.APPROVAL_EXPIRED: Entry(
        "The approval has expired",
        "Nothing was changed. Ask again if it is still wanted.",
        STATE,
    ),
    Code.APPROVAL_OUTDATED: Entry(
        "What the approval was asked for has changed meanwhile",
        "Nothing was changed. Have it withdrawn and asked for again, so that everybody sees what "
        "holds now.",
        STATE,
    ),
    Code.NOT_AN_APPROVER: Entry(
        "This identity is not asked for this approval",
        f"{Step.SHOW_APPROVAL} names who is. The asker and auditors never approve, and a device "
        "only if it is named.",
        DENIED,
    ),
}

"""Errors about identities and their keys."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    EXISTS,
    INVALID,
    MISSING,
    STATE,
    UNKNOWN_CALLER,
    Entry,
)
from twinledger.core.ledger.catalogue.steps import Step

IDENTITIES: dict[Code, Entry] = {
    Code.IDENTITY_EXISTS: Entry(
        "There is already an identity of this name, or there was one",
        "Choose another name; names are never used again.",
        EXISTS,
    ),
    Code.IDENTITY_NOT_FOUND: Entry(
        "There is no such identity",
        "Check the name. It has the form member/name, such as utility/admin.",
        MISSING,
    ),
    Code.MEMBER_NOT_FOUND: Entry(
        "The consortium has no such member",
        f"Check the name; {Step.SHOW_CONSORTIUM} lists the members.",
        MISSING,
    ),
    Code.BAD_IDENTITY: Entry(
        "The identity's name is not allowed",
        "Use member/name, each of 1 to 64 characters: letters A-Z and a-z, digits, '.', '_' and"
        " '-'.",
        INVALID,
    ),
    Code.BAD_KEY: Entry(
        "This is not a valid public key (Ed25519)",
        f"Give the public key exactly as {Step.MAKE_KEY} shows it.",
        INVALID,
    ),
    Code.BAD_ROLE: Entry(
        "The role is not known",
        "Use admin, delegate, operator, device or auditor.",
        INVALID,
    ),
    Code.LAST_ADMIN: Entry(
        "The identity is its member's last admin",
        "Admit another admin first: without one the member could never change anything again.",
        STATE,
    ),
    Code.TOO_MANY_ADMINS: Entry(
        "The member has as many admins as a member may have",
        "Revoke one that is no longer needed, or admit the identity as an operator.",
        STATE,
    ),
    Code.BAD_VALIDITY: Entry(
        "The identity's period of validity is not allowed",
        "Give a beginning that lies before the end. An admin can have neither.",
        INVALID,
    ),
    Code.IDENTITY_NOT_VALID: Entry(
        "The identity may not sign now: its validity has not begun or is over",
        "Ask an admin of the member for an identity that is valid now. The ledger's time counts,"
        " not your machine's.",
        UNKNOWN_CALLER,
    ),
}

"""Errors about private values and files: of their operations, and of the nodes that hold them."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    DOWN,
    EXISTS,
    FULL,
    INVALID,
    LOST,
    MISSING,
    STATE,
    Entry,
    SpecialCase,
)
from twinledger.core.ledger.catalogue.steps import Step

CONTENT: dict[Code, Entry] = {
    Code.BAD_CONTENT: Entry(
        "The private value or file is not allowed",
        "A private value has at most 64 KiB and a file at most 16 GiB. Its path begins with"
        " reported/, desired/ or file/.",
        INVALID,
    ),
    Code.CONTENT_NOT_FOUND: Entry(
        "The twin has no such private value or file",
        "Check the name; reading the twin lists what it has.",
        MISSING,
    ),
    Code.CONTENT_ERASED: Entry(
        "The private value or file has been erased",
        "It cannot be brought back; the twin's history says who erased it and when. Set or attach"
        " a new one if it is needed.",
        STATE,
    ),
    Code.CONTENT_REPEATED: Entry(
        "This version of the private value or file is in the ledger already",
        "To store the same bytes as a new version, set or attach them again.",
        EXISTS,
    ),
    Code.NOT_A_READER: Entry(
        "This identity is not among the readers of the private value or file",
        "Ask its owner to share it with you. A new reader gets the newest version and later ones.",
        DENIED,
    ),
    Code.READERS_DIFFER: Entry(
        "You did not name the present readers of the private value, file or series",
        "Name the present readers, or change them first with"
        f" {Step.SHARE_CONTENT} or {Step.UNSHARE_CONTENT}.",
        STATE,
    ),
    Code.BAD_READERS: Entry(
        "The readers are not allowed",
        "Name 1 to 32 members or identities that exist, as member:NAME or identity:MEMBER/NAME,"
        f" each once; {Step.SHOW_CONSORTIUM} lists the members. What everyone may read is an"
        " ordinary property.",
        INVALID,
    ),
    Code.READER_LEFT: Entry(
        "The reader's member is not in the consortium any more",
        "Leave that reader out. It gets nothing new, and nobody can make it delete what it has.",
        STATE,
    ),
    Code.PROPERTY_IS_PRIVATE: Entry(
        "The write could publish a private value",
        "Set it for its readers, or use another name. --public, or the option public in a program,"
        " publishes a sample of that name, or a value for a path that was erased. If the"
        " transaction is in a block, every member can see its values.",
        STATE,
        special_case=SpecialCase(
            "new_name",
            "is new, and its twin has private data",
            "Check its name. To keep it private, name its readers (--for, readers). To show it to"
            " every member for ever, declare it public (--public, public).",
        ),
    ),
    Code.PROPERTY_IS_PUBLIC: Entry(
        "The property is public, and cannot be private as well",
        "Use another name, or delete the public property first. Its old values stay in the"
        " history for every member.",
        STATE,
    ),
    Code.TOO_MUCH_CONTENT: Entry(
        "The twin has too many private values and files",
        "Use a name again, or use another twin. Erased ones count too.",
        STATE,
    ),
}

HOLDERS: dict[Code, Entry] = {
    Code.CONTENT_MISMATCH: Entry(
        "The bytes are not those that the ledger vouches for",
        "Do not use them. If a node sent them, tell its operator and ask another holder; if they"
        " are from a file, check that it is the right one and has not changed.",
        LOST,
    ),
    Code.CONTENT_UNAVAILABLE: Entry(
        "No holder can deliver the private value or file now",
        f"Try again later; {Step.CONTENT_STATUS} says which members have it.",
        DOWN,
        waiting_helps=True,
    ),
    Code.PRIVACY_NEEDS_TLS: Entry(
        "These nodes run without TLS, so they could keep nothing private",
        "For private values, files and series, start a devnet without --insecure.",
        STATE,
    ),
    Code.CONTENT_LOST: Entry(
        "No member of the consortium has the private value or file any more",
        "Restore a holder's backup, or ask whoever kept a copy to set or attach it again.",
        LOST,
    ),
    Code.ERASURE_UNCONFIRMED: Entry(
        "The destruction of the private data is not confirmed",
        f"Ask the holders to start their nodes and mirrors; {Step.CONTENT_STATUS} shows who owes a"
        " confirmation.",
        STATE,
    ),
    Code.HOLDER_REFUSED: Entry(
        "Too few holders stored the private value or file, so nothing was changed",
        "Try again when they can take it, or accept a single copy for now with --copies 1.",
        STATE,
        waiting_helps=True,
    ),
    Code.CONTENT_QUOTA: Entry(
        "The node holds as much from this member as its operator allows",
        "Erase private values or files that are not needed, or ask the operator to raise the"
        " quota.",
        FULL,
    ),
    Code.CONTENT_DISK_FULL: Entry(
        "The node has no room for more private values and files",
        "Its operator must free or add disk space. The rest of the ledger goes on.",
        FULL,
        waiting_helps=True,
    ),
    Code.CONTENT_DAMAGED: Entry(
        "The node's copy of a private value or file is damaged",
        "Try again later: the node fetches it from another holder. Its operator should check the"
        " disk.",
        LOST,
        waiting_helps=True,
    ),
}

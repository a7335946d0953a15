"""Errors about peers, and faults that stop or limit a node."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DENIED,
    EXISTS,
    FULL,
    INTERNAL,
    INVALID,
    LOST,
    MISSING,
    STATE,
    UNKNOWN_CALLER,
    Entry,
)
from twinledger.core.ledger.catalogue.steps import Step

NODE: dict[Code, Entry] = {
    Code.PEER_UNKNOWN: Entry(
        "The node that called is not one of this consortium's",
        "If it was replaced or its member removed, stop it for good. If it is new, check that its"
        " admission has passed, and that it was set up with this ledger's files.",
        DENIED,
    ),
    Code.PEER_MISMATCH: Entry(
        "The other node is not the one it claims to be, or belongs to another ledger",
        "Check the addresses and the genesis files of both nodes.",
        DENIED,
    ),
    Code.PEER_REGRESSED: Entry(
        "The other node has lost data it had confirmed: its disk was wiped or rolled back",
        "It must not take part any more: stop it, and have its member replace it "
        "(docs/operations/replace.md).",
        DENIED,
    ),
    Code.PEER_CERTIFICATE: Entry(
        "The other node's TLS certificate is not that of the node it claims to be",
        f"Compare the node's certificate with the one on the ledger; {Step.ROTATE_CERTIFICATE} "
        "records a new one.",
        UNKNOWN_CALLER,
    ),
    Code.SHUT_OUT: Entry(
        "The operator of that node has blocked all messages from this member",
        f"Ask its member why. Only its operator can undo it: {Step.UNDO_SHUT_OUT}.",
        DENIED,
    ),
    Code.NOT_LEADING: Entry(
        "This node is not the leader, the one that puts changes in order",
        f"Ask the node that leads; {Step.NODE_STATUS} names it.",
        STATE,
    ),
    Code.TRANSFER_FAILED: Entry(
        "Leadership was not handed over",
        "The leader is unchanged. Check that the other node is up, has finished joining and keeps"
        " up; then try again.",
        STATE,
        waiting_helps=True,
    ),
    Code.DATA_DAMAGED: Entry(
        "The node's data is damaged",
        "Do not start it on this data: keep the folder for inspection, and replace the node "
        "(docs/operations/replace.md).",
        LOST,
    ),
    Code.DATA_MISSING: Entry(
        "The node's data folder is missing or empty",
        "If the path is wrong or the disk is not mounted, correct that. If the data is lost, the "
        "node has forgotten what it signed and must never run again, also not from a copy: replace "
        "it by a new node (docs/operations/replace.md).",
        LOST,
    ),
    Code.DIVERGED: Entry(
        "This node's copy of the ledger differs from the one that the members signed",
        "Keep the folder for inspection. The node has signed its own copy, so its signing key"
        " must not be used again: its member replaces the node, with new keys"
        " (docs/operations/replace.md).",
        LOST,
    ),
    Code.NODE_REMOVED: Entry(
        "The node is no longer on the ledger: it was replaced, or its member was removed",
        "Stop it for good; it can never take part again. Move or destroy the private values and"
        " files that it holds (docs/operations/content.md).",
        STATE,
    ),
    Code.DATA_IN_USE: Entry(
        "Another process uses the node's data",
        "Stop the node that runs in this folder. A second node needs a data folder of its own.",
        STATE,
    ),
    Code.DISK_FULL: Entry(
        "The disk is full",
        "Make room on the disk and start the node again.",
        FULL,
        waiting_helps=True,
    ),
    Code.DISK_FAILED: Entry(
        "The disk failed",
        "Check the disk before starting the node again.",
        LOST,
    ),
    Code.OUT_OF_FILES: Entry(
        "The process may open no more files",
        "Raise the limit of open files (LimitNOFILE, ulimit -n). Nothing is wrong with the disk.",
        FULL,
        waiting_helps=True,
    ),
    Code.PROTOCOL_UNKNOWN: Entry(
        "The members agreed on a protocol version that this program does not know",
        "Install a version of twinledger that knows it, and start the node or the client again.",
        STATE,
    ),
    Code.NODES_NOT_READY: Entry(
        "The ledger would stop, because too few nodes are ready for the new protocol",
        "Have those nodes upgraded and running first, or add --force if they will be in time.",
        STATE,
    ),
    Code.ADDRESS_UNUSABLE: Entry(
        "The new address would not lead to the node",
        "Nothing was sent. Correct the address, or add --force if it will lead to this node.",
        STATE,
    ),
    Code.IDENTITY_NEEDED: Entry(
        "Revoking the identity could freeze what a sign-off guards",
        "Nothing was sent. Lift or change that sign-off first, while the identity can still sign."
        " If its key is lost or stolen, rotate the key instead. To revoke it all the same, add"
        " --force (force=True).",
        STATE,
    ),
    Code.SNAPSHOT_INVALID: Entry(
        "The snapshot (a saved copy of the ledger's data) is damaged or does not match its"
        " description",
        "Nothing of it was installed. Take it from another node or another backup.",
        LOST,
    ),
    Code.BACKUP_INVALID: Entry(
        "The backup is damaged or not the one it should be",
        "Nothing was restored. Take another backup, or let the node join again.",
        LOST,
    ),
    Code.BACKUP_LACKS_CONTENT: Entry(
        "The backup would lack the node's private values, files and series",
        "Nothing was saved. Run the command on the node's machine with --content NODE_TOML, or"
        " leave them out with --no-content.",
        STATE,
    ),
    Code.SNAPSHOT_GONE: Entry(
        "This node no longer has that snapshot (a saved copy of the ledger's data)",
        "Ask it for its newest one; a node that catches up does so by itself.",
        MISSING,
    ),
    Code.FORMAT_UNKNOWN: Entry(
        "The data was written in a format this version does not know",
        "Start the version that wrote it, or a newer one. Data from before release 1.0 cannot be "
        "used: found the ledger again, or make a new devnet in another folder. From a data folder "
        "of format 1, scripts/export_format_1.py writes an archive that the new ledger can import.",
        STATE,
    ),
    Code.CONFIG_INVALID: Entry(
        "A file, folder or setting cannot be used",
        "Check the one that the message names, correct it, and try again.",
        INVALID,
    ),
    Code.GENESIS_INVALID: Entry(
        "The genesis file, which founds the ledger, cannot be used",
        "Check the file's name. If it is right, get an exact copy from another member.",
        INVALID,
    ),
    Code.GENESIS_MISMATCH: Entry(
        "The data belongs to another ledger than the genesis file",
        "Use the genesis file that this data was made with, or an empty data folder.",
        STATE,
    ),
    Code.GENESIS_DOUBLED: Entry(
        "Two parts of the genesis file have the same name or key",
        "Let one of the two members make another join file, and begin a new genesis file.",
        INVALID,
    ),
    Code.GENESIS_ALTERED: Entry(
        "A signature does not fit the genesis file: it was altered after it was signed",
        "Get the file again from the member who signed it, and compare the chain ids.",
        INVALID,
    ),
    Code.GENESIS_NOT_SIGNED: Entry(
        "The genesis file lacks the signature of a member",
        f"Let an admin of that member run {Step.SIGN_GENESIS}, and use or merge the signed file.",
        STATE,
    ),
    Code.GENESIS_SIGNED_TWICE: Entry(
        "The genesis file has two signatures of one admin",
        "One is enough: remove one of the two lines.",
        EXISTS,
    ),
    Code.GENESIS_UNKNOWN_SIGNER: Entry(
        "The genesis file is signed by somebody whom it does not name as an admin",
        "Sign with the key of an admin whom the file names; remove the other line.",
        INVALID,
    ),
    Code.GENESIS_SEALED: Entry(
        "The genesis file is signed, so nothing can be added to it",
        f"Begin a new file with {Step.CREATE_GENESIS}, add every member, then sign.",
        STATE,
    ),
    Code.KEY_EXPOSED: Entry(
        "The key file can be read by other users of this machine",
        "Run chmod 600 on it (on Windows, the command in the message), or mount a Secret with mode"
        " 0440 and an fsGroup; when others may have read it, use a new key.",
        STATE,
    ),
    Code.KEY_LOCKED: Entry(
        "The key file is protected by a passphrase, and the right one was not given",
        "Set TWINLEDGER_PASSPHRASE or TWINLEDGER_PASSPHRASE_FILE, or run the command in a"
        " terminal to be asked for it.",
        STATE,
    ),
    Code.KEY_MISSING: Entry(
        "A key file of the node is missing",
        "Put the file back if you have a copy. Otherwise give the node new keys "
        "(docs/operations/rotate.md), or replace it if its transport key is lost "
        "(docs/operations/replace.md).",
        STATE,
    ),
    Code.KEY_MISMATCH: Entry(
        "The node's keys are not the ones that the ledger has for it",
        f"Restore the keys that the ledger has for it; if lost: {Step.ROTATE_SIGNING_KEYS}.",
        STATE,
    ),
    Code.ADDRESS_IN_USE: Entry(
        "Another process listens on the address",
        "Stop it, or choose another address: for a node in its configuration, for a mirror with "
        "--listen.",
        STATE,
    ),
    Code.INTERNAL: Entry(
        "The program ran into an unexpected error",
        "Please report it as a fault of the program, and keep the node's log and data.",
        INTERNAL,
    ),
}

"""Errors about the client's own side, and those of its imports and exports."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import (
    DOWN,
    EXISTS,
    INVALID,
    MISSING,
    STATE,
    UNKNOWN_CALLER,
    Entry,
)
from twinledger.core.ledger.catalogue.steps import Step

CLIENT: dict[Code, Entry] = {
    Code.RULE_READS_SERIES: Entry(
        "A rule would not see the samples of a private series",
        "Nothing was sent. For a rule the series is missing: it neither rejects its samples nor"
        " acts on them, and a requirement that needs it rejects every update of its twin. If that"
        " is what you want, add --ignore-rules, or the option ignore_rules in a program.",
        STATE,
    ),
    Code.APPROVAL_NOT_NEEDED: Entry(
        "No approval was asked for, because none is needed",
        "Nothing was sent. Do it without --ask, or name who is to approve it with --approver.",
        INVALID,
    ),
    Code.NO_LEDGER_NAMED: Entry(
        "The command does not say which ledger to use",
        "Add --profile with the profile file that your admin gave you, or --devnet with the folder"
        " of a trial ledger; TWINLEDGER_PROFILE or TWINLEDGER_DEVNET sets it for all commands. To"
        f" start a trial ledger: {Step.START_DEVNET}.",
        STATE,
    ),
    Code.CONNECTION_LOST: Entry(
        "The node could not be reached, or the connection broke",
        "Check that the node runs and that its address is right, or name another node. Sending"
        " the same signed transaction again is always safe.",
        DOWN,
        waiting_helps=True,
    ),
    Code.NODE_NOT_TRUSTED: Entry(
        "Another member's node could get a private value by denying that it is private",
        "Nothing was sent. Reach your own member's node, or name a member that may see all your"
        ' values at the top of the profile: trust = ["MEMBER"].',
        STATE,
    ),
    Code.TLS_REQUIRED: Entry(
        "The node takes only encrypted connections (TLS), and this one is not",
        "Name a profile with the node's certificate instead of an address alone.",
        UNKNOWN_CALLER,
    ),
    Code.TLS_MISSING: Entry(
        "The node does not encrypt connections (TLS), and this side expects it to",
        "Check the address; a devnet made with --insecure has a profile that says so.",
        UNKNOWN_CALLER,
    ),
    Code.CERTIFICATE_MISMATCH: Entry(
        "The node's TLS certificate is not the expected one, so it may be another machine",
        "Check the address; if the node has a new certificate, get a fresh profile.",
        UNKNOWN_CALLER,
    ),
    Code.CERTIFICATE_REFUSED: Entry(
        "The other node does not accept this node's TLS certificate",
        "Record the certificate on the ledger; if that is done, wait until the other node has"
        " caught up.",
        UNKNOWN_CALLER,
    ),
    Code.MISSING_EXTRA: Entry(
        "A part of twinledger that this needs is not installed",
        "Install it as the message says.",
        STATE,
    ),
    Code.PLUGIN_FAILED: Entry(
        "A plug-in cannot be loaded",
        "Install its package again, or uninstall it. Until then its format or connector is "
        "missing. Without a format nothing is erased or unshared, since it may keep a copy.",
        STATE,
    ),
    Code.PLATFORM_UNSUPPORTED: Entry(
        "This does not run on this operating system",
        "Use Linux, or the container image twinledger, which scripts/deploy/Dockerfile builds.",
        STATE,
    ),
    Code.NO_SUCH_NODE: Entry(
        "There is no such node",
        f"Choose one that the message lists. {Step.SHOW_CONSORTIUM} lists all; one that came later"
        " needs a fresh profile.",
        MISSING,
    ),
    Code.STILL_RUNNING: Entry(
        "Nodes of this devnet's ledger still run, in other folders",
        "If this folder is a copy, take down the original; otherwise end these processes.",
        STATE,
    ),
    Code.NOT_DRAINED: Entry(
        "The node is not safe to stop yet",
        "If other nodes are down, have them started first. Ask again, or put it back into service "
        f"with {Step.UNDO_DRAIN}.",
        STATE,
    ),
    Code.KEY_UNAVAILABLE: Entry(
        "The agent or device that holds your key cannot sign",
        "No node is at fault. Start or unlock ssh-agent and add the key, or connect the PKCS#11"
        " token; see docs/operations/keys.md.",
        STATE,
        waiting_helps=True,
    ),
    Code.KEY_UNSUITABLE: Entry(
        "This key cannot be used for an identity",
        "Name exactly one Ed25519 key, and give each identity its own; see"
        " docs/operations/keys.md.",
        INVALID,
    ),
    Code.PIN_REFUSED: Entry(
        "The PKCS#11 token was not unlocked",
        "Check the PIN before you try again, because a few wrong ones lock a token. It comes from"
        " TWINLEDGER_PASSPHRASE or TWINLEDGER_PASSPHRASE_FILE, or else from a prompt.",
        STATE,
    ),
}

EXCHANGE: dict[Code, Entry] = {
    Code.FILE_UNREADABLE: Entry(
        "The file cannot be read",
        "Check that the file is complete and of the expected kind, or save it again. Nothing was"
        " recorded.",
        INVALID,
    ),
    Code.FILE_AMBIGUOUS: Entry(
        "The file can be read in more than one way",
        "Add the option that the message names. Nothing was recorded.",
        INVALID,
    ),
    Code.FILE_TOO_LARGE: Entry(
        "The file exceeds a limit",
        "Split the file, or remove the part that the message names. Nothing was recorded.",
        INVALID,
    ),
    Code.IMPORT_REFUSED: Entry(
        "Some of the data cannot be imported",
        "Correct it, or add --skip-refused to import the rest. Nothing was recorded.",
        INVALID,
    ),
    Code.IMPORT_CONFLICT: Entry(
        "The import has other values for the same times or properties",
        "Add --correct --reason TEXT if the recorded samples are wrong, or --on-conflict skip to"
        " leave the new values out. --on-conflict write replaces properties, and adds samples"
        " beside the recorded ones. Only that brings back a withdrawn sample; --correct does not."
        " Nothing was recorded.",
        EXISTS,
    ),
    Code.SAMPLE_AMBIGUOUS: Entry(
        "The series has several values for this time",
        "Say which one is wrong, with --old VALUE (old= in Python). Nothing was changed.",
        INVALID,
    ),
    Code.SAMPLES_NEEDED: Entry(
        "A correction needs all samples of its hour, and their blocks are pruned",
        "Give a copy of them with --samples FILE (samples= in Python): the file that was imported,"
        " an export, or a mirror's CSV. It is checked against the ledger. Nothing was changed.",
        STATE,
    ),
    Code.OLD_SAMPLES_WOULD_COMMAND: Entry(
        "Old samples would make a rule command a machine now",
        "They were not sent. Leave them out, or have the owner disable the rule meanwhile. If the"
        " machine should act on them today, add --allow-commands, or the option allow_commands in a"
        " program.",
        STATE,
    ),
    Code.WRONG_CLASS: Entry(
        "The generated class cannot hold this",
        "Use the class of the twin's model, generate it again, or read through ledger.twins.",
        STATE,
    ),
    Code.IMPORT_INCOMPLETE: Entry(
        "The import recorded only a part of the data",
        "Remove the cause, and run the same import again. It skips what is already recorded.",
        STATE,
    ),
    Code.EXPORT_FAILED: Entry(
        "The export could not be written",
        "Remove the cause, and export again. No partial file was left.",
        STATE,
    ),
}

"""Errors about the client's own side."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DOWN, MISSING, STATE, UNKNOWN_CALLER, Entry
from twinledger.ledger.catalogue.steps import Step

CLIENT: dict[Code, Entry] = {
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
}

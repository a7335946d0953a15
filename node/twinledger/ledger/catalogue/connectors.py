"""Errors of connectors and of their outbox."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DOWN, FULL, LOST, STATE, Entry

CONNECTORS: dict[Code, Entry] = {
    # The outbox.
    Code.OUTBOX_IN_USE: Entry(
        "Another connector uses this outbox",
        "Stop that connector, or give each connector a file of its own.",
        STATE,
    ),
    Code.OUTBOX_FOREIGN: Entry(
        "The outbox belongs to another identity or another ledger",
        "Use the key and the profile that it was made with, or name a new file.",
        STATE,
    ),
    Code.OUTBOX_INVALID: Entry(
        "The file is not an outbox, or is damaged",
        "Check the path. If the file is damaged, move it away together with its -wal file, and "
        "start the connector again; readings that waited in it are not sent.",
        LOST,
    ),
    Code.OUTBOX_UNWRITABLE: Entry(
        "The outbox cannot be written",
        "Check that its folder exists, that this user may write there, and that the disk has room. "
        "A running connector takes no readings meanwhile, and continues by itself.",
        DOWN,
        waiting_helps=True,
    ),
    Code.OUTBOX_FULL: Entry(
        "The outbox is full, so new readings must wait at their source",
        "If the ledger is down, start it. Otherwise send fewer readings, or raise max_bytes. The "
        "outbox drops nothing, but the source may.",
        FULL,
        waiting_helps=True,
    ),
    Code.READINGS_DELAYED: Entry(
        "Readings do not reach the ledger now",
        "If this lasts, check the nodes and the network. The readings wait in the outbox, and are "
        "sent as soon as the ledger takes them.",
        DOWN,
        waiting_helps=True,
    ),
    Code.READING_UNCERTAIN: Entry(
        "The nodes no longer know whether these readings were recorded, and this identity cannot "
        "read it from their twins' history",
        "They are set aside. Look for them on the ledger with an identity that may read the twin, "
        "and retry uncertain readings only if they are missing.",
        STATE,
    ),
    Code.READINGS_DISCARDED: Entry(
        "The outbox has no room for more rejected readings, and discards the oldest",
        "Remove the causes of the rejections, and retry the readings that are left.",
        LOST,
    ),
}

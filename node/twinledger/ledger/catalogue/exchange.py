"""Errors of imports and exports."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import EXISTS, INVALID, STATE, Entry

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
        "Add --on-conflict skip to leave them out. --on-conflict write replaces properties, and"
        " adds samples beside the recorded ones. Nothing was recorded.",
        EXISTS,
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

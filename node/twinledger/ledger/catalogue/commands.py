"""Errors about commands to devices, and their answers."""

from twinledger.ledger.catalogue.codes import Code
from twinledger.ledger.catalogue.entry import DENIED, INVALID, MISSING, STATE, Entry

COMMANDS: dict[Code, Entry] = {
    Code.BAD_COMMAND: Entry(
        "The request or answer is not allowed",
        "Give an error a text. Keep large content elsewhere, and send its address or hash.",
        INVALID,
    ),
    Code.DEADLINE_PASSED: Entry(
        "The command's deadline had passed when it reached the ledger",
        "Send it again with more time. If that fails too, check this machine's clock.",
        STATE,
    ),
    Code.DEADLINE_TOO_FAR: Entry(
        "The command's deadline is more than a day ahead",
        "Choose an earlier one. For what may wait longer, set a desired property.",
        INVALID,
    ),
    Code.TOO_MANY_COMMANDS: Entry(
        "Too many commands to this twin are waiting for an answer",
        "Send it again when one of them is answered or has expired.",
        STATE,
    ),
    Code.COMMAND_NOT_FOUND: Entry(
        "The twin has no request with this name and number",
        "Check both. A twin drops old requests, and all when it is transferred; its history has"
        " them.",
        MISSING,
    ),
    Code.COMMAND_ANSWERED: Entry(
        "The request has been answered already",
        "Do not carry it out again. The first answer stands; the twin's history has it.",
        STATE,
    ),
    Code.COMMAND_EXPIRED: Entry(
        "The answer came after the request's deadline",
        "If the device has acted, report the effect in a property. Ask the sender for more time.",
        STATE,
    ),
    Code.WRONG_DEVICE: Entry(
        "This identity cannot answer the command",
        "Use an identity with the role device that may write at the command's path; if the request"
        " names a device, that one.",
        DENIED,
    ),
}

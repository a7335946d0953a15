"""Errors about custody: the ledger's, and those with which a client stops before it signs."""

from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.entry import INVALID, STATE, Entry
from twinledger.core.ledger.catalogue.steps import Step

CUSTODY: dict[Code, Entry] = {
    Code.NOT_CUSTODIAN: Entry(
        "Another member has the twin",
        f"Only its custodian can hand it over; {Step.SHOW_CUSTODY} says who that is.",
        STATE,
    ),
    Code.BAD_HAND_OVER: Entry(
        "The hand-over cannot take place as it is described",
        "Check the receiver and the parts, and hand the twin over again.",
        INVALID,
    ),
    Code.BAD_HAND_OVER_TIME: Entry(
        "The twin cannot have changed hands at that time",
        "Give a time between the last hand-over and now, or give none.",
        INVALID,
    ),
}

HANDING_OVER: dict[Code, Entry] = {
    Code.HAND_OVER_PENDING: Entry(
        "The twin is being handed over already",
        "Have the receiver answer that approval, or withdraw it first.",
        STATE,
    ),
    Code.PARTS_UNDECIDED: Entry(
        "The twin contains other twins",
        "Hand them over too with --with-parts, or keep them with --without-parts. A program sets"
        " with_parts.",
        STATE,
    ),
    Code.ALARM_UNSEEN: Entry(
        "There is an alarm that you have not seen",
        "Nothing was signed. Read the approval again. Then accept it, with a reservation if you"
        " have one, or decline it.",
        STATE,
    ),
}

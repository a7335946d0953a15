"""The page to which a label leads: it opens the hand-over that waits, or else the twin."""

from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import capital
from twinledger.mirror.approvals import queries
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.pages.acting import offers
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.web.label_address import twin_of_label

PATH: Final = "/scan"
_EXAMINED_MAX: Final = 20


def _twin_id(text: str) -> str:
    """Returns the twin that a label's address, an id or an own name stands for; else nothing."""
    if "://" in text:
        return twin_of_label(text) or ""
    try:
        return escape_twin_id(text)
    except LedgerError:
        return ""


def target(view: View, twin_id: str) -> str:
    """Returns the address to go to; nothing for a hidden twin and a missing one alike."""
    for each in queries.page(view, waiting=True, twin_id=twin_id, limit=_EXAMINED_MAX).items:
        if offers.question(view, queries.get(view, each.number)):
            return f"/approvals/{each.number}"
    with suppress_codes(Code.TWIN_NOT_FOUND):
        return elements.address(f"/twins/{view.twin(twin_id).twin_id}")
    return ""


async def show(visit: Visit) -> None:
    """Fills the page. Its parameter `twin` is an id, or the address on a label."""

    def draw(address: str) -> None:
        if address:
            visit.go_to(address)
            elements.link(f"Open {twin_id}", address)
            return
        elements.alarm(
            f"Nobody offers {twin_id} to {capital(member_of(visit.identity))}.",
            "Ask whoever has it to hand it over to your company. This page then opens the offer.",
        )

    text = visit.parameter("twin")
    frame.heading("Take over an item", "Scan its label with your camera, or enter it here.")
    with elements.card(classes="stack narrow"):
        if twin_id := text and _twin_id(text):
            await visit.show(Region("the offer", lambda: visit.ask(target, twin_id), draw))
        elif text:
            advice = "Enter the id that is printed on the item."
            elements.alarm("That is neither an id nor the address on a label.", advice)
        with elements.form(PATH, "entering stack"):
            field = elements.field("The item's id, or the address on its label", "twin")
            field.set(required=True, maxlength=1_000, autocomplete="off", autocapitalize="none")
            field.set(autofocus=not text)
            forms.decision("Open")

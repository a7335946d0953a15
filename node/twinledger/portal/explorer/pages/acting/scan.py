"""The page that a scanned label opens. It leads to a pending hand-over, or else to the twin."""

import re
from typing import Final
from urllib.parse import unquote, urlsplit

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.ledger.names import TwinId, member_of
from twinledger.core.proofs.wording.phrases import capital
from twinledger.mirror.approvals import queries
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.pages.acting import offers
from twinledger.portal.explorer.visit import Region, Visit

PATH: Final = "/scan"
_EXAMINED_MAX: Final = 20

_ADDRESS_LENGTH_MAX: Final = 1_000
_LABEL_PATH: Final = re.compile(r"/p/([^/]+)/[A-Za-z2-7]{16}(?:\.json|\.proof)?/?\Z")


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
    for approval in queries.page(view, waiting=True, twin_id=twin_id, limit=_EXAMINED_MAX).items:
        if offers.question(view, queries.get(view, approval.number)):
            return f"/approvals/{approval.number}"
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
            field.set(
                required=True,
                maxlength=_ADDRESS_LENGTH_MAX,
                autocomplete="off",
                autocapitalize="none",
            )
            field.set(autofocus=not text)
            forms.decision("Open")


def twin_of_label(address: str) -> TwinId | None:
    """Returns the id of the twin that a scanned address names; None for any other text.

    A label of any company has the address ``BASE/p/TWIN/CODE``, which ``portal.public.addresses``
    makes. This opens nothing and cannot check the code. Anybody can print a label for any id, so
    the result proves nothing and must give no right.
    """
    if len(address) > _ADDRESS_LENGTH_MAX:
        return None
    try:
        end = _LABEL_PATH.search(urlsplit(address.strip()).path)
        return names.twin_id(unquote(end[1])) if end else None
    except LedgerError, ValueError:
        return None

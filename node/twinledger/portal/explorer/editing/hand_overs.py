"""The forms that hand a twin's physical item over, and that report it lost."""

import secrets
from functools import partial
from typing import Final

from twinledger.client.internal.writing import HandOverRequest
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.content.reference import FILE
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import capital, plural
from twinledger.core.queries.handing_over import CONTAINS
from twinledger.core.twins.access import CUSTODY_FILES
from twinledger.mirror.reading import consortium, twins
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import closing, forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.acting.uploads import FileField, Upload
from twinledger.portal.explorer.editing import inputs
from twinledger.portal.explorer.editing.entries import Entry
from twinledger.portal.explorer.editing.shapes import Shape
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.actions import custody
from twinledger.portal.signing.actions.twins import attach
from twinledger.portal.signing.signer import Result
from twinledger.portal.web.headers import PICTURES
from twinledger.portal.web.principals import signing_of

_PARTS: Final = {"with": "go with it", "without": "stay behind"}


def _choices(view: View, twin_id: str, giver: str) -> tuple[str, dict[str, str], int]:
    """Returns a twin's owner, the members that can take it, and the number of its parts."""
    twin = twins.get(view.briefly(), twin_id)
    others = [
        str(member.name) for member in consortium.current(view).members if member.name != giver
    ]
    parts = sum(link.name == CONTAINS for link in twin.outgoing)
    return twin.owner, {other: other for other in others}, parts


def _time_field(visit: Visit, label: str, default: str) -> Entry:
    entry = Entry("time", Shape("dateTime", label), inputs.locale_of(visit))
    with elements.line():
        inputs.add(entry)
        elements.note(default)
    return entry


def _time(entry: Entry, fields: forms.Fields) -> Timestamp | None:
    time = entry.read(fields)
    return time if isinstance(time, Timestamp) else None


async def open_form(visit: Visit, twin_id: str, giver: str) -> None:
    """Opens the form of a hand-over; for the owner that of a take-over, in the giver's place."""

    async def submit(fields: forms.Fields) -> None:
        if (receiver := fields.get("member", "")) not in members:
            raise inputs.incomplete_form("choose who takes it")
        note = forms.one_line(fields.get("reason", ""))
        with_parts = fields.get("parts") == "with"
        request = HandOverRequest(
            twin_id, receiver, _time(time, fields), note, with_parts if parts else None
        )
        if upload := await photo.read():
            await _attach_first(visit, request, upload, {owner, giver, receiver})
        else:
            await _confirm(visit, request)

    own = member_of(visit.identity)
    with forms.dialog(visit, f"Hand over {twin_id}" if own == giver else f"Take over {twin_id}"):
        owner, members, parts = await visit.ask(_choices, twin_id, giver)
        if not members:
            elements.empty("There is no other member.")
            return
        if own != giver:
            elements.line(f"The record will say that {capital(giver)} did not sign.", "attention")
        with inputs.form(submit):
            options = {"": "(choose)", **members}
            forms.select("Who takes it", "member", options, own).set(required=True)
            if parts:
                forms.select(f"Its {plural(parts, 'part')}", "parts", _PARTS, "with")
            time = _time_field(visit, "Time", "Leave it empty for the moment of accepting.")
            forms.reason_area("Note (optional), which every member can read").set(rows=2)
            label = "Photo (optional), for you, the receiver and the owner"
            photo = FileField(visit, label, accept=",".join(PICTURES))


async def _confirm(visit: Visit, request: HandOverRequest, photo: str = "") -> None:
    title = f"Hand {request.twin_id} over to {capital(request.receiver)}?"
    verb = "Offer it"
    if request.receiver == member_of(visit.identity):
        title = f"Take over {request.twin_id}?"
        verb = "Take it over"
    await confirm(visit, title, custody.hand_over(visit.identity, request, photo), verb=verb)


async def _attach_first(
    visit: Visit, request: HandOverRequest, photo: Upload, readers: set[str]
) -> None:
    """A hand-over names the version of its photo, so that needs a transaction of its own."""

    async def then(_result: Result) -> None:
        await _confirm(visit, request, name)

    if photo.media_type not in PICTURES or not photo.content:
        detail = f"{photo.name} is no photo; choose a JPEG, PNG, WebP, AVIF or GIF"
        raise LedgerError(Code.BAD_REQUEST, detail)
    signer, actor = signing_of(visit.request)
    # Draft the hand-over first, so that a refused one leaves no file behind.
    await signer.draft(actor, custody.hand_over(actor.identity, request))
    # A name of its own, since a version that others may read must not be replaced.
    path = f"{CUSTODY_FILES}/photo-{secrets.token_hex(4)}.{photo.media_type.partition('/')[2]}"
    name = path.removeprefix(f"{FILE}/")
    subjects = [f"member:{reader}" for reader in sorted(readers)]
    action = attach(
        request.twin_id, photo.content, name=name, media_type=photo.media_type, readers=subjects
    )
    title = "Attach the photo? (Step 1 of 2)"
    details = partial(closing.preview, photo)
    await confirm(visit, title, action, verb="Attach it", then=then, details=details)


def open_report(visit: Visit, twin_id: str, custodian: str) -> None:
    """Opens the form in which the owner says that a custodian has lost a thing, or is silent."""

    async def submit(fields: forms.Fields) -> None:
        fault = fields.get("fault")
        reason = forms.one_line(fields.get("reason", ""))
        if not (fault and fault in faults and reason):
            raise inputs.incomplete_form("choose what happened, and give a reason")
        action = custody.report(twin_id, reason, lost=fault == "lost", at=_time(time, fields))
        await confirm(visit, f"Report that {faults[fault]}?", action, verb="Report it")

    name = capital(custodian)
    faults = {"lost": f"{name} has lost {twin_id}", "unanswered": f"{name} does not answer"}
    with forms.dialog(visit, f"Report on {twin_id}"), inputs.form(submit):
        forms.select("What happened", "fault", {"": "(choose)", **faults}).set(required=True)
        forms.reason_area("Reason, which every member can read", required=True)
        time = _time_field(visit, "Noticed at", "Leave it empty for now.")
        elements.note(f"It still counts as being with {name}. Afterwards you can take it over.")

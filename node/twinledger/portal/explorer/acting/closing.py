"""Closes an alarm with a note and a photo, in one transaction; and shows that photo afterwards."""

from functools import partial
from typing import Final

from twinledger.client import operations
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.content.records import Content
from twinledger.mirror.alarms import queries
from twinledger.mirror.alarms.answers import RaisedAlarm
from twinledger.mirror.reading import contents, history
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, words
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.acting.uploads import FileField, Upload
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.actions import agreements, twins
from twinledger.portal.web.headers import PICTURES

_PREVIEW: Final = """setTimeout(() => {
    const file = document.querySelector(".q-dialog input[type=file]")?.beingSent;
    if (file) getHtmlElement(%d)?.setAttribute("src", URL.createObjectURL(file));
})"""


def button(visit: Visit, alarm: RaisedAlarm) -> Tag:
    """Adds the button that opens `close_alarm_form`."""
    label = f"Close {alarm.name} of {alarm.twin_id}"
    return elements.button(
        "Close the alarm…", partial(close_alarm_form, visit, alarm), aria_label=label
    )


async def close_alarm_form(visit: Visit, alarm: RaisedAlarm) -> None:
    """Opens the form that closes an alarm and the earlier ones of its name, but no later one."""
    with forms.dialog(visit, f"Close {alarm.name} of {alarm.twin_id}") as dialog:
        own, (owner, later) = member_of(visit.identity), await visit.ask(_owner_if_open, alarm)

        async def submit(fields: forms.Fields) -> None:
            await visit.ask(_owner_if_open, alarm)
            readers = sorted({own} if fields.get("readers") == "own" else {own, owner})
            note = forms.one_line(fields.get("reason", ""))
            await _confirm(visit, alarm, note, photo, readers)

        start = words.moment(alarm.episode.start_us if alarm.episode else alarm.time_us)
        elements.line(f"This closes the alarm of {start} and earlier ones like it.", "quiet")
        if later:
            text = (
                f"It also closes {plural(later, 'later alarm')} that the ledger cannot tell apart."
            )
            elements.line(text, "attention")
        if alarm.holds:
            elements.line(
                "Its condition still holds. If that goes on, it opens again.", "attention"
            )
        with forms.form(submit, "stack closing"):
            forms.reason_area("Note: what was done?")
            elements.note("Every member's admins can read the note, and it can never be erased.")
            photo = FileField(visit, "Photo (optional)", accept=",".join(PICTURES))
            if own == owner:
                elements.note(f"Only {own} can see the photo.")
            else:
                options = {"both": f"{owner} (the owner) and {own}", "own": f"only {own}"}
                forms.select("Who can see the photo", "readers", options, "both")
            forms.decision("Review", dialog.close)


def _owner_if_open(view: View, alarm: RaisedAlarm) -> tuple[str, int]:
    """Also returns the number of later alarms that a closing would cover."""
    is_open, later = queries.covered(view, alarm)
    if not is_open:
        raise LedgerError(Code.NO_OPEN_ALARM, f"{alarm.name} of {alarm.twin_id}")
    return view.twin(alarm.twin_id).owner, later


async def _confirm(
    visit: Visit, alarm: RaisedAlarm, note: str, field: FileField, readers: list[str]
) -> None:
    seen_at = None if alarm.seen_at_us is None else Timestamp(alarm.seen_at_us)
    action = agreements.close_alarm(alarm.twin_id, alarm.name, alarm.version, note, seen_at)
    details = None
    if photo := await field.read():
        if photo.media_type not in PICTURES or not photo.content:
            detail = f"{photo.name} is no photo; choose a JPEG, PNG, WebP, AVIF or GIF"
            raise LedgerError(Code.BAD_REQUEST, detail)
        action = twins.attach(
            alarm.twin_id,
            photo.content,
            name=f"alarm-{alarm.version}.{photo.media_type.partition('/')[2]}",
            media_type=photo.media_type,
            readers=[f"member:{reader}" for reader in readers],
            then=[
                operations.close_alarm(
                    alarm.twin_id, alarm.name, alarm.version, note, seen_at=seen_at
                )
            ],
        )
        details = partial(preview, photo)
    title = f"Close the alarm {alarm.name} of {alarm.twin_id}?"
    await confirm(visit, title, action, verb="Close the alarm", then=field.finish, details=details)


def preview(photo: Upload) -> None:
    """Adds the photo that was chosen in the open form."""
    with elements.line(classes="photo"):
        picture = Tag("img", alt="The photo")
        elements.note(f"{photo.name}, {words.size(len(photo.content))}")
    picture.client.run_javascript(_PREVIEW % picture.id)


def file_of(view: View, alarm: RaisedAlarm) -> Content | None:
    """Returns the file that an alarm's closing attached just before it, if that may be known."""
    if closing := alarm.closing:
        with suppress_codes(Code.PRUNED, Code.UPDATE_NOT_FOUND):
            update = history.of_version(view, alarm.twin_id, closing.version - 1).update
            is_with_it = update.origin.transaction_id == closing.origin.transaction_id
            if is_with_it and is_file(update.operation.put_content.path):
                return contents.put_by(view, update)
    return None

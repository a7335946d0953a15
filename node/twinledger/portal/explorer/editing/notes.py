"""The form that adds a note or a photo.

Both are files of the twin. So they need nothing of its model, only their readers
get them, and they can be erased.
"""

import re
import secrets
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Final, NamedTuple

from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.private.collections import EVERY_MEMBER
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import closing, forms, wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.acting.uploads import FileField, Upload
from twinledger.portal.explorer.editing import inputs
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.signing.actions import twins as actions

CHARACTERS_MAX: Final = 4_000
_OWN_NAME: Final = re.compile(r"file/(note|photo)-[0-9]{8}-[0-9]{6}-[0-9a-f]{4}\b")


def kind_of(path: str) -> str:
    """Returns `note` or `photo` for a file that is named as this form names them; else nothing."""
    match = _OWN_NAME.match(path)
    return match[1] if match else ""


def reader_names(readers: Sequence[str]) -> str:
    """Returns readers for a sentence, such as `clinic/nurse and insurer`."""
    names = [
        reader[7:] if re.fullmatch("member:[^:]+", reader) else say("subject", reader)
        for reader in readers
    ]
    return "all members" if EVERY_MEMBER in readers else listing(names)


def audience_text(readers: Sequence[str]) -> str:
    """Says in a sentence who gets a private value or a file."""
    names = reader_names(readers) or "your company"
    return (
        f"It is for {names}: for those there who may read the twin, and"
        " for their admins and auditors."
    )


def audiences_of(view: View, twin_id: str) -> dict[str, list[str]]:
    """Returns the choices of readers by their words. The first includes the twin's owner."""
    own = view.reader.member
    owner = view.twin(twin_id).owner
    members = [member.name for member in consortium.current(view).members]
    choices = {f"{own} and {owner}": [own, owner]} if owner != own else {}
    choices[f"Only {own}"] = [own]
    choices |= {f"{own} and {member}": [own, member] for member in members if member != own}
    if len((own, owner)) < len(members) <= READERS_MAX:
        choices["All members"] = members
    return {label: [f"member:{name}" for name in names] for label, names in choices.items()}


class Note(NamedTuple):
    """A note and a photo as they were entered. Either may be missing."""

    text: str
    photo: Upload | None
    readers: list[str]
    files: list[actions.File]

    def add_details(self) -> None:
        """Adds to a confirmation what its operations only refer to."""
        if self.files:
            rows = [wording.Row("Note", f"“{forms.one_line(self.text)}”")] if self.text else []
            wording.add_rows([*rows, wording.Row(audience_text(self.readers))])
        if self.photo:
            closing.preview(self.photo)


class NoteFields:
    """The fields of a note, a photo and their readers, within a form."""

    def __init__(self, visit: Visit, audiences: dict[str, list[str]], label: str = "Note") -> None:
        self._audiences = audiences
        forms.text_area(label, "note", maxlength=CHARACTERS_MAX)
        self.photo = FileField(visit, "Photo", accept="image/*")
        options = {audience: audience for audience in audiences}
        forms.select("Who can read it", "readers", options, next(iter(options)))
        elements.note("Other members see only that you added something, and when.")

    async def read(self, fields: forms.Fields) -> Note:
        """Returns what was entered, or raises LedgerError."""
        text = re.sub(r"\r\n?", "\n", fields.get("note", "")).strip()
        if len(text) > CHARACTERS_MAX:
            raise LedgerError(Code.TOO_LARGE, f"a note has at most {CHARACTERS_MAX:,} characters")
        if (readers := self._audiences.get(fields.get("readers", ""))) is None:
            raise inputs.incomplete_form("choose who can read it")
        photo = await self.photo.read()
        return Note(text, photo, readers, _files(text, photo))


async def open_form(visit: Visit, twin_id: str) -> None:
    """Opens the form."""

    async def submit(fields: forms.Fields) -> None:
        note = await entered.read(fields)
        if not note.files:
            raise inputs.incomplete_form("write a note, or choose a photo")
        action = actions.attach_all(twin_id, note.files, readers=note.readers)
        finish, details = entered.photo.finish, note.add_details
        await confirm(visit, f"{title}?", action, verb="Add", then=finish, details=details)

    title = f"Add a note or a photo to {twin_id}"
    with forms.dialog(visit, title):
        audiences = await visit.ask(audiences_of, twin_id)
        with inputs.form(submit):
            entered = NoteFields(visit, audiences)


def _files(text: str, photo: Upload | None) -> list[actions.File]:
    """Names the files by the time: names are public, and a phone calls each photo image.jpg."""
    stem = f"{datetime.now(UTC):%Y%m%d-%H%M%S}-{secrets.token_hex(2)}"
    files = [actions.File(f"note-{stem}.txt", "text/plain", text.encode())] if text else []
    if photo:
        family, _, subtype = photo.media_type.partition("/")
        if family != "image" or not photo.content:
            raise inputs.incomplete_form(f"choose a photo; {photo.name} is none")
        suffix = "jpg" if subtype == "jpeg" else re.split("[^a-z0-9]", subtype)[0][:8]
        files.append(actions.File(f"photo-{stem}.{suffix}", photo.media_type, photo.content))
    return files

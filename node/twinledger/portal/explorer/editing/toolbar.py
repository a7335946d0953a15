"""The buttons with which a twin's page opens the forms, and the form that gives it a new owner."""

from functools import partial

from twinledger.core.proofs.wording.phrases import capital
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.custody import custodian_of
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.answers import is_series
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import commands, inputs, notes, readings, values
from twinledger.portal.explorer.editing.rights import Rights
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.actions import ask_approval
from twinledger.portal.signing.actions.twins import transfer


def buttons(visit: Visit, twin_id: str, model: Vocabulary, allowed: Rights) -> None:
    """Adds the buttons that concern the whole twin, if there are any."""
    may_write = allowed.allow_some(Permission.WRITE, "reported", "desired", "telemetry")
    offers = (
        ("Add a note or a photo", notes.open_form, allowed.allow(Permission.WRITE, "file")),
        ("Add a value", values.open_addition, may_write),
        ("Send a command", commands.open_form, commands.offered(model, allowed)),
        ("Change the owner", _open_transfer, allowed.allow(Permission.TRANSFER, "")),
    )
    if any(is_allowed for *_, is_allowed in offers):
        with Tag("div", "beside", role="group", aria_label="Change this twin"):
            for label, open_form, is_allowed in offers:
                if is_allowed:
                    elements.button(label, partial(open_form, visit, twin_id))


def value_button(visit: Visit, twin_id: str, model: Vocabulary, allowed: Rights, key: str) -> None:
    """Adds Change to a property, or Correct to a series, for somebody who may do that."""
    label = "Change"
    permission = Permission.WRITE
    open_form = values.open_change
    if is_series(key):
        label = "Correct"
        permission = Permission.CORRECT
        open_form = readings.open_list
    if allowed.allow(permission, key):
        action = partial(open_form, visit, twin_id, key)
        elements.button(label, action, "button edit", aria_label=f"{label} {model.name(key)}")


def _other_members(view: View, twin_id: str) -> dict[str, str]:
    owner = view.twin(twin_id).owner
    return {
        member.name: member.name
        for member in consortium.current(view).members
        if member.name != owner
    }


def _may_keep(view: View, twin_id: str) -> bool:
    twin = view.twin(twin_id)
    return custodian_of(view.state, twin) == twin.owner


async def _open_transfer(visit: Visit, twin_id: str) -> None:
    async def submit(fields: forms.Fields) -> None:
        member = fields.get("member", "")
        reason = forms.one_line(fields.get("reason", ""))
        if member not in members or not reason:
            raise inputs.incomplete_form("choose the new owner, and give a reason")
        sale = transfer(twin_id, member, keep_custody=fields.get("thing") == "stays")
        action = ask_approval(sale, reason)
        await confirm(
            visit,
            f"Offer {twin_id} to {capital(member)}, as its new owner?",
            action,
            verb="Offer it",
            covered=["RULE_FOLLOWS"],
        )

    with forms.dialog(visit, f"Change the owner of {twin_id}"):
        if not (members := await visit.ask(_other_members, twin_id)):
            elements.empty("There is no other member.")
            return
        may_keep = await visit.ask(_may_keep, twin_id)
        with inputs.form(submit):
            forms.select("New owner", "member", {"": "(choose)", **members}).set(required=True)
            forms.reason_area("Reason", required=True)
            if may_keep:
                options = {"": "goes to the new owner", "stays": "stays until it is handed over"}
                forms.select("The thing itself", "thing", options)
            elements.note(
                "The owner changes once the other member has approved. A printed label then shows"
                " only what the new owner chooses. Private values and files keep their readers."
            )

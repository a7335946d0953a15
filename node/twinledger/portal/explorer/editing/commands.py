"""The form that sends a command to a twin's devices, and then waits for their answer."""

from functools import partial
from typing import Final

from nicegui import ui

from twinledger.core.ledger.escapes import escape_path
from twinledger.core.proofs.wording.catalogue import say
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.reading import twins
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import inputs, rights, shapes
from twinledger.portal.explorer.editing.entries import ABSENT
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.actions import twins as actions
from twinledger.portal.signing.signer import Result

_WAITS: Final = {"30": "30 seconds", "300": "5 minutes", "3600": "1 hour", "43200": "12 hours"}
_OPTIONS_MAX: Final = 500
_LOOKING_S: Final = 1.0


def offered(model: Vocabulary, allowed: rights.Rights) -> dict[str, str]:
    """Returns the commands that may be sent, by name. Without a model, the name is empty."""
    if not model.parts:
        return {"": ""} if allowed.allow_some(Permission.COMMAND, "command") else {}
    names = [
        path
        for path, part in model.parts.items()
        if part.kind == "command" and allowed.allow(Permission.COMMAND, f"command/{path}")
    ]
    return {name: model.name(name) for name in names[:_OPTIONS_MAX]}


async def open_form(visit: Visit, twin_id: str) -> None:
    """Opens the form."""
    with forms.dialog(visit, f"Send a command to {twin_id}"):
        model = await visit.ask(vocabulary.of_twin, twin_id)
        options = offered(model, await visit.ask(rights.on_twin, twin_id))
        draw = partial(_form, visit, twin_id, model)
        if not options:
            elements.empty("There is no command that you may send.")
        elif "" in options:
            draw("")
        else:
            inputs.chooser("Command", options, next(iter(options)), draw)


def _form(visit: Visit, twin_id: str, model: Vocabulary, name: str) -> None:
    part = model.parts.get(name)
    shape = part and shapes.Shapes(model).of_request(part)

    async def submit(fields: forms.Fields) -> None:
        value = request.read(fields) if request else ABSENT
        if shape and value is ABSENT:
            raise inputs.incomplete_form(f"enter “{shape.label}”")
        if (wait := fields.get("wait", "")) not in _WAITS:
            raise inputs.incomplete_form("choose how long the device has")
        sent = name or escape_path(fields.get("name", "").strip())
        content = None if value is ABSENT else value
        action = actions.command(twin_id, sent, content, within_seconds=int(wait))
        then = partial(_open_outcome, visit, twin_id, model.name(sent))
        await confirm(
            visit,
            f"Send {model.name(sent)} to {twin_id}?",
            actions.if_model(action, twin_id, model.model),
            verb="Send",
            then=then,
            within=_WAITS[wait],
        )

    with inputs.form(submit):
        if part is None:
            elements.field("Command", "name", required=True, autocomplete="off")
        elif description := shapes.description_of(part.content.labels):
            elements.line(description, "quiet")
        request = inputs.ValueInput(visit, "Value, if any", shape) if shape or not part else None
        forms.select("The device must answer within", "wait", _WAITS, "30")


def _outcome(view: View, twin_id: str, number: int) -> tuple[str, bool]:
    """Returns how a request stands, and whether that is final."""
    command = next(
        (
            candidate
            for candidate in twins.get(view, twin_id).commands
            if candidate.number == number
        ),
        None,
    )
    if command is None:
        return "It was sent. You may not read its answer, or newer commands have replaced it.", True
    if command.answered:
        answer = say("command_answer", command.result, command.error or "")
        return f"{words.authors(command.origin.authors)} answered {answer}.", True
    due = words.moment(command.deadline_us, seconds=True)
    if command.deadline_us <= words.now_us():  # an answer in time may still be on its way here
        return f"No device answered by {due}. One may have acted all the same.", False
    return f"It was sent. Waiting for a device to answer, until {due}.", False


async def _open_outcome(visit: Visit, twin_id: str, name: str, result: Result) -> None:
    number = next(event.version for event in result.receipt.events if event.subject == twin_id)

    def draw(outcome: tuple[str, bool]) -> None:
        status.write(outcome[0])
        if outcome[1]:
            timer.deactivate()

    visit.confirmation.clear()
    with forms.dialog(visit, f"{name}, to {twin_id}") as dialog:
        status = Tag("div", role="status")
        region = Region("its answer", lambda: visit.ask(_outcome, twin_id, number), draw)
        timer = ui.timer(_LOOKING_S, lambda: region.reload() if dialog.is_open else None)
        elements.note("The answer also appears under Commands.")
        with elements.line(classes="beside decision"):
            elements.button("Continue", dialog.close)
    await visit.refresh()

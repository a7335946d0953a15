"""The download of evidence: a form, a summary of what the file discloses, and then the file."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from twinledger.core.inputs.times import iso_time
from twinledger.core.inputs.zones import local_microseconds
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.mirror.cases.assembling import make_case
from twinledger.mirror.cases.dispute import alarm_names
from twinledger.mirror.cases.readable import readable_keys
from twinledger.mirror.cases.request import KILOBYTES, VALUES_MAX, Case, CaseRequest
from twinledger.mirror.reading.view import View
from twinledger.mirror.typed_names import split_names
from twinledger.portal.explorer import elements, verifying, viewer_zone, vocabulary
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.web.headers import file_name
from twinledger.system.files import html_verifier

_OFFERED_MAX: Final = 200
_SIZES: Final = {str(KILOBYTES): f"{KILOBYTES} KB", "500": "500 KB", "2000": "2 MB"}
_VALUE: Final = "value:"


def button(visit: Visit, twin_id: str) -> None:
    """Adds the button that opens the form."""
    elements.button("Download evidence", partial(_open, visit, twin_id))


def _offered(view: View, twin_id: str) -> dict[str, str]:
    """Returns the words for each value that a twin has or had."""
    model = vocabulary.of_twin(view, twin_id)
    return {key: model.name(key) for key in readable_keys(view, [twin_id])}


async def _open(visit: Visit, twin_id: str) -> None:
    async def submit(fields: forms.Fields) -> None:
        await make(_request(twin_id, fields, has_values=bool(offered)))

    async def submit_alarm(fields: forms.Fields) -> None:
        from_us, to_us = (_time_us(fields.get(name, "")) for name in ("since", "until"))
        await make(CaseRequest(twin_id, from_us, to_us, alarm=fields.get("alarm", "")))

    async def make(request: CaseRequest) -> None:
        with waiting:
            watcher = verifying.show_progress("the evidence", lambda: window.is_open)
        try:
            case = await make_case(visit.mirror, visit.identity, request, watcher)
        finally:
            waiting.clear()
        if window.is_open:
            visit.log("read", file=file_name(case.file_stem, "proof"))
            asking.set_visibility(False)
            with result.clear():
                _disclosure(window, case)
                _download(visit, case, back)

    def back() -> None:
        result.clear()
        asking.set_visibility(True)

    with forms.dialog(visit, f"Evidence about {twin_id}") as window:
        offered = await visit.ask(_offered, twin_id)
        alarms = await visit.ask(alarm_names, twin_id)
        with elements.line(classes="stack") as asking:
            if alarms:
                with forms.form(submit_alarm):
                    _alarm_fields(alarms)
            other = "Or all that happened in a period"
            with elements.details(other) if alarms else elements.line(), forms.form(submit):
                elements.note("One file for an outsider, with alarms, work orders and owners.")
                _fields(offered)
                forms.decision("Show what it discloses")
            waiting = elements.line(classes="stack close")
        result = elements.line(classes="stack")


def _alarm_fields(alarms: Sequence[str]) -> None:
    elements.note("Who had it during an alarm: with the rule, the readings and the hand-overs.")
    forms.select("Alarm", "alarm", {alarm: path_name(alarm) for alarm in alarms}, alarms[0])
    with elements.details("Choose its period yourself", "stack"):
        zone = viewer_zone.name()
        elements.field(f"Beginning, {zone}", "since", "", "datetime-local")
        elements.field(f"End, {zone}", "until", "", "datetime-local")
    forms.decision("Show who had it")


def _fields(offered: dict[str, str]) -> None:
    zone = viewer_zone.name()
    elements.field(f"From, {zone} (optional)", "from", "", "datetime-local")
    elements.field(f"Until before, {zone} (optional)", "to", "", "datetime-local")
    if offered:
        with Tag("fieldset", "ticks"):
            Tag("legend", text="Values")
            for key, words in [*offered.items()][:_OFFERED_MAX]:
                forms.tick(words, _VALUE + key, is_ticked=len(offered) <= VALUES_MAX)
    forms.tick("With its parts, and other directly related twins", "parts", is_ticked=False)
    with elements.details("More options", "stack"):
        elements.field("Further values, between commas", "values")
        elements.field("Only twins with these relationships, between commas", "relationships")
        forms.select("Largest size", "size", _SIZES, str(KILOBYTES))


def _request(twin_id: str, fields: forms.Fields, *, has_values: bool) -> CaseRequest:
    ticked = [name.removeprefix(_VALUE) for name in fields if name.startswith(_VALUE)]
    values = (*ticked, *split_names([fields.get("values", "")]))
    if has_values and not values:  # a request without any would get all of them
        raise LedgerError(Code.BAD_REQUEST, "choose at least one value")
    size = fields.get("size", "")
    return CaseRequest(
        twin_id,
        _time_us(fields.get("from", "")),
        _time_us(fields.get("to", "")),
        values,
        "parts" in fields,
        split_names([fields.get("relationships", "")]),
        int(size) if size in _SIZES else KILOBYTES,
    )


def _time_us(text: str) -> int | None:
    if not text:
        return None
    if (written := iso_time(text)) is None:
        raise LedgerError(Code.BAD_REQUEST, f"{excerpt(text)} is not a time")
    return local_microseconds(written, viewer_zone.current())


def _disclosure(window: Dialog, case: Case) -> None:
    if answer := case.proof.proven.claim.facts.get("answer"):
        window.heading("Its reader will first see", "name")
        Tag("p", text=answer)
        Tag("h2", "name", "This file discloses")
    else:
        window.heading("This file discloses", "name")
    elements.bullets(case.notes.discloses, "sentences")
    for title, sentences in (
        ("Chosen for you", case.notes.choices),
        ("Left out", case.notes.left_out),
    ):
        if sentences:
            with elements.details(title, open=title == "Left out" or None):
                elements.bullets(sentences, "sentences")


def _download(visit: Visit, case: Case, back: Callable[[], None]) -> None:
    name = file_name(case.file_stem, "proof")
    chain_id = case.proof.proven.chain_id.hex()
    with elements.line(classes="beside decision"):
        size = f"{-(-len(case.proof.raw) // 1_000):,} KB"
        save = partial(visit.download, case.proof.raw, name)
        elements.button(f"Download, {size}", save, "button primary")
        elements.button("Back", back)
    with Tag("p", text="The recipient drops the file on "):
        elements.link("the verifier", f"/{html_verifier.FILE_NAME}", target="_blank")
        elements.text(", a page that works offline, with this chain id:")
    Tag("pre", text=chain_id, tabindex=0)
    elements.note("They should get the page and the id from somebody other than you.")

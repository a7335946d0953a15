"""Forms whose fields reach the mirror in one event, when they are submitted, and their dialog."""

import json
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, TypeAlias

from nicegui.events import GenericEventArguments

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import advice
from twinledger.portal.explorer.dialogs import Dialog
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.visit import Visit

FIELDS_MAX: Final = 500
CHARACTERS_MAX: Final = 100_000
"""Of all fields together. A longer message would end the page's socket."""
_REASON_MAX: Final = 1_000
Fields: TypeAlias = Mapping[str, str]

_REVEAL: Final = 'setTimeout(() => getHtmlElement(%d)?.scrollIntoView({block: "nearest"}))'
_SUBMIT: Final = f"""(event) => {{
    event.preventDefault();
    const pairs = [...new FormData(event.target, event.submitter)];
    const text = JSON.stringify(Object.fromEntries(pairs.filter(([, x]) => typeof x === "string")));
    emit(text.slice(0, {CHARACTERS_MAX + 1}));
}}"""


@contextmanager
def dialog(visit: Visit, title: str) -> Iterator[Dialog]:
    """Opens a dialog, which no reload of the page touches. An error replaces its content."""
    opened = Dialog(visit.overlay, title)
    opened.body.set(aria_live=None)
    opened.ignore_outside_clicks()
    with opened.body:
        opened.heading(title)
        try:
            yield opened
        except LedgerError as error:
            with opened.body.clear():
                opened.heading(title)
                advice.problem(error)


def form(on_submit: Callable[[Fields], Awaitable[object]], classes: str = "stack") -> Tag:
    """Adds a form, to be filled in a `with`. An error of `on_submit` is shown below it.

    `on_submit` gets the texts of the named fields, and the name and value of the pressed button.
    The browser chooses them all, so any may be missing. Submissions during a call are dropped.
    """
    element = Tag("form", f"entering {classes}")
    problem = elements.line(classes="region")
    is_busy = False

    async def submit(event: GenericEventArguments) -> None:
        nonlocal is_busy
        if is_busy:
            return
        is_busy = True
        problem.clear()
        try:
            await on_submit(_fields(event.args))
        except LedgerError as error:
            if not problem.is_deleted:
                with problem:
                    advice.problem(error)
                problem.client.run_javascript(_REVEAL % problem.id)
        finally:
            is_busy = False

    return element.on("submit", submit, js_handler=_SUBMIT)


def _fields(message: object) -> Fields:
    if isinstance(message, str) and len(message) > CHARACTERS_MAX:
        raise LedgerError(Code.TOO_LARGE, f"a form takes {CHARACTERS_MAX:,} characters")
    try:
        fields = json.loads(message) if isinstance(message, str) else None
        if isinstance(fields, dict) and len(fields) <= FIELDS_MAX:
            "".join([*fields, *fields.values()]).encode()  # only texts, and no half of a character
            return fields
    except ValueError, TypeError, RecursionError:
        pass
    raise LedgerError(Code.BAD_REQUEST, "the form's fields cannot be read")


def text_area(label: str, name: str, content: str = "", **more: Any) -> Tag:
    """Adds a labelled field of several lines."""
    with Tag("label", "field"):
        elements.text(label, "note")
        more.setdefault("rows", 3)
        return Tag("textarea", name=name, defaultValue=content, **more)


def select(label: str, name: str, options: Mapping[str, str], chosen: str = "") -> Tag:
    """Adds a labelled list of options, by value. A choice does not submit the form."""
    with Tag("label", "field"):
        elements.text(label, "note")
        with Tag("select", name=name, aria_label=label) as element:
            for key, words in options.items():
                Tag("option", text=words, value=key, defaultSelected=key == chosen)
    return element


def tick(label: str, name: str, *, is_ticked: bool) -> None:
    """Adds a labelled box to tick."""
    with Tag("label", "tick"):
        Tag("input", type="checkbox", name=name, defaultChecked=is_ticked or None)
        elements.text(label)


def submit_button(words: str, classes: str = "button primary", **more: Any) -> Tag:
    """Adds a button that submits its form."""
    return Tag("button", classes, words, type="submit", **more)


def decision(words: str, on_cancel: Callable[[], object] | None = None) -> None:
    """Adds a form's last line: the button that submits it, and perhaps one that cancels."""
    with elements.line(classes="beside decision"):
        submit_button(words)
        if on_cancel:
            elements.button("Cancel", on_cancel)


def one_line(text: str) -> str:
    """Returns the text of a text area as a reason, which has no line breaks."""
    return " ".join(text.split())


def reason_area(label: str, *, required: bool = False) -> Tag:
    """Adds the field `reason`, which is as long as the ledger allows."""
    return text_area(label, "reason", maxlength=_REASON_MAX, required=required or None)

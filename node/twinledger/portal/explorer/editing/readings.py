"""The form that corrects or withdraws a reading, after one was chosen from its series."""

from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.core.ledger.canonical import Timestamp
from twinledger.mirror.reading.answers import Page, Sample
from twinledger.mirror.reading.series import plots, samples
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.acting import forms, wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import inputs
from twinledger.portal.explorer.editing.entries import ABSENT, Entry
from twinledger.portal.explorer.editing.shapes import Shape, Shapes
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.actions import twins as actions
from twinledger.system.consent import Consent

_LISTED: Final = 8
_ALLOW: Final = "allow_commands"
_ALLOW_LABEL: Final = "If a rule would command a machine"
_STILL_PUBLIC: Final = (
    "This reading is from before the series was private. Every member gets your correction and"
    " your reason, for ever."
)


def _listed(view: View, twin_id: str, key: str, from_us: int | None) -> Page[Sample]:
    """Returns the readings from a time on, or else the newest with the last one first."""
    first_us = plots.time_of_recent(view, twin_id, key, _LISTED) if from_us is None else from_us
    # Several readings may share the first time.
    limit = _LISTED * (4 if from_us is None else 1)
    page = samples.page(view, twin_id, key, from_us=first_us, limit=limit)
    return replace(page, items=page.items[::-1]) if from_us is None else page


async def open_list(visit: Visit, twin_id: str, key: str) -> None:
    """Opens the list of a series' readings, each with a button to correct it."""
    start = Entry("from", Shape("dateTime", "Earlier readings, from"), inputs.locale_of(visit))
    from_us: int | None = None

    async def search(fields: forms.Fields) -> None:
        nonlocal from_us
        time = start.read(fields)
        from_us = time.us if isinstance(time, Timestamp) else None
        await listing.reload()

    with forms.dialog(visit, f"Correct a reading of {twin_id}"):
        model = await visit.ask(vocabulary.of_twin, twin_id)
        elements.line(f"Which reading of {model.name(key)} is wrong?")
        listing = Region(
            "readings",
            lambda: visit.ask(_listed, twin_id, key, from_us),
            partial(_draw, visit, twin_id, key, model),
            "",
        )
        with forms.form(search, "filters"):
            inputs.add(start)
            forms.submit_button("Show", "button")
        await listing.reload()


def _text(model: Vocabulary, key: str, sample: Sample) -> str:
    """Returns a reading in the unit that it was recorded in."""
    if sample.unit != model.unit(key):
        return words.exact(sample.value, sample.unit)
    return model.exact(key, sample.value)


def _draw(visit: Visit, twin_id: str, key: str, model: Vocabulary, page: Page[Sample]) -> None:
    if page.gaps:
        elements.warnings(page.warnings)
    elif not page.items:
        elements.empty("There are no readings from that time on.")
    for sample in page.items:
        when = words.moment(sample.time_us, seconds=True)
        text = _text(model, key, sample)
        with elements.line(classes="entry"):
            with elements.line(classes="grows"):
                elements.line(text, "value")
                elements.note(f"{when}, by {words.authors(sample.authors)}")
            open_it = partial(_open_form, visit, twin_id, key, model, sample)
            elements.button("Correct", open_it, aria_label=f"Correct {text} of {when}")


async def _open_form(
    visit: Visit, twin_id: str, key: str, model: Vocabulary, sample: Sample
) -> None:
    when = words.moment(sample.time_us, seconds=True)
    shapes = Shapes(model)
    shape = shapes.of_key(key) or shapes.of_value(sample.value, model.name(key))
    entry = Entry("value", replace(shape, unit=sample.unit), inputs.locale_of(visit), sample.value)
    is_private = bool(sample.segment_height)

    async def submit(fields: forms.Fields) -> None:
        is_withdrawn = "withdraw" in fields
        value = None if is_withdrawn else entry.read(fields, sample.value)
        if value is ABSENT:
            raise inputs.incomplete_form("enter the right value, or withdraw the reading")
        if not (reason := forms.one_line(fields.get("reason", ""))):
            raise inputs.incomplete_form("give a reason")
        _, _, series = key.partition("/")
        action = actions.correct(
            twin_id,
            series,
            Timestamp(sample.time_us),
            value,
            reason=reason,
            old=sample.value,
            withdrawn=is_withdrawn,
        )
        consent = Consent(public=is_exception, allow_commands=fields.get(_ALLOW) == "yes")
        action = replace(action, consent=consent)
        verb = "Withdraw" if is_withdrawn else "Correct"
        rows = [wording.Row(f"Recorded for {when}", _text(model, key, sample))]
        details = partial(wording.add_rows, rows)
        title = f"{verb} a reading of {twin_id}?"
        await confirm(visit, title, action, verb=verb, details=details, is_private=is_private)

    with forms.dialog(visit, f"Correct a reading of {twin_id}"):
        elements.line(f"{model.name(key)} was {_text(model, key, sample)} on {when}.")
        if is_exception := not is_private and bool(await visit.ask(bindings.find, twin_id, key)):
            elements.warnings([_STILL_PUBLIC])
        with forms.form(submit):
            inputs.add(entry)
            forms.reason_area("Reason", required=True)
            where = "with the series' readers" if is_private else "in the history"
            elements.note(f"The old value stays {where}, with your name and your reason.")
            if not is_private:  # rules see no private reading
                forms.select(_ALLOW_LABEL, _ALLOW, {"": "Stop", "yes": "Go on: it acts today"}, "")
            with elements.line(classes="beside decision"):
                forms.submit_button("Review")
                forms.submit_button("Withdraw it instead", "button", name="withdraw", value="yes")

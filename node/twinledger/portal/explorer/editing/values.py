"""The forms that change a property, set a new one, or record a reading."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from twinledger.client import operations
from twinledger.client.internal.writing import AS_BOUND, Privacy
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_path
from twinledger.core.ledger.names import Section, overlap
from twinledger.core.ledger.untrusted import shortened
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.defaults import find_default
from twinledger.mirror.reading import contents, twins
from twinledger.mirror.reading.answers import TwinDetail, is_series
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, vocabulary, words
from twinledger.portal.explorer.acting import forms, wording
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import inputs, rights
from twinledger.portal.explorer.editing.entries import ABSENT, Maybe
from twinledger.portal.explorer.editing.notes import audience_text, audiences_of, reader_names
from twinledger.portal.explorer.editing.shapes import Shapes
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing.actions import twins as actions
from twinledger.system.consent import Consent

_OPTIONS_MAX: Final = 500
_QUOTED_MAX: Final = 500
_PUBLIC: Final = "Public: every member, for ever"
_AS_SET: Final = "As already set"
_SECTIONS: Final = {
    "reported": "A property",
    "desired": "A desired value",
    "telemetry": "A reading",
}


class StoredValue(NamedTuple):
    """A key as the mirror has it.

    Attributes:
        value: Its value; ABSENT also for a private one that the viewer does not get.
        private: Its record, if it is private.
        mark: Differs once somebody has changed it; see `actions.mark_of`.
    """

    value: Maybe
    private: Content | None
    mark: frozenset[object]


_NOTHING: Final = StoredValue(ABSENT, None, frozenset())


def _load(view: View, twin_id: str) -> tuple[TwinDetail, Vocabulary, rights.Rights]:
    return (
        twins.get(view, twin_id),
        vocabulary.of_twin(view, twin_id),
        rights.on_twin(view, twin_id),
    )


def _mark(twin: TwinDetail, key: str) -> frozenset[object]:
    return actions.mark_of(key, {held.key: held.value for held in twin.properties}, twin.contents)


async def _read_stored_value(visit: Visit, twin: TwinDetail, key: str) -> StoredValue:
    public = {held.key: held.value for held in twin.properties}
    mark = _mark(twin, key)
    private = next((content for content in twin.contents if content.path == key), None)
    if private is None or (private.erased and key in public):
        return StoredValue(public.get(key, ABSENT), None, mark)
    (opened,) = await contents.open_all(visit.mirror, visit.identity, [private])
    return StoredValue(ABSENT if opened.refusal else opened.value, private, mark)


async def open_change(visit: Visit, twin_id: str, key: str) -> None:
    """Opens the form for a property that the twin has."""
    with forms.dialog(visit, f"Change a value of {twin_id}"):
        twin, model, _ = await visit.ask(_load, twin_id)
        _ValueForm(visit, twin, model, key, await _read_stored_value(visit, twin, key), {})


async def open_addition(visit: Visit, twin_id: str) -> None:
    """Opens the form for a property that the twin lacks, or for a new reading."""
    with forms.dialog(visit, f"Add a value to {twin_id}"):
        twin, model, allowed = await visit.ask(_load, twin_id)
        audiences = await visit.ask(_audiences, twin)

        def draw(key: str) -> None:
            _ValueForm(visit, twin, model, key, _NOTHING, audiences)

        keys = [
            addable_key
            for addable_key in _addable(twin, model)
            if allowed.allow(Permission.WRITE, addable_key)
        ]
        options = {
            key: f"{model.name(key)} (a new reading)" if is_series(key) else model.name(key)
            for key in keys[:_OPTIONS_MAX]
        }
        if not model.parts:
            allows = partial(allowed.allow_some, Permission.WRITE)
            sections = {
                key: f"{label} with a new name" for key, label in _SECTIONS.items() if allows(key)
            }
            options = options | sections if twin.private_series else sections | options
        if options:
            inputs.chooser("Value", options, next(iter(options)), draw)
        else:
            elements.empty("It has all values that you may add.", "Change one under Values.")


def _audiences(view: View, twin: TwinDetail) -> dict[str, Privacy]:
    """Returns the choices of who gets a new reading, by their words. The first is the default."""
    has_private = twin.contents or twin.private_series
    current = ((series.key, series.bindings[-1]) for series in bindings.of_twin(view, twin.id))
    known = {
        Privacy(binding.standing_readers, binding.keep_days): words.key(key)
        for key, binding in current
        if not (binding.erased or binding.sold)
    }
    members = audiences_of(view, twin.id).values()
    private = {
        **{f"Private, like {name}": privacy for privacy, name in known.items()},
        **{f"Private: {reader_names(member)}": Privacy.of(member, None) for member in members},
    }
    if find_default(view.state, twin.owner, twin.model):
        return {"Private, as set for its model": AS_BOUND, **private}
    usual = _AS_SET if has_private else "Every member, unless its model is private"
    return {usual: AS_BOUND, **private, _PUBLIC: AS_BOUND}


def _addable(twin: TwinDetail, model: Vocabulary) -> list[str]:
    """Returns the keys of the model that are not set, and those of all series."""
    taken = [
        *(value.key for value in twin.properties),
        *(content.path for content in twin.contents),
    ]
    series = [
        *(private_series.key for private_series in twin.private_series),
        *(summary.last.key for summary in twin.series),
    ]
    keys = [] if model.parts else [*dict.fromkeys(series)]
    for path, part in model.parts.items():
        if part.kind == "telemetry":
            keys.append(f"telemetry/{path}")
        elif part.kind == "property":
            for section in ("reported", "desired")[: 1 + part.content.property.writable]:
                key = f"{section}/{path}"
                is_taken = any(overlap(key, taken_key) for taken_key in taken)
                keys += [f"{key}/{name}" for name in model.fields(key)] if is_taken else [key]
    return [key for key in keys if not any(overlap(key, taken_key) for taken_key in taken)]


class _ValueForm:
    """The form of one key. If that is only a section, the form asks for the name."""

    def __init__(
        self,
        visit: Visit,
        twin: TwinDetail,
        model: Vocabulary,
        key: str,
        stored: StoredValue,
        audiences: Mapping[str, Privacy],
    ) -> None:
        self._visit = visit
        self._id = twin.id
        self._model = model
        self._key = key
        self._drawn = stored
        self._seen = {key: stored}
        self._twin, self._audiences = twin, audiences
        self._has_private = bool(twin.contents or twin.private_series)
        shapes = Shapes(model)
        label = "Its value" if key in _SECTIONS else model.name(key)
        shape = shapes.of_key(key)
        if shape is None and is_series(key) and key in twin.values:
            shape = shapes.of_value(twin.values[key].value, label)
        with inputs.form(self._submit):
            if key in _SECTIONS:
                elements.field("Name", "name", required=True, autocomplete="off")
            is_reading = key.startswith("telemetry")
            kind = "double" if is_reading else ""
            self._input = inputs.ValueInput(visit, label, shape, stored.value, kind)
            if stored.private:
                elements.line(f"It stays private. {audience_text(stored.private.readers)}")
            elif is_reading:
                self._add_audience(twin)
            elif not stored.mark:
                own = visit.identity.partition("/")[0]
                options = {"": _PUBLIC, "own": f"Private: only {own}"}
                first = "own" if self._has_private else ""
                forms.select("Who can read it", "readers", options, first)
        if stored.value is not ABSENT and not stored.private:
            with elements.line(classes="beside"):
                elements.button("Remove this value…", self._remove)

    def _add_audience(self, twin: TwinDetail) -> None:
        private = next((series for series in twin.private_series if series.key == self._key), None)
        if private:
            stays = "It stays private. The next step names its readers."
            elements.line("It was erased." if private.erased else stays)
        elif self._audiences:
            options = {audience: audience for audience in self._audiences}
            if self._key in twin.values:
                elements.line("This series is public so far.")
            elif options.pop(_AS_SET, None):  # nothing is set for a new series
                options = {"": "Choose…"} | options
            forms.select("Who can read it", "readers", options, next(iter(options)))
            elements.note("Your choice also holds for its later readings.")

    async def _remove(self) -> None:
        section, _, path = self._key.partition("/")
        update = actions.update(self._id, [operations.delete_property(path, Section(section))])
        mark = self._seen.get(self._key, self._drawn).mark
        action = actions.if_unchanged(update, self._id, self._key, mark)
        title = f"Remove {self._model.name(self._key)} of {self._id}?"
        await confirm(self._visit, title, action, verb="Remove")

    async def _submit(self, fields: forms.Fields) -> None:
        key = self._key
        if key in _SECTIONS:
            key += "/" + escape_path(fields.get("name", "").strip())
        value = self._input.read(fields, self._seen.get(key, _NOTHING).value)
        if value is ABSENT:
            other = "enter another value" + ("" if self._drawn.private else ", or remove this one")
            raise inputs.incomplete_form(other if self._drawn.mark else "enter a value")
        section, _, path = key.partition("/")
        if is_series(key):
            await self._record(key, value, fields.get("readers"))
            return
        stored = await self._unchanged(key)
        is_private = bool(stored.private or self._drawn.private or fields.get("readers"))
        changes = [operations.set_property(path, value, Section(section))]
        # Without named readers it keeps those that it has, and a new one is for the own member.
        update = actions.update(self._id, changes, readers=() if is_private else None)
        update = replace(update, consent=Consent(public=self._is_declared(fields)))
        action = actions.if_unchanged(update, self._id, key, stored.mark)
        action = actions.if_model(action, self._id, self._model.model)
        row = wording.Row(self._model.name(key), wording.exact_text(self._model, key, value))
        rows = [row] if is_private else []
        if stored.value is not ABSENT:
            old = shortened(wording.exact_text(self._model, key, stored.value), _QUOTED_MAX)
            rows.insert(0, wording.Row(f"{self._model.name(key)} until now", old))
        details = partial(wording.add_rows, rows)
        title = f"Change {self._id}?"
        await confirm(self._visit, title, action, verb="Save", details=details)

    def _is_declared(self, fields: forms.Fields) -> bool:
        """Returns whether the user has chosen "public" although the form began with "private"."""
        return self._has_private and fields.get("readers") == ""

    async def _record(self, key: str, value: Any, audience: str | None) -> None:
        privacy = AS_BOUND if audience is None else self._audiences.get(audience)
        if privacy is None:
            raise inputs.incomplete_form("choose who can read it")
        samples = {key.partition("/")[2]: [(Timestamp(words.now_us()), value)]}
        action = actions.record(self._id, samples, privacy=privacy)
        action = replace(action, consent=Consent(public=audience == _PUBLIC))
        action = actions.if_model(action, self._id, self._model.model)
        row = wording.Row(self._model.name(key), wording.exact_text(self._model, key, value))
        await confirm(
            self._visit, f"Record a reading of {self._id}?", action, verb="Record", samples=[row]
        )

    async def _unchanged(self, key: str) -> StoredValue:
        """Returns a key as it is now. Raises VALUE_CHANGED once for each change by others."""
        newest = await _read_stored_value(
            self._visit, await self._visit.ask(twins.get, self._id), key
        )
        # A typed name is compared with the twin for which the form was opened.
        mark = self._seen[key].mark if key in self._seen else _mark(self._twin, key)
        self._seen = {key: newest}
        if newest.mark != mark:
            now = "different"
            if newest.value is not ABSENT:
                now = shortened(wording.exact_text(self._model, key, newest.value), _QUOTED_MAX)
            raise LedgerError(Code.VALUE_CHANGED, f"{self._model.name(key)} is now {now}")
        return newest

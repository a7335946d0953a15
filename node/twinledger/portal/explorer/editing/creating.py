"""The page that creates a twin, with a field for each property of its model."""

from collections import Counter
from itertools import islice
from typing import Final

from twinledger.client import operations
from twinledger.core.ledger.escapes import escape_twin_id
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.mirror.reading import consortium
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, vocabulary
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.acting.confirmation import confirm
from twinledger.portal.explorer.editing import inputs, rights
from twinledger.portal.explorer.editing.entries import ABSENT, Entry
from twinledger.portal.explorer.editing.shapes import Shapes
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.portal.signing import actions
from twinledger.portal.signing.signer import Result
from twinledger.portal.web.principals import can_sign, signing_of

PATH: Final = "/new-twin"
_MODELS_MAX: Final = 500
_PROPERTIES_MAX: Final = 100


async def may_create(visit: Visit) -> bool:
    """Returns whether to offer this page."""
    return can_sign(visit.request) and await visit.ask(rights.may_create)


def link(model_id: str) -> None:
    """Adds the link to this page, with a model if it is a registered one."""
    model = model_id if model_id.startswith(CHECKED_PREFIX) else ""
    elements.link("New twin", elements.address(PATH, {"model": model}), "button")


def _load(view: View, model_id: str) -> tuple[dict[str, str], Vocabulary]:
    """Returns the options for the model, and the chosen one. Raises MODEL_NOT_FOUND."""
    if model_id:
        consortium.model(view, model_id)
    ids = {*sorted(model_scope.parents(view))[:_MODELS_MAX], model_id} - {""}
    kinds = vocabulary.kinds(view, ids)
    counts = Counter(kinds.values())  # an id is shown only to tell models of one name apart
    names = sorted(
        (label if counts[label] == 1 else f"{label} ({key})", key) for key, label in kinds.items()
    )
    none = "(choose)" if consortium.current(view).rules.require_models else "None"
    return {"": none} | {key: name for name, key in names}, vocabulary.of_model(view, model_id)


async def show(visit: Visit) -> None:
    """Fills the page."""
    signing_of(visit.request)
    options, model = await visit.ask(_load, visit.parameter("model"))
    owner = visit.identity.partition("/")[0]
    frame.heading("New twin", f"It will belong to {owner}.", above="Twins")
    with elements.card(classes="stack narrow"):
        with elements.form(PATH, "entering"):
            elements.choice("Model", "model", options, model.model)
        if len(options) > _MODELS_MAX:
            elements.note("Not all models are listed. Each model's page has the button New twin.")
        _form(visit, model)


def _form(visit: Visit, model: Vocabulary) -> None:
    paths = [path for path, part in model.parts.items() if part.kind == "property"]
    shapes = Shapes(model)
    locale = inputs.locale_of(visit)
    entries = {}
    for number, path in enumerate(islice(paths, _PROPERTIES_MAX)):
        if shape := shapes.of_key(f"reported/{path}"):
            entries[path] = Entry(f"value{number}", shape, locale)

    async def submit(fields: forms.Fields) -> None:
        if not (name := fields.get("name", "").strip()):
            raise inputs.incomplete_form("enter a name")
        twin_id = escape_twin_id(name)
        label = fields.get("label", "").strip()
        read = {path: entry.read(fields) for path, entry in entries.items()}
        values = {path: value for path, value in read.items() if value is not ABSENT}
        creation = operations.create_twin(twin_id, model=model.model or label, set=values)

        async def leave(_result: Result) -> None:
            visit.go_to(elements.address(f"/twins/{twin_id}"))

        await confirm(visit, f"Create {name}?", actions.submit(creation), verb="Create", then=leave)

    with inputs.form(submit):
        elements.field("Name of the twin", "name", required=True, autocomplete="off")
        if not model.model:
            elements.field("Kind, such as Pump (optional, and cannot be added later)", "label")
        for entry in entries.values():
            inputs.add(entry)
        elements.note(
            "Empty fields are left out. Everybody who may read the twin sees these values; add"
            " private and further ones on its page."
            if entries
            else "Add its values on its page."
        )

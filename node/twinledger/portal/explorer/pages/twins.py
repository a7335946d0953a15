"""The list of twins: the choices of kind, filter, order and columns. `twin_table` shows it."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from nicegui import ui
from nicegui.events import GenericEventArguments

from twinledger.core.ledger.escapes import escape_path
from twinledger.mirror.reading import facets
from twinledger.mirror.reading.answers import ModelInUse, Quantity, is_series
from twinledger.mirror.reading.filtering import filters, model_scope
from twinledger.mirror.reading.twins import COLUMNS_MAX
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, holding_field, vocabulary, words
from twinledger.portal.explorer.acting import forms
from twinledger.portal.explorer.editing import creating, importing
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import twin_table
from twinledger.portal.explorer.pages.twin_table import BY_CONDITION
from twinledger.portal.explorer.saved_views import SavedViews
from twinledger.portal.explorer.visit import Region, Visit

_COLUMNS_OF_A_MODEL: Final = 4
_COLUMNS_TEXT_MAX: Final = 6_000
_CANDIDATES: Final = 10
"""In a list of several models, each twin shows the first of so many values that it has."""
_OPTIONS_MAX: Final = 200
_CHIPS_MAX: Final = 8
_SUBMIT: Final = """(event) => {
    event.preventDefault();
    const keys = [...event.target.querySelectorAll(":checked")].map((it) => it.name).join();
    const name = event.target.elements.view;
    const saves = event.submitter.name !== "show" || document.activeElement === name;
    emit(saves ? [keys, name.value] : [keys]);
}"""
_OWN_CURSOR: Final = re.compile(r"\d+(:|$)")


class Facets(NamedTuple):
    """The choices of a form. `quantities` are those of the chosen model, series first."""

    models: tuple[ModelInUse, ...]
    owners: list[str]
    quantities: list[Quantity]
    has_custody: bool = False


def load_facets(view: View, model: str) -> Facets:
    """Returns the choices of a form, given the chosen model or an empty text."""
    quantities = facets.most_held(
        view, filters.parse(filters.with_subtypes([("model", model)] if model else []))
    )
    ordered = sorted(
        quantities[:_OPTIONS_MAX], key=lambda quantity: (not is_series(quantity.key), quantity.key)
    )
    owners = holding_field.members_of(view)
    used = facets.models_in_use(view)
    counts = {use.model: use.twins for use in used}
    listed = used[:_OPTIONS_MAX]
    if model in model_scope.parents(view) and model not in counts:  # only its subtypes have twins
        listed += (ModelInUse(model, vocabulary.of_model(view, model).label, 0),)
    with_subtypes = tuple(_as_choice(view, use, counts) for use in listed)
    return Facets(with_subtypes, owners, ordered, holding_field.has_custody(view))


def _as_choice(view: View, used: ModelInUse, counts: Mapping[str, int]) -> ModelInUse:
    """Returns a model or label by the name that finds it, with the twins of its subtypes."""
    name = model_scope.name_of(view, used.model)
    family = model_scope.named(view, name, subtypes=True)
    return replace(used, model=name, twins=sum(counts.get(model_id, 0) for model_id in family))


def chosen_terms(visit: Visit) -> list[tuple[str, str]]:
    """Returns the filter of the page's address, as pairs for `filters.parse` and for REST."""
    pairs = [(name, visit.parameter(name)) for name in ("model", "owner") if visit.parameter(name)]
    if custodian := visit.parameter("custodian"):
        pairs.append((filters.CUSTODIAN, custodian))
    return filters.with_subtypes(pairs + filters.search_terms(visit.parameter("q")))


def model_names(choices: Facets) -> dict[str, str]:
    """Returns each model's name and count. Namesakes have their versions, or else their ids."""
    names = {
        facet.model: facet.label or words.model(facet.model)
        for facet in choices.models
        if facet.model
    }

    def unique(model: str) -> str:
        namesakes = [model_id for model_id, name in names.items() if name == names[model]]
        stem, _, version = model.partition(";")
        if not namesakes[1:]:
            return names[model]
        are_versions = all(namesake.startswith(f"{stem};") for namesake in namesakes)
        return f"{names[model]}, from version {version}" if are_versions else model

    return {
        facet.model: f"{unique(facet.model)} ({facet.twins:,})"
        for facet in choices.models
        if facet.model
    }


def kinds(visit: Visit, choices: Facets) -> None:
    """Adds the most used models as links. Choosing one drops the order and the columns."""
    chosen = visit.parameter("model")
    names = model_names(choices)
    models = dict(islice(names.items(), _CHIPS_MAX))
    if chosen:
        models[chosen] = names.get(chosen, chosen)
    if not models:
        return
    with Tag("div", "chips kinds", role="group", aria_label="Kind"):
        for model, name in {"": "All kinds", **models}.items():
            dropped = dict.fromkeys(("after", "sort", "columns", "view"))
            link = elements.link(name, visit.address(model=model, **dropped), "chip")
            link.set(aria_current=True if model == chosen else None)


def model_and_owner(visit: Visit, choices: Facets, *, is_past: bool = False) -> None:
    """Adds the choices of owner and custodian, and of a model if `kinds` cannot link all."""
    model = visit.parameter("model")
    models = model_names(choices)
    owner = visit.parameter("owner")
    if len(models) > _CHIPS_MAX:
        elements.choice("Kind", "model", {"": "All", **models, **_kept(model, models)}, model)
    elif model:
        Tag("input", type="hidden", name="model", value=model)
    owners = {name: name for name in choices.owners}
    today = " today" if is_past else ""
    custodian = visit.parameter("custodian")
    elements.choice(f"Owner{today}", "owner", {"": "All", **owners, **_kept(owner, owners)}, owner)
    if custodian or (choices.has_custody and not is_past):
        options = {"": "Anybody", **owners, **_kept(custodian, owners)}
        elements.choice(f"Held{today} by", "custodian", options, custodian)


def _kept(chosen: str, options: Iterable[str]) -> dict[str, str]:
    """Returns an option for a choice that the menu lacks, so that the form tells the truth."""
    return {chosen: chosen} if chosen and chosen not in options else {}


def switch(visit: Visit, title: str, path: str) -> None:
    """Adds the link between the list and the comparison, which keeps the filter."""
    kept = {name: visit.parameter(name) for name in ("q", "model", "owner", "custodian")}
    elements.link(title, elements.address(path, kept), "button")


def _query(visit: Visit, choices: Facets) -> twin_table.Query:
    """Returns the query of the address. Without chosen columns, those of the filter come first."""
    terms = chosen_terms(visit)
    after = visit.parameter("after") or None
    is_by_id = after and not _OWN_CURSOR.match(after)  # as in an address without an order
    sort = visit.parameter("sort", "id" if is_by_id else BY_CONDITION)
    if chosen := visit.parameter("columns"):
        columns = [*dict.fromkeys(filter(None, chosen.split(",")))]
        return twin_table.Query(terms, sort, columns, True, after)
    asked = [condition.path for condition in filters.parse(terms).conditions] + [
        sort.removeprefix("-")
    ]
    columns = [path for path in dict.fromkeys(asked) if path not in ("id", BY_CONDITION)]
    keys = [quantity.key for quantity in choices.quantities]
    # An object that some twins have field by field would be a column with a warning.
    usual = [key for key in keys if not any(other_key.startswith(f"{key}/") for other_key in keys)]
    columns += [
        key for key in usual if not any(key in filters.keys_of(column) for column in columns)
    ]
    is_one_kind = bool(visit.parameter("model")) or len(choices.models) == 1
    most = _COLUMNS_OF_A_MODEL if is_one_kind else _CANDIDATES
    return twin_table.Query(terms, sort, columns[:most], is_one_kind, after)


async def show(visit: Visit) -> None:
    """Fills the page."""
    choices = await visit.ask(load_facets, visit.parameter("model"))
    query = _query(visit, choices)
    may_create = await creating.may_create(visit)
    with frame.heading(visit.parameter("view", "Twins")).actions:
        if may_create:
            creating.link(visit.parameter("model"))
            elements.link("Import", importing.PATH, "button")
        if query.terms:
            switch(visit, "Compare over a period", "/compare")
    views = SavedViews(visit)
    kinds(visit, choices)
    with elements.form("/twins", "finder", role="search"):
        hint = "a name, any text, or a test such as weight>5"
        elements.field("Search", "q", visit.parameter("q"), "search", placeholder=hint)
        Tag("button", "button", "Search", type="submit")
        is_narrowed = any(visit.parameter(name) for name in ("owner", "custodian"))
        with elements.details("Filter and order", open=is_narrowed or None):
            _filter_and_order(visit, choices, query.sort)
    with elements.details("Columns and saved views"):
        _columns_form(visit, choices, query, views)

    async def load() -> twin_table.Table:
        table = await visit.ask(twin_table.load, query)
        values = ((twin.id, value) for twin in table.page.items for value in twin.values.values())
        await visit.reload_after_loss(
            (twin, value.key) for twin, value in values if value.segment_height
        )
        return table

    region = Region("twins", load, partial(twin_table.draw, visit))
    await visit.show(region, is_live=not query.after)


def _filter_and_order(visit: Visit, choices: Facets, sort: str) -> None:
    orders = {BY_CONDITION: "Trouble first", "id": "Id, A to Z", "-id": "Id, Z to A"}
    for choice in choices.quantities:
        name = _quantity_name(choice)
        orders |= {f"-{choice.key}": f"{name}, highest first", choice.key: f"{name}, lowest first"}
    with elements.line(classes="filters"):
        model_and_owner(visit, choices)
        elements.choice("Order", "sort", orders | _kept(sort, orders), sort)
    if columns := visit.parameter("columns"):
        Tag("input", type="hidden", name="columns", value=columns)


def _columns_form(
    visit: Visit, choices: Facets, query: twin_table.Query, views: SavedViews
) -> None:
    """Adds a box to tick for each value, and the buttons that show or save the ticked ones."""

    async def submit(event: GenericEventArguments) -> None:
        keys, *name = map(str, event.args)
        columns = keys[:_COLUMNS_TEXT_MAX] or ("," if query.has_columns else "")
        if columns.count(",") >= COLUMNS_MAX:
            ui.notify(f"Tick at most {COLUMNS_MAX} columns.")
        elif name:
            await views.save(name[0], columns)
        else:
            visit.go_to(visit.address(columns=columns))

    ticked = [escape_path(column) for column in query.columns if query.has_columns]
    names = {quantity.key: _quantity_name(quantity) for quantity in choices.quantities}
    with Tag("form", "stack close") as form:
        with Tag("fieldset", "ticks", aria_label="Columns"):
            for key in dict.fromkeys([*ticked, *names]):
                forms.tick(names.get(key) or words.key(key), key, is_ticked=key in ticked)
        with elements.line():
            Tag("button", "button", "Show these columns", type="submit", name="show")
        views.fields()
    form.on("submit", submit, js_handler=_SUBMIT)


def _quantity_name(quantity: Quantity) -> str:
    if not quantity.label:
        return words.key(quantity.key)
    return quantity.label + (" (desired)" if quantity.key.startswith("desired/") else "")

"""The list of twins: search, filters, sorting and pages."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from twinledger.ledger.canonical import INT_MAX
from twinledger.ledger.escapes import escape_path, twin_name
from twinledger.mirror.reading import facets, path_values, twins
from twinledger.mirror.reading.answers import (
    ListedTwin,
    ModelInUse,
    Page,
    Quantity,
    Value,
    is_series,
)
from twinledger.mirror.reading.filtering import filters, model_scope
from twinledger.mirror.reading.view import Budget, View
from twinledger.portal.explorer import (
    claims,
    elements,
    frame,
    holding_field,
    verifying,
    vocabulary,
    words,
)
from twinledger.portal.explorer.editing import creating, importing
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.explorer.vocabulary import Vocabulary
from twinledger.proofs.wording.phrases import plural

_PAGE: Final = 25
_COUNTED_MAX: Final = 10_000
_COLUMNS_OF_A_MODEL: Final = 4
_CANDIDATES: Final = 10
"""In a list of several models, each twin shows the first of so many values that it has."""
_OPTIONS_MAX: Final = 200
_CHIPS_MAX: Final = 8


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
        quantities[:_OPTIONS_MAX], key=lambda each: (not is_series(each.key), each.key)
    )
    owners = holding_field.members_of(view)
    used = facets.models_in_use(view)
    counts, listed = {each.model: each.twins for each in used}, used[:_OPTIONS_MAX]
    if model in model_scope.parents(view) and model not in counts:  # only its subtypes have twins
        listed += (ModelInUse(model, vocabulary.of_model(view, model).label, 0),)
    with_subtypes = tuple(
        replace(each, twins=sum(counts.get(m, 0) for m in model_scope.family_of(view, each.model)))
        for each in listed
    )
    return Facets(with_subtypes, owners, ordered, holding_field.has_custody(view))


def chosen_terms(visit: Visit) -> list[tuple[str, str]]:
    """Returns the filter of the page's address, as pairs for `filters.parse` and for REST."""
    pairs = [(name, visit.parameter(name)) for name in ("model", "owner") if visit.parameter(name)]
    if custodian := visit.parameter("custodian"):
        pairs.append((filters.CUSTODIAN, custodian))
    return filters.with_subtypes(pairs + filters.search_terms(visit.parameter("q")))


def model_names(choices: Facets) -> dict[str, str]:
    """Returns each model's name and count. Namesakes have their versions, or else their ids."""
    names = {x.model: x.label or words.model(x.model) for x in choices.models if x.model}

    def unique(model: str) -> str:
        namesakes = [each for each, name in names.items() if name == names[model]]
        stem, _, version = model.partition(";")
        if not namesakes[1:]:
            return names[model]
        are_versions = all(each.startswith(f"{stem};") for each in namesakes)
        return f"{names[model]}, from version {version}" if are_versions else model

    return {x.model: f"{unique(x.model)} ({x.twins:,})" for x in choices.models if x.model}


def kinds(visit: Visit, choices: Facets) -> None:
    """Adds the most used models as links. Choosing one drops the order."""
    chosen, names = visit.parameter("model"), model_names(choices)
    models = dict(islice(names.items(), _CHIPS_MAX))
    if chosen:
        models[chosen] = names.get(chosen, chosen)
    if not models:
        return
    with Tag("div", "chips kinds", role="group", aria_label="Kind"):
        for model, name in {"": "All kinds", **models}.items():
            link = elements.link(name, visit.address(model=model, after=None, sort=None), "chip")
            link.set(aria_current=True if model == chosen else None)


def model_and_owner(visit: Visit, choices: Facets, *, is_past: bool = False) -> None:
    """Adds the choices of who has twins to a form, and of a model if `kinds` lacks some."""
    model, models, owner = visit.parameter("model"), model_names(choices), visit.parameter("owner")
    if len(models) > _CHIPS_MAX:
        elements.choice("Kind", "model", {"": "All", **models, **_kept(model, models)}, model)
    elif model:
        Tag("input", type="hidden", name="model", value=model)
    owners = {name: name for name in choices.owners}
    today, custodian = " today" * is_past, visit.parameter("custodian")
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


class _Listing(NamedTuple):
    page: Page[ListedTwin]
    total: int
    columns: list[str]
    terms: list[tuple[str, str]]
    models: dict[str, Vocabulary]


def _listing(
    view: View, terms: list[tuple[str, str]], sort: str, usual: Sequence[str], after: str | None
) -> _Listing:
    where = filters.parse(terms)
    asked = [each.path for each in where.conditions] + [sort.removeprefix("-")]
    columns = [path for path in dict.fromkeys(asked) if path != "id"]
    columns += [key for key in usual if not any(key in filters.keys_of(each) for each in columns)]
    columns = columns[: _COLUMNS_OF_A_MODEL if where.model else _CANDIDATES]
    # Its few small values need no allowance, with which some twins could spoil it for everybody.
    brief = replace(view.briefly(), budget=Budget(items=INT_MAX))
    page = twins.page(brief, where, sort=sort, columns=columns, limit=_PAGE, after=after)
    models = vocabulary.of_models(view, (twin.model for twin in page.items))
    return _Listing(page, twins.count(view, where, most=_COUNTED_MAX), columns, terms, models)


async def show(visit: Visit) -> None:
    """Fills the page."""
    choices = await visit.ask(load_facets, visit.parameter("model"))
    sort, after = visit.parameter("sort", "id"), visit.parameter("after") or None
    may_create = await creating.may_create(visit)
    with frame.heading("Twins").actions:
        if may_create:
            creating.link(visit.parameter("model"))
            elements.link("Import", importing.PATH, "button")
        switch(visit, "Compare over a period", "/compare")
    kinds(visit, choices)
    with elements.form("/twins", role="search"):
        hint = "an id, a serial number, or speed>5"
        elements.field("Search", "q", visit.parameter("q"), "search", placeholder=hint)
        model_and_owner(visit, choices)
        orders = {"id": "Id, A to Z", "-id": "Id, Z to A"}
        for each in choices.quantities:
            name = _quantity_name(each)
            orders |= {f"-{each.key}": f"{name}, highest first", each.key: f"{name}, lowest first"}
        elements.choice("Order", "sort", orders | _kept(sort, orders), sort)
        Tag("button", "button", "Search", type="submit")
    keys = [each.key for each in choices.quantities]
    # An object that some twins have field by field would be a column with a warning.
    usual = [key for key in keys if not any(each.startswith(f"{key}/") for each in keys)]

    async def load() -> _Listing:
        listing = await visit.ask(_listing, chosen_terms(visit), sort, usual, after)
        values = ((twin.id, it) for twin in listing.page.items for it in twin.values.values())
        await visit.reload_after_loss((twin, it.key) for twin, it in values if it.segment_height)
        return listing

    await Region("twins", load, lambda listing: _draw(visit, listing)).reload()


def _quantity_name(quantity: Quantity) -> str:
    if not quantity.label:
        return words.key(quantity.key)
    return quantity.label + (" (desired)" if quantity.key.startswith("desired/") else "")


def _draw(visit: Visit, listing: _Listing) -> None:
    elements.warnings(listing.page.warnings)
    if not listing.page.items:
        with elements.card():
            if listing.terms:
                elements.empty("No twin that you may see matches.", "Try fewer filters.")
            else:
                advice = "Twins appear here once a member creates them and you may read them."
                elements.empty("There are no twins to show yet.", advice)
        return
    with elements.card():
        (_of_one_model if visit.parameter("model") else _of_many_models)(visit, listing)
    with elements.line(classes="apart"):
        with elements.note(plural(listing.total, "twin")):
            elements.text(" or more. " if listing.total == _COUNTED_MAX else ". ")
            export = [*listing.terms, ("sort", visit.parameter("sort", "id")), ("format", "csv")]
            # In the ledger's form, which has no commas.
            columns = [*map(escape_path, listing.columns)]
            if any(twin_name(each.id) != each.id for each in listing.page.items):
                columns.append("id:name")
            if any(each.custodian != each.owner for each in listing.page.items):
                columns.append(filters.CUSTODIAN)
            export += [("columns", ",".join(columns))] if columns else []
            elements.link("Download as CSV", elements.address("/api/v1/twins", export), download="")
        sentences.more(visit, listing.page.next, "Next page", "First page")


def _of_many_models(visit: Visit, listing: _Listing) -> None:
    headings = (partial(_sorter, visit, "Twin", "id"), "Kind", "Owner", "Value", "Reported", "")
    with elements.table(headings, numeric=[5]) as cell:
        for twin in listing.page.items:
            with cell():
                elements.twin_link(twin.id, retired=twin.retired)
            model = listing.models[twin.model]
            cell().write(model.kind)
            _owner(cell(), twin)
            values = (twin.values[path] for path in listing.columns if path in twin.values)
            _first_value(visit, twin, model, next(values, None), (cell(), cell(), cell()))


def _owner(cell: Tag, twin: ListedTwin) -> None:
    if twin.custodian == twin.owner:
        cell.classes("quiet").write(twin.owner)
        return
    with cell, elements.line():
        elements.line(twin.owner, "quiet")
        elements.line(f"held by {twin.custodian}")


def _first_value(
    visit: Visit,
    twin: ListedTwin,
    model: Vocabulary,
    value: Value | None,
    cells: tuple[Tag, Tag, Tag],
) -> None:
    if value is None and twin.private:
        cells[0].classes("quiet").write(f"{model.name(twin.private[0])}: private")
    if value is None:  # it may have others than the candidates
        return
    with cells[0], elements.line():
        elements.text(f"{model.name(value.key)} ", "quiet")
        elements.text(model.value(value.key, value.value), "value")
    with cells[1], elements.note():
        visit.age(value.time_us)
        elements.authors(" by ", value.origin.authors)
    with cells[2]:
        verifying.button(visit, claims.of_value(visit, twin.id, path_values.stored(value), model))


def _of_one_model(visit: Visit, listing: _Listing) -> None:
    values = [partial(_sorter, visit, _title(listing, path), path) for path in listing.columns]
    headings: list[elements.ColumnHeading] = [
        partial(_sorter, visit, "Twin", "id"),
        "Owner",
        *values,
    ]
    with elements.table(headings, numeric=range(2, len(headings))) as cell:
        for twin in listing.page.items:
            with cell():
                elements.twin_link(twin.id, retired=twin.retired)
                if len({model.kind for model in listing.models.values()}) > 1:
                    elements.note(listing.models[twin.model].kind)
            _owner(cell(), twin)
            for path in listing.columns:
                with cell():
                    if value := twin.values.get(path):
                        _value(visit, twin, listing.models[twin.model], value)
                    elif path in twin.private:
                        elements.text("private", "quiet")


def _title(listing: _Listing, path: str) -> str:
    """Returns a column's name in the model of the first twin that has a value there."""
    twin = next((each for each in listing.page.items if path in each.values), listing.page.items[0])
    return listing.models[twin.model].name(path)


def _value(visit: Visit, twin: ListedTwin, model: Vocabulary, value: Value) -> None:
    with elements.line():
        elements.line(model.value(value.key, value.value), "value")
        with elements.note():
            visit.age(value.time_us)
            claim = claims.of_value(visit, twin.id, path_values.stored(value), model)
            verifying.button(visit, claim, classes="button slight")


def _sorter(visit: Visit, title: str, path: str) -> Tag:
    """Adds a column's heading, which sorts by it; a second time, in reverse."""
    current = visit.parameter("sort", "id")
    first, second = ("id", "-id") if path == "id" else (f"-{path}", path)
    link = elements.link(
        title, visit.address(sort=second if current == first else first, after=None)
    )
    if current in (first, second):
        link.set(aria_current=True, data_order="↓" if current.startswith("-") else "↑")
    return link

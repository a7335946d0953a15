"""The list of models, and the page of one: its contents, its relatives and its twins."""

from collections.abc import Callable, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple

from twinledger.core.ledger.untrusted import shortened
from twinledger.core.proofs.wording import units
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.models import ModelRecord
from twinledger.core.twins.models.describing import Part, label
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.mirror.reading import consortium, facets
from twinledger.mirror.reading.answers import Page
from twinledger.mirror.reading.filtering import model_scope
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, vocabulary, words
from twinledger.portal.explorer.editing import creating
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.pages import sentences
from twinledger.portal.explorer.visit import Visit
from twinledger.portal.explorer.vocabulary import Vocabulary

_PAGE: Final = 25
_CONTENTS_PAGE: Final = 100
_RELATIVES_MAX: Final = 20
_PARENTS_MAX: Final = 3
_FIELDS_MAX: Final = 10
_TYPE_MAX: Final = 600
_CARDS: Final = {
    "property": "Properties",
    "telemetry": "Series",
    "relationship": "Relationships",
    "command": "Commands",
    "component": "Components",
}


def _listed(
    view: View, after: str | None
) -> tuple[Page[ModelRecord], dict[str, str], dict[str, int]]:
    """Returns a page of models, the names of these and their parents, and the numbers of twins."""
    page = consortium.models(view, limit=_PAGE, after=after)
    ids = (
        model_id
        for record in page.items
        for model_id in (record.model.id, *record.model.extends[:_PARENTS_MAX])
    )
    return page, vocabulary.kinds(view, ids), dict(facets.twins_by_model(view))


async def show_models(visit: Visit) -> None:
    """Fills the list of registered models, and of the labels that twins have instead of one."""
    page, names, counts = await visit.ask(_listed, visit.parameter("after") or None)
    frame.heading("Models", "A model says what its twins may hold. Every node checks that.")
    with elements.card():
        if page.items:
            _table(page.items, names, counts)
        else:
            elements.empty("No member has registered a model yet.", "Twins also work without one.")
    sentences.more(visit, page.next, "More", "First page")
    if labels := [count for count in counts if count and not count.startswith(CHECKED_PREFIX)]:
        with elements.card("Labels without a model", "the types of their values are not checked"):
            for model_label in labels[:_PAGE]:
                with elements.line(classes="entry"):
                    elements.model_link(model_label, model_label, "name grows")
                    elements.text(plural(counts[model_label], "twin"), "fixed-size")
            elements.rest(len(labels) - _PAGE, "entry note")


def _table(
    records: Sequence[ModelRecord], names: Mapping[str, str], counts: Mapping[str, int]
) -> None:
    headings = ("Model", "Extends", "Registered by", "Twins of exactly this model")
    with elements.table(headings, numeric=[3]) as cell:
        for record in records:
            model = record.model
            with cell():
                elements.model_link(names[model.id], model.id, "name")
                elements.note(model.id)
            parents = ", ".join(names[parent_id] for parent_id in model.extends[:_PARENTS_MAX])
            cell().write(parents + (", …" if model.extends[_PARENTS_MAX:] else ""))
            cell().classes("quiet").write(words.authors(record.origin.authors))
            cell().write(f"{counts.get(model.id, 0):,}")


class Description(NamedTuple):
    """A model as its page shows it. Only twins that the reader may see are counted.

    Attributes:
        relatives: The ids of other models, under the title of their card.
        names: The name of each registered model that the page links to.
        family_twins: The twins of it, its subtypes and its later versions.
    """

    record: ModelRecord
    words: Vocabulary
    contents: list[Part]
    relatives: dict[str, list[str]]
    names: dict[str, str]
    own_twins: int
    family_twins: int


def describe_model(view: View, model_id: str, first: int = 0) -> Description:
    """Returns a model with a page of its contents, or raises MODEL_NOT_FOUND."""
    record = consortium.model(view, model_id)
    model = vocabulary.of_model(view, model_id)
    parents = model_scope.parents(view)
    stem = model_id.partition(";")[0]
    relatives = {
        "Extends": list(record.model.extends),
        "Extended by": sorted(parent for parent in parents if model_id in parents[parent]),
        "Other versions": sorted(
            other_id
            for other_id in parents
            if other_id != model_id and other_id.split(";")[0] == stem
        ),
    }
    contents = list(model.parts.values())[first : first + _CONTENTS_PAGE]
    linked = {identifier for ids in relatives.values() for identifier in ids[:_RELATIVES_MAX]}
    linked |= {related_id for part in contents for related_id in (part.model.id, _target(part))}
    names = vocabulary.kinds(view, linked.intersection(parents))
    counts = dict(facets.twins_by_model(view))
    family = sum(
        counts.get(relative_id, 0) for relative_id in model_scope.family_of(view, model_id)
    )
    return Description(record, model, contents, relatives, names, counts.get(model_id, 0), family)


async def show_model(visit: Visit) -> None:
    """Fills the page of one model."""
    model_id = visit.request.path_params["model"]
    first = visit.number("from") or 0
    model = await visit.ask(describe_model, model_id, first)
    subtitle = label(model.record.model.labels.description)
    may_create = await creating.may_create(visit)
    with frame.heading(model.words.kind, subtitle, above="Models").actions:
        if may_create:
            creating.link(model_id)
        elements.link("Show its twins", elements.address("/twins", {"model": model_id}), "button")
        elements.link("Compare", elements.address("/compare", {"model": model_id}), "button")
    with frame.columns() as (wide, narrow):
        with wide:
            _contents(model)
            end = first + _CONTENTS_PAGE
            following = str(end) if end < len(model.words.parts) else None
            sentences.more(visit, following, "More", "First page", "from")
        with narrow:
            _about(model)
            _relatives(model)


def _contents(model: Description) -> None:
    if not model.contents:
        with elements.card():
            elements.empty("It defines no contents.")
    for kind, title in _CARDS.items():
        if parts := [content for content in model.contents if content.kind == kind]:
            with elements.card(title, classes="halves"), elements.table(("Name", "Type")) as cell:
                for part in parts:
                    _row(cell, model, part)


def _row(cell: Callable[[], Tag], model: Description, part: Part) -> None:
    key = f"reported/{part.path}"
    with cell():
        elements.text(model.words.name(key), "value")
        if model.words.name(key) != part.path:
            elements.text(f" {part.path}", "note")
        if description := label(part.content.labels.description):
            elements.note(description)
        if part.model.id != model.words.model:
            with elements.note("from "):
                elements.model_link(model.names[part.model.id], part.model.id)
    with cell(), elements.line():
        if (target := _target(part)) in model.names:
            elements.model_link(model.names[target], target)
            most = part.content.relationship.max_multiplicity
            elements.text(f", at most {most:,}" if most else "")
        else:
            choices, unit = ", ".join(model.words.choices(key)), units.symbol(part.unit())
            text = shortened(f"one of {choices}" if choices else part.type_text, _TYPE_MAX)
            elements.text(f"{text}, in {unit}" if unit else text)
        for name, title in islice(model.words.fields(key).items(), _FIELDS_MAX):
            choices = ", ".join(model.words.choices(f"{key}/{name}"))
            if meaning := ", one of ".join(filter(None, (title, choices))):
                elements.note(shortened(f"{name}: {meaning}", _TYPE_MAX))
        if part.content.property.writable:
            elements.note("may have a desired value")


def _target(part: Part) -> str:
    return part.content.component or part.content.relationship.target


def _about(model: Description) -> None:
    origin = model.record.origin
    with elements.card("About"):
        elements.facts({"id": model.words.model, "twins": f"{model.own_twins:,}"})
        if model.family_twins != model.own_twins:
            elements.facts({"with subtypes and later versions": f"{model.family_twins:,}"})
        elements.facts({"registered by": words.authors(origin.authors)})
        with elements.fact("registered on"):
            elements.link(words.moment(origin.block_time_us), f"/blocks/{origin.height}")


def _relatives(model: Description) -> None:
    for title, ids in model.relatives.items():
        if ids:
            with elements.card(title):
                for identifier in ids[:_RELATIVES_MAX]:
                    with elements.line(classes="entry"), elements.line():
                        elements.model_link(model.names[identifier], identifier, "name")
                        elements.note(identifier)
                elements.rest(len(ids) - _RELATIVES_MAX, "entry note")

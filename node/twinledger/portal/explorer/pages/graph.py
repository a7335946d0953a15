"""Questions about relationships: a form, the answer as a sentence and a picture, and files."""

import re
from dataclasses import replace
from functools import partial
from typing import Final, NamedTuple

from nicegui import ui

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import escape_relationship, twin_name
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.phrases import plural
from twinledger.mirror.graphs import formats, queries
from twinledger.mirror.graphs.answers import STEPS_MAX, Graph, Question, Scope
from twinledger.mirror.graphs.formats import Format
from twinledger.mirror.reading import facets
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter, parse_search
from twinledger.mirror.reading.view import View
from twinledger.portal.explorer import elements, frame, vocabulary, words
from twinledger.portal.explorer.elements import Tag
from twinledger.portal.explorer.slider import TimeSlider
from twinledger.portal.explorer.visit import Region, Visit
from twinledger.portal.web.headers import file_name
from twinledger.portal.web.public_url import prefix_of

_QUESTIONS: Final = {
    Question.AROUND: "Around it",
    Question.DOWNSTREAM: "Where it leads",
    Question.UPSTREAM: "What leads to it",
    Question.IMPACT: "If it fails",
    Question.PATH: "Shortest path",
    Question.CYCLES: "Cycles",
    Question.PARTS: "Parts list",
    Question.NETWORK: "Whole network",
}
_FILES: Final = {Format.JSON: "JSON", Format.GRAPHML: "GraphML", Format.SVG: "SVG"}
_BACKWARDS: Final = {
    Question.PATH: ("Forwards", "Either way"),
    Question.PARTS: ("Whole to part", "Part to whole"),
}
_AROUND_STEPS: Final = 3
_LISTED_MAX: Final = 100
_MODELS_MAX: Final = 8
_CYCLES_MAX: Final = 10
_INDENT_MAX: Final = 10


class _Answer(NamedTuple):
    """An answer, its picture, the notes on what that lacks, and the names of its main models."""

    graph: Graph
    picture: str
    notes: list[str]
    kinds: dict[str, str]


async def show(visit: Visit) -> None:
    """Fills the page."""
    frame.heading("Graph")
    twin_id = visit.parameter("twin")
    name = visit.parameter("question", Question.AROUND)
    if name not in _QUESTIONS:
        raise LedgerError(Code.BAD_REQUEST, f"there is no question {excerpt(name)}")
    question = Question(name)
    _form(visit, question)
    if not twin_id and question not in (Question.NETWORK, Question.CYCLES):
        await _invite(visit)
        return
    if question is Question.PATH and not visit.parameter("target"):
        with elements.card():
            elements.empty(f"From {twin_id} to where?", "Enter the twin at which the path ends.")
        return

    async def load() -> _Answer:
        where = parse_search("" if question in queries.UNFILTERED else visit.parameter("q"))
        scope = _scope(visit, question)
        twins = {name: visit.twin(name) for name in ("twin", "target")}
        parameters = visit.parameters | twins
        prefix = prefix_of(visit.request)
        return await visit.ask(_pictured, question, parameters, scope, where, prefix)

    region = Region("the answer", load, partial(_draw, visit))
    span = await visit.ask(facets.span)
    TimeSlider(visit, span.earliest_us if span else words.now_us(), region.reload)
    await region.reload()


def _scope(visit: Visit, question: Question) -> Scope:
    typed = re.findall(r'"([^"]+)"|([^\s,]+)', visit.parameter("names"))  # a space needs quotes
    names = tuple(escape_relationship(quoted or bare) for quoted, bare in typed)
    steps = visit.number("steps")
    usual = _AROUND_STEPS if question is Question.AROUND else STEPS_MAX
    skips = visit.parameter("skip_retired") == "true"
    return Scope(names, usual if steps is None else steps, time_us=visit.time(), skip_retired=skips)


def _pictured(
    view: View,
    question: Question,
    parameters: dict[str, str],
    scope: Scope,
    where: Filter,
    prefix: str,
) -> _Answer:
    graph = queries.answer(
        view,
        question,
        parameters.get("twin", "").strip() or None,
        scope,
        target_id=parameters.get("target", "").strip(),
        backwards=bool(parameters.get("backwards")),
    )
    notes = []
    at = {"at": parameters.get("at")}
    if where != EVERY_TWIN:
        graph = queries.filtered(view, graph, replace(scope, time_us=None), where)
        notes.append("Only the twins that match the filter now are counted and drawn.")
    picture = formats.picture(
        _with_display_names(view, graph),
        lambda twin: elements.address(f"{prefix}/twins/{twin}", at),
    )
    kinds = vocabulary.kinds(view, list(graph.models)[:_MODELS_MAX])
    return _Answer(graph, picture, [*notes, *formats.picture_notes(graph)], kinds)


def _with_display_names(view: View, graph: Graph) -> Graph:
    """Returns an answer with only the relationships of its picture, named as their models do."""
    drawn = {twin.id: twin.model for twin in graph.twins[: formats.PICTURE_TWINS_MAX]}
    models = vocabulary.of_models(view, drawn.values())
    links = (
        replace(relationship, name=models[drawn[relationship.source_id]].name(relationship.name))
        for relationship in graph.relationships
        if relationship.source_id in drawn and relationship.target_id in drawn
    )
    return replace(graph, relationships=tuple(links))


def _form(visit: Visit, question: Question) -> None:
    with elements.card(), elements.form("/graph"):
        options = {choice.value: text for choice, text in _QUESTIONS.items()}
        elements.field("Twin", "twin", twin_name(visit.parameter("twin")), placeholder="its id")
        elements.choice("Question", "question", options, question)
        if question is Question.PATH:
            target = twin_name(visit.parameter("target"))
            elements.field("To the twin", "target", target, placeholder="its id")
        if question in _BACKWARDS:
            directions = dict(zip(("", "true"), _BACKWARDS[question], strict=True))
            elements.choice("Direction", "backwards", directions, visit.parameter("backwards"))
        usual = "like the twin's own" if question is Question.IMPACT else "all"
        elements.field("Relationships named", "names", visit.parameter("names"), placeholder=usual)
        steps = elements.field("Steps at most", "steps", visit.parameter("steps"), "number")
        steps.set(min=1, max=STEPS_MAX)
        steps.set(placeholder=_AROUND_STEPS if question is Question.AROUND else "all")
        if question not in queries.UNFILTERED:
            elements.field("Only these twins", "q", visit.parameter("q"), placeholder="model=Pump")
        if question is not Question.IMPACT:
            choices = {"": "Mark them", "true": "Leave them out"}
            elements.choice(
                "Retired twins", "skip_retired", choices, visit.parameter("skip_retired")
            )
        Tag("button", "button", "Ask", type="submit")


async def _invite(visit: Visit) -> None:
    """Says how to begin, with questions about a twin that has relationships."""
    example = await visit.ask(queries.network, Scope(twins=2))
    with elements.card(classes="graph-invitation"):
        if not example.relationships:
            elements.empty("No twins are related yet.", "Or none that you may see.")
            return
        twin_id = example.relationships[0].target_id
        elements.empty("Ask how twins depend on each other", f"Enter a twin, or try {twin_id}:")
        with elements.line(classes="chips"):
            for question, text in _QUESTIONS.items():
                address = elements.address("/graph", {"twin": twin_id, "question": question})
                elements.link(text, address, "chip")


def _draw(visit: Visit, answer: _Answer) -> None:
    graph, picture, notes, kinds = answer
    elements.warnings(graph.warnings)
    has_list = graph.parts[1:] or (graph.question is Question.CYCLES and graph.paths)
    with elements.line(classes="columns" if has_list else ""):
        with elements.card(classes="stack close"):
            with elements.line(classes="apart"):
                Tag("h2", "name", _title(graph))
                with elements.line(classes="beside"):
                    elements.note("Save as")
                    for form, label in _FILES.items():
                        elements.button(label, partial(_save, visit, graph, form))
            Tag("p", text=_sentence(graph, visit.parameter("target")), role="status")
            _models(graph, kinds)
            if notes:
                elements.note(" ".join(notes))
            if graph.relationships or graph.others:
                # The one piece of markup in the explorer: `formats` writes it with a serialiser.
                ui.html(picture, sanitize=False).classes("graph-picture")
        if has_list and graph.parts:
            _parts_list(graph, visit.parameter("at"))
        elif has_list:
            _cycles(graph)


async def _save(visit: Visit, graph: Graph, form: Format) -> None:
    time_us = visit.time()

    def written(view: View) -> bytes:
        if form is Format.SVG:
            return formats.written(graph, form)
        return formats.written(queries.with_properties(view.at(graph.height), graph, time_us), form)

    visit.download(await visit.ask(written), file_name(graph.file_stem, form), form.media_type)


def _title(graph: Graph) -> str:
    """Avoids "upstream", which is wrong for a work order that points to its machine."""
    return {
        Question.DOWNSTREAM: f"Where {graph.twin_id} leads",
        Question.UPSTREAM: f"What leads to {graph.twin_id}",
    }.get(graph.question, graph.title)


def _sentence(graph: Graph, target_id: str) -> str:
    """Returns the answer in a sentence or two."""
    number = len(graph.others)
    twins = plural(number, "twin") if number else "No twin"
    ending, are = ("", "are") if number > 1 else ("s", "is")
    steps = plural(max((twin.depth for twin in graph.twins), default=0), "step")
    within = f", within {steps}" if number else ""
    none = "None was found within the limits." if graph.cut else "There is none."
    sentence = {
        Question.DOWNSTREAM: f"Its relationships lead to {twins.lower()}{within}.",
        Question.UPSTREAM: f"Relationships lead to it from {twins.lower()}{within}.",
        Question.AROUND: f"{twins} {are} connected to it{within}.",
        Question.IMPACT: f"{twins} lose{ending} {'their' if number > 1 else 'its'} supply."
        " Twins that can be supplied another way do not count. Retired twins supply nothing.",
        Question.PATH: f"It reaches {target_id} in {steps}." if graph.paths else none,
        Question.CYCLES: f"Cycles pass through {plural(len(graph.twins), 'twin')}."
        if graph.paths
        else none,
        Question.PARTS: f"It has {plural(number, 'part')}, each counted once.",
        Question.NETWORK: f"{twins} {are} joined by"
        f" {plural(len(graph.relationships), 'relationship')}.",
    }[graph.question]
    return sentence + (f" Followed: {', '.join(graph.names)}." if graph.names else "")


def _models(graph: Graph, kinds: dict[str, str]) -> None:
    counts = list(graph.models.items())
    with elements.line(classes="region beside"):
        for model, count in counts[:_MODELS_MAX]:
            elements.badge(f"{kinds[model]}: {count:,}")
        if others := sum(count for _, count in counts[_MODELS_MAX:]):
            elements.badge(f"others: {others:,}")
        if retired := sum(twin.retired for twin in graph.others):
            elements.badge(f"of these retired: {retired:,}", "attention")


def _cycles(graph: Graph) -> None:
    with elements.card("Shortest cycles"):
        for cycle in graph.paths[:_CYCLES_MAX]:
            route = " → ".join(cycle[:_LISTED_MAX]) + (" → …" if cycle[_LISTED_MAX:] else "")
            elements.line(route, "entry")
        if graph.paths[_CYCLES_MAX:]:
            elements.note("The JSON file has more.")


def _parts_list(graph: Graph, at: str) -> None:
    retired = {twin.id for twin in graph.twins if twin.retired}
    with elements.card("Parts list"):
        for part in graph.parts[:_LISTED_MAX]:
            with elements.line().style(f"padding-left: {min(part.depth, _INDENT_MAX) * 16}px"):
                elements.twin_link(part.twin_id, at, retired=part.twin_id in retired)
                if part.repeated:
                    elements.text(" see above", "note")
                elif part.used_by > 1:
                    elements.text(f" shared by {part.used_by}", "note")
        if graph.parts[_LISTED_MAX:]:
            elements.note(f"The JSON file has all {len(graph.parts):,} lines.")

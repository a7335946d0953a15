"""The entry point: from documents to models, or to problems.

It takes three steps, and each needs the one before it to be free of problems: every element by
itself, the rules between elements, and the rules that the ledger applies to a model.
"""

from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from twinledger.dtdl.elements import Element, ElementReader, Reference
from twinledger.dtdl.messages import to_message
from twinledger.dtdl.problems import (
    EnoughProblemsError,
    Position,
    Problem,
    Report,
    Rule,
    RuleError,
    cite,
)
from twinledger.dtdl.structure import check_structure
from twinledger.ledger import json_form
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.untrusted import printable
from twinledger.v1.model_pb2 import Model

DOCUMENT_BYTES_MAX: Final = 4 * 2**20
"""Parsed JSON can take 30 times the memory of its text."""


@dataclass(frozen=True, slots=True)
class Parsed:
    """The models of some documents, or the reasons why there are none.

    Attributes:
        models: Every interface of the documents, each after those that it extends or has as
            components. Empty if there are problems.
        problems: At most ``PROBLEMS_MAX``.
        missing: The ids of the models that are needed, but neither in the documents nor known.
            A caller that can get them adds them to `known` and parses again.
    """

    models: tuple[Model, ...] = ()
    problems: tuple[Problem, ...] = ()
    missing: tuple[str, ...] = ()


def parse(documents: Mapping[str, bytes | str], known: Iterable[Model] = ()) -> Parsed:
    """Translates DTDL documents into models. No content makes it raise.

    Args:
        documents: The JSON text of each, under a name for problems, such as its file's.
        known: Registered models that the documents may build on, with all that those build on.
    """
    report = Report()
    missing: list[str] = []
    with suppress(EnoughProblemsError):
        reader = ElementReader(report)
        for name, text in documents.items():
            with report.at(Position(name)):
                reader.read_document(_read_json(text), Position(name))
        if not report.problems:
            check_structure(reader.elements, report)
        if not report.problems:
            models = _models(reader.elements, {each.id: each for each in known}, report, missing)
            if not report.problems:
                return Parsed(models)
    return Parsed(problems=tuple(report.problems), missing=tuple(missing))


def _read_json(text: bytes | str) -> Any:
    if len(text) > DOCUMENT_BYTES_MAX:
        raise RuleError(Rule.CAPACITY, f"a document may have {DOCUMENT_BYTES_MAX:,} bytes")
    try:
        decoded = text if isinstance(text, str) else text.decode()
        return json_form.parse(decoded.removeprefix("\ufeff"))
    except UnicodeDecodeError as error:
        raise RuleError(Rule.JSON, f"byte {error.start} is not UTF-8") from None
    except LedgerError as error:
        raise RuleError(Rule.JSON, printable(error.message.removesuffix("."))) from None


def _needs(model: Model) -> list[str]:
    return [*model.extends, *(each.component for each in model.contents if each.component)]


def _models(
    elements: list[Element], known: Mapping[str, Model], report: Report, missing: list[str]
) -> tuple[Model, ...]:
    interfaces = {each.id: each for each in elements if each.class_name == "Interface"}
    models = dict(known)
    for interface in interfaces.values():
        with report.at(interface.position):
            models[interface.id] = to_message(interface)
    graph = {model_id: _needs(model) for model_id, model in models.items()}
    needed = dict.fromkeys(each for needs in graph.values() for each in needs)
    missing += [each for each in needed if each not in models and each not in interfaces]
    for element in elements:
        for link in (link for links in element.links.values() for link in links):
            if isinstance(link, Reference) and link.id not in known:
                report.add(link.position, Rule.MISSING, f"the model {cite(link.id)} is not there")
    try:
        order = list(TopologicalSorter(graph).static_order())
    except CycleError as error:
        interface = next(interfaces[each] for each in error.args[1] if each in interfaces)
        report.add(interface.position, Rule.CYCLE, "a known model that it builds on builds on it")
        return ()
    return tuple(models[each] for each in order if each in interfaces and each in models)

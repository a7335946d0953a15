"""Parses DTDL documents into models, or lists their problems. This is the entry point.

It takes three steps, and each needs the one before it to be free of problems: every element by
itself, the rules between elements, and the rules that the ledger applies to a model.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from graphlib import CycleError, TopologicalSorter
from typing import Any, Final

from twinledger.client.dtdl.elements import Element, ElementReader, Reference
from twinledger.client.dtdl.language import DTDL_3
from twinledger.client.dtdl.literals import as_list
from twinledger.client.dtdl.messages import to_message
from twinledger.client.dtdl.omissions import omissions, protocol_1_omissions
from twinledger.client.dtdl.problems import (
    EnoughProblemsError,
    Position,
    Problem,
    Report,
    Rule,
    RuleError,
    cite,
)
from twinledger.client.dtdl.structure import check_structure, check_text_size
from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.twins.models import CompiledModel, Definition, compile_model, read_model
from twinledger.v1.model_pb2 import Model

DOCUMENT_BYTES_MAX: Final = 4 * 2**20
"""Parsed JSON can take 30 times the memory of its text."""
MODELS_MAX: Final = 10_000
"""Of one call. A line that only extends a large model compiles to a large model too."""
MODELS_BYTES_MAX: Final = 16 * 2**20
"""Of one call. Labels are copied to each use of a field, so models can outgrow their documents."""

_FIRST_KEY: Final = re.compile(rb'"([^"\n]{0,200})"\s{0,200}:')
_SIGN_OF_DTDL: Final = re.compile(rb'"@(?:context|id|type)"|"dtmi:')


@frozen
class Parsed:
    """The models of the parsed documents, or the reasons why there are none.

    Attributes:
        models: Every interface of the documents, each after those that it extends or has as
            components. Empty if there are problems.
        problems: At most ``PROBLEMS_MAX``.
        missing: The ids of the models that are needed, but neither in the documents nor known.
            A caller that can get them adds them to `known` and parses again.
        omissions: A warning for each kind of declaration that the ledger does not apply.
        protocol_1_omissions: Further ones, which hold only before protocol 2.
    """

    models: tuple[Model, ...] = ()
    problems: tuple[Problem, ...] = ()
    missing: tuple[str, ...] = ()
    omissions: tuple[str, ...] = ()
    protocol_1_omissions: tuple[str, ...] = ()


def parse(documents: Mapping[str, bytes | str], known: Iterable[Model] = ()) -> Parsed:
    """Translates DTDL documents into models. No content of a document makes it raise.

    Args:
        documents: The JSON text of each, under a name for problems, such as its file's.
        known: Registered models that the documents may build on, with all that those build on.

    Raises:
        LedgerError: A known model is not one that a ledger registers.
    """
    report = Report()
    definitions = {model.id: read_model(model) for model in known}
    missing: tuple[str, ...] = ()
    with suppress(EnoughProblemsError):
        reader = ElementReader(report)
        interfaces = _read_interfaces(documents, reader, report)
        models = {}
        for model, definition in _translate(interfaces.values(), report):
            models[model.id], definitions[model.id] = model, definition
        needed = dict.fromkeys(
            need for definition in definitions.values() for need in definition.needs
        )
        missing = tuple(
            model_id
            for model_id in needed
            if not (model_id in definitions or model_id in interfaces)
        )
        order = [] if report.problems else _compile(interfaces, definitions, report)
        if not report.problems:
            ordered = tuple(models[model_id] for model_id in order if model_id in models)
            return Parsed(
                ordered,
                omissions=tuple(omissions(reader.elements)),
                protocol_1_omissions=tuple(protocol_1_omissions(reader.elements)),
            )
    return Parsed(problems=tuple(report.problems), missing=missing[:MODELS_MAX])


def converts_to(document: Mapping[str, Any], model: Model) -> bool:
    """Returns whether an interface is valid by itself and gives exactly this model."""
    report = Report()
    with suppress(EnoughProblemsError):
        interfaces = _read_interfaces({"": json.dumps(document)}, ElementReader(report), report)
        return [model for model, _ in _translate(interfaces.values(), report)] == [model]
    return False


def looks_like_dtdl(content: bytes) -> bool:
    """Returns whether a file is meant as DTDL, valid or not. `content` may be only its start.

    Other JSON is not, even if it has models inside, as an exported graph does.
    """
    try:
        return is_meant_as_dtdl(json.loads(content))
    except ValueError, RecursionError:
        text = content.replace(b"\0", b"")  # also in UTF-16
    first_key = _FIRST_KEY.search(text)
    if first_key is None or first_key[1].startswith(b"@"):
        return True
    is_of_interface = first_key[1].decode(errors="replace") in DTDL_3.classes["Interface"]
    return is_of_interface and _SIGN_OF_DTDL.search(text) is not None


def is_meant_as_dtdl(content: Any) -> bool:
    """Returns whether parsed JSON is an interface or has one in its list, valid or not."""
    return any(map(_is_meant_as_interface, as_list(content)))


def _is_meant_as_interface(content: Any) -> bool:
    if not isinstance(content, dict):
        return False
    # The keys without @ are typing errors, which must be reported and not skipped.
    keys = ("@context", "@id", "@type", "context")
    words = [
        reference
        for key in keys
        for reference in as_list(content.get(key))
        if isinstance(reference, str)
    ]
    signs = (
        str(content.get("id")).startswith("dtmi:"),
        content.get("type") == "Interface",
        "contents" in content,
    )  # one of them is common in other JSON
    return sum(signs) > 1 or any(word == "Interface" or word.startswith("dtmi:") for word in words)


def _read_interfaces(
    documents: Mapping[str, bytes | str], reader: ElementReader, report: Report
) -> dict[str, Element]:
    """Returns the interfaces by their ids; none if there are problems."""
    for name, text in documents.items():
        with report.at(Position(name)):
            first = len(reader.elements)
            content = _read_json(text)
            reader.read_document(content, Position(name))
            if isinstance(content, dict):
                check_text_size(reader.elements[first:], len(text.strip()))
    interfaces = [element for element in reader.elements if element.class_name == "Interface"]
    if len(interfaces) > MODELS_MAX:
        message = f"at most {MODELS_MAX:,} models are checked together"
        report.add(interfaces[MODELS_MAX].position, Rule.CAPACITY, message)
    if not report.problems:
        check_structure(reader.elements, report)
    return {} if report.problems else {interface.id: interface for interface in interfaces}


def _read_json(text: bytes | str) -> Any:
    if len(text) > DOCUMENT_BYTES_MAX:
        raise RuleError(Rule.CAPACITY, f"a document may have {DOCUMENT_BYTES_MAX:,} bytes")
    try:
        decoded = text if isinstance(text, str) else text.decode()
        return json_form.parse(decoded.removeprefix("\ufeff"))
    except UnicodeDecodeError as error:
        raise RuleError(Rule.JSON, f"byte {error.start} is not UTF-8") from None
    except LedgerError as error:
        details = {
            Code.NOT_FINITE: f"JSON has no {error.detail}",
            Code.BAD_VALUE: "a number has hundreds of digits",
        }
        raise RuleError(Rule.JSON, details.get(error.code, error.detail)) from None


def _translate(interfaces: Iterable[Element], report: Report) -> Iterator[tuple[Model, Definition]]:
    """Yields the model of each interface that the ledger can hold."""
    size = 0
    for interface in interfaces:
        try:
            model = to_message(interface)
            definition = read_model(model)
        except LedgerError as error:  # it is valid DTDL by now, so this is a limit of the ledger
            report.add(interface.position, Rule.CAPACITY, error.detail)
            continue
        size += len(definition.encoded)
        if size > MODELS_BYTES_MAX:
            message = f"models that are checked together may take {MODELS_BYTES_MAX:,} bytes"
            report.add(interface.position, Rule.CAPACITY, message)
            return
        yield model, definition


def _compile(
    interfaces: Mapping[str, Element], definitions: Mapping[str, Definition], report: Report
) -> list[str]:
    """Compiles the models as the ledger will, and returns their ids in that order."""
    graph = {model_id: definition.needs for model_id, definition in definitions.items()}
    try:
        order = [
            model_id for model_id in TopologicalSorter(graph).static_order() if model_id in graph
        ]
    except CycleError as error:  # `check_structure` saw none, so it leads through a known model
        model_id = min(error.args[1], key=lambda model_id: model_id not in interfaces)
        message = "it builds on a registered model that builds on it"
        report.add(_position(interfaces, model_id, "extends"), Rule.CYCLE, message)
        return []
    compiled: dict[str, CompiledModel] = {}
    for model_id in order:
        lacking = [need for need in dict.fromkeys(graph[model_id]) if need not in compiled]
        for needed_id in lacking:
            if needed_id not in graph:  # otherwise that one has a problem of its own
                message = f"the model {cite(needed_id)} is not there"
                report.add(_position(interfaces, model_id, needed_id), Rule.MISSING, message)
        if lacking:
            continue
        try:
            compiled[model_id] = compile_model(definitions[model_id], compiled.get)
        except LedgerError as error:
            if error.code is Code.MODEL_TOO_LARGE:
                report.add(_position(interfaces, model_id, ""), Rule.CAPACITY, error.detail)
            else:
                part = error.fields.get("part", "")
                message = error.fields.get("problem", error.detail)
                report.add(_position(interfaces, model_id, part), Rule.MODEL, message)
    return order


def _position(interfaces: Mapping[str, Element], model_id: str, part: str) -> Position:
    """Returns where a model has the content of this name, or refers to the model of this id."""
    interface = interfaces.get(model_id)
    if interface is None:
        return Position("", model_id)
    contents = interface.children("contents")
    links = [link for element in contents for link in element.links.get("schema", ())]
    for link in (*interface.links.get("extends", ()), *links):
        if isinstance(link, Reference) and link.id == part:
            return link.position
    for content in contents:
        if content.literals["name"] == part:
            return content.position
    return interface.position.key("extends") if part else interface.position  # it is inherited

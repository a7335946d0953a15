"""Checks the rules between elements: references, unique names, cycles, depth and size.

Elements can be shared, so a small document can describe a huge tree. Nothing here follows a link
twice: each element is measured once, after those that it links to.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter

from twinledger.client.dtdl import language
from twinledger.client.dtdl.elements import Element, Reference
from twinledger.client.dtdl.language import Key
from twinledger.client.dtdl.problems import Report, Rule, RuleError, cite
from twinledger.core.ledger.names import SEGMENT_LENGTH_MAX


def check_structure(elements: Sequence[Element], report: Report) -> None:
    """Replaces references by their elements and checks the result.

    The references that remain name interfaces outside the documents.
    """
    by_id = _index(elements, report)
    for element in elements:
        for name, links in element.links.items():
            for index, link in enumerate(links):
                if not isinstance(link, str):
                    with report.at(link.position):
                        links[index] = _resolve(link, element, _key(element, name), by_id)
    if report.problems:
        return
    measures: dict[Element, _Measure] = {}
    for element in _children_first(elements, report):
        measures[element] = _measure(element, measures)
        _check_unique(element, report)
        with report.at(element.position):
            _check_values(element)
            _check_limits(element, measures[element])
        for content in element.children("contents"):
            _check_usable_name(content, report)


def check_text_size(elements: Sequence[Element], size: int) -> None:
    """Applies DTDL 3's limit on the text of an interface, if a document is just that one.

    JSON is read without offsets, so the sizes of several are not known. The ledger's own limit on
    a model is far lower, and leaves out only comments, ids and white space.
    """
    versions = [
        element.dialect.version for element in elements if element.class_name == "Interface"
    ]
    if versions == [language.V3] and size > language.INTERFACE_BYTES_MAX:
        limit = language.INTERFACE_BYTES_MAX
        raise RuleError(Rule.LIMIT, f"the text of an interface may have {limit:,} bytes")


def _key(element: Element, name: str) -> Key:
    return element.dialect.classes[element.class_name][name]


def _index(elements: Sequence[Element], report: Report) -> dict[str, Element]:
    by_id: dict[str, Element] = {}
    for element in elements:
        if element.id and (first := by_id.setdefault(element.id, element)) is not element:
            other = f"{cite(first.position.document)} {first.position.path}".rstrip()
            report.add(
                element.position, Rule.UNIQUE, f"{cite(element.id)} is also the id in {other}"
            )
    return by_id


def _resolve(
    link: Element | Reference, parent: Element, key: Key, by_id: Mapping[str, Element]
) -> Element | Reference:
    child = by_id.get(link.id) if isinstance(link, Reference) else link
    if child is None:
        if key.classes == ("Interface",):
            return link
        raise RuleError(Rule.REFERENCE, f"nothing has the id {cite(link.id)}")
    if child.class_name not in key.classes:
        expected = " or ".join(key.classes)
        raise RuleError(
            Rule.REFERENCE, f"{cite(link.id)} is of type {child.class_name}, not {expected}"
        )
    if child.class_name != "Interface" and child.position.model != parent.position.model:
        owner = child.position.model
        raise RuleError(Rule.REFERENCE, f"{cite(link.id)} can be used only inside {owner}")
    outer, inner = parent.dialect.version, child.dialect.version
    if inner > outer or (inner < outer and not key.takes_older):
        raise RuleError(Rule.VERSION, f"DTDL {outer} cannot use an element of DTDL {inner} here")
    return child


def _children_first(elements: Sequence[Element], report: Report) -> list[Element]:
    graph = {
        element: [child for name in element.links for child in element.children(name)]
        for element in elements
    }
    try:
        return list(TopologicalSorter(graph).static_order())
    except CycleError as error:
        cycle: list[Element] = [element for element in reversed(error.args[1][1:]) if element.id]
        others = ", ".join(cite(element.id) for element in cycle[1:6])
        through = f" through {others}{' and more' if cycle[6:] else ''}" if others else ""
        report.add(cycle[0].position, Rule.CYCLE, f"{cite(cycle[0].id)} refers to itself{through}")
        return []


def _check_unique(element: Element, report: Report) -> None:
    for name, links in element.links.items():
        for unique in _key(element, name).unique if len(links) > 1 else ():
            seen: set[str | int] = set()
            for index, child in enumerate(element.children(name)):
                value = child.literals[unique]
                if value in seen:
                    position = element.position.key(name).item(index)
                    report.add(
                        position, Rule.UNIQUE, f"the {unique} {cite(str(value))} occurs twice"
                    )
                seen.add(value)


def _check_usable_name(content: Element, report: Report) -> None:
    """Refuses a content that could be registered, but that no operation could name."""
    if len(content.literals["name"]) > SEGMENT_LENGTH_MAX:
        message = f"operations can name only contents of up to {SEGMENT_LENGTH_MAX} characters"
        report.add(content.position.key("name"), Rule.CAPACITY, message)


def _check_values(element: Element) -> None:
    if element.semantic_type and element.links["schema"][0] not in language.NUMERIC:
        choices = ", ".join(language.NUMERIC)
        raise RuleError(
            Rule.UNIT, f"the schema of {element.semantic_type} must be one of: {choices}"
        )
    for name in element.cotypes:
        cotype = element.dialect.cotypes.get(name)
        if cotype and cotype.schemas and _kind_of(element.links["schema"][0]) not in cotype.schemas:
            choices = ", ".join(cotype.schemas[:7]) + (", ..." if cotype.schemas[7:] else "")
            raise RuleError(Rule.VALUE, f"the schema of {name} must be one of: {choices}")
    for child in element.children("enumValues"):
        (schema,) = element.links["valueSchema"]
        if isinstance(child.literals["enumValue"], str) != (schema == "string"):
            name = cite(child.literals["name"])
            raise RuleError(
                Rule.VALUE, f'the value of {name} does not fit "valueSchema": "{schema}"'
            )


def _kind_of(schema: Element | Reference | str) -> str:
    return (schema.term or schema.class_name) if isinstance(schema, Element) else str(schema)


@dataclass(slots=True)
class _Measure:
    """The measures of everything below an element. A shared one counts at each use."""

    depth: int = 0
    values: int = 0
    extends: int = 0
    has_array: bool = False


def _measure(element: Element, measures: Mapping[Element, _Measure]) -> _Measure:
    measure = _Measure(has_array=element.class_name == "Array")
    for name, link in _measured_links(element):
        below = measures[link] if isinstance(link, Element) else _Measure()
        measure.depth = max(measure.depth, below.depth + (name in ("schema", "elementSchema")))
        measure.has_array |= below.has_array or link in language.GEOSPATIAL
        if name == "extends":
            measure.extends += 1 + below.extends
        measure.values += (name != "extends") + below.values
    # A count that is over its limit need not grow further, to thousands of digits.
    measure.extends = min(measure.extends, language.INTERFACE_EXTENDS_MAX + 1)
    measure.values = min(measure.values, language.INTERFACE_VALUES_MAX + 1)
    return measure


def _measured_links(element: Element) -> Iterator[tuple[str, Element | Reference | str]]:
    for name, links in element.links.items():
        if name not in ("schemas", "mapKey", "valueSchema", "commandType", "unit"):
            yield from ((name, link) for link in links)


def _check_limits(element: Element, measure: _Measure) -> None:
    kind = (element.class_name, element.dialect.version)
    # Only the innermost schema that is too deep is reported, not all those around it.
    if element.class_name in language.COMPLEX and measure.depth == language.SCHEMA_DEPTH_MAX + 1:
        raise RuleError(
            Rule.LIMIT, f"schemas are nested more than {language.SCHEMA_DEPTH_MAX} deep"
        )
    if kind == ("Property", 2) and measure.has_array:
        raise RuleError(
            Rule.VERSION, "in DTDL 2 a property holds no array and no geospatial schema"
        )
    if kind == ("Interface", 3) and measure.extends > language.INTERFACE_EXTENDS_MAX:
        limit = language.INTERFACE_EXTENDS_MAX
        raise RuleError(
            Rule.LIMIT, f'it has more than {limit:,} "extends", counting inherited ones'
        )
    if kind == ("Interface", 3) and measure.values > language.INTERFACE_VALUES_MAX:
        limit = language.INTERFACE_VALUES_MAX
        raise RuleError(
            Rule.LIMIT, f"it has more than {limit:,} parts, counting each use of a schema"
        )

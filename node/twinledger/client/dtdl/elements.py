"""Reads JSON into elements, and checks each element by itself against the tables of `language`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from difflib import get_close_matches
from typing import Any, Final

from twinledger.client.dtdl import language
from twinledger.client.dtdl.extensions import EXTENSIONS, IOT_CENTRAL, dialect_of
from twinledger.client.dtdl.language import Dialect, Form, Key
from twinledger.client.dtdl.literals import as_list, read_id, read_label, read_literal
from twinledger.client.dtdl.problems import Position, Report, Rule, RuleError, cite
from twinledger.core.ledger.frozen import frozen

# Bounds the recursion. The limits of DTDL keep a valid document below 40.
_NESTING_MAX: Final = 64
_UNIT_HINT: Final = f'; for units, add {language.QUANTITATIVE_TYPES} to "@context"'


@frozen
class Reference:
    """The id of an element that is defined elsewhere."""

    id: str
    position: Position


@dataclass(eq=False, slots=True)
class Element:
    """One JSON object of a document: an interface, a property, a schema and so on.

    Attributes:
        class_name: Its class, such as ``Property``.
        dialect: The language that it is written in.
        position: Where it stands. An interface has its own id there.
        id: Its DTMI; may be empty.
        semantic_type: Such as ``Temperature``; may be empty.
        cotypes: Its other types: those of extensions, and those that nobody defined.
        term: The name of a schema that an extension defines; otherwise empty.
        has_unused_unit: Whether it states a unit that no semantic type carries.
        literals: The value of each key that holds no elements.
        links: The values of each other key: elements, references and terms.
    """

    class_name: str
    dialect: Dialect
    position: Position
    id: str
    semantic_type: str
    cotypes: tuple[str, ...]
    term: str = ""
    has_unused_unit: bool = False
    literals: dict[str, Any] = field(default_factory=dict)
    links: dict[str, list[Element | Reference | str]] = field(default_factory=dict)

    def children(self, key_name: str) -> list[Element]:
        """Returns the elements among the values of a key."""
        return [link for link in self.links.get(key_name, ()) if isinstance(link, Element)]


class ElementReader:
    """Collects the elements of documents. They are complete only if the report stays empty."""

    def __init__(self, report: Report) -> None:
        self.elements: list[Element] = []
        self._report = report
        self._predefined: dict[tuple[str, str], Element] = {}

    def read_document(self, content: Any, position: Position) -> None:
        """Reads an interface or a list of them."""
        for item, start in _positioned(content, position):
            with self._report.at(start):
                if not isinstance(item, dict):
                    raise RuleError(Rule.TYPE, "a document holds an interface or a list of them")
                self._read_element(item, language.TOP_LEVEL, start, None, _NESTING_MAX)

    def _read_element(
        self,
        content: dict[str, Any],
        key: Key,
        position: Position,
        outer: Dialect | None,
        depth_left: int,
    ) -> Element | None:
        if depth_left == 0:
            raise RuleError(Rule.LIMIT, f"elements are nested more than {_NESTING_MAX} deep")
        if key.classes == ("Interface",) and _is_interface_id(content.get("@id")):
            position = replace(position, model=content["@id"])
        keyword = "@context"
        try:
            dialect = _read_context(content.get(keyword, []), outer)
            keyword = "@type"
            class_name, semantic_type, cotypes = _read_types(content, key, dialect)
        except RuleError as error:  # without these two, nothing else in it has a meaning
            self._report.add(position.key(keyword), error.rule, error.message)
            return None
        element = Element(class_name, dialect, position, "", semantic_type, cotypes)
        element.has_unused_unit = "unit" in content and not semantic_type
        self.elements.append(element)
        if "@id" in content or key.needs_id:
            with self._report.at(position.key("@id")):
                element.id = _read_own_id(content, class_name, dialect)
        self._read_keys(element, content, depth_left)
        return element

    def _read_keys(self, element: Element, content: dict[str, Any], depth_left: int) -> None:
        dialect = element.dialect
        keys = dialect.classes[element.class_name]
        informal = any(cotype not in dialect.cotypes for cotype in element.cotypes)
        for cotype in filter(None, map(dialect.cotypes.get, element.cotypes)):
            keys = {**keys, **cotype.keys}
        if element.semantic_type:
            keys = {**keys, "unit": Key(count_min=1, terms=dialect.units[element.semantic_type])}
        present: set[str] = set()
        for spelling, values in content.items():
            name = dialect.terms.get(spelling, spelling)
            if name not in keys and _is_ignored(name, dialect, informal):
                continue
            position = element.position.key(spelling)
            with self._report.at(position):
                if name not in keys:
                    hint = _hint(name, keys, dialect)
                    raise RuleError(Rule.KEY, f"{_a(element.class_name)} has no such key{hint}")
                if name in present:
                    raise RuleError(Rule.UNIQUE, f'"{name}" is given as a term and as an id')
                present.add(name)
                self._read_values(element, name, keys[name], values, position, depth_left)
        for name, key in keys.items():
            if key.count_min and name not in present:
                subject = _a(element.semantic_type if name == "unit" else element.class_name)
                self._report.add(element.position, Rule.KEY, f'{subject} needs "{name}"')

    def _read_values(
        self,
        element: Element,
        name: str,
        key: Key,
        values: Any,
        position: Position,
        depth_left: int,
    ) -> None:
        dialect = element.dialect
        if key.form is Form.LABEL:
            element.literals[name] = read_label(values, key, dialect)
            return
        _check_count(len(as_list(values)), key, dialect)
        if key.form is not Form.ELEMENT:
            for value in as_list(values):
                element.literals[name] = read_literal(value, key, dialect)
            return
        links = element.links[name] = []
        for value, start in _positioned(values, position):
            with self._report.at(start):
                term = dialect.terms.get(value, "") if isinstance(value, str) else ""
                if term in dialect.schemas and key.classes == language.COMPLEX and key.terms:
                    links.append(self._predefined_schema(term, key, start, dialect))
                elif not (isinstance(value, dict) and key.classes):
                    links.append(_read_term_or_reference(value, name, key, start, dialect))
                elif child := self._read_element(value, key, start, dialect, depth_left - 1):
                    links.append(child)

    def _predefined_schema(
        self, term: str, key: Key, position: Position, dialect: Dialect
    ) -> Element:
        """Returns a schema of an extension, as if the interface had defined it once."""
        if (position.model, term) not in self._predefined:
            schema = self._read_element(dialect.schemas[term], key, position, dialect, _NESTING_MAX)
            assert schema is not None  # noqa: S101 - the tables are valid DTDL
            schema.term = term
            self._predefined[position.model, term] = schema
        return self._predefined[position.model, term]


def _positioned(content: Any, position: Position) -> Iterator[tuple[Any, Position]]:
    """Yields each value of a key with its position."""
    if not isinstance(content, list):
        yield content, position
        return
    for index, value in enumerate(content):
        yield value, position.item(index)


def _read_context(content: Any, outer: Dialect | None) -> Dialect:
    """Returns the dialect of an element, from its "@context" and that of the element around it."""
    contexts = as_list(content)
    _check_contexts(contexts)
    versions = [language.CONTEXTS[context] for context in contexts if context in language.CONTEXTS]
    extensions = [context for context in contexts if context in EXTENSIONS]
    # IoT Central writes its own context first.
    ordered = [context for context in contexts if context != IOT_CENTRAL]
    if any(context in EXTENSIONS for context in ordered[: len(versions)]):
        raise RuleError(Rule.CONTEXT, "the context of DTDL must stand before that of an extension")
    if outer is not None:
        versions.insert(0, outer.version)
    if not versions:
        raise RuleError(Rule.CONTEXT, "the interface does not say which version of DTDL it is in")
    for extension in map(EXTENSIONS.__getitem__, extensions):
        if extension.version != versions[-1]:
            message = f"{extension.name} is for DTDL {extension.version}, not {versions[-1]}"
            raise RuleError(Rule.CONTEXT, message)
    return dialect_of(versions[-1], frozenset(extensions).union(outer.extensions if outer else ()))


def _check_contexts(contexts: list[Any]) -> None:
    """Refuses every context but those of DTDL 2, DTDL 3 and the known extensions."""
    known = (*language.CONTEXTS, *EXTENSIONS)
    others = [context for context in contexts if context not in known]
    extensions = [
        other
        for other in others
        if isinstance(other, str) and language.DTDL_3.is_id(other) and ";" in other
        if not other.startswith("dtmi:dtdl:context;")
    ]
    if extensions:
        names = " and ".join(map(cite, extensions[:5]))
        supported = "quantitativeTypes;1, annotation, overriding and IoT Central"
        raise RuleError(Rule.EXTENSION, f"the only extensions are {supported}, not {names}")
    if language.NEWER_CONTEXT in others:
        raise RuleError(Rule.NEWER, "it is written in DTDL 4")
    if others and not isinstance(others[0], str):
        raise RuleError(Rule.CONTEXT, "a context must be an id; a document cannot define terms")
    if others:
        raise RuleError(Rule.CONTEXT, f"{cite(others[0])} is not the context of DTDL 2 or 3")


def _read_types(
    content: dict[str, Any], key: Key, dialect: Dialect
) -> tuple[str, str, tuple[str, ...]]:
    """Returns the class, the semantic type, and the other types."""
    if "@type" not in content and key.inferred:
        return next(kind for kind in dialect.classes if kind in key.classes), "", ()
    spellings = as_list(content.get("@type", []))
    if not all(isinstance(spelling, str) for spelling in spellings):
        raise RuleError(Rule.TYPE, "each type must be text")
    types = list(dict.fromkeys(dialect.terms.get(spelling, spelling) for spelling in spellings))
    classes = [kind for kind in types if kind in key.classes and kind in dialect.classes]
    if len(classes) != 1:
        raise RuleError(Rule.TYPE, f"an element here must be {_a(_either(key.classes))}")
    class_name = classes[0]
    semantic_types = [kind for kind in types if kind in dialect.units]
    if len(semantic_types) > 1:
        raise RuleError(Rule.UNIT, f"it is both {semantic_types[0]} and {semantic_types[1]}")
    if semantic_types and class_name not in dialect.quantities:
        subject = f"in DTDL {dialect.version} {_a(class_name)}"
        raise RuleError(Rule.TYPE, f"{subject} cannot have the semantic type {semantic_types[0]}")
    others = [kind for kind in types if kind != class_name and kind not in dialect.units]
    for other in others:
        cotype = dialect.cotypes.get(other)
        if cotype and class_name in cotype.classes:
            if cotype.needs and cotype.needs not in others:
                raise RuleError(Rule.TYPE, f"{_a(other)} must also be {_a(cotype.needs)}")
        elif not dialect.lenient or other in dialect.terms or other.startswith("dtmi:"):
            hint = _hint(other, dialect.units, dialect)
            raise RuleError(Rule.TYPE, f"{_a(class_name)} cannot also be {cite(other)}{hint}")
    return class_name, "".join(semantic_types), tuple(others)


def _is_interface_id(content: Any) -> bool:
    return (
        isinstance(content, str)
        and len(content) <= language.INTERFACE_ID_LENGTH_MAX
        and language.DTDL_3.is_id(content)
    )


def _read_own_id(content: Mapping[str, Any], class_name: str, dialect: Dialect) -> str:
    if "@id" not in content:
        raise RuleError(Rule.ID, f"{_a(class_name)} needs an id here")
    own_id = read_id(content["@id"], dialect)
    is_of_central = IOT_CENTRAL in dialect.extensions and own_id.startswith("dtmi:iotcentral:")
    if own_id.startswith(language.RESERVED_PREFIXES) or is_of_central:
        raise RuleError(Rule.ID, f"{cite(own_id)} begins like the ids that DTDL keeps for itself")
    if class_name == "Interface" and not _is_interface_id(own_id):
        limit = language.INTERFACE_ID_LENGTH_MAX
        raise RuleError(Rule.ID, f"the id of an interface may have {limit} characters")
    return own_id


def _is_ignored(name: str, dialect: Dialect, informal: bool) -> bool:
    """Returns whether a key that the element's class does not have may stand there anyway."""
    if name in ("@context", "@id", "@type"):
        return True
    if name.startswith("@"):
        return dialect.lenient and name != "@graph"
    return informal


def _check_count(count: int, key: Key, dialect: Dialect) -> None:
    if count < key.count_min:
        raise RuleError(Rule.VALUE, "it needs a value")
    if count > key.count_max == 1:
        raise RuleError(Rule.VALUE, f"it takes one value, not {count:,}")
    if count > key.count_max:
        limit = f"DTDL {dialect.version} allows {key.count_max}"
        raise RuleError(Rule.LIMIT, f"it has {count:,} values, and {limit}")


def _read_term_or_reference(
    content: Any, name: str, key: Key, position: Position, dialect: Dialect
) -> Reference | str:
    if isinstance(content, str):
        if dialect.terms.get(content) in key.terms:
            return dialect.terms[content]
        if key.classes and content.startswith("dtmi:"):
            return Reference(read_id(content, dialect), position)
    choices = [*key.terms, f"{_a(_either(key.classes))} or its id"] if key.classes else key.terms
    actual = f", not {cite(content)}" if isinstance(content, str) else ""
    rule = Rule.UNIT if name == "unit" else Rule.VALUE
    raise RuleError(rule, f"it must be {_either(choices)}{actual}")


def _hint(word: str, choices: Iterable[str], dialect: Dialect) -> str:
    """Returns the end of a message about an unknown type or key."""
    if not dialect.units and (word == "unit" or word in language.DTDL_3_WITH_UNITS.units):
        return _UNIT_HINT
    for context, extension in EXTENSIONS.items():
        is_absent = word not in dialect.cotypes and extension.version == dialect.version
        if word in extension.cotypes and is_absent:
            return f'; for this type, add {context} to "@context"'
    if word == "unit":
        return '; a unit needs a semantic type, as in "@type": ["Property", "Temperature"]'
    similar = get_close_matches(word[:64], list(choices), n=1, cutoff=0.75)
    return f'; "{similar[0]}" is similar' if similar else ""


def _either(choices: Sequence[str]) -> str:
    *others, last = choices
    return f"{', '.join(others)} or {last}" if others else last


def _a(noun: str) -> str:
    return f"an {noun}" if noun[0] in "AEIOU" else f"a {noun}"

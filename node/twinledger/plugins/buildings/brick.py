"""Reads a Brick model in Turtle: each entity is a twin, and a statement a value or a relationship.

A blank node has no lasting name, so it becomes part of the value of the entity that refers to it.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.file_kinds import RDF_ADVICE
from twinledger.bulk.properties import Properties, is_label, loss_records
from twinledger.bulk.records import (
    Design,
    Fate,
    Item,
    Note,
    Position,
    Record,
    RelationshipEntry,
    Tally,
    TwinEntry,
)
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.plugins.buildings import terms
from twinledger.plugins.buildings.child import MIB, Reader, read_in_child

TOP: Final = "brick"
_RDF: Final = "http://www.w3.org/1999/02/22-rdf-syntax-ns#"
_TYPE: Final = f"{_RDF}type"
_INDIVIDUAL: Final = re.compile(r"http://www\.w3\.org/.*#(NamedIndividual|Thing|Resource)")
_DEFINITION: Final = re.compile(
    r"http://www\.w3\.org/(1999|2000|2002|ns/shacl)|https?://qudt\.org/"
    r"|.*/Brick#(EntityProperty|Relationship)$"
)
"""The classes of things that belong to an ontology, such as owl:Class or qudt:Unit."""
_DEFINING: Final = re.compile(r"http://www\.w3\.org/(2000/01/rdf-schema#sub|ns/shacl#)")
_OF_PROPERTY: Final = re.compile(r"http://www\.w3\.org/2000/01/rdf-schema#(domain|range)")
"""It defines only a subject without a class, since a model may give a sensor a range."""
_RESERVED: Final = frozenset({"class", "iri", "design", "removed"})
_NESTING_MAX: Final = 3


def read_brick(path: Path, name: str) -> Iterator[Record]:
    """Yields the records of a file.

    Raises:
        LedgerError: FILE_UNREADABLE, FILE_TOO_LARGE or MISSING_EXTRA.
    """
    yield Design(
        name, TOP, "model.ttl", ("ttl",), may_be_cut_short=True, placeholder_of=_placeholder_of
    )
    yield from read_in_child(Reader(_records, "rdflib", "brick", 128 * MIB, 20), path, name)


def _placeholder_of(element: TwinEntry) -> str:
    """Returns the namespace of an element's IRI if any building could have it; else ""."""
    namespace, _ = terms.split(element.reported.get(f"{TOP}/iri") or "")
    return namespace if terms.is_placeholder(namespace) else ""


def _records(content: bytes, name: str) -> Iterator[Record]:
    return _Graph(_parsed(content, name), name).records()


def _parsed(content: bytes, name: str) -> Any:
    import rdflib  # noqa: PLC0415 - only in the child
    from rdflib.plugins.parsers.notation3 import BadSyntax  # noqa: PLC0415

    rdflib.NORMALIZE_LITERALS = False  # a time or a code keeps its spelling
    try:
        text = content.decode(json.detect_encoding(content))
        text = text if "\n" in text else text.replace("\r", "\n")  # rdflib takes no lone CR
        return rdflib.Graph().parse(data=text, format="turtle", publicID=terms.RELATIVE)
    except UnicodeDecodeError as error:
        line = content.count(b"\n", 0, error.start) + 1
        detail = f"{name} (line {line}) is not in UTF-8; convert it"
    except BadSyntax as error:
        line = text.count("\n", 0, error._i if error._i >= 0 else None) + 1  # noqa: SLF001
        why = printable(error._why[:200])  # noqa: SLF001 - its own text quotes the base
        detail = f"{name} (line {line}) is damaged or truncated Turtle: {why}"
    except AssertionError, AttributeError, IndexError, ValueError:  # rdflib's, mostly at the end
        detail = f"{name} is damaged or truncated Turtle"
    raise LedgerError(Code.FILE_UNREADABLE, detail)


class _Graph:
    """Turns rdflib's graph into records. An IRI is a `str` here; other nodes stay rdflib's."""

    def __init__(self, graph: Any, name: str) -> None:
        self._position = Position(name)
        self._losses = Counter[str]()
        self._about: dict[Any, list[tuple[str, Any]]] = {}
        for subject, predicate, value in graph:
            self._about.setdefault(_node(subject), []).append((str(predicate), _node(value)))
        self._entities = self._find_entities()
        self._read: set[Any] = set(self._entities)
        self._stated = Counter[tuple[str, str, str]]()

    def _find_entities(self) -> set[str]:
        """Returns all that the file describes or relates, except for an ontology in it."""
        named = set[Any]()
        definitions = set[Any]()
        is_brick = False
        for subject, statements in self._about.items():
            if _TYPE not in dict(statements) and any(map(_OF_PROPERTY.match, dict(statements))):
                definitions.add(subject)
            for predicate, value in statements:
                named.add(subject)
                is_class = predicate == _TYPE and type(value) is str
                is_brick = is_brick or any(
                    _is(terms.is_brick, term) for term in (subject, predicate, value)
                )
                if is_class:
                    definitions.add(value)
                if _DEFINING.match(predicate) or (is_class and _is_definition(value)):
                    definitions.add(subject)
                elif terms.direction(predicate):
                    named.add(value)
        entities = {term for term in named - definitions if type(term) is str}
        entities = {entity for entity in entities if not terms.is_vocabulary(entity)}
        self._check(entities, is_brick=is_brick)
        return entities

    def _check(self, entities: set[str], *, is_brick: bool) -> None:
        if not is_brick:
            problem = f"is RDF in Turtle without a term of Brick; {RDF_ADVICE}"
        elif not entities:
            problem = "has Brick's terms, but no entity with an IRI; import a building's model"
        elif relative := min(
            (entity for entity in entities if entity.startswith(terms.RELATIVE)), default=""
        ):
            problem = (
                f"has the relative IRI {excerpt(terms.value_text(relative))}, which another"
                " building could have too; begin the file with @base <urn:YOUR-BUILDING/> ."
            )
        else:
            return
        raise LedgerError(Code.FILE_UNREADABLE, f"{self._position} {problem}")

    def records(self) -> Iterator[Record]:
        """Yields the twins and the relationships in the order of their IRIs, then the losses."""
        yield self._note()
        for iri in sorted(self._entities):
            yield from self._twin(iri)
        for source, name, target in sorted(self._stated):
            ends = terms.twin_name(source), terms.twin_name(target)
            yield RelationshipEntry(self._position, ends[0], name, ends[1])
        if repeated := self._stated.total() - len(self._stated):
            yield Tally(Item.RELATIONSHIPS, Fate.READ, repeated)
            yield Tally(Item.RELATIONSHIPS, Fate.MERGED, repeated)
        what = "statements about an ontology, or about blank nodes of no entity"
        self._losses[what] += sum(
            len(statements) for key, statements in self._about.items() if key not in self._read
        )
        yield from sorted(loss_records(self._losses))

    def _note(self) -> Note:
        counts = Counter(terms.split(entity)[0] for entity in sorted(self._entities))
        [(namespace, _)] = counts.most_common(1)
        text = f"<{printable(namespace[:200])}NAME> is the twin {terms.twin_prefix(namespace)}NAME"
        if terms.is_placeholder(namespace):
            text += "; change this namespace if another building may have it too"
        return Note(f"{self._position}: {text}")

    def _twin(self, iri: str) -> Iterator[Record]:
        statements = []
        for predicate, value in self._about.get(iri, ()):
            if value in self._entities:
                name, is_inverse = terms.direction(predicate) or (terms.term(predicate), False)
                self._stated[(value, name, iri) if is_inverse else (iri, name, value)] += 1
            else:
                statements.append((predicate, value))
        values = self._object(statements, 0)
        twin = terms.twin_name(iri)
        properties = Properties(self._position, twin, self._losses)
        properties.put(
            ("name",), _first(values.get("label", values.get("name")), terms.split(iri)[1])
        )
        for keys, value in _leaves((TOP,), {"iri": iri, **values}):
            properties.put(keys, value)
        label = _first(values.get("class"), "")
        yield from properties.records
        yield TwinEntry(self._position, twin, label if is_label(label) else "", properties.values)

    def _object(self, statements: list[tuple[str, Any]], depth: int) -> dict[str, Any]:
        """Returns values by predicate. Several for one predicate are a sorted list."""
        by_key: dict[str, dict[str, Any]] = {}
        for predicate, node in statements:
            key = terms.term(predicate)
            if predicate == _TYPE and _is(_INDIVIDUAL.fullmatch, node):
                self._losses["statements that only call an entity an individual or a thing"] += 1
            elif predicate == _TYPE and type(node) is str:
                by_key.setdefault("class", {})[repr(terms.term(node))] = terms.term(node)
            elif (value := self._value(node, depth)) is not None:
                values = by_key.setdefault(f"{key}_" if key in _RESERVED else key, {})
                self._losses["values that repeat another"] += repr(value) in values
                values[repr(value)] = value
        lists = {
            key: [by_text[text] for text in sorted(by_text)]
            for key, by_text in sorted(by_key.items())
        }
        return {key: values[0] if len(values) == 1 else values for key, values in lists.items()}

    def _value(self, node: Any, depth: int) -> Any:
        if type(node) is str:
            return terms.twin_name(node) if node in self._entities else terms.value_text(node)
        if hasattr(node, "datatype"):
            self._losses["languages of texts"] += bool(node.language)
            return _literal(node)
        if depth == _NESTING_MAX:
            self._losses[f"blank nodes that are nested over {_NESTING_MAX} deep"] += 1
            return None
        items = []
        seen = set()
        while f"{_RDF}first" in (cell := dict(self._about.get(node, ()))) and node not in seen:
            seen.add(node)
            items.append(self._value(cell[f"{_RDF}first"], depth + 1))
            node = cell.get(f"{_RDF}rest")
        self._read |= seen or {node}
        return items or self._object(self._about.get(node, []), depth + 1)


def _node(node: Any) -> Any:
    return str(node) if type(node).__name__ == "URIRef" else node


def _is(test: Any, node: Any) -> bool:
    return type(node) is str and bool(test(node))


def _is_definition(kind: str) -> bool:
    return bool(_DEFINITION.match(kind)) and not _INDIVIDUAL.fullmatch(kind)


def _literal(literal: Any) -> Any:
    """Returns a number or a truth value if the ledger holds it exactly, and else the text."""
    value = None if literal.ill_typed else literal.value
    if type(value) is Decimal and value.is_finite() and Decimal(repr(float(value))) == value:
        return float(value)
    if type(value) is float and math.isfinite(value):
        return value
    return value if isinstance(value, int) and INT_MIN <= value <= INT_MAX else str(literal)


def _first(value: Any, default: str) -> str:
    first = value[0] if type(value) is list else value
    return first if type(first) is str else default


def _leaves(keys: tuple[str, ...], value: Any) -> Iterator[tuple[tuple[str, ...], Any]]:
    if type(value) is dict and value:
        for key, inner in value.items():
            yield from _leaves((*keys, key), inner)
    else:
        yield keys, value

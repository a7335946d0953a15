"""The rules that a document can break, and the problems that name them."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import StrEnum, auto
from typing import Final

from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import join
from twinledger.core.ledger.untrusted import printable, quoted, shortened

PROBLEMS_MAX: Final = 50
"""Checking stops when it has this many."""

_QUOTE_LENGTH_MAX: Final = 140  # a whole id of an interface


class Verdict(StrEnum):
    """The consequence of a problem for its document."""

    INVALID = auto()
    INCOMPLETE = auto()
    UNSUPPORTED = auto()


class Rule(StrEnum):
    """A family of rules. One piece of advice fits the whole family."""

    JSON = auto()
    CONTEXT = auto()
    TYPE = auto()
    ID = auto()
    KEY = auto()
    VALUE = auto()
    NAME = auto()
    UNIT = auto()
    UNIQUE = auto()
    REFERENCE = auto()
    VERSION = auto()
    CYCLE = auto()
    LIMIT = auto()
    MODEL = auto()
    MISSING = auto()
    NEWER = auto()
    EXTENSION = auto()
    CAPACITY = auto()


_ADVICE: Final = {
    Rule.JSON: "Correct the JSON, and save it as UTF-8.",
    Rule.CONTEXT: 'Begin each interface with "@context": "dtmi:dtdl:context;3".',
    Rule.TYPE: 'Correct "@type".',
    Rule.ID: "Write an id like dtmi:maker:Pump;1.",
    Rule.KEY: "Add, correct or remove the key.",
    Rule.VALUE: "Correct the value.",
    Rule.NAME: "Rename it.",
    Rule.UNIT: "Choose a semantic type, a unit and a schema that belong together.",
    Rule.UNIQUE: "Change or remove one of the two.",
    Rule.REFERENCE: "Define it inside this interface, or correct the id.",
    Rule.VERSION: "Write these parts in version 3 of DTDL.",
    Rule.CYCLE: "Remove one of these references.",
    Rule.LIMIT: "Make the model smaller or flatter.",
    Rule.MODEL: "Change this model, or the one that it builds on.",
    Rule.MISSING: "Give the document that defines it too, or correct the id.",
    Rule.NEWER: "Write it in version 3 of DTDL.",
    Rule.EXTENSION: 'Remove it from "@context", with the types and keys that it defines.',
    Rule.CAPACITY: "Shorten it or split it.",
}
_VERDICTS: Final = {
    Rule.MISSING: Verdict.INCOMPLETE,
    Rule.NEWER: Verdict.UNSUPPORTED,
    Rule.EXTENSION: Verdict.UNSUPPORTED,
    Rule.CAPACITY: Verdict.UNSUPPORTED,
}
_VERDICT_WORDS: Final = {
    Verdict.INVALID: "not valid DTDL",
    Verdict.INCOMPLETE: "incomplete",
    Verdict.UNSUPPORTED: "beyond this ledger",
}


@frozen
class Problem:
    """One reason why documents cannot be registered. Its texts are safe for a terminal.

    Attributes:
        document: The name that the caller gave the document.
        model: The id of the interface; empty if that is not known.
        path: The position in the document's JSON, such as ``contents[2].schema``; may be empty.
        verdict: Whether the DTDL is wrong, lacks another model, or asks more than the ledger can.
        rule: The family of the broken rule.
        message: What is wrong.
        next_step: A sentence that says what to do.
    """

    document: str
    model: str
    path: str
    verdict: Verdict
    rule: Rule
    message: str
    next_step: str

    def __str__(self) -> str:
        position = ": ".join(part for part in (self.document, self.model, self.path) if part)
        verdict = f"{_VERDICT_WORDS[self.verdict]} ({self.rule})"
        return f"{position}: {verdict}: {self.message}. {self.next_step}"


@frozen
class Position:
    """Where something stands: its document, the id of its interface, and its JSON path."""

    document: str
    model: str = ""
    path: str = ""

    def key(self, name: str) -> "Position":
        """Returns the position of a key of the object here."""
        return Position(self.document, self.model, join(self.path, name))

    def item(self, index: int) -> "Position":
        """Returns the position of an item of the list here."""
        return Position(self.document, self.model, f"{self.path}[{index}]")


class RuleError(Exception):
    """A broken rule, raised by code that does not know its position."""

    def __init__(self, rule: Rule, message: str) -> None:
        super().__init__(rule, message)
        self.rule = rule
        self.message = message


class EnoughProblemsError(Exception):
    """Ends the checking at `PROBLEMS_MAX`, which bounds the work on a hostile document."""


@dataclass
class Report:
    """The problems so far."""

    problems: list[Problem] = field(default_factory=list)

    def add(self, position: Position, rule: Rule, message: str) -> None:
        """Adds a problem. Whatever the message cites from a document must have passed `cite`."""
        verdict = _VERDICTS.get(rule, Verdict.INVALID)
        document = printable(position.document)
        model = position.model
        path = position.path
        self.problems.append(Problem(document, model, path, verdict, rule, message, _ADVICE[rule]))
        if len(self.problems) >= PROBLEMS_MAX:
            raise EnoughProblemsError

    @contextmanager
    def at(self, position: Position) -> Iterator[None]:
        """Turns a `RuleError` into a problem at this position, and goes on after the block."""
        try:
            yield
        except RuleError as error:
            self.add(position, error.rule, error.message)


def cite(text: str) -> str:
    """Returns a text from a document in quotes, short and in ASCII."""
    return quoted(shortened(text, _QUOTE_LENGTH_MAX))

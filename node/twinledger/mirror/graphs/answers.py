"""The limits of a question about relationships, and its answer."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from twinledger.client import TracedRelationship, TracedTwin
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import record_to_json, value_to_json

STEPS_MAX: Final = 1_000
TWINS_DEFAULT: Final = 10_000
TWINS_MAX: Final = 100_000
NAMES_MAX: Final = 32
RELATIONSHIPS_MAX: Final = 300_000
SECONDS_MAX: Final = 3.0
"""After this time a search stops, and answers with what it has."""


class Question(StrEnum):
    """The kinds of question."""

    DOWNSTREAM = "downstream"
    UPSTREAM = "upstream"
    AROUND = "around"
    IMPACT = "impact"
    PATH = "path"
    CYCLES = "cycles"
    PARTS = "parts"
    NETWORK = "network"


_TITLES: Final = {
    Question.DOWNSTREAM: "Downstream of",
    Question.UPSTREAM: "Upstream of",
    Question.AROUND: "Around",
    Question.IMPACT: "Impact of a failure of",
    Question.PATH: "Shortest path from",
    Question.CYCLES: "Cycles through",
    Question.PARTS: "Parts of",
}


class Cut(StrEnum):
    """The limit that ended a search before it was complete."""

    STEPS = "steps"
    TWINS = "twins"
    RELATIONSHIPS = "relationships"
    TIME = "time"

    @property
    def sentence(self) -> str:
        """Its consequence for the answer, and the remedy."""
        return _CUT_SENTENCES[self]


_CUT_SENTENCES: Final = {
    Cut.STEPS: "The network goes on beyond these steps. Allow more steps to see more.",
    Cut.TWINS: "There are more twins than this answer may hold. Ask a narrower question.",
    Cut.RELATIONSHIPS: "There are too many relationships for one answer. Name those to follow.",
    Cut.TIME: "The search ran out of time, so twins may be missing. Ask a narrower question.",
}


@dataclass(frozen=True, slots=True)
class Scope:
    """The relationships that a question follows, and its limits.

    Attributes:
        names: Follow only relationships of these names; empty for all.
        steps: How many relationships in a row at most.
        twins: How many twins at most, the start included.
        time_us: Follow the relationships of this effective time; None for the newest.
        skip_retired: Follow no relationship from or to a twin that was retired by then.

    Raises:
        LedgerError: BAD_REQUEST, or the error for a malformed relationship name.
    """

    names: tuple[str, ...] = ()
    steps: int = STEPS_MAX
    twins: int = TWINS_DEFAULT
    time_us: int | None = None
    skip_retired: bool = False

    def __post_init__(self) -> None:
        if not 1 <= self.steps <= STEPS_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"steps must lie between 1 and {STEPS_MAX:,}")
        if not 1 <= self.twins <= TWINS_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"twins must lie between 1 and {TWINS_MAX:,}")
        if len(self.names) > NAMES_MAX:
            raise LedgerError(Code.BAD_REQUEST, f"name at most {NAMES_MAX} relationships")
        for name in self.names:
            names.relationship(name)


@dataclass(frozen=True, slots=True)
class Part:
    """One line of a parts list. The lines of its own parts follow it directly.

    Attributes:
        twin_id: The part.
        depth: 0 for the whole, 1 for its parts, 2 for theirs.
        used_by: How many twins of the list have it as a part. More than one: it is shared.
        repeated: Whether it is listed higher up already. Its parts are not listed again.
    """

    twin_id: str
    depth: int
    used_by: int
    repeated: bool


@dataclass(frozen=True, slots=True)
class DescribedRelationship(TracedRelationship):
    """A relationship that has properties. They are None if the answer had no room for them."""

    properties: Mapping[str, CanonicalValue] | None = field(hash=False)

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(
            self, properties=self.properties and value_to_json({**self.properties})
        )


@dataclass(frozen=True, slots=True)
class Graph:
    """The answer to a question.

    Attributes:
        question: The kind of question.
        twin_id: The twin that it was about; None for the whole network.
        names: The names of the relationships that were followed; empty for all.
        height: The height at which it was read.
        cut: The limit that ended the search; None if the answer is complete.
        twins: Nearest first, then by id. `depth` counts the steps from `twin_id`, or is 0.
        relationships: The relationships that were followed between these twins.
        paths: The shortest path, or the cycles, as twin ids in order. A cycle ends where it began.
        parts: The parts list.
        warnings: Where the answer may not be what its asker meant.
    """

    question: Question
    twin_id: str | None
    names: tuple[str, ...]
    height: int
    cut: Cut | None
    twins: tuple[TracedTwin, ...]
    relationships: tuple[TracedRelationship, ...]
    paths: tuple[tuple[str, ...], ...] = ()
    parts: tuple[Part, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def title(self) -> str:
        """The question as a heading."""
        if self.twin_id is None:
            return "All cycles" if self.question is Question.CYCLES else "The whole network"
        return f"{_TITLES[self.question]} {self.twin_id}"

    @property
    def file_stem(self) -> str:
        """A name for its files, without an ending."""
        return "-".join(filter(None, (self.question, self.twin_id)))

    @property
    def others(self) -> tuple[TracedTwin, ...]:
        """The twins, without the one that the question was about."""
        return tuple(twin for twin in self.twins if twin.id != self.twin_id)

    @property
    def models(self) -> dict[str, int]:
        """How many of the other twins have each model, the most frequent first."""
        return dict(Counter(twin.model for twin in self.others).most_common())

"""Finds among a file's records what would stop its import: refused and contradicting rows."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Any, Final

from twinledger.exchange.questions import FileAnswer, FileQuestion
from twinledger.exchange.records import (
    Position,
    Record,
    Refusal,
    RelationshipEntry,
    SampleRun,
    TwinEntry,
    advised_options,
)
from twinledger.exchange.tables.table import listed, quoted

SKIP_REFUSED: Final = FileAnswer("leave out what is refused, and list it", {"skip_refused": True})
SKIP_CONFLICTS: Final = FileAnswer(
    "leave out every value that conflicts, and list it", {"on_conflict": "skip"}
)
DROP_BOTH: Final = FileAnswer(
    "record neither reading of such a time, and list both", {"on_conflict": "skip"}
)
KEEP_BOTH: Final = FileAnswer(
    "one sensor took both readings, so record both", {"on_conflict": "write"}
)
_WORDS_MAX: Final = 6
_COMPARED_MAX: Final = 300_000


class Foresight:
    """Takes in the records of one source.

    Attributes:
        item_count: How many samples and other records it has seen.
        is_table: Whether any came from a table.
    """

    def __init__(self) -> None:
        self.item_count = 0
        self.is_table = False
        self._words = Counter[str]()
        self._first_word: Position | None = None
        self._refused_count = 0
        self._first_refusal: Refusal | None = None
        self._values = defaultdict[tuple[str, str], dict[int, Any]](dict)
        self._conflict: tuple[Position, str] | None = None

    def add(self, record: Record) -> None:
        """Takes in one record."""
        self.item_count += 1
        match record:
            case SampleRun():
                self.is_table = True
                if self.item_count < _COMPARED_MAX and not record.is_from_ledger:
                    self._conflict = self._conflict or self._conflict_in(record)
                self.item_count += len(record.values)
            case TwinEntry() | RelationshipEntry():
                self.is_table |= record.is_from_table
            case Refusal():
                self.is_table |= bool(record.cells)
                word = _gap_mark(record)
                if word and (word in self._words or len(self._words) < _WORDS_MAX):
                    self._words[word] += 1
                    self._first_word = self._first_word or record.position
                else:
                    self._refused_count += 1
                    self._first_refusal = self._first_refusal or record

    def _conflict_in(self, run: SampleRun) -> tuple[Position, str] | None:
        known = self._values[run.twin, run.series]
        for time_us, value, line in zip(run.times_us, run.values, run.lines, strict=True):
            if known.setdefault(time_us, value) != value:
                return Position(run.file, line), run.series
        return None

    def questions(self, options: Mapping[str, Any], *, knows_times: bool) -> Iterator[FileQuestion]:
        """Yields the questions that these options of an import leave open."""
        if not options.get("skip_refused"):
            if refusal := self._first_refusal:
                count, cause = self._refused_count + self._words.total(), refusal.cause
                example = f" ({refusal.detail})" if refusal.detail else ""
                others = f", and so will {count - 1:,} more" if count > 1 else ""
                problem = f"this will be refused{example}{others}"
                text = f"{problem}. The cause is {cause}: correct it, or add --skip-refused"
                yield _question(refusal.position, text, SKIP_REFUSED)
            elif self._first_word:
                words = listed(f"{quoted(it)} ({count:,})" for it, count in self._words.items())
                text = f"cells with {words} will be refused: add --gap TEXT for each mark of a gap"
                label = f"a reading is missing where it says {listed(map(quoted, self._words))}"
                yield _question(self._first_word, text, FileAnswer(label, {"gap": (*self._words,)}))
        if self._conflict and knows_times and options.get("on_conflict", "stop") == "stop":
            position, series = self._conflict
            problem = f"{quoted(series)} has a second value for one time (is the zone right?)"
            advice = "name a column of sensors with --series-column, or add"
            text = f"{problem}: {advice} --on-conflict"
            yield _question(position, text, KEEP_BOTH, DROP_BOTH)


def _gap_mark(refusal: Refusal) -> str:
    """Returns the refused cell if it may mark a gap. One such as <0.5 is a reading."""
    if "gap" not in advised_options(refusal.cause):
        return ""
    cells = (it for it in refusal.cells if refusal.detail.startswith(f"'{it}'"))
    word = next(cells, "")
    return "" if any(map(str.isdigit, word)) and not word.startswith("#") else word


def _question(position: Position, text: str, *answers: FileAnswer) -> FileQuestion:
    line = f"line {position.line}: " if position.line else ""
    return FileQuestion(position.file, line + text, tuple(answers[0].options), answers)

"""The plan of an import, and its result."""

import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client.plans.rehearsing.tally import refusal
from twinledger.client.records.rules import RuleFirings
from twinledger.inputs.findings import Finding
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import printable
from twinledger.proofs.wording.phrases import plural

ProgressCallback: TypeAlias = Callable[[str, int, int], object]
"""Gets a stage's name, how many of its items are done, and their total; 0 if that is unknown."""

_SHOWN_MAX: Final = 10


class OnConflict(StrEnum):
    """The policy for conflicts: two different values for the same time or path."""

    STOP = "stop"
    SKIP = "skip"
    WRITE = "write"


class Choices(NamedTuple):
    """The options of `Imports.plan` that do not concern the reading of files."""

    on_conflict: OnConflict
    skip_refused: bool
    create_missing: bool
    reason: str = ""
    public: bool = False
    allow_commands: bool = False


@dataclass(frozen=True, slots=True)
class ImportCounts:
    """Numbers of things of each kind.

    Attributes:
        models: Models.
        twins: Twins.
        properties: Properties of twins that exist already. Those of a new twin are part of it.
        relationships: Relationships.
        samples: Samples.
        retirements: Twins that are retired.
        corrections: Recorded samples that get another value.
    """

    models: int = 0
    twins: int = 0
    properties: int = 0
    relationships: int = 0
    samples: int = 0
    retirements: int = 0
    corrections: int = 0

    @property
    def total(self) -> int:
        """Their sum."""
        return sum(getattr(self, kind) for kind in _NOUNS)

    def __str__(self) -> str:
        counts = [(getattr(self, kind), nouns) for kind, nouns in _NOUNS.items()]
        return ", ".join(plural(count, *nouns) for count, nouns in counts if count) or "nothing"


_NOUNS: Final = {
    "models": ("model",),
    "twins": ("twin",),
    "properties": ("property of an existing twin", "properties of existing twins"),
    "relationships": ("relationship",),
    "samples": ("sample",),
    "corrections": ("correction",),
    "retirements": ("retirement",),
}


@dataclass(frozen=True, slots=True)
class ImportProblem:
    """All refusals, or all conflicts, that have one cause.

    Attributes:
        cause: The cause, with the option that helps if there is one.
        count: How many rows, twins, relationships, properties or samples it concerns.
        example: The first of them, with its file and line.
        code: The error code that other ways of writing give this mistake; empty if there is none.
    """

    cause: str
    count: int
    example: str
    code: str = field(default="", compare=False)

    def __str__(self) -> str:
        return printable(f"{self.count:,} x {self.cause} (first: {self.example})")


@dataclass(frozen=True, slots=True)
class ImportPlan:
    """The plan of an import. `str(plan)` is the text that `twinledger import` shows.

    Attributes:
        notes: How each file is read.
        new: What `Imports.run` will record.
        present: What the ledger already has.
        series: The number of series that get new samples.
        gaps: Empty readings, and those of bad quality. They are left out.
        repeats: Samples that stand in the files more than once. Each is recorded once.
        conflicts: Where the ledger or the files have another value for the same time or path.
        refusals: What cannot be imported.
        losses: What the ledger cannot hold, and how many of each.
        warnings: Anything else to know before running it.
        on_conflict: What will happen to the conflicts.
        skip_refused: Whether the rest is recorded in spite of refusals.
        corrections: The first few of `new.corrections`, in words.
        firings: What each rule would do about the import.
        allow_commands: Whether old samples may make a rule command a machine.
    """

    notes: tuple[str, ...]
    new: ImportCounts
    present: ImportCounts
    series: int
    gaps: int
    repeats: int
    conflicts: tuple[ImportProblem, ...]
    refusals: tuple[ImportProblem, ...]
    losses: Mapping[str, int]
    warnings: tuple[Finding, ...]
    on_conflict: OnConflict
    skip_refused: bool
    _work: Any = field(default=None, repr=False, compare=False)
    corrections: tuple[str, ...] = ()
    firings: tuple[RuleFirings, ...] = ()
    allow_commands: bool = False

    def check(self) -> None:
        """Raises what `Imports.run` would raise before it sends anything.

        Raises:
            LedgerError: NAMESPACE_DENIED, IMPORT_REFUSED, IMPORT_CONFLICT or
                OLD_SAMPLES_WOULD_COMMAND.
        """
        if self._work is not None and self._work.comparison.denial:
            raise LedgerError(Code.NAMESPACE_DENIED, self._work.comparison.denial)
        if self.refusals and not self.skip_refused:
            raise LedgerError(Code.IMPORT_REFUSED, _summary(self.refusals))
        if self.conflicts and self.on_conflict is OnConflict.STOP:
            raise LedgerError(Code.IMPORT_CONFLICT, _summary(self.conflicts))
        if not self.allow_commands and (error := refusal(self.firings)):
            raise error

    def write_refused(self, path: str | os.PathLike[str]) -> None:
        """Lists each refused row, and the first 100,000 conflicts that are left out, as CSV."""
        self._work.write_refused(Path(path))

    def to_json(self) -> Any:
        """Returns its JSON form."""
        names = (each.name for each in fields(self) if each.repr)
        return {name: getattr(self, name) for name in names}

    def __str__(self) -> str:
        return "\n".join(map(printable, self._lines()))

    def _lines(self) -> Iterator[str]:
        yield from self.notes
        for kind, nouns in _NOUNS.items():
            new, present = getattr(self.new, kind), getattr(self.present, kind)
            if kind == "samples" and (new or present or self.gaps or self.series):
                line = f"  new {plural(new, 'sample')} in {self.series:,} series"
                line += f"    there already {present:,}    gaps left out {self.gaps:,}"
                line += f"    repeats left out {self.repeats:,}" if self.repeats else ""
                yield f"{line}    conflicts {sum(each.count for each in self.conflicts):,}"
            elif kind != "corrections" and (new or present):
                yield f"  new {plural(new, *nouns)}    there already {present:,}"
        if count := self.new.corrections:
            yield f"{plural(count, 'sample')} to correct; the old values stay on the ledger:"
            yield from (f"  {each}" for each in self.corrections)
            yield from [f"  and {more:,} more"] if (more := count - len(self.corrections)) else ()
        yield from (each.sentence() for each in self.firings)
        if self.losses:
            yield "Not imported:"
            yield from (f"  {what}: {count:,}" for what, count in self.losses.items())
        yield from _section(_CONFLICT_HEADINGS[self.on_conflict], self.conflicts)
        yield from _section("Refused:", self.refusals)
        yield from (f"Warning: {each}" for each in self.warnings)


_CONFLICT_HEADINGS: Final = {
    OnConflict.STOP: "Conflicts:",
    OnConflict.SKIP: "Conflicts, which are left out:",
    OnConflict.WRITE: "Conflicts, which are written (properties are replaced, and all samples of a"
    " time count):",
}


def _section(heading: str, problems: tuple[ImportProblem, ...]) -> Iterator[str]:
    if problems:
        yield heading
        yield from (f"  {each}" for each in problems[:_SHOWN_MAX])
    if rest := problems[_SHOWN_MAX:]:
        yield f"  {sum(each.count for each in rest):,} more, of {plural(len(rest), 'other cause')}"


def _summary(problems: tuple[ImportProblem, ...]) -> str:
    others = sum(each.count for each in problems[1:])
    return f"{problems[0]}, and {others:,} of other causes" if others else str(problems[0])


@dataclass(frozen=True, slots=True)
class ImportResult:
    """The result of an import. Like any receipt, it is reported by a node and not proven.

    Attributes:
        recorded: What it recorded.
        transactions: The number of transactions that took effect.
        height: The block of the last of them; 0 if there was none.
        rejections: What the ledger rejected although the plan did not foresee it. Only an import
            with `skip_refused` goes on after that, except after a value that has become late.
        firings: What each rule did.
    """

    recorded: ImportCounts
    transactions: int
    height: int
    rejections: tuple[ImportProblem, ...] = ()
    firings: tuple[RuleFirings, ...] = ()

"""The plan of an import, and its result."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, fields
from enum import StrEnum
from itertools import islice
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.bulk.importing.design_revisions import DesignRevision
from twinledger.bulk.questions import FileAnswer
from twinledger.client.plans.rehearsing.tally import refusal
from twinledger.client.private_series.privacy import Keep, Privacy
from twinledger.client.records.rules import RuleFirings
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt, printable
from twinledger.core.proofs.wording.phrases import plural

ProgressCallback: TypeAlias = Callable[[str, int, int], object]
"""Gets a stage's name, how many of its items are done, and their total; 0 if that is unknown."""

_SHOWN_MAX: Final = 10

TWO_READINGS: Final = Finding(
    "",
    "the time has different values in the import itself; for several sensors, --series-column or"
    " --twin-column names the column that tells them apart",
    Weight.STOP,
    options="series_column twin_column",
)
TWO_VALUES: Final = Finding(
    "",
    "the property has different values in the import itself; --id must name a column that tells"
    " the twins apart, and --sum adds up a quantity within one table",
    Weight.STOP,
    options="id sum",
)
_STEPS: Final[Mapping[str, str]] = {
    TWO_READINGS: (
        "Rows of the import contradict each other. Import files of different things one by one,"
        " check that the zone is right and that no column of the time or the name is left out, or"
        " correct the rows. Only if one sensor took both readings, --on-conflict write records"
        " both. Nothing was recorded."
    ),
    TWO_VALUES: (
        "Rows of the import contradict each other. Correct them, or choose what counts."
        " Nothing was recorded."
    ),
}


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
    readers: tuple[str, ...] | None = None
    keep: Keep | None = None
    copies: int = 0
    ignore_rules: bool = False
    design: str = ""
    attach_for: tuple[str, ...] = ()
    parties: Mapping[str, str] = {}
    source: str = ""
    existing_terms: bool = False
    share_labels: tuple[str, ...] = ()
    share_narratives: bool = False

    @property
    def privacy(self) -> Privacy:
        """The readers that are asked for. Raises as `Privacy.of`."""
        privacy = Privacy.of(self.readers, self.keep, self.copies)
        return privacy._replace(takes_existing_terms=self.existing_terms)


def parties_of(texts: Iterable[str]) -> dict[str, str]:
    """Reads `Choices.parties` from texts of the form ID=MEMBER, or raises BAD_REQUEST."""
    parties: dict[str, str] = {}
    for text in texts:
        party, _, member = text.rpartition("=")
        if not (party and member):
            raise LedgerError(Code.BAD_REQUEST, f"--party takes ID=MEMBER, not {excerpt(text)}")
        if parties.setdefault(party, member) != member:
            raise LedgerError(Code.BAD_REQUEST, f"--party gives {excerpt(party)} two members")
    return parties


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
        removed_twins: Elements that a revised building model no longer has.
        removed_relationships: Relationships that it no longer has, or that an unpacking ends.
        private_values: Private properties.
        files: Attached files.
        hand_overs: Hand-overs that are offered, accepted or withdrawn.
        withdrawals: Samples that an error declaration withdraws.
        rights: Grants, denials, fleet rights and sign-offs.
    """

    models: int = 0
    twins: int = 0
    properties: int = 0
    relationships: int = 0
    samples: int = 0
    retirements: int = 0
    corrections: int = 0
    removed_twins: int = 0
    removed_relationships: int = 0
    private_values: int = 0
    files: int = 0
    hand_overs: int = 0
    withdrawals: int = 0
    rights: int = 0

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
    "removed_twins": ("removal of an element", "removals of elements"),
    "removed_relationships": ("removal of a relationship", "removals of relationships"),
    "private_values": ("private value",),
    "files": ("file",),
    "hand_overs": ("hand-over",),
    "withdrawals": ("withdrawal of a sample", "withdrawals of samples"),
    "rights": ("right",),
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
class ImportAccount:
    """What becomes of the things of one kind in the files. The other numbers add up to `read`.

    Attributes:
        read: How many the files have.
        with_data: Rows or entries that hold the readings, twins or relationships.
        new: How many will be recorded.
        present: How many the ledger already has.
        corrections: Readings that correct a recorded sample.
        merged: How many repeat an earlier one, and become one with it.
        gaps: How many are empty, or of bad quality.
        left_out: How many the plan lists as left out or not imported, such as footers.
        conflicts: Readings that are not recorded because of a conflict.
        refused: How many cannot be imported.
    """

    read: int = 0
    with_data: int = 0
    new: int = 0
    present: int = 0
    corrections: int = 0
    merged: int = 0
    gaps: int = 0
    left_out: int = 0
    conflicts: int = 0
    refused: int = 0

    def __str__(self) -> str:
        numbers = {words: getattr(self, name) for name, words in _FATES.items()}
        numbers["not accounted for"] = self.read - sum(numbers.values())
        return " + ".join(f"{number:,} {words}" for words, number in numbers.items() if number)


_FATES: Final = {
    "with_data": "with data",
    "new": "new",
    "present": "there already",
    "corrections": "to correct",
    "merged": "merged",
    "gaps": "without a value",
    "left_out": "left out",
    "conflicts": "in conflict",
    "refused": "refused",
}


@dataclass(frozen=True, slots=True)
class ImportLines:
    """The things of one kind in one file that are merged, or left out without being a fault.

    Attributes:
        what: Their kind, such as "repeated relationships".
        count: How many there are.
        file: Their file.
        lines: Up to 1,000 of their lines; none if the format has no lines.
    """

    what: str
    count: int
    file: str
    lines: tuple[int, ...]

    def __str__(self) -> str:
        lines = ", ".join(map(str, self.lines[:_SHOWN_MAX]))
        lines += ", ..." if self.lines[_SHOWN_MAX:] else ""
        where = lines and f", {'lines' if self.lines[1:] else 'line'} {lines}"
        return printable(f"{self.count:,} x {self.what} ({self.file}{where})")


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
        accounts: What becomes of the files' `rows`, JSON `entries`, `twins`, `relationships` and
            `readings`, as far as they have any.
        merged: The repeats, which become one with an earlier row.
        left_out: The rows that are left out and stop nothing, such as footers.
        shortened: The names that do not fit, and what the ledger calls each.
        revisions: How each building model changes its design.
        answers: The ways past its refusals and conflicts, first those that keep the most data.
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
    accounts: Mapping[str, ImportAccount] = field(default_factory=dict)
    merged: tuple[ImportLines, ...] = ()
    left_out: tuple[ImportLines, ...] = ()
    shortened: Mapping[str, str] = field(default_factory=dict)
    answers: tuple[FileAnswer, ...] = ()
    revisions: tuple[DesignRevision, ...] = ()

    @property
    def has_personal_files(self) -> bool:
        """Whether the files are about people, so that even their names may be personal data."""
        return self._work is not None and self._work.request.staging.is_personal

    def check(self) -> None:
        """Raises what `Imports.run` would raise before it sends anything.

        Raises:
            LedgerError: NAMESPACE_DENIED, IMPORT_REFUSED, IMPORT_CONFLICT, RULE_READS_SERIES or
                OLD_SAMPLES_WOULD_COMMAND.
        """
        if self._work is not None and self._work.comparison.denial:
            raise LedgerError(Code.NAMESPACE_DENIED, self._work.comparison.denial)
        if self._work is not None and self._work.comparison.stop:
            raise self._work.comparison.stop
        if self.refusals and not self.skip_refused:
            can_skip = any("skip_refused" in answer.options for answer in self.answers)
            step = "" if can_skip else "Correct the file or the options. Nothing was recorded."
            raise LedgerError(Code.IMPORT_REFUSED, _summary(self.refusals), next_step=step)
        if self.conflicts and self.on_conflict is OnConflict.STOP:
            step = next(
                (_STEPS[conflict.cause] for conflict in self.conflicts if conflict.cause in _STEPS),
                "",
            )
            raise LedgerError(Code.IMPORT_CONFLICT, _summary(self.conflicts), next_step=step)
        if not self.allow_commands and (error := refusal(self.firings)):
            raise error

    def write_refused(self, path: str | os.PathLike[str]) -> None:
        """Lists each refused row, and the first 100,000 conflicts that are left out, as CSV."""
        self._work.write_refused(Path(path))

    def to_json(self) -> Any:
        """Returns its JSON form."""
        names = (attribute.name for attribute in fields(self) if attribute.repr)
        return {name: getattr(self, name) for name in names}

    def __str__(self) -> str:
        return "\n".join(map(printable, self._lines()))

    def _reading_lines(self) -> Iterator[str]:
        for name, short in islice(self.shortened.items(), _SHOWN_MAX):
            yield f"the name {printable(name, 200)} is shortened to {short}"
        if (more := len(self.shortened) - _SHOWN_MAX) > 0:
            yield f"and so are {more:,} more, which --json lists"
        for items, account in self.accounts.items():
            count = plural(account.read, "entry" if items == "entries" else items[:-1], items)
            is_all_data = account == ImportAccount(account.read, with_data=account.read)
            yield f"  read {count}" if is_all_data else f"  read {count} = {account}"

    def _lines(self) -> Iterator[str]:
        named = ""
        yield from (line for revision in self.revisions for line in revision.lines())
        for note in self.notes:  # a file's folder is named only once
            file, is_of_file, rest = note.partition(": ")
            yield f"{Path(file).name}: {rest}" if is_of_file and file == named else note
            named = file if is_of_file else named
        yield from self._reading_lines()
        for kind, nouns in _NOUNS.items():
            new = getattr(self.new, kind)
            present = getattr(self.present, kind)
            # Scripts read these lines, so their form stays.
            if kind == "samples" and (new or present or self.gaps or self.series):
                line = f"  new {plural(new, 'sample')} in {self.series:,} series"
                line += f"    there already {present:,}    gaps left out {self.gaps:,}"
                line += f"    repeats left out {self.repeats:,}" if self.repeats else ""
                yield f"{line}    conflicts {sum(conflict.count for conflict in self.conflicts):,}"
            elif kind != "corrections" and (new or present):
                yield f"  new {plural(new, *nouns)}    there already {present:,}"
        if count := self.new.corrections:
            yield f"{plural(count, 'sample')} to correct; the old values stay on the ledger:"
            yield from (f"  {correction}" for correction in self.corrections)
            yield from [f"  and {more:,} more"] if (more := count - len(self.corrections)) else ()
        yield from (firings.sentence() for firings in self.firings)
        yield from _section("Merged with an earlier row:", self.merged)
        yield from _section("Left out:", self.left_out)
        if self.losses:
            yield "Not imported:"
            for what, count in self.losses.items():
                yield f"  {count:,} x {what}" if ": " in what else f"  {what}: {count:,}"
        yield from _section(_CONFLICT_HEADINGS[self.on_conflict], self.conflicts)
        yield from _section("Refused:", self.refusals)
        yield from (f"Warning: {warning}" for warning in self.warnings)


_CONFLICT_HEADINGS: Final = {
    OnConflict.STOP: "Conflicts:",
    OnConflict.SKIP: "Conflicts, which are left out:",
    OnConflict.WRITE: "Conflicts, which are written (properties are replaced, and all samples of a"
    " time count):",
}


def _section(heading: str, problems: tuple[ImportProblem | ImportLines, ...]) -> Iterator[str]:
    if problems:
        yield heading
        yield from (f"  {problem}" for problem in problems[:_SHOWN_MAX])
    if rest := problems[_SHOWN_MAX:]:
        count = sum(problem.count for problem in rest)
        yield f"  {count:,} more, of {plural(len(rest), 'other cause')}"


def _summary(problems: tuple[ImportProblem, ...]) -> str:
    others = sum(problem.count for problem in problems[1:])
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

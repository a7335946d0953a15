"""The records that every reader yields, whatever the format of its file.

Ids and paths are the file's own names. The import escapes them (``ledger.escapes``).
"""

import json
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum, auto
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.bulk.temporary import TemporaryFolder
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.access_rules import Rule, SignOff


def advising(text: str, options: str, code: str = "", weight: Weight = Weight.STOP) -> Finding:
    """Returns a cause or a note with the options that help, as in `"gap time_format"`."""
    return Finding(code, text, weight, options=options)


def advised_options(message: str | LedgerError) -> list[str]:
    """Returns the options that help with a cause, a note or an error."""
    fields = message.fields if isinstance(message, Finding | LedgerError) else {}
    return fields.get("options", "").split()


def code_of(cause: str) -> str:
    """Returns the error code of a refusal's cause; empty if it has none."""
    return cause.code if isinstance(cause, Finding) else ""


class Position(NamedTuple):
    """Where a record stands in its file.

    Attributes:
        file: What messages call the file.
        line: Its line or row, from 1; 0 if the format has none.
    """

    file: str
    line: int = 0

    def __str__(self) -> str:
        return f"{self.file}, line {self.line}" if self.line else self.file


class ModelDocument(NamedTuple):
    """A DTDL document with one interface or a list of them."""

    name: str
    content: bytes


def model_document(name: str, content: Any) -> ModelDocument:
    """Returns parsed DTDL as a document again."""
    return ModelDocument(name, json.dumps(content, separators=(",", ":")).encode())


Units: TypeAlias = "str | Mapping[str | int, Units]"
"""The unit that a file states for a value, or those of its fields or items."""


@dataclass(slots=True)
class TwinEntry:
    """A twin with its properties.

    Attributes:
        position: Where it stands.
        id: Its name.
        model: A model's id or a free label; empty if the file names none.
        reported: Values by path. Each is of a type that the ledger stores.
        desired: Desired values by path, of the same types.
        retired: Whether it is retired.
        successor: The twin that replaced a retired one, if any.
        is_from_table: Whether the types were read off text cells. The twin's model then decides
            whether ``71`` is a number or a text.
        units: The units that the file states, by path.
        texts: By path, the cells whose values are usually spelled otherwise, such as ``2.50``.
        has_stored_model: Whether `model` is as a ledger stores it, and so never a short name.
        has_typed_id: Whether its id may be mistyped, unlike one from an archive.
    """

    position: Position
    id: str
    model: str = ""
    reported: Mapping[str, Any] = field(default_factory=dict)
    desired: Mapping[str, Any] = field(default_factory=dict)
    retired: bool = False
    successor: str = ""
    is_from_table: bool = False
    units: Mapping[str, Units] = field(default_factory=dict)
    texts: Mapping[str, str] = field(default_factory=dict)
    has_stored_model: bool = False
    has_typed_id: bool = True


class RelationshipEntry(NamedTuple):
    """A relationship from one twin to another. The last three fields are as in `TwinEntry`."""

    position: Position
    source: str
    name: str
    target: str
    properties: Mapping[str, Any] = {}
    is_from_table: bool = False
    units: Mapping[str, Units] = {}
    texts: Mapping[str, str] = {}


class Affixes(NamedTuple):
    """The texts around a series' name that tell its sensor from others, such as "north ".

    Attributes:
        before: The names of tables, parts and sensors, each with its separator.
        after: A unit.
        groups: How many of `before`, from its end, are cells of the rows.
        implied: A name such as "value", which is left out after these cells.
    """

    before: tuple[str, ...] = ()
    after: str = ""
    groups: int = 0
    implied: str = ""

    def around(self, name: str) -> str:
        """Returns a name with these texts."""
        start = "".join(self.before)
        return (start[:-1] if name == self.implied else start + name) + self.after

    def noted_in(self, known: "dict[str, Affixes]", name: str) -> str:
        """Does as `around`, and notes these under the result. No import takes more than fit."""
        name = self.around(name)
        if len(known) <= ENTRIES_MAX:
            known[name] = self
        return name

    def inside(self, name: str) -> str:
        """Undoes `around`."""
        if name == self.around(self.implied):
            return self.implied
        return name.removeprefix("".join(self.before)).removesuffix(self.after)

    def exchanged(self, name: str, others: "Affixes") -> str:
        """Returns a name that has these texts, with others in their place."""
        if self.implied and "".join(others.before).endswith(self.before[-self.groups :]):
            others = others._replace(implied=self.implied)
        return others.around(self.inside(name))

    def with_prefix(self, prefix: str) -> "Affixes":
        """Returns these with one more text before the name."""
        return self._replace(before=(prefix, *self.before))

    def __str__(self) -> str:
        return self.around("*")


class Origin(NamedTuple):
    """A series' table: its name in a package under --combine apart, its sheet and its headers.

    `names_sensor` says that a column names its only sensor, and no option chooses the series.
    `rows_name_sensors` says that each row's sensor is a part of its series' name.
    """

    label: str = ""
    sheet: str = ""
    headers: frozenset[str] = frozenset()
    names_sensor: bool = False
    rows_name_sensors: bool = False


NO_AFFIXES: Final = Affixes()
_NO_ORIGIN: Final = Origin()


@dataclass(slots=True)
class SampleRun:
    """Samples of one series, in the file's order. A series may have any number of runs.

    A reader holds back at most `RUN_SAMPLES_MAX` samples of all series together.

    Attributes:
        file: What messages call the file.
        twin: The twin's name.
        series: The series' name.
        times_us: The times, in microseconds since 1970. The import checks their range.
        values: The values, without gaps.
        lines: The line or row of each sample.
        is_from_ledger: Whether a ledger held exactly these samples. Several for one time are then
            neither repeats nor conflicts.
        unit: The unit that the file states.
        texts: The cell of each sample, if the file's cells have no types.
        sensor: The header and the name of each column that names one sensor in all rows. The
            header is empty for a serial number in a title.
        column: What --unit calls the series, if it has a unit.
        origin: Its table.
        affixes: The part of `series` that keeps sensors apart.
        former_affixes: The affixes with which an earlier import may have recorded the series.
        fuller_names: The names that it would have beside other sensors, with their affixes.
        sensor_affixes: The affixes with its sensor, if its name does not show whose series it is.
        is_private: Whether it was exported from a private series, and must not become public.
        keep_days: The retention that it had there, where 0 is for ever; None if unknown.
        has_typed_id: Whether its twin's id and its name may be mistyped.
    """

    file: str
    twin: str
    series: str
    times_us: list[int]
    values: list[Any]
    lines: list[int]
    is_from_ledger: bool = False
    unit: str = ""
    texts: Sequence[str] = field(default=(), compare=False)
    sensor: tuple[tuple[str, str], ...] = field(default=(), compare=False)
    column: str = field(default="", compare=False)
    origin: Origin = field(default=_NO_ORIGIN, compare=False)
    affixes: Affixes = field(default=NO_AFFIXES, compare=False)
    former_affixes: tuple[Affixes, ...] = field(default=(), compare=False)
    fuller_names: tuple[tuple[str, Affixes], ...] = field(default=(), compare=False)
    sensor_affixes: Affixes | None = field(default=None, compare=False)
    is_private: bool = False
    keep_days: int | None = None
    has_typed_id: bool = field(default=True, compare=False)

    def add_prefix(self, prefix: str) -> None:
        """Puts a sensor's name, with its separator, before the series' name."""
        self.series = prefix + self.series
        self.affixes = self.affixes.with_prefix(prefix)


RUN_SAMPLES_MAX = 100_000
ENTRIES_MAX = 2_000_000
"""The most twins, relationships and series of one import. Unlike samples they stay in memory."""


class EarlierModels(NamedTuple):
    """The models that a twin had when the samples of one series were recorded.

    Attributes:
        twin: The twin's id.
        series: The series' path.
        models: The models or labels that the twin has had, in order; last the present one.
        starts: Where the model changes among the samples, in their order: the time of a sample,
            how many of that time come before it, and the index of its model.
        is_exact: False if it may be wrong where the times of two models overlap.
    """

    twin: str
    series: str
    models: Sequence[str]
    starts: list[tuple[int, int, int]]
    is_exact: bool = True


class RightEntry(NamedTuple):
    """A right or a sign-off that a ledger had.

    Attributes:
        position: Where it stands.
        twin: The id of its twin; empty for a fleet right.
        model: The model of a fleet right; otherwise empty.
        owner: The member that owned the twin or the fleet.
        right: Its terms.
    """

    position: Position
    twin: str
    model: str
    owner: str
    right: Rule | SignOff


@dataclass(frozen=True, slots=True)
class PrivateEntry:
    """A private value or a file that a ledger had. It must not become public.

    Attributes:
        position: Where it stands.
        twin: The id of its twin.
        path: ``reported/PATH``, ``desired/PATH`` or ``file/NAME``.
        readers: The subjects that could read it.
        value: A private property's value.
        file: A copy of a file's bytes.
        media_type: That file's type.
        name: Its original name.
        folder: The folder of the copy, which lasts while an entry refers to it.
    """

    position: Position
    twin: str
    path: str
    readers: tuple[str, ...]
    value: Any = field(default=None, repr=False)
    file: Path | None = None
    media_type: str = field(default="", repr=False)
    name: str = field(default="", repr=False)
    folder: TemporaryFolder | None = field(default=None, repr=False)


class Refusal(NamedTuple):
    """A part of a file that cannot be imported. The rest of the file can.

    Attributes:
        position: Where it stands.
        cause: The same words for all refusals of one kind, with the option that helps, if any.
        detail: What is particular to this one, such as the value.
        cells: Its row, if it is in a table.
        cell: The one cell that is at fault, if any.
        column: What an option calls the column or the series of that cell.
    """

    position: Position
    cause: str
    detail: str = ""
    cells: Sequence[str] = ()
    cell: str = ""
    column: str = ""


class Loss(NamedTuple):
    """Something in a file that the ledger will not hold. Counts of equal texts are added up.

    Attributes:
        what: A plural noun phrase, such as "properties of relationships".
        number: How many there are.
    """

    what: str
    number: int = 1


class Gaps(NamedTuple):
    """A number of empty or bad-quality readings that are left out."""

    number: int


class Note(NamedTuple):
    """A line for the plan about how a file is read, such as its separator or a sample row."""

    text: str
    is_routine: bool = False
    """Whether it only shows a row, or says that the file is plain CSV."""
    is_personal: bool = False
    """Whether the file is about people, so that even its name may be personal data."""


class Item(StrEnum):
    """A kind of item that an import counts. A table has rows, and a JSON file has entries."""

    ROWS = auto()
    ENTRIES = auto()
    TWINS = auto()
    RELATIONSHIPS = auto()
    READINGS = auto()


class Fate(StrEnum):
    """The fields of `ImportAccount`. Each item counts as `READ`, and as one of the others."""

    READ = auto()
    WITH_DATA = auto()
    NEW = auto()
    PRESENT = auto()
    CORRECTIONS = auto()
    MERGED = auto()
    GAPS = auto()
    LEFT_OUT = auto()
    CONFLICTS = auto()
    REFUSED = auto()


class Tally(NamedTuple):
    """Counts items for the plan's accounts.

    A reader counts its rows, its readings unless they are from a ledger, and all that it drops
    other than `Gaps`. The import counts the rest.

    Attributes:
        item: Their kind.
        fate: What became of them.
        number: How many there are.
        what: A plural noun phrase, if the plan is to list them with their lines.
        position: Where they stand, in that case.
    """

    item: Item
    fate: Fate
    number: int = 1
    what: str = ""
    position: Position = Position("")


class RefusedTwin(NamedTuple):
    """The name and model in a refused row. The twin is created if other rows need it."""

    entry: TwinEntry


class ShortName(NamedTuple):
    """A name that a reader has shortened, and what it has become."""

    name: str
    short: str


class Design(NamedTuple):
    """Says that the twins and relationships that follow from its file are one whole building model.

    The import then revises the earlier version: what differs changes, and what is gone is removed.

    Attributes:
        file: What messages call the file, as in the positions of its entries.
        path_root: The first segment of all paths that the reader fills.
        attachment_name: The name under which the file is attached to its design.
        suffixes: The endings of such files, which are no part of a design's name.
        digests: The paths whose values are digests, each with the word for a change of it.
        may_be_cut_short: Whether such a file has no end mark that would show it to be whole.
        placeholder_of: For a format whose ids come from namespaces that people choose, it returns
            an element's namespace if any building could have that, and else an empty text.
        path: Where the file is while it is read. The import fills it in.
    """

    file: str
    path_root: str
    attachment_name: str
    suffixes: tuple[str, ...]
    digests: Mapping[str, str] = {}
    may_be_cut_short: bool = False
    placeholder_of: Callable[[TwinEntry], str] | None = None
    path: Path = Path()

    @property
    def base_name(self) -> str:
        """The file's name without its folder or package."""
        return re.split(r"[\\/:]", self.file)[-1]


class FormatEntry(NamedTuple):
    """An entry, such as an event, whose records depend on the ledger. Its format plans it.

    Attributes:
        format: The name of its format's entry point.
        position: Where it stands.
        content: What the reader made of it.
    """

    format: str
    position: Position
    content: Any


Record: TypeAlias = (
    ModelDocument
    | Design
    | FormatEntry
    | TwinEntry
    | RelationshipEntry
    | SampleRun
    | EarlierModels
    | RightEntry
    | PrivateEntry
    | Refusal
    | Loss
    | Gaps
    | Note
    | Tally
    | RefusedTwin
    | ShortName
)


def dropped(item: Item, fate: Fate, position: Position) -> list[Record]:
    """Returns the counts of a twin or a relationship that a reader does not pass on."""
    what = "" if fate is Fate.REFUSED else f"repeated {item}"
    return [Tally(item, Fate.READ), Tally(item, fate, 1, what, position)]


def fate_of_row(records: Iterable[Record]) -> Fate:
    """Returns what the records of one row or entry show to have become of it."""
    fate = Fate.GAPS
    for kind in map(type, records):
        if kind in (TwinEntry, RelationshipEntry, Tally):
            return Fate.WITH_DATA
        fate = Fate.REFUSED if kind is Refusal else fate
    return fate


def counted_row(records: Iterable[Record], item: Item = Item.ROWS) -> list[Record]:
    """Returns the records of one row or entry, and then its fate."""
    records = [*records]
    return [*records, Tally(item, fate_of_row(records))]


PRIVATE_COLUMNS: Final = ("time", "twin", "series", "private_value")
"""The columns that mark a table of private samples."""
KEPT_COLUMNS: Final = (*PRIVATE_COLUMNS, "keep")
"""The header of an export's table of private samples."""


def keep_cell(days: int) -> str:
    """Returns a retention as the column `keep` has it."""
    return f"{days}d" if days else "forever"


def as_private(record: Record) -> Record:
    """Marks the samples of a table with `PRIVATE_COLUMNS`, so that no import makes them public."""
    return replace(record, is_private=True) if isinstance(record, SampleRun) else record

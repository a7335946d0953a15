"""The answers about twins and their values. Times are microseconds since 1970.

A *key* names one part of a twin, as in access rules: ``reported/PATH``, ``desired/PATH``,
``telemetry/SERIES`` or ``relationship/NAME/TARGET``.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final

from twinledger.client import Cursor, TwinPolicy, TwinUpdate
from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.escapes import name_entry, names_entry
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.proofs.series.gaps import DOUBTS, Gap
from twinledger.core.twins.access_rules import RELATIONSHIPS, TELEMETRY
from twinledger.core.twins.commands import Command
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.retention import Retention
from twinledger.core.twins.records import Origin

SERIES_PREFIX: Final = f"{TELEMETRY}/"
RELATIONSHIP_PREFIX: Final = f"{RELATIONSHIPS}/"


PRIVATE_FIELDS: Final = ("gaps", "segment_height", "corrected_height", "private", "private_series")
"""The fields about private series. JSON has them only if they hold something."""


def sparse_json(record: Any, **extra: Any) -> Any:
    """Returns the JSON form of an answer, without those `PRIVATE_FIELDS` that are empty."""
    empty = [name for name in PRIVATE_FIELDS if not getattr(record, name, None)]
    return record_to_json(record, without=empty, **extra)


def number_in(value: CanonicalValue) -> float | None:
    """Returns an int or a double as a float, and None for any other value."""
    return float(value) if type(value) is int or type(value) is float else None


def is_series(key: str) -> bool:
    """Returns whether a key names a series."""
    return key.startswith(SERIES_PREFIX)


@dataclass(frozen=True, slots=True)
class Page[Item_co]:
    """A part of a list.

    Attributes:
        items: Its entries.
        next: The `after` of the next page, safe in a URL; None on the last page.
        height: The height of this page and of all later ones.
        warnings: Why the list may not be what was meant. Only a first page has any.
        gaps: The parts of the period that it lacks of a private series; absent if none.
    """

    items: tuple[Item_co, ...]
    next: str | None
    height: int
    warnings: tuple[str, ...] = ()
    gaps: tuple[Gap, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


@dataclass(frozen=True, slots=True)
class Value:
    """A property's value, or the last sample of a series.

    Attributes:
        key: The property or series.
        value: The value.
        time_us: Its effective time: a sample's own, else the device's, else the block's.
        version: The twin's version that wrote it; None if the mirror lacks that block's body.
        origin: The authors, the transaction and both clocks.
        unit: Its unit according to the twin's model; empty if there is none.
        label: Its display name in the twin's model; empty if there is none.
        corrected_version: The version that corrected this sample, if one did. `version` is then
            that of the recording, and `origin` that of the correction.
        segment_height: The block that recorded a private sample; absent for any other value. Such
            a sample updates no twin, so it has no `version`.
        corrected_height: The block that corrected a private sample, if one did.
    """

    key: str
    value: CanonicalValue
    time_us: int
    version: int | None
    origin: Origin
    unit: str = ""
    label: str = ""
    corrected_version: int | None = None
    segment_height: int = 0
    corrected_height: int = 0

    @property
    def is_corrected(self) -> bool:
        """Whether `origin` is that of a correction."""
        return bool(self.corrected_version or self.corrected_height)

    @property
    def path(self) -> str:
        """The key without its section."""
        return self.key.partition("/")[2]

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return sparse_json(self, value=value_to_json(self.value))


@dataclass(frozen=True, slots=True)
class ListedTwin:
    """A twin in a list.

    Attributes:
        values: The values of the chosen columns, by their names as given; absent ones are left out.
        private: The columns that are private series, and whose last sample you do not get.
        custodian: The member that has its thing.
    """

    id: str
    model: str
    owner: str
    version: int
    retired: bool
    values: Mapping[str, Value] = field(default_factory=dict)
    private: tuple[str, ...] = ()
    custodian: str = ""

    def to_json(self) -> Any:
        """Returns its JSON form, with `name` if that is not its id."""
        return sparse_json(self, **name_entry(self.id))


@dataclass(frozen=True, slots=True)
class Point:
    """One twin's value for a map: `key` says whether it is a property or a sample."""

    key: str
    value: CanonicalValue
    time_us: int
    version: int | None
    segment_height: int = 0


@dataclass(frozen=True, slots=True)
class SeriesSummary:
    """A series: the number of its samples, the time of the first, and the last one.

    Attributes:
        corrections: How many times a sample was replaced or withdrawn.
    """

    name: str
    count: int
    earliest_us: int
    last: Value
    corrections: int = 0


@dataclass(frozen=True, slots=True)
class PrivateSummary:
    """A private series, which is also among the twin's `series` if you get its last sample.

    Attributes:
        readers: The readers who may read its newest period now.
        keep_days: How long a day of that period is kept; 0 is for ever.
        erased: Whether that period was erased.
        readable: Whether this mirror gives you that period.
        retentions: How long the samples of all its periods are kept, oldest first.
        gaps: The periods that you lack; absent if none.
    """

    name: str
    readers: tuple[str, ...]
    keep_days: int
    erased: bool
    readable: bool
    retentions: tuple[Retention, ...]
    gaps: tuple[Gap, ...] = ()

    @property
    def key(self) -> str:
        """Its key among the parts of the twin."""
        return SERIES_PREFIX + self.name

    @property
    def needs_extra(self) -> bool:
        """Whether the mirror lacks the libraries to give you samples that you may read."""
        return any(gap.code == Code.MISSING_EXTRA.value for gap in self.gaps)

    def doubt(self, last: Value | None) -> str | None:
        """Returns why its last sample may be another, or None."""
        later = [
            gap
            for gap in self.gaps
            if gap.kind in DOUBTS and (not last or last.time_us < gap.to_us)
        ]
        return later[-1].sentence if later else None

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


@dataclass(frozen=True, slots=True)
class Link:
    """A relationship; `version` is that of its source, as in `Value`.

    Attributes:
        target_retired: Whether its target is retired; false if the identity may not see that twin.
        properties: Absent if it has none. Null if the answer had no room for them.
    """

    source_id: str
    name: str
    target_id: str
    version: int | None
    origin: Origin
    source_retired: bool = False
    target_retired: bool = False
    properties: Mapping[str, CanonicalValue] | None = field(default_factory=dict, hash=False)

    def to_json(self) -> Any:
        """Returns its JSON form, which has `properties` only if there are any."""
        if self.properties == {}:
            return record_to_json(self, without=["properties"])
        return record_to_json(
            self, properties=self.properties and value_to_json({**self.properties})
        )

    @property
    def key(self) -> str:
        """Its key among the parts of its source."""
        return f"{RELATIONSHIP_PREFIX}{self.name}/{self.target_id}"


@dataclass(frozen=True, slots=True)
class TwinDetail:
    """All that an identity may read of a twin, at a height or at an effective time.

    Attributes:
        model_label: The model's display name; empty if there is none.
        properties: Ordered by key.
        series: Ordered by name.
        commands: Its newest requests. In the past, only those that have not changed since.
        contents: The records of its private values and files, by path, without values. Their
            readers, holders and erasures are those of now.
        outgoing: Its relationships, by name and target.
        incoming: Relationships that point to it, by name and source.
        more_incoming: Whether there are more of those than are listed.
        policy: Its own rules and its owner's fleet rules for it, as they are now.
        partial: Whether, at that height, it has parts that this identity may not read.
        height: The height at which it was read.
        time_us: The effective time that was asked for, or None.
        private_series: Ordered by name; absent if it has none.
        custodian: The member that has its thing; empty at a time whose blocks the mirror lacks.
    """

    id: str
    model: str
    model_label: str
    owner: str
    version: int
    retired: bool
    successor: str | None
    properties: tuple[Value, ...]
    series: tuple[SeriesSummary, ...]
    commands: tuple[Command, ...]
    contents: tuple[Content, ...]
    outgoing: tuple[Link, ...]
    incoming: tuple[Link, ...]
    more_incoming: bool
    policy: TwinPolicy
    partial: bool
    height: int
    time_us: int | None
    private_series: tuple[PrivateSummary, ...] = ()
    custodian: str = ""

    @property
    def values(self) -> dict[str, Value]:
        """The last sample of each series, then the properties, by key."""
        return {value.key: value for value in (*(s.last for s in self.series), *self.properties)}

    def to_json(self) -> Any:
        """Returns its JSON form, with the own names of all that is escaped."""
        links = [(link.name, link.target_id) for link in self.outgoing]
        links += [(link.name, link.source_id) for link in self.incoming]
        names = names_entry((value.path for value in self.values.values()), links)
        return sparse_json(self, **name_entry(self.id), **names)


@dataclass(frozen=True, slots=True)
class Span:
    """The first and the last effective time of a set of values, both included."""

    earliest_us: int
    latest_us: int


@dataclass(frozen=True, slots=True)
class ModelInUse:
    """A model or free label, and the number of visible twins that have it."""

    model: str
    label: str
    twins: int


@dataclass(frozen=True, slots=True)
class Quantity:
    """A property or series that twins have; `numeric` says whether any has a number there."""

    key: str
    numeric: bool
    unit: str = ""
    label: str = ""

    @property
    def path(self) -> str:
        """The key without its section."""
        return self.key.partition("/")[2]


@dataclass(frozen=True, slots=True)
class ValueChange:
    """The effect of an update on a property, or on `model`, `owner`, `retired` or `successor`.

    Attributes:
        had_value: Whether there was a value before. If not, `old` is None.
        removed: Whether there is none afterwards. If so, `new` is None.
    """

    key: str
    old: CanonicalValue
    new: CanonicalValue
    had_value: bool
    removed: bool

    def to_json(self) -> Any:
        """Returns its JSON form, in which the values keep their types."""
        return record_to_json(self, old=value_to_json(self.old), new=value_to_json(self.new))


@dataclass(frozen=True, slots=True)
class HistoryEntry:
    """An update, the words that follow its authors in a sentence, and the values it changed."""

    update: TwinUpdate
    sentence: str
    changes: tuple[ValueChange, ...]


@dataclass(frozen=True, slots=True)
class UpdateBatch:
    """Updates in chain order.

    Attributes:
        updates: The updates that the identity may read. There may be none although more follow.
        cursor: Where to continue.
        complete: Whether nothing more follows up to the height of the view.
    """

    updates: tuple[TwinUpdate, ...]
    cursor: Cursor
    complete: bool


@dataclass(frozen=True, slots=True)
class Sample:
    """A sample of a series or an earlier value of a property, with the update that wrote it.

    Attributes:
        recorded_us: The time of the block that recorded it.
        late: Whether that is more than a day after its own time.
        out_of_order: Whether an earlier update had recorded a later time.
        repeated: Whether its time already had a value.
        unit: Its unit in the model that the twin had then; empty if there is none.
        corrected_version: The version that corrected it, if one did. `authors` are then those of
            that correction.
        segment_height: The block that recorded a private sample; absent for any other value. Such
            a sample updates no twin, so its `version` is 0.
        corrected_height: The block that corrected a private sample, if one did.
    """

    time_us: int
    value: CanonicalValue
    version: int
    authors: tuple[str, ...]
    recorded_us: int | None = None
    late: bool = False
    out_of_order: bool = False
    repeated: bool = False
    unit: str = ""
    corrected_version: int | None = None
    segment_height: int = 0
    corrected_height: int = 0

    def to_json(self) -> Any:
        """Returns its JSON form, in which the value keeps its type."""
        return sparse_json(self, value=value_to_json(self.value))


@dataclass(frozen=True, slots=True)
class Bucket:
    """The `count` numbers from `from_us` until before `to_us`. Other values do not count.

    Attributes:
        first: The earliest number; None if the mirror lacks the blocks of these samples.
        last: The latest, likewise.
        increase: How much a counter rose since the reading at or before the bucket's beginning;
            None unless asked for. A bucket that has only the reading at its end has the count 0,
            and that reading as `min`, `max` and `mean`.
        corrections: How many samples were replaced or withdrawn. The figures are those afterwards.
    """

    from_us: int
    to_us: int
    count: int
    min: float
    max: float
    sum: float
    mean: float
    first: float | None = None
    last: float | None = None
    increase: float | None = None
    corrections: int = 0


@dataclass(frozen=True, slots=True)
class Chart:
    """The numbers of a series or property in buckets; empty ones are left out.

    Attributes:
        unit: The unit of all figures, to which values in other units were converted.
        every_us: The usual length of a bucket. Months differ, and so do days when clocks change.
        tz: The time zone whose clock and calendar the buckets follow.
        boolean: Whether the values are booleans, of which true counts as 1 and false as 0.
        corrections: The corrections in the whole period, also where they have left a bucket empty.
        gaps: The parts of the period that it lacks of a private series; absent if none.
    """

    twin_id: str
    key: str
    unit: str
    every_us: int
    buckets: tuple[Bucket, ...]
    height: int
    tz: str = "UTC"
    boolean: bool = False
    warnings: tuple[str, ...] = ()
    corrections: int = 0
    gaps: tuple[Gap, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


@dataclass(frozen=True, slots=True)
class Reporters:
    """The authors of the values in a period, by name.

    Attributes:
        complete: False if there are so many values that only the latest were examined.
    """

    authors: tuple[str, ...]
    complete: bool


@dataclass(frozen=True, slots=True)
class Unconverted:
    """A twin's statistics as they were recorded, which is how a proof of its totals has them.

    Attributes:
        units: The units of its numbers, in the order of its models. With several, they are mixed.
    """

    units: tuple[str, ...]
    min: float
    max: float
    sum: float
    mean: float


@dataclass(frozen=True, slots=True)
class RankedTwin:
    """A twin with the statistics of its numbers in a period, and the span of its values there.

    The statistics of whole hours are the ledger's totals. So `span` is None, and there are no
    authors, if the mirror lacks all blocks of these samples.

    Attributes:
        unit: The ranking's unit, to which its figures were converted; empty if its model has none.
        increase: How much a counter rose; None unless the ranking is by that.
        unconverted: None unless its figures were converted.
        corrections: How many samples were replaced or withdrawn. The figures are those afterwards.
        owner: Its owner today.
        member: In a ranking by custodian or owner, the one whose time the figures are of.
    """

    id: str
    model: str
    owner: str
    key: str
    unit: str
    count: int
    min: float
    max: float
    sum: float
    mean: float
    span: Span | None
    reporters: Reporters
    retired: bool = False
    increase: float | None = None
    unconverted: Unconverted | None = None
    corrections: int = 0
    member: str = ""


@dataclass(frozen=True, slots=True)
class RankedMember:
    """A member with the statistics of all numbers from the times in which it had its `twins`.

    Attributes:
        min_twin: The twin with the least number; `max_twin` has the greatest.
    """

    member: str
    twins: int
    count: int
    min: float
    max: float
    sum: float
    mean: float
    increase: float | None
    min_twin: str
    max_twin: str


class UnrankedReason(StrEnum):
    """Why a twin that meets a ranking's filter has no figure. The first that applies is given."""

    WITHDRAWN = "withdrawn"
    SHADOWED = "shadowed"
    NO_NUMBERS = "no_numbers"
    NO_VALUES = "no_values"
    UNREADABLE = "unreadable"
    PRIVATE = "private"
    MISSING = "missing"
    OTHER_KIND = "other_kind"


@dataclass(frozen=True, slots=True)
class Unranked:
    """The twins that a ranking lacks for one reason.

    Attributes:
        twins: The ids of the first ten.
        complete: False if there may be more than `count`.
    """

    reason: UnrankedReason
    count: int
    twins: tuple[str, ...]
    complete: bool = True


@dataclass(frozen=True, slots=True)
class Ranking:
    """The first twins by a statistic, of `total` that have numbers in the period.

    Attributes:
        unranked: All other twins that meet the filter and that the reader may see.
        gaps: What it lacks of private series; absent if nothing. `warnings` name their twins.
        members: If it is grouped, all members in order. A twin is listed, and counts in `total`,
            once for each of them.
    """

    twins: tuple[RankedTwin, ...]
    total: int
    height: int
    unit: str = ""
    warnings: tuple[str, ...] = ()
    unranked: tuple[Unranked, ...] = ()
    gaps: tuple[Gap, ...] = ()
    members: tuple[RankedMember, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)

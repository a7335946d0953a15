"""Twins, their updates and traces of their relationships, as reads return them."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Any, NoReturn, cast

from twinledger.client.operations import Operation
from twinledger.client.records.content import OpenedContent
from twinledger.client.records.receipts import Cursor
from twinledger.client.samples import Samples
from twinledger.client.wire import PropertyValue, batch_values, from_message
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import MARKER, escape_path, name_entry, names_entry, twin_name
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.ledger.names import (
    IdentityName,
    MemberName,
    PropertyPath,
    RelationshipName,
    Section,
    TwinId,
)
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.commands import Command
from twinledger.core.twins.content.records import Content, Holder
from twinledger.core.twins.private.bindings import PrivateSeries, SeriesBinding
from twinledger.core.twins.records import Action, Origin, Property, Relationship, Series
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.core.twins.series.range_totals import Totals
from twinledger.v1 import operation_pb2, telemetry_pb2, twin_service_pb2

if TYPE_CHECKING:
    from twinledger.core.proofs.series import gaps as gaps_module
else:
    gaps_module = deferred("twinledger.core.proofs.series.gaps")


class ByPath[Item](dict[str, Item]):
    """A dict whose keys are paths in the ledger's form. A look-up also takes their own names."""

    def __missing__(self, name: str) -> Item:
        if name not in self:
            raise KeyError(name)
        return self[escape_path(name)]

    def __contains__(self, name: object) -> bool:
        with suppress_codes(Code.BAD_PATH):
            name = escape_path(name) if isinstance(name, str) else name
        return super().__contains__(name)

    def get(self, name: str, default: Any = None) -> Any:
        """Returns the item at a path or name, or else the default."""
        return self[name] if name in self else default


def _by_path[Item](items: dict[str, Item]) -> dict[str, Item]:
    """Returns a plain dict unless a path has an escape, since some libraries take no subclass."""
    return ByPath(items) if any(MARKER in path for path in items) else items


def origin_from_message(message: twin_service_pb2.Origin) -> Origin:
    """Converts the protobuf message of a write's origin."""
    return Origin(
        TransactionId(message.transaction_id),
        tuple(map(IdentityName, message.authors)),
        message.observed_at_us if message.HasField("observed_at_us") else None,
        message.block_time_us,
        message.cursor.height,
        message.cursor.index,
    )


def _section(number: int) -> Section:
    return Section.DESIRED if number == operation_pb2.SECTION_DESIRED else Section.REPORTED


def _property(message: twin_service_pb2.Property) -> Property:
    return Property(
        PropertyPath(message.path),
        _section(message.section),
        from_message(message.value),
        _shared_origin(message.origin.SerializeToString()),
    )


@lru_cache(maxsize=8)  # the properties of one write have one origin, which costs most to convert
def _shared_origin(raw: bytes) -> Origin:
    return origin_from_message(twin_service_pb2.Origin.FromString(raw))


def _relationship(message: twin_service_pb2.Relationship) -> Relationship:
    name = RelationshipName(message.name)
    target_id = TwinId(message.target_id)
    properties: Any = from_message(message.properties) if message.HasField("properties") else {}
    return Relationship(name, target_id, origin_from_message(message.origin), properties)


def _series(message: twin_service_pb2.Series) -> Series:
    value = from_message(message.value)
    origin = origin_from_message(message.origin)
    return Series(
        message.name, message.count, message.earliest_us, message.latest_us, value, origin
    )


def totals_from_message(message: twin_service_pb2.Totals) -> Totals:
    """Converts the protobuf message."""
    return Totals(
        message.from_us,
        message.to_us,
        message.count,
        message.numbers,
        cast("float | None", from_message(message.min)),
        cast("float | None", from_message(message.max)),
        message.sum,
        message.first_version,
        message.last_version,
        message.digest,
        message.corrections,
        message.revisions,
    )


def sample_changes(message: telemetry_pb2.CorrectSamples) -> tuple[SampleChange, ...]:
    """Returns the changes of a correction."""
    return tuple(
        SampleChange(
            change.time_us,
            from_message(change.old_value),
            None if change.withdraw else from_message(change.new_value),
            change.withdraw,
        )
        for change in message.changes
    )


def _command(twin_id: str, message: twin_service_pb2.Command) -> Command:
    return Command(
        twin_id=twin_id,
        number=message.number,
        name=message.name,
        value=from_message(message.value),
        sender=message.sender,
        deadline_us=message.deadline_us,
        device=message.device or None,
        answered=message.answered,
        result=from_message(message.result),
        error=message.error or None,
        origin=origin_from_message(message.origin),
    )


def content_from_message(twin_id: str, message: twin_service_pb2.ContentRecord) -> Content:
    """Converts the protobuf message of a private property's or a file's record."""
    return Content(
        twin_id=TwinId(twin_id),
        path=message.path,
        number=message.number,
        commitment=message.commitment,
        origin=origin_from_message(message.origin),
        readers=tuple(message.readers),
        provider=MemberName(message.provider),
        holders=tuple(
            Holder(MemberName(holder.member), holder.since, holder.asked)
            for holder in message.holders
        ),
        erased_through=message.erased_through,
        erasure=origin_from_message(message.erasure) if message.HasField("erasure") else None,
    )


def private_series_from_message(message: twin_service_pb2.PrivateSeriesRecord) -> PrivateSeries:
    """Converts the protobuf message of a private series' record."""
    bindings = tuple(map(_binding, message.bindings))
    origin = origin_from_message(message.origin)
    return PrivateSeries(message.name, message.number, bindings, origin)


def _binding(message: twin_service_pb2.PrivateSeriesRecord.Binding) -> SeriesBinding:
    fields: dict[str, Any] = {name: getattr(message, name) for name in SeriesBinding.__match_args__}
    fields["readers"], fields["named"] = tuple(message.readers), tuple(message.named)
    fields["removed"] = tuple((removal.reader, removal.height) for removal in message.removed)
    return SeriesBinding(**fields)


def _explain_missing(record: object, name: str) -> NoReturn:
    """Raises the error for a missing attribute; for one that a whole twin has, with advice."""
    text = f"{type(record).__name__!r} object has no attribute {name!r}"
    if hasattr(Twin, name) and not name.startswith("_"):
        text += "; only a whole twin has it: use twins.get(twin.id) or twins.list()"
    raise AttributeError(text, name=name, obj=record)


@frozen
class TwinSummary:
    """A twin at one height, without its properties and relationships.

    Attributes:
        id: Its id.
        model: The kind of thing it represents.
        owner: The member that owns it.
        version: The number of updates it has had; 1 after its creation.
        history_head: The end of the hash chain over its updates, 32 bytes.
        retired: Whether it is retired.
        successor: The twin that replaced it, or None.
        height: The height at which it was read.
    """

    id: str
    model: str
    owner: str
    version: int
    history_head: bytes
    retired: bool
    successor: str | None
    height: int

    if not TYPE_CHECKING:  # type checkers would accept every attribute
        __getattr__ = _explain_missing

    @property
    def name(self) -> str:
        """Its own name, such as `AHU 1/2`. That is its id, unless the id is an escape."""
        return twin_name(self.id)

    def to_json(self) -> Any:
        """Returns its JSON form, with `name` if that is not its id."""
        return record_to_json(self, **name_entry(self.id))

    def with_content(
        self,
        properties: Iterable[Property],
        relationships: Iterable[Relationship],
        series: Iterable[Series],
        commands: Iterable[Command],
        contents: Iterable[Content] = (),
        private_series: Iterable[PrivateSeries] = (),
        *,
        partial: bool,
    ) -> "Twin":
        """Returns the whole twin."""
        return Twin(
            **{name: getattr(self, name) for name in TwinSummary.__match_args__},
            properties=tuple(properties),
            relationships=tuple(relationships),
            series=tuple(series),
            commands=tuple(sorted(commands, key=lambda command: command.number)),
            contents=tuple(sorted(contents, key=lambda content: content.path)),
            partial=partial,
            private_series=tuple(sorted(private_series, key=lambda series: series.name)),
        )

    @classmethod
    def from_message(cls, message: twin_service_pb2.Twin, height: int) -> "TwinSummary":
        """Converts the protobuf message."""
        return cls(
            id=message.twin_id,
            model=message.model,
            owner=message.owner,
            version=message.version,
            history_head=message.history_head,
            retired=message.retired,
            successor=message.successor_id or None,
            height=height,
        )


@dataclass(frozen=True, slots=True)
class LatestSample:
    """The latest sample of a private series. Its printed form shows neither time nor value.

    Attributes:
        name: The series.
        time_us: The sample's time; None if the series has no sample, or there is an `error`.
        value: Its value.
        error: Why it is not known, such as SERIES_IS_PRIVATE or SERIES_ERASED.
        gaps: The missing or refused segments that could hold a later sample.
    """

    name: str
    time_us: int | None = field(default=None, repr=False)
    value: PropertyValue = field(default=None, repr=False)
    error: LedgerError | None = field(default=None, compare=False)
    gaps: "tuple[gaps_module.Gap, ...]" = ()

    def to_json(self) -> Any:
        """Returns its JSON form, in which the error is its code."""
        code = self.error and self.error.code.value
        return record_to_json(self, value=value_to_json(self.value), error=code)


@dataclass(frozen=True, slots=True)
class Twin(TwinSummary):
    """A twin at one height, with its properties, relationships, series and commands.

    Attributes:
        properties: Ordered by section and path.
        relationships: Outgoing, ordered by name and target.
        series: Its public series of samples, ordered by name.
        commands: Its newest requests, open or not, ordered by number.
        contents: The records of its private properties and files, erased ones too, by path.
        partial: Whether it has parts that this identity may not read.
        opened: Each private property that is not erased, with its value or the reason why there
            is none. `reported` and `desired` include those values that fit the twin's model.
        private_series: The records of its private series, erased ones too, by name.
        private_latest: The latest sample of each of those, or the reason why it is not known.
    """

    properties: tuple[Property, ...]
    relationships: tuple[Relationship, ...]
    series: tuple[Series, ...] = ()
    commands: tuple[Command, ...] = ()
    contents: tuple[Content, ...] = ()
    partial: bool = False
    opened: tuple[OpenedContent, ...] = ()
    private_series: tuple[PrivateSeries, ...] = ()
    private_latest: tuple[LatestSample, ...] = ()

    @property
    def latest(self) -> dict[str, PropertyValue]:
        """The latest value of each series, by name; of a private one only if it could be read."""
        private = {series.name for series in self.private_series}
        values = {series.name: series.value for series in self.series if series.name not in private}
        values |= {
            sample.name: sample.value
            for sample in self.private_latest
            if sample.time_us is not None
        }
        return _by_path(values)

    @property
    def reported(self) -> dict[str, PropertyValue]:
        """The values of the reported properties, by path."""
        return self._values(Section.REPORTED)

    @property
    def desired(self) -> dict[str, PropertyValue]:
        """The values of the desired properties, by path."""
        return self._values(Section.DESIRED)

    def to_json(self) -> Any:
        """Returns its JSON form, which also has the values by path."""
        reported = {path: value_to_json(value) for path, value in self.reported.items()}
        desired = {path: value_to_json(value) for path, value in self.desired.items()}
        private = [series.name for series in self.private_series]
        names = names_entry(
            [*reported, *desired, *(series.name for series in self.series), *private],
            [(relationship.name, relationship.target_id) for relationship in self.relationships],
        )
        own = name_entry(self.id)
        content = record_to_json(self, reported=reported, desired=desired, **own, **names)
        if not self.private_series:
            del content["private_series"], content["private_latest"]
        return content

    def _values(self, section: Section) -> dict[str, PropertyValue]:
        values: dict[str, PropertyValue] = {
            prop.path: prop.value for prop in self.properties if prop.section is section
        }
        for content in self.opened:
            top, _, path = content.path.partition("/")
            if content.has_value and top == section:
                values[path] = content.value
        return _by_path(values)

    @classmethod
    def from_message(cls, message: twin_service_pb2.Twin, height: int) -> "Twin":
        """Converts the protobuf message."""
        return TwinSummary.from_message(message, height).with_content(
            map(_property, message.properties),
            map(_relationship, message.relationships),
            map(_series, message.series),
            (_command(message.twin_id, command) for command in message.commands),
            (content_from_message(message.twin_id, content) for content in message.contents),
            map(private_series_from_message, message.private_series),
            partial=message.partial,
        )


@frozen
class ChangedProperty:
    """One change of one property, as it was signed.

    Attributes:
        path: The property's path.
        section: Its section.
        action: What was done to it.
        value: The value that was set, or the amount that was added; None for a deletion.
    """

    path: str
    section: Section
    action: Action
    value: PropertyValue

    @classmethod
    def from_message(cls, message: operation_pb2.PropertyChange) -> "ChangedProperty":
        """Converts the protobuf message; ANSWER_UNPROVEN if it does nothing."""
        for action in Action:
            if message.HasField(action.value):
                deleted = action is Action.DELETE
                value = None if deleted else from_message(getattr(message, action))
                return cls(message.path, _section(message.section), action, value)
        raise LedgerError(Code.ANSWER_UNPROVEN, "a change of a property does nothing")


@frozen
class TwinUpdate:
    """One update of one twin, as `history` and `watch` yield it.

    Attributes:
        twin_id: The twin.
        version: Its version after the update; 0 if the update `is_private`.
        operation: The protobuf message, as signed or as an effect has it; `kind`, `changes`
            and `samples` are easier to read.
        operation_index: The operation's position in its transaction, from 0.
        origin: The authors, the time and the position in the chain.
        cursor: Where a watch resumes after this update. If more updates of the same transaction
            follow, it lies before that transaction, so that resuming repeats updates rather than
            drops them. Among a firing's effects it always lies after the whole transaction.
        withheld: Whether this identity may not read the whole operation, which is then partly or
            entirely omitted. Proven reads omit it entirely, and the update's version and position
            are not proven.
        effect_id: The id of the effect if a rule or an approval made the update, unless it is
            withheld. The origin then names the transaction that caused it. Its authors are the
            rule's version, or the asker and the approvers.
        opened: The private value or the file's header that a `put_content` put, or the reason why
            it cannot be read; None for other operations.
        approval: The number of the approval that made the update, unless it is withheld.
    """

    twin_id: str
    version: int
    operation: Operation
    operation_index: int
    origin: Origin
    cursor: Cursor
    withheld: bool = False
    effect_id: bytes | None = None
    opened: OpenedContent | None = None
    approval: int | None = None
    _gaps: dict[str, Any] | None = None

    def __repr__(self) -> str:
        """Leaves a private operation out, so that logging an update discloses nothing."""
        hidden = ("_gaps", "operation" if self.is_private else "")
        names = (argument for argument in self.__match_args__ if argument not in hidden)
        return f"TwinUpdate({', '.join(f'{name}={getattr(self, name)!r}' for name in names)})"

    @property
    def is_private(self) -> bool:
        """Whether a watch made it from a segment. Its operation is then in no block or history."""
        return self._gaps is not None

    @property
    def gaps(self) -> "dict[str, tuple[gaps_module.Gap, ...]]":
        """By series, the private samples that this update may lack, and why."""
        return _by_path(self._gaps or {})

    @property
    def twin_name(self) -> str:
        """The twin's own name."""
        return twin_name(self.twin_id)

    def to_json(self) -> Any:
        """Returns its JSON form, with `twin_name` if that is not the twin's id."""
        private: dict[str, Any] = {"private": True, "gaps": self.gaps} if self.is_private else {}
        content = record_to_json(self, **name_entry(self.twin_id, "twin_name"), **private)
        if self.approval is None:
            del content["approval"]
        return content

    @property
    def kind(self) -> str | None:
        """The operation's name, such as `update_twin` or `relate`; None if entirely withheld."""
        return self.operation.WhichOneof("kind")

    @property
    def changes(self) -> tuple[ChangedProperty, ...]:
        """The changes of properties, in order; empty for operations that have none.

        A private value is among them if it was read and fits the model; see `opened`.

        Raises:
            LedgerError: ACCESS_DENIED if the operation is entirely withheld, so that an update
                with unknown changes never passes for one without any.
        """
        kind = self._readable_kind()
        if self.opened is not None and self.opened.has_value:
            top, _, path = self.opened.path.partition("/")
            return (ChangedProperty(path, Section(top), Action.SET, self.opened.value),)
        changes = getattr(getattr(self.operation, kind), "changes", ())
        return (
            () if kind == "correct_samples" else tuple(map(ChangedProperty.from_message, changes))
        )

    @property
    def corrected(self) -> dict[str, tuple[SampleChange, ...]]:
        """The samples that a correction changed, by series; else empty. Raises likewise."""
        message = self.operation.correct_samples
        is_correction = self._readable_kind() == "correct_samples"
        return _by_path({message.series: sample_changes(message)}) if is_correction else {}

    @property
    def samples(self) -> dict[str, Samples]:
        """The samples that a `record` added, by series; else empty. Raises as `changes` does."""
        self._readable_kind()
        recorded: dict[str, Samples] = {}
        for batch in self.operation.record.batches:
            samples = recorded.setdefault(batch.series, Samples())
            samples.times_us += batch.times_us
            samples.values += batch_values(batch)
        return _by_path(recorded)

    def _readable_kind(self) -> str:
        if self.kind is None:
            detail = (
                f"the changes of version {self.version} of {self.twin_id} are withheld;"
                " check update.withheld first, and read the twin with twins.get instead"
            )
            raise LedgerError(Code.ACCESS_DENIED, detail)
        return self.kind

    @classmethod
    def from_message(
        cls, message: twin_service_pb2.TwinUpdate, resume_at: Cursor | None = None
    ) -> "TwinUpdate":
        """Converts the protobuf message; `resume_at` defaults to the update's own position."""
        return cls(
            message.twin_id,
            message.version,
            message.operation,
            message.operation_index,
            origin_from_message(message.origin),
            resume_at or Cursor.from_message(message.origin.cursor),
            message.withheld,
            message.effect_id or None,
            approval=message.approval or None,
        )


def updates_of_block(
    messages: Sequence[twin_service_pb2.TwinUpdate], previous: Cursor
) -> list[TwinUpdate]:
    """Converts a block's updates, each with a cursor from which resuming drops none.

    Args:
        messages: The updates, in chain order.
        previous: The last position processed before them.
    """
    updates = []
    resume_at = previous
    for position, message in enumerate(messages):
        cursor = Cursor.from_message(message.origin.cursor)
        following = messages[position + 1 : position + 2]
        if not any(Cursor.from_message(update.origin.cursor) == cursor for update in following):
            resume_at = cursor
        updates.append(TwinUpdate.from_message(message, resume_at=resume_at))
    return updates


@frozen
class TracedTwin:
    """A twin that a trace reached, with its shortest distance from the start.

    A trace passes through twins that are `retired`.
    """

    id: str
    model: str
    depth: int
    retired: bool = False

    if not TYPE_CHECKING:
        __getattr__ = _explain_missing

    @property
    def name(self) -> str:
        """Its own name, such as `AHU 1/2`. That is its id, unless the id is an escape."""
        return twin_name(self.id)

    def to_json(self) -> Any:
        """Returns its JSON form, with `name` if that is not its id."""
        return record_to_json(self, **name_entry(self.id))


@frozen
class TracedRelationship:
    """A relationship that a trace followed."""

    source_id: str
    name: str
    target_id: str


@frozen
class Trace:
    """The twins that are reachable upstream or downstream of a twin.

    Attributes:
        twins: Nearest first; the start itself has depth 0.
        relationships: The relationships between them.
        truncated: Whether some may be missing, because a limit ended the search, or because
            certification lags and relationships removed since then are not followed.
        height: The height at which it was read.
    """

    twins: tuple[TracedTwin, ...]
    relationships: tuple[TracedRelationship, ...]
    truncated: bool
    height: int

    @classmethod
    def from_message(cls, message: twin_service_pb2.TraceResponse) -> "Trace":
        """Converts the protobuf message."""
        return cls(
            tuple(TracedTwin(t.twin_id, t.model, t.depth, t.retired) for t in message.twins),
            tuple(
                TracedRelationship(
                    relationship.source_id, relationship.name, relationship.target_id
                )
                for relationship in message.relationships
            ),
            message.truncated,
            message.height,
        )

"""Decides what is public of one twin. The page, its JSON and its proof all come from this record.

A proof discloses whole leaves, so the leaf is the unit of publishing. A relationship's leaf may
hold properties, which nobody can choose to publish. Such a part is listed, but its leaf stays out.

The company that printed a label decides whether its page exists. The twin's present owner decides
what the page shows. If that is nothing, as after a sale or a migration, the page is `Blank`.

A page's condition comes from its published values and the texts of rules, never from an alarm.
"""

import html
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

from sqlalchemy import ColumnElement, select

from twinledger.core.ledger.canonical import CanonicalValue
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.names import TwinId, is_rule_version
from twinledger.core.twins import state_kinds
from twinledger.core.twins.models.describing import Part
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import (
    Origin,
    Property,
    Series,
    TwinRecord,
    relationship_properties,
)
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.tree import TwinLeaf
from twinledger.mirror.alarms import marks
from twinledger.mirror.database import schema
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.rules import definitions
from twinledger.mirror.reading.sql.bindings import keys_of_twin
from twinledger.mirror.reading.view import View
from twinledger.portal.public.label_choice import choice_of
from twinledger.portal.public.settings import (
    PartRelationship,
    Publication,
    PublicSettings,
    Selection,
)
from twinledger.v1.model_pb2 import Model

RECORD_BYTES_MAX: Final = 2_500
"""The largest leaf that is shown. About 200 bytes of it are its origin."""
VALUES_OF_PART_MAX: Final = 6
BUDGET_BYTES: Final = 80_000
"""For the values and parts in the page and in its proof together, as they are sent. Verify's script
takes most of the rest of 200 KB."""
# High estimates of the Merkle paths and the markup of each thing, after compression.
_PART_BYTES: Final = 1_000
_ROW_BYTES: Final = 20
_LEAF_BYTES: Final = 200


class Status(StrEnum):
    """The reason why a page has a value, or has none."""

    RECORDED = "recorded"
    NOT_RECORDED = "not_recorded"
    """There is no plain value at the key. A private or erased one looks the same."""
    TOO_LARGE = "too_large"
    OTHER_FORM = "other_form"
    """This twin has it field by field, or inside a larger value. Only that one leaf was chosen."""


@dataclass(frozen=True, slots=True)
class PublicValue:
    """A published property, or the newest sample of a series.

    Attributes:
        key: ``reported/PATH`` or ``telemetry/SERIES``.
        status: The other fields are None unless it is RECORDED.
        value: The value.
        observed_at_us: The time of the sample, or the device's time if it stated one.
        origin: The last write to the leaf.
        leaf: The leaf that the proof discloses.
        is_condition: Whether it says how the product is: the owner named it, or a rule sets it
            together with an alarm.
        is_trouble: Whether it is not as the owner calls normal; else whether such a rule wrote it.
    """

    key: str
    status: Status
    value: CanonicalValue = None
    observed_at_us: int | None = None
    origin: Origin | None = None
    leaf: TwinLeaf | None = field(default=None, repr=False)
    is_condition: bool = False
    is_trouble: bool = False


@dataclass(frozen=True, slots=True)
class PublicTwin:
    """A twin with its published values, and the model that gives them their words.

    Attributes:
        record: The twin's own record, which every proof of a leaf discloses.
        values: In the order of the publication.
        more_values: The number of published values that only a part's own page has.
        model: Empty for a free label.
        declared: The model's contents by path, with the inherited ones.
    """

    record: TwinRecord
    values: tuple[PublicValue, ...]
    more_values: int
    model: Model = field(compare=False, repr=False)
    declared: Mapping[str, Part] = field(compare=False, repr=False)


@dataclass(frozen=True, slots=True)
class PublicPart:
    """A related twin that has a page of its own.

    Attributes:
        twin: The part.
        relationship: The published relationship under which it is listed.
        leaf: That relationship's leaf, which is the part's if it is incoming. None if it has
            properties: then the proof does not show that the two are related.
    """

    twin: PublicTwin
    relationship: PartRelationship
    leaf: TwinLeaf | None = field(repr=False)


@dataclass(frozen=True, slots=True)
class PublicContent:
    """Everything that a visitor of one address may learn.

    Attributes:
        header: The block after which it held.
        twin: The twin of the address.
        parts: In the order of the publication's relationships, and then of their ids.
        more_parts: Whether published parts were left out for lack of room.
    """

    header: BlockHeader
    twin: PublicTwin
    parts: tuple[PublicPart, ...]
    more_parts: bool

    def disclosed(self) -> dict[TwinRecord, frozenset[TwinLeaf]]:
        """Returns exactly the twins and the leaves that its proof has."""
        leaves: dict[TwinRecord, set[TwinLeaf | None]] = {}
        for twin in (self.twin, *(part.twin for part in self.parts)):
            leaves.setdefault(twin.record, set()).update(value.leaf for value in twin.values)
        for part in self.parts:
            source = part.twin if part.relationship.incoming else self.twin
            leaves[source.record].add(part.leaf)
        return {
            record: frozenset(filter(None, record_leaves))
            for record, record_leaves in leaves.items()
        }


@dataclass(frozen=True, slots=True)
class Blank:
    """A page that has nothing but the id in its address: not the owner, and not the reason."""

    twin_id: TwinId


def public_content(
    view: View, settings: PublicSettings, twin_id: TwinId
) -> PublicContent | Blank | None:
    """Returns what is public of a twin at the newest height; None if it is unknown or has no page.

    The reader's rights play no part: only the settings and the owner's choice decide.
    """
    record = find_twin(view.state, twin_id)
    if record is None or not has_page(view, settings, record):
        return None
    selection = settings if record.owner == settings.company else choice_of(view, record.owner)
    if (publication := selection.publication_of(record)) is None:
        return Blank(twin_id)
    blocks = schema.blocks.c
    raw_header = view.scalar(select(blocks.header).where(blocks.height == view.newest_height))
    header = BlockHeader.decode(raw_header)
    reader = _Reader(view, settings, selection, record.owner)
    twin = reader.own_twin(record, publication)
    parts = list[PublicPart]()
    for part in reader.parts(twin_id, publication):
        if reader.spent_bytes > BUDGET_BYTES:
            return PublicContent(header, twin, tuple(parts), more_parts=True)
        parts.append(part)
    return PublicContent(header, twin, tuple(parts), more_parts=False)


def has_page(view: View, settings: PublicSettings, twin: TwinRecord) -> bool:
    """Returns whether the company may have printed a twin's label, and has not withdrawn it.

    Nothing records the printing. So it is enough that the twin has been the company's, and has had
    a model that is published.
    """
    if settings.publication_of(twin):
        return True
    if twin.twin_id in settings.withdrawn or twin.model in settings.withdrawn_models:
        return False
    published = [publication.model for publication in settings.publications]
    if view.history_from:  # its former owners and models may be unknown, but its code was right
        families = {model_id.partition(";")[0] for model_id in published}
        return twin.model.partition(";")[0] in families or not settings.has_old_labels
    return _has_had(view, twin, "owner", [settings.company]) and _has_had(
        view, twin, "model", published
    )


def _has_had(view: View, twin: TwinRecord, key: str, values: list[str]) -> bool:
    changes = schema.changes.c
    rows = select(changes.version).where(
        changes.twin_id == twin.twin_id, changes.key == key, changes.text.in_(values)
    )
    return view.scalar(rows.limit(1)) is not None


def keys_set_with_alarms(view: View, twin: TwinRecord) -> set[str]:
    """Returns the keys that a twin's rules set when they raise an alarm."""
    rules = map(definitions(view), binding_rules(view.state, twin))
    return {key for rule in rules for key in marks.keys_of(rule)}


def in_other_form(key: str) -> ColumnElement[bool]:
    """Returns the condition for the properties that are fields of a value, or that hold it."""
    properties, (section, *steps) = schema.properties.c, key.split("/")
    path = "/".join(steps)
    above = ["/".join(steps[:end]) for end in range(1, len(steps))]
    is_related = is_below(properties.path, path) | properties.path.in_(above)
    return (properties.section == section) & is_related


def is_below(column: ColumnElement[str], path: str) -> ColumnElement[bool]:
    """Returns the condition for paths under another. PostgreSQL takes no collation in BETWEEN."""
    return (column > f"{path}/") & (column < f"{path}0")


class _Reader:
    """Reads the content of one page, and counts its size. Its parts have the twin's owner."""

    def __init__(
        self, view: View, settings: PublicSettings, selection: Selection, owner: str
    ) -> None:
        self._view = view
        self._settings = settings
        self._selection = selection
        self._owner = owner
        self.spent_bytes = 0

    def own_twin(self, record: TwinRecord, publication: Publication) -> PublicTwin:
        """Returns the page's twin. Each of its values has a row, even if it does not fit."""
        self.spent_bytes += sum(map(_row_bytes, publication.values))
        values = []
        set_with_alarms = keys_set_with_alarms(self._view, record)
        for key in publication.values:
            value = self._judged(self._value(record.twin_id, key), publication)
            if value.leaf and self.spent_bytes + _value_bytes(value) > BUDGET_BYTES:
                value = self._judged(PublicValue(key, Status.TOO_LARGE), publication)
            self.spent_bytes += _value_bytes(value)
            values.append(replace(value, is_condition=True) if key in set_with_alarms else value)
        return self._twin(record, values, 0)

    def _judged(self, value: PublicValue, publication: Publication) -> PublicValue:
        if normal := publication.normal_values(value.key):
            is_trouble = value.status is Status.RECORDED and not _is_among(value.value, normal)
            return replace(value, is_condition=True, is_trouble=is_trouble)
        rules = filter(is_rule_version, value.origin.authors if value.origin else ())
        is_trouble = any(marks.is_mark(self._view, rule, value.key) for rule in rules)
        return replace(value, is_condition=is_trouble, is_trouble=is_trouble)

    def parts(self, twin_id: TwinId, publication: Publication) -> Iterator[PublicPart]:
        """Yields the parts that have a page. Nothing betrays the others, not even their number."""
        for relationship in publication.parts:
            for other_id in self._related(twin_id, relationship):
                record = find_twin(self._view.state, other_id)
                of_part = self._selection.publication_of(record) if record else None
                if record and of_part and has_page(self._view, self._settings, record):
                    ends = (other_id, twin_id) if relationship.incoming else (twin_id, other_id)
                    leaf = self._relationship_leaf(relationship.name, *ends)
                    self.spent_bytes += _PART_BYTES + 2 * len(other_id)
                    self.spent_bytes += len(leaf.record) if leaf else 0
                    yield PublicPart(self._part(record, of_part), relationship, leaf)

    def _part(self, record: TwinRecord, publication: Publication) -> PublicTwin:
        """Returns a part with its first few values. Values that signal trouble come first."""
        marked = {mark.key for mark in marks.of_twins(self._view, [record.twin_id])[record.twin_id]}
        stated = [
            value
            for value in publication.values
            if value in marked or publication.normal_values(value)
        ]
        wanted = dict.fromkeys([*stated, *publication.values[:VALUES_OF_PART_MAX]])
        judged = (self._judged(self._value(record.twin_id, key), publication) for key in wanted)
        values = sorted(judged, key=lambda value: not value.is_trouble)[:VALUES_OF_PART_MAX]
        keys = [value.key for value in values]
        self.spent_bytes += sum(map(_row_bytes, keys)) + sum(map(_value_bytes, values))
        return self._twin(record, values, len(publication.values) - len(keys))

    def _twin(self, record: TwinRecord, values: list[PublicValue], more: int) -> PublicTwin:
        models = models_of(self._view)
        model = models[record.model]
        declared = models.parts(record.model)
        return PublicTwin(record, tuple(values), more, model, declared)

    def _related(self, twin_id: TwinId, relationship: PartRelationship) -> list[TwinId]:
        """Returns the related twins of the same owner that may have a page."""
        links, twins = schema.relationships.c, schema.twins.c
        near, far = links.source_id, links.target_id
        if relationship.incoming:
            near, far = far, near
        models = [publication.model for publication in self._selection.publications]
        candidate = select(twins.twin_id).where(
            twins.twin_id == far, twins.owner == self._owner, twins.model.in_(models)
        )
        query = select(far).where(near == twin_id, links.name == relationship.name)
        return [
            twin_id for (twin_id,) in self._view.rows(query.where(candidate.exists()).order_by(far))
        ]

    def _relationship_leaf(self, name: str, source: TwinId, target: TwinId) -> TwinLeaf | None:
        key = f"relationship/{name}/{target}".encode()
        raw = self._record(source, key)
        if raw is None or relationship_properties(raw):
            return None
        return state_kinds.twin_leaf(key, raw)

    def _value(self, twin_id: TwinId, key: str) -> PublicValue:
        if key in keys_of_twin(self._view, twin_id):  # its last public sample is not its last
            return PublicValue(key, Status.NOT_RECORDED)
        raw = self._record(twin_id, key.encode())
        if raw is None:
            own = select(schema.properties.c.path).where(schema.properties.c.twin_id == twin_id)
            has_other = self._view.scalar(own.where(in_other_form(key)).limit(1))
            return PublicValue(key, Status.OTHER_FORM if has_other else Status.NOT_RECORDED)
        if len(raw) > RECORD_BYTES_MAX:
            return PublicValue(key, Status.TOO_LARGE)
        leaf = state_kinds.twin_leaf(key.encode(), raw)
        match state_kinds.read_leaf(twin_id, leaf.key, raw)[1]:
            case Series(value=value, latest_us=time_us, origin=origin):
                return PublicValue(key, Status.RECORDED, value, time_us, origin, leaf)
            case Property(value=value, origin=origin):
                return PublicValue(key, Status.RECORDED, value, origin.observed_at_us, origin, leaf)
        return PublicValue(key, Status.NOT_RECORDED)

    def _record(self, twin_id: TwinId, leaf_key: bytes) -> bytes | None:
        position = state_kinds.LeafPosition(twin_id, leaf_key)
        return self._view.state.get(state_kinds.leaf_record_key(position, Code.CONFIG_INVALID))


def _is_among(value: CanonicalValue, texts: list[str]) -> bool:
    """Returns whether a value equals one of the typed `texts`: `ok`, `false`, `0` or `0.0`."""
    if isinstance(value, str):
        return value in texts
    own = json.dumps(value_to_json(value))
    return own.removesuffix(".0") in (text.removesuffix(".0") for text in texts)


def _row_bytes(key: str) -> int:
    return _ROW_BYTES + len(key)


def _value_bytes(value: PublicValue) -> int:
    """Returns the most that a value adds to its row and to the proof."""
    if value.leaf is None:
        return 0
    text = html.escape(json.dumps(value_to_json(value.value), ensure_ascii=False)).encode()
    copies = 2 if value.is_condition else 1
    return _LEAF_BYTES + len(value.key) + len(value.leaf.record) + copies * len(text)

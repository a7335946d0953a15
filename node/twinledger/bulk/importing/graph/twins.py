"""Decides which twins to create, and which properties of existing twins to set."""

from collections.abc import Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final, TypeAlias

from twinledger.bulk.importing.comparison import Comparison, Write, comparison_key
from twinledger.bulk.importing.findings import cause_and_detail, value_text
from twinledger.bulk.importing.graph.creations import (
    ABSENT,
    Key,
    PlainCosts,
    add_changes,
    creation,
    paths_above,
    plain_creation,
)
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.new_twins import Doubt
from twinledger.bulk.records import (
    Fate,
    Item,
    Position,
    TwinEntry,
    advising,
)
from twinledger.client.delivery.lateness import date_update
from twinledger.client.operations import Operation
from twinledger.client.plans.objects import reshaped
from twinledger.client.records.twins import Twin
from twinledger.client.sending.packing import Cost, Room
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, segment_name, twin_name
from twinledger.core.ledger.names import Section
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.v1 import operation_pb2

_Values: TypeAlias = dict[Key, Any]

_SLOTS: Final = {section: Slot(section.value) for section in Section}
_EARLIER_MODEL: Final = advising(
    "the twin still has an earlier model; import that model's samples with --skip-refused, then"
    " migrate the twin, and import again",
    "skip_refused",
)
_BESIDE_PRIVATE: Final = advising(
    "the twin has private data, and this would be a new, public property; --public shows it to"
    " every member for ever, and --ignore leaves out a column",
    "public ignore",
    Code.PROPERTY_IS_PRIVATE,
)
_MODEL_MISSING: Final = "the model is not registered; add its DTDL file or folder to the import"
_BELOW: Final = "a property lies below another one"
_LATE_LABELS: Final = "types of twins that exist without one, since a label cannot be added later"


class _RefusedError(Exception):
    """A twin cannot be imported. The arguments are the cause and the detail."""


class TwinComparison:
    """Plans the twins of an import."""

    def __init__(
        self,
        comparison: Comparison,
        model_ids: Mapping[str, str],
        doubts: Mapping[str, Doubt],
        *,
        requires_models: bool,
    ) -> None:
        """`model_ids` has the model that a name in a file stands for, where that is another."""
        self._comparison = comparison
        self._model_ids = model_ids
        self._doubts = doubts
        self._requires_models = requires_models
        self._room = Room.of(comparison.limits)
        self._plain_costs = PlainCosts(comparison.limits)
        self._differing: set[str] = set()
        """The twins with a conflict that is not written."""

    def add(self, twin_id: str, entries: Sequence[TwinEntry]) -> None:
        """Plans one twin, or refuses it whole."""
        fate = self._plan(twin_id, entries)
        if twin_id in self._comparison.staging.twins:  # else no file describes it
            self._comparison.account(Item.TWINS, fate, [entry.position for entry in entries[1:]])

    def _plan(self, twin_id: str, entries: Sequence[TwinEntry]) -> Fate:
        comparison = self._comparison
        position = entries[0].position
        if twin_id in comparison.refused_twins:  # another of its rows is
            return Fate.REFUSED
        twin = as_complete_twin(comparison.existing.get(twin_id))
        route = comparison.staging.routes.get(twin_id)
        try:
            if twin and not (route and route.is_resumed):
                self._update(twin, entries)
            else:
                self._create(twin_id, entries)
        except _RefusedError as refusal:
            cause, detail = refusal.args
        except LedgerError as error:
            cause, detail = cause_and_detail(error)
            if error.code is Code.MODEL_VIOLATION:
                cause = comparison.with_label_advice(cause, twin_id)
        else:
            return Fate.PRESENT if twin and not (route and route.is_resumed) else Fate.NEW
        comparison.refused_twins.add(twin_id)
        comparison.models.pop(twin_id, None)
        name = twin_name(twin_id)
        comparison.refuse(position, cause, f"{name}: {detail}" if detail else name, [name])
        return Fate.REFUSED

    def add_retirement(self, twin_id: str, entry: TwinEntry) -> None:
        """Plans the retirement of a twin, once all twins are planned."""
        comparison = self._comparison
        if twin_id not in comparison.models:
            return
        if comparison.is_retired(twin_id):
            comparison.present["retirements"] += 1
        elif twin_id in self._differing:
            cause = "the twin differs from the ledger's, which is therefore not retired"
            comparison.conflict(entry.position, cause, twin_name(twin_id))
        elif entry.successor and (
            entry.successor not in comparison.models or entry.successor == twin_id
        ):
            cause = "the successor of a retired twin does not exist"
            comparison.refuse(entry.position, cause, twin_name(entry.successor), [entry.id])
        else:
            retire = operation_pb2.RetireTwin(twin_id=twin_id, successor_id=entry.successor)
            twins = (twin_id, entry.successor)
            write = self._write(Operation(retire_twin=retire), "retirements", 1, twins, entry)
            comparison.plan(comparison.retirements, write)

    def _create(self, twin_id: str, entries: Sequence[TwinEntry]) -> None:
        comparison = self._comparison
        label = _model_named(entries)
        model = comparison.models[twin_id] = self._model_ids.get(label, label)
        if model != label and model.startswith(CHECKED_PREFIX):
            comparison.types[twin_id] = label
        if model.startswith(CHECKED_PREFIX) and comparison.model_of(twin_id) is None:
            raise _RefusedError(_MODEL_MISSING, model)
        if self._requires_models and not model.startswith(CHECKED_PREFIX):
            cause = advising(
                "this ledger requires a registered model for every twin; --model names one", "model"
            )
            raise _RefusedError(cause, "")
        if doubt := self._doubts.get(twin_id):
            raise _RefusedError(*doubt)
        if write := self._plain_creation(twin_id, entries):
            comparison.plan(comparison.creations, write)
            return
        values = self._values(twin_id, entries)
        self._check_count(len(values))
        operation = creation(twin_id, model, values.items())
        write = self._write(operation, kind="twins", number=1, twins=(twin_id,), entry=entries[0])
        if self._room.share(write.cost) > 1:  # its properties follow in several transactions
            updates = [*self._updates(twin_id, None, [*values.items()], entries[0])]
            comparison.changes += [update._replace(number=0) for update in updates]
            empty = creation(twin_id, model)
            write = self._write(empty, kind="twins", number=1, twins=(twin_id,), entry=entries[0])
        comparison.plan(comparison.creations, write)

    def _plain_creation(self, twin_id: str, entries: Sequence[TwinEntry]) -> Write | None:
        """Returns a creation that is built later, unless there is anything to fit or to doubt."""
        entry = entries[0]
        label = self._comparison.models[twin_id]
        if entries[1:] or entry.units or entry.desired or self._comparison.model_of(twin_id):
            return None
        self._check_count(len(entry.reported))
        cost = self._plain_costs.of(twin_id, label, entry.reported)
        if cost is None or self._room.share(cost) > 1:
            return None
        build = partial(plain_creation, twin_id, label, entry.reported)
        return Write(build, cost, "twins", 1, (twin_id,), entry.position)

    def _check_model(self, twin: Twin, entries: Sequence[TwinEntry]) -> None:
        comparison = self._comparison
        label = _model_named(entries)
        model = self._model_ids.get(label, label)
        route = comparison.staging.routes.get(twin.id)
        if route and route.awaited:
            raise _RefusedError(
                _EARLIER_MODEL, f"it has {twin.model or 'none'}, and needs {route.awaited}"
            )
        if label and twin.model not in (label, model) and not route:
            if twin.model or model.startswith(CHECKED_PREFIX):
                cause = "the twin exists with another model or none; migrate it first"
                if not twin.model and model != label:
                    comparison.types[twin.id] = label
                    cause = comparison.with_label_advice(cause, twin.id)
                raise _RefusedError(cause, f"{twin.model or 'none'} in the ledger, {label} here")
            comparison.losses[_LATE_LABELS] += 1

    def _update(self, twin: Twin, entries: Sequence[TwinEntry]) -> None:
        comparison = self._comparison
        if not (path_root := comparison.revised.get(twin.id)):  # an element may change its class
            self._check_model(twin, entries)
        stored: _Values = {(known.section, known.path): known.value for known in twin.properties}
        values = self._values(twin.id, entries)
        added = 0
        digests = comparison.staging.digests
        outdated = _remove_outdated(stored, values, path_root) if path_root else _Values()
        changed = [(key, ABSENT) for key in outdated]
        differences = [_difference(key, old, ABSENT, digests) for key, old in outdated.items()]
        for key, value in values.items():
            _refuse_private(twin, key, is_public=comparison.is_public)
            previous = _value_at(stored, key)
            if previous is ABSENT:
                added += 1
                _refuse_new(twin, key, stored, is_public=comparison.is_public)
            elif comparison_key(previous) == comparison_key(value):
                comparison.present["properties"] += 1
                continue
            elif not _is_revised(key, path_root) and not comparison.conflict(
                entries[0].position,
                "the property has another value in the ledger",
                f"{_subject(twin.id, key)} is {value_text(previous)}, not {value_text(value)}",
            ):
                self._differing.add(twin.id)
                continue
            changed.append((key, value))
            if path_root:
                differences.append(_difference(key, previous, value, digests))
        if differences:
            comparison.differences[twin.id] = differences
        _refuse_unchangeable(twin, has_changes=bool(changed), has_additions=bool(added))
        self._check_count(len(stored) + added if added else 0)
        for write in [*self._updates(twin.id, twin, changed, entries[0])]:
            comparison.plan(comparison.changes, write)
        comparison.present["twins"] += 1

    def _updates(
        self, twin_id: str, twin: Twin | None, items: list[tuple[Key, Any]], entry: TwinEntry
    ) -> Iterator[Write]:
        """Yields the operations that set `items`, each small enough for a transaction."""
        if not items:
            return
        operation = Operation()
        operation.update_twin.twin_id = twin_id
        add_changes(operation.update_twin.changes, items)
        if twin is not None:
            (operation,) = reshaped([operation], twin_id, twin)
            if Feature.LATE_VALUES.is_in(self._comparison.protocol):
                date_update(operation, twin, self._comparison.compared_at_us)
        write = self._write(operation, "properties", len(items), (twin_id,), entry)
        if self._room.share(write.cost) <= 1:
            yield write
        elif len(items) == 1:
            cause = "a value does not fit a transaction (the limit max_transaction_bytes)"
            (_section, path), _value = items[0]
            raise _RefusedError(cause, path_name(path))
        else:
            yield from self._updates(twin_id, twin, items[: len(items) // 2], entry)
            yield from self._updates(twin_id, twin, items[len(items) // 2 :], entry)

    def _values(self, twin_id: str, entries: Sequence[TwinEntry]) -> _Values:
        """Returns the values of all entries of a twin, as its model takes them."""
        model = self._comparison.model_of(twin_id)
        values = _Values()
        left_out = set[Key]()
        for entry in entries:
            for key, written in _items(entry):
                section, path = key
                value = self._comparison.fitted(model, _SLOTS[section], path, written, entry)
                if key in values and comparison_key(values[key]) != comparison_key(value):
                    both = f"{value_text(values[key])} and {value_text(value)}"
                    detail = f"{_subject(twin_id, key)} is {both}"
                    if not self._comparison.contradiction(
                        entry.position,
                        path,
                        detail,
                        in_one_table=entry.position.file == entries[0].position.file,
                    ):
                        left_out.add(key)
                values[key] = value
        for key in left_out:
            del values[key]
        for section, path in values:
            if above := next(
                (parent for parent in paths_above(path) if (section, parent) in values), None
            ):
                raise _RefusedError(_BELOW, f"{path_name(path)} and {path_name(above)}")
        return values

    def _check_count(self, count: int) -> None:
        if count > (limit := self._comparison.limits.max_properties):
            cause = f"a twin may have {limit:,} properties; a vote can raise max_properties"
            raise _RefusedError(cause, f"it would have {count:,}")

    def _write(
        self, operation: Operation, kind: str, number: int, twins: tuple[str, ...], entry: TwinEntry
    ) -> Write:
        cost = Cost.of(operation, self._comparison.limits)
        return Write(operation.SerializeToString(), cost, kind, number, twins, entry.position)


def bare_entry(position: Position, twin_id: str, model: str = "") -> TwinEntry:
    """Returns the entry of a twin that a file only refers to."""
    return TwinEntry(position, twin_id, model, is_from_table=True)


def _model_named(entries: Sequence[TwinEntry]) -> str:
    if len(entries) == 1:
        return entries[0].model
    labels = sorted({entry.model for entry in entries} - {""})
    if len(labels) > 1:
        raise _RefusedError("the twin has different models in the import", " and ".join(labels))
    return labels[0] if labels else ""


def _items(entry: TwinEntry) -> Iterator[tuple[Key, Any]]:
    for path, value in entry.reported.items():
        yield (Section.REPORTED, path), value
    for path, value in entry.desired.items():
        yield (Section.DESIRED, path), value


def _is_revised(key: Key, path_root: str | None) -> bool:
    """Returns whether a path is one that the reader of a building model fills."""
    section, path = key
    return (
        bool(path_root)
        and section is Section.REPORTED
        and path.partition("/")[0] in (path_root, "name")
    )


def _remove_outdated(stored: _Values, values: _Values, path_root: str) -> _Values:
    """Removes from `stored`, and returns, the values that a revised element no longer has."""
    outdated = _Values()
    for key in [*stored]:
        if key in values or not _is_revised(key, path_root):
            continue
        section, path = key
        if not any(type(values.get((section, parent))) is dict for parent in paths_above(path)):
            outdated[key] = stored.pop(key)
    return outdated


def _difference(key: Key, previous: Any, value: Any, digests: Mapping[str, str]) -> str:
    _, path = key
    if path in digests and ABSENT not in (previous, value):
        return digests[path]
    old, new = ("nothing" if side is ABSENT else value_text(side) for side in (previous, value))
    return f"{path_name(path)} from {old} to {new}"


def _subject(twin_id: str, key: Key) -> str:
    section, path = key
    desired = "desired " if section is Section.DESIRED else ""
    return f"{desired}{path_name(path)} of {twin_name(twin_id)}"


def _refuse_unchangeable(twin: Twin, *, has_changes: bool, has_additions: bool) -> None:
    if has_changes and twin.retired:
        raise _RefusedError("the twin is retired, and takes no changes", "")
    if has_additions and twin.partial:
        cause = "this identity may not read all of the twin, so a value might be replaced unseen"
        raise _RefusedError(cause, "")


def _refuse_private(twin: Twin, key: Key, *, is_public: bool) -> None:
    section, path = key
    prefix = f"{section}/{path}/"
    for content in twin.contents:
        if is_public and content.erased:  # else the file may be older than the erasure
            continue
        if prefix.startswith(f"{content.path}/") or content.path.startswith(prefix):
            cause = "the property is private in the ledger, and an import would make it public"
            if content.erased:
                cause = "the property was private; --public shows it to every member for ever"
            cause += "; --ignore leaves out a column"
            options = "public ignore" if content.erased else "ignore"
            raise _RefusedError(advising(cause, options, Code.PROPERTY_IS_PRIVATE), path_name(path))


def _refuse_new(twin: Twin, key: Key, stored: _Values, *, is_public: bool) -> None:
    """Refuses a new property beside private data. A new field of a public object is none."""
    if is_public or not (twin.contents or twin.private_series):
        return
    section, path = key
    if not any((section, above) in stored for above in paths_above(path)):
        raise _RefusedError(_BESIDE_PRIVATE, path_name(path))


def _value_at(stored: _Values, key: Key) -> Any:
    """Returns the stored value at a path, whether its object is stored whole or by fields."""
    section, path = key
    if key in stored:
        return stored[key]
    for above in paths_above(path):
        if (section, above) in stored:
            value = stored[section, above]
            for name in path.removeprefix(f"{above}/").split("/"):
                if type(value) is dict:
                    value = value.get(name, value.get(segment_name(name), ABSENT))
                elif value is not ABSENT:
                    raise _RefusedError(_BELOW, f"{path_name(path)} and {path_name(above)}")
            return value
    fields: dict[str, Any] = {}
    for (its_section, its_path), value in stored.items():
        if its_section is section and its_path.startswith(f"{path}/"):
            *folders, name = its_path.removeprefix(f"{path}/").split("/")
            parent = fields
            for folder in folders:
                parent = parent.setdefault(segment_name(folder), {})
            parent[segment_name(name)] = value
    return fields or ABSENT

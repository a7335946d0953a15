"""Operations on a twin's life and properties: create, update and retire."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol, cast

from twinledger.compiled import offer_interpreter_lock
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, Timestamp
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import PATH_DEPTH_MAX, Limits
from twinledger.core.ledger.names import PropertyPath, Section, TwinId
from twinledger.core.ledger.receipt import Event, EventKind
from twinledger.core.ledger.state import StateDraft
from twinledger.core.ledger.trees.state_tree_page import EMPTY
from twinledger.core.ledger.values import from_wire
from twinledger.core.ledger.wire import optional
from twinledger.core.twins import numbers, state_keys, tallies
from twinledger.core.twins.access_rules import WHOLE_TWIN, Permission
from twinledger.core.twins.change import charge_for_replacing, encoded_origin, store_update
from twinledger.core.twins.models import CompiledModel, model_of
from twinledger.core.twins.models.records import CHECKED_PREFIX
from twinledger.core.twins.operations.guard import Guard, require_keeper, rules_work
from twinledger.core.twins.operations.kind import TwinOperationKind, Viewer, disclose_whole
from twinledger.core.twins.policy import NO_POLICY
from twinledger.core.twins.private.changing import keep_terms
from twinledger.core.twins.reading import find_twin, load_active_twin, load_twin
from twinledger.core.twins.records import (
    PROPERTY_FORM,
    Action,
    TwinRecord,
    encode_property,
    leaf_origin,
    property_number,
)
from twinledger.core.twins.rules.protection import Protection, protection_of, require_consent
from twinledger.core.twins.state_kinds import PROPERTY
from twinledger.core.twins.tree import leaf_salt
from twinledger.v1 import operation_pb2

_CHANGE_WORK: Final = 10
"""The cost of one change of a property."""
_ITEM_WORK: Final = 4
"""The cost of each item of a list or map. It may have to be looked up in a largest model."""
_MODEL_WORK: Final = 100
"""The cost of reading a largest model that is in no cache."""
_ORIGIN_WORK: Final = 15
"""The cost of reading when a property was observed."""
_NO_PATHS: Final[frozenset[str]] = frozenset()
_CONTAINERS: Final = (list, dict)
_SECTIONS: Final[dict[int, Section]] = {
    operation_pb2.SECTION_UNSPECIFIED: Section.REPORTED,
    operation_pb2.SECTION_REPORTED: Section.REPORTED,
    operation_pb2.SECTION_DESIRED: Section.DESIRED,
}


@dataclass(init=False, slots=True)
class Change:
    """One change of one property; the value is None for a deletion."""

    path: Final[PropertyPath]
    section: Final[Section]
    kind: Final[Action]
    value: Final[CanonicalValue]

    def __init__(
        self, path: PropertyPath, section: Section, kind: Action, value: CanonicalValue
    ) -> None:
        self.path = path
        self.section = section
        self.kind = kind
        self.value = value

    @property
    def rule_path(self) -> str:
        """Its path with the section, as access rules and the twin's tree name it."""
        return f"{self.section}/{self.path}"

    @property
    def label(self) -> str:
        """Its property in an error: ``property flow`` or ``desired property flow``."""
        return f"{'desired ' if self.section is Section.DESIRED else ''}property {self.path}"


class PropertyOperation(Protocol):
    """An operation that changes properties."""

    @property
    def changes(self) -> tuple[Change, ...]:
        """Its changes, in order."""

    @property
    def observed_at_us(self) -> int | None:
        """When the new values were observed."""


@dataclass(frozen=True, slots=True)
class CreateTwin:
    """Creates a twin with its first properties."""

    twin_id: TwinId
    model: str
    changes: tuple[Change, ...]
    observed_at_us: int | None


def _read_create(message: operation_pb2.CreateTwin, limits: Limits) -> CreateTwin:
    twin_id = names.twin_id(message.twin_id)
    changes = read_changes(message.changes, limits)
    if any(change.kind is not Action.SET for change in changes):
        raise LedgerError(Code.BAD_CHANGE, "a new twin's properties can only be set")
    model = names.model(message.model)
    return CreateTwin(twin_id, model, changes, optional(message, "observed_at_us"))


def create(state: StateDraft, operation: CreateTwin, context: Context) -> Event:
    """Creates a twin, owned by the first author's member.

    Raises:
        LedgerError: ACCESS_DENIED, TWIN_EXISTS, MODEL_REQUIRED, MODEL_NOT_FOUND, MODEL_VIOLATION,
            PATH_CONFLICT or TOO_MANY_PROPERTIES.
    """
    owner = context.first_member
    twin_id = operation.twin_id
    require_keeper(context, owner, f"creating {twin_id}")
    if find_twin(state, twin_id) is not None:
        raise LedgerError(Code.TWIN_EXISTS, twin_id)
    if context.agreed.rules.require_models and not operation.model.startswith(CHECKED_PREFIX):
        raise LedgerError(Code.MODEL_REQUIRED, f"{twin_id} names none")
    unborn = TwinRecord(
        twin_id=twin_id,
        model=operation.model,
        owner=owner,
        version=0,
        history_head=ZERO_HASH,
        retired=False,
        successor_id=None,
        property_count=0,
        property_root=EMPTY,
        property_height=0,
    )
    count = change_properties(Guard.of(state, unborn, context), operation, state, context)
    return store_update(state, unborn, context, EventKind.TWIN_CREATED, count)


@dataclass(init=False, slots=True)
class UpdateTwin:
    """Changes properties of a twin, in order."""

    twin_id: Final[TwinId]
    expected_version: Final[int | None]
    observed_at_us: Final[int | None]
    changes: Final[tuple[Change, ...]]
    unless_late: Final[bool]

    def __init__(
        self,
        twin_id: TwinId,
        expected_version: int | None,
        observed_at_us: int | None,
        changes: tuple[Change, ...],
        unless_late: bool = False,
    ) -> None:
        self.twin_id = twin_id
        self.expected_version = expected_version
        self.observed_at_us = observed_at_us
        self.changes = changes
        self.unless_late = unless_late


def _read_update(message: operation_pb2.UpdateTwin, limits: Limits) -> UpdateTwin:
    twin_id = names.twin_id(message.twin_id)
    changes = read_changes(message.changes, limits)
    if not changes:
        raise LedgerError(Code.BAD_CHANGE, "an update needs at least one change")
    observed_at_us = message.observed_at_us if message.HasField("observed_at_us") else None
    unless_late = message.unless_late
    if unless_late and observed_at_us is None:
        raise LedgerError(Code.BAD_CHANGE, "to keep newer values, it must say when it was observed")
    return UpdateTwin(
        twin_id,
        message.expected_version if message.HasField("expected_version") else None,
        observed_at_us,
        changes,
        unless_late,
    )


def _update_protocol(message: operation_pb2.UpdateTwin) -> int:
    return Feature.LATE_VALUES.since if message.unless_late else FIRST_VERSION


def update(state: StateDraft, operation: UpdateTwin, context: Context) -> Event:
    """Changes properties of a twin.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING,
            VERSION_MISMATCH, PATH_CONFLICT, PROPERTY_NOT_FOUND, WRONG_TYPE, INCREMENT_OVERFLOW,
            GUARDED_PART, MODEL_VIOLATION, PROPERTY_IS_PRIVATE, TOO_MANY_PROPERTIES,
            VALUE_IS_LATE or PARTY_MISSING.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    paths = [change.rule_path for change in operation.changes]
    protection = protection_of(state, twin, context, len(paths))
    granted = _NO_PATHS
    if protection is not None:
        granted = protection.granted(context.authors[0].identity, guard.access, paths)
        paths = [path for path in paths if path not in granted]
    guard.require(Permission.WRITE, paths, operation.expected_version)
    if protection is not None:
        _require_consent(state, protection, operation, context)
    if operation.unless_late and not context.rebuilding:
        _refuse_if_late(state, guard, operation, context)
    count = change_properties(guard, operation, state, context, granted)
    return store_update(state, twin, context, EventKind.TWIN_UPDATED, count)


def _require_consent(
    state: StateDraft, protection: Protection, operation: UpdateTwin, context: Context
) -> None:
    author = context.authors[0].identity
    for change in operation.changes:
        deletes = change.kind is Action.DELETE
        objections = protection.to_change(change.rule_path, author, deletes=deletes)
        require_consent(state, objections, context)


def _refuse_if_late(
    state: StateDraft, guard: Guard, operation: UpdateTwin, context: Context
) -> None:
    """Raises VALUE_IS_LATE if a property that the update changes was observed after it.

    Of equal times the later update counts, since a device's clock may have only seconds.
    """
    for change in operation.changes:
        raw = state.get(state_keys.property_key(guard.twin.twin_id, change.section, change.path))
        if raw is None:
            continue
        context.budget.charge(_ORIGIN_WORK)
        charge_for_replacing(context, raw)
        time_us = leaf_origin(PROPERTY_FORM, raw).credible_time_us
        if time_us > (operation.observed_at_us or 0):
            detail = f"the {change.label} of {guard.twin.twin_id}"
            if time_us >= 0 and guard.shows(change.rule_path):  # no date is before the year 1
                detail += f" was observed at {Timestamp(time_us).isoformat()}"
            raise LedgerError(Code.VALUE_IS_LATE, detail)


def _disclose_update(
    message: operation_pb2.UpdateTwin, viewer: Viewer
) -> operation_pb2.UpdateTwin | None:
    disclosed = with_readable_changes(message, viewer)
    return disclosed if disclosed.changes else None


@dataclass(frozen=True, slots=True)
class RetireTwin:
    """Ends a twin's life."""

    twin_id: TwinId
    successor_id: TwinId | None
    expected_version: int | None
    observed_at_us: int | None


def _read_retire(message: operation_pb2.RetireTwin, _limits: Limits) -> RetireTwin:
    twin_id = names.twin_id(message.twin_id)
    successor = names.twin_id(message.successor_id) if message.successor_id else None
    if successor == twin_id:
        raise LedgerError(Code.BAD_TWIN_ID, "a twin cannot succeed itself")
    return RetireTwin(
        twin_id,
        successor,
        optional(message, "expected_version"),
        optional(message, "observed_at_us"),
    )


def retire(state: StateDraft, operation: RetireTwin, context: Context) -> Event:
    """Ends a twin's life.

    Raises:
        LedgerError: TWIN_NOT_FOUND, TWIN_RETIRED, ACCESS_DENIED, SIGN_OFF_MISSING or
            VERSION_MISMATCH.
    """
    twin = load_active_twin(state, operation.twin_id)
    guard = Guard.of(state, twin, context)
    guard.require(Permission.TRANSFER, (WHOLE_TWIN,), operation.expected_version)
    if operation.successor_id is not None and not context.rebuilding:
        load_twin(state, operation.successor_id)
    keep_terms(state, twin, context)
    ended = replace(twin, retired=True, successor_id=operation.successor_id)
    return store_update(state, ended, context, EventKind.TWIN_RETIRED)


def read_changes(
    messages: Sequence[operation_pb2.PropertyChange], limits: Limits
) -> tuple[Change, ...]:
    """Makes the checks of changes that need no state."""
    # By index: protobuf ends an iteration with an exception, and a slice would build all at once.
    return tuple([_read_change(messages[at], limits) for at in range(len(messages))])


def _read_change(message: operation_pb2.PropertyChange, limits: Limits) -> Change:
    offer_interpreter_lock()
    kind = message.WhichOneof("change")
    path = names.path(message.path, PATH_DEPTH_MAX if kind == "delete" else limits.max_path_depth)
    section = _SECTIONS.get(message.section)
    if section is None:
        raise LedgerError(Code.BAD_CHANGE, f"section {message.section} is unknown")
    if kind == "set":
        return Change(path, section, Action.SET, from_wire(message.set, limits))
    if kind == "increment":
        return Change(path, section, Action.INCREMENT, _read_amount(message.increment, limits))
    if kind == "delete" and message.delete:
        return Change(path, section, Action.DELETE, None)
    raise LedgerError(Code.BAD_CHANGE, "it is neither set, nor delete (true), nor increment")


def _read_amount(message: Any, limits: Limits) -> CanonicalValue:
    amount = from_wire(message, limits)
    if type(amount) is not int and type(amount) is not float:
        raise LedgerError(Code.WRONG_TYPE, "an increment is an int or a double")
    return amount


def change_properties(
    guard: Guard,
    operation: PropertyOperation,
    state: StateDraft,
    context: Context,
    granted: frozenset[str] = _NO_PATHS,
) -> int:
    """Applies the changes and returns the twin's new number of properties.

    A twin that is over the limit because a vote lowered it may keep its properties, but not gain
    any. No access rule counts for the `granted` paths.
    """
    if guard.access.policy is not NO_POLICY:
        maps = [change.rule_path for change in operation.changes if type(change.value) is dict]
        guard.require_no_guard_inside([mapping for mapping in maps if mapping not in granted])
    grown = _apply_changes(state, guard, operation.changes, context, operation.observed_at_us)
    count = guard.twin.property_count + grown
    limit = context.limits.max_properties
    if grown > 0 and count > limit:
        many = f"{count:,}" if guard.shows_twin(operation.changes[0].rule_path) else "too many"
        detail = f"{guard.twin.twin_id} would have {many} properties; the limit is {limit:,}"
        raise LedgerError(Code.TOO_MANY_PROPERTIES, detail)
    return count


def _apply_changes(
    state: StateDraft,
    guard: Guard,
    changes: tuple[Change, ...],
    context: Context,
    observed_at_us: int | None,
) -> int:
    """Applies the changes in order and returns by how many the twin's properties grew.

    Raises:
        LedgerError: PATH_CONFLICT, PROPERTY_NOT_FOUND, WRONG_TYPE, INCREMENT_OVERFLOW,
            PROPERTY_IS_PRIVATE or MODEL_VIOLATION.
    """
    twin_id = guard.twin.twin_id
    origin = encoded_origin(context, observed_at_us)
    model = model_of(state, guard.twin)
    grown = 0
    for change in changes:
        offer_interpreter_lock()
        key = state_keys.property_key(twin_id, change.section, change.path)
        previous = state.get(key)
        if previous is None:
            _require_public(state, guard, change)
        else:
            charge_for_replacing(context, previous)
        if change.kind is Action.DELETE:
            if previous is None:
                raise LedgerError(Code.PROPERTY_NOT_FOUND, f"{twin_id} has no {change.label}")
            state.delete(key)
            tallies.remove_property(state, key)
            grown -= 1
            continue
        if model is None:
            value = _new_value(twin_id, change, previous)
        else:
            value = _conforming_value(model, guard, change, previous)
        if previous is None:
            _count_new_property(state, guard, change, key)
            grown += 1
        salt = leaf_salt(context.salt, context.operation_index, change.rule_path.encode())
        state.put(key, encode_property(value, origin, salt))
    return grown


def _require_public(state: StateDraft, guard: Guard, change: Change) -> None:
    """Raises PROPERTY_IS_PRIVATE if a private property takes the path.

    An erased one yields to those who administer the path, or any writer could take a name for good.
    """
    twin_id, path = guard.twin.twin_id, change.rule_path
    if guard.rebuilding or guard.twin.version == 0 or tallies.content_count(state, twin_id) == 0:
        return
    if tallies.meets_content(state, twin_id, path, erased=False):
        detail = f"a private property lies at, above or below {guard.part(path)}"
        raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
    if tallies.meets_content(state, twin_id, path, erased=True) and not (
        guard.access.decide(guard.authors[0], Permission.ADMINISTER, path).allowed
    ):
        detail = f"{guard.part(path)} was private; only who administers it can make it public"
        raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)


def _count_new_property(state: StateDraft, guard: Guard, change: Change, key: bytes) -> None:
    """Counts a new property. A PATH_CONFLICT names the other one only to those who may read it."""
    try:
        tallies.add_property(state, key)
    except LedgerError as error:
        if error.code is not Code.PATH_CONFLICT:
            raise
        section, *segments = change.rule_path.split("/")
        paths = ["/".join([section, *segments[: end + 1]]) for end in range(len(segments))]
        neutral = f"another property lies above or below {change.path}"
        conflict = error.detail if all(map(guard.shows, paths)) else neutral
        raise LedgerError(error.code, f"in {guard.twin.twin_id}, {conflict}") from None


def _new_value(twin_id: TwinId, change: Change, previous: bytes | None) -> CanonicalValue:
    value = change.value
    if change.kind is Action.INCREMENT:
        return _sum(twin_id, change, previous)
    if type(value) is int and previous is not None and type(property_number(previous)) is float:
        return numbers.double_if_equal(value)
    return value


def _conforming_value(
    model: CompiledModel, guard: Guard, change: Change, previous: bytes | None
) -> CanonicalValue:
    """Returns the value to store. The model, not the previous value, decides what is a double."""
    try:
        value_type = model.property_type(change.section, change.path)
        if change.kind is Action.INCREMENT:
            return value_type.conform(_sum(guard.twin.twin_id, change, previous))
        return value_type.conform(change.value)
    except LedgerError as error:
        raise guard.discreet(error, change.rule_path) from None


def _sum(twin_id: TwinId, change: Change, previous: bytes | None) -> CanonicalValue:
    """Returns the incremented value. An absent property counts as 0."""
    amount = cast("numbers.Number", change.value)
    current: numbers.Number | None = 0 if previous is None else property_number(previous)
    if current is None:
        raise LedgerError(Code.WRONG_TYPE, f"the {change.label} of {twin_id} is not a number")
    total = numbers.add(current, amount)
    if total is None:
        detail = f"the {change.label} of {twin_id} cannot hold the result of adding {amount}"
        raise LedgerError(Code.INCREMENT_OVERFLOW, detail)
    return total


def changes_work(operation: PropertyOperation, authors: int) -> int:
    """Returns the cost of an operation's changes."""
    work = 0
    for change in operation.changes:
        offer_interpreter_lock()
        work += _CHANGE_WORK + rules_work(change.path, authors)
        if isinstance(change.value, _CONTAINERS):
            work += _ITEM_WORK * _count_items(change.value)
    return work


def _count_items(value: list[CanonicalValue] | dict[str, CanonicalValue]) -> int:
    """Returns the number of values in a list or map, at any depth."""
    count = len(value)
    for item in value.values() if isinstance(value, dict) else value:
        if item and isinstance(item, _CONTAINERS):
            count += _count_items(item)
    return count


def _create_work(operation: CreateTwin, authors: int) -> int:
    checked = operation.model.startswith(CHECKED_PREFIX)
    return changes_work(operation, authors) + (_MODEL_WORK if checked else 0)


def with_readable_changes[
    WithChanges: (operation_pb2.CreateTwin, operation_pb2.UpdateTwin, operation_pb2.MigrateTwin)
](message: WithChanges, viewer: Viewer) -> WithChanges:
    """Returns the message without the changes that the viewer may not read."""
    twin_id = TwinId(message.twin_id)
    readable = [
        change
        for change in message.changes
        if viewer.reads_kind(PROPERTY, twin_id, f"{_SECTIONS[change.section]}/{change.path}")
    ]
    if len(readable) == len(message.changes):
        return message
    part = type(message)()
    part.CopyFrom(message)
    del part.changes[:]
    part.changes.extend(readable)
    return part


KINDS: Final = (
    TwinOperationKind(
        message=operation_pb2.CreateTwin,
        read=_read_create,
        apply=create,
        work=40,
        extra_work=_create_work,
        disclose=with_readable_changes,
    ),
    TwinOperationKind(
        message=operation_pb2.UpdateTwin,
        read=_read_update,
        apply=update,
        work=105,
        extra_work=changes_work,
        disclose=_disclose_update,
        protocol=_update_protocol,
    ),
    TwinOperationKind(
        message=operation_pb2.RetireTwin,
        read=_read_retire,
        apply=retire,
        work=120,
        disclose=disclose_whole,
    ),
)

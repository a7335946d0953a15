"""Expresses changes of an object in the form in which a twin stores it. It is pure.

An object is stored whole (``site``) or by fields (``site/town``), and the ledger accepts only
changes of that form. Changing a field keeps the object whole; replacing an object makes it whole.
"""

from collections.abc import Iterable, Sequence
from copy import deepcopy
from typing import Any, TypeAlias

from twinledger.client import operations
from twinledger.client.operations import Change, Operation
from twinledger.client.plans.order import changed_twin
from twinledger.client.records.twins import ChangedProperty, Twin
from twinledger.client.wire import PropertyValue, from_message
from twinledger.core.inputs.positions import check_positions
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import segment_name
from twinledger.core.ledger.names import Section
from twinledger.core.twins import numbers
from twinledger.core.twins.operations.exposure import path_of
from twinledger.core.twins.records import Action

_Stored: TypeAlias = dict[str, PropertyValue]


def expected_versions(transaction: Iterable[Operation]) -> list[int]:
    """Returns the version that each operation expects; 0 for none."""
    return [getattr(_message(operation), "expected_version", 0) for operation in transaction]


def reshaped(transaction: Sequence[Operation], twin_id: str, twin: Twin | None) -> list[Operation]:
    """Returns a transaction with the same meaning, for the public properties that a twin has.

    If that takes other changes, it expects the twin's version, so no concurrent write is lost.
    `twin` is None if the transaction creates it.

    Raises:
        LedgerError: PROPERTY_IS_PRIVATE if a field of an object to delete is private; the errors of
            a change that the object does not allow, as the ledger would name them; BAD_REQUEST if
            the twin's first operation cannot expect a version.
    """
    stored: dict[Section, _Stored] = {section: {} for section in Section}
    for held in twin.properties if twin else ():
        stored[held.section][held.path] = held.value
    result = [
        deepcopy(operation) if changed_twin(operation) == twin_id else operation
        for operation in transaction
    ]
    own = [_message(operation) for operation in result if changed_twin(operation) == twin_id]
    for message in own:
        meant = [change for change in getattr(message, "changes", ()) if isinstance(change, Change)]
        changes = [new for change in meant for new in _apply(deepcopy(change), stored, twin)]
        if changes != meant:
            del message.changes[:]
            message.changes.extend(_last_of_each_run(changes))
    if twin and result != [*transaction]:
        first = own[0]
        if not hasattr(first, "expected_version"):
            detail = "change the object before the twin's events and commands in the transaction"
            raise LedgerError(Code.BAD_REQUEST, detail)
        if first.expected_version not in (0, twin.version):
            return [*transaction]  # nothing would tie the write to what was read
        if not first.HasField("expected_version"):
            first.expected_version = twin.version
    return result


def check_geometries(transaction: Sequence[Operation], twin_id: str, twin: Twin | None) -> None:
    """Does what `check_positions` does, for each object whose field `coordinates` is set."""
    values = {
        f"{prop.section}/{prop.path}": prop.value for prop in (twin.properties if twin else ())
    }
    own = [_message(operation) for operation in transaction if changed_twin(operation) == twin_id]
    for step in own:  # the history keeps a position that a later operation replaces
        _check_step(
            [change for change in getattr(step, "changes", ()) if isinstance(change, Change)],
            values,
        )


def _check_step(changes: Sequence[Change], values: _Stored) -> None:
    for change in map(ChangedProperty.from_message, changes):
        values[f"{change.section}/{change.path}"] = change.value
    for path in (
        path_of(property_change)
        for property_change in changes
        if property_change.path.endswith("/coordinates")
    ):
        names = ("type", "coordinates", "unit")
        fields = {name: path.removesuffix("coordinates") + name for name in names}
        with_crs = (
            f"{k}/".rpartition("/crs/")[0] for k, value in values.items() if value is not None
        )
        if not any(path.startswith(f"{parent}/") for parent in with_crs if "/" in parent):
            check_positions(
                {
                    k: values[field_path]
                    for k, field_path in fields.items()
                    if values.get(field_path) is not None
                }
            )


def may_be_off_globe(change: Change) -> bool:
    """Returns whether a change sets coordinates that no geometry in degrees could have."""
    try:
        if change.HasField("set"):
            for kind in ("Point", "MultiPoint", "MultiLineString", "MultiPolygon"):  # each depth
                check_positions({"type": kind, "coordinates": from_message(change.set)})
    except LedgerError:
        return True
    return False


def _message(operation: Operation) -> Any:
    return getattr(operation, operation.WhichOneof("kind") or "update_twin")


def _apply(message: Change, sections: dict[Section, _Stored], twin: Twin | None) -> list[Change]:
    """Applies a change to the stored values, and returns the changes that do so on the ledger."""
    change = ChangedProperty.from_message(message)
    stored = sections[change.section]
    is_deletion = change.action is Action.DELETE
    if (whole := _whole_above(change.path, stored)) is not None:
        stored[whole] = _with_field(stored[whole], whole, change)
        return [operations.set_property(whole, stored[whole], change.section)]
    deletions = []
    if is_deletion or isinstance(change.value, dict):
        fields = [path for path in stored if path.startswith(f"{change.path}/")]
        deletions = _deletions(twin, change, fields) if fields else []
        for path in (*fields, change.path):
            stored.pop(path, None)
    if is_deletion:
        return deletions or [message]
    stored[change.path] = change.value
    return [*deletions, message]


def _whole_above(path: str, stored: _Stored) -> str | None:
    """Returns the path of the object that is stored whole above a path, if there is one."""
    while path := path.rpartition("/")[0]:
        if isinstance(stored.get(path), dict):
            return path
    return None


def _with_field(whole: PropertyValue, path: str, change: ChangedProperty) -> PropertyValue:
    """Returns a copy of the object at a path, with one field changed."""
    *folders, name = change.path.removeprefix(f"{path}/").split("/")
    parent = result = deepcopy(whole)
    for folder in folders:
        parent = parent.setdefault(_key(parent, folder), {}) if isinstance(parent, dict) else None
    if not isinstance(parent, dict):
        raise LedgerError(Code.PATH_CONFLICT, f"{change.path} lies below a value that is no object")
    name = _key(parent, name)
    if change.action is not Action.DELETE:
        parent[name] = _new_value(parent.get(name, 0), change)
    elif name in parent:
        del parent[name]
    else:
        raise LedgerError(Code.PROPERTY_NOT_FOUND, f"{path} has no field {change.path}")
    return result


def _key(parent: dict[str, PropertyValue], segment: str) -> str:
    """Returns the key that a segment stands for. The keys within a value are not escaped."""
    return segment if segment in parent else segment_name(segment)


def _new_value(previous: Any, change: ChangedProperty) -> PropertyValue:
    value: Any = change.value
    if change.action is Action.SET:
        is_over_double = type(value) is int and type(previous) is float
        return numbers.double_if_equal(value) if is_over_double else change.value
    if type(previous) not in (int, float):
        raise LedgerError(Code.WRONG_TYPE, f"{change.path} is not a number")
    if (total := numbers.add(previous, value)) is None:
        raise LedgerError(Code.INCREMENT_OVERFLOW, f"{change.path} cannot grow by {value}")
    return total


def _deletions(twin: Twin | None, change: ChangedProperty, fields: Iterable[str]) -> list[Change]:
    """Returns the changes that remove an object that is stored by fields."""
    below = f"{change.section}/{change.path}/"
    for content in twin.contents if twin else ():
        if content.path.startswith(below) and not content.erased:
            raise LedgerError(Code.PROPERTY_IS_PRIVATE, content.path)
    changes = [operations.delete_property(path, change.section) for path in fields]
    if twin and twin.partial and change.action is Action.DELETE:
        # The ledger rejects the empty object if a field is left that this identity cannot see.
        changes.append(operations.set_property(change.path, {}, change.section))
        changes.append(operations.delete_property(change.path, change.section))
    return changes


def _last_of_each_run(changes: list[Change]) -> list[Change]:
    """Leaves out each value that the very next change overwrites."""
    return [
        change
        for change, after in zip(changes, [*changes[1:], Change()], strict=True)
        if not (change.HasField("set") and after.HasField("set"))
        or (change.section, change.path) != (after.section, after.path)
    ]

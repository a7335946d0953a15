"""Reads an operation from its JSON form."""

from collections.abc import Callable
from typing import Any, Final

from twinledger.client.operations._fields import SECTIONS, Change, Operation, property_changes
from twinledger.client.wire import check_stated_times
from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.escapes import (
    escape_key,
    escape_path,
    escape_relationship,
    escape_twin_id,
)
from twinledger.core.ledger.names import Section
from twinledger.core.ledger.wire import is_repeated
from twinledger.system.arguments.checking import checked

_SHORTHANDS: Final = ("delete", "set", "increment", "desired")
_ESCAPES: Final[dict[str, Callable[[str], str]]] = {
    **dict.fromkeys(("twin_id", "source_id", "target_id", "successor_id"), escape_twin_id),
    **dict.fromkeys(("Relate.name", "Unrelate.name"), escape_relationship),
    **dict.fromkeys(("PropertyChange.path", "series", "name"), escape_path),
    "path": escape_key,
}
"""The fields of operations that hold a name."""
_WITH_NAMES: Final = ("changes", "batches", "rule", "sign_off")


@checked
def from_json(content: Any, path: str = "") -> Operation:
    """Returns the operation that parsed JSON describes (docs/json.md).

    Beyond the dialect, an operation with a list of `changes` accepts the shorthands `delete`,
    `set`, `increment` and `desired`. They apply in that order, before the listed changes. Ids and
    paths may be a plant's own names.

    Args:
        content: The parsed JSON.
        path: The position of the operation in a larger document, for errors.

    Raises:
        LedgerError: as `json_form.message_from_json`; BAD_REQUEST for a time in seconds.
    """
    shorthands = {}
    if isinstance(content, dict) and content.get("operation") == "ask":
        return _ask_from_json(content, path)
    if isinstance(content, dict):
        shorthands = {name: content[name] for name in _SHORTHANDS if name in content}
        content = {name: item for name, item in content.items() if name not in shorthands}
        shorthands = {name: item for name, item in shorthands.items() if item is not None}
        if content.get("operation") == "relate" and shorthands:
            json_form.refuse(path, 'the values of a relationship belong in "properties"')
    operation = json_form.message_from_json(Operation, content, path)
    check_stated_times(operation)
    message = getattr(operation, str(operation.WhichOneof("kind")))
    # Each shorthand is inserted at the front, so the last one comes first.
    for name, entries in reversed(shorthands.items()):
        entries_path = json_form.join(path, name)
        field = message.DESCRIPTOR.fields_by_name.get("changes")
        if field is None or field.message_type != Change.DESCRIPTOR:
            json_form.refuse(entries_path, f"{message.DESCRIPTOR.name} changes no properties")
        changes = [*_expand(name, entries, entries_path), *message.changes]
        message.ClearField("changes")
        message.changes.extend(changes)
    _escape_names(message)
    return operation


def _ask_from_json(content: dict[str, Any], path: str) -> Operation:
    """Reads an approval, whose operations accept all that others do."""
    waiting = content.get("operations")
    position = json_form.join(path, "operations")
    if not isinstance(waiting, list):
        json_form.refuse(position, "expected a list of operations")
    operation = json_form.message_from_json(Operation, {**content, "operations": []}, path)
    for index, item in enumerate(waiting):
        if isinstance(item, dict) and item.get("operation") == "ask":
            json_form.refuse(f"{position}[{index}]", "an approval cannot ask for another")
        operation.ask_approval.operations.append(from_json(item, f"{position}[{index}]"))
    return operation


def _escape_names(message: Any) -> None:
    """Escapes the names in a message. What cannot be a name is left for the ledger to refuse."""
    for field, content in message.ListFields():
        escape = _ESCAPES.get(f"{message.DESCRIPTOR.name}.{field.name}", _ESCAPES.get(field.name))
        if field.name in _WITH_NAMES and field.message_type is not None:
            for item in content if is_repeated(field) else [content]:
                _escape_names(item)
        elif escape is not None:
            with suppress_codes(Code.BAD_TWIN_ID, Code.BAD_PATH, Code.BAD_RELATIONSHIP):
                if is_repeated(field):
                    content[:] = sorted(map(escape, content))
                else:
                    setattr(message, field.name, escape(content))


def _expand(shorthand: str, entries: Any, path: str) -> list[Change]:
    """Returns the changes that one shorthand stands for."""
    if shorthand == "delete":
        if not isinstance(entries, list) or not all(isinstance(entry, str) for entry in entries):
            json_form.refuse(path, "expected a list of paths")
        return [
            Change(path=entry, section=SECTIONS[Section.REPORTED], delete=True) for entry in entries
        ]
    if not isinstance(entries, dict):
        json_form.refuse(path, "expected an object of paths and values")
    values: dict[str, Any] = {
        key: json_form.value_from_json(item, json_form.join(path, key))
        for key, item in entries.items()
    }
    if shorthand == "increment":
        return property_changes(increment=values)
    return (
        property_changes(desired=values)
        if shorthand == "desired"
        else property_changes(reported=values)
    )

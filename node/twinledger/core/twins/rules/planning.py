"""The operations that a rule's actions stand for. Planning changes nothing and needs no state."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, assert_never

from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.values import to_wire
from twinledger.core.twins.rules import old_data
from twinledger.core.twins.rules.deciding import Budget, Read
from twinledger.core.twins.rules.definitions import Action, ActionKind, Definition
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import Node
from twinledger.v1 import operation_pb2, value_pb2
from twinledger.v1.operation_pb2 import Operation

FAN_OUT_BYTES_MAX: Final = 2_048
"""The canonical size of the values of an action on each related twin."""
_ITEM_WORK: Final = 20
"""The cost of converting a value, or an item of a list or map, for an effect."""
_BYTES_PER_WORK: Final = 8


@frozen
class Cause:
    """The twin for which a rule acts, and the times.

    Attributes:
        twin_id: The twin.
        time_us: The time of the cause. Effects state it as observed, unless it is the block's.
        block_time_us: The block's time.
        limits: The consortium's limits.
        budget: The work that is left.
    """

    twin_id: str
    time_us: int
    block_time_us: int
    limits: Limits
    budget: Budget

    @property
    def observed_at_us(self) -> int | None:
        """The time of observation that effects state."""
        return None if self.time_us == self.block_time_us else self.time_us


def plan_derive(definition: Definition, value: object, cause: Cause) -> Operation:
    """Returns the update that gives a derived property a value; `MISSING` deletes the property.

    Raises:
        LedgerError: VALUE_TOO_DEEP or RULE_TOO_COSTLY.
    """
    change = _change(definition.path, None if value is MISSING else _to_wire(value, cause))
    update = operation_pb2.UpdateTwin(
        twin_id=cause.twin_id, observed_at_us=cause.observed_at_us, changes=[change]
    )
    return Operation(update_twin=update)


def plan_actions(
    definition: Definition,
    cause: Cause,
    read: Read,
    related: Callable[[str], str],
    new_id: Callable[[int], str],
) -> list[Operation]:
    """Returns the operations of a `when`. Every value is computed before the first takes effect.

    An action on each related twin is left out: see `plan_values`.

    Args:
        definition: The rule.
        cause: The twin and the times.
        read: Reads the twin.
        related: Returns the target of the twin's only relationship of a name, or raises.
        new_id: Returns the id of the twin that the action at a position creates.

    Raises:
        EvaluationError: a value cannot be computed.
        LedgerError: VALUE_TOO_DEEP or RULE_TOO_COSTLY.
    """
    operations: list[Operation] = []
    for position, action in enumerate(definition.actions):
        if action.each:
            continue
        if action.kind is ActionKind.CREATE:
            twin_id = new_id(position)
        else:
            twin_id = related(action.relationship) if action.relationship else cause.twin_id
        values = [_compute(node, cause, read) for node in action.expressions]
        operations += plan_action(action, twin_id, cause, values)
    return operations


def plan_values(action: Action, cause: Cause, read: Read) -> tuple[bytes, ...]:
    """Returns the canonical values of an action on each related twin, which all of them get.

    Raises:
        EvaluationError: a value cannot be computed, or they are too large.
        LedgerError: VALUE_TOO_DEEP or RULE_TOO_COSTLY.
    """
    values = []
    for node in action.expressions:
        value = cause.budget.evaluate(node, read, cause.block_time_us)
        charge_for_value(value, cause.limits.max_value_depth, cause.budget)
        values.append(encode(value))
    if sum(map(len, values)) > FAN_OUT_BYTES_MAX:
        raise EvaluationError(f"the values for each twin exceed {FAN_OUT_BYTES_MAX:,} bytes")
    return tuple(values)


def plan_action(
    action: Action, twin_id: str, cause: Cause, values: Sequence[value_pb2.Value | None]
) -> list[Operation]:
    """Returns the operations of one action on a twin, given the values of its expressions.

    An assignment whose value is None is left out.
    """
    fields: dict[str, Any] = {"twin_id": twin_id, "observed_at_us": cause.observed_at_us}
    assigned = zip(action.assignments, values, strict=False)
    changes = [_change(path, value) for (path, _), value in assigned if value is not None]
    if action.kind is ActionKind.SET:
        return [Operation(update_twin=operation_pb2.UpdateTwin(changes=changes, **fields))]
    if action.kind is ActionKind.CREATE:
        create = operation_pb2.CreateTwin(model=action.name, changes=changes, **fields)
        relate = operation_pb2.Relate(
            source_id=twin_id,
            name=action.relationship,
            target_id=cause.twin_id,
            observed_at_us=cause.observed_at_us,
        )
        return [Operation(create_twin=create), Operation(relate=relate)]
    fields["name"] = action.name
    if action.value is not None:
        fields["value"] = values[0]
    if action.kind is ActionKind.SEND:
        deadline_us = cause.block_time_us + action.timeout_us
        send = operation_pb2.SendCommand(deadline_us=deadline_us, **fields)
        return [Operation(send_command=send)]
    if action.kind is ActionKind.RAISE:
        return [Operation(raise_event=operation_pb2.RaiseEvent(**fields))]
    assert_never(action.kind)


def timely_operations(
    operations: list[Operation], age: old_data.Age, cause: Cause
) -> list[Operation]:
    """Returns those planned operations that a firing of an age keeps. It shortens updates."""
    kept = []
    for operation in operations:
        is_kept = age.debt is None
        if operation.HasField("send_command"):
            is_kept = old_data.sends(age, operation.send_command.deadline_us - cause.block_time_us)
        elif operation.HasField("update_twin"):
            changes = operation.update_twin.changes
            for at in reversed(range(len(changes))):
                is_desired = changes[at].section == operation_pb2.SECTION_DESIRED
                if not old_data.sets(age, "desired/" if is_desired else "reported/"):
                    del changes[at]
            is_kept = len(changes) > 0
        if is_kept:
            kept.append(operation)
    return kept


def timely_values(
    action: Action, values: tuple[bytes, ...], age: old_data.Age
) -> tuple[bytes, ...] | None:
    """Returns what a firing of an age keeps of `plan_values`; None if nothing is left to do."""
    if not old_data.acts(age, action):
        return None
    if action.kind is ActionKind.SEND:
        return values
    assigned = zip(action.assignments, values, strict=True)
    return tuple([value if old_data.sets(age, path) else b"" for (path, _), value in assigned])


def _change(rule_path: str, value: value_pb2.Value | None) -> operation_pb2.PropertyChange:
    name, _, path = rule_path.partition("/")
    section = operation_pb2.SECTION_DESIRED if name == "desired" else operation_pb2.SECTION_REPORTED
    if value is None:
        return operation_pb2.PropertyChange(path=path, section=section, delete=True)
    return operation_pb2.PropertyChange(path=path, section=section, set=value)


def _compute(node: Node, cause: Cause, read: Read) -> value_pb2.Value:
    return _to_wire(cause.budget.evaluate(node, read, cause.block_time_us), cause)


def _to_wire(value: object, cause: Cause) -> value_pb2.Value:
    charge_for_value(value, cause.limits.max_value_depth, cause.budget)
    return to_wire(value)


def charge_for_value(value: object, depth_left: int, budget: Budget) -> None:
    """Counts the size of a computed value as work, before anything else walks through it.

    A few steps can build a huge value, because a list may hold the same large item many times.

    Raises:
        LedgerError: VALUE_TOO_DEEP or RULE_TOO_COSTLY.
    """
    content = value.encode() if isinstance(value, str) else value
    size = len(content) if isinstance(content, bytes) else 0
    budget.charge(_ITEM_WORK + size // _BYTES_PER_WORK)
    if isinstance(value, (list, dict)) and depth_left <= 0:
        raise LedgerError(Code.VALUE_TOO_DEEP)
    if isinstance(value, list):
        for item in value:
            charge_for_value(item, depth_left - 1, budget)
    elif isinstance(value, dict):
        for key in sorted(value):  # the order decides which refusal comes first
            charge_for_value(key, 0, budget)
            charge_for_value(value[key], depth_left - 1, budget)

"""Explains a rule in plain sentences. Expressions in them are printed from the tree."""

from collections.abc import Iterable, Iterator

from twinledger.ledger.errors import invariant
from twinledger.ledger.limits import UNITS_US
from twinledger.ledger.untrusted import legible_quote
from twinledger.twins.rules.printing import print_expression, print_path
from twinledger.v1.rule_pb2 import Assignment, Expression, RuleAction, RuleDefinition

_UNIT_NAMES = ("day", "hour", "minute", "second", "millisecond", "microsecond")
_COMPARISONS = {
    "<": "is below",
    "<=": "is at most",
    ">": "is above",
    ">=": "is at least",
    "==": "is",
    "!=": "is not",
}


def explanation(definition: RuleDefinition) -> tuple[str, ...]:
    """Returns the sentences for a rule that the ledger accepts."""
    if definition.HasField("twin_id"):
        scope = f"the twin {definition.twin_id}, once its owner has accepted the rule"
    else:
        scope = f"each twin of {legible_quote(definition.model)} whose owner has accepted the rule"
    return (f"It applies to {scope}.", *_behaviour(definition))


def _behaviour(definition: RuleDefinition) -> Iterator[str]:
    if definition.HasField("require"):
        condition = _condition(definition.require)
        yield f"A transaction that changes the twin is rejected unless afterwards {condition}."
    elif definition.HasField("derive"):
        yield f"After each change of the twin it sets {_assignments([definition.derive])}."
        yield "If that cannot be computed, it removes the property."
    else:
        when = definition.when
        yield f"It fires when {_condition(when.condition)}, if that was not so before the change."
        if when.dead_time_us:
            yield f"It then does not fire for the same twin for {_duration(when.dead_time_us)}."
        yield from (f"It {_action(action)}." for action in when.actions)
        if len(when.actions) > 1:
            yield "If one of these actions is refused, none takes effect."


def _condition(message: Expression) -> str:
    """Puts one comparison, or one row of them, into words. More would hide the grouping."""
    if message.call in ("&&", "||"):
        return (" and " if message.call == "&&" else " or ").join(map(_clause, message.arguments))
    return _clause(message)


def _clause(message: Expression) -> str:
    if message.call in _COMPARISONS:
        left, right = map(_value, message.arguments)
        return f"{left} {_COMPARISONS[message.call]} {right}"
    if message.call == "has":
        return f"{_value(message.arguments[0])} exists"
    if message.call == "!":
        negated = message.arguments[0]
        if negated.call == "has":
            return f"{_value(negated.arguments[0])} is absent"
        return f"{_value(negated)} is false"
    return f"{_value(message)} is true"


def _value(message: Expression) -> str:
    if message.read.startswith("telemetry/"):
        return f"the latest sample of {print_path(message.read.partition('/')[2])}"
    text = print_expression(message)
    return f"({text})" if message.arguments else text


def _assignments(assignments: Iterable[Assignment]) -> str:
    return " and ".join(f"{print_path(each.path)} to {_value(each.value)}" for each in assignments)


def _action(action: RuleAction) -> str:
    if action.HasField("set"):
        return f"sets {_assignments(action.set.assignments)} on {_twin(action.set.relationship)}"
    if action.HasField("send"):
        send = action.send
        value = f" with {_value(send.value)}" if send.HasField("value") else ""
        command = f"the command {print_path(send.name)}{value} to {_twin(send.relationship)}"
        return f"sends {command}, to be answered within {_duration(send.timeout_us)}"
    if action.HasField("create"):
        create = action.create
        first = f", and sets its {_assignments(create.assignments)}" if create.assignments else ""
        return (
            f"creates a twin of {legible_quote(create.model)}, owned by the rule's member, "
            f"with the relationship {create.relationship} to this twin{first}"
        )
    invariant(action.HasField("raise_event"), "every kind of action has a sentence")
    event = action.raise_event
    value = f" with {_value(event.value)}" if event.HasField("value") else ""
    return f"raises the event {print_path(event.name)}{value}"


def _twin(relationship: str) -> str:
    return (
        f"the target of the twin's only relationship {relationship}" if relationship else "the twin"
    )


def _duration(span_us: int) -> str:
    parts = []
    for name, unit_us in zip(_UNIT_NAMES, UNITS_US.values(), strict=True):
        count, span_us = divmod(span_us, unit_us)
        if count:
            parts.append(f"{count} {name}{'' if count == 1 else 's'}")
    return " and ".join(parts)

"""Explains a rule in plain sentences. Expressions in them are printed from the tree."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from twinledger.client.rule_text.expressions import nodes_of, reads_of
from twinledger.client.rule_text.model_types import own_path, relationship_of
from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.limits import UNITS_US
from twinledger.core.ledger.untrusted import legible_quote
from twinledger.core.proofs.wording.rule_terms import protection_sentences
from twinledger.core.twins.rules.deciding import NOTICE_FAILED, NOTICE_MIGRATED, NOTICE_UNRELATED
from twinledger.core.twins.rules.expressions import BEFORE
from twinledger.core.twins.rules.printing import print_expression, print_path, print_relationship
from twinledger.v1.rule_pb2 import (
    Assignment,
    Expression,
    RuleAction,
    RuleDefinition,
    SendAction,
    SetAction,
    When,
)

_UNIT_NAMES = ("day", "hour", "minute", "second", "millisecond", "microsecond")
_COMPARISONS = {
    "<": "is below",
    "<=": "is at most",
    ">": "is above",
    ">=": "is at least",
    "==": "is",
    "!=": "is not",
}
_IN_TIME = {"<": "is before", "<=": "is not after", ">": "is after", ">=": "is not before"}
_SERIES = "telemetry/"


def explanation(definition: RuleDefinition) -> tuple[str, ...]:
    """Returns the sentences for a rule that the ledger accepts."""
    model = legible_quote(definition.model)
    if definition.HasField("twin_id"):
        scope = f"the twin {definition.twin_id}, once its owner has accepted the rule"
    elif definition.second.subtypes:
        family = f"{model}, of its later versions and of their subtypes,"
        scope = f"each twin of {family} whose owner has accepted the rule"
    else:
        scope = f"each twin of {model} whose owner has accepted the rule"
    sentences = [f"It applies to {scope}.", *_behaviour(definition)]
    if definition.HasField("second"):
        sentences += [*_inputs(definition), *_terms(definition), *protection_sentences(definition)]
    return tuple(sentences)


def _behaviour(definition: RuleDefinition) -> Iterator[str]:
    is_second = definition.HasField("second")
    words = _Words(
        "the sample" if is_second and not definition.HasField("derive") else "the latest sample"
    )
    if definition.HasField("require"):
        condition = words.condition(definition.require)
        yield f"A transaction that changes the twin is rejected unless afterwards {condition}."
    elif definition.HasField("derive"):
        yield f"After each change of the twin it sets {words.assignments([definition.derive])}."
        yield "If that cannot be computed, it removes the property."
    else:
        when = definition.when
        yield from _firing(when, words, is_second)
        if when.dead_time_us:
            yield f"It then does not fire for the same twin for {_duration(when.dead_time_us)}."
        yield from (f"It {words.action(action)}." for action in when.actions)
        fans_out = any(
            rule_action.set.each or rule_action.send.each for rule_action in when.actions
        )
        if fans_out:
            yield (
                "Each of those twins succeeds or fails by itself. If they are many, that"
                " takes several transactions, which any member's mirror sends."
            )
        if len(when.actions) > 1:
            which = "the actions for this twin" if fans_out else "these actions"
            yield f"If one of {which} is refused, none takes effect."
        if is_second and _is_timed(when):
            yield (
                "It needs no change of the twin to fire: any member's mirror triggers it, and the"
                " ledger checks that it is due. That also holds for a twin whose condition is"
                " true already when the rule is accepted."
            )


def _is_timed(when: When) -> bool:
    nodes = nodes_of(when.condition)
    return when.duration_us > 0 or any(
        node.call == "now" or relationship_of(node.read) for node in nodes
    )


def _firing(when: When, words: _Words, is_second: bool) -> Iterator[str]:
    condition = words.condition(when.condition)
    duration = _duration(when.duration_us)
    if when.silent:
        paths = " or ".join(map(print_path, when.silent))
        also = "" if when.condition.literal.bool_value else f", and all that time {condition}"
        yield f"It fires when nothing has been written to {paths} for {duration}{also}."
        yield "It fires once for each silence."
    elif when.in_total:
        yield (
            f"Mirrors add up the time in which {condition}, over the twin's whole life, and open"
            f" an alarm when that reaches {duration} in total."
        )
        yield f"On the ledger it fires only when that has been so for {duration} without a break."
    elif when.duration_us:
        yield f"It fires when {condition}, and that has been so for {duration} without a break."
        yield "It fires again only after a break."
    else:
        change = "" if is_second else " the change"
        yield f"It fires when {condition}, if that was not so before{change}."


def _inputs(definition: RuleDefinition) -> Iterator[str]:
    """Yields the sentences about what a rule of the second edition reads."""
    reads = [expression.read for expression in reads_of(definition)]
    condition = definition.require if definition.HasField("require") else definition.when.condition
    tested = [node.read for node in nodes_of(condition)]
    if any(path.removeprefix(BEFORE).startswith(_SERIES) for path in tested):
        yield from _samples(definition.when)
    if any(path.startswith(BEFORE) for path in reads):
        yield "Where there is no previous value, the present one stands for it."
    for name in sorted({relationship_of(path) for path in reads} - {""}):
        yield (
            f"It reads the target of the twin's only relationship {print_relationship(name)}, if"
            " that is allowed to the rule's member and to the member that related them."
        )
    if definition.HasField("require") and any(map(relationship_of, tested)):
        yield "A change of a related twin is not checked."
    raises = any(action.HasField("raise_event") for action in definition.when.actions)
    also = " and to raise these events" if raises else ""
    yield f"It needs no grant to read what it names of the twin{also}."


def _samples(when: When) -> Iterator[str]:
    late = "" if when.duration_us else ", and also when it arrives late"
    yield f"Every sample counts, also inside a batch{late}."
    only_raises = all(action.HasField("raise_event") for action in when.actions)
    if when.duration_us and not when.silent and not only_raises:
        yield (
            "Alarms follow the readings however these arrive. For its other actions the duration is"
            " exact only for samples that arrive in the order of time and are not corrected."
        )


def _terms(definition: RuleDefinition) -> Iterator[str]:
    follows, parties = definition.second.follows, definition.second.parties
    if not follows and not parties:
        return
    if follows:
        yield "It follows the twin to a new owner, who must agree to that, and through a migration."
    else:
        yield "It follows the twin through a migration, but not to a new owner."
    if parties:
        ends = "disabling it, replacing it or ending it for one twin"
        if not follows:
            ends = "disabling it, replacing it or a transfer that ends it"
        yield f"The consent of {' and '.join(parties)} is needed for {ends}."
    else:
        yield "It names no parties, so the twin's owner can end it alone."
    leaving = "its member or all its parties leave" if parties else "its member leaves"
    yield f"It ends when {leaving} the consortium, and the owner can always retire the twin."
    yield (
        f"It raises the event {NOTICE_FAILED} when it fails, {NOTICE_MIGRATED} when the twin is"
        f" migrated, and {NOTICE_UNRELATED} when a relationship that it uses is removed."
    )


class _Words:
    """Puts expressions and actions into words, given those for the value of a series."""

    def __init__(self, sample: str) -> None:
        self._sample = sample

    def condition(self, message: Expression) -> str:
        """Words one comparison, or one row of them. More would hide the grouping."""
        if message.call in ("&&", "||"):
            joint = " and " if message.call == "&&" else " or "
            return joint.join(map(self._clause, message.arguments))
        return self._clause(message)

    def _clause(self, message: Expression) -> str:
        if message.call in _COMPARISONS:
            left, right = map(self._value, message.arguments)
            is_time = any(argument.call == "now" for argument in message.arguments)
            verb = _IN_TIME.get(message.call) if is_time else None
            return f"{left} {verb or _COMPARISONS[message.call]} {right}"
        if message.call == "has":
            return f"{self._value(message.arguments[0])} exists"
        if message.call == "!":
            negated = message.arguments[0]
            if negated.call == "has":
                return f"{self._value(negated.arguments[0])} is absent"
            return f"{self._value(negated)} is false"
        return f"{self._value(message)} is true"

    def _value(self, message: Expression) -> str:
        if message.call == "now":
            return "the ledger's time"
        if message.call == "timestamp" and message.arguments[0].read:
            return self._value(message.arguments[0])
        if not message.read:
            text = print_expression(message)
            return f"({text})" if message.arguments else text
        path = own_path(message.read)
        name = relationship_of(message.read)
        is_series = path.startswith(_SERIES)
        text = print_path(path.removeprefix(_SERIES))
        if message.read.startswith(BEFORE):
            return f"the previous {'sample' if is_series else 'value'} of {text}"
        if name:
            sample = "the latest sample of " if is_series else ""
            return f"{sample}{text} of the twin related by {print_relationship(name)}"
        return f"{self._sample} of {text}" if is_series else text

    def assignments(self, assignments: Iterable[Assignment]) -> str:
        """Returns the words to follow "sets"."""
        return " and ".join(
            f"{print_path(assignment.path)} to {self._value(assignment.value)}"
            for assignment in assignments
        )

    def action(self, action: RuleAction) -> str:
        """Returns the words to follow "It"."""
        if action.HasField("set"):
            return f"sets {self.assignments(action.set.assignments)} on {_twin(action.set)}"
        if action.HasField("send"):
            send = action.send
            value = f" with {self._value(send.value)}" if send.HasField("value") else ""
            command = f"the command {print_path(send.name)}{value} to {_twin(send)}"
            return f"sends {command}, to be answered within {_duration(send.timeout_us)}"
        if action.HasField("create"):
            create = action.create
            first = self.assignments(create.assignments)
            return (
                f"creates a twin of {legible_quote(create.model)}, owned by the rule's member, "
                f"with the relationship {create.relationship} to this twin"
            ) + (first and f", and sets its {first}")
        invariant(action.HasField("raise_event"), "every kind of action has a sentence")
        event = action.raise_event
        value = f" with {self._value(event.value)}" if event.HasField("value") else ""
        return f"raises the event {print_path(event.name)}{value}"


def _twin(action: SetAction | SendAction) -> str:
    name = action.relationship
    if action.each:
        return f"each twin to which this one has the relationship {name}"
    return f"the target of the twin's only relationship {name}" if name else "the twin"


def _duration(span_us: int) -> str:
    parts = []
    for name, unit_us in zip(_UNIT_NAMES, UNITS_US.values(), strict=True):
        count, span_us = divmod(span_us, unit_us)
        if count:
            parts.append(f"{count} {name}{'' if count == 1 else 's'}")
    return " and ".join(parts)

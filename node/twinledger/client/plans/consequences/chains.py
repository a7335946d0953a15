"""Warnings for two rules of which one sets what the other waits for: an effect fires no rule."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from twinledger.client.plans.consequences.cache import RuleCache, escape_untrusted, first_few
from twinledger.client.plans.consequences.rulebook import Rulebook
from twinledger.client.records.rules import RuleRecord
from twinledger.client.rule_text.model_types import TwinModel
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.twins.rules.deciding import Budget, holds
from twinledger.core.twins.rules.definitions import Definition, overlap
from twinledger.core.twins.rules.evaluating import MAX_STEPS, MISSING, Meter, evaluate
from twinledger.core.twins.rules.expressions import BEFORE, own_paths, read_expression
from twinledger.core.twins.rules.printing import print_read, print_relationship
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import Assignment, RuleAction

_EXAMINED_MAX: Final = 32
"""For how many effects the models and twins of both rules are read."""


async def of_rule(cache: RuleCache, book: Rulebook, rule: RuleRecord) -> list[Finding]:
    """Returns the warnings for a version, whichever of the two it is."""
    if rule.kind != "when":
        return []
    known = (record for record in book.rules.values() if not record.disabled)
    others = [record for record in known if record.name != rule.name and record.kind == "when"]
    pairs = [
        (rule, rule),
        *((rule, other) for other in others),
        *((other, rule) for other in others),
    ]
    effects = [(*pair, *awaited) for pair in pairs for awaited in _awaited(*pair)]
    return first_few(
        [
            Finding("RULE_PITFALL", _text(setter, waiter, action, path), rule=waiter.id, path=path)
            for setter, waiter, action, path in effects[:_EXAMINED_MAX]
            if await _reaches(cache, book, setter, action, waiter)
        ]
    )


def _awaited(setter: RuleRecord, waiter: RuleRecord) -> Iterator[tuple[RuleAction, str]]:
    """Yields each action, with a path, that may make a condition true which no trigger tests."""
    actions = [
        rule_action for rule_action in setter.definition.when.actions if _assignments(rule_action)
    ]
    if not actions or setter.edition == waiter.edition == 1:
        return
    definition = read_definition(waiter.definition)
    if definition.second and definition.second.is_timed and not definition.second.reads_before:
        return
    for action in actions:
        paths = (
            assignment.path
            for assignment in _assignments(action)
            if _may_satisfy(assignment, definition)
        )
        if path := next(paths, ""):
            yield action, path


def _assignments(action: RuleAction) -> list[Assignment]:
    return [*action.set.assignments, *action.create.assignments]


def _may_satisfy(assignment: Assignment, waiter: Definition) -> bool:
    condition = waiter.expression
    if {*condition.paths} == {assignment.path} and assignment.value.HasField("literal"):
        with suppress(LedgerError):  # it is too costly to tell
            meter = Meter(MAX_STEPS)
            value = evaluate(read_expression(assignment.value), lambda _: MISSING, 0, meter)
            return holds(condition, lambda _: value, 0, Budget(MAX_STEPS))
    return any(overlap(assignment.path, path) for path in own_paths(condition.paths))


async def _reaches(
    cache: RuleCache, book: Rulebook, setter: RuleRecord, action: RuleAction, waiter: RuleRecord
) -> bool:
    """Returns whether an action may change a twin that another rule is for."""
    own_id, awaited_id = setter.definition.twin_id, waiter.definition.twin_id
    own = await _model(cache, setter)
    model = await _model(cache, waiter)
    await cache.read_models(book, [own, model, action.create.model])
    if action.HasField("create"):
        return book.is_for(waiter, "", action.create.model)
    if not (relationship := action.set.relationship):
        is_shared = book.is_for(waiter, own_id, own) or book.is_for(setter, awaited_id, model)
        return setter is not waiter and is_shared
    if own_id and own_id == awaited_id:
        return False
    target = TwinModel(own, book.models).target_id(relationship) if own in book.models else ""
    await cache.read_models(book, [target])
    is_open = not (target and model)
    return is_open or target in book.ancestry(model) or book.is_for(waiter, "", target)


async def _model(cache: RuleCache, rule: RuleRecord) -> str:
    """Returns the model or label of a rule's twins; nothing if that is not known."""
    twin = await cache.twin(rule.definition.twin_id) if rule.definition.twin_id else None
    return twin.model if twin else rule.definition.model


def _text(setter: RuleRecord, waiter: RuleRecord, action: RuleAction, path: str) -> str:
    twin = "a new twin" if action.HasField("create") else "its own twin"
    if name := action.set.relationship:
        twin = f"{'each' if action.set.each else 'the'} twin related by {print_relationship(name)}"
    effect = "does not fire" if waiter.edition == 1 else "fails instead of firing"
    remedy = f'Give {waiter.name} a duration, as in "when ... for 1s"'
    if any(path.startswith(BEFORE) for path in read_definition(waiter.definition).expression.paths):
        remedy += ", and a condition without before"
    return escape_untrusted(f"{setter.id} sets {print_read(path)} on {twin}") + (
        f", and {waiter.id} waits for that value. An effect fires no rule, so on such a twin"
        f" {waiter.id} {effect}. {remedy}: the members' mirrors then trigger it."
    )

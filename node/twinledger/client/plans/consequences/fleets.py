"""Warnings about fleet rules: a model that fits no twin, and rules that end or start for a twin."""

from collections.abc import Iterator, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.cache import RuleCache, harmless
from twinledger.client.plans.consequences.rights import Outlook, first_few
from twinledger.client.plans.consequences.rule_rights import sampled_twins
from twinledger.client.reading.best_effort import some
from twinledger.client.reading.twin_lists import model_parents
from twinledger.ledger.json_form import to_json
from twinledger.proofs.wording.phrases import listing
from twinledger.rule_text.coverage import mistaken_for
from twinledger.twins.access_rules import Effect, FleetRule, in_force
from twinledger.twins.fleets import fleet_name
from twinledger.twins.models.records import CHECKED_PREFIX
from twinledger.v1 import access_pb2
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

_RULES_MAX: Final = 10
"""For so many rules that act by themselves, the loss of a right is looked for."""
_CAUSES: Final = {
    "transfer_twin": "transfer",
    "migrate_twin": "migration",
    "put_sign_off": "sign-off",
    "delete_sign_off": "end of the sign-off",
}


async def of_operations(
    cache: RuleCache, member: str, operations: Sequence[Operation], now_us: int
) -> list[str]:
    """Returns the warnings about fleet rules for a member's transaction."""
    causes = {
        getattr(each, kind).twin_id: _CAUSES[kind]
        for each in operations
        if (kind := each.WhichOneof("kind") or "") in _CAUSES
    }
    changes = [each for each in operations if _model_of(each)]
    if not (causes or changes) or not await cache.has_fleet_rules():
        return []
    present, future = Outlook(cache, now_us), Outlook(cache, now_us, operations, member)
    warnings: list[str] = []
    for twin_id, cause in causes.items():
        before, after = await present.policy(twin_id), await future.policy(twin_id)
        if before and after:
            old = [(before.owner, each) for each in before.fleet_rules if in_force(each, now_us)]
            new = [(after.owner, each) for each in after.fleet_rules if in_force(each, now_us)]
            warnings += _differences(f"The {cause} ends", twin_id, old, new)
            warnings += _differences(f"The {cause} starts", twin_id, new, old)
    for label in dict.fromkeys(each.put_fleet_rule.model for each in changes):
        if label and not label.startswith(CHECKED_PREFIX):
            warnings += await _of_label(cache, member, label)
    if models := {fleet_name(_model_of(each)) for each in changes if _restricts(each)}:
        warnings += await _lost_rights(cache, member, models, present, future)
    return first_few(warnings)


def _model_of(operation: Operation) -> str:
    return operation.put_fleet_rule.model or operation.delete_fleet_rule.model


def _restricts(operation: Operation) -> bool:
    """A new grant replaces an earlier one, and so may take rights away too."""
    return operation.delete_fleet_rule.effect != access_pb2.EFFECT_REVOKE


def _differences(
    beginning: str,
    twin_id: str,
    rules: Sequence[tuple[str, FleetRule]],
    others: Sequence[tuple[str, FleetRule]],
) -> Iterator[str]:
    for owner, rule in (each for each in rules if each not in others):
        may = "may" if rule.effect is Effect.GRANT else "may not"
        part = f"at and below {rule.path}" if rule.path else "the whole twin"
        yield (
            f"{beginning} a fleet rule of {harmless(owner)} for {twin_id}: {rule.subject.text}"
            f" {may} {listing(to_json(rule.permissions))} {part}."
        )


async def _of_label(cache: RuleCache, member: str, label: str) -> list[str]:
    request = ListTwinsRequest(model=label, owner=member, page_size=1)
    async with aclosing(cache.reads.summaries(request)) as twins:
        if await anext(twins, None):
            return []
    text = f"No twin of {member} has the free label {harmless(label)}, so this applies to none now."
    if meant := mistaken_for(label, await model_parents(cache.reads)):
        text += f" For the twins of a registered model, name its id: {some(meant)}"
    return [text]


async def _lost_rights(
    cache: RuleCache, member: str, models: set[str], present: Outlook, future: Outlook
) -> list[str]:
    """Returns the obstacles that a change of fleet rules puts before the member's own rules."""
    concerned = [
        each
        for each in cache.rules
        if member in each.accepted_by
        if each.definition.twin_id
        or each.definition.second.subtypes
        or models & await cache.fleet_names(each.definition.model)
    ]
    warnings = []
    for rule in concerned[:_RULES_MAX]:
        for twin in await sampled_twins(cache.reads, rule.definition, member, None):
            earlier = await present.obstacles(rule, twin)
            warnings += [it for it in await future.obstacles(rule, twin) if it not in earlier]
    return warnings

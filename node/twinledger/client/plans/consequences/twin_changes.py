"""Warnings for a migration, a transfer or a change of policy: rules that end, start or break."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import rule_checking
from twinledger.client.plans.consequences.cache import RuleCache, harmless
from twinledger.client.plans.consequences.rights import Outlook, first_few, fleet_advice
from twinledger.client.records.rules import RuleVersion
from twinledger.client.records.twins import Twin
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.queries.twin_rules import moves_of
from twinledger.rule_text.coverage import same_effect
from twinledger.twins.rules.deciding import NOTICE_MIGRATED
from twinledger.twins.rules.printing import print_rule
from twinledger.v1 import access_pb2
from twinledger.v1.rule_pb2 import RuleDefinition


class Standing(NamedTuple):
    """The attributes of a twin that rules select it by."""

    id: str
    owner: str
    model: str

    def after(self, operations: Sequence[Operation]) -> "Standing":
        """Returns it as a transaction's migrations and transfers leave it."""
        owner, model = self.owner, self.model
        for each in operations:
            if each.migrate_twin.twin_id == self.id:
                model = each.migrate_twin.model
            elif each.transfer_twin.twin_id == self.id:
                owner = each.transfer_twin.new_owner
        return Standing(self.id, owner, model)


def affected_twin(operation: Operation) -> str:
    """Returns the twin whose rules an operation may end, start or deprive of a right; else ""."""
    if operation.put_access_rule.rule.effect == access_pb2.EFFECT_REVOKE:
        return operation.put_access_rule.twin_id
    return (
        operation.migrate_twin.twin_id
        or operation.transfer_twin.twin_id
        or operation.delete_access_rule.twin_id
        or operation.put_sign_off.twin_id
    )


async def of_twin(
    cache: RuleCache, twin_id: str, operations: Sequence[Operation], now_us: int
) -> list[str]:
    """Returns the warnings for all that a transaction does to one twin."""
    twin = await cache.twin(twin_id) if cache.rules or cache.has_unlisted else None
    if twin is None:
        return []
    standing = Standing(twin.id, twin.owner, twin.model)
    later = standing.after(operations)
    after = replace(twin, owner=later.owner, model=later.model)
    old = new = await cache.binding(twin)
    if later != standing:
        new = await cache.binding(twin, moves_of(twin_id, operations))
    definitions = ({each.id: each.definition for each in rules} for rules in (old, new))
    warnings = [*ended_and_started(standing, later, *definitions)]
    if after.model != twin.model:
        warnings += [text for rule in new for text in await _staying(cache, rule, after)]
    present, future = Outlook(cache, now_us), Outlook(cache, now_us, operations)
    obstacles = []
    for rule in new:
        if coming := await future.obstacles(rule, after):
            was_bound = any(each.id == rule.id for each in old)
            earlier = await present.obstacles(rule, twin) if was_bound else []
            obstacles += [each for each in coming if each not in earlier]
    for source in await cache.sources(twin_id):
        for rule in await cache.binding(source):
            coming = await future.obstacles(rule, source, twin_id)
            earlier = await present.obstacles(rule, source, twin_id) if coming else []
            obstacles += [each for each in coming if each not in earlier]
    if obstacles and later != standing and await cache.has_fleet_rules():
        for rule in (each for each in new if each.definition.model):
            warnings += [
                fleet_advice(rule, it) for it in await future.fleet_grants(later.owner, rule)
            ]
    return warnings + first_few(obstacles)


def ended_and_started(
    twin: Standing,
    after: Standing,
    old: Mapping[str, RuleDefinition],
    new: Mapping[str, RuleDefinition],
) -> Iterator[str]:
    """Yields a warning for each rule that ends or starts, unless a copy takes its place."""
    owner, model = harmless(after.owner), harmless(after.model)
    change = "transfer" if after.owner != twin.owner else "migration"
    is_migrated = after.model != twin.model
    for rule_id, rule in old.items():
        if rule_id not in new and not any(_replaces(each, rule) for each in new.values()):
            if after.owner == twin.owner and rule.second.subtypes:
                reason = f"{model} is no subtype or later version of {harmless(rule.model)}"
            elif rule.model not in ("", after.model) and not rule.second.subtypes and is_migrated:
                reason = f"it is for exactly {harmless(twin.model)}. To keep it, add and accept a"
                reason += f" copy for {model}, under another name"
            else:
                reason = f"{owner} has not accepted it"
            if parties := rule.second.parties:
                reason += (
                    f". That needs an admin or delegate of {harmless(' and of '.join(parties))}"
                )
            end = f"The {change} ends the rule {rule_id} ({rule.WhichOneof('kind')})"
            yield f"{end} for {twin.id}: {reason}."
    for rule_id, rule in new.items():
        if rule_id not in old and not any(_replaces(each, rule) for each in old.values()):
            start = f"The {change} starts the rule {rule_id} ({rule.WhichOneof('kind')})"
            yield f"{start} for {twin.id}: {owner} has accepted it."


def _replaces(copy: RuleDefinition, rule: RuleDefinition) -> bool:
    """Returns whether two rules do the same, in the same edition and under the same terms."""
    forms = [(e.HasField("second"), e.second.follows, [*e.second.parties]) for e in (copy, rule)]
    return same_effect(copy, rule) and forms[0] == forms[1]


async def _staying(cache: RuleCache, rule: RuleVersion, after: Twin) -> list[str]:
    """Returns the warnings for a rule that binds a twin after its migration."""
    if rule.has_terms:
        alarm = f"the migration of {after.id} raises the alarm {NOTICE_MIGRATED}"
        text = f"The rule {rule.id} has terms, so {alarm}."
        return [text, *await _misfits(cache, rule, after)]
    return await _misfits(cache, rule, after) if rule.definition.twin_id else []


async def _misfits(cache: RuleCache, rule: RuleVersion, after: Twin) -> list[str]:
    """Returns a warning if a rule that stays with a twin does not fit the model that it gets."""
    own = RuleDefinition()
    own.CopyFrom(rule.definition)
    own.twin_id = after.id
    if own.second.subtypes:
        own.second.subtypes = False
    with suppress_codes(Code.MODEL_NOT_FOUND, Code.BAD_MODEL):  # the migration is rejected then
        checked = await rule_checking.check(
            cache.reads, print_rule(own), None, twin_model=after.model
        )
        stays = f"The rule {rule.id} stays with {after.id}, but does not fit its new model"
        return [f"{stays}: {each.message}" for each in checked.problems[:1]]
    return []

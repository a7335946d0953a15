"""Warnings for adding or accepting a rule, and for removing a member that has rules."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.records.rules import RuleRecord
from twinledger.client.rule_rights import SAMPLED_TWINS, sampled_twins
from twinledger.client.rule_warnings import rule_checking
from twinledger.client.rule_warnings.cache import RuleCache, harmless
from twinledger.client.rule_warnings.rights import Outlook, first_few, fleet_advice
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.transaction import TransactionId
from twinledger.rule_text import InvalidRule
from twinledger.rule_text.coverage import same_effect
from twinledger.twins.records import Origin
from twinledger.twins.rules.well_formed import read_definition
from twinledger.v1.consortium_service_pb2 import ListRulesRequest

_NO_ORIGIN: Final = Origin(TransactionId(b""), (), None, 0, 0, 0)


async def of_rules(
    cache: RuleCache, member: str, operations: Sequence[Operation], now_us: int
) -> list[str]:
    """Returns the warnings for the rules that a member's transaction adds or accepts."""
    added: dict[tuple[str, int], RuleRecord] = {}
    accepted: list[RuleRecord] = []
    for each in operations:
        if each.HasField("add_rule"):
            definition = read_definition(each.add_rule.definition).to_message()
            name, number = f"{member}/{definition.name}", each.add_rule.version
            record = RuleRecord(name, number, number, definition, _NO_ORIGIN, (), False, None)
            added[name, number] = record
        elif each.HasField("accept_rule"):
            name, number = each.accept_rule.rule, each.accept_rule.version
            if (name, number) in added:
                accepted.append(added.pop((name, number)))
            else:
                request = ListRulesRequest(name=name, version=number)
                page = await cache.reads.rule_page(request, None)
                accepted += [version for version in page.versions if version.version == number]
    warnings = [text for rule in added.values() for text in await _pitfalls(cache, rule, None)]
    outlook = Outlook(cache, now_us, operations, member)
    for rule in accepted:
        warnings += await of_acceptance(cache, member, rule, outlook, accepted)
    return warnings


async def of_acceptance(
    cache: RuleCache,
    member: str,
    rule: RuleRecord,
    outlook: Outlook,
    along: Sequence[RuleRecord] = (),
) -> list[str]:
    """Returns the warnings for a member that accepts a version, `along` with some others."""
    own = [each for each in cache.rules if member in each.accepted_by]
    others = [*(each for each in own if each.name != rule.name), *along]
    warnings = await _pitfalls(cache, rule, others)
    for old in own:
        if old.name == rule.name and _scope(old) != _scope(rule):
            copies = [each.definition for each in others if _scope(each) == _scope(old)]
            if not any(same_effect(old.definition, each) for each in copies):
                warnings.append(
                    f"Accepting {rule.id} ends {old.id} for {_scope(old)}, because a member has one"
                    " version of a rule. To keep both, give the new one another name."
                )
    has_fleet = bool(rule.definition.model) and await cache.has_fleet_rules()
    if has_fleet and (grants := await outlook.fleet_grants(member, rule)):
        warnings += first_few([fleet_advice(rule, each) for each in grants])
        outlook = outlook.with_grants(member, grants)  # only what those leave is said of each twin
    twins = await sampled_twins(cache.reads, rule.definition, member, None)
    obstacles = [text for twin in twins for text in await outlook.obstacles(rule, twin)]
    warnings += first_few(obstacles)
    is_for_each = rule.definition.model and rule.member != member and not has_fleet
    if is_for_each and (obstacles or rule.kind == "require"):
        effect = "rejects valid data" if rule.kind == "require" else "fails"
        warnings.append(
            f"Each twin has a policy of its own, so each needs its own grants to {rule.member},"
            f" also those that you create or buy later; without them {rule.id} {effect}. At most"
            f" {SAMPLED_TWINS} twins were examined."
        )
    return warnings


def of_removal(cache: RuleCache, member: str) -> list[str]:
    """Returns a warning for each rule of a member that binds the twins of others."""
    return [
        f"Removing {member} ends the rule {each.id} for the twins of {', '.join(bound)}."
        for each in cache.rules
        if each.member == member and (bound := [it for it in each.accepted_by if it != member])
    ]


async def _pitfalls(
    cache: RuleCache, rule: RuleRecord, others: Sequence[RuleRecord] | None
) -> list[str]:
    """Returns what a check finds. The ledger checks no types, and the author may not have."""
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND):  # it binds nothing yet
        try:
            checked = await rule_checking.check(
                cache.reads, cache.models, rule.text, None, others=others
            )
            findings = checked.problems or checked.pitfalls
        except InvalidRule as invalid:
            findings = invalid.problems
        return [f"{rule.id}: {each.message}" for each in findings]
    return []


def _scope(rule: RuleRecord) -> str:
    return rule.definition.twin_id or f"the twins of {harmless(rule.definition.model)}"

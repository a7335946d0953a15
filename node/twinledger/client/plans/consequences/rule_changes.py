"""Warnings for adding or accepting a rule, and for removing a member that has rules."""

from collections.abc import Sequence
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import chains, rule_checking
from twinledger.client.plans.consequences.cache import RuleCache, harmless
from twinledger.client.plans.consequences.rights import Outlook, first_few, fleet_advice
from twinledger.client.plans.consequences.rule_rights import SAMPLED_TWINS, sampled_twins
from twinledger.client.records.rules import RuleRecord
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.transaction import TransactionId
from twinledger.proofs.wording.phrases import listing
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
    for rule in added.values():
        warnings += await chains.of_rule(cache, rule, [*added.values(), *accepted])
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
    if rule.parties_left:
        return [f"{rule.id} has ended and binds no twin, because all its parties were removed."]
    own = [each for each in cache.rules if member in each.accepted_by]
    others = [*(each for each in own if each.name != rule.name), *along]
    warnings = await _pitfalls(cache, rule, others) + await chains.of_rule(cache, rule, along)
    for old in own:
        if old.name == rule.name and not await _covers(cache, rule, old):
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


async def of_endings(cache: RuleCache, member: str, operations: Sequence[Operation]) -> list[str]:
    """Returns a warning for each rule that a transaction disables, and that goes on binding."""
    warnings, disabled = [], {each.disable_rule.rule for each in operations} - {""}
    for each in operations:
        if (name := each.disable_rule.rule) and not each.disable_rule.everywhere:
            if await _may_have_followed(cache, member, name):
                warnings.append(
                    f"Any twin that {name} has followed from another owner or model stays bound. To"
                    f" free one: {Step.END_RULE.inline(rule=name)}"
                )
        elif (name := each.end_rule.rule) and name not in disabled:
            if (twin := await cache.twin(each.end_rule.twin_id)) is None:
                continue
            for rule in (it for it in cache.rules if it.name == name):
                if twin.owner in rule.accepted_by and await cache.is_for(rule, twin.id, twin.model):
                    accepted = f"{harmless(twin.owner)} has accepted {rule.id}"
                    warnings.append(f"{accepted}, which binds {harmless(twin.id)} afterwards.")
    return warnings


async def _may_have_followed(cache: RuleCache, member: str, name: str) -> bool:
    """Returns whether a member has accepted a rule, and some version has terms or is not listed."""
    versions = [each for each in cache.rules if each.name == name]
    if not any(member in each.accepted_by for each in versions):
        return False  # the error says the rest
    has_others = versions[0].latest > len(versions) and cache.has_unlisted
    return any(it.has_terms for it in versions) or (has_others and await cache.has_second_edition())


async def of_removal(cache: RuleCache, member: str) -> list[str]:
    """Returns a warning for each rule that binds others, and is a member's or has it as a party."""
    staying = set[str]()
    if any(member in each.parties for each in cache.rules):
        agreed = await cache.reads.consortium(None, allow_uncertified=True)
        staying = {str(each.name) for each in agreed.consortium.members} - {member}
    warnings = []
    for rule in cache.rules:
        if rule.member == member or (member in rule.parties and staying.isdisjoint(rule.parties)):
            owners = ", ".join(each for each in rule.accepted_by if each != member)
            twins = [f"the twins of {owners}"] * bool(owners)
            twins += ["the twins that it has followed"] * rule.has_terms
            if twins:
                warnings.append(f"Removing {member} ends the rule {rule.id} for {listing(twins)}.")
    return warnings


async def _pitfalls(
    cache: RuleCache, rule: RuleRecord, others: Sequence[RuleRecord] | None
) -> list[str]:
    """Returns what a check finds. The ledger checks no types, and the author may not have."""
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND):  # it binds nothing yet
        try:
            checked = await rule_checking.check(cache.reads, rule.text, None, others=others)
            findings = checked.problems or checked.pitfalls
        except InvalidRule as invalid:
            findings = invalid.problems
        return [f"{rule.id}: {each.message}" for each in findings]
    return []


def _scope(rule: RuleRecord) -> str:
    subtypes = " and its subtypes" * rule.definition.second.subtypes
    return rule.definition.twin_id or f"the twins of {harmless(rule.definition.model)}{subtypes}"


async def _covers(cache: RuleCache, rule: RuleRecord, old: RuleRecord) -> bool:
    """Returns whether a version binds all twins of an older one."""
    if rule.definition.second.subtypes:
        return await cache.is_for(rule, "", old.definition.model)
    return _scope(old) == _scope(rule)

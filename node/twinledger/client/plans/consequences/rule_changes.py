"""Findings about a rule itself, whatever its twins: on adding, accepting and ending it."""

from collections.abc import Iterator, Sequence

from twinledger.client.operations import Operation
from twinledger.client.plans.consequences import chains, rule_checking
from twinledger.client.plans.consequences.cache import RuleCache, escape_untrusted
from twinledger.client.plans.consequences.excerpt import Excerpt
from twinledger.client.plans.consequences.rulebook import Rulebook
from twinledger.client.records.rules import RuleRecord
from twinledger.client.rule_text import InvalidRule
from twinledger.client.rule_text.coverage import same_effect
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.proofs.wording.phrases import listing


async def remarks(
    cache: RuleCache, member: str, operations: Sequence[Operation], before: Rulebook, after: Excerpt
) -> list[Finding]:
    """Returns the findings about the rules that a member's transaction names."""
    book = after.book
    findings = list[Finding]()
    accepted = book.accepted_in(operations)
    added = [
        record
        for record in book.rules.values()
        if record.id not in before.rules and record not in accepted
    ]
    for rule in (*added, *accepted):
        if rule.parties_left:
            text = f"{rule.id} has ended and binds no twin, because all its parties were removed."
            findings.append(Finding("RULE_ENDS", text, rule=rule.id))
            continue
        others = book.accepted_by(member) if rule in accepted else None
        findings += await _pitfalls(cache, rule, others) + await chains.of_rule(cache, book, rule)
        for old in before.accepted_by(member):
            if others and old.name == rule.name:
                await cache.read_models(book, [old.definition.model])
                findings += _of_replacement(book, old, rule, others)
    return findings + await _of_endings(cache, member, operations, after)


async def _of_endings(
    cache: RuleCache, member: str, operations: Sequence[Operation], after: Excerpt
) -> list[Finding]:
    findings = []
    for operation in operations:
        name = "" if operation.disable_rule.everywhere else operation.disable_rule.rule
        if name and await _may_have_followed(cache, member, name):
            text = f"Any twin that {name} has followed from another owner or model stays bound. To"
            text += f" free one: {Step.END_RULE.inline(rule=name)}"
            findings.append(Finding("RULE_STAYS", text, rule=name))
        elif twin := after.twins.get(operation.end_rule.twin_id):
            twin_id = escape_untrusted(twin.facts.id)
            owner = escape_untrusted(twin.facts.owner)
            for rule_id, staying in after.book.rules_of(twin.facts).items():
                if staying.name == operation.end_rule.rule:
                    text = f"{owner} has accepted {rule_id}, which binds {twin_id} afterwards."
                    findings.append(Finding("RULE_STAYS", text, rule=rule_id, twin=twin_id))
        elif removed := operation.propose.remove_member.member:
            findings += await of_removal(cache, removed)
    return findings


def _of_replacement(
    book: Rulebook, old: RuleRecord, new: RuleRecord, others: Sequence[RuleRecord]
) -> Iterator[Finding]:
    """Yields a finding if neither a new version nor a copy binds all twins of the old one."""
    is_wider = new.definition.second.subtypes and book.is_for(new, "", old.definition.model)
    alike = [other for other in others if _scope(other) == _scope(old)]
    has_copy = any(same_effect(old.definition, record.definition) for record in alike)
    if not (is_wider or has_copy or _scope(new) == _scope(old)):
        text = f"Accepting {new.id} ends {old.id} for {_scope(old)}, because a member has one"
        text += " version of a rule. To keep both, give the new one another name."
        yield Finding("RULE_ENDS", text, rule=old.id)


async def _may_have_followed(cache: RuleCache, member: str, name: str) -> bool:
    """Returns whether a member has accepted a rule, and any version has terms or is not listed."""
    versions = [rule for rule in cache.rules if rule.name == name]
    if not any(member in version.accepted_by for version in versions):
        return False  # the error says the rest
    has_others = versions[0].latest > len(versions) and cache.has_unlisted
    return any(version.has_terms for version in versions) or (
        has_others and await cache.has(Feature.SECOND_EDITION)
    )


async def of_removal(cache: RuleCache, member: str) -> list[Finding]:
    """Returns a warning for each rule that binds others, and is a member's or has it as a party."""
    staying = set[str]()
    if any(member in record.parties for record in cache.rules):
        agreed = await cache.reads.consortium(None, allow_uncertified=True)
        staying = {str(member.name) for member in agreed.consortium.members} - {member}
    warnings = []
    for rule in cache.rules:
        if rule.member == member or (member in rule.parties and staying.isdisjoint(rule.parties)):
            owners = ", ".join(other for other in rule.accepted_by if other != member)
            twins = [f"the twins of {owners}"] if owners else []
            if rule.has_terms:
                twins.append("the twins that it has followed")
            if twins:
                text = f"Removing {member} ends the rule {rule.id} for {listing(twins)}."
                warnings.append(Finding("RULE_ENDS", text, rule=rule.id))
    return warnings


async def _pitfalls(
    cache: RuleCache, rule: RuleRecord, others: Sequence[RuleRecord] | None
) -> list[Finding]:
    """Returns what a check finds. The ledger checks no types, and the author may not have."""
    with suppress_codes(Code.TWIN_NOT_FOUND, Code.MODEL_NOT_FOUND):  # it binds nothing yet
        try:
            checked = await rule_checking.check(cache.reads, rule.text, None, others=others)
            problems = checked.problems or checked.pitfalls
        except InvalidRule as invalid:
            problems = invalid.problems
        return rule_checking.as_findings(rule.id, problems)
    return []


def _scope(rule: RuleRecord) -> str:
    subtypes = " and its subtypes" if rule.definition.second.subtypes else ""
    return (
        rule.definition.twin_id
        or f"the twins of {escape_untrusted(rule.definition.model)}{subtypes}"
    )

"""Finds what keeps a rule from working on a twin: missing rights, private values, lost targets."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from twinledger.client.operations import Operation
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.rules import RuleRecord
from twinledger.client.records.twins import Twin
from twinledger.client.rule_rights import MissingRight, missing_rights, visible_policy
from twinledger.client.rule_warnings.cache import RuleCache, harmless, relationships_of
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.twins.access_rules import Permission, read_rule, read_sign_off
from twinledger.twins.rules.definitions import overlap, read_definition

_SPELLED_OUT_MAX: Final = 8


class Outlook:
    """The twins' owners and policies as they would be after some operations."""

    def __init__(self, cache: RuleCache, now_us: int, operations: Sequence[Operation] = ()) -> None:
        self._cache = cache
        self._now_us = now_us
        self._operations = operations
        self._policies: dict[str, TwinPolicy | None] = {}

    async def obstacles(self, rule: RuleRecord, twin: Twin) -> list[str]:
        """Returns a warning for each thing that keeps a rule from working on a twin."""
        paths = read_definition(rule.definition).paths
        warnings = [
            f"{rule.id} does not see {harmless(each.path)} of {twin.id}, which is private."
            for each in twin.contents
            if not each.erased and any(overlap(each.path, path) for path in paths)
        ]
        for name in relationships_of(rule):
            targets = [each.target_id for each in twin.relationships if each.name == name]
            failure = f"{rule.id} fails whenever it fires on {twin.id}"
            if len(targets) > 1:
                warnings.append(f"{failure}, which has several {name}: it can follow only one.")
            elif targets and rule.member != twin.owner:
                policy = await self._policy(targets[0])
                if policy is not None and policy.owner != twin.owner:
                    reason = f"its {name}, {targets[0]}, has another owner, and no grant helps"
                    warnings.append(f"{failure}: {reason}.")
        missing = await missing_rights([twin], rule.id, rule.definition, self._policy, self._now_us)
        return warnings + [_missing_text(rule, each, self._policies) for each in missing]

    async def _policy(self, twin_id: str) -> TwinPolicy | None:
        if twin_id not in self._policies:
            policy = await visible_policy(self._cache.reads, twin_id)
            self._policies[twin_id] = policy and _changed(policy, twin_id, self._operations)
        return self._policies[twin_id]


def first_few(warnings: Sequence[str]) -> list[str]:
    """Returns the warnings that are spelled out, and a count of the others."""
    more = len(warnings) - _SPELLED_OUT_MAX
    rest = [f"And {more} more like these. Mend these first, then check again."] if more > 0 else []
    return [*warnings[:_SPELLED_OUT_MAX], *rest]


def _changed(policy: TwinPolicy, twin_id: str, operations: Iterable[Operation]) -> TwinPolicy:
    for each in operations:
        if each.transfer_twin.twin_id == twin_id:
            policy = replace(policy, owner=each.transfer_twin.new_owner)
        elif each.put_access_rule.twin_id == twin_id:  # the last of two alike is in force
            entry = read_rule(each.put_access_rule.rule, WIDEST_LIMITS)
            policy = replace(policy, rules=(*policy.rules, entry))
        elif (drop := each.delete_access_rule).twin_id == twin_id:
            key = (drop.path, drop.subject, int(drop.effect))
            kept = [e for e in policy.rules if (e.path, e.subject.text, e.effect) != key]
            policy = replace(policy, rules=tuple(kept))
        elif each.put_sign_off.twin_id == twin_id:
            demand = read_sign_off(each.put_sign_off.sign_off, WIDEST_LIMITS)
            policy = replace(policy, sign_offs=(*policy.sign_offs, demand))
        elif each.delete_sign_off.twin_id == twin_id:
            demands = [e for e in policy.sign_offs if e.path != each.delete_sign_off.path]
            policy = replace(policy, sign_offs=tuple(demands))
    return policy


def _missing_text(
    rule: RuleRecord, right: MissingRight, policies: Mapping[str, TwinPolicy | None]
) -> str:
    permission, twin_id = str(right.permission.name).lower(), harmless(right.twin_id)
    text = f"{rule.id} lacks the permission {permission} at {right.path} of {twin_id}"
    if (policy := policies[right.twin_id]) and policy.partial:
        text += ", as far as you may see its policy"
    if right.sign_off:
        return f"{text}: that needs a sign-off, for which a rule never counts."
    rejects = rule.kind == "require" and right.permission is Permission.READ
    effect = "It will reject updates and samples, also valid ones" if rejects else "It will fail"
    grant = Step.GRANT_ACCESS.inline(
        twin=twin_id,
        subject=f"member:{rule.member}:operator",
        permission=permission,
        path=right.path,
    )
    return f"{text}. {effect}. To grant it to that member's operators and rules: {grant}"

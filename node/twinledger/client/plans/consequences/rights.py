"""Finds what keeps a rule from working on a twin: missing rights, private values, lost targets."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final

from twinledger.client.operations import Operation, put_fleet_rule
from twinledger.client.operations import rule as access_rule
from twinledger.client.plans.consequences.cache import (
    RuleCache,
    acting_along,
    harmless,
    read_along,
)
from twinledger.client.plans.consequences.rule_rights import (
    MissingRight,
    access_of,
    missing_rights,
    needs_of,
    visible_policy,
)
from twinledger.client.records.access import TwinPolicy, fleet_rule_of
from twinledger.client.records.rules import RuleVersion
from twinledger.client.records.twins import Twin
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.json_form import to_json
from twinledger.ledger.limits import WIDEST_LIMITS
from twinledger.proofs.wording.phrases import listing
from twinledger.twins.access_rules import (
    Effect,
    FleetRule,
    Permission,
    PolicyPath,
    Subject,
    read_rule,
    read_sign_off,
)
from twinledger.twins.fleets import fleet_name
from twinledger.twins.rules.deciding import acting_identity
from twinledger.twins.rules.definitions import Definition, RuleKind, overlap
from twinledger.twins.rules.expressions import RELATED
from twinledger.twins.rules.well_formed import read_definition

_SPELLED_OUT_MAX: Final = 8
_TARGETS_MAX: Final = 3


class Outlook:
    """The twins' owners and policies as they would be after some operations of a member."""

    def __init__(
        self, cache: RuleCache, now_us: int, operations: Sequence[Operation] = (), member: str = ""
    ) -> None:
        self._member = member
        self._fleets: dict[str, list[FleetRule]] = {}
        self._cache = cache
        self._now_us = now_us
        self._operations = operations
        self._policies: dict[str, TwinPolicy | None] = {}

    async def obstacles(self, rule: RuleVersion, twin: Twin, target_id: str = "") -> list[str]:
        """Returns a warning for each thing that keeps a rule from working on a twin.

        Of the twins that an action on each one reaches, it examines `target_id` or the first few.
        """
        definition = read_definition(rule.definition)
        paths = definition.watched_paths
        warnings = [
            f"{rule.id} does not see {harmless(each.path)} of {twin.id}, which is private."
            for each in twin.contents
            if not each.erased and any(overlap(each.path, path) for path in paths)
        ]
        acted, examined = acting_along(definition), []
        single, fan_out = acted | read_along(definition), definition.fan_out
        for name in definition.relationships:
            links = [each for each in twin.relationships if each.name == name]
            if name not in single:
                links = [it for it in links if target_id in ("", it.target_id)][:_TARGETS_MAX]
            elif len(links) > 1:
                failure = failing(definition, name, f"{twin.id}, which has several {name}")
                warnings.append(f"{rule.id} {failure}: it can follow only one.")
                continue
            examined += links
            acts = name in acted or (fan_out is not None and fan_out.relationship == name)
            for link in links if acts and rule.member != twin.owner else ():
                policy = await self.policy(link.target_id)
                if policy is not None and policy.owner != twin.owner:
                    fails = "fails" if name in acted else "fails for one twin"
                    reason = f"its {name}, {link.target_id}, has another owner, and no grant helps"
                    warnings.append(f"{rule.id} {fails} whenever it fires on {twin.id}: {reason}.")
        narrowed = [replace(twin, relationships=tuple(examined))]
        missing = await missing_rights(
            narrowed, rule.id, rule.definition, self.policy, self._now_us
        )
        return warnings + [_missing_text(rule, each, self._policies) for each in missing]

    async def fleet_grants(self, owner: str, rule: RuleVersion) -> list[FleetRule]:
        """Returns the fleet grants that a rule for a model needs on an owner's future twins."""
        caller, model = acting_identity(rule.id), rule.definition.model
        shared = await self._fleet(owner, model)
        access = access_of(TwinPolicy(owner, (), (), False, 0, shared), self._now_us)
        subject = Subject.parse(f"member:{rule.member}:operator")
        grants = {  # a grant replaces the earlier one
            each.path: each.permissions
            for each in shared
            if (each.model, each.subject, each.effect) == (fleet_name(model), subject, Effect.GRANT)
        }
        lacking: dict[PolicyPath, Permission] = {}
        for need in needs_of(rule.definition):
            path, decision = (
                PolicyPath(need.path),
                access.decide(caller, need.permission, need.path),
            )
            is_revoked = decision.rule is not None and decision.rule.path == path
            if not (need.relationship or decision.allowed or is_revoked):
                lacking[path] = lacking.get(path, grants.get(path, Permission(0))) | need.permission
        return [
            FleetRule(path, subject, Effect.GRANT, permissions, None, model)
            for path, permissions in lacking.items()
        ]

    def with_grants(self, owner: str, grants: Iterable[FleetRule]) -> "Outlook":
        """Returns the outlook if the owner also made some fleet grants."""
        puts = [
            put_fleet_rule(it.model, access_rule(it.subject.text, [it.permissions], path=it.path))
            for it in grants
        ]
        return Outlook(self._cache, self._now_us, [*self._operations, *puts], owner)

    async def policy(self, twin_id: str) -> TwinPolicy | None:
        """Returns a twin's policy; None if the twin is hidden from the caller."""
        if twin_id not in self._policies:
            policy = await visible_policy(self._cache.reads, twin_id)
            if policy and self._operations:
                policy = await self._with_fleet(
                    _changed(policy, twin_id, self._operations), twin_id
                )
            self._policies[twin_id] = policy
        return self._policies[twin_id]

    async def _with_fleet(self, policy: TwinPolicy, twin_id: str) -> TwinPolicy:
        """Returns a changed policy with the fleet rules that apply to its twin then."""
        if not await self._cache.has_fleet_rules():
            return policy
        shared: tuple[FleetRule, ...] = ()
        if await self._fleet(policy.owner) and (twin := await self._cache.twin(twin_id)):
            migrations = (each.migrate_twin for each in reversed(self._operations))
            model = next((it.model for it in migrations if it.twin_id == twin_id), twin.model)
            shared = await self._fleet(policy.owner, model) if model else ()
        access = access_of(replace(policy, fleet_rules=shared), self._now_us)
        return replace(policy, fleet_rules=access.policy.fleet_rules)

    async def _fleet(self, owner: str, model: str = "") -> tuple[FleetRule, ...]:
        """Returns an owner's fleet rules; with `model` only those that cover it."""
        if owner not in self._fleets:
            rules = await self._cache.reads.fleet_rules(owner, None)
            own = self._operations if owner == self._member else ()
            self._fleets[owner] = _changed_fleet(rules, own)
        names = await self._cache.fleet_names(model) if self._fleets[owner] else set()
        return tuple(each for each in self._fleets[owner] if not model or each.model in names)


def failing(definition: Definition, relationship: str, twin: str) -> str:
    """Returns the words for a rule that cannot follow a relationship, to follow the rule's name."""
    if not any(
        each.startswith(f"{RELATED}{relationship}/") for each in definition.expression.paths
    ):
        return f"fails whenever it fires on {twin}"
    if definition.kind is RuleKind.REQUIRE:
        return f"rejects changes of {twin}"
    return f"fails on {twin}"


def fleet_advice(rule: RuleVersion, grant: FleetRule) -> str:
    """Returns the warning that a rule needs one of its `Outlook.fleet_grants`."""
    words = to_json(grant.permissions)
    command = Step.GRANT_FLEET.inline(
        model=harmless(grant.model), subject=grant.subject.text, permission=words, path=grant.path
    )
    return (
        f"{rule.id} needs the permission {listing(words)} at {grant.path} of each twin of"
        f" {harmless(grant.model)}. Without it, {_effect(rule, grant.permissions).lower()}."
        f" To grant it for all of yours, also future ones: {command}"
    )


def _changed_fleet(rules: Iterable[FleetRule], operations: Iterable[Operation]) -> list[FleetRule]:
    by_key = {(it.model, str(it.path), it.subject.text, int(it.effect)): it for it in rules}
    for each in operations:
        if each.HasField("put_fleet_rule"):
            new = fleet_rule_of(fleet_name(each.put_fleet_rule.model), each.put_fleet_rule.rule)
            by_key[new.model, new.path, new.subject.text, new.effect] = new
        elif (drop := each.delete_fleet_rule).model:
            by_key.pop((fleet_name(drop.model), drop.path, drop.subject, drop.effect), None)
    return [*by_key.values()]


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
    rule: RuleVersion, right: MissingRight, policies: Mapping[str, TwinPolicy | None]
) -> str:
    permission, twin_id = str(right.permission.name).lower(), harmless(right.twin_id)
    text = f"{rule.id} lacks the permission {permission} at {right.path} of {twin_id}"
    if right.relater:
        text += f", since {harmless(right.relater)} made the relationship and may not read that"
    if (policy := policies[right.twin_id]) and policy.partial:
        text += ", as far as you may see its policy"
    if right.sign_off:
        return f"{text}: that needs a sign-off, for which a rule never counts."
    effect = _effect(rule, right.permission)
    grant = Step.GRANT_ACCESS.inline(
        twin=twin_id,
        subject=f"member:{right.relater or rule.member}:operator",
        permission=permission,
        path=right.path,
    )
    return f"{text}. {effect}. To grant it to that member's operators and rules: {grant}"


def _effect(rule: RuleVersion, lacking: Permission) -> str:
    rejects = rule.kind == "require" and Permission.READ in lacking
    return "It will reject updates and samples, also valid ones" if rejects else "It will fail"

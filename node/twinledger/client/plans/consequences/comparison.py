"""The difference between an excerpt before a transaction and after it, as findings. It is pure."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from twinledger.client.operations import put_fleet_rule
from twinledger.client.operations import rule as access_rule
from twinledger.client.plans.consequences.cache import escape_untrusted, first_few
from twinledger.client.plans.consequences.excerpt import Excerpt
from twinledger.client.plans.consequences.faults import LACKS_RIGHT, effect_of_lack, faults
from twinledger.client.plans.consequences.rule_rights import SAMPLED_TWINS
from twinledger.client.plans.consequences.rulebook import TwinFacts
from twinledger.client.plans.consequences.terms import kept_content, kept_series
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.records.rules import RuleVersion
from twinledger.client.rule_text.coverage import same_effect
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.wording.phrases import listing
from twinledger.core.twins.access_rules import Effect, FleetRule, PolicyPath, Subject, in_force
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.policy import NO_POLICY
from twinledger.core.twins.rules.deciding import NOTICE_MIGRATED, NOTICE_UNRELATED, acting_identity
from twinledger.core.twins.rules.needs import needs_of
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition

_NEEDS_GRANTS: Final = "RULE_NEEDS_GRANTS"


def compare(before: Excerpt, after: Excerpt, member: str) -> list[Finding]:
    """Returns what a member's transaction ends or starts for twins, and the faults that it adds."""
    running = _bindings(before)
    earlier = {*faults(before, running)}
    added = [fault for fault in dict.fromkeys(faults(after, running)) if fault not in earlier]
    changes = list[Finding]()
    fleet_changes = list[Finding]()
    advice = list[Finding]()
    certain = [
        finding for finding in added if (finding.code, finding.weight) == (LACKS_RIGHT, Weight.WARN)
    ]
    lacks = {(finding.fields["rule"], finding.fields["path"]) for finding in certain}
    for twin_id, twin in before.twins.items():
        old = twin.facts
        new = after.twins[twin_id].facts
        changes += _of_twin(before, after, old, new)
        fleet_changes += _of_fleet_rules(before, after, old, new)
        for rule in after.book.rules_of(new).values() if lacks and old != new else ():
            grants = _fleet_grants(after, new.owner, rule)
            advice += [
                _advice(rule, grant, True) for grant in grants if (rule.id, grant.path) in lacks
            ]
    accepted = {record.id for record in before.book.accepted_by(member)}
    advised = list[FleetRule]()
    idle = after.book.rules.keys() - {rule_id for rule_id, _ in _bindings(after)}
    for rule in after.book.accepted_by(member):
        grants = _fleet_grants(after, member, rule)
        if rule.id in accepted:
            known = {grant.path for grant in _fleet_grants(before, member, rule)} if grants else ()
            grants = [grant for grant in grants if grant.path not in known]
        elif member in after.fleets:
            advised += grants
        elif rule.member != member:
            advice += _advice_without_fleets(rule, rule.id in dict(lacks))
        advice += [
            _advice(rule, grant, rule.id in idle or (rule.id, grant.path) in lacks)
            for grant in grants
        ]
    if advised:  # of each twin, only what those grants would leave is said
        puts = [
            put_fleet_rule(
                fleet_rule.model,
                access_rule(
                    fleet_rule.subject.text, [fleet_rule.permissions], path=fleet_rule.path
                ),
            )
            for fleet_rule in advised
        ]
        left = {*faults(after.after(puts, member), running)}
        added = [finding for finding in added if finding.code != LACKS_RIGHT or finding in left]
    return [*changes, *first_few(fleet_changes), *first_few(advice), *first_few(_by_writer(added))]


def _by_writer(findings: list[Finding]) -> list[Finding]:
    """Returns findings with only one for a device that is locked out of several series."""
    groups = dict[object, list[Finding]]()
    for finding in findings:
        key = (
            finding.replace(finding.fields["path"], "", 1)
            if finding.code == "WRITER_LOCKED_OUT"
            else finding
        )
        groups.setdefault((finding.code, str(key)), []).append(finding)
    merged = []
    for first, *rest in groups.values():
        if rest:
            paths = abbreviated_list([finding.fields["path"] for finding in (first, *rest)])
            text = first.replace(first.fields["path"], paths, 1)
        merged.append(Finding(first.code, text, **first.fields) if rest else first)
    return merged


def rebound(before: Excerpt, after: Excerpt) -> set[str]:
    """Returns the twins that get or lose a version of a rule."""
    return {twin_id for _, twin_id in _bindings(before) ^ _bindings(after)}


def _bindings(excerpt: Excerpt) -> set[tuple[str, str]]:
    twins = (state.facts for state in excerpt.twins.values())
    return {(rule_id, twin.id) for twin in twins for rule_id in excerpt.book.rules_of(twin)}


def _of_twin(before: Excerpt, after: Excerpt, old: TwinFacts, new: TwinFacts) -> Iterator[Finding]:
    twin = after.twins[new.id]
    rules = after.book.rules_of(new)
    if old.owner != new.owner:
        yield from kept_content(new.id, twin.contents, new.owner)
        yield from kept_series(new.id, twin.private_series, new.owner)
    if (old.owner, old.model) != (new.owner, new.model):
        both = before.book.rules_of(old), rules
        definitions = (
            {name: version.definition for name, version in versions.items()} for versions in both
        )
        yield from ended_and_started(old, new, *definitions)
    lost = {name for name, _ in before.twins[old.id].links.keys() - twin.links.keys()}
    for rule in (
        version for version in rules.values() if version.has_terms and not twin.is_retired
    ):
        names = [
            relationship
            for relationship in read_definition(rule.definition).relationships
            if relationship in lost
        ]
        texts = [
            f"raises the alarm {NOTICE_UNRELATED} on {new.id}, which loses a {name}"
            for name in names
        ]
        if old.model != new.model:
            texts += [f"has terms, so the migration of {new.id} raises the alarm {NOTICE_MIGRATED}"]
        for text in texts:
            yield Finding("RULE_ALARMS", f"The rule {rule.id} {text}.", rule=rule.id, twin=new.id)


def ended_and_started(
    twin: TwinFacts,
    after: TwinFacts,
    old: Mapping[str, RuleDefinition],
    new: Mapping[str, RuleDefinition],
) -> Iterator[Finding]:
    """Yields a warning for each rule that ends or starts, unless a copy takes its place."""
    owner = escape_untrusted(after.owner)
    model = escape_untrusted(after.model)
    change = "transfer" if after.owner != twin.owner else "migration"
    is_migrated = after.model != twin.model
    for rule_id, rule in old.items():
        if rule_id not in new and not any(
            _replaces(definition, rule) for definition in new.values()
        ):
            if after.owner == twin.owner and rule.second.subtypes:
                reason = f"{model} is no subtype or later version of {escape_untrusted(rule.model)}"
            elif rule.model not in ("", after.model) and not rule.second.subtypes and is_migrated:
                reason = (
                    f"it is for exactly {escape_untrusted(twin.model)}. To keep it, add and accept"
                    f" a copy for {model}, under another name"
                )
            else:
                reason = f"{owner} has not accepted it"
            if parties := rule.second.parties:
                reason += (
                    ". That needs an admin or delegate of"
                    f" {escape_untrusted(' and of '.join(parties))}"
                )
            end = f"The {change} ends the rule {rule_id} ({rule.WhichOneof('kind')})"
            text = f"{end} for {twin.id}: {reason}."
            yield Finding("RULE_ENDS", text, rule=rule_id, twin=twin.id, cause=change)
    for rule_id, rule in new.items():
        if rule_id not in old and not any(
            _replaces(definition, rule) for definition in old.values()
        ):
            start = f"The {change} starts the rule {rule_id} ({rule.WhichOneof('kind')})"
            text = f"{start} for {twin.id}: {owner} has accepted it."
            yield Finding("RULE_STARTS", text, rule=rule_id, twin=twin.id)


def _replaces(copy: RuleDefinition, rule: RuleDefinition) -> bool:
    """Returns whether two rules do the same, in the same edition and under the same terms."""
    forms = [(e.HasField("second"), e.second.follows, [*e.second.parties]) for e in (copy, rule)]
    return same_effect(copy, rule) and forms[0] == forms[1]


def _of_fleet_rules(
    before: Excerpt, after: Excerpt, old: TwinFacts, new: TwinFacts
) -> Iterator[Finding]:
    """Yields the fleet rules that end or start as a side effect of a change of their twin."""
    had, has = ({*excerpt.twins[new.id].policy.sign_offs} for excerpt in (before, after))
    if (old.owner, old.model) != (new.owner, new.model):
        cause = "transfer" if old.owner != new.owner else "migration"
    elif had != has:
        cause = "sign-off" if has - had else "end of the sign-off"
    else:
        return
    earlier, later = (
        [
            (twin.owner, fleet_rule)
            for fleet_rule in excerpt.access(twin).policy.fleet_rules
            if in_force(fleet_rule, excerpt.now_us)
        ]
        for excerpt, twin in ((before, old), (after, new))
    )
    for code, verb, rules, others in (
        ("FLEET_RULE_ENDS", "ends", earlier, later),
        ("FLEET_RULE_STARTS", "starts", later, earlier),
    ):
        for owner, rule in (rule for rule in rules if rule not in others):
            may = "may" if rule.effect is Effect.GRANT else "may not"
            part = f"at and below {rule.path}" if rule.path else "the whole twin"
            text = f"The {cause} {verb} a fleet right of {escape_untrusted(owner)} for {new.id}:"
            text += f" {rule.subject.text} {may} {listing(to_json(rule.permissions))} {part}."
            yield Finding(code, text, twin=new.id, path=rule.path, subject=rule.subject.text)


def _fleet_grants(excerpt: Excerpt, owner: str, rule: RuleVersion) -> Sequence[FleetRule]:
    """Returns the fleet grants that a rule for a model lacks on an owner's future twins."""
    if not (model := rule.definition.model) or owner not in excerpt.fleets:
        return ()
    access = excerpt.access(TwinFacts("", owner, model))
    grants = dict[str, FleetRule]()
    subject = Subject.parse(f"member:{rule.member}:operator")
    fleet = excerpt.fleets[owner].get(fleet_name(model), NO_POLICY)
    for need in needs_of(rule.definition):
        path = PolicyPath(need.path)
        decision = access.decide(acting_identity(rule.id), need.permission, path)
        is_revoked = decision.rule is not None and decision.rule.path == path
        if not (need.relationship or decision.allowed or is_revoked):
            replaced = grants.get(path) or fleet.rule(path, subject, Effect.GRANT)
            permissions = need.permission | replaced.permissions if replaced else need.permission
            grants[path] = FleetRule(path, subject, Effect.GRANT, permissions, None, model)
    return [*grants.values()]


def _advice(rule: RuleVersion, grant: FleetRule, is_lacking: bool) -> Finding:
    """It is only a note if the twins that were examined have, or may have, their own grants."""
    words = to_json(grant.permissions)
    model = escape_untrusted(grant.model)
    path = grant.path
    subject = grant.subject.text
    command = Step.GRANT_FLEET.inline(model=model, subject=subject, permission=words, path=path)
    weight = Weight.WARN
    effect = f"Without it, it will {effect_of_lack(rule, grant.permissions)}"
    if not is_lacking:
        weight, effect = Weight.NOTE, "No twin was found to lack it, but a new one would"
    text = f"{rule.id} needs the permission {listing(words)} at {path} of each twin of {model}."
    text += f" {effect}. To grant it for all of yours, also future ones: {command}"
    return Finding(_NEEDS_GRANTS, text, weight, rule=rule.id, model=model, path=path)


def _advice_without_fleets(rule: RuleVersion, is_lacking: bool) -> Iterator[Finding]:
    if (model := rule.definition.model) and (is_lacking or rule.kind == "require"):
        weight = Weight.WARN if is_lacking else Weight.NOTE
        effect = "rejects valid data" if rule.kind == "require" else "fails"
        text = (
            f"Each twin has a policy of its own, so each needs its own grants to {rule.member},"
            f" also those that you create or buy later; without them {rule.id} {effect}. At most"
            f" {SAMPLED_TWINS} twins were examined."
        )
        yield Finding(_NEEDS_GRANTS, text, weight, rule=rule.id, model=model)

"""Which rules, sign-offs and writers do not work in an excerpt, and why. It is pure.

What the excerpt establishes is a warning. What a hidden part could change is a note, or is left
out. A fault has the same sentence in every state, so that two states can be compared.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cache, partial, reduce
from operator import or_
from typing import Final

from twinledger.client import rule_text
from twinledger.client.plans.consequences import rule_rights
from twinledger.client.plans.consequences.cache import escape_untrusted, read_along
from twinledger.client.plans.consequences.excerpt import Excerpt, TwinState
from twinledger.client.plans.consequences.needed_parties import (
    VOTE_RELEASES,
    ended,
    missing_parties,
)
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.records.rules import RuleVersion
from twinledger.client.rule_text.coverage import left_out, omission
from twinledger.client.rule_text.model_types import TwinModel
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.json_form import to_json
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access import Access, signed_enough
from twinledger.core.twins.access_rules import Permission, in_force
from twinledger.core.twins.rules.deciding import Budget, acting_identity, entry_at, leaf_keys
from twinledger.core.twins.rules.definitions import ActionKind, overlap
from twinledger.core.twins.rules.evaluating import MAX_STEPS, MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import RELATED, related_path
from twinledger.core.twins.rules.moments import at_rest
from twinledger.core.twins.rules.needs import needs_of, uses_of
from twinledger.core.twins.rules.printing import print_rule
from twinledger.core.twins.rules.well_formed import read_definition

LACKS_RIGHT: Final = "RULE_LACKS_RIGHT"
_NO_TARGET: Final = "RULE_LACKS_TARGET"
_ASK_AN_ADMIN: Final = "You may not see all of that twin's policy, so have an admin check that"
_MISFIT: Final = "RULE_MISFITS_MODEL"


def faults(excerpt: Excerpt, running: Collection[tuple[str, str]]) -> Iterator[Finding]:
    """Yields all faults.

    A target or a related value that is merely absent counts only for the `running` pairs of a rule
    and a twin. The others are still being set up.
    """
    book = excerpt.book
    gone = ended(excerpt.identities.values(), excerpt.now_us)
    model_of = cache(
        lambda model_id: TwinModel(model_id, book.models) if model_id in book.models else None
    )
    yield from _omissions(excerpt)
    for future in sorted(excerpt.expected):
        for rule in book.rules_of(future).values():
            yield from _Bound(excerpt, rule, TwinState(future, future.model)).misfits(model_of)
    for twin_id, twin in excerpt.twins.items():
        if twin.is_retired:
            continue
        for rule in book.rules_of(twin.facts).values():
            bound_rule = _Bound(excerpt, rule, twin)
            yield from bound_rule.misfits(model_of)
            yield from bound_rule.obstacles(is_running=(rule.id, twin_id) in running)
        yield from _of_sign_offs(excerpt, twin, gone)
        yield from _of_writers(excerpt, twin, gone)


def effect_of_lack(rule: RuleVersion, permissions: Permission) -> str:
    """Returns what a rule does without `permissions`, to follow "it will"."""
    rejects = rule.kind == "require" and Permission.READ in permissions
    return "reject updates and samples, also valid ones" if rejects else "fail"


class _UnknownError(Exception):
    """A rule reads a value that the excerpt does not have."""


class _Bound:
    """One rule on one twin."""

    def __init__(self, excerpt: Excerpt, rule: RuleVersion, twin: TwinState) -> None:
        self._excerpt = excerpt
        self._rule = rule
        self._twin = twin
        self._id = escape_untrusted(twin.facts.id)
        self._definition = definition = read_definition(rule.definition)
        self._condition_reads = definition.second.relationships if definition.second else []
        self._finding = partial(Finding, rule=rule.id, twin=twin.facts.id)

    def obstacles(self, *, is_running: bool) -> Iterator[Finding]:
        """Yields what keeps it from reading, from acting, or from being true."""
        rule, twin = self._rule, self._twin
        for content in twin.contents:
            if any(overlap(content.path, path) for path in self._definition.watched_paths):
                text = f"{rule.id} does not see {escape_untrusted(content.path)} of {self._id}"
                yield self._finding(
                    "RULE_MISSES_DATA", f"{text}, which is private.", path=content.path
                )
        for name in self._definition.relationships:
            for text in self._of_relationship(name, is_running=is_running):
                yield self._finding(_NO_TARGET, f"The rule {rule.id} {text}.", relationship=name)
        is_tested = twin.is_written or not twin.relinked.isdisjoint(self._condition_reads)
        if rule.kind == "require" and is_tested:
            return  # the ledger rejects this very transaction, and says why
        rights = rule_rights.missing_on_twin(
            rule.id, rule.definition, twin.facts.id, twin.links, self._access
        )
        yield from map(self._of_right, rights)
        if rule.kind == "require" and self._condition_reads and self._is_false(is_running):
            yield self._finding(
                "RULE_BLOCKS_TWIN",
                f"The rule {rule.id} does not hold for {self._id} with the values of its"
                f" {abbreviated_list(self._condition_reads)}. It will reject every update and"
                f" sample of {self._id} that does not make it true, and it raises no alarm.",
            )

    def _of_relationship(self, name: str, *, is_running: bool) -> Iterator[str]:
        rule = self._rule
        twin = self._twin
        fan_out = self._definition.fan_out
        actions = (
            action for action in self._definition.actions if action.kind is not ActionKind.CREATE
        )
        acts = any(action.relationship == name and not action.each for action in actions)
        reads = name in read_along(self._definition)
        ids = twin.targets(name)
        fails = f"will fail whenever it fires on {self._id}"
        if len(ids) > 1 and (acts or reads):
            if name in self._condition_reads:
                verb = "reject changes of" if rule.kind == "require" else "fail on"
                fails = f"will {verb} {self._id}"
            yield f"{fails}: it can follow only one {name}, and {self._id} has several {name}"
        elif not ids and is_running and (name in twin.relinked or not twin.hides_parts):
            if acts:
                yield f"{fails}: it has no {name} any more. Relate another"
            elif reads:
                missing = "whose values will be missing"
                yield f"reads the {name} of {self._id}, {missing}. Relate another"
        elif acts or (fan_out and fan_out.relationship == name):
            yield from self._out_of_reach(name, is_only=acts)

    def _out_of_reach(self, name: str, *, is_only: bool) -> Iterator[str]:
        owner, member = self._twin.facts.owner, self._rule.member
        fails = "fails" if is_only else "fails for one twin"
        for target in self._targets(name):
            its = (
                f"whenever it fires on {self._id}: its {name}, {escape_untrusted(target.facts.id)},"
            )
            if is_only and target.is_retired:
                yield f"will fail {its} is retired. Relate another"
            elif owner not in (member, target.facts.owner):
                yield f"{fails} {its} has another owner, and no grant helps"
            elif (maker := self._twin.links[name, target.facts.id]) not in (owner, member):
                yield (
                    f"{fails} {its} was related by {escape_untrusted(maker)}. Relate it anew as"
                    " the owner"
                )

    def _of_right(self, right: rule_rights.MissingRight) -> Finding:
        rule = self._rule
        permission = str(right.permission.name).lower()
        finding = partial(self._finding, twin=right.twin_id, path=right.path, permission=permission)
        twin_id = escape_untrusted(right.twin_id)
        member = escape_untrusted(right.relater or rule.member)
        need = f"the permission {permission} at {right.path} of {twin_id}"
        text = f"{rule.id} lacks {need}"
        twin = self._excerpt.twins[right.twin_id]
        if right.sign_off:
            text += ": that needs a sign-off, for which a rule never counts."
            return finding(LACKS_RIGHT, text)
        access = self._excerpt.access(twin.facts)
        caller = acting_identity(f"{member}/@")
        revocation = access.decide(caller, right.permission, right.path).rule
        is_revoked = revocation and revocation.path == right.path  # which beats every grant
        if (twin.is_new or twin.hides_policy) and not is_revoked:
            advice = "The new twin does not grant it yet" if twin.is_new else _ASK_AN_ADMIN
            return finding(LACKS_RIGHT, f"{rule.id} needs {need}. {advice}.", Weight.NOTE)
        if right.relater:
            text += f", since {member} made the relationship and may not read that"
        text += f". It will {effect_of_lack(rule, right.permission)}."
        if is_revoked:
            return finding(LACKS_RIGHT, f"{text} No grant helps while that path is revoked.")
        # A grant replaces the earlier one, so it must have all that the rule needs there.
        needs = needs_of(rule.definition) if not right.relater else ()
        part = right.path, twin is not self._twin
        alike = (need.permission for need in needs if (need.path, bool(need.relationship)) == part)
        words = to_json(reduce(or_, alike, right.permission))
        to = f"member:{member}:operator"
        step = Step.GRANT_ACCESS.inline(twin=twin_id, subject=to, permission=words, path=right.path)
        text += f" To grant it: {step}"
        return finding(LACKS_RIGHT, text)

    def _is_false(self, is_running: bool) -> bool:
        budget = Budget(MAX_STEPS)
        now_us = self._excerpt.now_us
        try:
            read = at_rest(self._read, budget)
            return budget.evaluate(self._definition.expression, read, now_us) is not True
        except EvaluationError as error:
            return is_running or not error.missing
        except _UnknownError, LedgerError:
            return False

    def _read(self, path: str) -> object:
        twin = self._twin
        if path.startswith(RELATED):
            name, path = related_path(path)
            if len(twin.targets(name)) != 1 or not self._targets(name):
                raise _UnknownError
            (twin,) = self._targets(name)
        if key := next((leaf_key for leaf_key in leaf_keys(path) if leaf_key in twin.values), ""):
            return entry_at(twin.values[key], key, path)
        if twin.hides_parts:
            raise _UnknownError
        return MISSING

    def misfits(self, model_of: Callable[[str], TwinModel | None]) -> Iterator[Finding]:
        """Yields each name that means something else than in the model that it was written for."""
        rule = self._rule
        twin = self._twin
        model = self._twin.facts.model
        stays = model != twin.stored_model and (rule.has_terms or rule.definition.twin_id)
        if stays and (problem := self._problem()):
            text = f"The rule {rule.id} stays with {self._id}, but does not fit its new model"
            yield self._finding(_MISFIT, f"{text}: {problem}", model=model)
            return
        own = rule.definition.model or twin.stored_model
        for name, _, path in uses_of(rule.definition):
            for target in self._targets(name) if name else [twin]:
                declared = source.target_id(name) if name and (source := model_of(own)) else ""
                meant = declared or target.stored_model if name else own
                actual = target.facts.model
                old, new = (model_of(meant), model_of(actual)) if meant != actual else (None, None)
                if old and new and (change := old.change_in(new, path)):
                    how = f"reaches, as the {name} of {self._id}," if name else "also binds"
                    text = f"{rule.id}: the rule {how} {actual}, which {change}"
                    yield Finding(_MISFIT, text, rule=rule.id, model=actual, path=path)

    def _problem(self) -> str:
        own = self._definition.to_message()
        facts = self._twin.facts
        own.twin_id = facts.id
        if own.second.subtypes:
            own.second.subtypes = False
        models = self._excerpt.book.models
        checked = rule_text.check_rule(
            print_rule(own), models=models, twin_model=facts.model, is_stored=True
        )
        return checked.problems[0].message if checked.problems else ""

    def _targets(self, name: str) -> list[TwinState]:
        return [*filter(None, map(self._excerpt.twins.get, self._twin.targets(name)))]

    def _access(self, twin_id: str) -> Access | None:
        twin = self._excerpt.twins.get(twin_id)
        return self._excerpt.access(twin.facts) if twin else None


def _omissions(excerpt: Excerpt) -> Iterator[Finding]:
    """Yields the rules that leave out a subtype or later version of which twins are expected."""
    for member in sorted({facts.owner for facts in excerpt.expected}):
        wanted = {facts.model for facts in excerpt.expected if facts.owner == member}
        own = excerpt.book.accepted_by(member)
        parents = excerpt.book.ancestry(*wanted)
        copies = [record.definition for record in own]
        for rule in own:
            if omitted := [
                name for name in left_out(rule.definition, parents, copies) if name in wanted
            ]:
                text = f"The rule {rule.id}, which {member} has accepted,"
                text += f" {omission(rule.definition, omitted)}."
                yield Finding("RULE_OMITS_MODEL", text, rule=rule.id, model=" ".join(omitted))


def _of_sign_offs(excerpt: Excerpt, twin: TwinState, gone: set[str]) -> Iterator[Finding]:
    for sign_off in twin.policy.sign_offs if excerpt.members else ():
        lost = missing_parties(sign_off.parties, sign_off.required, excerpt.members, gone)
        if lost and in_force(sign_off, excerpt.now_us):
            where = escape_untrusted(twin.facts.id)
            if sign_off.path:
                where += f" at {sign_off.path}"
            text = (
                f"The sign-off of {where} cannot be met, nor lifted: {abbreviated_list(lost)}"
                " cannot sign."
            )
            if missing_parties(sign_off.parties, sign_off.required, excerpt.members, set()):
                text += VOTE_RELEASES
            yield Finding("SIGN_OFF_UNMEETABLE", text, twin=twin.facts.id, path=sign_off.path)


def _of_writers(excerpt: Excerpt, twin: TwinState, gone: set[str]) -> Iterator[Finding]:
    """Yields the devices that may not go on recording. A person would see the refusal."""
    access = excerpt.access(twin.facts)
    twin_id = twin.facts.id
    if twin.hides_policy:
        return
    for path, name in twin.writers.items():
        device = excerpt.identities.get(name)
        if device is None or name in gone or device.role is not Role.DEVICE:
            continue
        is_enough = all(
            signed_enough(sign_off, [device])
            for sign_off in access.sign_offs(Permission.WRITE, path)
        )
        if not (is_enough and access.decide(device, Permission.WRITE, path).allowed):
            text = escape_untrusted(f"The device {name} records {path} of {twin_id}")
            reason = "until it is granted write there" if is_enough else "as it needs a sign-off"
            text += f". Its readings will be refused {reason}."
            yield Finding("WRITER_LOCKED_OUT", text, twin=twin_id, path=path, identity=name)

"""The rights that a rule needs on twins, and an estimate of those that its member lacks.

It serves only to warn. Execution makes the real decision.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from functools import reduce
from typing import Final, NamedTuple, assert_never

from twinledger.client.reading.twin_lists import model_parents
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.frozen import frozen
from twinledger.ledger.names import MemberName
from twinledger.twins.access import Access
from twinledger.twins.access_rules import COMMANDS, EVENTS, RELATIONSHIPS, Permission
from twinledger.twins.fleets import fleet_name
from twinledger.twins.models.family import family
from twinledger.twins.policy import NO_POLICY, Policy
from twinledger.twins.rules.deciding import acting_identity
from twinledger.twins.rules.definitions import ActionKind
from twinledger.twins.rules.expressions import RELATED, own_paths, related_path
from twinledger.twins.rules.well_formed import read_definition
from twinledger.twins.tallies import maker_of
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

SAMPLED_TWINS: Final = 10
"""How many twins of a model stand for all of them."""
_SAMPLED_MODELS: Final = 32


class Need(NamedTuple):
    """A permission at a path of the bound twin, or of the targets of its `relationship`."""

    relationship: str
    permission: Permission
    path: str


@frozen
class MissingRight:
    """A permission that a rule needs and does not have.

    Attributes:
        twin_id: The twin.
        path: The path, as in an access rule.
        permission: The permission.
        sign_off: Whether it is granted but needs a sign-off, for which a rule never counts.
        relater: Empty if the rule's member lacks it. Else the member that does: the one that made
            the relationship through which the rule reads, whose operators must be allowed too.
    """

    twin_id: str
    path: str
    permission: Permission
    sign_off: bool
    relater: str = ""


@frozen
class RuleRights:
    """The outcome of `RuleRegistry.rights`.

    Attributes:
        twins: The twins that were examined: up to 10 of those that the rule would bind.
        missing: The permissions that the rule lacks there, as far as the caller sees the policies.
    """

    twins: tuple[str, ...]
    missing: tuple[MissingRight, ...]


def needs_of(message: RuleDefinition) -> list[Need]:
    """Returns what a rule must be allowed on existing twins, each once."""
    implied = implied_rights(message)
    return [each for each in _uses(message) if each not in implied]


def implied_rights(message: RuleDefinition) -> list[Need]:
    """Returns what a rule may do without a grant, because the twin's owner has accepted its text.

    In the second edition that is to read the twin, and to raise events on it.
    """
    return [
        each
        for each in (_uses(message) if message.HasField("second") else ())
        if not each.relationship
        and (each.permission is Permission.READ or each.path.startswith(f"{EVENTS}/"))
    ]


def _uses(message: RuleDefinition) -> list[Need]:
    definition = read_definition(message)
    own = own_paths([*definition.paths, *message.when.silent])
    needs = [Need("", Permission.READ, path) for path in own]
    for name, path in (related_path(it) for it in definition.paths if it.startswith(RELATED)):
        needs += [
            Need("", Permission.READ, f"{RELATIONSHIPS}/{name}"),
            Need(name, Permission.READ, path),
        ]
    if definition.path:
        needs.append(Need("", Permission.WRITE, definition.path))
    for action in definition.actions:
        related = action.relationship
        if related and action.kind is not ActionKind.CREATE:
            needs.append(Need("", Permission.READ, f"{RELATIONSHIPS}/{related}"))
        if action.kind is ActionKind.SET:
            needs += [Need(related, Permission.WRITE, path) for path, _ in action.assignments]
        elif action.kind is ActionKind.SEND:
            needs.append(Need(related, Permission.COMMAND, f"{COMMANDS}/{action.name}"))
        elif action.kind is ActionKind.RAISE:
            needs.append(Need("", Permission.WRITE, f"{EVENTS}/{action.name}"))
        elif action.kind is not ActionKind.CREATE:  # its member owns the new twin
            assert_never(action.kind)
    return [*dict.fromkeys(needs)]


async def sampled_twins(
    reads: Reads, definition: RuleDefinition, owner: str, timeout_seconds: float | None
) -> list[Twin]:
    """Returns the first few active twins in a rule's scope; with `owner` only that member's."""
    ids, models = ([definition.twin_id], []) if definition.twin_id else ([], [definition.model])
    if definition.second.subtypes:
        models += sorted(family(definition.model, await model_parents(reads)) - {definition.model})
    for model in models[:_SAMPLED_MODELS]:
        if len(ids) < SAMPLED_TWINS:
            request = ListTwinsRequest(
                model=model, owner=owner, only_active=True, page_size=SAMPLED_TWINS
            )
            ids += await _first_ids(reads.summaries(request))
    twins = []
    for twin_id in ids[:SAMPLED_TWINS]:
        with suppress_codes(Code.TWIN_NOT_FOUND):
            twins.append(await reads.twin(twin_id, timeout_seconds))
    return [each for each in twins if owner in ("", each.owner) and not each.retired]


async def _first_ids(summaries: AsyncGenerator[TwinSummary, None]) -> list[str]:
    ids = []
    async with aclosing(summaries):
        async for each in summaries:
            ids.append(each.id)
            if len(ids) == SAMPLED_TWINS:
                break
    return ids


async def missing_rights(
    twins: Sequence[Twin],
    version_name: str,
    definition: RuleDefinition,
    policy_of: Callable[[str], Awaitable[TwinPolicy | None]],
    now_us: int,
) -> list[MissingRight]:
    """Compares the needs of a rule's version with the policies of some twins that it would bind.

    `policy_of` returns None for a related twin that is hidden from the caller.
    """
    caller = acting_identity(version_name)
    needs = needs_of(definition)
    fan_out = read_definition(definition).fan_out
    wanted = dict.fromkeys(
        (target, need.path, need.permission, _relaters(twin, need, caller.member, definition))
        for twin in twins
        for need in needs
        for target in _targets(twin, need, fan_out.relationship if fan_out else "")
    )
    accesses: dict[str, Access | None] = {}
    missing = []
    for twin_id, path, permission, relaters in wanted:
        if twin_id not in accesses:
            policy = await policy_of(twin_id)
            accesses[twin_id] = access_of(policy, now_us) if policy else None
        if access := accesses[twin_id]:
            allowed = access.decide(caller, permission, path).allowed
            if not allowed or any(access.sign_offs(permission, path)):
                missing.append(MissingRight(twin_id, path, permission, sign_off=allowed))
            elif relaters and not any(
                access.decide(acting_identity(f"{each}/@"), permission, path).allowed
                for each in relaters
            ):
                missing.append(MissingRight(twin_id, path, permission, False, relaters[0]))
    return [*dict.fromkeys(missing)]


async def visible_policy(
    reads: Reads, twin_id: str, *, timeout_seconds: float | None = None
) -> TwinPolicy | None:
    """Returns a twin's policy; None if the twin is hidden from the caller."""
    with suppress_codes(Code.TWIN_NOT_FOUND):
        return await reads.policy(twin_id, timeout_seconds)
    return None


def _targets(twin: Twin, need: Need, on_each: str) -> list[str]:
    """Returns the one twin that a need is about, if any, or the first few targets of `on_each`."""
    if not need.relationship:
        return [twin.id]
    targets: list[str] = [e.target_id for e in twin.relationships if e.name == need.relationship]
    if need.relationship == on_each and need.permission is not Permission.READ:
        return targets[:SAMPLED_TWINS]
    return targets if len(targets) == 1 else []


def _relaters(twin: Twin, need: Need, member: str, definition: RuleDefinition) -> tuple[str, ...]:
    """Returns the members of which one must be allowed to read a related value besides `member`."""
    if need.relationship and need.permission is Permission.READ:
        for each in twin.relationships:
            if each.name == need.relationship and (maker := maker_of(each.origin)) != member:
                return (maker, twin.owner) if definition.second.follows else (maker,)
    return ()


def access_of(policy: TwinPolicy, now_us: int) -> Access:
    """Returns what decides on access under a policy that was read, as a node would."""
    with_rules = reduce(Policy.with_rule, policy.rules, NO_POLICY)
    whole = reduce(Policy.with_sign_off, policy.sign_offs, with_rules)
    fleet: dict[str, Policy] = {}
    for rule in policy.fleet_rules:
        fleet[rule.model] = fleet.get(rule.model, NO_POLICY).with_rule(rule)
    return Access(MemberName(policy.owner), whole.with_fleet(fleet, now_us), now_us)


def lineage(model: str, parents: Mapping[str, Iterable[str]]) -> set[str]:
    """Returns the names under which fleet rules cover a model, given what each model extends."""
    reached, unread = set[str](), [model]
    while unread:
        if (model_id := unread.pop()) not in reached:
            reached.add(model_id)
            unread += parents.get(model_id, ())
    return set(map(fleet_name, reached))

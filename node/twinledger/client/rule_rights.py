"""The rights that a rule needs on twins, and an estimate of those that its member lacks.

It serves only to warn. Execution makes the real decision.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import dataclass
from functools import reduce
from typing import Final, NamedTuple, assert_never

from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.ledger.names import MemberName
from twinledger.twins.access import Access
from twinledger.twins.access_rules import COMMANDS, EVENTS, RELATIONSHIPS, Permission
from twinledger.twins.fleets import fleet_name
from twinledger.twins.policy import NO_POLICY, Policy
from twinledger.twins.rules.deciding import acting_identity
from twinledger.twins.rules.definitions import ActionKind
from twinledger.twins.rules.well_formed import read_definition
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

SAMPLED_TWINS: Final = 10
"""How many twins of a model stand for all of them."""


class Need(NamedTuple):
    """A permission at a path of the bound twin, or of the target of its `relationship`."""

    relationship: str
    permission: Permission
    path: str


@dataclass(frozen=True, slots=True)
class MissingRight:
    """A permission that a rule needs and does not have.

    Attributes:
        twin_id: The twin.
        path: The path, as in an access rule.
        permission: The permission.
        sign_off: Whether it is granted but needs a sign-off, for which a rule never counts.
    """

    twin_id: str
    path: str
    permission: Permission
    sign_off: bool


@dataclass(frozen=True, slots=True)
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
    definition = read_definition(message)
    needs = [Need("", Permission.READ, path) for path in definition.paths]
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
    request = ListTwinsRequest(
        model=definition.model, owner=owner, only_active=True, page_size=SAMPLED_TWINS
    )
    ids = [definition.twin_id] if definition.twin_id else await _first_ids(reads.summaries(request))
    twins = []
    for twin_id in ids:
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
    wanted = dict.fromkeys(
        (target, need.path, need.permission)
        for twin in twins
        for need in needs
        for target in _targets(twin, need.relationship)
    )
    accesses: dict[str, Access | None] = {}
    missing = []
    for twin_id, path, permission in wanted:
        if twin_id not in accesses:
            policy = await policy_of(twin_id)
            accesses[twin_id] = access_of(policy, now_us) if policy else None
        if access := accesses[twin_id]:
            allowed = access.decide(caller, permission, path).allowed
            if not allowed or any(access.sign_offs(permission, path)):
                missing.append(MissingRight(twin_id, path, permission, sign_off=allowed))
    return missing


async def visible_policy(
    reads: Reads, twin_id: str, *, timeout_seconds: float | None = None
) -> TwinPolicy | None:
    """Returns a twin's policy; None if the twin is hidden from the caller."""
    with suppress_codes(Code.TWIN_NOT_FOUND):
        return await reads.policy(twin_id, timeout_seconds)
    return None


def _targets(twin: Twin, relationship: str) -> list[str]:
    """Returns the twin that an action acts on, or nothing if there is not exactly one."""
    if not relationship:
        return [twin.id]
    targets: list[str] = [e.target_id for e in twin.relationships if e.name == relationship]
    return targets if len(targets) == 1 else []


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

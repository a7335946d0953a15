"""The rights that a rule needs on twins, and an estimate of those that its member lacks.

It serves only to warn. Execution makes the real decision.
"""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import aclosing
from functools import reduce
from typing import Final

from twinledger.client.reading.twin_lists import model_parents
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.access import Access
from twinledger.core.twins.access_rules import (
    RELATIONSHIPS,
    FleetRule,
    Permission,
)
from twinledger.core.twins.models.family import family
from twinledger.core.twins.policy import NO_POLICY, Policy
from twinledger.core.twins.rules.deciding import acting_identity
from twinledger.core.twins.rules.needs import Need, implied_rights, needs_of
from twinledger.core.twins.rules.protection import Contract, is_granted
from twinledger.core.twins.rules.well_formed import read_definition
from twinledger.core.twins.tallies import maker_of
from twinledger.v1.rule_pb2 import RuleDefinition
from twinledger.v1.twin_service_pb2 import ListTwinsRequest

SAMPLED_TWINS: Final = 10
"""How many twins of a model stand for all of them."""
_SAMPLED_MODELS: Final = 32

Links = Mapping[tuple[str, str], str]
"""The member that made each relationship of a twin, by its name and target."""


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


async def sampled_twins(
    reads: Reads, definition: RuleDefinition, owner: str, timeout_seconds: float | None
) -> list[Twin]:
    """Returns the first few active twins in a rule's scope; with `owner` only that member's."""
    twins = []
    for twin_id in await sampled_ids(reads, definition, owner):
        with suppress_codes(Code.TWIN_NOT_FOUND):
            twins.append(await reads.twin(twin_id, timeout_seconds))
    return [twin for twin in twins if owner in ("", twin.owner) and not twin.retired]


async def sampled_ids(reads: Reads, definition: RuleDefinition, owner: str) -> list[str]:
    """Returns their ids. The twin of a rule for one twin need not exist, or be the owner's."""
    ids, models = ([definition.twin_id], []) if definition.twin_id else ([], [definition.model])
    if definition.second.subtypes:
        models += sorted(family(definition.model, await model_parents(reads)) - {definition.model})
    for model in models[:_SAMPLED_MODELS]:
        request = ListTwinsRequest(
            model=model, owner=owner, only_active=True, page_size=SAMPLED_TWINS
        )
        async with aclosing(reads.summaries(request)) as summaries:
            async for summary in summaries:
                ids.append(summary.id)
                if len(ids) == SAMPLED_TWINS:
                    return ids
    return ids


async def missing_rights(
    twins: Sequence[Twin],
    version_name: str,
    definition: RuleDefinition,
    policy_of: Callable[[str], Awaitable[TwinPolicy | None]],
    now_us: int,
) -> list[MissingRight]:
    """Compares the needs of a rule's version with the policies of twins that it would bind.

    `policy_of` returns None for a related twin that is hidden from the caller.
    """
    accesses = dict[str, Access | None]()
    missing = list[MissingRight]()
    for twin in twins:
        links = links_of(twin)
        ids = {twin.id}
        for name in read_definition(definition).relationships:
            ids.update([target for link_name, target in links if link_name == name][:SAMPLED_TWINS])
        for twin_id in ids - accesses.keys():
            policy = await policy_of(twin_id)
            accesses[twin_id] = access_of(policy, now_us) if policy else None
        missing += missing_on_twin(version_name, definition, twin.id, links, accesses.get)
    return [*dict.fromkeys(missing)]


def missing_on_twin(
    version_name: str,
    definition: RuleDefinition,
    twin_id: str,
    links: Links,
    access_to: Callable[[str], Access | None],
) -> Iterator[MissingRight]:
    """Yields what a version lacks for one twin, there and on the targets whose access is known."""
    caller = acting_identity(version_name)
    fan_out = read_definition(definition).fan_out
    buyers = [own.owner] if definition.second.follows and (own := access_to(twin_id)) else []
    for name, permission, path in [
        *needs_of(definition),
        *_hindered(definition, access_to(twin_id)),
    ]:
        targets = (
            [target for link_name, target in links if link_name == name] if name else [twin_id]
        )
        is_read = permission is Permission.READ
        on_each = fan_out is not None and fan_out.relationship == name and not is_read
        # The ledger asks for the right to read one relationship, and not all of that name.
        paths = [
            f"{path}/{target}"
            for link_name, target in links
            if path == f"{RELATIONSHIPS}/{link_name}"
        ]
        for target in targets if on_each or len(targets) == 1 else ():
            if (access := access_to(target)) is None:
                continue
            allowed = all(
                access.decide(caller, permission, checked_path).allowed
                for checked_path in paths or [path]
            )
            is_signed = any(access.sign_offs(permission, path))
            if is_signed or not allowed:
                needs_no_grant = Need(name, permission, path) in implied_rights(definition)
                yield MissingRight(
                    target, path, permission, is_signed and (allowed or needs_no_grant)
                )
            elif name and is_read and (maker := links[name, target]) != caller.member:
                readers = (acting_identity(f"{member}/@") for member in (maker, *buyers))
                if not any(access.decide(reader, permission, path).allowed for reader in readers):
                    yield MissingRight(target, path, permission, False, maker)


def _hindered(definition: RuleDefinition, access: Access | None) -> list[Need]:
    """Returns the writes without a grant that need ordinary rights, because of a sign-off."""
    contract = Contract.of("", read_definition(definition))
    if contract is None or access is None:
        return []
    paths = [path for path in contract.granted if not is_granted(contract, access, path)]
    return [Need("", Permission.WRITE, path) for path in paths]


async def visible_policy(
    reads: Reads, twin_id: str, *, timeout_seconds: float | None = None
) -> TwinPolicy | None:
    """Returns a twin's policy; None if the twin is hidden from the caller."""
    with suppress_codes(Code.TWIN_NOT_FOUND):
        return await reads.policy(twin_id, timeout_seconds)
    return None


def links_of(twin: Twin) -> Links:
    """Returns a twin's relationships."""
    return {
        (relationship.name, relationship.target_id): maker_of(relationship.origin)
        for relationship in twin.relationships
    }


def access_of(policy: TwinPolicy, now_us: int) -> Access:
    """Returns what decides on access under a policy that was read, as a node would."""
    whole = own_policy(policy).with_fleet(fleet_of(policy.fleet_rules), now_us)
    custodian = MemberName(policy.custodian or policy.owner)
    return Access(MemberName(policy.owner), whole, now_us, custodian)


def own_policy(policy: TwinPolicy) -> Policy:
    """Returns a twin's own rules and sign-offs in the ledger's form."""
    with_rules = reduce(Policy.with_rule, policy.rules, NO_POLICY)
    return reduce(Policy.with_sign_off, policy.sign_offs, with_rules)


def fleet_of(rules: Iterable[FleetRule]) -> dict[str, Policy]:
    """Returns fleet rules in the ledger's form."""
    fleet: dict[str, Policy] = {}
    for rule in rules:
        fleet[rule.model] = fleet.get(rule.model, NO_POLICY).with_rule(rule)
    return fleet

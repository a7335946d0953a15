"""Reads policies from proven state, and explains them with the function that nodes decide with.

A proof discloses a whole policy, so a node gives none to a caller who may not see every rule. The
node's unproven answer is then used instead, but only if it is proven that the caller may not read
everything.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple, cast

from twinledger.client.connection.session import Session
from twinledger.client.reading.light_client import LightClient
from twinledger.client.records.access import AccessDecision, Explanation, TwinPolicy
from twinledger.core.consortium import identities, members
from twinledger.core.consortium.governance.features import FIRST_VERSION, Feature
from twinledger.core.consortium.governance.protocol import PROTOCOL_KEY, Protocol
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.access import READ_ALL, Access
from twinledger.core.twins.access_rules import FleetRule, Permission, permissions_under, read_path
from twinledger.core.twins.custody import custodian_of, custody_key
from twinledger.core.twins.fleets import decode_fleet, fleet_key, fleet_rules
from twinledger.core.twins.models.records import CHECKED_PREFIX, compiled_key, decode_compiled
from twinledger.core.twins.policy import NO_POLICY, Policy, policy_key
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import twin_key

_OWNERS_MAX: Final = 4
"""How often a twin is read, until the same proof also has its owner's fleet rules."""


class _ProvenAccess(NamedTuple):
    access: Access
    height: int
    consortium: members.Consortium
    protocol: int


async def policy(
    light: LightClient, twin_id: str, timeout_seconds: float | None
) -> TwinPolicy | None:
    """Returns a twin's whole policy; None if this identity may not see all of it.

    Raises:
        LedgerError: TWIN_NOT_FOUND.
    """
    proven = await _access(light, twin_id, timeout_seconds)
    if proven is None:
        return None
    owner, whole = proven.access.owner, proven.access.policy
    holder = None if proven.access.custodian == owner else proven.access.custodian
    rules, sign_offs = whole.rules, whole.sign_offs
    return TwinPolicy(owner, rules, sign_offs, False, proven.height, whole.fleet_rules, holder)


async def fleet(
    light: LightClient, member: str, timeout_seconds: float | None
) -> tuple[FleetRule, ...] | None:
    """Returns a member's fleet rules; None if their absence is not proven to this caller."""
    key = fleet_key(names.member(member))
    if proven := await state_unless_denied(light, [key], timeout_seconds):
        raw = proven[0][key]
        return fleet_rules(decode_fleet(raw)) if raw else ()
    return None


async def without_policy(light: LightClient, twin_ids: Sequence[str]) -> set[str]:
    """Returns the twins without an own policy; none if that is not proven to this caller."""
    keys = {policy_key(names.twin_id(twin_id)): twin_id for twin_id in twin_ids}
    values, _ = await state_unless_denied(light, [*keys], None) or ({}, 0)
    return {keys[key] for key, raw in values.items() if raw is None}


async def explanation(
    light: LightClient,
    twin_id: str,
    path: str,
    identity: str,
    timeout_seconds: float | None,
) -> Explanation | None:
    """Returns an identity's permissions at a path; None if the caller may not see all rules.

    Raises:
        LedgerError: TWIN_NOT_FOUND, BAD_POLICY_PATH, IDENTITY_NOT_FOUND.
    """
    name = names.identity(identity or _caller(light.session))
    proven = await _access(light, twin_id, timeout_seconds)
    if proven is None:
        return None
    access, height, consortium, protocol = proven
    path = read_path(path, consortium.limits.max_path_depth)
    key = identities.identity_key(name)
    values, _ = await light.state([key], timeout_seconds, min_height=height)
    raw = values[key]
    if raw is None:
        raise LedgerError(Code.IDENTITY_NOT_FOUND, name)
    record = identities.IdentityRecord.decode(name, raw).within(consortium)
    decisions = (
        _decision(access, record, permission, path) for permission in permissions_under(protocol)
    )
    return Explanation(tuple(decisions), height)


def _caller(session: Session) -> str:
    return session.identity.name if session.identity else ""


async def _access(
    light: LightClient, twin_id: str, timeout_seconds: float | None
) -> _ProvenAccess | None:
    checked = names.twin_id(twin_id)
    keys = [twin_key(checked), policy_key(checked), members.CONSORTIUM_KEY, PROTOCOL_KEY]
    for _ in range(_OWNERS_MAX):
        proven = await state_unless_denied(light, keys, timeout_seconds)
        if proven is None:
            return None
        values, height = proven
        raw_twin, raw_policy, consortium, raw_protocol = (values[key] for key in keys[:4])
        if raw_twin is None:
            raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
        twin = TwinRecord.decode(checked, raw_twin)
        now_us = light.session.time.now_us
        version = (
            FIRST_VERSION if raw_protocol is None else Protocol.decode(raw_protocol).at(height + 1)
        )
        if Feature.FLEET_RIGHTS.is_in(version) and fleet_key(twin.owner) not in values:
            keys[4:] = [fleet_key(twin.owner)]  # all must be of one height
            if Feature.CUSTODY.is_in(version):
                keys.append(custody_key(checked))
            continue
        rules = NO_POLICY if raw_policy is None else Policy.decode(raw_policy)
        if raw_fleet := values.get(fleet_key(twin.owner)):
            shared = await _for_model(light, raw_fleet, twin.model, height, timeout_seconds)
            rules = rules.with_fleet(shared, now_us)
        agreed = members.Consortium.decode(consortium or b"")
        access = Access(twin.owner, rules, now_us, custodian_of(cast("StateView", values), twin))
        return _ProvenAccess(access, height, agreed, version)
    raise LedgerError(Code.VERSION_MISMATCH, f"the owner of {twin_id} keeps changing")


async def _for_model(
    light: LightClient, raw_fleet: bytes, model: str, height: int, timeout_seconds: float | None
) -> dict[str, Policy]:
    """Returns those rules in a member's record that are for a model. Models never change."""
    rules = decode_fleet(raw_fleet)
    if model.startswith(CHECKED_PREFIX):
        key = compiled_key(model)
        values, _ = await light.state([key], timeout_seconds, min_height=height)
        compiled = decode_compiled(model, values[key] or b"")
        return {name: rule for name, rule in rules.items() if compiled.is_a(name)}
    return {name: rule for name, rule in rules.items() if name == model}


async def twin_version(
    light: LightClient, twin_id: str, timeout_seconds: float | None = None
) -> tuple[int, int]:
    """Returns the version of a twin and the height at which it was proven.

    Raises:
        LedgerError: TWIN_NOT_FOUND, which is proven only to callers that may read everything.
    """
    checked = names.twin_id(twin_id)
    key = twin_key(checked)
    values, height = await state_unless_denied(light, [key], timeout_seconds) or ({}, 0)
    raw = values.get(key)
    if raw is None:
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
    return TwinRecord.decode(checked, raw).version, height


async def state_unless_denied(
    light: LightClient, keys: Sequence[bytes], timeout_seconds: float | None
) -> tuple[dict[bytes, bytes | None], int] | None:
    """Returns what `LightClient.state` does, or None after a denial that may be honest."""
    with suppress_codes(Code.ACCESS_DENIED):
        return await light.state(keys, timeout_seconds)
    await check_denial(light, timeout_seconds)
    return None


async def check_denial(light: LightClient, timeout_seconds: float | None) -> None:
    """Raises ANSWER_UNPROVEN if the caller may read everything, since the denial is then a lie."""
    name = names.identity(_caller(light.session))
    key = identities.identity_key(name)
    raw = (await light.state([key], timeout_seconds))[0][key]
    if raw is not None and identities.IdentityRecord.decode(name, raw).role in READ_ALL:
        raise LedgerError(Code.ANSWER_UNPROVEN, f"{name} may read everything, but was refused")


def _decision(
    access: Access, identity: identities.IdentityRecord, permission: Permission, path: str
) -> AccessDecision:
    decision = access.decide(identity, permission, path)
    return AccessDecision(
        permission,
        decision.allowed and not identity.revoked,
        decision.ground,
        decision.rule,
        tuple(access.sign_offs(permission, path)),
    )

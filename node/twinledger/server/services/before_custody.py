"""Keeps access that depends on a custodian from a client that knows nothing of custody.

Such a client cannot parse the subject `custodian`, and would explain access as if the owner had the
twin. Its checks before a write must go on working, so it gets the node's own answer where it can.
"""

from collections.abc import Iterable, Mapping

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import SortedState
from twinledger.core.twins.access_rules import CUSTODIAN
from twinledger.core.twins.custody import custodian_of
from twinledger.core.twins.fleets import FLEETS, decode_fleet, fleet_of_twin
from twinledger.core.twins.policy import POLICIES, Policy, policy_key, policy_of_leaf
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.state_keys import TWINS
from twinledger.core.twins.visibility import Visibility
from twinledger.server.services.older_clients import refusal
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.v1 import twin_service_pb2 as pb


def hide_rules(policy: pb.GetAccessResponse) -> None:
    """Removes the rules that name the custodian. The policy is then `partial`."""
    rules = [it for it in policy.rules if not it.subject.startswith(CUSTODIAN)]
    fleet = [it for it in policy.fleet_rules if not it.rule.subject.startswith(CUSTODIAN)]
    if len(rules) + len(fleet) < len(policy.rules) + len(policy.fleet_rules):
        policy.ClearField("rules")
        policy.ClearField("fleet_rules")
        policy.MergeFrom(pb.GetAccessResponse(rules=rules, fleet_rules=fleet, partial=True))


def name_custodian(
    explanation: pb.ExplainAccessResponse, visibility: Visibility[ChainReader], twin_id: str
) -> None:
    """Words each deciding rule for the custodian as what it means today: one for that member."""
    for each in explanation.decisions:
        if each.rule.subject.startswith(CUSTODIAN):
            member = custodian_of(visibility.state, visibility.load(TwinId(twin_id)))
            each.rule.subject = f"member:{member}{each.rule.subject.removeprefix(CUSTODIAN)}"


def check_fleet(fleet: pb.GetFleetRulesResponse, member: str) -> None:
    """Refuses fleet rules that name the custodian. Nothing could say that some were left out."""
    if any(each.rule.subject.startswith(CUSTODIAN) for each in fleet.rules):
        raise refusal(f"a fleet right of {member} names the custodian", Feature.CUSTODY.since)


def check_proven_access(
    visibility: Visibility[ChainReader], values: Mapping[bytes, bytes | None]
) -> None:
    """Refuses the records from which a client would work out such access by itself.

    After ACCESS_DENIED it asks the node instead, unless it may read everything.
    """
    if reason := _dependence(visibility.state, values):
        if not visibility.whole:
            raise LedgerError(Code.ACCESS_DENIED, f"{reason}, so this client gets no proof of it")
        raise refusal(reason, Feature.CUSTODY.since)


def _dependence(state: ChainReader, values: Mapping[bytes, bytes | None]) -> str:
    """A twin's access is read with its record. Of fleet rules, only its model's are then parsed."""
    names = (key.removeprefix(TWINS) for key in values if key.startswith(TWINS))
    ids = [TwinId(it.decode(errors="replace")) for it in names if POLICIES + it in values]
    for twin in filter(None, (find_twin(state, each) for each in ids)):
        own = policy_of_leaf(values[policy_key(twin.twin_id)])
        is_away = custodian_of(state, twin) != twin.owner
        if is_away or _names_custodian([own, *fleet_of_twin(state, twin).values()]):
            return f"access to {twin.twin_id} depends on its custodian"
    for key, raw in () if ids else values.items():
        if raw and key.startswith(FLEETS) and _names_custodian(decode_fleet(raw).values()):
            return f"a fleet right of {key.removeprefix(FLEETS).decode()} names the custodian"
    return ""


def check_snapshot(state: SortedState) -> None:
    """Refuses a mirror that would start from a rule that names the custodian."""
    word = CUSTODIAN.encode()  # parsing them all is slow
    own = (policy_of_leaf(raw) for _, raw in state.scan(POLICIES) if word in raw)
    shared = (it for _, raw in state.scan(FLEETS) for it in decode_fleet(raw).values())
    if _names_custodian(own) or _names_custodian(shared):
        raise refusal("a right names the custodian", Feature.CUSTODY.since)


def _names_custodian(policies: Iterable[Policy]) -> bool:
    return any(rule.subject.of_custodian for each in policies for rule in each.rules)

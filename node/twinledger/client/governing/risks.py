"""The risks that a plan shows: for the quorums, a new node, and the holders of namespaces."""

from collections.abc import Collection

from twinledger.client.plans.consequences.governance import limit_warnings
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import GrantNamespaces
from twinledger.core.consortium.governance.plan import Plan, Quorums
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.inputs.findings import Finding, findings
from twinledger.system.node_addresses import node_warnings


def plan_warnings(planned: Plan, answering: Collection[NodeId]) -> list[Finding]:
    """Returns the risks that a plan shows."""
    return [
        *findings("NAMESPACE_CHANGES", namespace_warnings(planned)),
        *findings("NODE_ADDRESS", node_warnings(planned.before, planned.after)),
        *limit_warnings(planned),
        *quorum_warnings(planned, answering),
    ]


def namespace_warnings(planned: Plan) -> list[str]:
    """Returns warnings if a change takes ids from a member, or gives more or less than it seems."""
    warnings = [
        f"{before} could no longer register models under {namespace}."
        for namespace, before, after in planned.namespace_holders()
        if before and before != after
    ]
    if isinstance(planned.change, GrantNamespaces):
        member, granted = planned.change.member, planned.change.namespaces
    elif planned.newcomer:
        member = planned.newcomer.name
        granted = (f"dtmi:{planned.newcomer.name}",)
    else:
        return warnings
    return warnings + [
        f"{member} gets {outer}, but {inner} stays with {holder}."
        for outer in granted
        for inner, holder in planned.after.namespaces
        if member not in ("", holder) and f"{inner}:".startswith(f"{outer}:")
    ]


def quorum_warnings(planned: Plan, answering: Collection[NodeId]) -> list[Finding]:
    """Returns warnings if too few nodes could certify a change, or order or certify after it."""
    warnings = []
    able, needed = planned.certifying(answering)
    if able < needed:
        warnings.append(
            f"{needed} nodes must certify this change, and {able} could now: neither it nor "
            "anything later would be certified before others are back or replaced "
            "(docs/operations/replace.md)."
        )
    before = Quorums.of(planned.before)
    after = Quorums.of(planned.after)
    members = len(after.nodes)
    if after.certifying > max(default_quorum(members), before.certifying):
        warnings.append(
            f"Once {members - after.certifying + 1} members are gone for good, nothing can be "
            "certified ever again after this change, not even their removal or a lower "
            f"certificate_quorum. Without it that takes {members - default_quorum(members) + 1}."
        )
    # A newcomer votes only once it is up.
    ordering = [node for node in after.nodes if node in answering or node not in before.nodes]
    if len(ordering) < after.ordering:
        warnings.append(
            f"{after.ordering} nodes must answer to order after this change, and {len(ordering)} "
            "would: the leaving node goes on ordering, and must run, until others are back or "
            "replaced."
        )
    return findings("QUORUM_AT_RISK", warnings)


def certifying_warnings(consortium: Consortium, answering: Collection[NodeId]) -> list[Finding]:
    """Returns a warning if too few of the nodes whose keys count are up to certify."""
    quorums = Quorums.of(consortium)
    able = len(set(quorums.cosigning).intersection(answering))
    text = (
        f"{quorums.certifying} nodes must certify, and {able} can now. Nothing new is certified"
        " until others are back, or a disqualified key is replaced (docs/operations/evidence.md)."
    )
    return [Finding("QUORUM_AT_RISK", text)] if able < quorums.certifying else []


def replacement_warnings(
    consortium: Consortium, old: NodeId, new: NodeId, answering: Collection[NodeId]
) -> list[Finding]:
    """Returns warnings if a replacement needs one of its two nodes because others are down."""
    quorums = Quorums.of(consortium)
    warnings = []
    others = set(answering) - {old, new}
    if old in answering and len(others.intersection(quorums.nodes)) < quorums.ordering:
        warnings.append(
            f"Keep {old} running until {new} votes: without it too few nodes are left to order."
        )
    missing = quorums.certifying - len(others.intersection(quorums.cosigning))
    if missing > 0:
        warnings.append(
            f"Start {new} as soon as this is done. Nothing new can be certified before {missing} "
            "more of the members' nodes are up."
        )
    return findings("QUORUM_AT_RISK", warnings)

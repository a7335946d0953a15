"""The risks that a plan shows: for the quorums, a new node, and the holders of namespaces."""

from collections.abc import Collection

from twinledger.client.node_addresses import node_warnings
from twinledger.client.plans.consequences.governance import limit_warnings
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import GrantNamespaces
from twinledger.core.consortium.governance.plan import Plan, Quorums
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.namespaces import holder_of
from twinledger.core.consortium.rules import default_quorum
from twinledger.core.inputs.findings import Finding, findings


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
        for namespace, before, after in namespace_holders(planned)
        if before != after and holder_of(planned.before, namespace)[1]
    ]
    if isinstance(planned.change, GrantNamespaces):
        member, granted = planned.change.member, planned.change.namespaces
    elif planned.newcomer:
        member, granted = planned.newcomer.name, (f"dtmi:{planned.newcomer.name}",)
    else:
        return warnings
    return warnings + [
        f"{member} gets {outer}, but {inner} stays with {holder}."
        for outer in granted
        for inner, holder in planned.after.namespaces
        if member not in ("", holder) and f"{inner}:".startswith(f"{outer}:")
    ]


def namespace_holders(planned: Plan) -> list[tuple[str, str, str]]:
    """Returns each namespace of a grant with its holders before and after."""
    if not isinstance(planned.change, GrantNamespaces):
        return []
    return [
        (each, _holder(planned.before, each), _holder(planned.after, each))
        for each in planned.change.namespaces
    ]


def _holder(consortium: Consortium, namespace: str) -> str:
    return holder_of(consortium, namespace)[1] or "nobody"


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
    before, after = Quorums.of(planned.before), Quorums.of(planned.after)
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

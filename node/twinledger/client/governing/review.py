"""The results of `ledger.governance`: what a member should know before it signs."""

from collections.abc import Collection

from twinledger.client.governing.upgrades import Readiness
from twinledger.client.operations import Operation
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.plan import Plan
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.consortium.governance.protocol import Protocol
from twinledger.core.consortium.nodes import Node
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.frozen import frozen


@frozen
class ChangeReview:
    """All that a member should know before it approves a change.

    Attributes:
        state: The consortium on which the change was planned.
        planned: The change's plan.
        answering: The nodes that are up.
        is_deciding: Whether one more approval passes the change.
        voids: The numbers of the open proposals that could no longer pass after it.
        readiness: For a new protocol, the nodes that are ready for it.
        plan_warnings: The risks that follow from the plan and the answering nodes alone.
        other_warnings: The risks for twins, rules, private content and other proposals.
        height_is_suggested: Whether the review has chosen the first block of a new protocol.
    """

    state: ConsortiumState
    planned: Plan
    answering: Collection[NodeId]
    is_deciding: bool
    voids: list[int]
    readiness: Readiness | None
    plan_warnings: list[Finding]
    other_warnings: list[Finding]
    height_is_suggested: bool = False

    @property
    def warnings(self) -> list[Finding]:
        """All risks of the change."""
        return [*self.plan_warnings, *self.other_warnings]


@frozen
class Ballot:
    """A proposal, together with the consortium that a vote on it would meet.

    Attributes:
        proposal: The proposal.
        state: The newest state of the consortium.
        time_us: The ledger's time when both were read.
    """

    proposal: Proposal
    state: ConsortiumState
    time_us: int

    @property
    def status(self) -> str:
        """The proposal's status, as in `ConsortiumState.status_of`."""
        return self.state.status_of(self.proposal, self.time_us)


@frozen
class Activation:
    """The outcome of `Governance.activate`.

    Attributes:
        protocol: The protocol that the members agreed on, with its first block.
        height: The height that the ledger has reached.
    """

    protocol: Protocol
    height: int


@frozen
class NodeChange:
    """A checked change to the record of a member's own node. It needs no vote.

    Attributes:
        operation: The operation to submit.
        state: The consortium against which it was checked.
        previous: The node's present record; None if the ledger has no such node.
        warnings: What must happen for the node to stay reachable, and what may be lost.
        undo_needs_force: Whether the checks would refuse a return to the present addresses.
    """

    operation: Operation
    state: ConsortiumState
    previous: Node | None
    warnings: list[Finding]
    undo_needs_force: bool

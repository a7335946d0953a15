"""Keeps the configuration that orders equal to the node set that the ledger agreed on.

Every node judges configurations by its own state exactly after the height that warrants them; the
leader proposes the next one. docs/consensus.md, "Membership", says why both are needed.
"""

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Configuration, ConsensusError, Index, NodeId, Verdict
from twinledger.consortium.configuration import (
    Step,
    agreed_nodes,
    calls_for,
    load_configuration,
    next_step,
    successors,
)
from twinledger.consortium.members import Consortium
from twinledger.consortium.recovery.opening import open_epoch
from twinledger.execution.faults import OwnState
from twinledger.execution.overlay import Overlay
from twinledger.ledger.errors import LedgerError
from twinledger.node.ordering.replica import Replica
from twinledger.storage.chain.store import ChainStore

PATIENCE: Final = 50
"""Steps, of 0.2 s each, for which a node stays that may be needed to certify that it leaves."""
PATIENCE_WITH_LEADER: Final = 2 * PATIENCE
"""Steps after which a leader that leaves should have handed over: it asks each of the others."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Judge:
    """What this node's ledger says of a configuration: the core's `verdict`."""

    chain: ChainStore
    chain_id: bytes

    def __call__(self, current: Configuration, target: Configuration) -> Verdict:
        """Judge a step from one configuration to another."""
        if (self.chain.applied_height or 0) < target.warrant:
            return Verdict.WAIT
        if target.record:
            return self._opens_epoch(target)
        if calls_for(agreed_nodes(self.consortium(target.warrant)), current, target):
            return Verdict.ACCEPT
        return Verdict.REFUSE

    def _opens_epoch(self, target: Configuration) -> Verdict:
        """Judge a recovery: its signatures and nodes by the state exactly after the fork."""
        with self.chain.snapshot() as state:
            height = state.applied_height or 0
            if height != target.warrant:
                return Verdict.REFUSE
            parent, own = (height, state.header(height).hash()), OwnState(state)
            opened = own.attempt(open_epoch, Overlay(own), target, parent, self.chain_id)
        if isinstance(opened, LedgerError):
            reason = {"reason": str(opened)}
            logger.warning("a recovery is refused", extra=reason, exc_info=opened.__cause__)
            return Verdict.REFUSE
        return Verdict.ACCEPT

    def consortium(self, height: int) -> Consortium:
        """Return the consortium exactly after a height."""
        return Consortium.decode(self.chain.consortium_at(height))


@dataclass(slots=True)
class Governor:
    """Takes the leader's steps towards the agreed set, one at a time.

    Attributes:
        judge: What this node's ledger says.
        replica: This node's part in consensus.
        certified_height: Returns the newest certified height.
        call_for_another: Calls for another leader, as the operator may.
    """

    judge: Judge
    replica: Replica
    certified_height: Callable[[], int]
    call_for_another: Callable[[], None]
    _told: str = ""
    _waited: int = 0
    _asked: int = 0
    _overstayed: int = 0

    def step(self) -> None:
        """As leader, propose the next configuration if one is due. Called again and again."""
        core, chain = self.replica.core, self.judge.chain
        leader = core.leader
        if leader is None or not self.replica.leads:
            self._watch(leader)
            return
        if load_configuration(chain).members != core.configuration.members:
            return  # the ledger must know who orders, to know whose votes are still needed
        height = chain.consortium_changed_at
        consortium = self.judge.consortium(height)
        caught_up = {leader, *(node for node, each in core.progress.items() if each.caught_up)}
        agreed = agreed_nodes(consortium)
        heirs = sorted(caught_up.intersection(core.configuration.voters, agreed))
        if leader in agreed:
            self._asked = 0
        elif core.transferee is not None:
            return
        try:
            if leader not in agreed and self._asked < len(heirs):
                # Newcomers may not know who leaves, and would hear nothing from such a leader. Each
                # heir is asked once: one that does not take over must not hold up the step.
                self._asked += 1
                self.replica.transfer_to(heirs[self._asked - 1])
                return
            due = next_step(agreed, core.configuration, caught_up, successors(consortium))
            self._take(due, height)
        except ConsensusError as error:
            # Not now: the step before, the catching up or the election is not finished.
            self._tell(str(error))

    def _watch(self, leader: NodeId | None) -> None:
        """Call for another leader when the one there is should be gone.

        Only a leader takes the step that ends its own part in ordering, so a member that was voted
        out could otherwise lead for as long as it likes.
        """
        consortium = self.judge.consortium(self.judge.chain.consortium_changed_at)
        if leader not in {node.node_id for _, node in consortium.leaving}:
            self._overstayed = 0
            return
        self._overstayed += 1
        if self._overstayed % PATIENCE_WITH_LEADER == 0:
            logger.warning("a node that left the ledger still leads", extra={"leader": leader})
            self.call_for_another()

    def _take(self, due: Step | None, height: int) -> None:
        core = self.replica.core
        if due is None:
            self._waited = 0
            return
        if self._may_need(set(core.configuration.voters).difference(due.voters), height):
            return
        core.propose_configuration(due.voters, due.learners, Index(height))
        self._told, self._waited = "", 0
        logger.info("nodes that order change", extra={"voters": due.voters, "warrant": height})
        self.replica.advance()

    def _may_need(self, going: Collection[NodeId], height: int) -> bool:
        """Whether the change at a height may still have to be certified by those who go."""
        self._waited += 1
        return bool(going) and self.certified_height() < height and self._waited <= PATIENCE

    def _tell(self, reason: str) -> None:
        """Say once why a step waits."""
        if reason != self._told:
            self._told = reason
            logger.info("nodes that order change later", extra={"reason": reason})

"""Keeps Raft's configuration equal to the node set that the ledger agreed on.

Every node judges a configuration by its own state exactly after the warrant height; the leader
proposes the next one. docs/consensus.md, "Membership", explains why both are needed.
"""

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from twinledger.consensus import Configuration, ConsensusError, Index, NodeId, Verdict
from twinledger.core.consortium.configuration import (
    Step,
    agreed_nodes,
    leads_towards,
    load_configuration,
    next_step,
    successors,
)
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.recovery.opening import open_epoch
from twinledger.core.execution.faults import OwnState
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.state import Overlay
from twinledger.server.ordering.replica import Replica
from twinledger.server.storage.chain.store import ChainStore

LEAVING_STEPS: Final = 50
"""How many steps of 0.2 s a leaving node stays if it may be needed to certify its removal."""
LEAVING_LEADER_STEPS: Final = 2 * LEAVING_STEPS
"""Steps after which a leaving leader should have handed over, having tried each successor."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class ConfigurationCheck:
    """The core's `verdict`: checks a configuration against this node's ledger."""

    chain: ChainStore
    chain_id: bytes

    def __call__(self, current: Configuration, target: Configuration) -> Verdict:
        """Returns the verdict on a step from one configuration to another."""
        if (self.chain.applied_height or 0) < target.warrant:
            return Verdict.WAIT
        if target.record:
            return self._opens_epoch(target)
        if leads_towards(agreed_nodes(self.consortium(target.warrant)), current, target):
            return Verdict.ACCEPT
        return Verdict.REFUSE

    def _opens_epoch(self, target: Configuration) -> Verdict:
        """Judges a recovery's signatures and nodes by the state exactly after the fork."""
        with self.chain.snapshot() as state:
            height = state.applied_height or 0
            if height != target.warrant:
                return Verdict.REFUSE
            parent = (height, state.header(height).hash())
            own = OwnState(state)
            opened = own.attempt(open_epoch, Overlay(own), target, parent, self.chain_id)
        if isinstance(opened, LedgerError):
            reason = {"reason": str(opened)}
            logger.warning("refused a recovery", extra=reason, exc_info=opened.__cause__)
            return Verdict.REFUSE
        return Verdict.ACCEPT

    def consortium(self, height: int) -> Consortium:
        """Returns the consortium exactly after a height."""
        return Consortium.decode(self.chain.consortium_at(height))


@dataclass(slots=True)
class Reconfigurer:
    """Takes the leader's steps towards the agreed set, one at a time.

    Attributes:
        check: Gives access to the consortium in this node's ledger.
        replica: This node's part in consensus.
        certified_height: Returns the newest certified height.
        call_for_another: Calls for another leader, as the operator may.
    """

    check: ConfigurationCheck
    replica: Replica
    certified_height: Callable[[], int]
    call_for_another: Callable[[], None]
    _logged_reason: str = ""
    _waited: int = 0
    _transfers_tried: int = 0
    _overstayed: int = 0

    @property
    def is_under_way(self) -> bool:
        """Whether steps are being counted or a learner catches up, so that `step` is due often."""
        if not self.replica.leads:
            return self._overstayed > 0
        return bool(self._waited or self.replica.core.configuration.learners)

    def step(self) -> None:
        """Proposes the next configuration if this node leads and one is due. Called regularly."""
        core, chain = self.replica.core, self.check.chain
        leader = core.leader
        if leader is None or not self.replica.leads:
            self._watch(leader)
            return
        if load_configuration(chain.newest).members != core.configuration.members:
            return  # the ledger must first record the voters, to know whose votes are needed
        height = chain.consortium_changed_at
        consortium = self.check.consortium(height)
        caught_up = {
            leader,
            *(node for node, progress in core.progress.items() if progress.caught_up),
        }
        agreed = agreed_nodes(consortium)
        candidates = sorted(caught_up.intersection(core.configuration.voters, agreed))
        if leader in agreed:
            self._transfers_tried = 0
        elif core.transferee is not None:
            return
        try:
            if leader not in agreed and self._transfers_tried < len(candidates):
                # Newcomers may not know a leaving node, and would ignore such a leader. Each
                # successor is tried once: one that does not take over must not delay the step.
                self._transfers_tried += 1
                self.replica.transfer_to(candidates[self._transfers_tried - 1])
                return
            due = next_step(agreed, core.configuration, caught_up, successors(consortium))
            self._propose(due, height)
        except ConsensusError as error:
            # The previous step, a catch-up or the election is not finished yet.
            self._log_delay(str(error))

    def _watch(self, leader: NodeId | None) -> None:
        """Calls for another leader if the current one has left the ledger and keeps leading.

        Only a leader can propose its own removal, so a member that was voted out could otherwise
        lead for as long as it likes.
        """
        consortium = self.check.consortium(self.check.chain.consortium_changed_at)
        if leader not in {node.node_id for _, node in consortium.leaving}:
            self._overstayed = 0
            return
        self._overstayed += 1
        if self._overstayed % LEAVING_LEADER_STEPS == 0:
            logger.warning("a node that left the ledger still leads", extra={"leader": leader})
            self.call_for_another()

    def _propose(self, due: Step | None, height: int) -> None:
        core = self.replica.core
        if due is None:
            self._waited = 0
            return
        if self._may_need(set(core.configuration.voters).difference(due.voters), height):
            return
        core.propose_configuration(due.voters, due.learners, Index(height))
        self._logged_reason, self._waited = "", 0
        logger.info(
            "proposed a configuration change", extra={"voters": due.voters, "warrant": height}
        )
        self.replica.advance()

    def _may_need(self, leaving: Collection[NodeId], height: int) -> bool:
        """Returns whether the leaving nodes may still be needed to certify this height."""
        self._waited += 1
        return bool(leaving) and self.certified_height() < height and self._waited <= LEAVING_STEPS

    def _log_delay(self, reason: str) -> None:
        """Logs why a step is delayed, once per reason."""
        if reason != self._logged_reason:
            self._logged_reason = reason
            logger.info("configuration change postponed", extra={"reason": reason})

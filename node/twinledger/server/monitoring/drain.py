"""Prepares a node for being stopped: leadership transfer and draining.

A draining node refuses writes (DRAINING, so that clients move on), hands over leadership whenever
it gets it, and finishes the work it has begun. It votes, orders and serves reads as usual.
"""

import asyncio
import logging
from dataclasses import dataclass
from typing import Any, Final

from twinledger.consensus import ConsensusError, NodeId, Term
from twinledger.consensus.quorum import majority
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.pool import Pool
from twinledger.server.ordering.replica import Replica

_RETRY_AFTER_US: Final = 50_000
"""Other nodes accept the write at once; the delay only keeps a client from spinning on this one."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class Drain:
    """Takes the node out of service and back."""

    node_id: NodeId
    replica: Replica
    pool: Pool
    notifier: CommitNotifier[Any]
    draining: bool = False

    async def transfer(self, to: NodeId | None) -> tuple[NodeId, Term]:
        """Hands leadership to `to`, or to the most up-to-date voter; returns leader and term.

        Raises:
            LedgerError: NOT_LEADING, TRANSFER_FAILED.
        """
        core = self.replica.core
        if not self.replica.leads:
            raise LedgerError(Code.NOT_LEADING, _describe_leader(core.leader))
        target = to or self.replica.furthest_voter()
        if target is None:
            raise LedgerError(Code.TRANSFER_FAILED, "no other voter is connected")
        try:
            self.replica.transfer_to(target)
        except ConsensusError as error:
            raise LedgerError(Code.TRANSFER_FAILED, str(error)) from error
        return await self._successor(target)

    async def _successor(self, target: NodeId) -> tuple[NodeId, Term]:
        """Waits until another node leads or the transfer has failed."""
        core = self.replica.core
        for _ in range(self.replica.max_hand_over_ticks):
            if core.leader not in (None, self.node_id):
                return core.leader, core.term
            if self.replica.leads and core.transferee is None:
                break
            await asyncio.sleep(self.replica.tick_s)
        raise LedgerError(Code.TRANSFER_FAILED, f"{target} did not take over in time")

    def begin(self) -> None:
        """Stops accepting writes."""
        if not self.draining:
            logger.info("the node is draining")
        self.draining = True
        self.look()

    def undo(self) -> None:
        """Accepts writes again."""
        if self.draining:
            logger.info("the node accepts writes again")
        self.draining = False

    def look(self) -> None:
        """Hands over leadership while draining, or if others reject its clock. Called regularly."""
        if self.draining and self.replica.leads:
            self.replica.transfer_leadership()
        elif (successor := self.replica.successor_in_time()) and not self.replica.core.transferee:
            fields = {"successor": successor}
            logger.info(
                "transferring leadership: too few nodes would accept this node's block time",
                extra=fields,
            )
            self.replica.transfer_leadership([successor])

    def refusal(self) -> LedgerError | None:
        """Returns the error that refuses writes now, or None if they are accepted."""
        if not self.draining:
            return None
        return LedgerError(Code.DRAINING, retry_after_us=_RETRY_AFTER_US)

    def waits_for(self) -> list[str]:
        """Returns the reasons why the draining node must not be stopped yet, a sentence each."""
        if not self.draining:
            return []
        reasons = []
        if self.replica.leads:
            reasons.append("It still leads: no other voter has taken over.")
        if len(self.pool):
            reasons.append(f"Transactions that wait here to be ordered: {len(self.pool)}.")
        if self.notifier.awaited:
            reasons.append(f"Answers that are awaited here: {self.notifier.awaited}.")
        return reasons + self._lost_quorum()

    def _lost_quorum(self) -> list[str]:
        """Returns a warning if the other nodes have no quorum without this one."""
        if not self.replica.core.configuration.is_voter(self.node_id):
            return []
        lacking = lacking_majority(self.replica)
        return [f"Without it {lacking}: writes would stop."] if lacking else []


def lacking_majority(replica: Replica, *own: NodeId, without: NodeId | None = None) -> str:
    """Describes the missing majority, counting `own` as connected; empty if there is one."""
    configuration = replica.core.configuration
    peers = replica.transport.peers.values()
    answering = {*own, *(peer.node_id for peer in peers if peer.connected)} - {without}
    for voters in filter(None, (configuration.voters, configuration.outgoing)):
        count = sum(node in answering for node in voters)
        needed = majority(len(voters))
        if count < needed:
            return f"{count} of {len(voters)} voters answer, and a majority is {needed}"
    return ""


def _describe_leader(leader: NodeId | None) -> str:
    return f"{leader} leads" if leader else "no leader is known"

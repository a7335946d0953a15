"""Watches the leader, and joins with others to replace one that does not do its duty.

A node calls against its leader while one of its alarms stands, or when its operator says so, and
hands what was not ordered to the other nodes, which then see for themselves. Whoever calls and
counts a majority of callers leaves that leader for a while (`defiance`); a leader that counts one
hands over. docs/consensus.md, "A leader that censors", says why nobody can abuse this alone.
"""

import asyncio
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.consensus import NodeId
from twinledger.execution.results import Execution
from twinledger.ledger.errors import LedgerError
from twinledger.node.monitoring.clock_alarm import ClockAlarm
from twinledger.node.monitoring.leader_calls import REPEAT_S, LeaderCalls, enough
from twinledger.node.monitoring.order_alarm import Alarm, Leadership, OrderAlarm
from twinledger.node.monitoring.repeat_alarm import RepeatAlarm
from twinledger.node.ordering.feed import Feed
from twinledger.node.ordering.pool import Pending, Pool
from twinledger.node.ordering.replica import Replica
from twinledger.node.peers.transport import Peer
from twinledger.v1.peer_service_pb2 import LeadershipCall

_LOOK_S: Final = 0.2
_OPERATORS_CALL_S: Final = 60.0
"""How long an operator's call stands."""

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class LeaderWatch:
    """One node's watch."""

    node_id: NodeId
    replica: Replica
    pool: Pool
    feed: Feed[Any]
    alarm: OrderAlarm
    clock: ClockAlarm
    now_s: Callable[[], float] = time.monotonic
    calls: LeaderCalls = field(default_factory=LeaderCalls)
    terms: RepeatAlarm = field(default_factory=lambda: RepeatAlarm(within_s=300, times=5))
    """Who began them."""
    claims: RepeatAlarm = field(default_factory=lambda: RepeatAlarm(within_s=60, times=60))
    """Who claimed what no quorum had signed. One that this node is too far behind to know does so
    for a second."""
    _term: int = 0
    """The newest of which it is counted who began it."""
    _claims_counted: dict[NodeId, int] = field(default_factory=dict)
    _withheld_from: Leadership | None = None
    """Of whose blocks it was logged last that they are withheld."""
    _operators: tuple[Leadership, float] | None = None
    """What the operator calls against, and until when."""
    _called_s: float = float("-inf")

    async def run(self) -> None:
        """Look again and again."""
        while True:
            if (alarm := self.look()) is not None:
                await self._show_others(alarm)
            await asyncio.sleep(_LOOK_S)

    def look(self) -> Alarm | None:
        """Judge the leader and repeat a standing call; return an alarm that is new."""
        now_s, core, before = self.now_s(), self.replica.core, self.alarm.shared
        new = self.alarm.look(
            now_s,
            self._leader_elsewhere(),
            self.pool.oldest,
            nodes=len(core.configuration.voters),
            committed=core.commit,
            executed=self.feed.height,
        )
        withheld = self._withheld()
        if withheld and self._withheld_from != self.replica.leadership:
            self._withheld_from = self.replica.leadership
            logger.warning("blocks are withheld", extra={"reason": withheld})
        if new and self.alarm.standing is not None and not withheld:
            logger.warning("an alarm", extra={"reason": self.alarm.standing.sentence})
        if self.alarm.shared and not before:
            logger.warning("nothing is ordered", extra={"reason": self.alarm.shared})
        self._note_claims(now_s)
        if (new or now_s - self._called_s >= REPEAT_S) and self._calls_itself(now_s):
            self._called_s = now_s
            self._send_call()
        self._call_along(now_s)
        self._act()
        return self.alarm.standing if new else None

    def _note_claims(self, now_s: float) -> None:
        """Count who began this term, and who claims what is not proven."""
        core = self.replica.core
        if core.term > self._term and core.candidate is not None:
            self._term = core.term
            if self.terms.note(now_s, core.candidate):
                logger.warning("a node begins term after term", extra={"peer": core.candidate})
        for node, count in core.unproven.items():
            new = count - self._claims_counted.get(node, 0)
            self._claims_counted[node] = count
            if new and self.claims.note(now_s, node, new):
                logger.warning("a node claims what no quorum signed", extra={"peer": node})

    def executed(self, execution: Execution) -> None:
        """Judge the leader by the time that a block of its term got, and by when it came.

        Only what was executed counts: a leader may send, and replace, blocks of any time.
        """
        header, leadership = execution.header, self._leader_elsewhere()
        came_us = self.replica.arrivals.take(header.height)
        if leadership is None or came_us is None or not execution.transactions:
            return
        if header.term == leadership[0]:
            max_lag_us = self.replica.limits().max_clock_lead_us
            if self.clock.look(came_us, leadership, header.time_us, max_lag_us):
                logger.warning("an alarm", extra={"reason": self.clock.against(leadership)})

    def call(self) -> None:
        """Call against the leader there is now, for a while, because the operator says so."""
        leadership = self._leader_elsewhere()
        if leadership is not None:
            logger.info("the operator calls for another leader", extra={"leader": leadership[1]})
            self._operators = leadership, self.now_s() + _OPERATORS_CALL_S
            self.look()

    def received(self, caller: NodeId, call: LeadershipCall) -> None:
        """Take another node's call against the leader there is now, or any while there is none.

        Others come again. Kept, they would hide that this one was logged already.
        """
        against, now_s = (call.term, call.leader_id), self.now_s()
        leadership = self.replica.leadership
        if leadership not in (None, against):
            return
        if leadership and caller not in self.calls.against(against, now_s):
            logger.warning(
                "a node calls for another leader", extra={"caller": caller, "leader": against[1]}
            )
        self.calls.note(caller, against, now_s)
        self._act()

    def callers(self) -> frozenset[NodeId]:
        """Return who calls against the leader there is now."""
        now_s = self.now_s()
        others = self.calls.against(self.replica.leadership, now_s)
        return others | {self.node_id} if self._calls_itself(now_s) else others

    def warnings(self) -> list[str]:
        """Return what an operator should know, a sentence each."""
        callers, leadership = sorted(self.callers()), self.replica.leadership
        if withheld := self._withheld():
            warnings = [withheld]  # and why else nothing is ordered here
        else:
            warnings = [self.alarm.standing.sentence] if self.alarm.standing else []
        warnings += filter(None, [self.alarm.shared, self.clock.against(leadership)])
        warnings += [
            f"{node} began {times} terms within 5 minutes: it cannot hear the leaders, or disturbs"
            " them. If writes suffer, see docs/operations/hostile-member.md."
            for node, times in self.terms.standing(self.now_s()).items()
        ]
        warnings += [
            f"{node} claims terms, votes or the lead again and again without the signatures of a"
            " quorum. It is not believed."
            for node in self.claims.standing(self.now_s())
        ]
        warnings += [
            f"{node} voted for two leaders in one term: it lies, or its disk forgot a vote."
            for node in sorted(self.replica.core.double_voters)
        ]
        if callers and leadership:
            warnings.append(f"Call for another leader than {leadership[1]}: {', '.join(callers)}.")
        for node, ticks in self.replica.defiance.defied.items():
            left_s = ticks * self.replica.tick_s
            warnings.append(
                f"A majority called for another leader than {node}: while others lead, this node"
                f" does not let it lead for another {left_s:.0f} s."
            )
        return warnings

    def _withheld(self) -> str:
        """Say that the leader's blocks are withheld; empty when they are not."""
        withheld = self.replica.withheld
        if withheld is None or withheld.leadership != self.replica.leadership:
            return ""
        _, leader = withheld.leadership
        by = f"{withheld.ahead_us / 1e6:.0f} s ahead of {self.replica.clock.source()}"
        return f"{leader} leads and dates its blocks {by}: this node takes none before its time."

    def _call_along(self, now_s: float) -> None:
        """Answer who calls with the same call while nobody leads this node.

        A leader that sends heartbeats to a few only could else keep them, and all from electing
        another: those few are no majority, and the others have no leader to call against.
        """
        if self.replica.leadership is not None or not self.replica.defiance.leaderless:
            return
        peers = self.replica.transport.peers
        for caller, (term, leader) in self.calls.standing(now_s).items():
            if caller in peers:
                peers[caller].call_leadership(LeadershipCall(term=term, leader_id=leader))

    def _act(self) -> None:
        """Do what a majority of callers asks for."""
        callers, leadership = self.callers(), self.replica.leadership
        core = self.replica.core
        if leadership is None or not enough(core.configuration, callers):
            return
        if self.replica.leads and core.transferee is None:
            logger.warning("others call for another leader", extra={"callers": sorted(callers)})
            self.replica.transfer_leadership()
        elif self.node_id in callers:
            logger.warning("the leader is followed no more", extra={"callers": sorted(callers)})
            _, leader = leadership
            self.alarm.begin_anew(leader)
            self.replica.defy(NodeId(leader))

    def _calls_itself(self, now_s: float) -> bool:
        leadership = self._leader_elsewhere()
        if leadership is None:
            return False
        alarmed = self.alarm.standing is not None or self.clock.against(leadership) != ""
        return alarmed or (
            self._operators is not None
            and self._operators[0] == leadership
            and now_s < self._operators[1]
        )

    def _leader_elsewhere(self) -> Leadership | None:
        return None if self.replica.leads else self.replica.leadership

    def _send_call(self) -> None:
        leadership = self._leader_elsewhere()
        if leadership is not None:
            term, leader = leadership
            for peer in self.replica.transport.peers.values():
                peer.call_leadership(LeadershipCall(term=term, leader_id=leader))

    async def _show_others(self, alarm: Alarm) -> None:
        """Give the transaction to every node, so that each can see what becomes of it.

        To all at once: one that does not answer must not keep this node from calling.
        """
        peers = self.replica.transport.peers.values()
        others = [p for p in peers if p.connected and p.node_id != alarm.leadership[1]]
        await asyncio.gather(*(_show(peer, alarm.pending) for peer in others))


async def _show(peer: Peer, pending: Pending) -> None:
    try:
        await peer.forward([pending.raw])
    except LedgerError as error:
        fields = {"peer": peer.node_id, "reason": error.detail}
        logger.warning("could not show a transaction", extra=fields)

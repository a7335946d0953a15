"""Watches the leader, and joins other nodes in replacing one that misbehaves.

A node calls for another leader while one of its alarms is raised, or on its operator's request. It
sends the delayed transaction to the other nodes, so that they can observe the delay themselves. A
caller that counts a majority of callers refuses that leader for a while; a leader that counts one
hands over. docs/consensus.md, "A leader that censors", explains why one node cannot abuse this.
"""

import asyncio
import logging
import time
from collections import deque
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import Any, Final

from twinledger.consensus import Configuration, NodeId
from twinledger.consensus.quorum import WON, joint_vote
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import LedgerError
from twinledger.server.monitoring.certification_alarm import (
    CertificationAlarm,
    Stall,
    StarvationAlarm,
    WatchedHeads,
)
from twinledger.server.monitoring.order_alarm import Alarm, Leadership, OrderAlarm
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.ordering.pool import Pending, Pool
from twinledger.server.ordering.replica import Arrivals, Replica
from twinledger.server.peers.transport import Peer
from twinledger.server.rounds import Rounds
from twinledger.v1.peer_service_pb2 import LeadershipCall

_EVENTS_MAX: Final = 10_000
_OPERATORS_CALL_S: Final = 60.0
"""How long an operator's call lasts."""

logger = logging.getLogger(__name__)

REPEAT_S: Final = 1.0
"""The interval at which a call is repeated."""
_COUNTS_S: Final = 5.0
"""How long a call counts without being repeated."""
_UNLED: Final[Leadership] = (0, "")
"""Stands for the complaint of a node that hears no leader, and so can name none.

It is sent as a call against the node itself in term 0, in which nobody leads. So it counts
towards no majority, also on a node that does not know its meaning.
"""


@dataclass(slots=True)
class ClockAlarm:
    """One node's alarm about block time. The caller passes times, in microseconds since 1970.

    Expiry and validity depend on block time. A leader that holds it back keeps expired things valid
    and delays identities that should become valid. No follower can prove this, but each has a
    clock.

    Attributes:
        within_us: How long new blocks may keep lagging before the alarm is raised.
    """

    within_us: int
    _leadership: Leadership | None = None
    _sentence: str = ""
    _first_late: tuple[int, int] | None = None
    """Arrival time and block time of the first late block; None if the newest was on time."""

    def against(self, leadership: Leadership | None) -> str:
        """Returns the alarm's text for logs and status; empty if this leadership has none."""
        return self._sentence if leadership == self._leadership else ""

    def look(
        self, now_us: int, leadership: Leadership, block_time_us: int, max_lag_us: int
    ) -> bool:
        """Checks the time of a block that just arrived; returns whether that raises a new alarm.

        Late blocks of one leader count together, across its terms. A node that is catching up also
        receives old blocks, but their times advance faster than its clock.
        """
        if leadership != self._leadership:
            _, previous = self._leadership or (0, "")
            if leadership[1] != previous:
                self._first_late = None
            self._leadership, self._sentence = leadership, ""
        if now_us - block_time_us <= max_lag_us:
            self._first_late, self._sentence = None, ""
            return False
        first_us, first_time_us = self._first_late = self._first_late or (now_us, block_time_us)
        passed_us = now_us - first_us
        if passed_us < self.within_us or block_time_us - first_time_us >= 2 * passed_us:
            return False
        new = not self._sentence
        lag_s = (now_us - block_time_us) / 1e6
        self._sentence = (
            f"{leadership[1]} leads and dates its blocks {lag_s:.0f} s back by this node's time:"
            " nothing expires in time. If this persists, call for another leader:"
            f" {Step.CALL_FOR_LEADER}."
        )
        return new


@dataclass(slots=True)
class LeaderCalls:
    """The newest call of every node. The caller passes times, in monotonic seconds.

    A call names a term and its leader, so it ends with them, and the caller repeats it while it
    applies. It takes a majority of the voters: fewer could not elect anybody else, and one member
    alone can depose nobody.
    """

    _calls: dict[NodeId, tuple[Leadership, float]] = field(default_factory=dict)

    def note(self, caller: NodeId, leadership: Leadership, now_s: float) -> None:
        """Records a call, replacing the caller's previous one."""
        self._calls[caller] = leadership, now_s

    def standing(self, now_s: float) -> dict[NodeId, Leadership]:
        """Returns the calls that count now, by caller."""
        return {
            caller: against
            for caller, (against, at_s) in self._calls.items()
            if now_s - at_s < _COUNTS_S
        }

    def against(self, leadership: Leadership | None, now_s: float) -> frozenset[NodeId]:
        """Returns the nodes whose calls against this leadership count now."""
        calls = self.standing(now_s)
        return frozenset(caller for caller, against in calls.items() if against == leadership)


def enough(configuration: Configuration, callers: Collection[NodeId]) -> bool:
    """Returns whether the callers are a majority of the voters; of both sets during a change."""
    calls = dict.fromkeys(callers, True)
    return joint_vote(configuration.voters, configuration.outgoing, calls) is WON


@dataclass(slots=True)
class RepeatAlarm:
    """Detects a node that does too often what honest nodes do occasionally.

    The caller passes times, in monotonic seconds.

    Attributes:
        within_s: How long an event counts.
        times: The number of events within that time that raises the alarm.
    """

    within_s: float
    times: int
    _seen: deque[tuple[float, NodeId]] = field(default_factory=lambda: deque(maxlen=_EVENTS_MAX))
    _raised: set[NodeId] = field(default_factory=set)

    def note(self, now_s: float, node: NodeId, times: int = 1) -> bool:
        """Counts a node's event; returns whether that raises a new alarm."""
        self._seen.extend([(now_s, node)] * min(times, self.times))
        previous = self._raised
        self._raised = set(self.standing(now_s))
        return node in self._raised - previous

    def standing(self, now_s: float) -> dict[NodeId, int]:
        """Returns the nodes with too many recent events, and their counts."""
        while self._seen and now_s - self._seen[0][0] >= self.within_s:
            self._seen.popleft()
        counts = dict[NodeId, int]()
        for _, node in self._seen:
            counts[node] = counts.get(node, 0) + 1
        return {node: count for node, count in sorted(counts.items()) if count >= self.times}


@dataclass(slots=True)
class LeaderWatch:
    """One node's view of its leader's conduct."""

    node_id: NodeId
    replica: Replica
    pool: Pool
    notifier: CommitNotifier[Any]
    alarm: OrderAlarm
    clock: ClockAlarm
    heads: WatchedHeads
    starvation: StarvationAlarm
    certification: CertificationAlarm
    now_s: Callable[[], float] = time.monotonic
    calls: LeaderCalls = field(default_factory=LeaderCalls)
    _unled: LeaderCalls = field(default_factory=LeaderCalls)
    """The complaints of nodes that hear no leader."""
    terms: RepeatAlarm = field(default_factory=lambda: RepeatAlarm(within_s=300, times=5))
    """Counts the terms that each node began."""
    claims: RepeatAlarm = field(default_factory=lambda: RepeatAlarm(within_s=60, times=60))
    """Counts each node's claims that no quorum had signed.

    An honest node's claims look like that for a second when this node is far behind.
    """
    _term: int = 0
    """The newest term that was counted in `terms`."""
    _claims_counted: dict[NodeId, int] = field(default_factory=dict)
    _withheld_from: Leadership | None = None
    """The leadership whose withheld blocks were logged last."""
    _operator_call: tuple[Leadership, float] | None = None
    """The leadership that the operator calls against, and when the call ends."""
    _looked_at: Leadership | None = None
    """The leadership that the alarms about certification are about."""
    _looked_since_s: float = 0.0
    """When this node first looked at that leadership."""
    _called_s: float = float("-inf")
    _agreed: int = 0
    """The height that more than f members have executed."""
    _heard_of: Arrivals = field(default_factory=Arrivals)
    """When this node learned that they had executed the blocks which it has not."""

    async def run(self, rounds: Rounds) -> None:
        """Calls `look` in every round until it is cancelled."""
        while True:
            if (alarm := self.look()) is not None:
                await self._share_transaction(alarm)
            await rounds.next()

    def look(self) -> Alarm | None:
        """Checks the leader and repeats this node's call; returns a newly raised alarm."""
        now_s = self.now_s()
        core = self.replica.core
        previous = self.alarm.shared
        self._note_agreed()
        new = self.alarm.look(
            now_s,
            self._leader_elsewhere(),
            self.pool.oldest,
            nodes=len(core.configuration.voters),
            committed=core.commit,
            executed=self.notifier.height,
            agreed=self._agreed,
        )
        withheld = self._withheld()
        if withheld and self._withheld_from != self.replica.leadership:
            self._withheld_from = self.replica.leadership
            logger.warning("holding back blocks dated in the future", extra={"reason": withheld})
        if new and self.alarm.standing is not None and not withheld:
            logger.warning(
                "the leader has not ordered an overdue transaction",
                extra={"reason": self.alarm.standing.sentence},
            )
        if self.alarm.shared and not previous:
            logger.warning(
                "no leader orders a pending transaction", extra={"reason": self.alarm.shared}
            )
        self._note_claims(now_s)
        self._look_at_certification(now_s)
        is_due = new or now_s - self._called_s >= REPEAT_S
        is_unled = self.replica.bans.leaderless and self.replica.leadership is None
        complains = self.starvation.sentence or is_unled
        if is_due and (complains or self._is_calling(now_s)):
            self._called_s = now_s
            self._send_call()
        self._echo_calls(now_s)
        self._act()
        return self.alarm.standing if new else None

    def _note_agreed(self) -> None:
        agreed = self.heads.keeper.gathering.agreed_size() - 1
        if agreed > self._agreed:
            self._heard_of.note(self._agreed + 1, self.replica.clock.now_us())
            self._agreed = agreed

    def _look_at_certification(self, now_s: float) -> None:
        replica = self.replica
        core = self.replica.core
        was_raised = bool(self._about_heads())
        leader = core.leader or ""
        due = 0
        if self.heads.signs and not replica.leads:
            # Entries that stay uncommitted count too: the leader may have told only a few nodes.
            due = max(
                self.heads.keeper.gathering.agreed_size() - 1, core.last_index if leader else 0
            )
        is_busy = (
            self.notifier.height < core.commit
            or replica.log.last_index() < core.last_index
            or core.pending_snapshot is not None
        )
        self.starvation.look(now_s, leader, core.commit, due, is_busy=is_busy)
        callers = self.calls.against(replica.leadership, now_s) | self._unled.against(_UNLED, now_s)
        late = None if replica.leads else self.heads.late_height
        stall = None if late is None else Stall.of(self.heads.keeper.gathering, late)
        self.certification.look(now_s, leader, stall, callers)
        if self._looked_at != replica.leadership:
            self._looked_at, self._looked_since_s = replica.leadership, now_s
        if not was_raised and (reasons := self._about_heads()):
            logger.warning("certification is held up", extra={"reason": reasons[0]})

    def _about_heads(self) -> list[str]:
        """Returns the alarms about certification, unless the leader has changed since the look."""
        sentences = self.starvation.sentence, self.certification.sentence
        return [*filter(None, sentences)] if self._looked_at == self.replica.leadership else []

    def _note_claims(self, now_s: float) -> None:
        """Counts the node that began this term, and nodes that make unproven claims."""
        core = self.replica.core
        if core.term > self._term and core.candidate is not None:
            self._term = core.term
            if self.terms.note(now_s, core.candidate):
                logger.warning("a node keeps starting new terms", extra={"peer": core.candidate})
        for node, count in core.unproven.items():
            new = count - self._claims_counted.get(node, 0)
            self._claims_counted[node] = count
            if new and self.claims.note(now_s, node, new):
                logger.warning(
                    "a node makes claims without a quorum's signatures", extra={"peer": node}
                )

    def executed(self, execution: Execution) -> None:
        """Compares the time of an executed block of the leader's term with its arrival time.

        Only executed blocks count: a leader may send, and later replace, blocks with any time. A
        node that does not vote yet is catching up, perhaps hardly faster than the blocks were made.
        So may a voter. For it a block has come when it hears that other members have executed it.
        """
        header = execution.header
        leadership = self._leader_elsewhere()
        came_us = self.replica.arrivals.take(header.height)
        heard_us = self._heard_of.take(header.height)
        if leadership is None or came_us is None or not execution.transactions:
            return
        if heard_us is not None and header.height <= self._agreed:
            came_us = min(came_us, heard_us)
        is_voter = self.replica.core.configuration.is_voter(self.node_id)
        if header.term == leadership[0] and is_voter:
            max_lag_us = self.replica.limits().max_clock_lead_us
            if self.clock.look(came_us, leadership, header.time_us, max_lag_us):
                logger.warning(
                    "the leader backdates its blocks",
                    extra={"reason": self.clock.against(leadership)},
                )

    def call(self) -> None:
        """Calls against the current leader for a while, on the operator's request."""
        leadership = self._leader_elsewhere()
        if leadership is not None:
            logger.info("the operator called for another leader", extra={"leader": leadership[1]})
            self._operator_call = leadership, self.now_s() + _OPERATORS_CALL_S
            self.look()

    def received(self, caller: NodeId, call: LeadershipCall) -> None:
        """Records another node's call against the current leader, or any call if there is none.

        Other calls are dropped; their senders repeat them. Storing one would overwrite the call
        that was already logged.
        """
        against = (call.term, call.leader_id)
        now_s = self.now_s()
        if against == (0, caller):
            self._unled.note(caller, _UNLED, now_s)
        leadership = self.replica.leadership
        if not call.term or leadership not in (None, against):
            return
        if leadership and caller not in self.calls.against(against, now_s):
            logger.warning(
                "a node called for another leader", extra={"caller": caller, "leader": against[1]}
            )
        self.calls.note(caller, against, now_s)
        self._act()

    def callers(self) -> frozenset[NodeId]:
        """Returns the nodes that call against the current leader."""
        now_s = self.now_s()
        others = self.calls.against(self.replica.leadership, now_s)
        return others | {self.node_id} if self._is_calling(now_s) else others

    def warnings(self) -> list[str]:
        """Returns warnings for the operator, a sentence each."""
        callers = sorted(self.callers())
        leadership = self.replica.leadership
        if withheld := self._withheld():
            warnings = [withheld]  # it explains why nothing is ordered here
        else:
            warnings = [self.alarm.standing.sentence] if self.alarm.standing else []
        warnings += filter(None, [self.alarm.shared, self.clock.against(leadership)])
        warnings += self._about_heads()
        warnings += [
            f"{node} began {times} terms within 5 minutes: it cannot hear the leaders, or disturbs"
            " them. If writes are affected, see docs/operations/hostile-member.md."
            for node, times in self.terms.standing(self.now_s()).items()
        ]
        warnings += [
            f"{node} repeatedly claims terms, votes or leadership without the signatures of a"
            " quorum. Its claims are ignored."
            for node in self.claims.standing(self.now_s())
        ]
        warnings += [
            f"{node} voted for two leaders in one term: it lies, or its disk lost a vote."
            for node in sorted(self.replica.core.double_voters)
        ]
        if callers and leadership:
            warnings.append(
                f"Nodes calling to replace leader {leadership[1]}: {', '.join(callers)}."
            )
        for node, ticks in self.replica.bans.banned.items():
            left_s = ticks * self.replica.tick_s
            warnings.append(
                f"A majority called to replace leader {node}: while others lead, this node"
                f" does not let it lead for another {left_s:.0f} s."
            )
        return warnings

    def _withheld(self) -> str:
        """Returns a warning if the leader's blocks are withheld; otherwise an empty string."""
        withheld = self.replica.withheld
        if withheld is None or withheld.leadership != self.replica.leadership:
            return ""
        _, leader = withheld.leadership
        by = f"{withheld.ahead_us / 1e6:.0f} s ahead of {self.replica.clock.source()}"
        return f"{leader} leads and dates its blocks {by}: this node holds them back until then."

    def _echo_calls(self, now_s: float) -> None:
        """Echoes each call to its sender while this node has no leader.

        Otherwise a leader that sends heartbeats to only a few nodes could block every election:
        those few are no majority, and the others have no leader to call against.
        """
        if self.replica.leadership is not None or not self.replica.bans.leaderless:
            return
        peers = self.replica.transport.peers
        for caller, (term, leader) in self.calls.standing(now_s).items():
            if caller in peers:
                peers[caller].call_leadership(LeadershipCall(term=term, leader_id=leader))

    def _act(self) -> None:
        """Hands over leadership, or leaves the leader, once a majority calls for that."""
        callers = self.callers()
        leadership = self.replica.leadership
        core = self.replica.core
        if leadership is None or not enough(core.configuration, callers):
            return
        if self.replica.leads and core.transferee is None:
            logger.warning(
                "transferring leadership: a majority called for another leader",
                extra={"callers": sorted(callers)},
            )
            self.replica.transfer_leadership()
        elif self.node_id in callers:
            logger.warning("stopped following the leader", extra={"callers": sorted(callers)})
            _, leader = leadership
            self.alarm.begin_anew(leader)
            self.replica.ban(NodeId(leader))

    def _is_calling(self, now_s: float) -> bool:
        leadership = self._leader_elsewhere()
        if leadership is None:
            return False
        alarms = self.alarm.standing, self.clock.against(leadership), self._about_heads()
        if any(alarms) or self._leads_too_few(now_s):
            return True
        return (
            self._operator_call is not None
            and self._operator_call[0] == leadership
            and now_s < self._operator_call[1]
        )

    def _leads_too_few(self, now_s: float) -> bool:
        """Returns whether too few voters hear this leader for it to commit anything.

        No transaction need reach this node meanwhile: a client cannot learn then what is private.
        """
        is_settled = now_s - self._looked_since_s >= 2 * _COUNTS_S  # older complaints have lapsed
        if self._looked_at != self.replica.leadership or not is_settled:
            return False
        configuration = self.replica.core.configuration
        unled = self._unled.against(_UNLED, now_s)
        others = {*configuration.voters, *configuration.outgoing} - unled
        return bool(unled) and not enough(configuration, others)

    def _leader_elsewhere(self) -> Leadership | None:
        return None if self.replica.leads else self.replica.leadership

    def _send_call(self) -> None:
        term, leader = self._leader_elsewhere() or (0, self.node_id)
        for peer in self.replica.transport.peers.values():
            peer.call_leadership(LeadershipCall(term=term, leader_id=leader))

    async def _share_transaction(self, alarm: Alarm) -> None:
        """Sends the delayed transaction to every node, so that each can observe the delay.

        It is sent to all at once: a silent peer must not delay this node's call.
        """
        peers = self.replica.transport.peers.values()
        others = [p for p in peers if p.connected and p.node_id != alarm.leadership[1]]
        await asyncio.gather(*(_forward(peer, alarm.pending) for peer in others))


async def _forward(peer: Peer, pending: Pending) -> None:
    try:
        await peer.forward([pending.raw])
    except LedgerError as error:
        fields = {"peer": peer.node_id, "reason": error.detail}
        logger.warning("cannot forward an overdue transaction to a peer", extra=fields)

"""Leadership transfer (dissertation, 3.10): stop proposals, catch up, send TimeoutNow."""

from twinledger.consensus.core import Core
from twinledger.consensus.errors import NotLeader, TransferRefused
from twinledger.consensus.messages import TimeoutNow
from twinledger.consensus.quorum_proof import Statement, statement
from twinledger.consensus.transitions import latency
from twinledger.consensus.types import LEADER, NodeId, Term


def begin(core: Core, to: NodeId) -> None:
    """Begins a transfer. Repeating it for the same node changes nothing."""
    if core.role is not LEADER:
        raise NotLeader(core.leader)
    if to not in core.peers or not core.configuration.is_voter(to):
        raise TransferRefused(f"{to} is not another voter")
    if core.transferee != to:
        core.transferee, core.transfer_elapsed = to, 0
        hand_over_if_caught_up(core)


def hand_over_if_caught_up(core: Core) -> None:
    """Sends TimeoutNow to the target once it holds our whole log."""
    target = core.transferee
    if target is not None and core.peers[target].match == core.log.last_index:
        core.send(timeout_now(core, target))


def timeout_now(core: Core, successor: NodeId) -> TimeoutNow:
    """Returns the signed TimeoutNow that makes a voter campaign and the others grant pre-votes."""
    signed = statement(Statement.SUCCESSOR, Term(core.term + 1), successor)
    return TimeoutNow(core.node, successor, core.term, core.signatures.sign(signed))


def tick(core: Core) -> None:
    """Aborts a transfer that takes too long, so that proposals are accepted again.

    Three round trips are allowed: one to catch up, one for the pre-votes, and one for TimeoutNow
    and the target's first message as a candidate. The target would lack any entry proposed before
    that message arrives.
    """
    if core.transferee is not None:
        core.transfer_elapsed += 1
        if core.transfer_elapsed >= latency.timeout_for(core, core.transferee, round_trips=3):
            core.transferee = None

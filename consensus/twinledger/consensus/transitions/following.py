"""The follower's side of replication: check first, then append, then acknowledge what was sent."""

from itertools import pairwise
from typing import Final

from twinledger.consensus.core import Core, Reason
from twinledger.consensus.messages import (
    Append,
    AppendAccepted,
    AppendRejected,
    Heartbeat,
    HeartbeatResponse,
)
from twinledger.consensus.quorum_proof import QuorumProof
from twinledger.consensus.transitions import committing, membership, proof_checks, roles
from twinledger.consensus.types import CONFIGURATION, Entry, Index, NodeId, Term, Verdict

_SLACK_BYTES: Final = 64 << 10
"""Allowance for entries that a leader appends despite its limit: no-ops and configurations."""


def accept_leader(core: Core, sender: NodeId, votes: QuorumProof | None = None) -> bool:
    """Accepts the sender as leader of this term if it was elected. Its votes are needed once."""
    if core.refused_leader == sender:
        core.drop(Reason.REFUSED_LEADER)
        return False
    if core.leader not in (None, sender) or core.refused_leader is not None:
        core.drop(Reason.SECOND_LEADER)
        if votes is not None and core.proof is not None:
            core.double_voters |= proof_checks.double_voters(core, sender, core.proof, votes)
        return False
    if core.leader is None:
        if core.elected != sender and not _accept_votes(core, sender, votes):
            core.drop_unproven(Reason.UNPROVEN_LEADER, sender)
            return False
        roles.become_follower(core, sender)
    core.election_elapsed = 0
    core.followed_at = core.now
    roles.forget_candidates(core, sender)
    core.yielded.clear()
    if not core.few_signed:
        core.sticky_until = core.now + core.election_ticks
    return True


def _accept_votes(core: Core, sender: NodeId, votes: QuorumProof | None) -> bool:
    """Returns whether a quorum voted for the sender in this term, and if so stores the proof.

    The sender need not present it again, even after a restart, when the keys that signed may no
    longer be valid.
    """
    if votes is None or not votes.elected:
        return False
    if (votes.candidate, votes.term) != (sender, core.term):
        return False
    if proof_checks.is_valid(core, sender, votes):
        core.proof, core.unsaved = votes, True
        return True
    return False


def on_heartbeat(core: Core, message: Heartbeat) -> None:
    """Handles a heartbeat, whose commit index never exceeds what we have acknowledged."""
    if message.commit > core.log.last_index:
        core.drop(Reason.IMPOSSIBLE_INDEX)
        return
    if accept_leader(core, message.sender, message.proof):
        committing.raise_to(core, message.commit)
        core.send(HeartbeatResponse(core.node, message.sender, core.term, message.round))


def on_append(core: Core, message: Append) -> None:
    """Accepts the entries if they continue our log (dissertation, section 3.5)."""
    if not accept_leader(core, message.sender):
        return
    log, previous = core.log, message.previous_index
    if previous < log.first_index - 1:
        # Compacted away here, therefore committed: every leader from now on holds it.
        acknowledge(core, log.commit)
    elif log.matches(previous, message.previous_term, message.previous_hash):
        _accept(core, message)
    elif previous > log.commit:
        _reject(core, message)
    else:
        core.drop(Reason.CONTENT_DIFFERS)


def _accept(core: Core, message: Append) -> None:
    """Appends the new entries, advances the commit index and acknowledges them."""
    position = core.log.first_conflict(message.entries)
    new = message.entries[position:]
    if new and new[0].index <= core.log.commit:
        # Two committed histories: no response can repair that, and the operator must see it.
        core.drop(Reason.CONTENT_DIFFERS)
        return
    end = _append_new(core, message, new)
    if core.leader == message.sender:
        committing.raise_to(core, min(message.commit, end))
        withdraw_reached_offer(core)
        acknowledge(core, end)


def withdraw_reached_offer(core: Core) -> None:
    """Drops the offered snapshot if our log now contains the entry at which it ends.

    That entry is committed. Installing the snapshot now would discard later entries that we have
    acknowledged.
    """
    offered = core.offered.snapshot if core.offered is not None else None
    if offered is not None and core.log.matches(offered.index, offered.term, offered.hash):
        committing.raise_to(core, offered.index)


def acknowledge(core: Core, index: Index) -> None:
    """Acknowledges up to the end of the message's entries, never to the end of our log."""
    if core.leader is not None:
        core.send_after_sync(AppendAccepted(core.node, core.leader, core.term, index))


def _reject(core: Core, message: Append) -> None:
    """Rejects an Append, with a hint: our last entry whose term is not above `previous_term`.

    If the terms agree and only the contents differ, the only safe hint is the commit index.
    """
    log = core.log
    previous = message.previous_index
    if log.term(previous) == message.previous_term:
        core.drop(Reason.CONTENT_DIFFERS)
        hint = log.commit
    else:
        hint = log.last_index_of_term_at_most(message.previous_term, min(previous, log.last_index))
    hint_term = log.term(hint) or Term(0)
    core.send(AppendRejected(core.node, message.sender, core.term, previous, hint, hint_term))


def _append_new(core: Core, message: Append, new: tuple[Entry, ...]) -> Index:
    """Appends the new entries, truncating only on conflict. Returns the last matching index."""
    end = Index(message.previous_index + len(message.entries) - len(new))
    for start, stop in _runs(new):
        run = new[start:stop]
        if core.uncommitted_bytes > 2 * core.settings.max_uncommitted_bytes + _SLACK_BYTES:
            core.drop(Reason.TOO_MUCH_UNCOMMITTED)
            break
        if run[0].kind is CONFIGURATION and not _judge(core, message, run[0]):
            break
        _replace_tail(core, run)
        end = run[-1].index
    return end


def _runs(entries: tuple[Entry, ...]) -> list[tuple[int, int]]:
    """Splits before and after every configuration entry, so that each is judged in its turn."""
    cuts = [0]
    for position, entry in enumerate(entries):
        if entry.kind is CONFIGURATION:
            cuts += [position, position + 1]
    cuts.append(len(entries))
    return [(start, stop) for start, stop in pairwise(cuts) if start < stop]


def _replace_tail(core: Core, entries: tuple[Entry, ...]) -> None:
    """Appends entries, first truncating our log from the first of their indexes."""
    if entries[0].index <= core.log.last_index:
        core.log.truncate(entries[0].index)
        core.outbox.supersede(entries[0].index)
        membership.forget_truncated(core)
    core.log.append(entries)
    core.uncommitted_bytes += sum(entry.size for entry in entries)
    for entry in entries:
        if entry.kind is CONFIGURATION:
            membership.adopt(core, entry)


def _judge(core: Core, message: Append, entry: Entry) -> bool:
    """Returns whether this configuration entry may be appended now.

    First commits the entries before it, as far as the leader's commit index allows: the warrant
    must be known here to be committed, and that commit index must be stored with the entry.
    """
    committing.raise_to(core, min(message.commit, Index(entry.index - 1)))
    verdict = membership.judge(core, entry)
    if verdict is Verdict.REFUSE:
        core.drop(Reason.CONFIGURATION_REFUSED)
        roles.refuse_leader(core, message.sender)
    elif verdict is Verdict.WAIT:
        core.drop(Reason.CONFIGURATION_WAITS)
    return verdict is Verdict.ACCEPT

"""Verification of the signatures that peers present: quorum proofs and leadership transfers."""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.messages import PreVoteRequest
from twinledger.consensus.quorum import WON
from twinledger.consensus.quorum_proof import QuorumProof, Statement, statement
from twinledger.consensus.types import LEADER, NodeId

_BEHIND_AFTER = 50
"""Election timeouts without a leader after which a node assumes that its configuration is stale.

The number is high because from then on fewer signers than a quorum can lead this node, and a liar
soon finds one honest node to sign for it.
"""


def is_valid(core: Core, sender: NodeId, proof: QuorumProof) -> bool:
    """Returns whether a quorum signed this proof, as far as this node can know.

    Verification is expensive. After an invalid proof, further proofs of the same sender are
    rejected unchecked for one election timeout.
    """
    if proof == core.proof:
        return True
    if core.now < core.unchecked_until.get(sender, 0):
        return False
    signers = _signers(core, proof)
    few = not _are_quorum(core, signers)
    if few and not _suffice_when_behind(core, signers, elected=proof.elected):
        _suspend_checks(core, sender)
        return False
    core.few_signed = few
    return True


def recheck(core: Core) -> None:
    """Checks again, under a newer configuration, whether a quorum signed this node's proof."""
    if core.few_signed and core.proof is not None:
        core.few_signed = not _are_quorum(core, _signers(core, core.proof))


def has_votes(core: Core) -> bool:
    """Returns whether this leader's votes still make a quorum for a node that has not seen them."""
    signers = _signers(core, core.proof) if core.proof is not None else {}
    configuration = core.configuration
    return quorum.joint_vote(configuration.voters, configuration.outgoing, signers) is WON


def double_voters(
    core: Core, sender: NodeId, ours: QuorumProof, theirs: QuorumProof
) -> set[NodeId]:
    """Returns the nodes that voted for two leaders in one term, which no honest node does."""
    same_term = ours.elected and theirs.elected and ours.term == theirs.term
    suspended = core.now < core.unchecked_until.get(sender, 0)
    if not same_term or ours.candidate == theirs.candidate or suspended:
        return set()
    both = _signers(core, ours).keys() & _signers(core, theirs).keys()
    if not both:
        _suspend_checks(core, sender)
    return both


def _signers(core: Core, proof: QuorumProof) -> dict[NodeId, bool]:
    signed, verify = proof.statement, core.signatures.verify
    return {node: True for node, signature in proof.signatures if verify(node, signed, signature)}


def is_successor(core: Core, request: PreVoteRequest) -> bool:
    """Returns whether the current leader has chosen the sender to lead the next term."""
    sender = request.sender
    if not request.transfer_signature or core.leader is None or request.term != core.term + 1:
        return False
    if core.now < core.unchecked_until.get(sender, 0):
        return False
    signed = statement(Statement.SUCCESSOR, request.term, sender)
    if core.signatures.verify(core.leader, signed, request.transfer_signature):
        return True
    _suspend_checks(core, sender)
    return False


def _suspend_checks(core: Core, sender: NodeId) -> None:
    core.unchecked_until[sender] = core.now + core.election_ticks


def _are_quorum(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Returns whether the signers are a quorum of a configuration that may be in force.

    That includes the configuration in which all learners, maybe this node too, have been promoted.
    """
    newest = core.configuration
    promoted = (*newest.voters, *newest.learners)
    return (
        _are_quorum_sized(core, signers)
        or _are_initial_quorum(core, signers)
        or (not newest.joint and quorum.majority_vote(promoted, signers) is WON)
        or any(
            quorum.joint_vote(configuration.voters, configuration.outgoing, signers) is WON
            for _, configuration in core.configurations
        )
    )


def _are_initial_quorum(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Returns whether the signers are a quorum of `initial_voters`, while this node is no voter."""
    voters = core.settings.initial_voters
    begins = bool(voters) and not core.configuration.is_voter(core.node)
    return begins and quorum.majority_vote(voters, signers) is WON


def _are_quorum_sized(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Returns whether the signers are as many as a quorum, counting voters not yet known here.

    The ledger names joining nodes before the log makes them voters. At least one signer must belong
    to the owner of a known voter: otherwise, in a cluster with a single voter, the first newcomer
    could lead by its own signature.
    """
    newest, owner = core.configuration, core.signatures.owner
    voting = {owner(node) for node in signers if node not in newest.learners}
    known = voting.intersection(map(owner, newest.voters))
    return not newest.joint and bool(known) and len(voting) >= quorum.majority(len(newest.voters))


def _suffice_when_behind(core: Core, signers: dict[NodeId, bool], *, elected: bool) -> bool:
    """Returns whether a node that may be behind trusts these signers though they are no quorum.

    The others may run under a configuration that has not reached this node, so that no quorum it
    knows will ever sign. It then trusts more signers than may lie (fewer than a third of the
    members, but at least one), so one of them is honest.

    Only votes count, because an honest node votes only after a quorum that it knows granted
    pre-votes. A pre-vote says no more than that its signer hears no leader, and this node's own
    signature adds nothing to what it knows. Without these two rules one liar could lead the nodes
    that are up, however long the others are away, and make them commit entries that the others
    never will. With `follow_few` any two members are enough.
    """
    silent = (core.now - core.followed_at) / core.election_ticks
    if core.role is LEADER or silent <= _BEHIND_AFTER:
        return False
    owner = core.signatures.owner
    owners = set(map(owner, signers))
    liars = 1
    if not core.settings.follow_few:
        if not elected:
            return False
        owners.discard(owner(core.node))
        liars = max(1, (len(core.configuration.voters) - 1) // 3)
    return len(owners) > liars

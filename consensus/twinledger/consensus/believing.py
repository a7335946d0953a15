"""Whether what a peer shows holds: mandates, and a leader's order to its successor."""

from twinledger.consensus import quorum
from twinledger.consensus.core import Core
from twinledger.consensus.mandate import Mandate, Statement, statement
from twinledger.consensus.messages import PreVoteRequest
from twinledger.consensus.quorum import WON
from twinledger.consensus.types import LEADER, NodeId

_BEHIND_AFTER = 50
"""Election timeouts without a leader after which a node takes it that it is behind the others.

Many, for from then on a few signers lead it, and a liar soon finds one honest node to sign for it.
"""


def holds(core: Core, sender: NodeId, mandate: Mandate) -> bool:
    """Whether a quorum signed this mandate, as far as can be known here.

    Checking takes some time, so that after a mandate that does not hold no other one of that sender
    is looked at for an election timeout.
    """
    if mandate == core.mandate:
        return True
    if core.now < core.doubted.get(sender, 0):
        return False
    signers = _signers(core, mandate)
    few = not _are_quorum(core, signers)
    if few and not _are_enough(core, signers, elected=mandate.elected):
        _doubt(core, sender)
        return False
    core.few_signed = few
    return True


def settle(core: Core) -> None:
    """Look again whether a quorum signed this node's mandate: it knows a newer configuration."""
    if core.few_signed and core.mandate is not None:
        core.few_signed = not _are_quorum(core, _signers(core, core.mandate))


def has_votes(core: Core) -> bool:
    """Whether this leader can still show the votes of a quorum to who has not seen any."""
    signers = _signers(core, core.mandate) if core.mandate is not None else {}
    configuration = core.configuration
    return quorum.joint_vote(configuration.voters, configuration.outgoing, signers) is WON


def signed_both(core: Core, sender: NodeId, known: Mandate, shown: Mandate) -> set[NodeId]:
    """Return who signed the votes of two leaders of one term: no honest node does."""
    same_term = known.elected and shown.elected and known.term == shown.term
    doubted = core.now < core.doubted.get(sender, 0)
    if not same_term or known.candidate == shown.candidate or doubted:
        return set()
    both = _signers(core, known).keys() & _signers(core, shown).keys()
    if not both:
        _doubt(core, sender)
    return both


def _signers(core: Core, mandate: Mandate) -> dict[NodeId, bool]:
    signed, verify = mandate.statement, core.signatures.verify
    return {node: True for node, each in mandate.signatures if verify(node, signed, each)}


def is_successor(core: Core, request: PreVoteRequest) -> bool:
    """Whether the leader we follow, or are, wants the sender to lead the next term."""
    sender = request.sender
    if not request.order or core.leader is None or request.term != core.term + 1:
        return False
    if core.now < core.doubted.get(sender, 0):
        return False
    signed = statement(Statement.SUCCESSOR, request.term, sender)
    if core.signatures.verify(core.leader, signed, request.order):
        return True
    _doubt(core, sender)
    return False


def _doubt(core: Core, sender: NodeId) -> None:
    core.doubted[sender] = core.now + core.election_ticks


def _are_quorum(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Whether they are a quorum of a configuration that may be in force.

    That may be the one in which those who learn vote, this node among them.
    """
    newest = core.configuration
    promoted = (*newest.voters, *newest.learners)
    return (
        _are_as_many(core, signers)
        or _begin_anew(core, signers)
        or (not newest.joint and quorum.majority_vote(promoted, signers) is WON)
        or any(
            quorum.joint_vote(configuration.voters, configuration.outgoing, signers) is WON
            for _, configuration in core.configurations
        )
    )


def _begin_anew(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Whether they are a quorum of those whom this node begins with, and has no entry of yet."""
    voters = core.settings.begins_with
    begins = bool(voters) and not core.configuration.is_voter(core.node)
    return begins and quorum.majority_vote(voters, signers) is WON


def _are_as_many(core: Core, signers: dict[NodeId, bool]) -> bool:
    """Whether they are as many as a quorum, with nodes whose vote this one has not heard of yet.

    When others join, the ledger names them before the log has their votes. They are not heard
    alone: where only one votes, the first newcomer could lead by its own signature.
    """
    newest, owner = core.configuration, core.signatures.owner
    voting = {owner(node) for node in signers if node not in newest.learners}
    known = voting.intersection(map(owner, newest.voters))
    return not newest.joint and bool(known) and len(voting) >= quorum.majority(len(newest.voters))


def _are_enough(core: Core, signers: dict[NodeId, bool], *, elected: bool) -> bool:
    """Whether a node that may be behind believes them, though it knows no such quorum.

    Others may order by a configuration that has not come here, so that no quorum that is known here
    will ever show itself. One of the signers is honest: less than a third of the members lie, or
    one. But it says something only by a vote, for which a quorum that it knows consented. A consent
    says that it hears no leader, and this node's own signature nothing that it does not know.
    However long the others are away, one liar could else lead those who are up, and have them
    commit what the others never will. With `follow_few` any two members are enough.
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

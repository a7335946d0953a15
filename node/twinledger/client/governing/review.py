"""Reviews a change before it is proposed or voted on: its plan, its risks, and what it voids."""

from collections.abc import Collection

from twinledger.client.governing.removals import answering_nodes, removal_warnings
from twinledger.client.governing.risks import plan_warnings
from twinledger.client.governing.upgrades import Readiness, ask_readiness, upgrade_warnings
from twinledger.client.ledger import Ledger, session_of
from twinledger.client.plans.consequences.governance import check_removal
from twinledger.client.records.consortium import ConsortiumState
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import Plan
from twinledger.core.consortium.governance.proposals import HEIGHT_PASSED, Proposal, Status
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.wording.phrases import listing, noun


@frozen
class Review:
    """All that a member should know before it approves a change.

    Attributes:
        planned: The change's plan.
        answering: The nodes that are up.
        is_deciding: Whether one more approval passes it.
        voids: The numbers of the open proposals that could no longer pass after it.
        readiness: For a new protocol, the nodes that are ready for it.
        warnings: Its risks.
    """

    planned: Plan
    answering: Collection[NodeId]
    is_deciding: bool
    voids: list[int]
    readiness: Readiness | None
    warnings: list[Finding]


async def review(
    ledger: Ledger, now: ConsortiumState, planned: Plan, proposal: Proposal | None = None
) -> Review:
    """Reviews the plan of a proposal, or of a change that is not proposed yet."""
    change, answering = planned.change, await answering_nodes(ledger)
    further_votes = planned.approvals_needed - (proposal.approvals if proposal else 0) - 1
    warnings = [*plan_warnings(planned, answering), *await removal_warnings(ledger, change)]
    readiness = None
    if isinstance(change, ChangeProtocol):
        readiness = await ask_readiness(ledger, now.consortium, change.version)
        warnings += await upgrade_warnings(ledger, now, change, readiness, further_votes)
    others: list[Proposal] = []
    try:
        number = proposal.number if proposal else 0
        others = [each for each in await ledger.proposals() if each.number != number]
    except LedgerError as error:  # others' proposals must not keep a member from making its own
        text = f"It may void open proposals, which could not be read: {error.code}."
        warnings.append(Finding("NOT_CHECKED", text, Weight.NOTE))
    voids = sorted(each.number for each in now.voided_by(planned, others, ledger.now_us))
    if voids:
        when = "If it passes, it" if further_votes > 0 else "One more approval passes it, which"
        which = f"{noun(len(voids), 'proposal')} {listing(map(str, voids))}"
        warnings.append(Finding("PROPOSAL_VOIDED", f"{when} voids the open {which}."))
    return Review(planned, answering, further_votes <= 0, voids, readiness, warnings)


async def proposal_to_vote_on(
    ledger: Ledger, number: int, plan: bytes | None
) -> tuple[Proposal, ConsortiumState]:
    """Returns a proposal, and the newest state of the consortium.

    Raises:
        LedgerError: PROPOSAL_NOT_FOUND; PLAN_CHANGED if `plan` is given, and not the proposal's.
    """
    proposals, now = await ledger.proposals(), await ledger.consortium(allow_uncertified=True)
    proposal = next((each for each in proposals if each.number == number), None)
    if proposal is None:
        raise LedgerError(Code.PROPOSAL_NOT_FOUND, f"{number}, {now.basis}")
    if plan not in (None, proposal.plan):
        raise LedgerError(Code.PLAN_CHANGED, f"the plan of {number} is {proposal.plan.hex()}")
    return proposal, now


async def check_approval(
    ledger: Ledger, proposal: Proposal, now: ConsortiumState, *, force: bool = False
) -> Review | None:
    """Refuses an approval that is useless or would stop the ledger, and else reviews it.

    Returns None for a proposal that is closed: the ledger says why a vote counts no more.
    """
    status = now.status_of(proposal, ledger.now_us)
    if status not in (Status.OPEN, HEIGHT_PASSED) or now.protocol is None:
        return None
    planned = now.plan_of(proposal)
    await check_removal(session_of(ledger), planned)
    reviewed = await review(ledger, now, planned, proposal)
    if reviewed.readiness and reviewed.is_deciding and not force:
        reviewed.readiness.require_enough()
    return reviewed

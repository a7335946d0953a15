"""`ledger.governance`: reviews and prepares the changes to the consortium and to its nodes."""

from dataclasses import replace

from twinledger.client import operations
from twinledger.client.content.contents import Contents
from twinledger.client.governing import moves, removals, risks, upgrades
from twinledger.client.governing.allowances import MemberUse, Prove, read_uses
from twinledger.client.governing.review import Activation, Ballot, ChangeReview, NodeChange
from twinledger.client.governing.upgrades import FILLER_BLOCKS, Readiness
from twinledger.client.operations import Operation
from twinledger.client.plans.consequences.governance import (
    answering_in,
    check_removal,
    with_join_file,
    with_node_changed,
)
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.reading.past import Past
from twinledger.client.reading.single_node import read_consortium, read_status
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.records.evidence import check_for_chain
from twinledger.consensus import NodeId
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.governance.changes import Change as ProposedChange
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import Plan
from twinledger.core.consortium.governance.proposals import HEIGHT_PASSED, Proposal, Status
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.consortium.members import Consortium
from twinledger.core.consortium.operations.nodes import endorse_witness
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.proofs.wording.phrases import listing, noun
from twinledger.system.arguments.checking import checked_methods
from twinledger.system.arguments.forms import Count
from twinledger.system.node_addresses import node_faults


@checked_methods
class Governance:
    """The consortium's own affairs, as `ledger.governance`.

    Only `activate` writes. The other calls read and check, so that a person can see the result
    before its operation goes to `Ledger.submit` or `Approvals.ask`.
    """

    def __init__(self, writer: Writer, past: Past, content: Contents, prove: Prove) -> None:
        self._writer = writer
        self._session = writer.session
        self._reads = writer.reads
        self._past = past
        self._content = content
        self._prove = prove

    async def review(self, change: ProposedChange) -> ChangeReview:
        """Plans a change on the newest state, and finds its risks.

        For a `ChangeProtocol` with the height 0 it chooses a height that leaves about three days to
        vote, at the recent rate of blocks.

        Raises:
            LedgerError: the error that proposing the change would cause.
        """
        state = await self._newest_state()
        if isinstance(change, ChangeProtocol) and change.activation_height == 0:
            height = await upgrades.suggest_height(self._session, self._past, state, change.version)
            review = await self._review(state, state.plan(ChangeProtocol(change.version, height)))
            return replace(review, height_is_suggested=True)
        return await self._review(state, state.plan(change))

    async def prepare_proposal(
        self, review: ChangeReview, *, reason: str = "", force: bool = False
    ) -> Operation:
        """Returns the operation that proposes and approves exactly the plan of a review.

        Raises:
            LedgerError: QUORUM_IMPOSSIBLE for a removal that too few nodes could certify;
                NODES_NOT_READY, unless with `force`, for a protocol that would stop the ledger.
        """
        await check_removal(self._session, review.planned)
        # Whoever names a height may mean to upgrade the nodes until then, and is only warned.
        must_be_ready = review.height_is_suggested or review.is_deciding
        if review.readiness and must_be_ready and not force:
            review.readiness.require_enough()
        return operations.propose(review.planned.ground, review.planned.change, reason=reason)

    async def ballot(self, number: int, *, plan: bytes | None = None) -> Ballot:
        """Returns a proposal with the newest state of the consortium.

        Raises:
            LedgerError: PROPOSAL_NOT_FOUND; PLAN_CHANGED if it has another plan than `plan`.
        """
        proposals = await self._reads.proposals(None)
        state = await self._newest_state()
        for proposal in proposals:
            if proposal.number != number:
                continue
            if plan not in (None, proposal.plan):
                detail = f"the plan of {number} is {proposal.plan.hex()}"
                raise LedgerError(Code.PLAN_CHANGED, detail)
            return Ballot(proposal, state, self._session.time.now_us)
        raise LedgerError(Code.PROPOSAL_NOT_FOUND, f"{number}, {state.basis}")

    async def review_ballot(self, ballot: Ballot) -> ChangeReview | None:
        """Reviews the change of an open proposal; returns None if no vote counts any more."""
        if ballot.status != Status.OPEN:
            return None
        planned = ballot.state.plan_of(ballot.proposal)
        return await self._review(ballot.state, planned, ballot.proposal)

    async def check_approval(self, ballot: Ballot, *, force: bool = False) -> ChangeReview | None:
        """Refuses an approval that is useless or would stop the ledger, and else reviews it.

        Call it before submitting `operations.vote`. It returns None for a closed proposal, of which
        the ledger itself says why a vote counts no more.

        Raises:
            LedgerError: as `prepare_proposal` does; PROTOCOL_NOT_LATER if the height has passed.
        """
        if ballot.status not in (Status.OPEN, HEIGHT_PASSED) or ballot.state.protocol is None:
            return None
        planned = ballot.state.plan_of(ballot.proposal)
        await check_removal(self._session, planned)
        review = await self._review(ballot.state, planned, ballot.proposal)
        if review.readiness and review.is_deciding and not force:
            review.readiness.require_enough()
        return review

    async def readiness(self, version: int) -> Readiness:
        """Asks every member's node whether it executes a protocol version."""
        state = await self._newest_state()
        return await upgrades.ask_readiness(self._session, state.consortium, version)

    async def activate(
        self, *, blocks_max: Count = FILLER_BLOCKS, force: bool = False
    ) -> Activation:
        """Makes at most `blocks_max` blocks, up to the first block of the agreed protocol.

        A ledger makes blocks only for transactions, so an idle one never gets there. Each of these
        blocks holds one transaction that is rejected and changes nothing.

        Raises:
            LedgerError: NODES_NOT_READY, unless with `force`, if the ledger would stop there;
                PROTOCOL_TOO_OLD if the members never agreed on a newer protocol.
        """
        state = await self._newest_state()
        protocol = state.protocol or GENESIS_PROTOCOL
        height = max(state.height, await self._session.linearize(None))
        if protocol == GENESIS_PROTOCOL:
            raise LedgerError(Code.PROTOCOL_TOO_OLD, "no newer one is agreed on")
        if height < protocol.activation_height and not force:
            nodes = await upgrades.ask_readiness(self._session, state.consortium, protocol.version)
            nodes.require_enough()
        until = protocol.activation_height
        return Activation(
            protocol, await upgrades.fill_blocks(self._writer, height, until, blocks_max)
        )

    async def allowances(self) -> list[MemberUse]:
        """Returns how much each member may write in a day, and has written.

        It is for admins and auditors. Where the members have voted for no allowance, it returns the
        default of the node that is asked.
        """
        return await read_uses(self._session, self._reads, self._prove)

    async def prepare_move(
        self,
        node_id: str,
        *,
        peer_address: str | None = None,
        client_address: str | None = None,
        force: bool = False,
    ) -> NodeChange:
        """Checks new addresses for a node against the records, and tries who answers there.

        Raises:
            LedgerError: ADDRESS_UNUSABLE, unless with `force`, if another node, a service or the
                node's other port has one of them.
        """
        operation = operations.update_node(
            node_id, peer_address=peer_address, client_address=client_address
        )
        # An unverified answer is enough, and it is there even while addresses keep the nodes apart.
        state = await self._session.read(read_consortium)
        after = with_node_changed(state.consortium, operation)
        profile = self._session.profile
        uses_tls = profile is not None and not profile.insecure
        warnings = await moves.check_move(state.consortium, after, uses_tls=uses_tls, force=force)
        return _node_change(operation, node_id, state, after, warnings)

    async def prepare_replacement(
        self, node_id: str, join_file: bytes, *, force: bool = False
    ) -> NodeChange:
        """Checks the replacement of a node by that of a join file, and endorses its witness key.

        Raises:
            LedgerError: ADDRESS_UNUSABLE, unless with `force`; JOIN_INVALID; NODE_NOT_FOUND.
        """
        file = JoinFile.parse(join_file)
        (successor,) = file.member.nodes
        state = await self._newest_state()
        answering = await self._answering_nodes()
        before = state.consortium
        after = with_join_file(state.consortium, file)
        if (faults := node_faults(before, after)) and not force:
            raise LedgerError(Code.ADDRESS_UNUSABLE, "; ".join(faults))
        warnings = risks.replacement_warnings(before, NodeId(node_id), successor.node_id, answering)
        warnings += await removals.replaced_content_warnings(
            self._session, self._content, file.member.name
        )
        endorsement = endorse_witness(
            before,
            self._session.chain_id,
            self._writer.sender.signer(),
            NodeId(node_id),
            successor.witness_key,
            successor.node_id,
        )
        operation = operations.replace_node(node_id, file.raw, endorsement)
        return _node_change(operation, node_id, state, after, warnings)

    def prepare_evidence(self, evidence: bytes) -> Operation:
        """Returns the operation that disqualifies a witness key which signed two histories.

        Raises:
            LedgerError: EVIDENCE_INVALID, also for evidence about another ledger.
        """
        check_for_chain(evidence, self._session.chain_id)
        return operations.submit_evidence(evidence)

    async def certifying_warnings(self) -> list[Finding]:
        """Returns a warning if one node sees too few others to certify; none if it cannot tell."""
        warnings: list[Finding] = []
        async with best_effort(self._session, None):
            state = await self._session.read(read_consortium)
            warnings += risks.certifying_warnings(state.consortium, await self._answering_nodes())
        return warnings

    async def _newest_state(self) -> ConsortiumState:
        """Members must be able to plan the very change that restores certification."""
        return await self._reads.consortium(None, allow_uncertified=True)

    async def _answering_nodes(self) -> frozenset[NodeId]:
        return answering_in(await self._session.ask(read_status, None))

    async def _review(
        self, state: ConsortiumState, planned: Plan, proposal: Proposal | None = None
    ) -> ChangeReview:
        change = planned.change
        answering = await self._answering_nodes()
        earlier_approvals = proposal.approvals if proposal else 0
        further_votes = planned.approvals_needed - earlier_approvals - 1
        warnings = await removals.removal_warnings(self._session, self._content, change)
        readiness = None
        if isinstance(change, ChangeProtocol):
            readiness = await upgrades.ask_readiness(
                self._session, state.consortium, change.version
            )
            warnings += await upgrades.upgrade_warnings(
                self._session, self._past, state, change, readiness, further_votes
            )
        try:
            voids = await self._voided_by(state, planned, proposal)
        except LedgerError as error:  # others' proposals must not keep a member from making its own
            voids = []
            text = f"It may void open proposals, which could not be read: {error.code}."
            warnings.append(Finding("NOT_CHECKED", text, Weight.NOTE))
        is_deciding = further_votes <= 0
        if voids:
            when = "One more approval passes it, which" if is_deciding else "If it passes, it"
            which = f"{noun(len(voids), 'proposal')} {listing(map(str, voids))}"
            warnings.append(Finding("PROPOSAL_VOIDED", f"{when} voids the open {which}."))
        of_plan = risks.plan_warnings(planned, answering)
        return ChangeReview(
            state, planned, answering, is_deciding, voids, readiness, of_plan, warnings
        )

    async def _voided_by(
        self, state: ConsortiumState, planned: Plan, own: Proposal | None
    ) -> list[int]:
        """Returns the numbers of the other open proposals that a change would end."""
        proposals = await self._reads.proposals(None)
        others = [other for other in proposals if own is None or other.number != own.number]
        voided = state.voided_by(planned, others, self._session.time.now_us)
        return sorted(proposal.number for proposal in voided)


def _node_change(
    operation: Operation,
    node_id: str,
    state: ConsortiumState,
    after: Consortium,
    warnings: list[Finding],
) -> NodeChange:
    before = state.consortium
    previous = next((node for _, node in before.nodes if node.node_id == node_id), None)
    return NodeChange(operation, state, previous, warnings, bool(node_faults(after, before)))

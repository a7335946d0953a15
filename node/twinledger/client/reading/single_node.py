"""Calls that ask one node one question, without retries and without proofs.

Each takes the node and a timeout in seconds, so it can be passed to `Session.read` or `ask_all`.
"""

from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING, Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.records.chain import Block
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.wire import request
from twinledger.core.consortium.governance.proposals import Proposal
from twinledger.core.ledger import names
from twinledger.core.ledger.deferred import deferred
from twinledger.system.node_status import NodeStatus
from twinledger.v1 import consortium_service_pb2, ledger_service_pb2, operator_service_pb2
from twinledger.v1.ledger_service_pb2 import ProveRequest, ProveTwinsRequest, TwinClaim
from twinledger.v1.twin_service_pb2 import GetTwinRequest, GetTwinResponse, GetTwinsRequest

if TYPE_CHECKING:
    from twinledger.client.records import evidence as evidence_records
else:
    evidence_records = deferred("twinledger.client.records.evidence")

PROPOSALS_MAX: Final = 1_000


async def ask_consortium(
    node: RemoteNode, seconds: float
) -> consortium_service_pb2.GetConsortiumResponse:
    """Returns a node's raw answer about the consortium, which also names the chain and its time."""
    request = consortium_service_pb2.GetConsortiumRequest()
    return await node.consortium.GetConsortium(request, timeout=seconds)


async def read_consortium(node: RemoteNode, seconds: float) -> ConsortiumState:
    """Returns the consortium as one node reports it."""
    return ConsortiumState.from_message(await ask_consortium(node, seconds), node.endpoint.name)


async def read_proposals(node: RemoteNode, seconds: float) -> tuple[int, list[Proposal]]:
    """Returns a node's height and the newest proposals, at most a thousand, newest first."""
    request = consortium_service_pb2.ListProposalsRequest(page_size=PROPOSALS_MAX)
    response = await node.consortium.ListProposals(request, timeout=seconds)
    proposals = [Proposal.decode(record.number, record.record) for record in response.proposals]
    for proposal in proposals:
        # A vote signs the change but not its proposer: a crafted name must not hide the change.
        names.identity(proposal.proposer)
    return response.height, proposals


async def read_height_at(node: RemoteNode, seconds: float, time_us: int) -> int:
    """Returns the height of the last block at or before a time."""
    message = request(ledger_service_pb2.GetHeightAtRequest, time_us=time_us)
    return (await node.ledger.GetHeightAt(message, timeout=seconds)).height


async def read_block(node: RemoteNode, seconds: float, height: int) -> Block:
    """Returns a block as one node reports it."""
    request = ledger_service_pb2.GetBlockRequest(height=height)
    return Block.from_message((await node.ledger.GetBlock(request, timeout=seconds)).block)


async def read_evidence(
    node: RemoteNode, seconds: float, chain_id: bytes
) -> "list[evidence_records.ListedEvidence]":
    """Returns all evidence that a node has, after checking it.

    Raises:
        LedgerError: EVIDENCE_INVALID if the node accuses a key without proof.
    """
    request = ledger_service_pb2.ListEvidenceRequest()
    response = await node.ledger.ListEvidence(request, timeout=seconds)
    return [
        evidence_records.ListedEvidence.from_message(evidence, chain_id)
        for evidence in response.evidence
    ]


async def read_status(node: RemoteNode, seconds: float) -> NodeStatus:
    """Returns a node's own status."""
    request = operator_service_pb2.GetStatusRequest()
    return NodeStatus.from_message(await node.operator.GetStatus(request, timeout=seconds))


async def read_twin(node: RemoteNode, seconds: float, request: GetTwinRequest) -> GetTwinResponse:
    """Returns a twin, in one call with the other reads that wait for the node."""

    def alone(seconds: float) -> Awaitable[GetTwinResponse]:
        return node.twin_stream.read(request, seconds, node.twins.GetTwin, node.twins.GetTwinStream)

    async def together(
        requests: Sequence[GetTwinRequest], seconds: float
    ) -> list[GetTwinResponse | None]:
        answer = await node.twins.GetTwins(GetTwinsRequest(requests=requests), timeout=seconds)
        return [
            response
            if response.HasField("twin") and response.twin.twin_id == twin_request.twin_id
            else None
            for twin_request, response in zip(requests, answer.responses, strict=False)
        ]

    return await node.plain_twins.read(request, seconds, alone, together)


async def read_claim(node: RemoteNode, seconds: float, request: ProveRequest) -> bytes:
    """Returns a bare claim, unverified. That of a twin shares a call with others under its head."""

    async def alone(seconds: float) -> bytes:
        return (
            await node.proof_stream.read(
                request, seconds, node.ledger.Prove, node.ledger.ProveStream
            )
        ).claim

    async def together(twins: Sequence[TwinClaim], seconds: float) -> list[bytes | None]:
        shared = ProveTwinsRequest(twins=twins, under_size=request.under_size)
        answer = await node.ledger.ProveTwins(shared, timeout=seconds)
        return [claim or None for claim in answer.claims[: len(twins)]]

    if not request.HasField("twin"):
        return (await node.ledger.Prove(request, timeout=seconds)).claim
    return await node.proven_twins.read(request.twin, seconds, alone, together, request.under_size)

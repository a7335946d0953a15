# ruff: noqa: N802 - the method is named and called as gRPC says
"""A fake node that proves an in-memory chain, or returns the answers that a test supplies."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any

from tests.support.client.fake_node import FakeLedger, FakeNode, Refusal, abort
from tests.support.proofs.world import World
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.proofs.building.builder import Builder
from twinledger.core.proofs.bundle import encode_claim
from twinledger.core.proofs.claims import Claim
from twinledger.system.credentials.channels import Credential
from twinledger.v1 import ledger_service_pb2 as pb

Lie = Callable[[pb.ProveRequest], pb.ProveResponse | None]


class ProvingNode(FakeNode):
    """Proves heads and twins.

    Attributes:
        world: The chain it serves.
        lie: What it answers instead of the truth; None is the truth.
        asked: The questions that came.
    """

    def __init__(
        self, world: World, ledger: FakeLedger | None = None, credentials: Sequence[Credential] = ()
    ) -> None:
        self.world = world
        self.lie: Lie = lambda _: None
        self.asked: list[pb.ProveRequest] = []
        super().__init__(ledger or FakeLedger(world.genesis.chain_id), credentials)

    def Prove(self, request: Any, context: Any) -> Any:
        self.enter(context)
        self.asked.append(request)
        try:
            return self.lie(request) or self.truth(request)
        except LedgerError as error:
            return abort(context, Refusal(error.code, detail=error.detail))

    def GetHead(self, request: Any, context: Any) -> Any:
        response = super().GetHead(request, context)
        response.certificate = self.world.builder().certificate
        return response

    def truth(self, request: pb.ProveRequest) -> pb.ProveResponse:
        """What an honest node answers."""
        builder = self.world.builder()
        under = replace(builder, under_size=request.under_size or builder.size)
        if request.with_head:
            head = builder.bundle(builder.head_claim(), request.trusted_size)
            response = pb.ProveResponse(bundle=head)
            with suppress(LedgerError):
                response.claim = encode_claim(_claim(under, request))
            return response
        if request.under_size:
            return pb.ProveResponse(claim=encode_claim(_claim(under, request)))
        return pb.ProveResponse(
            bundle=builder.bundle(_claim(builder, request), request.trusted_size)
        )


def _claim(builder: Builder, request: pb.ProveRequest) -> Claim:
    if request.HasField("head"):
        return builder.head_claim()
    return builder.twin_claim(TwinId(request.twin.twin_id))

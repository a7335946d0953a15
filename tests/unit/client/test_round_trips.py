# ruff: noqa: N802 - the methods are named and called as gRPC says
"""The number of sequential round trips that each call needs."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from copy import deepcopy
from typing import Any

import pytest

from tests.support.certificates.transport_keys import credential
from tests.support.client import clock
from tests.support.client.fake_node import GIVE_UP_SECONDS, FakeLedger
from tests.support.client.looped import looped
from tests.support.client.proving_node import ProvingNode
from tests.support.proofs.histories import grown, rotate
from twinledger.client import Profile, TrustedNode, connect
from twinledger.client.reading import light_client
from twinledger.v1 import ledger_service_pb2 as pb


class FarNode(ProvingNode):
    """Counts every call that it may be asked here."""

    def __init__(self) -> None:
        self.own = credential("maker-1")
        self.calls: list[str] = []
        self.together = threading.Barrier(2)
        world = deepcopy(grown())
        super().__init__(world, FakeLedger(world.genesis.chain_id), [self.own])
        rotate(world, self.address, self.own.certificate)

    @property
    def profile(self) -> Profile:
        node = TrustedNode("maker-1", self.address, "127.0.0.1:1", (self.own.certificate,))
        return Profile(self.ledger.chain_id, (node,))

    def GetConsortium(self, request: Any, context: Any) -> Any:
        self.calls.append("GetConsortium")
        self.together.wait(GIVE_UP_SECONDS)
        return super().GetConsortium(request, context)

    def Prove(self, request: Any, context: Any) -> Any:
        if not self.asked:
            self.together.wait(GIVE_UP_SECONDS)
        self.calls.append("Prove")
        return super().Prove(request, context)

    def GetHead(self, request: Any, context: Any) -> Any:
        self.calls.append("GetHead")
        return super().GetHead(request, context)

    def GetReadHeight(self, request: Any, context: Any) -> Any:
        self.calls.append("GetReadHeight")
        return super().GetReadHeight(request, context)


@pytest.fixture
def far() -> Iterator[FarNode]:
    made = FarNode()
    yield made
    made.stop()


@looped
async def test_a_first_read_waits_for_two_answers_and_each_later_one_for_one(
    far: FarNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With TCP, TLS and HTTP/2 that makes five round trips for `twin get`."""
    monkeypatch.setattr(light_client, "FRESH_SECONDS", 0.0)
    async with connect(profile=far.profile) as ledger:
        # Neither is answered before both were asked.
        assert sorted(far.calls) == ["GetConsortium", "Prove"]
        for read in range(1, 4):
            await ledger.twins.get("tank-1")
            assert far.calls[2:] == ["Prove"] * read
        await ledger.head()
        assert far.calls[2:] == ["Prove"] * 4


@looped
async def test_reads_that_wait_together_take_one_head_however_long_that_takes(
    far: FarNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = clock.put_into(light_client, monkeypatch)
    now.stop()  # so the reads begin at one moment, however busy the machine is
    loop = asyncio.get_running_loop()
    answer: Callable[[pb.ProveRequest], pb.ProveResponse] = far.truth

    def late(request: pb.ProveRequest) -> pb.ProveResponse:
        loop.call_soon_threadsafe(now.put_forward, 10.0)
        return answer(request)

    async with connect(profile=far.profile) as ledger:
        far.lie = late
        now.put_forward(10.0)
        await asyncio.gather(*(ledger.twins.get("tank-1") for _ in range(5)))
        assert [bool(asked.under_size) for asked in far.asked[1:]] == [False] + [True] * 4

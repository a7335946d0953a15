"""Staged content is offered to as few holders as needed, and none of them can hold it up."""

import asyncio
from collections.abc import AsyncGenerator
from typing import Any

import pytest

from tests.support.client.looped import looped
from tests.support.execution.chain import Chain
from tests.support.ledger.refusals import refused
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName
from twinledger.server.replication import offering
from twinledger.server.replication.channels import HolderChannels, Lane
from twinledger.server.replication.offering import StagedOffers
from twinledger.v1.holder_service_pb2 import OfferContentRequest, OfferContentResponse


class Channels:
    """Each holder behaves as its name says."""

    def __init__(self) -> None:
        self.asked = list[str]()
        self.is_closed = False

    def lane(self, *_: object) -> asyncio.Semaphore:
        return asyncio.Semaphore()

    async def stream(self, member: str, *_: object) -> AsyncGenerator[OfferContentResponse]:
        self.asked.append(member)
        if member == "full":
            raise LedgerError(Code.CONTENT_DISK_FULL)
        if member == "electing" and self.asked.count(member) == 1:
            raise LedgerError(Code.NO_LEADER)
        if member == "silent":
            await asyncio.Event().wait()
        while member == "boasting":
            yield OfferContentResponse(chunks=1000)
        yield OfferContentResponse(chunks=1)


@pytest.fixture(autouse=True)
def _without_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(offering, "_RETRY_PAUSES_S", (0.0,))


async def holders_after(channels: Any, *others: str) -> list[str]:
    offers = StagedOffers(
        channels=channels,
        request=OfferContentRequest,
        lane=Lane.OFFER_FILE,
        chunk_count=3,
        own=MemberName("own"),
        stall_s=0,
    )
    steps = [step async for step in offers.run([MemberName(each) for each in others], 2)]
    return list(steps[-1].holders)


@looped
async def test_the_next_holder_is_asked_only_when_one_refuses_for_good(monkeypatch) -> None:
    monkeypatch.setattr(offering, "PROGRESS_S", 60)
    channels = Channels()
    assert await holders_after(channels, "full", "electing", "spare") == ["electing", "own"]
    assert channels.asked == ["full", "electing", "electing"]


@looped
async def test_a_silent_holder_is_overtaken(monkeypatch) -> None:
    monkeypatch.setattr(offering, "PROGRESS_S", 0.001)
    assert await holders_after(Channels(), "silent", "honest") == ["honest", "own"]


@looped
async def test_too_few_copies_are_refused_with_the_reason_of_each_holder() -> None:
    with refused(Code.HOLDER_REFUSED, "boasting: CONTENT_UNAVAILABLE, full: CONTENT_DISK_FULL"):
        await holders_after(Channels(), "full", "boasting")


@looped
async def test_a_node_that_stops_blames_no_holder() -> None:
    channels = HolderChannels(lambda: load_consortium(Chain().state))
    await channels.close()
    with pytest.raises(LedgerError, match="STOPPING"):
        await holders_after(channels, "maker")

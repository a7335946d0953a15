"""A proof is of the newest executed state, or the answer says that it is not."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.client.looped import looped, until
from tests.support.node_parts.reading import a_caller, new_readers
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.server.services import ledger_service
from twinledger.server.services.ledger_service import LedgerService
from twinledger.v1 import ledger_service_pb2 as pb

EXECUTED = 7


def node(certified: int, *, waits: bool = False) -> LedgerService:
    """A service that proves nothing but by what it would prove it."""
    notifier = CommitNotifier[Any](EXECUTED, certified)

    def prove(_request: object, _caller: object, _files: object) -> pb.ProveResponse:
        return pb.ProveResponse(claim=str(notifier.certified_height).encode())

    parts: dict[str, Any] = dict.fromkeys(("submission", "chain", "chain_id", "reads"))
    heads: Any = SimpleNamespace(certification_waits=waits)
    proving: Any = SimpleNamespace(prove=prove)
    return LedgerService(
        notifier=notifier, heads=heads, proving=proving, readers=new_readers(), **parts
    )


async def proven(service: LedgerService, *, settled: bool = True) -> tuple[int, int]:
    """The height that an answer is proven by, and the one that it says is not certified."""
    raw = await service.prove(pb.ProveRequest(settled=settled), a_caller())
    answer = pb.ProveResponse.FromString(raw)
    return int(answer.claim), answer.uncertified_height


@looped
async def test_a_proof_waits_until_what_the_node_has_executed_is_certified():
    service = node(EXECUTED - 1)
    waiting = asyncio.create_task(proven(service))
    await until(lambda: service.notifier.awaited > 0)
    service.notifier.certify(EXECUTED)
    assert await waiting == (EXECUTED, 0)


@looped
async def test_a_proof_that_waited_in_vain_says_that_it_is_old(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(ledger_service, "CERTIFYING_S", 0.0)
    assert await proven(node(EXECUTED - 1)) == (EXECUTED - 1, EXECUTED)


@looped
async def test_nobody_waits_for_members_that_have_been_silent_for_a_while(
    monkeypatch: pytest.MonkeyPatch,
):
    monkeypatch.setattr(ledger_service, "CERTIFYING_S", float("inf"))
    assert await proven(node(EXECUTED - 1, waits=True)) == (EXECUTED - 1, EXECUTED)


@looped
async def test_a_proof_that_need_not_be_new_is_given_at_once():
    assert await proven(node(EXECUTED - 1), settled=False) == (EXECUTED - 1, 0)

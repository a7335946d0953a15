# ruff: noqa: N802, ASYNC109 - the methods are named and called as gRPC says
"""A node gets time to execute what a client has seen elsewhere, however slow the link to it."""

import asyncio
from dataclasses import replace
from typing import Any

import pytest

from tests.support.client.clock import Clock, put_into
from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerError
from twinledger.client.connection import attempts
from twinledger.client.connection.attempts import ATTEMPT_SECONDS, Deadline
from twinledger.client.connection.nodes import Endpoint, Nodes, RemoteNode
from twinledger.client.connection.read_tokens import ReadTokens
from twinledger.client.connection.session import Session
from twinledger.v1.ledger_service_pb2 import GetHeadResponse, GetReadHeightResponse


class FarAway:
    """The services of a node that executes nothing, and takes 0.3 s to say so."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock

    async def GetHead(self, _: Any, timeout: float) -> GetHeadResponse:
        self._clock.put_forward(min(timeout, 0.3))
        if timeout < 0.3:
            raise LedgerError(Code.CONNECTION_LOST, "Deadline Exceeded")
        return GetHeadResponse(height=0)

    async def GetReadHeight(self, _: Any, timeout: float) -> GetReadHeightResponse:
        return GetReadHeightResponse(height=7)


@looped
async def test_a_node_that_is_behind_says_so_over_a_slow_link_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Else a height that was made up would be doubted only by nodes that are near."""
    services: Any = FarAway(put_into(attempts, monkeypatch))
    endpoint, tokens = Endpoint("127.0.0.1:1"), ReadTokens(None)
    session = Session(Nodes([endpoint], tokens), None)
    session.seen.prove(7)
    node = replace(RemoteNode.at(endpoint, tokens), ledger=services)
    with refused(Code.HEIGHT_NOT_REACHED):
        await session._catch_up(node, Deadline(ATTEMPT_SECONDS))
    await node.channel.close(None)


@looped
async def test_a_node_need_not_catch_up_with_what_is_written_during_a_read() -> None:
    endpoint, tokens = Endpoint("127.0.0.1:1"), ReadTokens(None)
    session = Session(Nodes([endpoint], tokens), None)

    class Overtaken(FarAway):
        async def GetHead(self, _: Any, timeout: float) -> GetHeadResponse:
            answer = GetHeadResponse(height=session.seen.height)
            session.seen.prove(answer.height + 1)
            return answer

    services: Any = Overtaken(Clock())
    session.seen.prove(7)
    node = replace(RemoteNode.at(endpoint, tokens), ledger=services)
    await session._catch_up(node, Deadline(ATTEMPT_SECONDS))
    assert session.nodes.reached(node) == 7
    await node.channel.close(None)


@looped
async def test_a_write_is_not_forgotten_for_answers_that_were_given_before_it() -> None:
    writer, *others = (Endpoint(f"127.0.0.1:{port}") for port in (1, 2, 3))
    tokens, asked = ReadTokens(None), asyncio.Barrier(2)
    session = Session(Nodes([writer, *others], tokens), None)

    class Asked:
        async def GetReadHeight(self, _: Any, timeout: float) -> GetReadHeightResponse:
            await asked.wait()
            session.seen.claim(8, writer)
            return GetReadHeightResponse(height=7)

    services: Any = Asked()
    nodes = [replace(RemoteNode.at(each, tokens), ledger=services) for each in others]
    await asyncio.gather(*(session._check_seen_height(node) for node in nodes))
    assert session.seen.height == 8
    for node in nodes:
        await node.channel.close(None)


def test_pauses_stay_short_however_long_nobody_answers() -> None:
    pauses = attempts.Pauses(Nodes([Endpoint("127.0.0.1:1")], ReadTokens(None)))
    assert max(pauses.next(LedgerError(Code.NO_LEADER)) for _ in range(2_000)) <= 1

"""Uncertified state is accepted when more than f members report it."""

from typing import Any, cast

import pytest

from tests.support.certificates.transport_keys import credential
from tests.support.client.clock import put_into
from tests.support.client.looped import looped
from tests.support.consortium.governed import World
from tests.support.ledger.refusals import refused
from tests.unit.client.sessions import session_of
from twinledger.client import Identity, Ledger, connect, connecting
from twinledger.client.connection import attempts
from twinledger.client.connection import session as session_module
from twinledger.client.connection.all_members import ReportedAnswer, ask_all
from twinledger.client.connection.nodes import Endpoint, RemoteNode, needed
from twinledger.client.reading import agreement, verified_reads
from twinledger.client.reading.agreement import agreed
from twinledger.client.reading.single_node import read_proposals
from twinledger.client.records.consortium import ConsortiumState
from twinledger.client.sending.sender import Sender
from twinledger.consensus import NodeId
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.consortium.operations.nodes import endorse_witness
from twinledger.core.ledger.errors import Code, LedgerError

Reply = tuple[int, str]


@pytest.fixture(autouse=True)
def asked_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agreement, "_AGREE_SECONDS", 0)


async def answer(*replies: Reply | None, seen: int = 0) -> ReportedAnswer[str]:
    """What comes of these heights and answers, one of each node; None of one that is silent."""

    async def read(node: RemoteNode, _: float) -> Reply:
        reply = replies[int(node.endpoint.node_id[1:]) - 1]
        if reply is None:
            raise LedgerError(Code.CONNECTION_LOST, node.address)
        return reply

    async with session_of(len(replies)) as session:
        if seen:
            session.seen.claim(seen, session.nodes.endpoints[0])
        return await agreed(session, len(replies), read)


def test_more_nodes_must_agree_than_may_lie():
    assert [needed(members) for members in (1, 2, 3, 4, 5, 7, 10)] == [1, 2, 2, 2, 2, 3, 4]


@looped
async def test_a_node_that_disagrees_is_not_trusted() -> None:
    result = await answer((9, "false"), (5, "true"), (6, "true"), None, None)
    assert result == ReportedAnswer("true", 5, ("n2", "n3"))


@looped
async def test_the_newest_of_two_states_counts_when_nodes_are_apart() -> None:
    result = await answer((7, "old"), (7, "old"), (8, "new"), (8, "new"), None)
    assert (result.answer, result.height) == ("new", 8)


@looped
async def test_a_liar_makes_no_old_state_look_newer() -> None:
    result = await answer((99, "old"), (7, "old"), (8, "new"), (8, "new"))
    assert (result.answer, result.height) == ("new", 8)


@looped
async def test_too_few_agreeing_nodes_are_named_in_the_error() -> None:
    with refused(Code.NOT_AGREED, "2 of 5 must agree, and these do: n2"):
        await answer(None, (5, "one"), None, None, None)
    with refused(Code.NOT_AGREED, "none"):
        await answer(None, None)


@looped
async def test_an_answer_older_than_the_clients_own_write_is_ignored() -> None:
    with refused(Code.NOT_AGREED, "at height 5, this client has seen 6"):
        await answer((5, "old"), (5, "old"), seen=6)


@looped
async def test_an_answer_need_not_include_what_the_client_wrote_since_it_asked() -> None:
    async def read(node: RemoteNode, _: float) -> Reply:
        session.seen.claim(6, node.endpoint)
        return 5, "true"

    async with session_of(2) as session:
        assert (await agreed(session, 2, read)).height == 5


@looped
async def test_an_endorsement_names_the_key_that_members_agree_on(nodes) -> None:
    """One node could name another, and have the replacement of a lost one refused for ever."""
    world, node_id, fresh = World.of(4), NodeId("a-1"), bytes(32)

    class Reads:
        async def consortium(self, _: float | None, *, allow_uncertified: bool) -> ConsortiumState:
            assert allow_uncertified
            return ConsortiumState(world.consortium, GENESIS_PROTOCOL, 5)

    (liar,) = nodes(1)
    admin = Identity.generate("a/admin")
    async with connect(liar.address, insecure=True, identity=admin) as connected:
        session = connected._session
        signed = await Ledger(session, cast("Any", Reads())).endorse(node_id, fresh)
    by = Sender(session).signer()
    chain_id = liar.ledger.chain_id
    assert signed == endorse_witness(world.consortium, chain_id, by, node_id, fresh, node_id)


@looped
async def test_members_govern_before_anything_was_ever_certified(nodes, monkeypatch) -> None:
    """Founders who are late must not keep the others from replacing a node or voting."""
    monkeypatch.setattr(agreement, "_AGREE_SECONDS", 10.0)
    monkeypatch.setattr(connecting, "_FIRST_HEAD_SECONDS", 0.1)
    monkeypatch.setattr(verified_reads, "_FIRST_SECONDS", 0.1)
    up = nodes(3)
    async with connect([each.address for each in up], insecure=True) as ledger:
        assert len((await ledger.consortium(allow_uncertified=True)).reported_by) == len(up)
        assert await ledger.proposals() == []


@looped
@pytest.mark.slow
async def test_a_height_that_one_node_made_up_keeps_nobody_from_governing(
    nodes, monkeypatch
) -> None:
    monkeypatch.setattr(agreement, "_AGREE_SECONDS", 10.0)
    monkeypatch.setattr(session_module, "_CATCH_UP_SECONDS", 0.05)
    liar, *honest = nodes(3)
    addresses = [each.address for each in (liar, *honest)]
    async with connect(addresses, insecure=True, verify=False) as ledger:
        session = ledger._session
        session.seen.claim(2**60, session.nodes.current.endpoint)
        assert len((await agreed(session, 3, read_proposals)).nodes) >= 2


@looped
async def test_a_silent_node_is_waited_for_once_however_many_certificates_it_has(
    monkeypatch,
) -> None:
    clock, waited = put_into(attempts, monkeypatch), list[float]()

    async def silent(node: RemoteNode, seconds: float) -> Reply:
        waited.append(seconds)
        clock.put_forward(seconds)
        raise LedgerError(Code.CONNECTION_LOST, node.address)

    async with session_of(1) as session:
        session.nodes.follow(
            Endpoint("127.0.0.1:1", credential("n1").certificate) for _ in range(2)
        )
        assert await ask_all(session.nodes, silent, 3.0) == []
    assert sum(waited) <= 3.0

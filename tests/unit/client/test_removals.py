"""A removal that could not be certified is refused before the vote."""

from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.client.looped import looped
from tests.support.consortium.governed import World
from tests.support.ledger.refusals import refused
from twinledger.client import Identity, operated_node
from twinledger.client.connection.failures import NotSigned
from twinledger.client.plans.consequences import governance as consequences
from twinledger.core.consortium.governance.changes import RemoveMember
from twinledger.core.consortium.governance.plan import plan
from twinledger.core.consortium.governance.protocol import GENESIS_PROTOCOL
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName


@pytest.fixture(autouse=True)
def _nodes_of_the_test(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(operated_node, "OperatedNode", lambda session, name: session.node(name))


async def remove_d(up: str, certified_height: int) -> None:
    """Ask for the removal of the last of four at height 5, while these nodes answer.

    Whoever is asked of those that stay says the same; the one that shall go is not asked.
    """
    peers = [SimpleNamespace(node_id=f"{name}-1", connected=True) for name in up[1:]]
    status = SimpleNamespace(
        node_id=f"{up[0]}-1", peers=peers, applied_height=5, certified_height=certified_height
    )

    async def answer(timeout_seconds: float = 0) -> SimpleNamespace:
        return status

    def node(name: str) -> SimpleNamespace:
        if name[0] not in up.replace("d", ""):
            raise LedgerError(Code.CONNECTION_LOST, name)
        return SimpleNamespace(status=answer)

    session: Any = SimpleNamespace(node=node, identity=None)
    removal = RemoveMember(MemberName("d"))
    await consequences.check_removal(
        session, plan(World.of(4).consortium, GENESIS_PROTOCOL, removal, 9)
    )


@looped
async def test_a_removal_needs_enough_others_and_nothing_uncertified_before_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(consequences, "_ANSWER_SECONDS", -1.0)
    await remove_d("abcd", certified_height=5)
    await remove_d("abc", certified_height=5)
    with refused(Code.QUORUM_IMPOSSIBLE, "3 other nodes must certify the removal, and 2 answer"):
        await remove_d("bcd", certified_height=5)
    with refused(Code.QUORUM_IMPOSSIBLE, "height 5 waits to be certified"):
        await remove_d("abcd", certified_height=4)


@looped
async def test_the_member_being_removed_is_not_asked() -> None:
    with refused(Code.QUORUM_IMPOSSIBLE, "none of the remaining nodes answers"):
        await remove_d("d", certified_height=5)


@looped
async def test_the_own_members_node_is_asked_before_another_that_could_lie() -> None:
    def node(name: str) -> SimpleNamespace:
        seen = "abc" if name == "b-1" else name[0]
        peers = [SimpleNamespace(node_id=f"{each}-1", connected=True) for each in seen]
        fields = {"peers": peers, "applied_height": 5, "certified_height": 5}

        async def answer(timeout_seconds: float = 0) -> SimpleNamespace:
            return SimpleNamespace(node_id=name, **fields)

        return SimpleNamespace(status=answer)

    session: Any = SimpleNamespace(node=node, identity=Identity.generate("b/admin"))
    removal = RemoveMember(MemberName("d"))
    await consequences.check_removal(
        session, plan(World.of(4).consortium, GENESIS_PROTOCOL, removal, 9)
    )


@looped
async def test_a_key_that_fails_is_not_taken_for_nodes_that_are_down() -> None:
    async def answer(timeout_seconds: float = 0) -> None:
        raise NotSigned(Code.KEY_UNAVAILABLE)

    session: Any = SimpleNamespace(node=lambda _: SimpleNamespace(status=answer), identity=None)
    planned = plan(World.of(4).consortium, GENESIS_PROTOCOL, RemoveMember(MemberName("d")), 9)
    with refused(Code.KEY_UNAVAILABLE):
        await consequences.check_removal(session, planned)

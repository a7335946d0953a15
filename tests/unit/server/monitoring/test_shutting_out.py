"""An operator shuts a member out, at once and across restarts, and sees which nodes remain."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from tests.support.node_parts.led import BEFORE, ME, Led
from twinledger.consensus import NodeId
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, Member, Node
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.names import MemberName
from twinledger.server.monitoring.shutting_out import ShuttingOut, change, read
from twinledger.server.peers.node_records import NodeRecords

MINE, THEIRS = MemberName("mine"), MemberName("theirs")


def member(name: MemberName, node_id: NodeId) -> Member:
    return Member(name, (), (Node(node_id, "a:1", "a:2", True, bytes(32), bytes(32), ()),))


CONSORTIUM = Consortium("pair", (member(MINE, ME), member(THEIRS, BEFORE)), DEFAULT_LIMITS)


def running(folder: Path) -> ShuttingOut:
    """Starts, in this folder, one of two ordering nodes, connected to the other."""
    node = Led()
    node.connect()
    records = NodeRecords(ME, CONSORTIUM.peers, 0, insecure=True, shut_out=read(folder))
    records.listen(lambda: drop_all_but(node, records))
    state: Any = {CONSORTIUM_KEY: CONSORTIUM.encode(), b"dead-member/gone": encode(3)}
    chain: Any = SimpleNamespace(newest=state)
    return ShuttingOut(folder, MINE, records, node.replica, chain)


def drop_all_but(node: Led, records: NodeRecords) -> None:
    peers = node.replica.transport.peers
    for gone in peers.keys() - {peer.node_id for peer in records.peers}:
        del peers[gone]


@looped
async def test_a_member_is_shut_out_at_once_and_after_a_restart(tmp_path: Path) -> None:
    shutting_out = running(tmp_path)
    assert (shutting_out.members, shutting_out.warnings()) == ([], [])
    await shutting_out.shut_out(THEIRS)
    assert shutting_out.members == [THEIRS]
    assert running(tmp_path).members == [THEIRS]
    await shutting_out.undo(THEIRS)
    assert shutting_out.members == running(tmp_path).members == []


@looped
async def test_a_shut_out_that_leaves_too_few_to_order_gives_a_warning(tmp_path: Path) -> None:
    shutting_out = running(tmp_path)
    await shutting_out.shut_out(THEIRS)
    assert shutting_out.warnings() == [
        (
            "Without theirs this node cannot order transactions: 1 of 2 voters answer,"
            " and a majority is 2."
        ),
    ]


@looped
async def test_a_member_that_is_let_in_again_counts_before_its_node_has_dialled(
    tmp_path: Path,
) -> None:
    shutting_out = running(tmp_path)
    third = member(MemberName("third"), NodeId("third-1"))
    shutting_out.records.executed(1, [*CONSORTIUM.peers, (third.name, third.nodes[0])])
    change(tmp_path, third.name)
    assert "cannot order" in (await shutting_out.shut_out(THEIRS))[0]
    assert not any("cannot order" in warning for warning in await shutting_out.undo(THEIRS))


@looped
async def test_a_node_shuts_out_neither_itself_nor_an_unknown_member(tmp_path: Path) -> None:
    shutting_out = running(tmp_path)
    with refused(Code.BAD_REQUEST, "mine runs this node"):
        await shutting_out.shut_out(MINE)
    with refused(Code.MEMBER_NOT_FOUND, "their; there are mine, theirs"):
        await shutting_out.shut_out("their")
    assert read(tmp_path) == frozenset()


@looped
async def test_a_running_node_follows_its_file(tmp_path: Path) -> None:
    shutting_out = running(tmp_path)
    change(tmp_path, THEIRS)
    shutting_out.look()
    assert shutting_out.members == [THEIRS]
    change(tmp_path, THEIRS, undo=True)
    shutting_out.look()
    assert shutting_out.members == []


@pytest.mark.parametrize(
    ("name", "warnings"),
    [
        ("their", ["On the shut-out list, but not a member of this consortium: their."]),
        ("gone", []),
    ],
)
@looped
async def test_an_unknown_member_name_gives_a_warning_unless_the_ledger_removed_it(
    tmp_path: Path, name: str, warnings: list[str]
) -> None:
    change(tmp_path, name)
    assert running(tmp_path).warnings() == warnings


@looped
async def test_a_file_that_cannot_be_read_changes_nothing_and_ends_no_node(tmp_path: Path) -> None:
    shutting_out = running(tmp_path)
    await shutting_out.shut_out(THEIRS)
    (tmp_path / "shut-out").unlink()
    (tmp_path / "shut-out").mkdir()
    shutting_out.look()
    assert shutting_out.members == [THEIRS]


def test_changes_at_the_same_time_are_all_kept(tmp_path: Path) -> None:
    names = {f"member-{number}" for number in range(16)}
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda name: change(tmp_path, name), names))
    assert read(tmp_path) == names

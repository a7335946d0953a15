"""The node that a command connects to, and its message when too few nodes agree."""

import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.cli.running import Run
from tests.support.client.fake_node import FakeNode
from tests.support.ledger.refusals import refused
from twinledger.cli.shell import connection
from twinledger.client import Identity, Profile, TrustedNode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.devnet.creation import create


@pytest.fixture
def others(node: FakeNode) -> Iterator[list[FakeNode]]:
    """Two more nodes of the same ledger."""
    made = [FakeNode(node.ledger) for _ in range(2)]
    yield made
    for each in made:
        each.stop()


def test_a_command_begins_with_the_node_that_it_names(
    run: Run, profile: Path, others: list[FakeNode]
) -> None:
    trusted = Profile.load(profile)
    more = [TrustedNode(each.name, each.address, "127.0.0.1:1", ()) for each in others]
    replace(trusted, nodes=(*trusted.nodes, *more)).save(profile)
    for name, node in ((others[0].name, others[0]), (others[1].address, others[1])):
        done = run(
            *("twin", "set", "pump-7", "flow=13.0", "--node", name),
            *("--unverified", "--profile", profile),
        )
        assert done.exit_code == 0, done.stderr
        assert len(node.received) == 1
    done = run("twin", "get", "pump-7", "--node", "nobody-1", "--profile", profile)
    assert "nobody-1; known are" in done.stderr
    assert "--node nobody-1" not in done.stderr, "the advised command would fail likewise"


def test_the_error_names_the_command_to_type(monkeypatch: pytest.MonkeyPatch) -> None:
    @asynccontextmanager
    async def connect(*_: Any, **__: Any) -> AsyncIterator[Mock]:
        yield Mock(uncertified_height=0)

    async def work(_: object) -> None:
        raise LedgerError(Code.NOT_AGREED, "2 of 5 must")

    monkeypatch.setattr(connection, "connect", connect)
    monkeypatch.setattr(sys, "argv", ["/bin/twinledger", "consortium", "vote", "1", "--approve"])
    nodes = tuple(TrustedNode(each, "", "", ()) for each in ("liar-1", "utility-1"))
    trusted, again = Profile(bytes(32), nodes), "consortium vote 1 --approve --unverified"
    for identity, own in ((None, ""), (Identity.generate("utility/admin"), " --node utility-1")):
        with refused(Code.NOT_AGREED, f"`twinledger {again}{own}`"):
            connection.Connection(connection.Target(trusted, identity), 1.0).run(work)


def test_a_devnets_node_is_backed_up_by_the_admin_of_its_own_member(
    run: Run, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    callers = []

    def back_up(_name: str, _trusted: Profile, identity: Identity, _out: Path, **_: bool) -> int:
        callers.append(identity.name)
        return 0

    monkeypatch.setattr("twinledger.server.maintenance.live_backup.back_up_running", back_up)
    devnet = create(tmp_path / "D", 2).path
    run("node", "backup", "--node", "maintenance-1", "--devnet", devnet, tmp_path / "backup")
    assert callers == ["maintenance/admin"]


@pytest.mark.parametrize(("uncertified_height", "advice"), [(0, "create"), (9, "--unverified")])
def test_nobody_is_told_to_create_a_twin_that_may_only_be_uncertified(
    monkeypatch: pytest.MonkeyPatch, run: Run, profile: Path, uncertified_height: int, advice: str
) -> None:
    @asynccontextmanager
    async def connect(*_: Any, **__: Any) -> AsyncIterator[Mock]:
        twins = Mock(get=AsyncMock(side_effect=LedgerError(Code.TWIN_NOT_FOUND, "major-1")))
        yield Mock(uncertified_height=uncertified_height, twins=twins)

    monkeypatch.setattr(connection, "connect", connect)
    monkeypatch.setattr(connection.TransactionSender, "attach", lambda _, ledger: ledger)
    printed = run("twin", "get", "major-1", "--profile", profile).stderr
    assert "TWIN_NOT_FOUND: There is no such twin: major-1." in printed
    assert advice in printed.partition("Next:")[2]
    assert ("create the twin" in printed) == (not uncertified_height)

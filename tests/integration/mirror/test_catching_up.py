"""A mirror that is behind its node's changed records keeps its state, and its progress."""

import asyncio
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.cli.commands import answer
from tests.support.cli.user import WITHIN_S, until
from tests.support.mirror.followed import Followed, create, node_in
from tests.support.nodes.single_node import SingleNode
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.client import Code, LedgerError
from twinledger.mirror import children
from twinledger.mirror.database import state_tables, writing
from twinledger.mirror.following import catching_up, state_file, streams
from twinledger.mirror.following.storing import Store


@pytest.fixture
def node(tmp_path: Path) -> Iterator[SingleNode]:
    with node_in(tmp_path / "node", kept_changes_mib=0) as running:
        yield running


def mirror_of(node: SingleNode, database: str | None = None) -> Followed:
    return Followed(node.folder / "profile.toml", node.folder.with_name("mirror"), database)


def calls_of(monkeypatch: pytest.MonkeyPatch, owner: object, name: str) -> list[object]:
    calls, real = list[object](), getattr(owner, name)
    monkeypatch.setattr(
        owner, name, lambda *given, **named: calls.append(given) or real(*given, **named)
    )
    return calls


@pytest.mark.parametrize("kind", DATABASES)
def test_it_answers_while_one_child_executes_the_missed_blocks_across_a_broken_stream(
    node: SingleNode, request: pytest.FixtureRequest, kind: str, monkeypatch: pytest.MonkeyPatch
):
    waiting, may_break, append = threading.Event(), threading.Event(), Store.append

    async def breaking_once(*arguments):
        if waiting.is_set():
            return await append(*arguments)
        waiting.set()
        await asyncio.to_thread(may_break.wait, WITHIN_S)
        raise LedgerError(Code.CONNECTION_LOST)

    first = create(node, "a")
    with mirror_of(node, empty_database(request, kind)) as mirror:
        assert mirror.reaches(first).caught_up
        copies = calls_of(monkeypatch, streams, "state")
        started = calls_of(monkeypatch, children, "running")
        monkeypatch.setattr(Store, "append", breaking_once)
        height = create(node, "b", "c")
        until(waiting.is_set, "the first result")
        assert (mirror.twins(), mirror.follower.progress.caught_up) == (["a"], False)
        assert answer("mirror", "status", *mirror.where)["blocks_behind"] == 2
        may_break.set()
        assert mirror.reaches(height).caught_up
        assert (mirror.twins(), copies, len(started)) == (["a", "b", "c"], [], 1)
    newest = answer("mirror", "status", *mirror.where)["past"][-1]
    assert (newest["coverage"], newest["first_height"]) == ("covered", first)


def test_it_copies_the_state_if_its_children_fail_even_without_room_for_a_download(
    node: SingleNode, monkeypatch: pytest.MonkeyPatch
):
    first = create(node, "a")
    monkeypatch.setattr(catching_up, "WORKER", ("-S", "-c", "raise SystemExit(3)"))
    with mirror_of(node) as mirror:
        mirror.reaches(first)
        height = create(node, "b")
        assert mirror.reaches(height).errors == catching_up.ATTEMPTS - 1
    height, mirror.url = create(node, "c"), None
    monkeypatch.setattr(state_file.shutil, "disk_usage", lambda _: SimpleNamespace(free=0))
    with mirror:
        mirror.reaches(height)
        assert mirror.twins() == ["a", "b", "c"]


@pytest.mark.parametrize("is_damaged", [False, True])
def test_an_interrupted_copy_continues_after_a_restart_unless_its_file_is_damaged(
    node: SingleNode, monkeypatch: pytest.MonkeyPatch, is_damaged: bool
):
    added, add_records, room = list[object](), state_tables.add_records, 3

    def add_within_room(connection, records) -> None:
        if len(added) == room:
            raise LedgerError(Code.DATABASE_FULL)
        add_records(connection, records)
        added.extend(records)

    monkeypatch.setattr(writing, "CHUNK_BYTES", 1)
    monkeypatch.setattr(state_tables, "add_records", add_within_room)
    height, downloads = create(node, "a", "b"), calls_of(monkeypatch, streams, "state")
    with mirror_of(node) as mirror:
        mirror.until(lambda now: now.errors)
    room = -1
    if is_damaged:
        (mirror.folder / "state-copy" / f"0-{height}").write_bytes(b"\0\0\0\1x")
    with mirror:
        mirror.reaches(height)
        assert mirror.twins() == ["a", "b"]
    assert (len(downloads), len(added) - len(set(added))) == ((2, 3) if is_damaged else (1, 0))
    assert not (mirror.folder / "state-copy").exists()

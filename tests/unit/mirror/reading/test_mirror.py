"""Who may ask, and in which turn."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tests.support.execution.chain import START_US, signer
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.story import refused
from twinledger.client import operations
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.progress import Progress, Tracker
from twinledger.mirror.reading import concurrency_limiter, twins
from twinledger.mirror.reading.mirror import THREADS, Mirror
from twinledger.mirror.reading.view import View

GUEST = "utility/guest"
NO_LAKE = SimpleNamespace(folder=Path("nowhere/lake"))
NO_FOLLOWER = cast("Any", SimpleNamespace(identity="utility/admin", lake=NO_LAKE))


@pytest.fixture
def mirrored(tmp_path) -> Iterator[Mirrored]:
    with Mirrored(tmp_path / "mirror.sqlite") as result:
        key = signer(GUEST).key.public_key
        result.run(operations.admit_identity(GUEST, key, Role.DEVICE, valid_until=START_US + 100))
        yield result


def ask(mirrored: Mirrored, identity: str, now_us: int = START_US, at: int | None = None) -> int:
    with closing(Mirror(mirrored.database, NO_FOLLOWER, lambda: now_us)) as mirror:
        return asyncio.run(mirror.ask_at(identity, at, twins.count))


def test_an_identity_is_checked_in_the_newest_state_also_for_an_earlier_height(mirrored: Mirrored):
    assert ask(mirrored, GUEST) == 0
    with refused(Code.IDENTITY_NOT_VALID):
        ask(mirrored, GUEST, now_us=START_US + 100)
    with refused(Code.IDENTITY_NOT_FOUND):
        ask(mirrored, "utility/nobody")
    with refused(Code.HEIGHT_NOT_REACHED):
        ask(mirrored, GUEST, at=2)
    mirrored.run(operations.revoke_identity(GUEST))
    with refused(Code.IDENTITY_REVOKED):
        ask(mirrored, GUEST, at=1)
    mirrored.writer.forget_state()
    with refused(Code.MIRROR_NOT_READY):
        ask(mirrored, "utility/admin")


def test_a_mirror_that_has_caught_up_is_not_ready_while_its_database_is_down(mirrored: Mirrored):
    def require_ready(database: Database, caught_up: bool) -> None:
        follower = SimpleNamespace(
            identity="utility/admin", lake=NO_LAKE, progress=Progress(caught_up=caught_up)
        )
        with closing(Mirror(database, cast("Any", follower), lambda: START_US)) as mirror:
            asyncio.run(mirror.require_ready())

    require_ready(mirrored.database, caught_up=True)
    with refused(Code.MIRROR_NOT_READY):
        require_ready(mirrored.database, caught_up=False)
    down = Database.open("postgresql://127.0.0.1:1/ledger")
    with closing(down), refused(Code.DATABASE_UNAVAILABLE):
        require_ready(down, caught_up=True)


def test_only_a_mirror_that_executes_missed_blocks_says_that_it_catches_up(mirrored: Mirrored):
    def refusal() -> str:
        follower: Any = SimpleNamespace(identity="utility/admin", progress=tracker.progress)
        with (
            closing(Mirror(mirrored.database, follower, lambda: START_US)) as mirror,
            pytest.raises(LedgerError) as it,
        ):
            asyncio.run(mirror.require_ready())
        assert it.value.code is Code.MIRROR_NOT_READY
        return it.value.message

    tracker: Any = Tracker()
    tracker.note_position(SimpleNamespace(height=3, newest=None))
    tracker.note_head(9)
    assert refusal() == LedgerError(Code.MIRROR_NOT_READY).message
    tracker.note_behind()
    assert "catching up on blocks that it missed: it has reached block 3 of 9" in refusal()
    tracker.note_position(SimpleNamespace(height=None, newest=None))
    assert refusal() == LedgerError(Code.MIRROR_NOT_READY).message


def test_a_grant_ends_by_the_clock_although_no_block_is_made(mirrored: Mirrored):
    grant = operations.rule("everyone", [Permission.READ], expires_at=START_US + 50)
    creation = operations.create_twin("pump"), operations.put_rule("pump", grant)
    mirrored.run(*creation, by=[signer("maker/admin")])
    assert [ask(mirrored, GUEST, START_US + later) for later in (49, 50)] == [1, 0]


def test_a_flood_of_one_identity_is_refused_and_leaves_a_thread_for_others(
    mirrored: Mirrored, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(concurrency_limiter, "REQUESTS_OF_ONE_MAX", 2 * THREADS)
    release = threading.Event()

    def slow(view: View) -> int:
        release.wait()
        return view.height

    async def story(mirror: Mirror) -> None:
        flood = [asyncio.create_task(mirror.ask(GUEST, slow)) for _ in range(2 * THREADS)]
        try:
            await asyncio.sleep(0)
            with refused(Code.OVERLOADED):
                await mirror.ask(GUEST, slow)
            assert await mirror.ask("utility/admin", twins.count) == 0
            running, waiting = flood.pop(0), flood.pop()
            running.cancel()
            waiting.cancel()
            await asyncio.wait([running, waiting])
            assert mirror._threads.requests == 2 * THREADS - 1, "a running question keeps its turn"
        finally:
            release.set()
        assert await asyncio.gather(*flood) == [1] * len(flood)

    with closing(Mirror(mirrored.database, NO_FOLLOWER, lambda: START_US)) as mirror:
        asyncio.run(story(mirror))


def test_a_question_to_a_stopped_mirror_is_refused_and_is_no_fault(mirrored: Mirrored):
    mirror = Mirror(mirrored.database, NO_FOLLOWER, lambda: START_US)
    mirror.close()
    with refused(Code.STOPPING):
        asyncio.run(mirror.ask(GUEST, twins.count))


def test_the_identities_of_another_member_cannot_take_all_live_streams(mirrored: Mirrored):
    async def run(mirror: Mirror) -> None:
        for number in range(200):
            with suppress(LedgerError):
                await mirror.streams.take(f"maker/device-{number}")
        for number in range(64):
            await mirror.streams.take(f"utility/device-{number}")

    with closing(Mirror(mirrored.database, NO_FOLLOWER, lambda: START_US)) as mirror:
        asyncio.run(run(mirror))

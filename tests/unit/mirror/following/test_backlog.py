"""The backlog keeps its order and its bounds, in memory and in its file."""

import asyncio
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.mirror.following import backlog as module
from twinledger.mirror.following.backlog import Backlog


async def waits(backlog: Backlog, message: bytes) -> "asyncio.Task[None]":
    putting = asyncio.create_task(backlog.put(message))
    await asyncio.sleep(0)
    assert not putting.done()
    return putting


def test_it_waits_for_room_in_memory_and_then_in_its_file_and_keeps_the_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    async def story(backlog: Backlog) -> None:
        await backlog.put(b"in memory")
        putting = await waits(backlog, b"first")
        backlog.spill(allowed=True)
        await putting
        await backlog.put(b"second")
        putting = await waits(backlog, b"last")
        assert await backlog.take() == b"in memory"
        assert await backlog.take() == b"first"
        assert await backlog.take() == b"second"
        assert backlog.has_overflowed
        await putting
        assert await backlog.take() == b"last"
        assert not backlog.has_overflowed

        for message in (b"in memory", b"the file is free again"):
            await backlog.put(message)

    monkeypatch.setattr(module, "SEGMENT_BYTES_MIN", 1)
    monkeypatch.setattr(module.shutil, "disk_usage", lambda _: SimpleNamespace(free=40))
    with closing(Backlog(tmp_path, memory_bytes_max=4)) as backlog:
        asyncio.run(story(backlog))
        assert [*tmp_path.iterdir()] == []


def test_a_file_that_cannot_be_written_is_an_error(tmp_path: Path):
    (tmp_path / "file").touch()
    backlog = Backlog(tmp_path / "file" / "folder", memory_bytes_max=0)
    backlog.spill(allowed=True)
    with refused(Code.DISK_FULL):
        asyncio.run(backlog.put(b"message"))

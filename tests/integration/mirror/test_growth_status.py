"""A node and its mirror measure their growth, and their status reports it."""

import asyncio
import time
from pathlib import Path

import pytest

from tests.support.cli.commands import answer, invoke
from tests.support.cli.user import until
from tests.support.mirror.followed import Followed, node_in, write
from tests.support.servers.postgres import DATABASES, empty_database
from twinledger.client import Identity, Role
from twinledger.client import operations as op
from twinledger.mirror.following.measuring import growth_log, keep_measuring
from twinledger.system.metrics import growth
from twinledger.system.rpc import cancel_and_wait


async def start_measuring(mirror: Followed) -> "asyncio.Task[object]":
    tracker = mirror.follower.tracker
    return asyncio.create_task(keep_measuring(mirror.folder, mirror.database, tracker))


@pytest.mark.parametrize("kind", DATABASES)
def test_the_status_gives_growth_and_days_and_only_to_some_the_writers(
    tmp_path: Path, request: pytest.FixtureRequest, kind: str, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(growth, "FIRST_READING_S", 0)
    monkeypatch.setattr(growth, "READING_S", 0.1)
    operator = Identity.generate("utility/operator")
    operator.save(tmp_path / "operator.key")
    with node_in(tmp_path / "node") as node:
        write(node, op.admit_identity(operator.name, operator.public_key, Role.OPERATOR))
        status = ("node", "status", "--config", node.folder / "node.toml", "--key")
        until(lambda: answer(*status, node.folder / "admin.key")["growth"]["stored_bytes"], "it")
        assert "utility/admin 100%" in invoke(*status, node.folder / "admin.key").stdout
        assert answer(*status, tmp_path / "operator.key")["growth"]["writers"] == {}

        with Followed(
            node.folder / "profile.toml", tmp_path, empty_database(request, kind)
        ) as mirror:
            log = growth_log(mirror.folder, mirror.database)
            log.save(log.note(growth.Reading(int(time.time()) - 5 * 3600, 0, 0)))
            measuring = mirror.run(start_measuring(mirror))
            measured = mirror.until(lambda now: now.growth and now.growth.bytes_per_day).growth
            mirror.run(cancel_and_wait(measuring))
        text = invoke("mirror", "status", *mirror.where).stdout
    assert "a day, measured over 5 hours" in text
    assert "utility/admin 100%" in text
    assert ("cannot see" in text) == (measured.days_until_full is None) == (kind == "postgresql")

"""A mirror that was away replays the blocks whose writes its node had dropped."""

import asyncio
from pathlib import Path

from tests.support.cli.commands import answer
from tests.support.cli.user import User
from tests.support.mirror.followed import Followed, create, node_in
from tests.support.mirror.story import execute
from twinledger.mirror.following.progress import PastReport
from twinledger.mirror.past.replay.filling import GapFiller
from twinledger.system.rpc import cancel_and_wait


async def start_filling(mirror: Followed) -> "asyncio.Task[object]":
    follower = mirror.follower
    filler = GapFiller(mirror.database, mirror.database.name, follower.store, follower.tracker)
    return asyncio.create_task(filler.run())


def test_the_status_shows_a_gap_until_the_running_mirror_has_closed_it(tmp_path: Path):
    with node_in(tmp_path / "node", kept_changes_mib=0) as node:
        mirror = Followed(node.folder / "profile.toml", tmp_path / "mirror")
        mirror.url = None
        with mirror:
            mirror.reaches(create(node, "a"))
        height = create(node, "b", "c", "d")
        with mirror:
            mirror.reaches(height)
        *_, gap, newest = answer("mirror", "status", *mirror.where)["past"]
        first = gap["first_height"]
        assert (gap["coverage"], gap["last_height"]) == ("replaying", height - 1)
        assert (newest["coverage"], newest["first_height"]) == ("covered", height)

        failure = f"INSERT INTO replay_failures VALUES ({first}, 'no room')"
        execute(f"sqlite:///{mirror.database.name}", failure)
        text = User().type("mirror", "status", *mirror.where)
        assert f"from height {first} to {height - 1} (" in text
        assert f"at block {first}, no room" in " ".join(text.split())

        with mirror:
            filling = mirror.run(start_filling(mirror))
            mirror.until(lambda now: now.past == PastReport(0, 0, has_failed=False))
            mirror.run(cancel_and_wait(filling))
            assert mirror.twins() == ["a", "b", "c", "d"]
        status = answer("mirror", "status", *mirror.where)
        assert status["warnings"] == []
        assert status["past"] == [
            {"first_height": 0, "last_height": height, "coverage": "covered", "problem": None}
        ]

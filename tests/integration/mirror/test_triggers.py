"""Mirrors trigger what is due on real nodes."""

import asyncio
import logging
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.support.cli.commands import answer
from tests.support.cli.user import User, until
from tests.support.execution.ruling import MODEL, adopted, definition
from tests.support.mirror.followed import Followed, node_in, write
from tests.support.mirror.mirror_run import MirrorRun, submit
from tests.support.nodes.devnets import running_devnet
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Profile, connect
from twinledger.client import operations as op
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.roles import Role
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.triggers.sending import Triggers
from twinledger.system.rpc import cancel_and_wait

COSTLY = "edition 2 when has(a) && has(b) && has(c) && has(d) && now > timestamp(0) then raise hit"
"""Reading four values of 250,000 characters is more work than a transaction may cause."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    """A node under protocol 2, with the profile of an auditor in auditor.toml."""
    with node_in(tmp_path_factory.mktemp("node")) as node:
        profile, key = Profile.load(node.folder / "profile.toml"), SigningKey.generate()

        async def upgrade() -> None:
            admin = Identity(node.admin.identity, node.key)
            async with connect(profile=profile, identity=admin) as ledger:
                await vote_for_newest([ledger])

        asyncio.run(upgrade())
        write(node, op.admit_identity("utility/mirror", key.public_key, Role.AUDITOR))
        Identity("utility/mirror", key).save(node.folder / "auditor.key")
        replace(profile, key=node.folder / "auditor.key").save(node.folder / "auditor.toml")
        yield node


@contextmanager
def triggering(mirror: Followed, ahead_seconds: int = 0) -> Iterator[Triggers]:
    def clock_us() -> int:
        return time.time_ns() // 1_000 + ahead_seconds * SECOND_US

    async def start(triggers: Triggers) -> "asyncio.Task[Any]":
        return asyncio.create_task(triggers.run())

    with closing(Triggers(mirror.database, mirror.follower, clock_us)) as triggers:
        task = mirror.run(start(triggers))
        try:
            yield triggers
        finally:
            mirror.run(cancel_and_wait(task))


def test_an_auditors_mirror_raises_the_alarm_of_silence_once(node: SingleNode, tmp_path: Path):
    rule = definition("when silent(telemetry.t) for 200ms then raise offline", "quiet", 'twin "s"')
    write(node, op.create_twin("s"), *adopted(rule))
    authors = "SELECT authors FROM firings JOIN transactions USING (height, transaction_index)"
    with Followed(node.folder / "auditor.toml", tmp_path) as mirror, triggering(mirror) as triggers:
        until(lambda: triggers.report.sent == 1, "the trigger")
        mirror.reaches(write(node, op.disable_rule("utility/quiet")))
        assert mirror.column(f"{authors} WHERE twin_id = 's'") == ["utility/mirror"]
        assert (triggers.report.failures, triggers.report.problem) == (0, None)


def test_a_mirror_whose_clock_is_ahead_learns_that_from_one_trigger(
    node: SingleNode, tmp_path: Path
):
    rule = definition("when on for 50s then raise long", "early", 'twin "e"')
    write(node, op.create_twin("e", set={"on": True}), *adopted(rule))
    with (
        Followed(node.folder / "auditor.toml", tmp_path) as mirror,
        triggering(mirror, ahead_seconds=55) as triggers,
    ):
        until(lambda: triggers.report.in_vain and not triggers.report.due, "a corrected clock")
        assert (triggers.report.in_vain, triggers.report.problem) == (1, None)
    write(node, op.disable_rule("utility/early"))


def test_a_trigger_that_fails_is_logged_once_and_reported_until_it_ends(
    node: SingleNode, tmp_path: Path, caplog: pytest.LogCaptureFixture
):
    for twin_id in ("c1", "c2"):
        write(node, op.create_twin(twin_id, model=MODEL))
        for path in "abcd":
            write(node, op.update_twin(twin_id, set={path: "x" * 250_000}))
    write(node, *adopted(definition(COSTLY, "costly")))
    with Followed(node.folder / "auditor.toml", tmp_path) as mirror, triggering(mirror) as triggers:
        until(lambda: triggers.report.failures >= 2, "both failures")
        problem = triggers.report.problem or ""
        assert problem.startswith("Cannot trigger utility/costly for c1 and 1 more: RULE_TOO_COS")
        assert triggers.report.due == 2
        write(node, op.retire_twin("c1"), op.retire_twin("c2"))
        until(lambda: (triggers.report.due, triggers.report.problem) == (0, None), "its end")
    logged = [each for each in caplog.records if each.name.endswith("triggers.sending")]
    assert [(each.levelno, each.__dict__["code"]) for each in logged] == [
        (logging.WARNING, "RULE_TOO_COSTLY")
    ]


def rows(mirror: MirrorRun, query: str) -> list[tuple[Any, ...]]:
    with (
        closing(Database.open(mirror.folder / "mirror.sqlite")) as database,
        database.reading(None) as connection,
    ):
        return [tuple(row) for row in connection.exec_driver_sql(query)]


@pytest.mark.full
def test_another_member_raises_the_alarm_of_silence_while_the_owners_mirror_is_down(tmp_path: Path):
    with running_devnet(tmp_path / "D", nodes=2) as net, ExitStack() as stack:
        layout, other = net.layout, f"{net.layout.members[1]}/mirror"
        admin = ("--as", f"{layout.members[1]}/admin", "--devnet", layout.path)
        answer("identity", "add", other, "--role", "auditor", *admin)
        owners = stack.enter_context(MirrorRun(layout, tmp_path / "owner"))
        others = stack.enter_context(MirrorRun(layout, tmp_path / "other", "--as", other))
        rule = definition("when silent(telemetry.t) for 5s then raise offline")
        others.wait_for(submit(layout, *adopted(rule)).height)
        owners.stop(signal.SIGKILL)
        sample = op.record("sensor", {"t": [(time.time_ns() // 1_000, 4.5)]})
        last = submit(layout, op.create_twin("sensor", model=MODEL), sample)
        until(lambda: others.metric("mirror_triggers_sent_total") == 1, "the trigger")

        owners.start()
        until(lambda: owners.metric("mirror_triggers_watched") == 1, "the owner's check")
        owners.wait_for(submit(layout, op.create_twin("the-end")).height)
        ((author, time_us),) = rows(
            owners,
            "SELECT authors, block_time_us FROM firings"
            " JOIN transactions USING (height, transaction_index)",
        )
        assert (author, time_us - last.block_time_us >= 8 * SECOND_US) == (other, True)
        assert rows(owners, "SELECT twin_id FROM updates WHERE kind = 'EVENT_RAISED'") == [
            ("sensor",)
        ]
        assert rows(owners, "SELECT sum(rejected) FROM blocks") == [(0,)]
        until(
            lambda: "1 watched, 1 sent, 0 due" in User().type("mirror", "status", *others.where),
            "status",
        )

        owners.stop()
        with MirrorRun(layout, tmp_path / "owner", "--no-triggers") as quiet:
            quiet.wait_for(last.height)
            assert answer("mirror", "status", *quiet.where)["triggers"] is None
            assert quiet.metric("mirror_triggers_due") is None


@pytest.mark.full
def test_two_mirrors_recall_10000_parts_each_once_although_one_is_killed(tmp_path: Path):
    parts = [f"part-{number:05}" for number in range(10_000)]
    with running_devnet(tmp_path / "D") as net, ExitStack() as stack:
        layout = net.layout
        User().type(
            "consortium", "propose", "rules", "max_relationships=10000", "--devnet", layout.path
        )
        rule = definition("when recalled then set defective = true on each includes")
        submit(layout, op.create_twin("lot", model=MODEL))
        for start in range(0, len(parts), 500):
            batch = parts[start : start + 500]
            links = [op.relate("lot", "includes", each) for each in batch]
            submit(layout, *map(op.create_twin, batch), *links)
        height = submit(layout, *adopted(rule)).height
        mirrors = [stack.enter_context(MirrorRun(layout, tmp_path / name)) for name in "ab"]
        for each in mirrors:
            each.wait_for(height)
        killed, survivor = mirrors

        def wait_for_parts(count: int) -> None:
            query = "SELECT count(*) FROM properties WHERE path = 'defective'"
            until(lambda: rows(survivor, query)[0][0] >= count, f"{count} parts")

        began = submit(layout, op.update_twin("lot", set={"recalled": True}))
        for count in range(1_000, 10_001, 1_000):
            wait_for_parts(count)
            if count == 5_000:
                assert killed.metric("mirror_triggers_sent_total")
                assert survivor.metric("mirror_triggers_sent_total")
                killed.stop(signal.SIGKILL)
        versions = "SELECT version, count(*) FROM twins WHERE twin_id <> 'lot' GROUP BY version"
        assert rows(survivor, versions) == [(2, 10_000)]
        ((end_us, blocks),) = rows(
            survivor, f"SELECT max(time_us), count(*) FROM blocks WHERE height > {began.height}"
        )
        print(f"{(end_us - began.block_time_us) / SECOND_US:.1f} s in {blocks} blocks")
        until(lambda: survivor.metric("mirror_triggers_due") == 0, "nothing due")
        assert survivor.metric("mirror_triggers_in_vain_total") == 0

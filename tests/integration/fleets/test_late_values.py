"""A value that was observed before the one that it would replace."""

import asyncio
from pathlib import Path

import pytest

from tests.support.nodes.device_plant import START_US, rejected_since
from tests.support.nodes.previewing import Site
from twinledger.bulk.importing.importer import Importer
from twinledger.client import Code, SyncLedger
from twinledger.client.delivery.courier import Courier
from twinledger.connectors import Kind, Reading, delivery
from twinledger.devnet.upgrading import vote_for_newest


def door(twin: str, seconds: int, name: str = "door") -> Reading:
    return Reading(twin, name, START_US + seconds * 10**6, seconds, Kind.PROPERTY)


def test_a_late_value_is_refused_if_the_command_asks_for_that(site: Site, ledger: SyncLedger):
    site.type("twin", "create", "gate", "door=closed", "--observed-at", "2025-04-07T10:00Z")
    words = ("twin", "set", "gate", "door=open", "--unless-late")
    output = site.fail("VALUE_IS_LATE", *words, "--observed-at", "2025-04-07T09:00Z")
    assert "Warning" not in output
    ledger.linearize()
    assert ledger.twins.get("gate").reported == {"door": "closed"}
    site.fail("needs --observed-at", *words)
    site.fail("not for private", *words, "--observed-at", START_US, "--for", "member:utility")
    site.type(*words, "--observed-at", "2025-04-07T11:00Z")
    assert "open" in site.type("twin", "get", "gate")


def test_an_outbox_begins_to_discard_late_readings_when_protocol_2_begins(
    old_site: Site, tmp_path: Path
):
    async def run() -> None:
        async with old_site.connect() as ledger, old_site.outbox(tmp_path) as outbox:
            twin = await old_site.new_twin(ledger)

            async def after(*readings: Reading) -> object:
                await outbox.put(readings)
                await outbox.flush()
                await ledger.linearize()
                return (await ledger.twins.get(twin)).reported

            assert await after(door(twin, 900), door(twin, 800)) == {"door": 800}
            await vote_for_newest([ledger])
            height = await ledger.linearize()
            backlog = [door(twin, each) for each in (*range(300), 1002, 1001)]
            assert await after(*backlog, door(twin, 1, "lid")) == {"door": 1002, "lid": 1}
            status = outbox.status()
            assert (status.recorded, status.discarded, status.rejected) == (5, 0, 300)
            assert {each.code: each.count for each in status.problems}[Code.READING_LATE] == 300
            assert await rejected_since(ledger, height) == 0

    asyncio.run(run())


def test_a_reading_that_only_the_ledger_finds_late_takes_no_other_with_it(
    site: Site, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    # As if it were overtaken after the screening.
    monkeypatch.setattr(delivery.Delivery, "_screen", Courier._screen)

    async def run() -> None:
        async with site.connect() as ledger, site.outbox(tmp_path) as outbox:
            twin = await site.new_twin(ledger)
            await ledger.twins.update(twin, set={"door": "new"})
            await outbox.put([door(twin, 1, "lid"), door(twin, 2), door(twin, 3, "lamp")])
            await outbox.flush()
            await ledger.linearize()
            assert (await ledger.twins.get(twin)).reported == {"lid": 1, "door": "new", "lamp": 3}
            assert (outbox.status().discarded, outbox.status().rejected) == (0, 1)

    asyncio.run(run())


def test_an_import_keeps_a_value_that_was_written_while_it_ran(
    site: Site, ledger: SyncLedger, monkeypatch: pytest.MonkeyPatch
):
    async def is_outdated(*_: object) -> bool:
        return False

    for twin_id in ("lock-1", "lock-2"):
        ledger.twins.create(twin_id, set={"door": "old", "lid": "old"})
    rows = [{"$dtId": each, "door": "file", "lid": "file"} for each in ("lock-1", "lock-2")]
    plan = ledger.imports.plan(site.file("locks.json", rows), on_conflict="write")
    ledger.twins.update("lock-1", set={"door": "device"})
    monkeypatch.setattr(Importer, "_is_outdated", is_outdated)
    result = ledger.imports.run(plan)
    assert ledger.twins.get("lock-1").reported == {"door": "device", "lid": "file"}
    assert ledger.twins.get("lock-2").reported == {"door": "file", "lid": "file"}
    assert result.recorded.properties == 3
    assert [(each.count, each.example[-14:]) for each in result.rejections] == [
        (1, "door of lock-1")
    ]

"""Wherever a connector dies, and however long it stays down, each reading is recorded once."""

import asyncio
import itertools
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.integration.connectors.outbox import dying_connector
from tests.integration.connectors.outbox.crashing import AFTER_SENDING, BEFORE_SENDING, crashes
from tests.integration.connectors.outbox.dying_connector import relay
from tests.support.nodes.device_plant import START_US, Plant, values
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code, Identity, Ledger, LedgerError, OutcomeUnknown, Role
from twinledger.client.plans.writer import Writer
from twinledger.client.sending.sender import Sender
from twinledger.client.twins import Twins
from twinledger.connectors import Reading, read_rejections, read_status


def test_an_outbox_that_stops_at_any_step_records_each_sample_once(plant, tmp_path):
    async def run() -> int:
        async with plant.connect() as ledger:
            for point in itertools.count():
                twin, folder = await plant.new_twin(ledger), tmp_path / str(point)
                folder.mkdir()
                if not await crashes(plant, folder, twin, point):
                    break
                await relay(plant.outbox(folder), twin, with_stray=False)
                assert await values(ledger, twin) == [0, 1, 2], point
                status = read_status(folder / "outbox.db")
                assert (status.recorded, status.repeats, status.waiting) == (3, 0, 0), point
        return point

    assert asyncio.run(run()) >= 8


@pytest.mark.full
def test_a_connector_that_is_killed_at_any_step_records_each_reading_once(plant, tmp_path):
    async def run() -> int:
        async with plant.connect() as ledger:
            for point in itertools.count():
                twin, folder = await plant.new_twin(ledger), tmp_path / str(point)
                folder.mkdir()
                plant.profile.save(folder / "profile.toml")
                plant.device.save(folder / "gateway.key")
                command = [sys.executable, dying_connector.__file__, folder, twin, str(point)]
                ended = await asyncio.to_thread(subprocess.run, command, capture_output=True)
                if ended.returncode == 0:
                    break
                assert ended.returncode == -signal.SIGKILL, ended.stderr
                await relay(plant.outbox(folder), twin, with_stray=True)
                assert await values(ledger, twin) == [0, 1, 2], point
                assert (await ledger.twins.get(twin)).version == 3, point
                status = read_status(folder / "outbox.db")
                assert (status.recorded, status.rejected, status.repeats) == (4, 1, 0), point
        return point

    assert asyncio.run(run()) >= 25


@contextmanager
def expiring_after(seconds: float) -> Iterator[None]:
    with patch.object(Sender, "sign", autospec=True) as brief:
        brief.side_effect = lambda sender, operations, *_: sender.draft(
            operations, (), seconds
        ).signed()
        yield
    assert brief.called, "the outbox signs in another way"


async def expire_unsent(plant: Plant, folder: Path) -> str:
    """Leaves a transaction on disk that was never sent, and has expired by the clock."""
    async with plant.connect() as ledger:
        twin = await plant.new_twin(ledger)
    with expiring_after(1e-6):
        assert await crashes(plant, folder, twin, BEFORE_SENDING)
    return twin


async def recorded_after_a_restart(plant: Plant, folder: Path, twin: str) -> list[object]:
    await relay(plant.outbox(folder), twin, with_stray=False)
    async with plant.connect() as ledger:
        return await values(ledger, twin)


def test_what_expired_unsent_on_an_idle_ledger_is_signed_anew(plant, tmp_path):
    twin = asyncio.run(expire_unsent(plant, tmp_path))
    assert asyncio.run(recorded_after_a_restart(plant, tmp_path, twin)) == [0, 1, 2]


@pytest.mark.full
def test_what_expired_before_the_node_restarted_is_signed_anew(tmp_path):
    with SingleNode(tmp_path) as node:
        plant = Plant(node)
        twin = asyncio.run(expire_unsent(plant, tmp_path))

        async def add_a_block() -> None:
            async with plant.connect() as ledger:
                await ledger.twins.update(twin, set={"state": "on"})

        asyncio.run(add_a_block())
    with node:
        assert asyncio.run(recorded_after_a_restart(plant, tmp_path, twin)) == [0, 1, 2]


@pytest.mark.full
@pytest.mark.parametrize("is_idle", [True, False])
@pytest.mark.parametrize("is_revoked", [True, False])
@pytest.mark.parametrize("point", [BEFORE_SENDING, AFTER_SENDING])
def test_what_expired_while_connector_and_node_were_down_is_recorded_once(
    tmp_path, point, is_revoked, is_idle
):
    """The node's certificate is past its date too, which must change nothing."""
    lifetime_seconds = 8 if point == AFTER_SENDING else 1e-6

    async def crash(plant: Plant) -> str:
        async with plant.connect() as ledger:
            twin = await plant.new_twin(ledger)
            with expiring_after(lifetime_seconds):
                assert await crashes(plant, tmp_path, twin, point)
            if is_revoked:
                await ledger.identities.revoke(plant.device.name)
                plant.device = new = Identity.generate("utility/successor")
                await ledger.identities.admit(new.name, new.public_key, Role.DEVICE)
            await asyncio.sleep(lifetime_seconds)
            if not is_idle:
                await ledger.twins.update(twin, set={"state": "on"})
        return twin

    async def recover(plant: Plant, twin: str) -> list[object]:
        outbox = plant.outbox(tmp_path, inherit_from="utility/gateway")
        await relay(outbox, twin, with_stray=False)
        async with plant.connect() as ledger:
            return await values(ledger, twin)

    with patch("tests.support.nodes.single_node.CERTIFICATE_VALIDITY_US", 10**6):
        node = SingleNode(tmp_path)
    with node:
        plant = Plant(node)
        twin = asyncio.run(crash(plant))
    with node:
        assert asyncio.run(recover(plant, twin)) == [0, 1, 2]


@pytest.fixture
def forgotten(plant: Plant, tmp_path, monkeypatch) -> str:
    """A twin whose samples are recorded by a transaction that is pending, and long forgotten."""

    async def run() -> str:
        async with plant.connect() as ledger:
            twin = await plant.new_twin(ledger)
            for number in range(3):
                await ledger.twins.update(twin, set={"earlier": number})
            assert await crashes(plant, tmp_path, twin, AFTER_SENDING)
            await ledger.twins.update(twin, set={"later": 1})
        return twin

    async def forget(_writer, transaction, *_):
        raise OutcomeUnknown(transaction)

    async def far_ahead(ledger, _pending):
        return (await ledger.head()).header.height

    twin = asyncio.run(run())
    monkeypatch.setattr(Writer, "relay", forget)
    monkeypatch.setattr(Ledger, "now_us", 2 * START_US)
    monkeypatch.setattr("twinledger.connectors.history._height_after_expiry", far_ahead)
    return twin


def test_a_transaction_that_the_nodes_have_forgotten_is_found_in_the_history(
    plant, tmp_path, forgotten
):
    assert asyncio.run(recorded_after_a_restart(plant, tmp_path, forgotten)) == [0, 1, 2]
    assert read_status(tmp_path / "outbox.db").recorded == 3


def test_readings_whose_fate_cannot_be_read_are_set_aside_and_not_retried_unasked(
    plant, tmp_path, forgotten, monkeypatch
):
    async def hide(_twins, twin_id):
        raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)

    async def run() -> None:
        async with plant.outbox(tmp_path) as outbox:
            await outbox.flush()
            assert await outbox.retry() == 0
            await outbox.flush()
            assert outbox.status().rejected == 3

    monkeypatch.setattr(Twins, "get", hide)
    asyncio.run(run())
    (rejection,) = read_rejections(tmp_path / "outbox.db")
    assert (rejection.count, rejection.error.code) == (3, Code.READING_UNCERTAIN)


@pytest.mark.full
def test_a_transaction_is_on_disk_before_it_is_sent(plant, tmp_path):
    async def run() -> None:
        async with plant.connect() as ledger:
            twin = await plant.new_twin(ledger)
            assert await crashes(plant, tmp_path, twin, BEFORE_SENDING)
            assert await values(ledger, twin) == []
            with patch.object(Sender, "sign", side_effect=AssertionError("signed twice")):
                async with plant.outbox(tmp_path) as outbox:
                    await outbox.put([Reading(twin, "flow", START_US, 0)])  # a repeat
                    await outbox.flush()
            assert await values(ledger, twin) == [0, 1, 2]

    asyncio.run(run())

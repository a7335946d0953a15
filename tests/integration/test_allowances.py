"""Nodes keep the writes of a member that has used its allowance out of blocks, and none is lost."""

import asyncio
import json
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from tests.support.cli.user import User
from twinledger.client import LedgerError, RecordingError, Rejected, Role
from twinledger.client import operations as op
from twinledger.connectors import Outbox, Reading
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.testing import TestLedger


@pytest.fixture(scope="module")
def limited() -> Iterator[TestLedger]:
    with TestLedger(protocol=3) as net:
        user, access = User(), ("--profile", net.profile_file())
        none = user.type("consortium", "allowances", *access)
        assert "may add 64 KiB a day" in user.follow(Step.PROPOSE_ALLOWANCE, none, size="64KiB")
        user.type(
            "consortium", "vote", 1, "--approve", "--profile", net.profile_file("maintenance")
        )
        net.client().twins.create("pump")
        net.admit("utility/meter", Role.DEVICE)
        user.type("access", "grant", "pump", "identity:utility/meter", "write", *access)
        yield net


@pytest.fixture
def net(limited: TestLedger) -> TestLedger:
    """A new day, on which utility has used its allowance."""
    limited.advance(timedelta(hours=49 - limited.now.hour))
    with pytest.raises(Rejected):
        limited.client().submit(op.create_twin("pump", set={"a": "x" * 66_000}))
    return limited


def test_a_write_is_refused_until_midnight_while_others_write_and_admins_revoke(net: TestLedger):
    ledger, height = net.client(), net.client().linearize()
    with pytest.raises(LedgerError, match="ALLOWANCE_USED") as refusal:
        ledger.twins.create("valve")
    assert refusal.value.fields["until"].startswith(f"{net.now.date() + timedelta(1)}T00:00:00")
    assert ledger.linearize() == height
    net.client("maintenance").twins.create("van")
    ledger.identities.revoke(net.admit("utility/lost").name)
    output = User().type("consortium", "allowances", "--json", "--profile", net.profile_file())
    assert [bool(it["refused_until_us"]) for it in json.loads(output)["members"]] == [False, True]


def test_a_batcher_hands_its_samples_back(net: TestLedger):
    with (
        pytest.raises(RecordingError, match="ALLOWANCE_USED") as failure,
        net.client().twins.batcher() as batcher,
    ):
        batcher.add("pump", "heat", 7.0)
    assert [each.samples.values for each in failure.value.unrecorded] == [[7.0]]


def test_the_outbox_of_a_device_sends_its_readings_the_next_day(net, tmp_path: Path):
    problems = asyncio.Queue()
    access = {"profile": net.profile_file(), "identity": net.identity("utility/meter")}

    async def send() -> None:
        async with Outbox(tmp_path / "outbox", on_problem=problems.put_nowait, **access) as outbox:
            await outbox.put([Reading("pump", "flow", net.now, 7.0)])
            assert "ALLOWANCE_USED" in str(await problems.get())
            await asyncio.to_thread(net.advance, timedelta(days=1))
            await outbox.flush()

    asyncio.run(send())
    assert [each.count for each in net.client().twins.get("pump").series] == [1]


@pytest.mark.parametrize("size", ["500", "0MiB", "much", "1e9GB"])
def test_a_size_needs_a_number_and_a_unit(limited: TestLedger, size: str):
    access = ("--profile", limited.profile_file())
    User().fail("is not a size", "consortium", "propose", "allowance", size, *access)

"""Writes continue after all nodes' clocks were a month ahead for one write and were corrected."""

import asyncio
import time
from pathlib import Path

import pytest

from tests.support.client import clock
from tests.support.ledger.refusals import only_refused
from tests.support.nodes import shifted_clock
from tests.support.nodes.accounts import POLL_S, WITHIN_S
from tests.support.nodes.devnets import talking_to
from twinledger.client import Code, connect
from twinledger.client import operations as op
from twinledger.client.connection import ledger_time, read_tokens
from twinledger.client.reading import light_client
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create

MONTH_S = 30 * 86_400


async def learn(net: Devnet) -> None:
    """Waits until every node has learnt that the others' clocks were changed."""
    waiting = [node.client_address for node in net.layout.nodes]
    deadline = time.monotonic() + WITHIN_S
    while waiting:
        assert time.monotonic() < deadline
        with only_refused(Code.TOKEN_EXPIRED):
            async with talking_to(net.layout, waiting[-1]):
                waiting.pop()
        await asyncio.sleep(POLL_S)


def test_writes_go_on_after_the_clocks_of_all_nodes_were_a_month_ahead(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    net = Devnet(create(tmp_path / "devnet", 3))
    processes = [net.process(node) for node in net.layout.nodes]

    def shift(ahead_s: float) -> None:
        for process in processes:
            shifted_clock.shift(process.folder, ahead_s)

    async def write(twin_id: str) -> int:
        profile, identity = net.layout.profile, net.layout.identity()
        async with connect(profile=profile, identity=identity, timeout_seconds=WITHIN_S) as ledger:
            receipt = await ledger.submit(op.create_twin(twin_id))
            assert (await ledger.twins.get(twin_id)).id == twin_id
            return receipt.block_time_us

    shift(MONTH_S)
    for process in processes:
        process.start(shifted_clock.PROGRAM)
    try:
        with monkeypatch.context() as ahead:
            for module in (read_tokens, ledger_time, light_client):
                clock.put_into(module, ahead).put_forward(MONTH_S)
            asyncio.run(net.up())
            before_us = asyncio.run(write("pump-1"))
        shift(0)
        asyncio.run(learn(net))
        for number in range(2, 5):
            assert asyncio.run(write(f"pump-{number}")) >= before_us
    finally:
        net.down()
    assert before_us / 1e6 > time.time() + MONTH_S / 2

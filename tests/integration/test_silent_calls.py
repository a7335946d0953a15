"""Devices open calls and never send a message, while their admin wants to revoke them."""

import asyncio
from pathlib import Path
from typing import Any, Final

import grpc.aio
import pytest

from tests.support.ledger.wire import admit, revoke
from tests.support.nodes.calling import calling_as
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.server.calls.methods import TRANSACTIONS
from twinledger.system.credentials.channels import open_channel
from twinledger.system.rpc import from_rpc

REQUESTS: Final = 100
"""The port has room for this many requests of the largest size."""
DEVICES: Final = 3
CALLS: Final = 50
"""The calls of each device, which are within its own limit."""


def test_an_admin_revokes_its_devices_whatever_calls_they_have_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("twinledger.server.serving._CLIENT_REQUEST_BYTES", REQUESTS * TRANSACTIONS)
    devices = [Identity.generate(f"utility/device-{number}") for number in range(DEVICES)]
    with SingleNode(tmp_path) as node:
        admitted = [admit(each.name, each.public_key, Role.DEVICE) for each in devices]
        assert node.outcome(node.transaction(*admitted)) == "COMMITTED"
        ends = asyncio.run(attack(node, devices))
    assert set(ends) == {Code.OVERLOADED, Code.IDENTITY_REVOKED}


async def attack(node: SingleNode, devices: list[Identity]) -> list[Code]:
    """Returns the codes with which the devices' calls ended."""
    certificate = node.held[node.node_id].certificate
    async with open_channel(node.client_address, certificate) as bare:
        calls = [
            asyncio.create_task(silent_call(node, device, bare))
            for device in devices
            for _ in range(CALLS)
        ]
        # The first call is refused once the others have used up their share.
        await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
        revoked = node.transaction(*(revoke(device.name) for device in devices))
        assert await asyncio.to_thread(node.outcome, revoked) == "COMMITTED"
        return await asyncio.gather(*calls)


async def silent_call(node: SingleNode, device: Identity, bare: grpc.aio.Channel) -> Code:
    """Opens a request stream, sends nothing, and returns the code with which the node ends it."""
    channel: Any = calling_as(device, node.genesis.chain_id, node.node_id, bare)  # type: ignore[arg-type]
    stream = channel.stream_stream("/twinledger.v1.LedgerService/SubmitStream", None, None)()
    try:
        await stream.read()
    except grpc.aio.AioRpcError as error:
        return from_rpc(error, node.client_address).code
    raise AssertionError("a silent call was answered")

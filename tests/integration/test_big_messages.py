"""One device repeatedly sends large messages to every node, while another client writes."""

import asyncio
from pathlib import Path
from typing import Any, Final, cast

import grpc

from tests.support.certificates.transport_keys import channel
from tests.support.nodes.calling import calling_as
from tests.support.nodes.devnets import new_devnet
from tests.support.nodes.memory import peak_memory
from twinledger.client import Identity, connect
from twinledger.client import operations as op
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.roles import Role
from twinledger.devnet.control import Devnet
from twinledger.server.calls.methods import LISTS, TRANSACTIONS
from twinledger.system.credentials.profile import TrustedNode
from twinledger.system.rpc import from_rpc

ROUNDS: Final = 8
WRITES: Final = 40
MEMORY_BYTES: Final = 400 << 20
"""A node uses some 80 MiB; parsing one of the largest messages would take ten times as much."""

EMPTY_PART: Final = b"\x0a\x00"
MESSAGES: Final = {
    "/twinledger.v1.LedgerService/SubmitStream": [
        EMPTY_PART * (16 << 20),
        EMPTY_PART * (TRANSACTIONS // 2),
    ],
    "/twinledger.v1.TwinService/Watch": [EMPTY_PART * (LISTS // 2), bytes(LISTS + 1)],
}


def test_a_device_that_sends_big_messages_is_refused_and_others_are_served(tmp_path: Path) -> None:
    with new_devnet(tmp_path / "devnet", 3) as devnet:
        asyncio.run(attack(devnet))


async def attack(devnet: Devnet) -> None:
    await devnet.up()
    layout = devnet.layout
    device = Identity.generate(f"{layout.members[0]}/device")
    async with connect(profile=layout.profile, identity=layout.identity()) as ledger:
        await ledger.identities.admit(device.name, device.public_key, Role.DEVICE)
        await ledger.submit(op.create_twin("pump"))
        sending = [
            asyncio.to_thread(send_big_messages, layout.chain_id, node, device)
            for node in layout.profile.nodes
        ]
        refusal_codes = asyncio.gather(*sending)
        for _ in range(WRITES):
            await ledger.submit(op.update_twin("pump", [op.increment_property("count", 1)]))
        assert set().union(*await refusal_codes) == {Code.TOO_LARGE}
        twin = await ledger.twins.get("pump")
        assert [each.value for each in twin.properties] == [WRITES]
    for node in layout.nodes:
        pid = devnet.process(node).pid
        assert pid is not None
        assert peak_memory(pid) < MEMORY_BYTES


def send_big_messages(chain_id: bytes, node: TrustedNode, device: Identity) -> set[Code]:
    """Sends large messages, and returns the codes with which they are refused."""
    refusal_codes = set()
    with channel(node.client_address, node.certificates[-1]) as bare:
        calls = calling_as(device, chain_id, node.node_id, bare)
        for path, messages in MESSAGES.items():
            call: Any = calls.unary_stream(path, None, None)
            for message in messages * ROUNDS:
                try:
                    list(call(message, timeout=60))
                except grpc.RpcError as error:
                    refusal_codes.add(from_rpc(cast("Any", error), node.client_address).code)
    return refusal_codes

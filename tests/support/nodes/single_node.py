"""A consortium of one node inside the test process: real ports, real LevelDB, its own loop."""

import asyncio
import os
import threading
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Self

import grpc
from google.protobuf.message import Message
from google.rpc import error_details_pb2
from grpc_status import rpc_status

from tests.support.certificates.transport_keys import channel
from tests.support.nodes.calling import calling_as
from twinledger.client import Identity
from twinledger.consensus import NodeId
from twinledger.core.consortium.files.genesis import Genesis, build
from twinledger.core.consortium.members import Admin, Member
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.devnet.creation import HOST, free_ports
from twinledger.server.configuration import load
from twinledger.server.storage.chain.store import KEPT_HEIGHTS
from twinledger.server.storage.disk.room import FreeBytes, free_bytes
from twinledger.server.storage.folder.data_folder import DataFolder
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.node_keys import CERTIFICATE_VALIDITY_US, NodeKeys
from twinledger.testing.nodes import RESERVE_BYTES, started_node
from twinledger.v1 import ledger_service_pb2, operation_pb2, operator_service_pb2
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub

MEMBER = "utility"
LIFETIME_US = 60_000_000


def free_address() -> str:
    """Returns an address that stays free until it is used: clients get no ports in this range."""
    return f"{HOST}:{free_ports(1)[0]}"


class SingleNode:
    """Starts the node on entry and stops it on exit."""

    def __init__(
        self,
        folder: Path,
        *,
        limits: Limits | None = None,
        pool: int = 20_000,
        peers: int = 0,
        free: FreeBytes = free_bytes,
        kept_heights: int = KEPT_HEIGHTS,
        protocol: int = 1,
    ) -> None:
        self.folder = folder
        self._free = free
        self.key = SigningKey.generate()
        self.held: dict[NodeId, Credential] = {}
        """The transport key and certificate of every node of the consortium."""
        self.admin = Signer(IdentityName(f"{MEMBER}/admin"), self.key)
        admins = [self.admin, *(_admin(name) for name in _others(peers))]
        members = [self._member(admin) for admin in admins]
        now_us = time.time_ns() // 1000
        raw = build("one node", now_us, members, limits or Limits(), protocol=protocol)
        self.genesis = Genesis.parse(raw)
        for admin in admins:
            self.genesis = self.genesis.signed_by(admin)
        raw = self.genesis.raw
        node = members[0].nodes[0]
        self.node_id = NodeId(node.node_id)
        self.client_address, self.peer_address = node.client_address, node.peer_address
        (folder / "genesis.json").write_bytes(raw)
        (folder / "node.toml").write_text(
            f'[node]\nid = "{node.node_id}"\n[listen]\nclient = "{node.client_address}"\n'
            f'peer = "{node.peer_address}"\n[pool]\nmax_transactions = {pool}\n'
            f"[storage]\nmin_free_mib = 1\nkept_heights = {kept_heights}\n"
        )
        DataFolder.create(folder / "data", raw, self.node_id, reserve_bytes=RESERVE_BYTES)
        self.loop = asyncio.new_event_loop()

    def _member(self, admin: Signer) -> Member:
        name = admin.identity.partition("/")[0]
        node_id = NodeId(f"{name}-1")
        folder = self.folder / ("keys" if name == MEMBER else f"keys-{name}")
        keys = NodeKeys.create(folder, f"{name}/{node_id}")
        self.held[node_id] = keys.transports[0]
        until_us = time.time_ns() // 1000 + CERTIFICATE_VALIDITY_US
        node = keys.record(node_id, free_address(), free_address(), valid_until_us=until_us)
        return Member(MemberName(name), (Admin("admin", admin.key.public_key),), (node,))

    def __enter__(self) -> Self:
        if self.loop.is_closed():  # it has run before
            self.loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()
        asyncio.run_coroutine_threadsafe(self._start(), self.loop).result(60)
        certificate = self.held[self.node_id].certificate
        self.bare_channel = channel(self.client_address, certificate)
        self.channel = self.channel_as(self.admin)
        # Use another node's credential, or the node's own if it is alone.
        other = next((each for node, each in self.held.items() if node != self.node_id), None)
        self.peer_channel = channel(
            self.peer_address, certificate, other or self.held[self.node_id]
        )
        self.ledger = LedgerServiceStub(self.channel)
        return self

    def __exit__(self, *_: object) -> None:
        self.bare_channel.close()
        self.peer_channel.close()
        self.loop.call_soon_threadsafe(self._stop.set)
        try:
            self._running.result(60)
        finally:
            self.loop.call_soon_threadsafe(self.loop.stop)
            self._thread.join(30)
            self.loop.close()

    def channel_as(self, signer: Signer) -> grpc.Channel:
        """Returns the node's channel, with calls made as an identity."""
        identity = Identity(signer.identity, signer.key)
        return calling_as(identity, self.genesis.chain_id, self.node_id, self.bare_channel)

    def discard(self) -> None:
        """Leaves the folder as it is, without ever starting the node."""
        self.loop.close()

    async def _start(self) -> None:
        self._stop = asyncio.Event()
        self._opened = AsyncExitStack()
        await self._open()
        self._running = asyncio.run_coroutine_threadsafe(self._run(), self.loop)

    async def _open(self) -> None:
        starting = started_node(load(self.folder / "node.toml"), self._free)
        self.node = await self._opened.enter_async_context(starting)

    async def _run(self) -> None:
        while True:
            async with self._opened:
                again = await self.node.run_until(self._stop)
            if not again:
                return
            await self._open()  # as after a recovery has opened its epoch

    def transaction(
        self,
        *operations: operation_pb2.Operation,
        signers: Sequence[Signer] = (),
        lifetime_us: int = LIFETIME_US,
        chain_id: bytes | None = None,
    ) -> bytes:
        """Returns a transaction signed by `signers`, by default the admin."""
        return sign(
            chain_id or self.genesis.chain_id,
            signers or [self.admin],
            operations,
            time.time_ns() // 1000 + lifetime_us,
            os.urandom(16),
        )

    def submit(self, raw: bytes, timeout_s: float = 20) -> ledger_service_pb2.TransactionStatus:
        """Submits a transaction and waits until it is in a block."""
        request = ledger_service_pb2.SubmitRequest(transaction=raw)
        return self.ledger.Submit(request, timeout=timeout_s, wait_for_ready=True).status

    def take_writes(self) -> None:
        """Undoes a drain, which a test that calls every method has triggered."""
        request = operator_service_pb2.DrainRequest(undo=True)
        OperatorServiceStub(self.channel).Drain(request, timeout=60)

    def outcome(self, raw: bytes) -> str:
        """Returns COMMITTED or the error code, whether it came in a gRPC error or a receipt."""
        try:
            status = self.submit(raw)
        except grpc.RpcError as error:
            return code_of(error)
        if status.stage == ledger_service_pb2.STAGE_EXPIRED:
            return "EXPIRED"
        return status.receipt.code or status.receipt.outcome


def _admin(member: str) -> Signer:
    return Signer(IdentityName(f"{member}/admin"), SigningKey.generate())


def _others(count: int) -> list[str]:
    return [f"other-{number}" for number in range(count)]


def detail_of[Detail: Message](error: grpc.RpcError, kind: type[Detail]) -> Detail:
    """Returns the detail of this type from a gRPC error."""
    assert isinstance(error, grpc.Call)
    status, unpacked = rpc_status.from_call(error), kind()
    assert status is not None, f"an error without details: {error}"
    assert any(detail.Unpack(unpacked) for detail in status.details), f"no {kind} in {error}"
    return unpacked


def code_of(error: grpc.RpcError) -> str:
    """Returns the catalogue code of a gRPC error."""
    return str(detail_of(error, error_details_pb2.ErrorInfo).reason)

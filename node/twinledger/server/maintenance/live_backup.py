"""Backs up a running node, storing the parts as the node streams them."""

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import grpc

from twinledger.client import Identity, Profile
from twinledger.client.internal.connection import (
    Deadline,
    Endpoint,
    Nodes,
    ReadTokens,
    RemoteNode,
    endpoints_named,
    endpoints_of,
)
from twinledger.core.consortium.files.genesis import chain_id as chain_id_of
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.maintenance.backup_folder import BackupFolder, backup_invalid, lacks_content
from twinledger.server.storage.snapshots.manifest_parts import ManifestParts
from twinledger.system.rpc import RETRYABLE, end_if_cancelled, from_rpc
from twinledger.v1.ledger_service_pb2 import GetHeadRequest, GetReadHeightRequest
from twinledger.v1.operator_service_pb2 import BackupRequest, BackupResponse, GetStatusRequest

_PART_S: Final = 60.0
"""The timeout for each part."""
_CONFIRM_S: Final = 10.0
"""How long the node may take to find a leader and catch up with it; an election is much shorter."""
_AGAIN_S: Final = 0.2
_LAGGING: Final = RETRYABLE - {Code.CONNECTION_LOST}


def back_up_running(
    name: str,
    trusted: Profile,
    identity: Identity | None,
    out: Path,
    *,
    refuse_holder: bool = False,
) -> int:
    """Backs up a running node, or extends an earlier backup; returns the last height.

    If no majority confirms that the node has the newest block, `BackupFolder.doubt` says so.

    No call returns content. A caller that will not add it passes `refuse_holder`, so that a node
    which holds some gets BACKUP_LACKS_CONTENT.

    Raises:
        LedgerError: NO_SUCH_NODE, CONFIG_INVALID, CONNECTION_LOST; BACKUP_INVALID if the parts are
            not a backup of the profile's chain; any error that the node returns.
        StorageFailure: the disk refused.
    """
    endpoints = endpoints_named(name, endpoints_of(trusted))
    folder = BackupFolder(out)
    return asyncio.run(_fetch(endpoints, identity, trusted.chain_id, folder, refuse_holder))


async def _fetch(
    endpoints: Sequence[Endpoint],
    identity: Identity | None,
    chain_id: bytes,
    out: BackupFolder,
    refuse_holder: bool,
) -> int:
    nodes = Nodes(endpoints, ReadTokens(identity, chain_id))
    try:
        receiver = BackupReceiver(out, chain_id)
        doubt = await _catch_up(nodes.current)
        if refuse_holder:
            await _refuse_holder(nodes.current)
        await _receive_all(nodes.current, receiver)
        if receiver.height is None:
            raise LedgerError(Code.CONNECTION_LOST, f"{nodes.current.address} ended it early")
        out.note_doubt(doubt)
        # A node that is behind the backup adds nothing to it.
        return max(receiver.height, out.last_index)
    finally:
        await nodes.close()


async def _catch_up(node: RemoteNode) -> str:
    """Waits until a node has all that is committed now. Returns why it may not, or nothing."""
    deadline = Deadline(_CONFIRM_S)
    name = node.endpoint.name
    height = None
    while deadline.remaining > _AGAIN_S:
        try:
            if height is None:
                asked = node.ledger.GetReadHeight(
                    GetReadHeightRequest(), timeout=deadline.remaining
                )
                height = (await asked).height
            await node.ledger.GetHead(GetHeadRequest(min_height=height), timeout=deadline.remaining)
        except grpc.aio.AioRpcError as error:
            end_if_cancelled()
            if from_rpc(error, node.address).code not in _LAGGING and deadline.remaining > _AGAIN_S:
                return f"{name} did not say whether it is behind"  # the backup may report more
            await asyncio.sleep(_AGAIN_S)
        else:
            return ""
    if height is None:
        return f"{name} had no leader, so it may have been cut off from the others"
    return f"{name} was behind its leader, who had reached height {height}"


async def _refuse_holder(node: RemoteNode) -> None:
    try:
        status = await node.operator.GetStatus(GetStatusRequest(), timeout=_PART_S)
    except grpc.aio.AioRpcError as error:
        raise from_rpc(error, node.address) from error
    if not status.HasField("holds_content"):
        raise lacks_content(f"{status.node_id} does not say whether it holds some")
    if status.holds_content:
        raise lacks_content(f"{status.node_id} holds some, which is read from its disk")


async def _receive_all(node: RemoteNode, receiver: "BackupReceiver") -> None:
    call = node.operator.Backup(receiver.request)
    try:
        parts = aiter(call)
        while (part := await asyncio.wait_for(anext(parts, None), _PART_S)) is not None:
            receiver.store(part)
    except grpc.aio.AioRpcError as error:
        raise from_rpc(error, node.address) from error
    except TimeoutError as error:
        raise LedgerError(Code.CONNECTION_LOST, f"{node.address} sends no more") from error
    finally:
        call.cancel()


class BackupReceiver:
    """Receives the parts of one backup and stores them.

    Attributes:
        request: The request for the parts that the backup does not have yet.
        height: The last height that the node sent; None until all parts have arrived.
    """

    def __init__(self, out: BackupFolder, chain_id: bytes) -> None:
        """Parts must belong to `chain_id`, and are stored in `out`."""
        self.request = BackupRequest(after_height=out.last_index, snapshot_id=out.snapshot_id)
        self.height: int | None = None
        self._out, self._chain_id = out, chain_id
        self._has_begun = False
        self._manifest = ManifestParts(out.path)

    def store(self, part: BackupResponse) -> None:
        """Stores one part.

        Raises:
            LedgerError: BACKUP_INVALID, SNAPSHOT_INVALID.
            StorageFailure: the disk refused.
        """
        match part.WhichOneof("part"):
            case "genesis":
                self._begin(part.genesis)
            case _ if not self._has_begun:  # the folder may hold something else, or another chain
                raise backup_invalid("a part of it came before the genesis file")
            case "certificates":
                self._out.add_certificates(part.certificates)
            case "manifest_part":
                self._manifest.add(part.manifest_part)
            case "manifest":
                self._out.begin_snapshot(self._manifest.finish(part.manifest))
            case "chunk":
                self._out.add_chunk(part.chunk)
            case "blocks":
                self._out.add_blocks(part.blocks)
            case "newest_certificate":
                self._out.add_newest_certificate(part.newest_certificate)
            case "height":
                self.height = part.height
            case _:
                raise backup_invalid("a part of it is of no known kind")

    def _begin(self, genesis: bytes) -> None:
        if chain_id_of(genesis) != self._chain_id:
            raise backup_invalid("the node's genesis file is of another chain")
        self._out.begin(genesis)
        self._has_begun = True

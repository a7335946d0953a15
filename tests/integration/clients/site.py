"""One node in the test's process, under the newest protocol, with the files that clients load."""

import asyncio
import itertools
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from copy import copy
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.clients.drivers import Client, ClientError, Driver
from tests.support.nodes.lying_node import METHODS, LyingNode, trusting
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Operation, Profile, Role, SyncLedger, connect, connect_sync
from twinledger.devnet.upgrading import vote_for_newest
from twinledger.v1.ledger_service_pb2 import PATH_STATUS_PUBLIC


class Site:
    def __init__(self, node: SingleNode, protocol: int = 3) -> None:
        self.node = node
        self.profile = Profile.of_genesis(node.genesis)
        self.admin = Identity(node.admin.identity, node.key)
        self._numbers = itertools.count(1)
        asyncio.run(self._upgrade(protocol))

    async def _upgrade(self, protocol: int) -> None:
        async with connect(profile=self.profile, identity=self.admin) as ledger:
            await vote_for_newest([ledger], protocol)

    def sync(self) -> AbstractContextManager[SyncLedger]:
        return connect_sync(profile=self.profile, identity=self.admin)

    def connect(
        self,
        driver: Driver,
        identity: Identity | None = None,
        profile: Profile | None = None,
        **options: Any,
    ) -> AbstractContextManager[Client]:
        """With a profile of its own, the client learns of no other node."""
        options = {"discover": False, **options} if profile else options
        files = self._saved(profile or self.profile), self._saved(identity or self.admin)
        return driver.connect(*files, **options)

    def admit(self, ledger: SyncLedger, role: Role) -> Identity:
        identity = Identity.generate(f"utility/user-{next(self._numbers)}")
        ledger.identities.admit(identity.name, identity.public_key, role)
        return identity

    def _saved(self, content: Profile | Identity) -> Path:
        path = self.node.folder / f"file-{next(self._numbers)}"
        content.save(path)
        return path


class ForeignNode(LyingNode):
    """A proxy that passes for the node of another member, and keeps every request.

    A token names the node that it is for, so it sends the admin's in place of the client's.
    """

    def __init__(self, site: Site, node_id: str = "other-1", *, insecure: bool = False) -> None:
        self.received = bytearray()
        self._channel = site.node.channel
        node: Any = copy(site.node)
        node.node_id, node.held = node_id, {node_id: node.held[node.node_id]}
        shapes = ("unary_unary", "unary_stream", "stream_unary", "stream_stream")
        node.bare_channel = SimpleNamespace(**{it: partial(self._method, it) for it in shapes})
        super().__init__(node, METHODS, insecure=insecure)

    def _method(self, shape: str, path: str) -> Callable[..., Any]:
        def forward(request: Any, metadata: Any, **options: Any) -> Any:
            kept = self._keep(request) if isinstance(request, bytes) else map(self._keep, request)
            return getattr(self._channel, shape)(path)(kept, **options)

        return forward

    def _keep(self, request: bytes) -> bytes:
        self.received += request
        return request


def calling_all_public(method: str, answer: Any) -> Any:
    """The lie of a node that wants to be handed private values."""
    if method == "LedgerService.CheckPaths":
        answer.statuses[:] = [PATH_STATUS_PUBLIC] * len(answer.statuses)
    return answer


def profile_of(*nodes: ForeignNode) -> Profile:
    """Returns a profile with these nodes, which is newer than any head that names the real one."""
    records = tuple(trusting(each).nodes[0] for each in nodes)
    return replace(trusting(nodes[0]), nodes=records, first_node=records[0].node_id, height=10**9)


def messages(*operations: Operation) -> list[str]:
    return [each.SerializeToString().hex() for each in operations]


@contextmanager
def fails(*codes: str, type: str = "LedgerError") -> Iterator[pytest.ExceptionInfo[ClientError]]:  # noqa: A002
    """Expects a client's error of this type, with one of these codes."""
    with pytest.raises(ClientError) as caught:
        yield caught
    assert caught.value.type == type, caught.value
    assert caught.value.code in codes, caught.value

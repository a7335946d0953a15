"""gRPC's standard services: health (grpc.health.v1) and reflection.

Health is open to anyone who connects, because load balancers have no token.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from dataclasses import dataclass, field
from typing import ClassVar, Final

from google.protobuf.message import Message
from grpc_health.v1 import health_pb2
from grpc_health.v1.health_pb2 import (
    HealthCheckRequest,
    HealthCheckResponse,
    HealthListRequest,
    HealthListResponse,
)
from grpc_reflection.v1alpha import reflection_pb2
from grpc_reflection.v1alpha._async import ReflectionServicer

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.calls.methods import FIELDS, Audience, rpc

_SERVING: Final = HealthCheckResponse(status=HealthCheckResponse.SERVING)
_NOT_SERVING: Final = HealthCheckResponse(status=HealthCheckResponse.NOT_SERVING)
_UNKNOWN: Final = HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN)


@dataclass(slots=True)
class HealthService:
    """The handlers of the health protocol. All services of a node serve while it is ready."""

    DESCRIPTOR: ClassVar = health_pb2.DESCRIPTOR.services_by_name["Health"]

    services: frozenset[str]
    """The full names of the services. The empty name means the whole node."""
    obstacles: Callable[[], Sequence[str]]
    """Returns why the node is not ready; nothing if it is."""
    _leaving: bool = False
    _watched: HealthCheckResponse = field(default_factory=lambda: _SERVING)
    _changed: asyncio.Event = field(default_factory=asyncio.Event)

    def leave(self) -> None:
        """Reports NOT_SERVING from now on, and ends the watches."""
        self._leaving = True
        self._publish()

    def look(self) -> None:
        """Wakes the watches if the status has changed. Called regularly."""
        if self._now() != self._watched:
            self._publish()

    def _publish(self) -> None:
        self._watched = self._now()
        self._changed.set()
        self._changed = asyncio.Event()

    @rpc(Audience.ANYBODY, FIELDS)
    async def check(self, request: HealthCheckRequest) -> HealthCheckResponse:
        """Returns the status of a service."""
        if request.service not in self.services:
            raise LedgerError(Code.SERVICE_NOT_FOUND, request.service)
        return self._now()

    @rpc(Audience.ANYBODY, FIELDS)
    async def list(self, _: HealthListRequest) -> HealthListResponse:
        """Returns the status of every service."""
        return HealthListResponse(statuses=dict.fromkeys(self.services, self._now()))

    @rpc(Audience.ANYBODY, FIELDS)
    async def watch(self, request: HealthCheckRequest) -> AsyncIterator[HealthCheckResponse]:
        """Yields the status of a service, and again when it changes."""
        self.look()
        sent = None
        while True:
            changed, is_last = self._changed, self._leaving
            status = self._watched if request.service in self.services else _UNKNOWN
            if status != sent:
                yield (sent := status)
            if is_last:
                return
            await changed.wait()

    def reasons(self) -> Sequence[str]:
        """Returns why the node does not serve, a sentence each."""
        return ["The node is stopping."] if self._leaving else self.obstacles()

    def _now(self) -> HealthCheckResponse:
        return _NOT_SERVING if self.reasons() else _SERVING


class ReflectionService:
    """gRPC's server reflection, for an identity with a token for any of the node's methods."""

    DESCRIPTOR: ClassVar = reflection_pb2.DESCRIPTOR.services_by_name["ServerReflection"]

    def __init__(self, service_names: list[str]) -> None:
        """Describes the services with these full names."""
        self._servicer = ReflectionServicer(service_names)

    @rpc(Audience.IDENTITIES, FIELDS)
    async def server_reflection_info(
        self, requests: AsyncIterator[Message]
    ) -> AsyncIterator[Message]:
        """Answers questions about the services and their messages."""
        async for response in self._servicer.ServerReflectionInfo(requests, None):
            yield response

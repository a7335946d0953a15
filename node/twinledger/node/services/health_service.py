"""gRPC's standard services: health (grpc.health.v1) and reflection.

Health is open to anyone who connects, because load balancers have no token.
"""

import asyncio
from collections.abc import AsyncIterator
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

from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.calls.methods import FIELDS, Audience, rpc

_SERVING: Final = HealthCheckResponse(status=HealthCheckResponse.SERVING)
_NOT_SERVING: Final = HealthCheckResponse(status=HealthCheckResponse.NOT_SERVING)
_UNKNOWN: Final = HealthCheckResponse(status=HealthCheckResponse.SERVICE_UNKNOWN)


@dataclass(frozen=True, slots=True)
class HealthService:
    """The handlers of the health protocol. All services of a node serve until it stops."""

    DESCRIPTOR: ClassVar = health_pb2.DESCRIPTOR.services_by_name["Health"]

    services: frozenset[str]
    """The full names of the services. The empty name means the whole node."""
    _leaving: asyncio.Event = field(default_factory=asyncio.Event)

    def leave(self) -> None:
        """Reports NOT_SERVING from now on."""
        self._leaving.set()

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
        if request.service not in self.services:
            yield _UNKNOWN
        elif not self._leaving.is_set():
            yield _SERVING
        await self._leaving.wait()
        if request.service in self.services:
            yield _NOT_SERVING

    def _now(self) -> HealthCheckResponse:
        return _NOT_SERVING if self._leaving.is_set() else _SERVING


class ReflectionService:
    """gRPC's server reflection, authenticated like every other call of a client."""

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

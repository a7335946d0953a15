"""A node to send generated requests to, and the outcomes that count as an answer."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final

import grpc
from google.protobuf.descriptor import MethodDescriptor
from grpc_status import rpc_status

from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.core.ledger.errors import Code
from twinledger.server.storage.chain.store import MAX_SNAPSHOTS
from twinledger.v1 import peer_service_pb2

PEER_METHODS: Final = list(peer_service_pb2.DESCRIPTOR.services_by_name["PeerService"].methods)
PATIENCE_S: Final = 0.4
"""Some random requests ask for heights that never come, and wait as long as the caller does."""
QUIET_S: Final = 60.0
ANSWERED, OUT_OF_TIME = "answered", "out of time"


@dataclass(frozen=True)
class Target:
    """A node, the channel for fuzzing it, and the state that must not change."""

    node: SingleNode
    channel: Any

    def throw(
        self, method: MethodDescriptor, messages: Iterable[bytes], patience_s: float = PATIENCE_S
    ) -> str:
        """Sends messages, whether or not the method takes that many, and returns the outcome."""
        path = f"/{method.containing_service.full_name}/{method.name}"
        call: Any = self.channel.stream_stream(path, None, None)
        answers = call(iter(messages), timeout=patience_s)
        try:
            for count, _ in enumerate(answers):
                if count == 2:
                    answers.cancel()
                    break
        except grpc.RpcError as error:
            return outcome_of(error)
        return ANSWERED

    def digest(self) -> tuple[object, ...]:
        """Returns the newest header with its roots, which would reveal any change."""
        chain = self.node.node.resources.stores.chain
        return chain.applied_height, chain.header(chain.applied_height or 0)

    def waits(self) -> dict[str, int]:
        """Returns the numbers of open calls, pending transactions and waiting callers."""
        return asyncio.run_coroutine_threadsafe(self._waits(), self.node.loop).result(QUIET_S)

    async def _waits(self) -> dict[str, int]:
        running = self.node.node
        return {
            "pool": len(running.components.pool),
            "pool bytes": running.components.pool.total_bytes,
            "submitters": len(running.components.notifier._waiters),
            "certified": len(running.components.notifier._certifiable),
            "reads": MAX_SNAPSHOTS - running.resources.stores.chain._slots._value,
        }


def outcome_of(error: grpc.RpcError) -> str:
    assert isinstance(error, grpc.Call)
    if error.code() in (grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED):
        return OUT_OF_TIME
    if rpc_status.from_call(error) is None:
        return f"gRPC: {error.code().name}: {error.details()}"
    return code_of(error)


def right(outcome: str) -> bool:
    """Returns whether it is an answer, a catalogue code other than INTERNAL, or gRPC's own."""
    if outcome in Code.__members__:
        return outcome != Code.INTERNAL
    return outcome in (ANSWERED, OUT_OF_TIME)

"""Callbacks for parts that are tested alone: they do nothing, but for those that a test names."""

from typing import Any

from twinledger.server.ordering.replica import ReplicaCallbacks
from twinledger.server.peers.transport import PeerCallbacks
from twinledger.v1.peer_service_pb2 import PeerHello


def ignore(*_: object) -> None:
    """Does nothing."""


def peer_callbacks(**chosen: Any) -> PeerCallbacks:
    idle: dict[str, Any] = dict.fromkeys(("check_greeting", "lost", "greeted"), ignore)
    idle |= {"hello": PeerHello, "describe_certificate": lambda _: "another certificate"}
    idle["is_needed"] = lambda _: False
    return PeerCallbacks(**idle | chosen)


def replica_callbacks(**chosen: Any) -> ReplicaCallbacks:
    events = ("leadership_changed", "read_answered", "snapshot_offered", "written")
    idle: dict[str, Any] = {**dict.fromkeys(events, ignore), "agreed_size": lambda: 0}
    return ReplicaCallbacks(**idle | chosen)

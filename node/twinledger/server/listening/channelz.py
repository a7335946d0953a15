"""Finds the certificate with which a connection was opened, even if no call came over it.

gRPC reveals certificates only to calls, and a flooder makes none. But channelz, gRPC's interface
for inspecting a running process, knows the certificate of each connection.
"""

import json
from base64 import b64decode
from collections.abc import Callable, Collection
from typing import Any, Final

from grpc._cython import cygrpc  # type: ignore[attr-defined]  # published without types

from twinledger.system.credentials.certificates import to_der

_SOCKETS_MAX: Final = 1 << 20
"""The size of one answer. gRPC numbers sockets as it goes, so paging could miss some."""


def certificates_of(peers: Collection[str]) -> dict[str, bytes]:
    """Returns the certificates (DER) of connections to the servers of this process, by peer.

    `peers` are the remote ends in gRPC's notation. A peer that presented no certificate or has
    disconnected is left out. This takes about 20 us for each connection of the process.
    """
    certificates = dict[str, bytes]()
    for server in _answer(cygrpc.channelz_get_servers, 0).get("server", ()):
        number = int(server["ref"]["serverId"])
        sockets = _answer(cygrpc.channelz_get_server_sockets, number, 0, _SOCKETS_MAX)
        for socket in sockets.get("socketRef", ()):
            peer = socket["name"].rpartition(" ")[2]
            certificate = _certificate(int(socket["socketId"])) if peer in peers else None
            if certificate:
                certificates[peer] = to_der(certificate)
    return certificates


def _certificate(socket: int) -> bytes | None:
    answer = _answer(cygrpc.channelz_get_socket, socket)
    tls = answer.get("socket", {}).get("security", {}).get("tls", {})
    return b64decode(tls.get("remoteCertificate", "")) or None


def _answer(question: Callable[..., bytes], *numbers: int) -> dict[str, Any]:
    """Returns the answer to a channelz query; it is empty if the object no longer exists."""
    try:
        return dict(json.loads(question(*numbers)))
    except ValueError:
        return {}

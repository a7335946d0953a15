"""Finds out whose certificate a connection was opened with, also when no call came over it.

gRPC shows certificates to calls alone, and whoever floods makes none. Its channelz, which is meant
for looking into a running process, knows the certificate of each connection.
"""

import json
from base64 import b64decode
from collections.abc import Callable, Collection
from typing import Any, Final

from grpc._cython import cygrpc  # type: ignore[attr-defined]  # published without types

from twinledger.credentials.certificates import to_der

_SOCKETS_MAX: Final = 1 << 20
"""In one answer. gRPC numbers them as it goes, so a second one could leave some out."""


def certificates_of(peers: Collection[str]) -> dict[str, bytes]:
    """Return the certificates (DER) of those who hold connections to servers of this process.

    `peers` are the other ends, as gRPC writes them. Left out is who showed no certificate or has
    hung up. It takes some 20 us for each connection of the process.
    """
    found = dict[str, bytes]()
    for server in _answer(cygrpc.channelz_get_servers, 0).get("server", ()):
        number = int(server["ref"]["serverId"])
        sockets = _answer(cygrpc.channelz_get_server_sockets, number, 0, _SOCKETS_MAX)
        for socket in sockets.get("socketRef", ()):
            peer = socket["name"].rpartition(" ")[2]
            shown = _certificate(int(socket["socketId"])) if peer in peers else None
            if shown:
                found[peer] = to_der(shown)
    return found


def _certificate(socket: int) -> bytes | None:
    answer = _answer(cygrpc.channelz_get_socket, socket)
    tls = answer.get("socket", {}).get("security", {}).get("tls", {})
    return b64decode(tls.get("remoteCertificate", "")) or None


def _answer(question: Callable[..., bytes], *numbers: int) -> dict[str, Any]:
    """Return an answer, which is empty when what it is about is gone."""
    try:
        return dict(json.loads(question(*numbers)))
    except ValueError:
        return {}

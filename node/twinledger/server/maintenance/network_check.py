"""Tests a stopped node's ports, and its connections to and from its peers.

Running peers keep dialling every node on the ledger. So the check listens on the peer port, and
waits for a connection that asks for this node by name. It answers none, and so promises nothing.
"""

import selectors
import socket
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.server.assembly import diallings
from twinledger.server.listening.connections import Port
from twinledger.server.listening.ports import require_usable
from twinledger.server.maintenance.findings import Finding, Verdict, failure_of
from twinledger.server.peers.dialling import Dialling
from twinledger.server.resources import Resources
from twinledger.server.setup_faults import loopback_warnings
from twinledger.system.credentials.certificates import host_names
from twinledger.system.credentials.diagnosis import explain, probe
from twinledger.system.metrics.plain_http import listening_socket

_CONNECT_S: Final = 3.0
_AGAIN_S: Final = 0.3
_GREETING_S: Final = 1.0
_GREETING_BYTES: Final = 4096
_AT_ONCE: Final = 16


def check_network(resources: Resources, wait_s: float) -> Iterator[Finding]:
    """Yields the findings on the ports, on the way to each peer, and on the way back."""
    listen = resources.configuration.listen
    with ExitStack() as stack:
        listeners = dict[str, list[socket.socket]]()
        for name, address in (
            ("peer", listen.peer),
            ("client", listen.client),
            ("http", listen.http),
        ):
            if address is not None:
                listeners[name], finding = _listen(name, address, resources, stack)
                yield finding
        peers = diallings(resources)
        if not peers or not listeners["peer"]:
            return
        # Listen while dialling: a peer may be running the same check at this moment.
        with ThreadPoolExecutor(_AT_ONCE + 1) as threads:
            called = threads.submit(_first_caller, listeners["peer"], _marks(resources), wait_s)
            ends_s = time.monotonic() + wait_s
            while True:
                has_called = called.done() and called.result()  # so it was up during this round
                outgoing = list(threads.map(partial(_dial, resources), peers))
                if any(is_open for is_open, _ in outgoing) or time.monotonic() >= ends_s:
                    break
                time.sleep(_AGAIN_S)
            yield from (finding for _, finding in outgoing)
            is_dialled = any(finding.verdict is Verdict.OK for _, finding in outgoing)
            yield _incoming(called.result(), resources.own_record().peer_address, is_dialled)
            if has_called and not any(is_open for is_open, _ in outgoing):
                advice = "Check the outgoing firewall, and the addresses under [peers]."
                text = f"A peer is up, but this node reaches none. {advice}"
                yield Finding("to peers", Verdict.FAILED, text)
    for name in sorted(resources.configuration.peers.root.keys() - resources.records.nodes.keys()):
        yield Finding("[peers]", Verdict.WARNING, f"{name} is no node that this one knows yet.")


def _listen(
    name: str, address: str, resources: Resources, stack: ExitStack
) -> tuple[list[socket.socket], Finding]:
    subject = f"{name} port"
    try:
        label = {"peer": "peers", "client": "clients"}.get(name, name)
        port = Port.at(label, address, 1, 1, for_nodes=name == "peer")
        require_usable(port, address)
        listeners = _bound(port, f"listen.{name}", stack)
    except LedgerError as error:
        return [], failure_of(subject, error)
    if name != "http" and (warnings := loopback_warnings(resources, [port])):
        return listeners, Finding(subject, Verdict.FAILED, warnings[0])
    return listeners, Finding(subject, Verdict.OK, ", ".join(port.addresses))


def _bound(port: Port, setting: str, stack: ExitStack) -> list[socket.socket]:
    """Listens at a port's hosts. As with gRPC, one of them is enough."""
    listeners = []
    errors = []
    for host in port.hosts:
        try:
            listeners.append(stack.enter_context(listening_socket(str(host), port.number, setting)))
        except LedgerError as error:
            errors.append(error)
    if not listeners:
        raise errors[0]
    return listeners


def _dial(resources: Resources, peer: tuple[NodeId, Dialling]) -> tuple[bool, Finding]:
    """Returns whether a peer's port accepts a connection, and what was found there."""
    node_id, dialling = peer
    subject = f"to {node_id}"
    address = dialling.address
    try:
        socket.create_connection(host_and_port(address), _CONNECT_S).close()
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or error
        text = f"{address}: {reason}. That node is down, or the way to it is blocked."
        return False, Finding(subject, Verdict.WARNING, text)
    own = next(iter(dialling.own), None)
    expected = dialling.certificates
    handshake = probe(address, expected, own)
    if expected is not None and not handshake.answered:
        text = f"{address} accepts a connection, but no node answers. It may be running this check."
        return True, Finding(subject, Verdict.WARNING, text)
    fault = explain(address, expected, handshake, resources.records.describe_certificate, own)
    return True, failure_of(subject, fault) if fault else Finding(subject, Verdict.OK, address)


def _marks(resources: Resources) -> list[bytes]:
    """Returns the texts of which a peer's first bytes hold one: the name in a TLS greeting."""
    if resources.records.insecure:
        return [b""]
    certificates = resources.own_record().certificates
    return [name.encode() for certificate in certificates for name in host_names(certificate.der)]


def _first_caller(listeners: Sequence[socket.socket], marks: Sequence[bytes], wait_s: float) -> str:
    """Returns the host of the first connection that asks for this node; nothing if none comes."""
    ends_s = time.monotonic() + wait_s
    with selectors.DefaultSelector() as selector:
        for listener in listeners:
            selector.register(listener, selectors.EVENT_READ, listener)
        while (left_s := ends_s - time.monotonic()) > 0:
            for key, _ in selector.select(left_s):
                with suppress(OSError):  # it left, or said nothing
                    connection, (host, *_) = key.data.accept()
                    with connection:
                        connection.settimeout(_GREETING_S)
                        greeting = connection.recv(_GREETING_BYTES)
                    if greeting and any(mark in greeting for mark in marks):
                        return str(host)
    return ""


def _incoming(caller: str, address: str, is_dialled: bool) -> Finding:
    subject = "from peers"
    silence = f"No peer has reached me at {address}"
    if caller:
        return Finding(subject, Verdict.OK, f"{caller} has reached {address}")
    if is_dialled:
        advice = "Open or forward that port, unless they have shut you out or not yet admitted you."
        return Finding(subject, Verdict.FAILED, f"{silence}, although peers are up. {advice}")
    advice = "Repeat the check while another node runs."
    return Finding(subject, Verdict.WARNING, f"{silence}, but no node answers either. {advice}")

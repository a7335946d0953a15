"""Opens all gRPC channels of the SDK, and so decides which certificate a channel trusts."""

import asyncio
import os
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

import grpc
import grpc.aio

from twinledger.core.ledger.deferred import deferred
from twinledger.system.arguments.forks import noted
from twinledger.system.credentials.certificate_bytes import to_pem, usual_host_name
from twinledger.system.files import platform

if TYPE_CHECKING:
    from twinledger.system.credentials import certificates
else:
    certificates = deferred("twinledger.system.credentials.certificates")

ANSWER_BYTES_MAX = 64 * 1024 * 1024
"""The largest response: a block with its receipts, a proof or a long trace exceeds gRPC's
default of 4 MiB. The node sets the limit for requests."""

KEEPALIVE_MS = 20_000
KEEPALIVE_TIMEOUT_MS = 10_000

CONNECT_MS = 5_000
"""The timeout of one connection attempt. TCP, TLS and HTTP/2 take three round trips, more if a
packet is lost, so one second is too short from a round trip of 300 ms on. A machine without
power never answers, so only a new attempt can reach it again."""

_OPTIONS = (
    # A node that lost power sends no FIN: only a ping reveals that an idle stream is dead.
    ("grpc.keepalive_time_ms", KEEPALIVE_MS),
    ("grpc.keepalive_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    # This, and not the option above, limits the wait for a ping's answer; by default to a minute.
    ("grpc.http2.ping_timeout_ms", KEEPALIVE_TIMEOUT_MS),
    ("grpc.http2.max_pings_without_data", 0),
    # A killed node is back within a second or two; gRPC's backoff would ignore it for minutes.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # Despite its name, this option is the timeout of a connection attempt.
    ("grpc.min_reconnect_backoff_ms", CONNECT_MS),
    # The SDK retries by itself, at another node; a hidden second layer would only add delay.
    ("grpc.enable_retries", 0),
    ("grpc.enable_http_proxy", 0),
    # Two clients in one process must not share one connection and its flow control.
    ("grpc.use_local_subchannel_pool", 1),
)


@dataclass(frozen=True, slots=True, repr=False)
class Credential:
    """This side's TLS credential: a certificate (DER) and its private key (PEM)."""

    certificate: bytes
    key: bytes

    def load_into(self, context: ssl.SSLContext) -> None:
        """Makes a context of the ssl module present this credential."""
        # That module loads keys only from files, and a sealed key must not reach a disk. So the
        # file is in memory, or else encrypted with a password that is.
        certificate = to_pem(self.certificate)
        with platform.memory_file(self.key + b"\n" + certificate) as name:
            if name:
                context.load_cert_chain(name)
                return
        import tempfile  # noqa: PLC0415 - slow to import

        from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 - slow to import

        password = os.urandom(32).hex().encode()
        encrypted = serialization.load_pem_private_key(self.key, None).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.BestAvailableEncryption(password),
        )
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "transport.pem")
            file.write_bytes(encrypted + certificate)
            context.load_cert_chain(file, password=password)


def open_channel(
    address: str,
    certificate: bytes | None,
    own: Credential | None = None,
    answer_bytes_max: int = ANSWER_BYTES_MAX,
) -> grpc.aio.Channel:
    """Returns a channel to the node at `address` (host:port), which connects on its first call.

    The channel trusts only `certificate` (DER). None means plaintext, which only a consortium on
    one machine may use.

    Raises:
        LedgerError: BAD_CERTIFICATE.
    """
    # Without a scheme, gRPC mistakes a host called "unix" or "ipv4" for one.
    target = f"dns:///{quote(address, safe=':')}"
    options = (*_OPTIONS, ("grpc.max_receive_message_length", answer_bytes_max))
    loop = asyncio.get_running_loop()
    if certificate is None:
        return noted(grpc.aio.insecure_channel(target, options=options), loop)
    host = usual_host_name(certificate) or certificates.host_names(certificate)[0]
    name = ("grpc.ssl_target_name_override", host)
    presented = (own.key, to_pem(own.certificate)) if own else (None, None)
    # Always pass a root certificate: without one gRPC trusts every public authority.
    credentials = grpc.ssl_channel_credentials(to_pem(certificate), *presented)
    return noted(grpc.aio.secure_channel(target, credentials, options=(*options, name)), loop)


async def is_connected(channel: grpc.aio.Channel) -> bool:
    """Connects if necessary, without making a call, and returns whether that succeeded."""
    state = channel.get_state(try_to_connect=True)
    while state in (grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING):
        await channel.wait_for_state_change(state)
        state = channel.get_state(try_to_connect=True)
    return state is grpc.ChannelConnectivity.READY

"""Finds out why a TLS connection fails, since gRPC reports only "Socket closed".

It opens one connection of its own in a thread, for a few seconds at most, and inspects the
certificate that the other side presents. It trusts nothing and sends only a handshake.
"""

import asyncio
import socket
import ssl
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import host_and_port
from twinledger.system.credentials.certificates import host_names
from twinledger.system.credentials.channels import Credential

_CONNECT_SECONDS: Final = 2.0
_ANSWER_SECONDS: Final = 2.0
_LABEL_MAX: Final = 64
_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\0\0\0\4\0\0\0\0\0"
"""The HTTP/2 connection preface (RFC 9113, section 3.4), with empty settings."""

Describe = Callable[[bytes], str]
"""Describes a certificate (DER) for a message, for example "the certificate of utility-1"."""

Expected = Sequence[bytes] | None
"""The one or two certificates (DER) that are trusted at an address; None for plaintext."""


@frozen
class Handshake:
    """The result of a trial handshake.

    Attributes:
        answered: Whether the other side sent anything.
        certificate: The certificate (DER) that it presented; None if it does not speak TLS.
        disconnected: Whether it closed the connection after it received our certificate.
    """

    answered: bool
    certificate: bytes | None = None
    disconnected: bool = False


def probe(address: str, expected: Expected, own: Credential | None) -> Handshake:
    """Tries a handshake as a channel with these arguments would; blocks for a few seconds."""
    try:
        with _connected(address, _context(own), _name(expected)) as tls:
            tls.settimeout(_ANSWER_SECONDS)
            tls.do_handshake()
            return Handshake(True, tls.getpeercert(binary_form=True), _disconnects(tls))
    except ssl.SSLEOFError, ssl.SSLZeroReturnError:  # which one depends on the Python
        return Handshake(answered=False)
    except ssl.SSLError as error:  # with OpenSSL 3, older Pythons raise no SSLEOFError
        return Handshake(answered=error.reason != "UNEXPECTED_EOF_WHILE_READING")
    except OSError, ValueError, OverflowError:
        # Includes addresses that no resolver accepts: a bad node record must not crash a client.
        return Handshake(answered=False)


def explain(
    address: str,
    expected: Expected,
    handshake: Handshake,
    describe: Describe,
    own: Credential | None = None,
) -> LedgerError | None:
    """Returns an error that names how the handshake differs from the expected one, or None."""
    if not handshake.answered:
        return None
    if expected is None:
        detail = f"{address} speaks TLS, and this side plaintext"
        return None if handshake.certificate is None else LedgerError(Code.TLS_REQUIRED, detail)
    if handshake.certificate is None:
        detail = f"{address} speaks plaintext, and this side TLS"
        return LedgerError(Code.TLS_MISSING, detail)
    if handshake.certificate not in expected:
        wanted = " or ".join(describe(certificate) for certificate in expected)
        detail = f"{address} shows {describe(handshake.certificate)} instead of {wanted}"
        return LedgerError(Code.CERTIFICATE_MISMATCH, detail)
    if own is not None and handshake.disconnected:
        detail = f"{address} does not accept {describe(own.certificate)}"
        return LedgerError(Code.CERTIFICATE_REFUSED, detail)
    return None


async def diagnose(
    address: str, expected: Expected, describe: Describe, own: Credential | None = None
) -> LedgerError | None:
    """Tries a handshake and returns the TLS error that it reveals, or None if TLS is fine."""
    handshake = await asyncio.to_thread(probe, address, expected, own)
    return explain(address, expected, handshake, describe, own)


def _context(own: Credential | None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    # Nothing is trusted here: the presented certificate is only compared.
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    if own is not None:
        own.load_into(context)
    return context


def _connected(address: str, context: ssl.SSLContext, name: str | None) -> ssl.SSLSocket:
    """Returns a connection to the first of a host's addresses that accepts one."""
    for family, *_, target in socket.getaddrinfo(*host_and_port(address), type=socket.SOCK_STREAM):
        with suppress(OSError), ExitStack() as cleanup:
            # Wrapped first: wrapping a connection that was just reset leaks its descriptor.
            raw = cleanup.enter_context(socket.socket(family))
            tls = context.wrap_socket(raw, server_hostname=name, do_handshake_on_connect=False)
            cleanup.enter_context(tls).settimeout(_CONNECT_SECONDS)
            tls.connect(target)
            cleanup.pop_all()
            return tls
    raise ConnectionError(address)


def _name(expected: Expected) -> str | None:
    """Returns the server name to request; without one a node presents its newest certificate."""
    if not expected:
        return None
    with suppress(LedgerError):
        name = host_names(expected[-1])[0]
        # The ssl module refuses other label lengths, and a node's id may be longer.
        if all(0 < len(label) < _LABEL_MAX for label in name.split(".")):
            return name
    return None


def _disconnects(tls: ssl.SSLSocket) -> bool:
    # In TLS 1.3 the server checks the client's certificate after the client's handshake has ended.
    try:
        tls.sendall(_PREFACE)
        return not tls.recv(1)
    except TimeoutError:
        return False
    except OSError:
        return True

"""What whoever connects needs to know of a node's certificate: how it is named and told apart.

A node has one self-signed certificate, or two while one replaces the other, and whoever connects
to it trusts exactly one of those: there is no authority above them.
"""

import hashlib
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from cryptography import x509

from twinledger.ledger.errors import Code, LedgerError

_HOST_NAME: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,252}")


@contextmanager
def reading_certificate() -> Iterator[None]:
    """Turn whatever the library raises over the bytes of a certificate into BAD_CERTIFICATE.

    Its exceptions have no common base: some are no ValueError (InvalidVersion, DuplicateExtension,
    UnsupportedAlgorithm), and a panic of its Rust code is not even an Exception. The bytes come
    from other members.
    """
    try:
        yield
    except (LedgerError, MemoryError, KeyboardInterrupt, SystemExit):
        raise
    except x509.ExtensionNotFound as error:
        raise LedgerError(Code.BAD_CERTIFICATE, "it has no DNS name") from error
    except BaseException as error:
        raise LedgerError(Code.BAD_CERTIFICATE, f"it is not X.509: {error}") from error


def host_names(der: bytes) -> tuple[str, ...]:
    """The DNS names that a certificate claims.

    The first is the name to connect under, whatever the address is: it tells the node which of its
    certificates is meant.

    Raises:
        LedgerError: BAD_CERTIFICATE when it has none, or is no certificate.
    """
    with reading_certificate():
        extensions = x509.load_der_x509_certificate(der).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        found = tuple(names.get_values_for_type(x509.DNSName))
    if not found:
        raise LedgerError(Code.BAD_CERTIFICATE, "it has no DNS name")
    if not all(_HOST_NAME.fullmatch(name) for name in found):
        # TLS libraries refuse to ask for such a name, each in its own way.
        raise LedgerError(Code.BAD_CERTIFICATE, "it has a DNS name that no host can have")
    return found


def fingerprint(der: bytes) -> str:
    """How people tell certificates apart: the SHA-256 of the DER, hex."""
    return hashlib.sha256(der).hexdigest()


def to_pem(*certificates: bytes) -> bytes:
    """Certificates (DER) as gRPC takes them."""
    return "".join(ssl.DER_cert_to_PEM_cert(der) for der in certificates).encode()


def to_der(pem: bytes) -> bytes:
    """The first certificate of PEM text that a library wrote, DER."""
    text = pem.decode("ascii")
    return ssl.PEM_cert_to_DER_cert(text[: text.index(ssl.PEM_FOOTER) + len(ssl.PEM_FOOTER)])

"""Transport certificates: how a node's X.509 certificate is made, checked, named and encoded.

A node has one self-signed certificate, or two while one replaces the other. A caller trusts exactly
one of them; there is no certificate authority.

The keys are ECDSA P-256, because gRPC's TLS refuses Ed25519. The dates mean nothing (the end is in
9999): a certificate's validity is set in the node's record on the ledger. A certificate may not
sign others, so trusting it trusts no other certificate.
"""

import hashlib
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    PublicFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import NameOID

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.certificate_bytes import fingerprint as fingerprint  # noqa: PLC0414
from twinledger.system.credentials.certificate_bytes import to_pem as to_pem  # noqa: PLC0414

_NOT_BEFORE: Final = datetime(2020, 1, 1, tzinfo=UTC)
_NOT_AFTER: Final = datetime(9999, 12, 31, 23, 59, 59, tzinfo=UTC)
"""The date that means "no expiry" (RFC 5280, section 4.1.2.5)."""

_HOST_NAME: Final = re.compile(r"[A-Za-z0-9_-][A-Za-z0-9._-]{0,252}")


@contextmanager
def reading_certificate() -> Iterator[None]:
    """Turns any exception that the library raises while parsing into BAD_CERTIFICATE.

    The bytes come from other members. The library's exceptions have no common base: some are no
    ValueError (InvalidVersion, DuplicateExtension, UnsupportedAlgorithm), and a panic of its Rust
    code is not even an Exception.
    """
    try:
        yield
    except LedgerError, MemoryError, KeyboardInterrupt, SystemExit:
        raise
    except x509.ExtensionNotFound as error:
        raise LedgerError(Code.BAD_CERTIFICATE, "it has no DNS name") from error
    except BaseException as error:
        raise LedgerError(Code.BAD_CERTIFICATE, f"it is not X.509: {error}") from error


def host_names(der: bytes) -> tuple[str, ...]:
    """Returns the DNS names in a certificate.

    Callers connect under the first name, whatever the address is. It tells the node which of its
    certificates to present.

    Raises:
        LedgerError: BAD_CERTIFICATE if it has no DNS name or cannot be parsed.
    """
    with reading_certificate():
        extensions = x509.load_der_x509_certificate(der).extensions
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        dns_names = tuple(names.get_values_for_type(x509.DNSName))
    if not dns_names:
        raise LedgerError(Code.BAD_CERTIFICATE, "it has no DNS name")
    if not all(_HOST_NAME.fullmatch(name) for name in dns_names):
        # TLS libraries refuse to request such a name, each with a different error.
        raise LedgerError(Code.BAD_CERTIFICATE, "it has a DNS name that no host can have")
    return dns_names


def to_der(pem: bytes) -> bytes:
    """Returns the first certificate in library-generated PEM text, as DER."""
    text = pem.decode("ascii")
    return ssl.PEM_cert_to_DER_cert(text[: text.index(ssl.PEM_FOOTER) + len(ssl.PEM_FOOTER)])


def host_name(node_id: str) -> str:
    """Returns the DNS name in all certificates of a node; it does not depend on its address."""
    return f"{node_id}.twinledger"


def generate_key() -> bytes:
    """Returns a new ECDSA P-256 private key as PEM (PKCS #8)."""
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def self_signed(node_id: str, key: bytes) -> bytes:
    """Returns a self-signed certificate (DER) for a node and its private key (PEM).

    Raises:
        LedgerError: BAD_CERTIFICATE when the key is no ECDSA P-256 key.
    """
    private = private_key(key)
    builder = _builder(node_id, private.public_key(), x509.random_serial_number())
    return builder.sign(private, hashes.SHA256()).public_bytes(Encoding.DER)


def _builder(
    node_id: str, key: ec.EllipticCurvePublicKey, serial_number: int
) -> x509.CertificateBuilder:
    """Returns the unsigned certificate; any two differ only in these arguments."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, node_id)])
    only_signing = {"digital_signature": True} | dict.fromkeys(_OTHER_USES, False)
    return (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key)
        .serial_number(serial_number)
        .not_valid_before(_NOT_BEFORE)
        .not_valid_after(_NOT_AFTER)
        .add_extension(x509.SubjectAlternativeName(_names(node_id, key)), False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), True)
        .add_extension(x509.KeyUsage(**only_signing), True)
    )


_OTHER_USES: Final = (
    *("content_commitment", "key_encipherment", "data_encipherment", "key_agreement"),
    *("key_cert_sign", "crl_sign", "encipher_only", "decipher_only"),
)


def check(der: bytes, node_id: str) -> None:
    """Checks that a certificate has exactly the form that `self_signed` makes for this node.

    gRPC has its own TLS library. It cannot parse some certificates that are valid here, and then
    also ignores all that follow in the list of trusted ones. It can parse every certificate of our
    form.

    Raises:
        LedgerError: BAD_CERTIFICATE, with the reason.
    """
    certificate = _read(der)
    key = public_key(der)
    with reading_certificate():
        try:
            certificate.verify_directly_issued_by(certificate)
        except (ValueError, TypeError, InvalidSignature) as error:
            raise _bad("it is not signed by its own key") from error
    if host_name(node_id) not in host_names(der):
        raise _bad(f"it does not name {host_name(node_id)}")
    with reading_certificate():
        builder = _builder(node_id, key, certificate.serial_number)
        same = builder.sign(ec.generate_private_key(key.curve), hashes.SHA256())
    if certificate.tbs_certificate_bytes != same.tbs_certificate_bytes:
        raise _bad("it is not of the form that nodes make")


def check_pair(der: bytes, key: bytes) -> None:
    """Checks that a certificate and a private key (PEM) belong together.

    Raises:
        LedgerError: BAD_CERTIFICATE.
    """
    form = Encoding.DER, PublicFormat.SubjectPublicKeyInfo
    ours = private_key(key).public_key().public_bytes(*form)
    with reading_certificate():
        theirs = _read(der).public_key().public_bytes(*form)
    if theirs != ours:
        raise _bad("it belongs to another private key")


def _names(node_id: str, key: ec.EllipticCurvePublicKey) -> list[x509.GeneralName]:
    """Returns a name unique to this key, then the name that all of the node's certificates share.

    A node with two certificates presents the one whose name the caller requests, so a caller that
    knows only the older one can still connect.
    """
    point = key.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
    label = hashlib.sha256(point).hexdigest()[:16]
    names = (f"{label}.{host_name(node_id)}", host_name(node_id))
    return [x509.DNSName(name) for name in names]


def _read(der: bytes) -> x509.Certificate:
    with reading_certificate():
        return x509.load_der_x509_certificate(der)


def public_key(der: bytes) -> ec.EllipticCurvePublicKey:
    """Returns the public key of a node's certificate.

    Raises:
        LedgerError: BAD_CERTIFICATE if it is not ECDSA P-256.
    """
    certificate = _read(der)
    with reading_certificate():
        key = certificate.public_key()
    if not isinstance(key, ec.EllipticCurvePublicKey) or not _is_p256(key):
        raise _bad("its key is not ECDSA P-256")
    return key


def private_key(key: bytes) -> ec.EllipticCurvePrivateKey:
    """Parses a private key (PEM).

    Raises:
        LedgerError: BAD_CERTIFICATE if it is not ECDSA P-256.
    """
    try:
        private = load_pem_private_key(key, None)
    except (ValueError, TypeError) as error:
        raise _bad(f"its private key is not PEM: {error}") from error
    if not isinstance(private, ec.EllipticCurvePrivateKey) or not _is_p256(private.public_key()):
        raise _bad("its private key is not ECDSA P-256")
    return private


def _is_p256(key: object) -> bool:
    return isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1)


def _bad(detail: str) -> LedgerError:
    return LedgerError(Code.BAD_CERTIFICATE, detail)

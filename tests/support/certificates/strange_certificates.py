"""Unusual X.509 certificates that twinledger never creates, but that its readers must survive."""

from collections.abc import Callable

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from twinledger.system.credentials.channels import Credential

SEQUENCE, INTEGER, BIT_STRING, OCTET_STRING = 0x30, 0x02, 0x03, 0x04
VERSION, EXTENSIONS, EDI_PARTY_NAME = 0xA0, 0xA3, 0xA5

Change = Callable[[list[bytes]], list[bytes]]


def element(tag: int, *content: bytes) -> bytes:
    """Returns a DER element."""
    joined = b"".join(content)
    if len(joined) < 0x80:
        return bytes([tag, len(joined)]) + joined
    length = len(joined).to_bytes((len(joined).bit_length() + 7) // 8)
    return bytes([tag, 0x80 | len(length)]) + length + joined


def content(der: bytes) -> bytes:
    """Returns the content of a DER element."""
    return der[_header(der) :]


def elements(joined: bytes) -> list[bytes]:
    """Splits concatenated DER elements."""
    parts = []
    while joined:
        header = _header(joined)
        end = header + _length(joined)
        parts.append(joined[:end])
        joined = joined[end:]
    return parts


def changed(held: Credential, change: Change) -> Credential:
    """Applies `change` to the signed fields (RFC 5280, section 4.1) and signs the result."""
    signed, algorithm, _ = elements(content(held.certificate))
    signed = element(SEQUENCE, *change(elements(content(signed))))
    key = load_pem_private_key(held.key, None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    signature = element(BIT_STRING, b"\0", key.sign(signed, ec.ECDSA(hashes.SHA256())))
    return Credential(element(SEQUENCE, signed, algorithm, signature), held.key)


def of_version_5(held: Credential) -> Credential:
    """Returns the certificate with version 5; X.509 has only three versions."""
    version = element(VERSION, element(INTEGER, b"\4"))
    return changed(held, lambda fields: [version, *fields[1:]])


def of_version_1(held: Credential) -> Credential:
    """Returns it as version 1, which forbids extensions: gRPC's TLS objects, Python's does not."""
    return changed(held, lambda fields: fields[1:])


def with_an_extension_twice(held: Credential) -> Credential:
    """Returns the certificate with a duplicate extension, which RFC 5280, section 4.2, forbids."""

    def doubled(fields: list[bytes]) -> list[bytes]:
        (extensions,) = elements(content(fields[-1]))
        each = elements(content(extensions))
        return [*fields[:-1], element(EXTENSIONS, element(SEQUENCE, *each, each[0]))]

    return changed(held, doubled)


def with_an_unsupported_name(held: Credential) -> Credential:
    """Returns it with an alternative name of type ediPartyName, which few libraries can read."""

    def named(fields: list[bytes]) -> list[bytes]:
        (extensions,) = elements(content(fields[-1]))
        first, *others = elements(content(extensions))
        name_kind, _ = elements(content(first))
        names = element(OCTET_STRING, element(SEQUENCE, element(EDI_PARTY_NAME, element(SEQUENCE))))
        first = element(SEQUENCE, name_kind, names)
        return [*fields[:-1], element(EXTENSIONS, element(SEQUENCE, first, *others))]

    return changed(held, named)


def _header(der: bytes) -> int:
    return 2 + (der[1] & 0x7F if der[1] & 0x80 else 0)


def _length(der: bytes) -> int:
    return int.from_bytes(der[2 : _header(der)]) if der[1] & 0x80 else der[1]


STRANGE = (of_version_5, of_version_1, with_an_extension_twice, with_an_unsupported_name)
"""Functions that each make a certificate unusual in a different respect."""

"""A certificate's fingerprint, PEM and host name, without importing the slow X.509 library.

Nothing here decides whom to trust: TLS checks the server against the whole certificate.
"""

import hashlib
import re
import ssl
from typing import Final

_INTEGER, _BITS, _OCTETS, _TEXT, _SEQUENCE, _SET = 0x02, 0x03, 0x04, 0x0C, 0x30, 0x31
_DNS_NAME, _EXTENSIONS = 0x82, 0xA3
_LONG_LENGTH: Final = 0x80

_VERSION_3: Final = bytes.fromhex("a003020102")
_ECDSA_WITH_SHA256: Final = bytes.fromhex("300a06082a8648ce3d040302")
_COMMON_NAME: Final = bytes.fromhex("0603550403")
_VALIDITY: Final = b"\x30\x20\x17\x0d200101000000Z\x18\x0f99991231235959Z"
_P256_KEY: Final = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d030107034200")
_ALTERNATIVE_NAMES: Final = bytes.fromhex("0603551d11")
_NO_AUTHORITY: Final = bytes.fromhex("300c0603551d130101ff04023000")
_ONLY_SIGNING: Final = bytes.fromhex("300e0603551d0f0101ff040403020780")

_VARYING_PARTS: Final = re.compile(
    rb".{15}(?P<serial_number>(?:[\x01-\x7f]|\x00[\x80-\xff]).{0,19}?)%b"
    rb".{13}(?P<node_id>[\w-]{1,64})%b"
    rb".{14,77}?%b(?P<key>\x04.{64})"
    rb".{1,250}?%b.{15}(?P<signature>.{1,72})"
    % tuple(map(re.escape, (_ECDSA_WITH_SHA256, _VALIDITY, _P256_KEY, _ONLY_SIGNING))),
    re.DOTALL,
)


def fingerprint(der: bytes) -> str:
    """Returns the SHA-256 of the DER in hex, by which people identify a certificate."""
    return hashlib.sha256(der).hexdigest()


def to_pem(*certificates: bytes) -> bytes:
    """Converts certificates from DER to the PEM that gRPC expects."""
    return "".join(ssl.DER_cert_to_PEM_cert(der) for der in certificates).encode()


def usual_host_name(der: bytes) -> str | None:
    """Returns the first DNS name of a certificate as nodes make it; None means to ask the library.

    This is no parser. It picks out the four parts in which such certificates differ, builds the
    certificate from them (RFC 5280, section 4.1), and answers only if every byte is the same.
    """
    parts = _VARYING_PARTS.fullmatch(der)
    if parts is None:
        return None
    serial_number, node_id, key, signature = parts.groups()
    shared_name = node_id + b".twinledger"
    own_name = hashlib.sha256(key).hexdigest()[:16].encode() + b"." + shared_name
    subject = _der(_SEQUENCE, _der(_SET, _der(_SEQUENCE, _COMMON_NAME, _der(_TEXT, node_id))))
    names = _der(_SEQUENCE, _der(_DNS_NAME, own_name), _der(_DNS_NAME, shared_name))
    alternatives = _der(_SEQUENCE, _ALTERNATIVE_NAMES, _der(_OCTETS, names))
    signed = _der(
        _SEQUENCE,
        *(_VERSION_3, _der(_INTEGER, serial_number), _ECDSA_WITH_SHA256),
        *(subject, _VALIDITY, subject, _P256_KEY, key),
        _der(_EXTENSIONS, _der(_SEQUENCE, alternatives, _NO_AUTHORITY, _ONLY_SIGNING)),
    )
    rebuilt = _der(_SEQUENCE, signed, _ECDSA_WITH_SHA256, _der(_BITS, b"\0", signature))
    return own_name.decode() if rebuilt == der else None


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8)
    prefix = [tag] if len(content) < _LONG_LENGTH else [tag, _LONG_LENGTH | len(length)]
    return bytes(prefix) + length + content

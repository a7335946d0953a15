"""The connector's own certificate, and its trust in the server's."""

import ipaddress
import uuid
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.opcua.settings import ServerSection
from twinledger.system.files import paths
from twinledger.system.files.user_files import errors_naming, read_file, write_new_file

APPLICATION_NAME: Final = "Twinledger connector"
_LIFETIME: Final = timedelta(days=5 * 365)
_CLOCK_MARGIN: Final = timedelta(days=1)
_PEM: Final = b"-----BEGIN"


class Credentials(NamedTuple):
    """The connector's certificate, its key, and the application that it names."""

    certificate: x509.Certificate
    key: rsa.RSAPrivateKey
    application_uri: str


def fingerprint(certificate: x509.Certificate) -> str:
    """Returns a certificate's SHA-256."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def _exists(path: Path) -> bool:
    with errors_naming(path, Code.CONFIG_INVALID):
        return paths.exists(path)


def own_credentials(server: ServerSection) -> Credentials:
    """Reads the certificate and its key, and makes them if they are missing.

    Raises:
        LedgerError: CONFIG_INVALID.
    """
    if not _exists(server.certificate):
        if not _exists(server.key):
            content = rsa.generate_private_key(65537, 2048).private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
            write_new_file(server.key, content, private=True)
        is_pem = server.certificate.suffix == ".pem"
        encoding = serialization.Encoding.PEM if is_pem else serialization.Encoding.DER
        write_new_file(server.certificate, _self_signed(_key(server.key)).public_bytes(encoding))
    certificate = _certificates(server.certificate)[0]
    key = _key(server.key)
    uris = _alternative_names(certificate).get_values_for_type(x509.UniformResourceIdentifier)
    if certificate.public_key() != key.public_key():
        raise LedgerError(
            Code.CONFIG_INVALID, f"{server.key} is not the key of {server.certificate}"
        )
    if not uris:
        detail = f"{server.certificate} has no application URI among its alternative names"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    return Credentials(certificate, key, uris[0])


def _self_signed(key: rsa.RSAPrivateKey) -> x509.Certificate:
    """Makes an application instance certificate (OPC 10000-6)."""
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, APPLICATION_NAME)])
    now = datetime.now(UTC)
    uri = x509.UniformResourceIdentifier(f"urn:twinledger:connector:{uuid.uuid4()}")
    usage = x509.KeyUsage(
        digital_signature=True,
        content_commitment=True,
        key_encipherment=True,
        data_encipherment=True,
        key_agreement=False,
        key_cert_sign=True,
        crl_sign=False,
        encipher_only=False,
        decipher_only=False,
    )
    builder = x509.CertificateBuilder(
        name,
        name,
        key.public_key(),
        x509.random_serial_number(),
        now - _CLOCK_MARGIN,
        now + _LIFETIME,
    )
    for extension in (
        x509.SubjectAlternativeName([uri]),
        x509.BasicConstraints(ca=False, path_length=None),
        usage,
        x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
        x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()),
    ):
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(key, hashes.SHA256())


def trusted_certificate(chain: bytes, server: ServerSection) -> x509.Certificate:
    """Returns the first certificate of the server's chain, or raises OPCUA_REFUSED."""
    try:
        certificate = x509.load_der_x509_certificate(chain[: 4 + int.from_bytes(chain[2:4])])
    except (ValueError, x509.InvalidVersion) as error:
        raise LedgerError(Code.OPCUA_REFUSED, "the server's certificate is unreadable") from error
    if (digits := fingerprint(certificate)) in server.fingerprints:
        return certificate
    if server.ca_file is None:
        fault = "is not the one in server.fingerprints" if server.fingerprints else "is unknown"
    elif not (
        fault := _fault(certificate, server.ca_file, urlsplit(server.address).hostname or "")
    ):
        return certificate
    step = (
        "Compare its SHA-256 with the one that the server itself shows. If they are equal, write "
        f'fingerprints = ["{digits}"] under [server].'
    )
    raise LedgerError(Code.OPCUA_REFUSED, f"the server's certificate {fault}", next_step=step)


def _fault(certificate: x509.Certificate, ca_file: Path, host: str) -> str:
    """Returns why no authority of the file vouches for this host; empty if one does."""
    for authority in _certificates(ca_file):
        with suppress(ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
            certificate.verify_directly_issued_by(authority)
            break
    else:
        return "was not issued by an authority in server.ca_file"
    now = datetime.now(UTC)
    if not all(
        checked.not_valid_before_utc <= now <= checked.not_valid_after_utc
        for checked in (certificate, authority)
    ):
        return "or its authority has expired, or is not valid yet"
    names = _alternative_names(certificate)
    hosts = [name.lower() for name in names.get_values_for_type(x509.DNSName)]
    hosts += map(str, names.get_values_for_type(x509.IPAddress))
    with suppress(ValueError):
        host = str(ipaddress.ip_address(host))
    return "" if host in hosts else f"is not for the host {host}"


def _alternative_names(certificate: x509.Certificate) -> x509.SubjectAlternativeName:
    with suppress(x509.ExtensionNotFound, ValueError):
        return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return x509.SubjectAlternativeName([])


def _certificates(file: Path) -> list[x509.Certificate]:
    content = read_file(file, Code.CONFIG_INVALID)
    try:
        if _PEM in content:
            return x509.load_pem_x509_certificates(content)
        return [x509.load_der_x509_certificate(content)]
    except (ValueError, x509.InvalidVersion) as error:
        raise LedgerError(Code.CONFIG_INVALID, f"{file} is no certificate in PEM or DER") from error


def _key(file: Path) -> rsa.RSAPrivateKey:
    content = read_file(file, Code.CONFIG_INVALID)
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        if isinstance(key := serialization.load_pem_private_key(content, None), rsa.RSAPrivateKey):
            return key
    raise LedgerError(Code.CONFIG_INVALID, f"{file} is no RSA key in PEM without a passphrase")

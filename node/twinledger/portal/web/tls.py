"""Loads the mirror's TLS certificate, and names what is wrong with one that would not work."""

import socket
import ssl
import stat
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NoReturn

from cryptography import x509

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.user_files import errors_naming, read_file

_LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1", "::1")


def server_context(certificate: Path, key: Path) -> ssl.SSLContext:
    """Returns the context for a server with TLS 1.2 or later.

    Raises:
        LedgerError: TLS_UNUSABLE, or KEY_EXPOSED if every user may read the key. Its group may:
            that is how systems share a certificate among their services.
    """

    def refuse_to_prompt() -> NoReturn:
        raise LedgerError(Code.TLS_UNUSABLE, f"{key} is locked with a passphrase")

    _require_valid(certificate)
    with errors_naming(key, Code.TLS_UNUSABLE):
        mode = stat.S_IMODE(key.stat().st_mode)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    with errors_naming(key, Code.TLS_UNUSABLE):
        try:
            context.load_cert_chain(certificate, key, refuse_to_prompt)
        except ssl.SSLError as error:
            reason = error.reason or "no private key in PEM"
            detail = f"{key} does not work with {certificate} ({reason.lower().replace('_', ' ')})"
            raise LedgerError(Code.TLS_UNUSABLE, detail) from None
    if mode & stat.S_IRWXO:
        raise LedgerError(Code.KEY_EXPOSED, f"the mode of {key} is {mode:04o}")
    return context


def certified_name(certificate: Path, own_name: str, is_loopback: bool) -> str:
    """Returns a name or address of this server for which a browser accepts its certificate.

    That is `own_name` if the certificate has it, or has nothing that could reach the server.
    """
    try:
        extension = _load(certificate).extensions.get_extension_for_class(
            x509.SubjectAlternativeName
        )
    except ValueError, x509.ExtensionNotFound, x509.DuplicateExtension:
        return own_name
    hosts = extension.value.get_values_for_type(x509.DNSName)
    addresses = map(str, extension.value.get_values_for_type(x509.IPAddress))
    names = [host.lower() for host in hosts if "*" not in host]
    names += addresses
    # A wildcard says nothing of the server's name, so it is the last choice.
    machine = socket.gethostname().partition(".")[0]
    names += [host.replace("*", machine).lower() for host in hosts if "*" in host]
    if own_name.lower() in names:
        return own_name
    if is_loopback:
        return "localhost" if "localhost" in names else own_name
    return min(names, key=_LOOPBACK_NAMES.__contains__, default=own_name)


def _load(path: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(read_file(path, Code.TLS_UNUSABLE))
    except ValueError, x509.InvalidVersion:
        raise LedgerError(Code.TLS_UNUSABLE, f"{path} has no certificate in PEM") from None


def _require_valid(path: Path) -> None:
    certificate = _load(path)
    begin, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    if not begin <= datetime.now(UTC) <= end:
        detail = f"{path} is valid only from {begin:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M} UTC"
        raise LedgerError(Code.TLS_UNUSABLE, detail)

"""The web server's address, and whether it demands TLS and a login there."""

import re
import socket
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.web.public_url import PublicUrl

DEFAULT_ADDRESS: Final = "127.0.0.1:7480"
LOGINS_FILE: Final = "logins.json"
"""The name of the file of logins, in the mirror's folder."""
SSO_PATH: Final = "/login/sso"
SSO_RETURN_PATH: Final = f"{SSO_PATH}/callback"
API_PREFIX: Final = "/api/v1"
AAS_PREFIX: Final = "/aas/"
_PORT_MAX: Final = 65_535
_ORIGIN: Final = re.compile(
    r"(?!http://.*:80$|https://.*:443$)https?://(\[[0-9a-f:]+\]|[a-z0-9._-]+)(:[1-9][0-9]{0,4})?"
)
"""An origin as browsers send it. Any other spelling would never match."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The settings of the web server.

    Attributes:
        address: HOST:PORT to listen on. Port 0 takes any free one.
        logins: The file of logins, which need not exist.
        certificate: The TLS certificate with its chain, in PEM.
        key: The certificate's private key, in PEM.
        require_login: Whether to treat it as if other machines could reach it, as by a proxy.
        allowed_origins: The other sites whose pages may call REST and AAS.
        public_url: The address at which people reach it through a proxy.
        sso: The file of single sign-on.
        is_open: Whether it serves every user of this machine without a login.
        owner_token: The token with which the owner of a devnet logs in.
        host: The IP address that is bound. It is resolved once, so that the address which was
            judged to be loopback is also the one that is bound.
        port: The port of `address`.
    """

    address: str = DEFAULT_ADDRESS
    logins: Path | None = None
    certificate: Path | None = None
    key: Path | None = None
    require_login: bool = False
    allowed_origins: tuple[str, ...] = ()
    public_url: PublicUrl | None = field(default=None, kw_only=True)
    sso: Path | None = field(default=None, kw_only=True)
    is_open: bool = field(default=False, kw_only=True)
    owner_token: str | None = field(default=None, kw_only=True, repr=False)
    host: IPv4Address | IPv6Address = field(init=False)
    port: int = field(init=False)

    def __post_init__(self) -> None:
        """Raises CONFIG_INVALID, or MIRROR_EXPOSED if others could look without TLS."""
        host, port = _resolve(self.address)
        object.__setattr__(self, "host", host)
        object.__setattr__(self, "port", port)
        if (self.certificate is None) != (self.key is None):
            raise LedgerError(Code.CONFIG_INVALID, "TLS needs both a certificate and its key")
        if self.is_open and not self.is_local:
            detail = (
                "--open works only on a loopback address, and not with --public-url,"
                " --require-login, or --sign for real keys; leave --open out"
            )
            raise LedgerError(Code.CONFIG_INVALID, detail)
        if not host.is_loopback and self.certificate is None:
            raise LedgerError(Code.MIRROR_EXPOSED, f"there is no TLS certificate for {host}")
        if self.sso and self.public_url is None:
            detail = "--sso needs --public-url, to which the provider sends people back"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        for origin in self.allowed_origins:
            if not _ORIGIN.fullmatch(origin):
                detail = (
                    f"{excerpt(origin)} is not an origin like http://localhost:3000: write it in"
                    " lower case, without a wildcard, a path, a last slash or a default port"
                )
                raise LedgerError(Code.CONFIG_INVALID, detail)

    @property
    def demands_login(self) -> bool:
        """Whether every principal must log in. Otherwise the mirror acts as its own identity."""
        return not self.is_open

    @property
    def is_local(self) -> bool:
        """Whether it serves only this machine."""
        return self.host.is_loopback and self.public_url is None and not self.require_login


def _resolve(address: str) -> tuple[IPv4Address | IPv6Address, int]:
    name, _, port = address.rpartition(":")
    if not (name and re.fullmatch("[0-9]{1,5}", port) and int(port) <= _PORT_MAX):
        raise LedgerError(Code.CONFIG_INVALID, f"the address {excerpt(address)} is not HOST:PORT")
    try:
        answers = socket.getaddrinfo(name.strip("[]"), None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise LedgerError(Code.CONFIG_INVALID, f"the host {excerpt(name)}: {error}") from None
    hosts = [ip_address(answer[4][0]) for answer in answers]
    return min(hosts, key=lambda host: host.version), int(port)

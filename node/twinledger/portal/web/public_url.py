"""The address at which people reach a mirror through a proxy, perhaps under a sub-path.

The guard takes the prefix off each request, so routes and pages know only plain paths such as
/twins. It is put back on the header Location and on the explorer's attributes. Any other address
that goes out needs `prefixed` or `url_of`.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final, Self

from starlette.datastructures import URL
from starlette.requests import HTTPConnection
from starlette.types import Scope

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt

_KEY: Final = "twinledger.public_url"
_FORM: Final = re.compile(
    r"(?P<scheme>https?)://(?P<name>\[[0-9a-f:]+\]|[a-z0-9._-]{1,253})(?::(?P<port>[1-9]\d{0,4}))?"
    r"(?P<prefix>(?:/[a-z0-9][a-z0-9._~-]{0,63}){0,8})/?",
    re.IGNORECASE | re.ASCII,
)
_DEFAULT_PORTS: Final = {"http": "80", "https": "443"}
_PORT_MAX: Final = 65_535
_REPLACED_HEADERS: Final = (b"host", b"x-forwarded-proto")


@dataclass(frozen=True, slots=True)
class PublicUrl:
    """The operator's word for the mirror's address. No header of a request can change it.

    Attributes:
        scheme: https, or on loopback http.
        host: The host, with its port unless that is the default, as browsers write it.
        prefix: The sub-path without a last slash; empty at the root of the host.
    """

    scheme: str
    host: str
    prefix: str

    @classmethod
    def parse(cls, text: str) -> Self:
        """Reads `https://example.com/ledger`, or raises CONFIG_INVALID."""
        url = cls.matching(text)
        if url is None:
            detail = (
                f"--public-url {excerpt(text)} is not like https://example.com/ledger: it has no"
                " user or query, and the steps of its path have letters, digits and . _ ~ -"
            )
            raise LedgerError(Code.CONFIG_INVALID, detail)
        if url.scheme == "http" and not is_loopback_name(url.name):
            detail = "--public-url must begin with https://, or sessions would travel in the clear"
            raise LedgerError(Code.CONFIG_INVALID, detail)
        return url

    @classmethod
    def matching(cls, text: str) -> Self | None:
        """Returns the address if the text has the form of one, be it http or https."""
        parts = _FORM.fullmatch(text)
        if parts is None or int(parts["port"] or 0) > _PORT_MAX:
            return None
        scheme = parts["scheme"].lower()
        name = parts["name"].lower()
        port = parts["port"]
        host = name if port in (None, _DEFAULT_PORTS[scheme]) else f"{name}:{port}"
        return cls(scheme, host, parts["prefix"])

    @property
    def name(self) -> str:
        """The host without its port."""
        return re.sub(r":\d+$", "", self.host)

    def __str__(self) -> str:
        return f"{self.scheme}://{self.host}{self.prefix}"

    def require_unlike(self, own_paths: Iterable[str]) -> None:
        """Raises CONFIG_INVALID if one of the mirror's paths begins as the prefix does.

        Otherwise a request would not show whether the proxy has taken the prefix off.
        """
        if self.prefix and (first := self.prefix.split("/")[1]) in {
            path.split("/")[1] for path in own_paths
        }:
            detail = f"the path of --public-url cannot begin with /{first}, which the mirror uses"
            raise LedgerError(Code.CONFIG_INVALID, f"{detail}; choose another, such as /ledger")

    def adopt(self, scope: Scope) -> None:
        """Makes a request look the same, whatever the proxy did to its host, scheme and prefix."""
        scope[_KEY] = self
        if self.prefix and _is_below(scope["raw_path"].decode("latin-1"), self.prefix):
            scope["raw_path"] = scope["raw_path"][len(self.prefix) :] or b"/"
            scope["path"] = scope["path"][len(self.prefix) :] or "/"
        is_http = scope["type"] == "http"
        scope["scheme"] = self.scheme if is_http else self.scheme.replace("http", "ws")
        kept = [(name, value) for name, value in scope["headers"] if name not in _REPLACED_HEADERS]
        scope["headers"] = [(b"host", self.host.encode()), *kept]


def is_loopback_name(name: str) -> bool:
    """Returns whether a host's name or address, without a port, means this machine."""
    try:
        return name == "localhost" or ip_address(name.strip("[]")).is_loopback
    except ValueError:
        return False


def public_url_of(request: HTTPConnection) -> PublicUrl | None:
    """Returns the mirror's public address, if the operator has named one."""
    public: PublicUrl | None = request.scope.get(_KEY)
    return public


def prefix_of(request: HTTPConnection) -> str:
    """Returns the mirror's sub-path, such as /ledger, or an empty text."""
    public = public_url_of(request)
    return public.prefix if public else ""


def prefixed(request: HTTPConnection, address: str) -> str:
    """Returns a path of the mirror as a browser must ask for it. Doing it twice does no harm.

    Any other address, such as `#top` or one with a host, is returned as it is.
    """
    prefix = prefix_of(request)
    is_path = address.startswith("/") and not address.startswith("//")
    return prefix + address if is_path and not _is_below(address, prefix) else address


def url_of(request: HTTPConnection) -> URL:
    """Returns a request's whole address, as its sender would write it."""
    return request.url.replace(path=prefix_of(request) + request.url.path)


def _is_below(address: str, prefix: str) -> bool:
    return f"{address}/".startswith((f"{prefix}/", f"{prefix}?"))

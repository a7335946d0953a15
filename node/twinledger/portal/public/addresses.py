"""The address of a twin's page: ``BASE/p/TWIN/CODE``.

CODE is a MAC of the twin's id, so an address cannot be guessed from the id or from other addresses.
Addresses are printed on labels that last for years: the way they are made must never change.

TWIN is the id as the ledger stores it, so an own name is in its escaped form. No character of an id
needs quoting in a path, and none begins with a dot.
"""

import base64
import hmac
from ipaddress import ip_address
from typing import Final
from urllib.parse import urlsplit

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.untrusted import excerpt
from twinledger.portal.web.public_url import PublicUrl, is_loopback_name

PREFIX: Final = "/p/"
_DOMAIN: Final = b"twinledger public page 1\0"
_CODE_BYTES: Final = 10
"""80 bits, which are 16 letters and digits. A guess costs a request."""
_URL_LENGTH_MAX: Final = 200


def code_of(secret: bytes, twin_id: TwinId) -> str:
    """Returns the last step of a twin's address."""
    mac = hmac.digest(secret, _DOMAIN + twin_id.encode(), "sha256")
    return base64.b32encode(mac[:_CODE_BYTES]).decode().lower()


def path_of(secret: bytes, twin_id: TwinId) -> str:
    """Returns ``/p/TWIN/CODE``."""
    return f"{PREFIX}{twin_id}/{code_of(secret, twin_id)}"


def twin_at(secret: bytes, twin: str, code: str) -> TwinId | None:
    """Returns the twin if these two decoded steps of a path are its address, or else None.

    They may be any text. The time taken does not depend on how much of the code is right. The code
    may be in upper case, since people type it from a damaged label.
    """
    try:
        twin_id = names.twin_id(twin)
    except LedgerError:
        return None
    is_right = code.isascii() and hmac.compare_digest(code.lower(), code_of(secret, twin_id))
    return twin_id if is_right else None


def base_url(text: str) -> str:
    """Returns the beginning of all addresses without a last slash, or raises CONFIG_INVALID."""
    url = PublicUrl.matching(text) if len(text) <= _URL_LENGTH_MAX else None
    if url and names.is_address(f"{url.name}:1") and (url.name[0] != "[" or _is_ip(url.name[1:-1])):
        return str(url)
    detail = (
        f"the address {excerpt(text)} is not like https://products.example.com: it has at most"
        f" {_URL_LENGTH_MAX} characters, no user or query, and only letters, digits and . _ ~ -"
    )
    raise LedgerError(Code.CONFIG_INVALID, detail)


def is_local(url: str) -> bool:
    """Returns whether a base URL means the machine of whoever opens it."""
    host = urlsplit(url).hostname or ""
    is_unspecified = _is_ip(host) and ip_address(host).is_unspecified
    return is_unspecified or is_loopback_name(host) or host.endswith(".localhost")


def _is_ip(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True

"""Gives a GS1 key one name, whether it is written as an EPC URN or as a GS1 Digital Link.

A Digital Link does not say where the company prefix ends, so the name has the key with its check
digit, as a barcode does: ``sgtin:09521234000013.5``. Any other identifier is its own name.
"""

import re
from contextlib import suppress
from functools import lru_cache
from typing import Final
from urllib.parse import quote, unquote

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import escape_twin_id, short_twin_name, twin_name

TWIN_URN: Final = "urn:twinledger:twin:"
"""Followed by an id, it names a twin that has no GS1 key."""
MEMBER_URN: Final = "urn:twinledger:member:"

_URN: Final = re.compile(r"urn:epc:(id|class|idpat):([a-z]+):([0-9]{6,12})\.([^.]*)(?:\.(.+))?")
_DIGITS: Final = {"sgtin": 13, "lgtin": 13, "sscc": 17, "sgln": 12, "pgln": 12, "grai": 12}
"""The length of each scheme's key without its check digit."""
_ROTATED: Final = ("sgtin", "lgtin", "sscc")
"""In their URNs, the key's first digit follows the company prefix."""
_LINKS: Final = [
    (scheme, re.compile(rf"https?://[^?#]+?/{path}/?(?:[?#].*)?".replace("X", "[^/?#]+")))
    for scheme, path in (
        ("sgtin", r"01/([0-9]{8}|[0-9]{12,14})(?:/22/X)?(?:/10/X)?/21/(X)"),
        ("lgtin", r"01/([0-9]{8}|[0-9]{12,14})(?:/22/X)?/10/(X)"),
        ("gtin", r"01/([0-9]{8}|[0-9]{12,14})()"),
        ("sscc", r"00/([0-9]{18})()"),
        ("sgln", r"414/([0-9]{13})(?:/254/(X))?"),
        ("pgln", r"417/([0-9]{13})()"),
        ("grai", r"8003/0([0-9]{13})(X)?"),
        ("giai", r"8004/()(X)"),
    )
]
_PATHS: Final = {
    "sgtin": "01/{}/21/{}",
    "lgtin": "01/{}/10/{}",
    "gtin": "01/{}",
    "sscc": "00/{}",
    "sgln": "414/{}/254/{}",
    "pgln": "417/{}",
    "grai": "8003/0{}{}",
    "giai": "8004/{}{}",
}
_GLN: Final = re.compile(r"(?:sgln:|pgln:)?([0-9]{13}(?:\..+)?)")


def key_name(uri: str) -> str:
    """Returns the name of the thing that a URI identifies."""
    if match := _URN.fullmatch(uri):
        return _urn_name(*match.groups("")) or uri
    for scheme, pattern in _LINKS if uri.startswith("http") else ():
        if match := pattern.fullmatch(uri):
            key, rest = match.groups("")
            if not key or key == _with_check_digit(key[:-1]):
                return _name(scheme, key.zfill(14) if scheme.endswith("gtin") else key, rest)
    return uri.removeprefix(TWIN_URN)


def _urn_name(form: str, scheme: str, company: str, reference: str, rest: str) -> str:
    if (form, scheme) == ("id", "giai"):
        return _name(scheme, "", company + reference + (rest and f".{rest}"))
    key = reference[:1] + company + reference[1:] if scheme in _ROTATED else company + reference
    if not (key.isascii() and key.isdecimal() and len(key) == _DIGITS.get(scheme)):
        return ""
    if form == "idpat":
        of_class = {"sgtin": "gtin", "grai": "grai"}.get(scheme) if rest == "*" else None
        return _name(of_class, _with_check_digit(key), "") if of_class else ""
    return _name(scheme, _with_check_digit(key), rest)


def _name(scheme: str, key: str, rest: str) -> str:
    rest = "" if (scheme, rest) == ("sgln", "0") else unquote(rest, errors="backslashreplace")
    return f"{scheme}:{'.'.join(filter(None, (key, rest)))}"


def _with_check_digit(digits: str) -> str:
    total = sum(
        int(digit) * (1 if index % 2 else 3) for index, digit in enumerate(reversed(digits))
    )
    return f"{digits}{-total % 10}"


@lru_cache(4096)
def twin_id_of(uri: str) -> str:
    """Returns the id of a URI's twin, which is shortened if need be, or raises BAD_TWIN_ID."""
    name = key_name(uri)
    try:
        return escape_twin_id(name)
    except LedgerError:
        return escape_twin_id(short_twin_name(name))


def uri_of(twin_id: str) -> str:
    """Returns a URI that stands for a twin: a Digital Link, if it has a GS1 key."""
    scheme, _, name = twin_name(twin_id).partition(":")
    key, _, rest = ("", "", name) if scheme == "giai" else name.partition(".")
    path = _PATHS.get(scheme, "").format(key, quote(rest, safe="")).removesuffix("/254/")
    with suppress(LedgerError):
        if path and twin_id_of(link := f"https://id.gs1.org/{path}") == twin_id:
            return link
    return TWIN_URN + twin_id


def has_key(twin_id: str) -> bool:
    """Returns whether a twin is named by a GS1 key."""
    return twin_id.partition(":")[0] in _PATHS


def label_of(twin_id: str) -> str:
    """Returns the free label of a new twin: its scheme, such as ``sscc``."""
    return twin_id.partition(":")[0] if has_key(twin_id) else "epc"


def party_names(uri: str) -> list[str]:
    """Returns the names of a party or location, the most exact first. A GLN is its digits."""
    name = key_name(uri)
    if match := _GLN.fullmatch(name):
        return [*dict.fromkeys((match[1], match[1].partition(".")[0]))]
    return [name]

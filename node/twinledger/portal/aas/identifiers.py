"""Makes and reads the ids, short ids and references by which AAS names things."""

import base64
import hashlib
import re
from dataclasses import dataclass
from typing import Any, Final, Literal

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.untrusted import excerpt

Json = dict[str, Any]
Key = tuple[str, str]
"""One step of a reference: the type of a thing, and its id, short id or position."""
Identified = Literal["shell", "asset", "submodel"]

ID_SHORT: Final = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,127}")
DIGIT_PREFIX: Final = "x_"
"""Stands before a name that does not begin with a letter."""
_DIGESTED: Final = re.compile(r".*_[0-9a-f]{8}")
_CHAIN_DIGITS: Final = 16
_OF_A_TWIN: Final = re.compile(r'urn:twinledger:[0-9a-f]+:(?:shell|asset|submodel):([^/"]+)')


@dataclass(frozen=True, slots=True)
class Identifiers:
    """The ids of one ledger. They are the same at every member's mirror."""

    chain_id: str

    def of(self, kind: Identified, name: str) -> str:
        """Returns the id of a twin's shell or asset, or of the submodel ``TWIN/NAME``."""
        return f"urn:twinledger:{self.chain_id[:_CHAIN_DIGITS]}:{kind}:{name}"

    def name_in(self, kind: Identified, identifier: str) -> str:
        """Undoes `of`, or raises URL_NOT_FOUND."""
        prefix = self.of(kind, "")
        if not identifier.startswith(prefix):
            detail = f"the id of every {kind} of this ledger begins with {prefix}"
            raise LedgerError(Code.URL_NOT_FOUND, detail)
        return identifier.removeprefix(prefix)

    def shell_reference(self, twin_id: str) -> Json:
        """Returns the reference to a twin's shell."""
        return model_reference(("AssetAdministrationShell", self.of("shell", twin_id)))


def id_short(name: str) -> str:
    """Returns a name in the characters of a short id. Different names may give the same."""
    plain = re.sub(r"[^A-Za-z0-9_]", "_", name[:128])
    return (plain if plain[:1].isalpha() else DIGIT_PREFIX + plain)[:128]


def unique_id_short(name: str) -> str:
    """Returns a name itself if AAS allows it, and otherwise with a digest that sets it apart.

    The result does not depend on the names beside it: those change, and some are hidden.
    """
    if ID_SHORT.fullmatch(name) and not _DIGESTED.fullmatch(name):
        return name
    return f"{id_short(name)[:119]}_{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def model_reference(*keys: Key) -> Json:
    """Returns a reference to a shell, a submodel or an element."""
    return {"type": "ModelReference", "keys": [{"type": k, "value": v} for k, v in keys]}


def external_reference(identifier: str) -> Json:
    """Returns a reference to something outside AAS, such as a DTDL model."""
    return {"type": "ExternalReference", "keys": [{"type": "GlobalReference", "value": identifier}]}


def decoded(text: str) -> str:
    """Returns the text in a part of an address, which is base64url with or without padding."""
    bare = text.rstrip("=")
    try:
        return base64.b64decode(bare + "=" * (-len(bare) % 4), b"-_", validate=True).decode()
    except ValueError:
        detail = f"{excerpt(text)} is not a text in base64url, which AAS demands for ids"
        raise LedgerError(Code.BAD_REQUEST, detail) from None


def twins_in(text: str) -> list[str]:
    """Returns the twins whose shells, assets or submodels a part of an address names."""
    with suppress_codes(Code.BAD_REQUEST):
        return _OF_A_TWIN.findall(decoded(text))
    return []

"""Reads the address on a printed label, ``BASE/p/TWIN/CODE``, whichever company printed it.

``portal.public.addresses`` makes these addresses. The explorer reads them too, and may not import
that.
"""

import re
from typing import Final
from urllib.parse import unquote, urlsplit

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.names import TwinId

_LENGTH_MAX: Final = 1_000
_END: Final = re.compile(r"/p/([^/]+)/[A-Za-z2-7]{16}(?:\.json|\.proof)?/?\Z")


def twin_of_label(address: str) -> TwinId | None:
    """Returns the id of the twin that a scanned address names; None for any other text.

    It opens nothing and cannot check the code. Anybody can print a label for any id, so the result
    proves nothing and must give no right.
    """
    if len(address) > _LENGTH_MAX:
        return None
    try:
        end = _END.search(urlsplit(address.strip()).path)
        return names.twin_id(unquote(end[1])) if end else None
    except LedgerError, ValueError:
        return None

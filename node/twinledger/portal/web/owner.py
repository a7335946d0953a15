"""The login of a devnet's owner: a token in the mirror's folder, and a link that carries it.

Whoever can read that file can read the devnet's keys too. So the token is stored as it is, and
gives all that the mirror's own identity may do.
"""

import re
import secrets
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.portal.web.logins import TOKEN_PREFIX
from twinledger.portal.web.operator_files import secret_text
from twinledger.system.files import durable
from twinledger.system.files.user_files import errors_naming

TOKEN_FILE: Final = "token"  # noqa: S105 - the file's name
_TOKEN: Final = re.compile(f"{TOKEN_PREFIX}[0-9a-f]{{32}}")


def token_in(folder: Path) -> str:
    """Returns the owner's token for the mirror in a folder, and makes one if there is none.

    Raises:
        LedgerError: CONFIG_INVALID if the file is damaged, or open to other users.
    """
    file = folder / TOKEN_FILE
    with errors_naming(file):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        with durable.locked(folder):
            if not file.exists():
                new_token = TOKEN_PREFIX + secrets.token_hex(16)
                durable.replace(file, f"{new_token}\n".encode(), private=True)
    token = secret_text(file, None)
    if not _TOKEN.fullmatch(token):
        raise LedgerError(Code.CONFIG_INVALID, f"{file} holds no token; delete it to get a new one")
    return token


def link(url: str, token: str, page: str = "/") -> str:
    """Returns the address that logs a browser in at the mirror at `url`, and then shows a page."""
    query = {"token": token} if page == "/" else {"next": page, "token": token}
    return f"{url}/login?{urlencode(query)}"

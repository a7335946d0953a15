"""The URI of a key in a PKCS#11 token (RFC 7512), and the rule for which library may be loaded.

Loading a library runs its code, and a key file may have come from somebody else. So, as in
ssh-agent, a library must be in the system's folders, unless the user's own environment names it.
"""

import mmap
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final
from urllib.parse import quote, unquote_to_bytes

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.system.files import platform

MODULE_VARIABLE: Final = "TWINLEDGER_PKCS11_MODULE"
TOKEN_ATTRIBUTES: Final = ("token", "serial", "manufacturer", "model")

_SCHEME: Final = "pkcs11:"
_MODULE: Final = "module-path"
_ATTRIBUTES: Final = (*TOKEN_ATTRIBUTES, "object", "id", "type")
_SYSTEM_FOLDERS: Final = re.compile(r"/usr(/local)?/lib(32|64)?/")


@frozen
class Pkcs11Uri:
    """A parsed URI.

    Attributes:
        attributes: The attributes that select the token and the key, with their escapes undone.
        module: The absolute path of the token's library.
    """

    attributes: Mapping[str, bytes]
    module: Path

    @classmethod
    def parse(cls, text: str) -> "Pkcs11Uri":
        """Parses a URI; without `module-path`, TWINLEDGER_PKCS11_MODULE names the library.

        Raises:
            LedgerError: CONFIG_INVALID. It never quotes a value, which might be a PIN.
        """
        if not text.lower().startswith(_SCHEME) or not text.isprintable():
            raise _invalid("it must look like pkcs11:token=LABEL;object=LABEL?module-path=FILE")
        if re.search(r"[:;?&]\s*pin-(value|source)", text, re.IGNORECASE):
            raise _invalid("it may not give a PIN; use TWINLEDGER_PASSPHRASE_FILE or the prompt")
        path, _, query = text[len(_SCHEME) :].partition("?")
        attributes = _attributes(path.split(";"), _ATTRIBUTES, "before")
        # Tools print the URI of either half of a key pair, and both halves are needed.
        if attributes.pop("type", b"private") not in (b"private", b"public"):
            raise _invalid("its type must be private or public")
        named = _attributes(query.split("&"), (_MODULE,), "after").get(_MODULE, b"")
        module = Path(os.fsdecode(named) or os.environ.get(MODULE_VARIABLE, ""))
        if not module.is_absolute() or not str(module).isprintable():
            raise _invalid(f"add ?{_MODULE}= with the absolute path of the token's library")
        return cls(attributes, module)

    def __str__(self) -> str:
        path = ";".join(
            f"{name}={quote(value, safe='')}" for name, value in self.attributes.items()
        )
        return f"{_SCHEME}{path}?{_MODULE}={quote(str(self.module))}"

    def trusted_module(self) -> Path:
        """Returns the library's real path, or raises CONFIG_INVALID if it may not be loaded."""
        module = Path(os.path.realpath(self.module))
        allowed = os.environ.get(MODULE_VARIABLE)
        is_allowed = allowed and os.path.realpath(allowed) == str(module)
        if not is_allowed and not _SYSTEM_FOLDERS.match(str(module)):
            raise _unloadable(
                module,
                "it is outside /usr/lib and /usr/local/lib. Loading it runs its code; if you trust"
                f" it, set {MODULE_VARIABLE} to its path",
            )
        try:
            if platform.is_writable_by_all(module):
                raise _unloadable(module, "every user can change it")
            if not _has_entry_point(module):
                raise _unloadable(module, "it is no PKCS#11 library")
        except OSError as error:
            raise _unloadable(module, error.strerror or str(error)) from error
        return module


def _attributes(parts: list[str], known: tuple[str, ...], side: str) -> dict[str, bytes]:
    """Refuses an unknown attribute: to ignore it might select another key than was meant."""
    attributes: dict[str, bytes] = {}
    for part in filter(None, parts):
        name, equals, value = part.partition("=")
        if name not in known or name in attributes or not equals:
            raise _invalid(f"{side} the ? it may have only {', '.join(known)}, each once")
        attributes[name] = unquote_to_bytes(value)
    return attributes


def _has_entry_point(module: Path) -> bool:
    """Looks without loading: merely loading other system libraries can do harm (CVE-2023-38408)."""
    if not os.path.isfile(module) or not module.stat().st_size:  # noqa: PTH113 - never raises
        return False
    with module.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as content:
        return content.find(b"C_GetFunctionList\0") >= 0


def _invalid(why: str) -> LedgerError:
    return LedgerError(Code.CONFIG_INVALID, f"PKCS#11 URI: {why}")


def _unloadable(module: Path, why: str) -> LedgerError:
    return LedgerError(Code.CONFIG_INVALID, f"the library {module} is not loaded: {why}")

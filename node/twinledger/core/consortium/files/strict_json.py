"""A strict reader for the JSON of signed files. Every error says where in the file it is.

Such files also travel in transactions, so whether one is accepted must not depend on the
interpreter: neither on its remaining stack, nor on its limit for the digits of a number.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import excerpt

_KEY: Final = lazy_pattern(r"[0-9a-f]{64}")
_DEPTH_MAX: Final = 8
"""The deepest nesting of objects and lists. No file of ours has more than 5 levels."""
_DIGITS_MAX: Final = 20
# Strings are matched whole, because brackets inside them do not nest. An unterminated string is
# matched too, and nothing backtracks, so the time is linear in the file's size.
_TEXT_OR_BRACKET: Final = lazy_pattern(r'"(?:[^"\\]++|\\.)*+"?|[\[\]{}]', re.DOTALL)


@frozen
class StrictJson:
    """Reads the values of one kind of file, and refuses invalid ones with that kind's code."""

    code: Code

    def refusal(self, detail: str) -> LedgerError:
        """Returns the error with which a file of this kind is refused."""
        return LedgerError(self.code, detail)

    def load(self, raw: bytes) -> Any:
        """Parses UTF-8 JSON, refusing duplicate keys and strings that cannot be encoded."""
        try:
            text = raw.decode()
            self._check_depth(text)
            value = json.loads(
                text,
                object_pairs_hook=self._no_doubles,
                parse_constant=self._no_constant,
                parse_int=_short_int,
            )
            json.dumps(value, ensure_ascii=False).encode()
        except UnicodeDecodeError:
            raise self.refusal("the file is not UTF-8") from None
        except UnicodeEncodeError:
            # A JSON escape can denote half of a surrogate pair.
            raise self.refusal("a text in the file holds a lone surrogate") from None
        except ValueError as error:
            raise self.refusal(f"the file is not JSON: {excerpt(str(error))}") from None
        return value

    def _check_depth(self, text: str) -> None:
        """Refuses deep nesting before the parser recurses into it."""
        depth = 0
        for token in _TEXT_OR_BRACKET.finditer(text):
            if token[0] in ("[", "{"):
                depth += 1
            elif token[0] in ("]", "}"):
                depth -= 1
            if depth > _DEPTH_MAX:
                raise self.refusal("the file nests too deeply")

    def _no_doubles(self, pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        content = dict(pairs)
        if len(content) != len(pairs):
            key_list = excerpt(", ".join(key for key, _ in pairs))
            raise self.refusal(f"a key appears twice among {key_list}")
        return content

    def _no_constant(self, constant: str) -> None:
        raise self.refusal(f"{constant} is no JSON")

    def fields(
        self, value: Any, where: str, expected: Sequence[str], optional: Sequence[str] = ()
    ) -> dict[str, Any]:
        """Returns an object that has all the expected keys, and no others but optional ones."""
        if not isinstance(value, dict):
            raise self.refusal(f"{where} is not an object")
        for key in expected:
            if key not in value:
                raise self.refusal(f"{where} lacks {key}")
        for key in value:
            if key not in expected and key not in optional:
                raise self.refusal(f"{where} holds the unknown key {excerpt(key)}")
        return value

    def items(self, value: Any, where: str) -> list[Any]:
        """Returns a list that is not empty."""
        if not isinstance(value, list) or not value:
            raise self.refusal(f"{where} is not a list of at least one")
        return value

    def integer(self, value: Any, where: str, least: int, most: int) -> int:
        """Returns an integer within bounds."""
        if type(value) is not int or not least <= value <= most:
            raise self.refusal(f"{where} is not a whole number from {least} to {most}")
        return value

    def numbers(
        self, value: Any, where: str, ranges: Mapping[str, tuple[int, int]]
    ) -> dict[str, int]:
        """Returns an object of integers, each within its range. Any key may be left out."""
        content = self.fields(value, where, (), tuple(ranges))
        return {
            key: self.integer(number, f"{where}.{key}", *ranges[key])
            for key, number in content.items()
        }

    def text(self, value: Any, where: str, form: re.Pattern[str], described: str) -> str:
        """Returns a string that matches a pattern."""
        if not isinstance(value, str) or not form.fullmatch(value):
            raise self.refusal(f"{where} is not {described}")
        return value

    def name(self, value: Any, where: str) -> str:
        """Returns a valid name of a member, an admin or a node."""
        if not isinstance(value, str) or not names.is_name(value):
            raise self.refusal(f"{where} is not 1 to 64 of A-Z a-z 0-9 . _ -")
        return value

    def address(self, value: Any, where: str) -> str:
        """Returns an address of the form host:port."""
        if not isinstance(value, str) or not names.is_address(value):
            raise self.refusal(f"{where} is not host:port")
        return value

    def hex_key(self, value: Any, where: str) -> bytes:
        """Returns the 32 bytes of 64 hex digits."""
        return bytes.fromhex(self.text(value, where, _KEY, "64 hex digits in lower case"))

    def base64(self, value: Any, where: str) -> bytes:
        """Returns the bytes of a string in canonical base64."""
        decoded = None if not isinstance(value, str) else base64_bytes(value.encode())
        if decoded is None:
            raise self.refusal(f"{where} is not base64")
        return decoded


def _short_int(digits: str) -> int:
    if len(digits) > _DIGITS_MAX:
        raise ValueError(f"a number has more than {_DIGITS_MAX} digits")
    return int(digits)


def base64_bytes(text: bytes) -> bytes | None:
    """Decodes base64; returns None if it is invalid or not the canonical form of its bytes."""
    try:
        decoded = base64.b64decode(text, validate=True)
    except ValueError, binascii.Error:
        return None
    return decoded if base64.b64encode(decoded) == text else None

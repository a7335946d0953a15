"""Reads the tokens of numbers, texts, bytes and durations."""

import math
import re
from typing import Final

from twinledger.client.rule_text.problems import TextError, cite, left_out
from twinledger.core.ledger.canonical import INT_MAX, INT_MIN
from twinledger.core.ledger.limits import UNITS_US

_INTEGER: Final = re.compile(r"(?:0[xX]([0-9A-Fa-f]+)|([0-9]+))([uU]?)")
_DOUBLE: Final = re.compile(r"[0-9.]+(?:[eE][+-]?[0-9]+)?")
_DIGITS_MAX: Final = 20
_DURATION_PART: Final = re.compile(r"([0-9]{1,19})(ms|us|[dhms])")
_DURATION: Final = re.compile(rf"(?:{_DURATION_PART.pattern}){{1,{len(UNITS_US)}}}")
_ESCAPE: Final = re.compile(
    r"\\(?:([0-3][0-7]{2})|[xX]([0-9A-Fa-f]{2})|u([0-9A-Fa-f]{4})|U([0-9A-Fa-f]{8})|(.))"
)
_ESCAPED: Final = dict(zip("abfnrtv\\?\"'`", "\a\b\f\n\r\t\v\\?\"'`", strict=True))


def number(token: str, offset: int, *, negative: bool) -> int | float:
    """Returns the value of a number. The sign belongs to it, or the least int had no literal."""
    sign = -1 if negative else 1
    if match := _INTEGER.fullmatch(token):
        if match[3]:
            raise left_out(offset, "unsigned integers", "write the number without u")
        digits = (match[1] or match[2]).lstrip("0")[:_DIGITS_MAX] or "0"
        integer = sign * int(digits, 16 if match[1] else 10)
        if not INT_MIN <= integer <= INT_MAX:
            raise TextError(offset, "this integer needs more than 64 bits; write it like 1e19")
        return integer
    if _DOUBLE.fullmatch(token):
        if not math.isfinite(float(token)):
            raise left_out(offset, "infinity and NaN", "write a number below 1.8e308")
        return sign * float(token)
    advice = f"duration({cite(token)})" if _DURATION.fullmatch(token) else "it like 12 or 0.5"
    raise TextError(offset, f"{cite(token)} is not a number; write {advice}")


def duration_us(token: str, offset: int) -> int:
    """Returns the microseconds of a duration like ``1d12h``."""
    if not _DURATION.fullmatch(token):
        advice = "write whole numbers with d, h, m, s, ms or us, like 90s or 1d12h"
        raise TextError(offset, f"{cite(token)} is not a duration; {advice}")
    total = sum(int(count) * UNITS_US[unit] for count, unit in _DURATION_PART.findall(token))
    if total > INT_MAX:
        raise TextError(offset, "this duration is too long; write a shorter one")
    return total


def string(token: str, offset: int) -> str | bytes:
    """Returns the value of a text or of bytes in any of CEL's quotes."""
    quoted = token.lstrip("bBrR")
    prefix = token[: -len(quoted)].lower()
    width = 3 if quoted[:3] in ('"""', "'''") else 1
    body = quoted[width:-width]
    start = offset + len(prefix) + width
    pieces = []
    end = 0
    try:
        if "r" not in prefix:
            for match in _ESCAPE.finditer(body):
                pieces.append(body[end : match.start()].encode())
                pieces.append(_unescaped(match, start + match.start(), in_bytes="b" in prefix))
                end = match.end()
        raw = b"".join([*pieces, body[end:].encode()])
    except ValueError, OverflowError:
        raise TextError(offset, "this text has a code that is no character; remove it") from None
    return raw if "b" in prefix else raw.decode()


def _unescaped(match: re.Match[str], offset: int, *, in_bytes: bool) -> bytes:
    octal, byte, short, long, letter = match.groups()
    if letter in _ESCAPED:
        return _ESCAPED[letter].encode()
    if letter or (in_bytes and (short or long)):
        raise TextError(offset, r"this is not an escape; write \\ for a backslash")
    code = int(octal, 8) if octal else int(byte or short or long, 16)
    return bytes([code]) if in_bytes else chr(code).encode()

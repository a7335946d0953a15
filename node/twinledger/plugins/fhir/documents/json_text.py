"""Writes and reads JSON whose decimals keep their digits: in FHIR, 1.50 says more than 1.5."""

import json
import math
from json.encoder import encode_basestring
from typing import Any, Final, Self

_DEPTH_MAX: Final = 64


class WrittenNumber(float):
    """A number with the text that it had in its file."""

    __slots__ = ("text",)
    text: str

    def __new__(cls, text: str) -> Self:
        """Takes a JSON number."""
        number = super().__new__(cls, text)
        number.text = text
        return number


parsed: Final = json.JSONDecoder(parse_float=WrittenNumber).decode


def json_text(value: Any, *, is_sorted: bool = False, depth: int = 0) -> str:
    """Returns JSON on one line. Raises ValueError with a cause that has no part of the value."""
    if isinstance(value, str):
        return encode_basestring(value)
    if depth > _DEPTH_MAX:
        raise ValueError(f"it is nested more than {_DEPTH_MAX} levels deep")
    if isinstance(value, dict):
        pairs = (
            f"{encode_basestring(key)}:{json_text(item, is_sorted=is_sorted, depth=depth + 1)}"
            for key, item in (sorted(value.items()) if is_sorted else value.items())
        )
        return f"{{{','.join(pairs)}}}"
    if isinstance(value, list):
        return (
            f"[{','.join(json_text(item, is_sorted=is_sorted, depth=depth + 1) for item in value)}]"
        )
    if isinstance(value, float) and not math.isfinite(value):
        raise ValueError("it has a number that is not finite")
    return value.text if isinstance(value, WrittenNumber) else json.dumps(value)

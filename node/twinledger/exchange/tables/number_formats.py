"""The number formats of a spreadsheet that change what a cell means: codes and percentages."""

import re
from typing import Final

PERCENTAGES: Final = {"9": "0%", "10": "0.00%"}
"""The formats of percentages that a file does not spell out, by id."""
FORMAT_CHARACTERS_MAX: Final = 255

_LITERAL: Final = r'"[^"]*"|\\.'
_CODE: Final = re.compile(rf"(?:{_LITERAL}|[0 -])*0")


def is_percentage(number_format: str) -> bool:
    """Returns whether a format shows 0.85 as 85 %."""
    return "%" in re.sub(_LITERAL, "", number_format)


def is_code(number_format: str) -> bool:
    """Returns whether a format pads with zeros, as 00000 and "P-"000 do."""
    is_padded = re.sub(_LITERAL, "", number_format).count("0") > 1
    return is_padded and bool(_CODE.fullmatch(number_format))


def code_text(digits: str, number_format: str) -> str:
    """Returns a whole number as a format of codes shows it."""
    parts = re.findall(rf"{_LITERAL}|.", number_format)
    places = [index for index, each in enumerate(parts) if each == "0"]
    parts = [each.removeprefix("\\") if each[0] != '"' else each[1:-1] for each in parts]
    digits = digits.zfill(len(places))
    surplus = len(digits) - len(places)
    for index, each in zip(places, (digits[: surplus + 1], *digits[surplus + 1 :]), strict=True):
        parts[index] = each
    return "".join(parts)

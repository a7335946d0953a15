"""Tells a temperature from a difference of two, which converts without an offset.

DTDL cannot mark a difference, so the writer says it before the unit, or the value's name shows it.
"""

import re
from enum import StrEnum
from typing import Final


class Mark(StrEnum):
    """The sign before a temperature's unit."""

    NONE = ""
    DIFFERENCE = "Δ"
    ABSOLUTE = "abs "
    DOUBTFUL = "¿"
    """The value's name allows both."""
    LABEL = "¡"
    """A letter of any quantity that may be no unit at all, as in "Zone (F)"."""


KELVIN_MIN: Final = 150
"""Fewer kelvins are more often a difference than a temperature."""
_MARK: Final = re.compile(
    r"(?P<DIFFERENCE>[Δ∆]|\bdelta[ _]?)|(?P<ABSOLUTE>\babs[ _]?)|(?P<DOUBTFUL>¿)|(?P<LABEL>¡)"
)
_WORD: Final = re.compile(r"(?<![^\W\d_])dT(?:emp)?(?![a-z])|[A-ZÄÖÜ]?[a-zäöüß]+|[A-Z]+(?![a-z])")
_NOUNS: Final = "delta|(t|temp)?diff|spread|superheat|subcool(ing)?|überhitzung|unterkühlung"
_DIFFERENCE: Final = re.compile(
    r"(?i)differen[cz](?!ial)|spreizung|hysteres|\b((?-i:dT)(emp)?|deviation|dead ?band)\b"
    r"|\bdelta ?t(emp\w*)?\b"
    rf"|\b({_NOUNS})( (in|deg|degree|[cfk]|kelvin|celsius|fahrenheit|avg|mean|min|max))*$"
)
_DOUBTFUL: Final = re.compile(
    rf"(?i)\b(t|temp)?({_NOUNS}|dt|differential|lift|rise|drop|approach|offset|swing"
    r"|gradient|change|increase|decrease|error|tolerance|margin|anomaly|drift|bias|correction"
    r"|accuracy|uncertainty|depression|glide|std|stdd?ev|sd)\b|abweichung|anstieg|toleranz|urhub"
)


def split_mark(unit: str) -> tuple[Mark, str]:
    """Returns a unit's mark, and the unit without it."""
    match = _MARK.search(unit)
    return (Mark[str(match.lastgroup)], _MARK.sub("", unit)) if match else (Mark.NONE, unit)


def mark_by_name(name: str) -> Mark:
    """Returns the mark that a header or a path implies. "Lift" may be a rise, or an elevator."""
    words = " ".join(_WORD.findall(name))
    if "Δ" in name or "∆" in name or _DIFFERENCE.search(words):
        return Mark.DIFFERENCE
    return Mark.DOUBTFUL if _DOUBTFUL.search(words) else Mark.NONE

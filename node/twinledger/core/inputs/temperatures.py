"""Tells a temperature from a difference of two, which converts without an offset.

DTDL cannot mark a difference, so the writer says it before the unit, or the value's name shows it.
"""

from enum import StrEnum
from typing import Final

from twinledger.core.ledger.patterns import lazy_pattern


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
_MARK: Final = lazy_pattern(
    r"(?P<DIFFERENCE>[Δ∆]|\bdelta[ _]?)|(?P<ABSOLUTE>\babs[ _]?)|(?P<DOUBTFUL>¿)|(?P<LABEL>¡)"
)
_DELTA: Final = lazy_pattern("[Δ∆]")
_WORD: Final = lazy_pattern(r"(?<![^\W\d_])dT(?:emp)?(?![a-z])|[A-ZÄÖÜ]?[a-zäöüß]+|[A-Z]+(?![a-z])")
_NOUNS: Final = (
    r"delta|(t|temp)?diff|spread|superheat|subcool(ing)?|überhitzung|unterkühlung|deviation"
    r"|dead ?band|\w*(differen(ce|z)|spreizung|hysteres(is|e))"
)
_OF_TEMPERATURE: Final = r"(?-i:dT)(emp)?|delta ?t(emp\w*)?|temp\w* ?differen(ce|z)"
_ANYWHERE: Final = lazy_pattern(rf"(?i)\b({_OF_TEMPERATURE})\b")
_AT_THE_END: Final = lazy_pattern(
    rf"(?i)\b({_NOUNS}|{_OF_TEMPERATURE})"
    r"( (in|deg|degree|[cfk]|kelvin|celsius|fahrenheit|avg|mean))*( (min|max)(?<!band m..))?$"
)
_DOUBTFUL: Final = lazy_pattern(
    rf"(?i)\b(t|temp)?({_NOUNS}|dt|deltat|differential|lift|rise|drop|approach|offset|swing"
    r"|gradient|change|increase|decrease|error|tolerance|margin|anomaly|drift|bias|correction"
    r"|accuracy|uncertainty|depression|glide|std|stdd?ev|sd)\b|abweichung|anstieg|toleranz|urhub"
    r"|differenztemp"
)


def split_mark(unit: str) -> tuple[Mark, str]:
    """Returns a unit's mark, and the unit without it."""
    match = _MARK.search(unit)
    return (Mark[str(match.lastgroup)], _MARK.sub("", unit)) if match else (Mark.NONE, unit)


def mark_by_name(name: str) -> Mark:
    """Returns the mark that a header or a path implies. "Lift" may be a rise, or an elevator."""
    last = name.rpartition("/")[2]
    words, last_words = (" ".join(_WORD.findall(text)) for text in (name, last))
    if _DELTA.search(last) or _ANYWHERE.search(last_words) or _AT_THE_END.search(words):
        return Mark.DIFFERENCE
    return Mark.DOUBTFUL if _DELTA.search(name) or _DOUBTFUL.search(words) else Mark.NONE

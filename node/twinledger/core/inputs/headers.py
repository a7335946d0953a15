"""Finds the unit in a column's header, and tells it from labels such as a phase's letter."""

import re
from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from typing import Final

from twinledger.core.inputs.numerals import CURRENCIES
from twinledger.core.inputs.temperatures import Mark, mark_by_name, split_mark
from twinledger.core.inputs.unit_names import (
    NAMES,
    bare_symbol,
    is_temperature,
    read_unit,
    symbols_like,
    unescaped,
)
from twinledger.core.ledger.patterns import lazy_pattern

_WORD: Final = lazy_pattern(r"(?i)deg(rees?)?[ _][CF](?![a-z])|[^\s_,;:()[\].-]{1,40}")
_ENDINGS: Final = (
    re.compile(r"(?i)[ _]([a-z]{1,3}3?_(?:s|h|hr|min|m2|m3))"),  # wind_km_h
    re.compile(r"(?i)[ _(](psi|m?bar|kpa)[ga]"),  # pressure_psig
    re.compile(r"[ _]([a-z]{2,5}|[A-Z]{2,5})"),  # power_mw
    re.compile(r"(?<=[a-z]{3})([CF])|^[A-Z]/(\w+)"),  # tempF, P/kW
)
"""Further spellings of a unit at a header's end, none of which is certain."""
_PLAIN_WORDS: Final = lazy_pattern(r"(?i)min|in|second|day|hour|var|turn|bit")
"""Outside brackets, these seldom name a header's unit."""
_BEFORE_AMOUNT: Final = lazy_pattern(r"(?i)(per|pro|je|at[ _][\d.,]+|@ ?[\d.,]+)[ _]$")
_NO_UNIT: Final = lazy_pattern(
    r"(?i:avg|average|mean|max|smp|tot|total|std|raw|value|real|float|double|d?int|integer|bool)"
    r"|[A-Z]{2,}[-_]?\d{2,}\w*|\w+ \d+|[\W\d_]*"
)
_CANDIDATE: Final = lazy_pattern(
    r"\([^(]{1,40}\)$|\[[^[]{1,40}\]$|\([^()]{1,40}\)|\[[^][]{1,40}\]|[°º][CF](?![^\W_])"
    r"|(?<= in )[^\s(\[]\S{0,39}(?!\S)|(?<=, )%$"
)
_BEFORE_REMARK: Final = lazy_pattern(r", ([^\s(]{1,20})(?= \([^():]+:[^()]+\)$)")
"""Finds the unit in "RH, % (S/N: 205)"."""
_QUALIFIERS: Final = lazy_pattern(
    r"(?i)([\W_]+(avg|average|mean|min|max|sum|total|L?\d+|[a-z]))*\W*"
)
"""Words that often follow a header's unit, as in "[psig] avg", and seldom a name in brackets."""
_BEFORE_LABEL: Final = lazy_pattern(
    r"(?i)\b(phase|zone|line|tank|room|sensor|channel|pump|type) ?$"
)
_BEFORE_CONDITION: Final = lazy_pattern(r"(?i)(\bat|\bbei|@) ?-?[\d.,]+ ?$")
"""The unit in "Density at 15 °C" is not the column's."""
_TAG: Final = lazy_pattern(r"\[[A-Z]+-?\d*\]")
OR: Final = " or "
"""Joins the units of a header that has several."""
_BRACKETED: Final = lazy_pattern(r"\[.*[^\W\d_]|\(\S*[/°²³]\S*$")
"""In a header, this is a unit even if it is unknown, unlike "(inlet)" and "[2]"."""
_MAY_BE_LABEL: Final = lazy_pattern(r"\(([A-Za-z]|min|in|day|hour)\)")
"""As in the headers "Voltage (A)" and "Flow (min)": a unit only if it is of the right kind."""
_FOREIGN: Final = lazy_pattern(
    r"(?i)\((?:(?P<pascal>(psi|m?bar|[kmh]?pa)[ -]?([gad]|abs|ü)|atm|m?torr|mbar|mpa"
    r"|(mm|cm|m|in|ft) ?(h2o|w[cgs]|hg))|(?P<litrePerSecond>[sa]cf[mh]|mgd|gp[hd]|lp[hms]|cfs)"
    r"|(?P<litre>[samc]cf|[ns万千]m3|bbl)|(?P<watt>[km]*btuh|[万千]kw|[km]watts?|mw)"
    r"|(?P<joule>[km]*btu|[kmg]cal|therms?|[万千]kwh|[km]whs|mwh)|(?P<gram>[万千]t|kg)"
    r"|(?P<metrePerSecond>fp[ms]|ips|kph|kts?)|(?P<metre>mils?|yd|km)|(?P<newton>kgf)"
    r"|(?P<hertz>mhz)|(?P<volt>[mk]v)|(?P<second>hrs|mins|msec)|mva|mvarh?|[kmg]b(ps)?)\)"
)
"""Units of trades, and symbols whose case leaves their size open, by a unit of their quantity."""
_PRICE: Final = lazy_pattern(r"(?i)cost|price|preis|kosten")
_DURATION: Final = lazy_pattern(r"(?i)(time|duration|zeit|dauer)$")
_CANDIDATES_MAX: Final = 100
_ENDING_MAX: Final = 40
_MEDIUM_VOLTAGE: Final = "MV"


def states_known_unit(text: str) -> bool:
    """Returns whether a result of `unit_in` has a unit that is known, if only by its name."""
    return any(
        read_unit(alternative) or _FOREIGN.fullmatch(f"({bare_symbol(alternative)})")
        for alternative in text.split(OR)
    )


@lru_cache(maxsize=1024)
def unit_like(text: str) -> str:
    """Returns the name of a unit, or for one such as psig, of another of its quantity; else ""."""
    match = _FOREIGN.fullmatch(f"({bare_symbol(text)})")
    return read_unit(text) or (match.lastgroup if match else "") or ""


@lru_cache(maxsize=1024)
def unit_in(header: str) -> str:
    """Returns the unit in a header such as "Flow [l/s] (min)"; empty if none.

    What may be a label counts only if nothing else does. If several units remain, all are
    returned, and `to_model` chooses or refuses.
    """
    header = unescaped(header)
    if (match := _BEFORE_REMARK.search(header)) and read_unit(match[1]):
        header = header[: match.end()]
    units = [*filter(None, map(_candidate, islice(_CANDIDATE.finditer(header), _CANDIDATES_MAX)))]
    units = [unit for unit in units if not may_be_label(unit)] or [*_words(header), *units]
    return OR.join({read_unit(unit) or unit: unit_under(header, unit) for unit in units}.values())


def _words(header: str) -> Iterator[str]:
    """Yields in braces the words that may be a unit, as in "ac_power_kw"."""
    for match in (
        ending_match
        for ending in _ENDINGS
        for ending_match in ending.finditer(header[-_ENDING_MAX:])
    ):
        word = match[match.lastindex or 0].replace("_", "/")
        is_last = _QUALIFIERS.fullmatch(match.string, match.end())
        is_amount = _BEFORE_AMOUNT.search(match.string[: match.start() + 1])
        if is_last and not (is_amount or _PLAIN_WORDS.fullmatch(word)):
            readings = [word] if read_unit(word) else symbols_like(word)
            yield from (f"{Mark.LABEL}{{{reading}}}" for reading in readings)
    for match in islice(_WORD.finditer(header), _CANDIDATES_MAX):
        before = header[: match.start()]
        word = match[0].replace("_", "")
        after = header[match.end() :]
        word = word.upper() if word in ("c", "f", "k", "w", "v", "a") else word
        if (unit := _after_slash(word)) and _QUALIFIERS.fullmatch(after):
            yield f"{Mark.LABEL}{{{unit}}}"
        if not read_unit(word) or _PLAIN_WORDS.fullmatch(word):
            continue
        if _BEFORE_AMOUNT.search(before) or _BEFORE_CONDITION.search(before):
            continue
        is_last = _QUALIFIERS.fullmatch(after)
        if word.lower() == "meter" and not (before and is_last):
            continue  # the device
        if len(word) > 1:
            is_sure = is_last and word != _MEDIUM_VOLTAGE and not before.rstrip(" _")[-1:].isdigit()
            yield f"{Mark.NONE if is_sure else Mark.LABEL}{{{word}}}"
        elif is_last and before and not _BEFORE_LABEL.search(before[:-1]):
            yield f"{Mark.LABEL}{{{word}}}"


def _after_slash(word: str) -> str:
    """Returns the unit in "Flow/m3/h", but none for a rate such as "kWh/m2" or "Pulses/min"."""
    name, _, unit = word.partition("/")
    if not unit or read_unit(word) or unit_like(name) or _PRICE.search(name):
        return ""
    if not unit_like(unit):
        return _after_slash(unit)
    if unit == "min" and _DURATION.search(name):
        return unit
    is_label = unit.isupper() and not unit[1:] and _BEFORE_LABEL.search(name)
    return "" if is_label or _PLAIN_WORDS.fullmatch(unit) else unit


def is_mere_word(unit: str) -> bool:
    """Returns whether a result of `unit_in` matters only to a model of the same quantity."""
    return unit.endswith("}")


def of_title(symbol: str) -> str:
    """Returns a title's unit as a mere word that may be meant for another column."""
    return Mark.LABEL + "{{" + symbol + "}}"


def is_of_title(unit: str) -> bool:
    """Returns whether a unit is a result of `of_title`."""
    return unit.endswith("}}")


def beyond_name(name: str, unit: str) -> str:
    """Returns no unit if it is a mere word of the value's own name, as in `engine_hours`."""
    if re.fullmatch("[kMGmh][A-Z][A-Za-z]{0,3}", name) and not name.isupper():
        return unit  # a name such as kWh is nothing but the unit
    if name.endswith(f"/{bare_symbol(unit)}"):
        return unit
    return "" if is_mere_word(unit) and _readings(unit) <= _readings(unit_in(name)) else unit


def _readings(unit: str) -> set[str]:
    return {read_unit(part) or bare_symbol(part) for part in unit.split(OR)}


def may_be_unit(cell: str) -> bool:
    """Returns False for what loggers also write in a unit's place, such as Avg or a tag."""
    return bool(read_unit(cell)) or cell in CURRENCIES or not _NO_UNIT.fullmatch(cell)


def may_be_label(unit: str) -> bool:
    """Returns whether a header's unit counts only if it measures the model's quantity."""
    bare = split_mark(unit)[1]
    is_rare = bare.startswith("(") and bare[1:-1].isalpha() and bare_symbol(bare) not in NAMES
    return bool(
        is_mere_word(bare) or _MAY_BE_LABEL.fullmatch(bare) or (is_rare and read_unit(bare))
    )


def _candidate(match: re.Match[str]) -> str:
    """Returns a part of a header if it may be its unit. A doubtful letter gets round brackets."""
    before = match.string[: match.start()]
    text = match[0]
    after = match.string[match.end() :]
    is_last = _QUALIFIERS.fullmatch(after)
    if not read_unit(text):
        is_unit = not after or (before and is_last and "[" not in after and not _TAG.match(text))
        return text if is_unit and (_BRACKETED.match(text) or _FOREIGN.fullmatch(text)) else ""
    letters = text.strip("[]()")
    if letters == text:
        follows_number = before.rstrip()[-1:].isdigit()
        needs_end = follows_number or text[0] not in "°º"
        if _BEFORE_CONDITION.search(before) or (needs_end and not is_last):
            return ""
        if letters.isalpha() and letters not in NAMES:
            return f"({letters})"
    if len(letters) > 1 or not (letters.isascii() and letters.isalpha()):
        return Mark.LABEL + text if letters == _MEDIUM_VOLTAGE else text
    return _letter(before, text, is_last=bool(is_last))


def _letter(before: str, text: str, *, is_last: bool) -> str:
    """Does as `_candidate`, for a symbol of one letter."""
    letters = text.strip("[]()")
    is_plural = text == "(s)" and before[-1:].isalpha()
    is_label = _BEFORE_LABEL.search(before)
    if not is_last and (is_plural or not before or is_label):
        return ""
    if is_label and text.isupper() and text[0] == "(":
        return Mark.LABEL + text
    # "Level in A" may name a tank, and "Feeder [A] voltage" a feeder.
    return f"({letters})" if letters == text or (letters.isupper() and not is_last) else text


@lru_cache(maxsize=16_384)
def unit_under(name: str, unit: str) -> str:
    """Returns a unit with the mark that a header or a path such as "ΔT" gives a temperature."""
    mark, bare = split_mark(unit)
    if mark in (Mark.NONE, Mark.DOUBTFUL) and is_temperature(bare):
        return (mark_by_name(name) or mark) + bare
    return unit

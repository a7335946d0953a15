"""Reads the names and symbols of DTDL's units, and converts numbers between them.

A unit that is not in the table converts only to itself. Those whose size is disputed, such as
gallon, ton, horsepower and year, are left out on purpose.
"""

import math
import re
from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from functools import lru_cache
from itertools import islice
from typing import Final, NamedTuple

from twinledger.dtdl.units import units_by_type
from twinledger.inputs.temperatures import KELVIN_MIN, Mark, mark_by_name, split_mark
from twinledger.ledger.canonical import CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt, printable
from twinledger.proofs.wording.units import symbol

# Each row has units of one kind: DTDL's name, its size in the row's first unit, and its symbols.
_TABLE: Final = """
kelvin 1 K, degreeCelsius 1 °C degC C, degreeFahrenheit 5/9 °F degF F;
pascal 1 Pa, hectopascal 100 hPa, kilopascal 1e3 kPa, bar 1e5, millibar 100 mbar,
    poundPerSquareInch 6894.757293168 psi, millimetresOfMercury 133.322387415 mmHg;
metre 1 m, millimetre 1e-3 mm, centimetre 1e-2 cm, kilometre 1e3 km, inch 0.0254 in, foot 0.3048 ft,
    mile 1609.344, nauticalMile 1852;
squareMetre 1 m2 m², squareMillimetre 1e-6, squareCentimetre 1e-4, squareKilometre 1e6, hectare 1e4,
    squareInch 0.00064516, squareFoot 0.09290304;
second 1 s, millisecond 1e-3 ms, minute 60 min, hour 3600 h, day 86400;
gram 1 g, kilogram 1e3 kg, tonne 1e6 t, massPound 453.59237;
gramPerHour 1, gramPerSecond 3600, kilogramPerHour 1e3, kilogramPerSecond 3.6e6,
    massPoundPerHour 453.59237;
gramPerCubicMetre 1;
watt 1 W, kilowatt 1e3 kW, megawatt 1e6 MW, joulePerSecond 1, joulePerHour 1/3600;
joule 1 J, kilojoule 1e3 kJ, wattHour 3600 Wh, kilowattHour 3.6e6 kWh, megawattHour 3.6e9 MWh;
volt 1 V, millivolt 1e-3 mV, kilovolt 1e3 kV;
ampere 1 A, milliampere 1e-3 mA;
coulomb 1, ampereHour 3600 Ah;
voltAmpere 1; voltAmpereHour 1; voltAmpereReactive 1; voltAmpereReactiveHour 1;
newton 1; newtonMetre 1; ohm 1; farad 1; henry 1; becquerel 1; gray 1; sievert 1;
hertz 1 Hz, kilohertz 1e3 kHz;
litre 1 l L, millilitre 1e-3 ml, cubicMetre 1e3 m3 m³, cubicCentimetre 1e-3,
    cubicInch 0.016387064, cubicFoot 28.316846592;
litrePerSecond 1 l/s L/s, litrePerMinute 1/60 l/min L/min, litrePerHour 1/3600 l/h L/h,
    cubicMetrePerHour 5/18 m3/h m³/h, cubicMetrePerMinute 50/3, cubicMetrePerSecond 1e3 m3/s m³/s,
    cubicFootPerMinute 0.4719474432;
metrePerSecond 1 m/s, metrePerHour 1/3600, kilometrePerHour 5/18 km/h, milePerHour 0.44704,
    knot 463/900;
metrePerSecondSquared 1, gForce 9.80665;
degreeOfArc 1, minuteOfArc 1/60, secondOfArc 1/3600, turn 360, radian 57.29577951308232;
revolutionPerMinute 1 rpm, revolutionPerSecond 60, degreePerSecond 1/6,
    radianPerSecond 9.549296585513721;
bit 1, byte 8; bitPerSecond 1, bytePerSecond 8;
unity 1, percent 1e-2 %, partsPerMillion 1e-6 ppm, partsPerBillion 1e-9 ppb
"""
# Further spellings of loggers and spreadsheets, without spaces or raised digits.
_SPELLINGS: Final = """
degreeCelsius °c ℃ DegC DEGC degc Celsius Cel GradC, kelvin Kelvin °K,
degreeFahrenheit °f ℉ DegF DEGF degf Fahrenheit, bar Bar BAR, poundPerSquareInch PSI,
inchesOfMercury inHg, inchesOfWater inH2O, micrometre µm, nanometre nm, mile mi, hectare ha,
second sec, microsecond µs, hour hr, day d, milligram mg, massPound lb, kilogramPerHour kg/h,
kilogramPerSecond kg/s, kilogramPerCubicMetre kg/m3, gramPerCubicMetre g/m3,
milligramPerCubicMetre mg/m3, microgramPerCubicMetre µg/m3 ug/m3, milliwatt mW, kilowatt KW kw,
gigawatt GW, horsepower hp, megajoule MJ, gigajoule GJ, kilowattHour KWh KWH kwh, gigawattHour GWh,
volt Volt Volts, kiloampere kA, milliampereHour mAh, voltAmpere VA, kilovoltAmpere kVA,
megavoltAmpere MVA, voltAmpereReactive var VAr, kilovoltAmpereReactive kvar kVAr kVAR,
kilovoltAmpereReactiveHour kvarh kVArh, ohm Ω Ohm, megahertz MHz, millilitre mL, gallon gal,
gallonPerMinute gpm GPM, cubicFootPerMinute cfm CFM, milePerHour mph, knot kn,
metrePerSecondSquared m/s2, degreeOfArc ° deg, radian rad, revolutionPerMinute RPM 1/min U/min,
percent %RH %rH %rF, newton N, newtonMetre Nm, lux lx, lumen lm, decibel dB, wattPerSquareMetre W/m2
"""
_PLAIN: Final = str.maketrans("²³₂º\u03bc\u2126", "232°µΩ", " ^·")
_CANDIDATE: Final = re.compile(
    r"\([^(]{1,40}\)$|\[[^[]{1,40}\]$|\([^()]{1,40}\)|\[[^][]{1,40}\]|[°º][CF](?![^\W_])"
    r"|(?<= in )[^\s(\[]\S{0,39}(?!\S)"
)
_QUALIFIERS: Final = re.compile(r"(?i)([\W_]+(avg|average|mean|min|max|sum|total|L?\d+|[a-z]))*\W*")
"""Words that often follow a header's unit, as in "[psig] avg", and seldom a name in brackets."""
_BEFORE_LABEL: Final = re.compile(r"(?i)\b(phase|zone|line|tank|room|sensor|channel|pump|type) ?$")
_BEFORE_CONDITION: Final = re.compile(r"(?i)(\bat|\bbei|@) ?-?[\d.,]+ ?$")
"""The unit in "Density at 15 °C" is not the column's."""
_TAG: Final = re.compile(r"\[[A-Z]+-?\d*\]")
_OR: Final = " or "
"""Joins the units of a header that has several."""
_BRACKETED: Final = re.compile(r"\[.*[^\W\d_]|\(\S*[/°²³]\S*$")
"""In a header, this is a unit even if it is unknown, unlike "(inlet)" and "[2]"."""
_MAY_BE_LABEL: Final = re.compile(r"\(([A-Za-z]|min|in|day|hour)\)")
"""As in the headers "Voltage (A)" and "Flow (min)": a unit only if it is of the right kind."""
_HOMONYMS: Final = {"F": "farad", "C": "coulomb", "g": "gForce", "B": "bel"}
"""The units that these symbols mean if the usual one is not of the model's quantity."""
_LOOSE: Final = {
    **dict.fromkeys(("degreeCelsius", "degreeFahrenheit"), ("°", "deg")),
    "pound": ("lb", "lbs"),
    "ton": ("t",),
    "minute": ("m",),
    "nauticalMile": ("nm",),
}
"""Symbols of other units that people also write for a model's own."""
_LABEL_OR_UNIT: Final = "({0}) may be a label or a unit; state the unit with --unit"
_WHICH_TEMPERATURE: Final = (
    "it may be a temperature or a difference of two; give its unit as 'abs {0}' or 'delta {0}'"
)
_FOREIGN: Final = re.compile(
    r"(?i)\(((psi|m?bar|[kmh]?pa)[ -]?([gad]|abs|ü)|atm|m?torr|(mm|cm|m|in|ft) ?(h2o|w[cgs]|hg)"
    r"|[sa]cf[mh]?|[ns]m3|[km]*btuh?|[kmg]cal|therms?|[mc]cf|mgd|gp[hd]|lp[hms]|cfs|fp[ms]|bbl"
    r"|mils?|ips|kph|kts?|yd|kgf|m(bar|pa|wh?|hz|v|va|varh?)|k[gmv]|[kmg]b(ps)?|hrs|mins|msec)\)"
)
"""Units of trades, and symbols whose case leaves their size open."""
_GAUGE: Final = re.compile(r"(?i)(?:(?<=psi|bar)|(?<=pa))[(-]?[gadü]$")
_WITH_ANY_PREFIX: Final = ("pascal", "newton", "newtonMetre", "litre", "ohm", "ampere", "volt")
_LETTERS: Final = 2
"""Case matters in a symbol this short, in a first M or N, and in the B of bytes."""
_CANDIDATES_MAX: Final = 100
_MAGNITUDE_MAX: Final = 2**63
_PREFIXES: Final = {
    "pico": "1e-12",
    "nano": "1e-9",
    "micro": "1e-6",
    "milli": "1e-3",
    "centi": "1e-2",
    "deca": "10",
    "hecto": "100",
    "kilo": "1e3",
    "mega": "1e6",
    "giga": "1e9",
    "tera": "1e12",
    "kibi": str(2**10),
    "mebi": str(2**20),
    "gibi": str(2**30),
    "tebi": str(2**40),
}
_UNITS: Final = [
    (kind, unit.split()) for kind, row in enumerate(_TABLE.split(";")) for unit in row.split(",")
]
_NAMES: Final = {
    **{name: name for units in units_by_type(extended=True).values() for name in units},
    **{it: name for _, (name, _, *symbols) in _UNITS for it in symbols},
    **{it: name for name, *others in map(str.split, _SPELLINGS.split(",")) for it in others},
}
_SIZES: Final = {
    **{
        prefix + name: (kind, Fraction(size) * Fraction(multiple))
        for kind, (name, size, *_) in _UNITS
        for prefix, multiple in _PREFIXES.items()
        if prefix + name in _NAMES or name in _WITH_ANY_PREFIX
    },
    **{name: (kind, Fraction(size)) for kind, (name, size, *_) in _UNITS},
}
_PRINTED: Final = {
    **{symbol(it).translate(_PLAIN): it for it in (*_SIZES, *_NAMES.values()) if symbol(it)},
    "B": "byte",
}
"""The symbols that pages print. In a header, those that `_NAMES` lacks may be labels."""
_CASELESS: Final = {
    **{
        it.lower(): name
        for it, name in (_PRINTED | _NAMES).items()
        if len(it) > _LETTERS and it[0] not in "mMnN" and "B" not in it
    },
    **{name.lower(): name for name in _PRINTED.values()},
    "feet": "foot",
    "inches": "inch",
    "amp": "ampere",
    "lbs": "massPound",
    "pounds": "massPound",
}
_ZEROS: Final = {"degreeCelsius": Fraction("273.15"), "degreeFahrenheit": Fraction("459.67")}
"""How many of its own degrees a scale begins above absolute zero."""


class Conversion(NamedTuple):
    """Turns x into ``x * factor + offset``. The factor is positive, so the order is kept.

    It computes in decimal fractions, so that 68.9 °F is 20.5 °C and not 20.500000000000004.
    A result beyond the doubles raises UNIT_MISMATCH.
    """

    factor: Fraction = Fraction(1)
    offset: Fraction = Fraction(0)

    def exact(self, number: float) -> Fraction:
        """Returns a converted value without rounding."""
        return Fraction(*self.ratio(number))

    def ratio(self, number: float) -> tuple[int, int]:
        """Returns the same as a numerator and a denominator, which is several times faster."""
        top, bottom = Decimal(repr(number)).as_integer_ratio()
        top, bottom = top * self.factor.numerator, bottom * self.factor.denominator
        offset_top, offset_bottom = self.offset.as_integer_ratio()
        return top * offset_bottom + offset_top * bottom, bottom * offset_bottom

    def value(self, number: float) -> float:
        """Returns a converted value, minimum, maximum or mean."""
        return self.sum(number, 1)

    def difference(self, number: float) -> float:
        """Returns the converted difference of two values, in which the offset cancels out."""
        return self.sum(number, 0)

    def sum(self, total: float, count: int) -> float:
        """Returns the sum of `count` converted values, each of which has the offset."""
        if self == SAME:
            return total
        try:
            return float(Fraction(repr(total)) * self.factor + count * self.offset)
        except OverflowError:
            raise LedgerError(Code.UNIT_MISMATCH, f"{total} is too large to convert") from None


SAME: Final = Conversion()


@lru_cache(maxsize=1024)
def read_unit(text: str) -> str | None:
    """Returns DTDL's name for a unit or its symbol, which may stand in brackets; else None."""
    if name := _NAMES.get(text) or _NAMES.get(text := _symbol(text)):
        return name
    word = text.lower().replace("meter", "metre").replace("liter", "litre")
    name = _PRINTED.get(re.sub("^u", "µ", text)) or _CASELESS.get(word)
    return name or _CASELESS.get(word.removesuffix("s"))


def _symbol(text: str) -> str:
    return split_mark(text)[1].translate(_PLAIN).strip("[]()")


def states_known_unit(text: str) -> bool:
    """Returns whether a result of `unit_in` has a unit that is known, if only by its name."""
    return any(read_unit(it) or _FOREIGN.fullmatch(f"({_symbol(it)})") for it in text.split(_OR))


def unit_in(header: str) -> str:
    """Returns the unit in a header such as "Flow [l/s] (min)"; empty if none.

    What may be a label counts only if nothing else does. If several units remain, all are
    returned, and `to_model` chooses or refuses.
    """
    units = [*filter(None, map(_candidate, islice(_CANDIDATE.finditer(header), _CANDIDATES_MAX)))]
    units = [it for it in units if not _may_be_label(it)] or units
    return _OR.join({read_unit(it) or it: unit_under(header, it) for it in units}.values())


def _may_be_label(unit: str) -> bool:
    bare = split_mark(unit)[1]
    is_rare = bare.startswith("(") and bare[1:-1].isalpha() and _symbol(bare) not in _NAMES
    return bool(_MAY_BE_LABEL.fullmatch(bare) or (is_rare and read_unit(bare)))


def _candidate(match: re.Match[str]) -> str:
    """Returns a part of a header if it may be its unit. A doubtful letter gets round brackets."""
    before, text, after = match.string[: match.start()], match[0], match.string[match.end() :]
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
        if letters.isalpha() and letters not in _NAMES:
            return f"({letters})"
    if len(letters) > 1 or not (letters.isascii() and letters.isalpha()):
        return text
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


def is_temperature(unit: str) -> bool:
    """Returns whether it matters to a unit's conversion that a value is a difference."""
    return read_unit(unit) in ("kelvin", *_ZEROS)


@lru_cache(maxsize=16_384)
def unit_under(name: str, unit: str) -> str:
    """Returns a unit with the mark that a header or a path such as "ΔT" gives a temperature."""
    mark, bare = split_mark(unit)
    if mark in (Mark.NONE, Mark.DOUBTFUL) and is_temperature(bare):
        return (mark_by_name(name) or mark) + bare
    return unit


def unit_named(text: str) -> str:
    """Returns what `read_unit` does, or raises ValueError."""
    if (name := read_unit(text)) is None:
        raise ValueError(f"{excerpt(text)} is no unit of DTDL, like degreeCelsius, nor its symbol")
    return split_mark(text)[0] + name


def conversion(unit: str, wanted: str) -> Conversion | None:
    """Returns the conversion from a unit, or its symbol, to another; None if there is none.

    If either is empty, numbers stay as they are.
    """
    is_difference = Mark.DIFFERENCE in (split_mark(unit)[0], split_mark(wanted)[0])
    unit, wanted = read_unit(unit) or unit, read_unit(wanted) or wanted
    if not unit or not wanted or unit == wanted:
        return SAME
    source, target = _SIZES.get(unit), _SIZES.get(wanted)
    if not source or not target or source[0] != target[0]:
        return None
    factor = source[1] / target[1]
    if is_difference:
        return Conversion(factor)
    return Conversion(factor, _ZEROS.get(unit, 0) * factor - _ZEROS.get(wanted, 0))


def _stated_conversion(unit: str, model_unit: str) -> Conversion | None:
    if _symbol(unit) in _LOOSE.get(model_unit, ()):
        return SAME
    return conversion(unit, model_unit) or conversion(_other_reading(unit, model_unit), model_unit)


def _other_reading(unit: str, model_unit: str) -> str:
    """A model does not say whether a pressure is gauge, so barg is taken only for its own bar."""
    if read_unit(_GAUGE.sub("", _symbol(unit))) == model_unit:
        return model_unit
    return unit if unit in ("C", "F") else _HOMONYMS.get(_symbol(unit), unit)


def _is_label(unit: str, model_unit: str) -> bool:
    if not _may_be_label(unit) or _stated_conversion(unit, model_unit):
        return False
    return not any(
        map({read_unit(unit), model_unit}.issubset, units_by_type(extended=True).values())
    )


def _without_labels(unit: str, model_unit: str) -> str:
    return _OR.join(it for it in unit.split(_OR) if not _is_label(it, model_unit))


@lru_cache(maxsize=1024)
def to_model(unit: str, model_unit: str) -> Conversion:
    """Returns the conversion of a stated unit to a model's, or raises UNIT_MISMATCH."""
    if change := _stated_conversion(_without_labels(unit, model_unit), model_unit):
        return change
    detail = f"it is in {_quoted(unit)}, and the model has {model_unit}"
    raise LedgerError(Code.UNIT_MISMATCH, detail)


@lru_cache(maxsize=1024)
def _doubted_below(unit: str, model_unit: str) -> float:
    """Returns the number below which a conversion would be a guess."""
    mark, bare = split_mark(_without_labels(unit, model_unit))
    if mark is Mark.LABEL:
        return math.inf
    if mark is Mark.ABSOLUTE or not to_model(unit, model_unit).offset:
        return -math.inf
    if mark is Mark.DOUBTFUL:
        return math.inf
    return KELVIN_MIN if read_unit(bare) == "kelvin" else -math.inf


def converted(
    value: CanonicalValue, unit: str, model_unit: str, doubt: Callable[[str], None] | None = None
) -> CanonicalValue:
    """Returns a value in the model's unit; unchanged if the source or the model names none.

    A temperature that may be a difference is refused, unless `doubt` takes the reason.

    Raises:
        LedgerError: UNIT_MISMATCH.
    """
    if (change := to_model(unit, model_unit)) is SAME:
        return value
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise LedgerError(Code.UNIT_MISMATCH, f"only a number can be converted to {model_unit}")
    if value < _doubted_below(unit, model_unit):
        question = _LABEL_OR_UNIT if Mark.LABEL in unit else _WHICH_TEMPERATURE
        reason = question.format(_symbol(_without_labels(unit, model_unit)))
        if doubt is None:
            raise LedgerError(Code.UNIT_MISMATCH, reason)
        doubt(reason)
    top, bottom = change.ratio(value)
    if abs(top) >= _MAGNITUDE_MAX * bottom:
        raise LedgerError(Code.UNIT_MISMATCH, f"it is too large in {model_unit}")
    return top // bottom if isinstance(value, int) and not top % bottom else top / bottom


def unit_note(unit: str, model_unit: str) -> str:
    """Returns what becomes of a stated unit, as the end of a sentence; empty if it is the same."""
    if unit and not model_unit:
        return f"is stored as written, without its unit {_quoted(unit)}: no model gives it a unit"
    stated = _without_labels(unit, model_unit)
    if unit and not stated:
        return f"is stored as written, in {model_unit}: {_quoted(unit)} is taken for a label"
    change = _stated_conversion(stated, model_unit)
    mark, bare = split_mark(stated)
    if change is None or change is SAME or _doubted_below(unit, model_unit) == math.inf:
        return ""  # a refusal speaks for itself
    name = read_unit(stated) if conversion(stated, model_unit) else _other_reading(bare, model_unit)
    how = (
        ", as a difference"
        if mark is Mark.DIFFERENCE
        else ", as a temperature"
        if change.offset
        else ""
    )
    return f"is converted from {name} to {model_unit}{how}"


def _quoted(unit: str) -> str:
    return f"'{printable(unit.replace(Mark.DOUBTFUL, '').replace(Mark.LABEL, ''), 40)}'"

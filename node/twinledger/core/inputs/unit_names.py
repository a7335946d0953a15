"""The names, symbols and sizes of DTDL's units.

A unit without a size converts only to itself. Those whose size is disputed, such as gallon, ton,
horsepower and year, have none on purpose.
"""

import html
import re
from contextlib import suppress
from fractions import Fraction
from functools import lru_cache
from typing import Final

from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.inputs.temperatures import split_mark
from twinledger.core.ledger.patterns import lazy_pattern
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.proofs.wording.units import symbol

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
degreeCelsius °c ℃ DegC DEGC degc Celsius Celcius Cel GradC oC *C 'C, kelvin Kelvin °K,
degreeFahrenheit °f ℉ DegF DEGF degf oF *F 'F Fahrenheit, bar Bar BAR, poundPerSquareInch PSI,
inchesOfMercury inHg, inchesOfWater inH2O, micrometre µm, nanometre nm, mile mi, hectare ha,
second sec, microsecond µs, hour hr, day d, milligram mg, massPound lb, kilogramPerHour kg/h,
kilogramPerSecond kg/s, kilogramPerCubicMetre kg/m3, gramPerCubicMetre g/m3,
milligramPerCubicMetre mg/m3, microgramPerCubicMetre µg/m3 ug/m3, milliwatt mW, kilowatt KW kw,
gigawatt GW, horsepower hp, megajoule MJ, gigajoule GJ, kilowattHour KWh KWH kwh, gigawattHour GWh,
volt Volt Volts VDC VAC Vdc Vac, millibar mBar mb, kilometrePerHour kph kmh, hour hrs,
minute mins, revolutionPerMinute min-1, degreeOfArc degrees degfromN, percent %r.F.,
kilowattHour kWhr, wattHour Whr, wattPerSquareMetre Wm-2 W+1m-2, metrePerSecond m+1s-1,
volt ACV DCV, ampere ACA DCA, millibar mbars mBars, percent vol-% Vol-% Vol.-% vol% Vol% %vol,
kiloampere kA, milliampereHour mAh, voltAmpere VA, kilovoltAmpere kVA,
megavoltAmpere MVA, voltAmpereReactive var VAr, kilovoltAmpereReactive kvar kVAr kVAR,
kilovoltAmpereReactiveHour kvarh kVArh, ohm Ω Ohm, megahertz MHz, millilitre mL, gallon gal,
hectolitre hl hL,
gallonPerMinute gpm GPM, cubicFootPerMinute cfm CFM, milePerHour mph, knot kn,
metrePerSecondSquared m/s2, degreeOfArc ° deg, radian rad, revolutionPerMinute RPM 1/min U/min,
percent %RH %rH %rF, newton N, newtonMetre Nm, lux lx, lumen lm, decibel dB, wattPerSquareMetre W/m2
"""
_IN_WORDS: Final = (
    ("(met|lit)er", r"\1re"),
    ("s?(/|per)", "per"),
    ("^degrees?(?=[cf]$)", "deg"),
    ("^degrees(?=.)", "degree"),
)
"""Turns "Meters/Second" and "degrees F" into known spellings."""
_RATE: Final = lazy_pattern(r"(.+?)(?:/([hs])(?:r|our|ec)|(s|h|min)-1)")
"""As in m3/hr and m s-1."""
_PLAIN: Final = str.maketrans("²³₂º˚\u03bc\u2126", "232°°µΩ", " ^·")
_ESCAPE: Final = lazy_pattern(
    r"(?i:%(?:2[0-9a-f]|3[a-f]|5[b-e]|b[02357a]|c[2e]%[89ab][0-9a-f]|e2(?:%[89ab][0-9a-f]){2})"
    r"|&(?:deg|micro|sup[23]);?|&#?\w{1,8};|</?su[bp]>)"
    r"|\\u(?i:[0-2][0-9a-f]{3})|\\x(?i:b[02357a]|c2)"
    r"|_x(?i:[0-2][0-9a-f]{3})_|[ÂÎ][\xa0-\xbf]|â[\x80-\xbf]{2}",
    re.ASCII,
)
"""Only signs are escaped, so %DB stays. The last two are UTF-8 that was read as Latin-1."""
_LAYERS_MAX: Final = 4
_WITH_ANY_PREFIX: Final = ("pascal", "newton", "newtonMetre", "litre", "ohm", "ampere", "volt")
_LETTERS: Final = 2
"""Case matters in a symbol this short, in a first M or N, and in the B of bytes."""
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
NAMES: Final = {
    **{name: name for units in units_by_type(extended=True).values() for name in units},
    **{unit_symbol: name for _, (name, _, *symbols) in _UNITS for unit_symbol in symbols},
    **{other: name for name, *others in map(str.split, _SPELLINGS.split(",")) for other in others},
}
SIZES: Final = {
    **{
        prefix + name: (kind, Fraction(size) * Fraction(multiple))
        for kind, (name, size, *_) in _UNITS
        for prefix, multiple in _PREFIXES.items()
        if prefix + name in NAMES or name in _WITH_ANY_PREFIX
    },
    **{name: (kind, Fraction(size)) for kind, (name, size, *_) in _UNITS},
}
_PRINTED: Final = {
    **{symbol(unit).translate(_PLAIN): unit for unit in (*SIZES, *NAMES.values()) if symbol(unit)},
    "B": "byte",
}
"""The symbols that pages print. In a header, those that `NAMES` lacks may be labels."""
_CASELESS: Final = {
    **{
        spelling.lower(): name
        for spelling, name in (_PRINTED | NAMES).items()
        if len(spelling) > _LETTERS and spelling[0] not in "mMnN" and "B" not in spelling
    },
    **{name.lower(): name for name in _PRINTED.values()},
    "feet": "foot",
    "inches": "inch",
    "amp": "ampere",
    "lbs": "massPound",
    "pounds": "massPound",
}
ZEROS: Final = {"degreeCelsius": Fraction("273.15"), "degreeFahrenheit": Fraction("459.67")}
"""How many of its own degrees a scale begins above absolute zero."""


@lru_cache(maxsize=1024)
def read_unit(text: str) -> str | None:
    """Returns DTDL's name for a unit or its symbol, which may stand in brackets; else None."""
    if name := NAMES.get(text) or NAMES.get(text := bare_symbol(text)):
        return name
    if (rate := _RATE.fullmatch(text)) and (name := read_unit(f"{rate[1]}/{rate[2] or rate[3]}")):
        return name
    word = text.lower()
    for written, meant in _IN_WORDS:
        word = re.sub(written, meant, word)
    name = _PRINTED.get(re.sub("^u", "µ", text)) or _CASELESS.get(text.lower())
    return name or _CASELESS.get(word) or _CASELESS.get(word.removesuffix("s"))


@lru_cache(maxsize=1024)
def symbols_like(text: str) -> tuple[str, ...]:
    """Returns the symbols that a text may be if its case was lost: mw is mW or MW."""
    return tuple(printed for printed in _PRINTED if printed.lower() == text.lower())


def bare_symbol(text: str) -> str:
    """Returns a unit without its mark, brackets, spaces and raised digits."""
    return unescaped(split_mark(text)[1]).translate(_PLAIN).strip("[](){}")


def unescaped(text: str) -> str:
    """Returns a text without the escapes of URLs, HTML, JSON and Excel, which exports leave in."""
    for _ in range(_LAYERS_MAX):
        text, count = _ESCAPE.subn(_characters, text)
        if not count:
            break
    return text


def _characters(escape: re.Match[str]) -> str:
    match (text := escape[0])[0]:
        case "%":
            return bytes.fromhex(text.replace("%", "")).decode("latin-1")
        case "&":
            return html.unescape(text).replace("\xa0", " ")
        case "\\" | "_":
            return chr(int(text[2:6], 16))
        case "<":
            return ""
    with suppress(UnicodeError):
        return text.encode("latin-1").decode()
    return text


def is_temperature(unit: str) -> bool:
    """Returns whether it matters to a unit's conversion that a value is a difference."""
    return read_unit(unit) in ("kelvin", *ZEROS)


def unit_named(text: str) -> str:
    """Returns what `read_unit` does, or raises ValueError."""
    if (name := read_unit(text)) is None:
        raise ValueError(f"{excerpt(text)} is no unit of DTDL, like degreeCelsius, nor its symbol")
    return split_mark(text)[0] + name

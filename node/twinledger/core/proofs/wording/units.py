"""Symbols for the units of DTDL, and the amount that a rate adds up to."""

import re
from typing import Final, NamedTuple

_SYMBOLS: Final = dict(
    pair.replace("_", " ").split("=")
    for pair in """
    ampere=A ampereHour=Ah astronomicalUnit=au bar=bar becquerel=Bq bel=B bit=bit byte=B
    britishThermalUnit=Btu candela=cd coulomb=C day=d degree=° degreeCelsius=°C degreeFahrenheit=°F
    degreeOfArc=° electronvolt=eV farad=F fluidOunce=fl_oz foot=ft footcandle=fc gallon=gal gauss=G
    gForce=g gram=g gray=Gy hectare=ha henry=H hertz=Hz horsepower=hp hour=h inch=in
    inchesOfMercury=inHg inchesOfWater=inH₂O joule=J kelvin=K knot=kn litre=L lumen=lm lux=lx
    massPound=lb maxwell=Mx metre=m mile=mi millimetresOfMercury=mmHg minute=min minuteOfArc=arcmin
    nauticalMile=NM newton=N newtonMetre=N·m ohm=Ω ounce=oz partsPerBillion=ppb partsPerMillion=ppm
    partsPerQuadrillion=ppq partsPerTrillion=ppt pascal=Pa percent=% pound=lbf
    poundPerSquareInch=psi radian=rad revolution=rev revolutionPerMinute=rpm second=s
    secondOfArc=arcsec secondSquared=s² sievert=Sv tesla=T tonne=t unity= volt=V voltAmpere=VA
    voltAmpereHour=VAh voltAmpereReactive=var voltAmpereReactiveHour=varh watt=W wattHour=Wh
    weber=Wb
    """.split()  # noqa: SIM905
)
_PREFIXES: Final = dict(
    pair.split("=")
    for pair in """
    pico=p nano=n micro=µ milli=m centi=c deci=d deca=da hecto=h kilo=k mega=M giga=G tera=T
    kibi=Ki mebi=Mi gibi=Gi tebi=Ti exbi=Ei zebi=Zi yobi=Yi
    """.split()  # noqa: SIM905
)
_POWERS: Final = {"square": "²", "cubic": "³"}
_SECONDS: Final = {"Second": 1, "Minute": 60, "Hour": 3600}
_POWER_UNIT: Final = re.compile(r"[a-z]*(watt|voltAmpere(Reactive)?)")


class Amount(NamedTuple):
    """The unit in which a rate adds up, and the seconds in which a rate of 1 gives 1 of it."""

    unit: str
    seconds: int


def symbol(unit: str) -> str:
    """Returns `m³/h` for `cubicMetrePerHour`. A unit without a known symbol stays as it is."""
    if unit in _SYMBOLS:
        return _SYMBOLS[unit]
    if "Per" in unit:
        return "/".join(symbol(_lowered(part)) for part in unit.split("Per"))
    for word, power in _POWERS.items():
        if unit.startswith(word):
            return symbol(_lowered(unit.removeprefix(word))) + power
    for word, prefix in _PREFIXES.items():
        if unit.startswith(word) and (base := _SYMBOLS.get(_lowered(unit.removeprefix(word)))):
            return prefix + base
    return unit


def amount_of(unit: str) -> Amount | None:
    """Returns how a rate adds up over time, such as m³/h to m³ and kW to kWh; None for no rate."""
    if _POWER_UNIT.fullmatch(unit):
        return Amount(f"{unit}Hour", _SECONDS["Hour"])
    amount, _, time = unit.rpartition("Per")
    return Amount(amount, _SECONDS[time]) if amount and time in _SECONDS else None


def _lowered(word: str) -> str:
    return word[:1].lower() + word[1:]

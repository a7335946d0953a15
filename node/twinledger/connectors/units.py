"""Converts a device's readings to the unit of its twin's model, where that is only a factor."""

import time
from fractions import Fraction
from typing import Final

from twinledger.client import Ledger, PropertyValue
from twinledger.dtdl.units import units_by_type
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.untrusted import excerpt
from twinledger.twins.models.describing import Part, parts_by_path, unit_at
from twinledger.twins.models.records import CHECKED_PREFIX

_REMEMBER_SECONDS: Final = 300.0
_MAGNITUDE_MAX: Final = 2**63
_TWINS_MAX: Final = 100_000

# Each row has units of one kind: DTDL's name, its size in the row's first unit, and its symbols.
_TABLE: Final = """
kelvin 1 K, degreeCelsius 1 °C degC C, degreeFahrenheit 5/9 °F degF F;
pascal 1 Pa, hectopascal 100 hPa, kilopascal 1e3 kPa, bar 1e5, millibar 100 mbar,
    poundPerSquareInch 6894.757293168 psi;
metre 1 m, millimetre 1e-3 mm, centimetre 1e-2 cm, kilometre 1e3 km, inch 0.0254 in, foot 0.3048 ft;
second 1 s, millisecond 1e-3 ms, minute 60 min, hour 3600 h;
kilogram 1 kg, gram 1e-3 g, tonne 1e3 t;
watt 1 W, kilowatt 1e3 kW, megawatt 1e6 MW;
joule 1 J, kilojoule 1e3 kJ, wattHour 3600 Wh, kilowattHour 3.6e6 kWh, megawattHour 3.6e9 MWh;
volt 1 V, millivolt 1e-3 mV, kilovolt 1e3 kV;
ampere 1 A, milliampere 1e-3 mA;
hertz 1 Hz, kilohertz 1e3 kHz;
litre 1 l L, millilitre 1e-3 ml, cubicMetre 1e3 m3 m³;
litrePerSecond 1 l/s L/s, litrePerMinute 1/60 l/min L/min, litrePerHour 1/3600 l/h L/h,
    cubicMetrePerHour 5/18 m3/h m³/h, cubicMetrePerSecond 1e3 m3/s m³/s;
metrePerSecond 1 m/s, kilometrePerHour 5/18 km/h;
revolutionPerMinute 1 rpm, revolutionPerSecond 60;
unity 1, percent 1e-2 %, partsPerMillion 1e-6 ppm
"""
_UNITS: Final = [
    (kind, unit.split()) for kind, row in enumerate(_TABLE.split(";")) for unit in row.split(",")
]
_SIZES: Final = {name: (kind, Fraction(size)) for kind, (name, size, *_) in _UNITS}
_ZEROS: Final = {"degreeCelsius": Fraction("273.15"), "degreeFahrenheit": Fraction("459.67")}
"""How many of its own degrees a scale begins above absolute zero."""
_NAMES: Final = {
    **{name: name for units in units_by_type(extended=True).values() for name in units},
    **{symbol: name for _, (name, _, *symbols) in _UNITS for symbol in symbols},
}


def unit_named(text: str) -> str:
    """Returns DTDL's name for a unit or its symbol; ValueError if there is none."""
    if text not in _NAMES:
        raise ValueError(f"{excerpt(text)} is no unit of DTDL, like degreeCelsius, nor its symbol")
    return _NAMES[text]


def converted(value: PropertyValue, unit: str, model_unit: str) -> PropertyValue:
    """Returns a value in the model's unit; unchanged if the device or the model names none.

    Raises:
        LedgerError: UNIT_MISMATCH.
    """
    name = _NAMES.get(unit, unit)
    if not unit or not model_unit or name == model_unit:
        return value
    given, wanted = _SIZES.get(name), _SIZES.get(model_unit)
    if not given or not wanted or given[0] != wanted[0]:
        detail = f"it is in {excerpt(unit)}, and the model has {model_unit}"
        raise LedgerError(Code.UNIT_MISMATCH, detail)
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise LedgerError(Code.UNIT_MISMATCH, f"only a number can be converted to {model_unit}")
    # In decimal fractions, so that 68.9 °F is 20.5 °C and not 20.500000000000004.
    absolute = (Fraction(repr(value)) + _ZEROS.get(name, 0)) * given[1]
    result = absolute / wanted[1] - _ZEROS.get(model_unit, 0)
    if abs(result) >= _MAGNITUDE_MAX:
        raise LedgerError(Code.UNIT_MISMATCH, f"it is too large in {model_unit}")
    return int(result) if isinstance(value, int) and result.denominator == 1 else float(result)


class ModelUnits:
    """The units that the models of twins give their series and properties."""

    def __init__(self) -> None:
        self._models: dict[str, str] = {}
        """The model of each twin."""
        self._parts: dict[str, dict[str, Part]] = {}
        """The parts of each model, by path."""
        self._expires_at = 0.0

    def forget(self) -> None:
        """Has every twin read again: it may have another model by now."""
        self._models.clear()
        self._parts.clear()
        self._expires_at = time.monotonic() + _REMEMBER_SECONDS

    async def unit(self, ledger: Ledger, twin_id: str, name: str) -> str:
        """Returns the unit of a series or a property; empty if there is none.

        Raises:
            LedgerError: the errors of `Twins.get`.
        """
        if time.monotonic() > self._expires_at or len(self._models) >= _TWINS_MAX:
            self.forget()
        if (model := self._models.get(twin_id)) is None:
            model = self._models[twin_id] = (await ledger.twins.get(twin_id)).model
        if not model.startswith(CHECKED_PREFIX):
            return ""
        if (parts := self._parts.get(model)) is None:
            parts = self._parts[model] = parts_by_path(model, await ledger.models.resolve(model))
        return unit_at(parts, name)

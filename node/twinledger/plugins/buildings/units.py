"""Spells the units of an IFC model so that a path takes them as they are, such as ``W.m-2.K-1``."""

import re
from collections import Counter
from typing import Any, Final

_PREFIXES: Final = {
    "EXA": "E", "PETA": "P", "TERA": "T", "GIGA": "G", "MEGA": "M", "KILO": "k", "HECTO": "h",
    "DECA": "da", None: "", "DECI": "d", "CENTI": "c", "MILLI": "m", "MICRO": "u", "NANO": "n",
    "PICO": "p", "FEMTO": "f", "ATTO": "a",
}  # fmt: skip
_SYMBOLS: Final = {
    "AMPERE": "A", "BECQUEREL": "Bq", "CANDELA": "cd", "COULOMB": "C", "CUBIC_METRE": "m",
    "DEGREE_CELSIUS": "degC", "FARAD": "F", "GRAM": "g", "GRAY": "Gy", "HENRY": "H", "HERTZ": "Hz",
    "JOULE": "J", "KELVIN": "K", "LUMEN": "lm", "LUX": "lx", "METRE": "m", "MOLE": "mol",
    "NEWTON": "N", "OHM": "Ohm", "PASCAL": "Pa", "RADIAN": "rad", "SECOND": "s", "SIEMENS": "S",
    "SIEVERT": "Sv", "SQUARE_METRE": "m", "STERADIAN": "sr", "TESLA": "T", "VOLT": "V", "WATT": "W",
    "WEBER": "Wb",
}  # fmt: skip
_POWERS: Final = {"SQUARE_METRE": 2, "CUBIC_METRE": 3}
_OTHER_KINDS: Final = {
    "WEIGHT": "MASS",
    "THERMALCONDUCTIVITY": "THERMALCONDUCTANCE",
    "SECTIONALAREAINTEGRAL": "SECTIONAREAINTEGRAL",
}
"""The measures and quantities whose kind of unit has another name."""


class Units:
    """The units of one model."""

    def __init__(self, model: Any) -> None:
        symbols: dict[str, set[str]] = {}
        for project in model.by_type("IfcProject"):
            for unit in project.UnitsInContext.Units if project.UnitsInContext else ():
                kind = "MONETARYUNIT" if unit.is_a("IfcMonetaryUnit") else unit.UnitType
                symbols.setdefault(kind, set()).add(symbol_of(unit))
        self.ambiguous: list[str] = sorted(
            kind
            for kind, unit_symbols in symbols.items()
            if len(unit_symbols) > 1 and kind != "USERDEFINED"
        )
        """The kinds for which the project has several units, so that none of them applies."""
        self._by_kind = {
            kind: min(unit_symbols)
            for kind, unit_symbols in symbols.items()
            if len(unit_symbols) == 1
        }
        self._by_measure: dict[str, tuple[str, ...]] = {"IfcTime": ()}  # a time of day

    def segment(self, measure: str, own: Any = None) -> tuple[str, ...]:
        """Returns the end of a value's path: its own unit, else the project's, else nothing."""
        if own is not None:
            return (symbol_of(own),)
        if (segment := self._by_measure.get(measure)) is None:
            symbol = self._by_kind.get(f"{_kind_of(measure)}UNIT")
            segment = self._by_measure[measure] = (symbol,) if symbol else ()
        return segment


def _kind_of(measure: str) -> str:
    kind = re.sub(r"^Ifc(Quantity|Positive|NonNegative)?|Measure$", "", measure).upper()
    return _OTHER_KINDS.get(kind, kind)


def symbol_of(unit: Any) -> str:
    """Returns the symbol of an SI unit, the name of another, or a product of their powers."""
    powers = sorted(_powers(unit).items(), key=lambda power: (power[1] < 0, power[0]))
    return (
        ".".join(
            f"{name}{'' if exponent == 1 else exponent}" for name, exponent in powers if exponent
        )
        or "1"
    )


def _powers(unit: Any) -> dict[str, int]:
    if unit.is_a("IfcSIUnit"):
        return {_PREFIXES[unit.Prefix] + _SYMBOLS[unit.Name]: _POWERS.get(unit.Name, 1)}
    if unit.is_a("IfcMonetaryUnit"):
        return {unit.Currency or "money": 1}
    if not unit.is_a("IfcDerivedUnit"):
        name = "_".join((unit.Name or "unnamed").split())
        # Exporters write FOOT, Foot and foot. But in a symbol the case counts: mW is not MW.
        return {name.lower() if re.fullmatch("[A-Z_]{4,}|[A-Z][a-z_]{3,}", name) else name: 1}
    powers = Counter[str]()
    for element in unit.Elements:
        for name, power in _powers(element.Unit).items():
            powers[name] += power * element.Exponent
    return powers


def conversions(model: Any) -> dict[tuple[str, ...], Any]:
    """Returns the size and any offset of each unit outside the SI: 0.3048 for ``("foot", "m")``."""
    sizes = [
        ((symbol_of(unit), symbol_of(factor.UnitComponent)), factor.ValueComponent.wrappedValue)
        for unit in model.by_type("IfcConversionBasedUnit")
        if (factor := unit.ConversionFactor) and factor.UnitComponent and factor.ValueComponent
    ]
    if model.schema != "IFC2X3":
        shifted = model.by_type("IfcConversionBasedUnitWithOffset")
        sizes += [
            ((symbol_of(base_unit), "offset"), base_unit.ConversionOffset or 0.0)
            for base_unit in shifted
        ]
    return dict(sorted(sizes))

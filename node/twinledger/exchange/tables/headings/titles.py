"""Reads what the titles above a table state about its units and its sensor."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from twinledger.exchange.tables.time_headers import words
from twinledger.inputs.unit_names import is_temperature, read_unit
from twinledger.ledger.patterns import lazy_pattern

_UNIT: Final = lazy_pattern(
    r"(?i)(.{0,60}?)(?<![^\W_])(?:units?|einheit|unit[eé]s?|unidad|eenheid)(?:name|symbol)?"
    r"[\s:=]+(\S.{0,25})"
)
_LEGEND: Final = lazy_pattern(r"\W{0,4}(\S{1,40}?)\s{0,40}[:=\s].{0,200}[(\[]([^][()]{1,25})[)\]]")
_SERIAL: Final = lazy_pattern(
    r"(?i)\b(?:serial(?:[ _]?n(?:umber|o|r))?|serien-?n(?:umme)?r|s/n|registration number"
    r"|(?:station|sensor|logger|device|meter)[ _]?(?:id|no|number))"
    r"[\s.:=#]{1,40}([\w-]{0,20}\d[\w-]{0,30})"
)


def stated_serial(titles: Sequence[str]) -> str:
    """Returns the first serial number in some titles; empty if none."""
    match = _SERIAL.search("\n".join(titles))
    return match[1] if match else ""


def stated_units(titles: Sequence[str], headers: Mapping[int, str]) -> dict[int, str]:
    """Returns the known units that titles give to some columns of numbers, where they agree."""
    units: dict[int, set[str]] = {}
    for index, unit in _statements(titles, {words(it): i for i, it in headers.items() if it}):
        units.setdefault(index, set()).add(unit)
    return {i: min(it) for i, it in units.items() if len({*map(read_unit, it)}) == 1}


def _statements(titles: Sequence[str], columns: Mapping[str, int]) -> Iterator[tuple[int, str]]:
    temperatures = [index for name, index in columns.items() if name.startswith("temp")]
    for above, title in zip(["", *titles], titles, strict=False):
        if (match := _UNIT.fullmatch(title)) and read_unit(unit := match[2]):
            subject = words(match[1]) or words(above)
            if subject in columns:
                yield columns[subject], unit
            elif len(columns) == 1 and words(match[1]) in (
                "",
                "ts",
                "data",
                "value",
                "measurement",
            ):
                yield from ((each, unit) for each in columns.values())
            elif is_temperature(unit):
                yield from ((each, unit) for each in temperatures)
        elif (
            (match := _LEGEND.fullmatch(title))
            and words(match[1]) in columns
            and match[2][1:]
            and read_unit(match[2])
        ):
            yield columns[words(match[1])], match[2]

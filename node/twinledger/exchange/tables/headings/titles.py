"""Reads what the titles above a table state about its units and its sensor."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from twinledger.exchange.tables.time_headers import words
from twinledger.inputs.headers import OR, is_mere_word, may_be_label, unit_in
from twinledger.inputs.temperatures import Mark
from twinledger.inputs.unit_names import bare_symbol, is_temperature, read_unit
from twinledger.inputs.units import conversion
from twinledger.ledger.patterns import lazy_pattern

_UNIT: Final = lazy_pattern(
    r"(?i)(.{0,60}?)(?<![^\W_])(?:units?|einheit|unit[eé]s?|unidad|eenheid|scale(?=\W+[CFK]))"
    r"(?:name|symbol)?"
    r"(?:\s{0,40}[:=]\s{0,40}|\s{1,40}(?=\S\S))(\S.{0,25})"
)
"""A lone letter needs a colon, or "Air handling unit F" would be in Fahrenheit."""
_OF_ALL: Final = ("", "ts", "data", "value", "measurement")
_OF_READINGS: Final = lazy_pattern(
    r"(?i)(?=\D{1,100}$).*(\b(values|readings|data|\w*werte|angaben|valeurs|valores|temp\w*)\b|°)"
)
"""Matches "All values in kWh", but not a fact with its number, such as "Height (ft): 12"."""
_SCALE: Final = lazy_pattern(r"(?i)fahrenheit|celsius|\w\w+\)$")
_TEMPERATURE: Final = lazy_pattern(r"temp|dew ?point|taupunkt")
_NAME: Final = lazy_pattern(
    r"(?im)^\W{0,4}(?:station|sensor|logger|device|meter|site|location)(?:[ _]?name)?"
    r" ?[:=] ?(\w.{0,39})"
)
_LEGEND: Final = lazy_pattern(r"\W{0,4}(\S{1,40}?)\s{0,40}[:=\s].{0,200}[(\[]([^][()]{1,25})[)\]]")
_SETTING: Final = lazy_pattern(r"([^:=]{1,40})[:=] {0,9}(\S{2,12})")
_SERIAL: Final = lazy_pattern(
    r"(?i)\b(?:serial(?:[ _]?n(?:umber|o|r))?|serien-?n(?:umme)?r|s/n|registration number"
    r"|(?:station|sensor|logger|device|meter)[ _]?(?:id|no|number))"
    r"[\s.:=#]{1,40}([\w-]{0,20}\d[\w-]{0,30})"
)


def stated_sensor(titles: Sequence[str]) -> str:
    """Returns the serial numbers and the names of sensors in some titles; empty if none."""
    text = "\n".join(titles)
    return " ".join(dict.fromkeys([*_SERIAL.findall(text), *_NAME.findall(text)]))


def unit_titles(titles: Sequence[str]) -> list[str]:
    """Returns the titles that state a known unit, other than one of time."""
    matches = filter(None, map(_UNIT.fullmatch, titles))
    return [it[0] for it in matches if read_unit(it[2]) and not conversion(it[2], "second")]


def possible_units(titles: Sequence[str]) -> str:
    """Returns the units that the titles may mean for any column, marked as uncertain.

    A model with another unit of the same quantity refuses such values until --unit decides.
    """
    units = [match[2] for it in unit_titles(titles) if (match := _UNIT.fullmatch(it))]
    units += filter(_is_only_unit, titles)
    for title in filter(_OF_READINGS.match, titles):
        named = unit_in(title).split(OR)
        units += (it for it in named if not may_be_label(it) or _SCALE.search(it))
    symbols = {read_unit(it): bare_symbol(it) for it in units if read_unit(it)}
    return OR.join(f"{Mark.LABEL}{{{each}}}" for each in symbols.values())


def _is_only_unit(title: str) -> bool:
    """A name such as "Meter" or "Bar" is rather that of a device or a room."""
    is_name = title.isalpha() and title.istitle() and title not in ("Wh", "Hz", "Pa")
    return bool(title[1:] and not is_name and read_unit(title) and not conversion(title, "second"))


def or_possible(unit: str, possible: str, *, own: str) -> str:
    """Adds `possible_units` to a unit, unless the column's own one is sure or of their kind."""
    if own and (not may_be_label(own) or (is_mere_word(own) and Mark.LABEL not in own)):
        return unit
    others = (it for it in possible.split(OR) if not (own and conversion(own, it)))
    return OR.join(filter(None, (unit, *others)))


def stated_units(titles: Sequence[str], headers: Mapping[int, str]) -> dict[int, tuple[str, str]]:
    """Returns for some columns of numbers the unit that the titles agree on, and one such title."""
    units: dict[int, dict[str | None, tuple[str, str]]] = {}
    columns = {words(header) or str(index): index for index, header in headers.items()}
    for indexes, unit, title in _statements(titles, columns):
        for each in indexes:
            units.setdefault(each, {})[read_unit(unit)] = unit, title
    return {index: min(each.values()) for index, each in units.items() if len(each) == 1}


def _statements(
    titles: Sequence[str], columns: Mapping[str, int]
) -> Iterator[tuple[list[int], str, str]]:
    temperatures = [index for name, index in columns.items() if _TEMPERATURE.search(name)]
    for above, title in zip(["", *titles], titles, strict=False):
        if unit_titles([title]) and (match := _UNIT.fullmatch(title)):
            subject, unit = words(match[1]), match[2]
            if (own := subject or words(above)) in columns:
                yield [columns[own]], unit, title
            elif len(columns) == 1 and subject in _OF_ALL:
                yield [*columns.values()], unit, title
            elif is_temperature(unit) and (subject in _OF_ALL or subject.startswith("temp")):
                yield temperatures, unit, title
        elif _is_only_unit(title) and len(columns) == 1:
            yield [*columns.values()], title, title
        elif (
            (match := _LEGEND.fullmatch(title) or _SETTING.fullmatch(title))
            and match[2][1:]
            and read_unit(match[2])
        ):
            yield [columns[it] for it in [words(match[1])] if it in columns], match[2], title

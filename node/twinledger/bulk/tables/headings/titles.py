"""Reads what the titles above a table state about its units and its sensor."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from twinledger.bulk.tables.time_headers import words
from twinledger.core.inputs.dtdl_units import units_by_type
from twinledger.core.inputs.headers import OR, is_mere_word, may_be_label, of_title, unit_like
from twinledger.core.inputs.temperatures import Mark
from twinledger.core.inputs.unit_names import bare_symbol, is_temperature, read_unit, unescaped
from twinledger.core.inputs.units import conversion, is_same_quantity
from twinledger.core.ledger.patterns import lazy_pattern

_UNIT: Final = lazy_pattern(
    r"(?i)(.{0,60}?)(?<![^\W_])(?:units?|einheit|unit[eé]s?|unidad|eenheid|scale(?=\W+[CFK]))"
    r"(?:name|symbol)?"
    r"(?:\s{0,40}[:=]\s{0,40}|\s{1,40}(?=\S\S))(\S.{0,25})"
)
"""A lone letter needs a colon. Otherwise "Air handling unit F" would be in Fahrenheit."""
_OF_ALL: Final = ("", "ts", "data", "value", "measurement")
_TITLE_MAX: Final = 300
_WORD: Final = lazy_pattern(
    r"(?i)(?:(?:deg(?:rees?|\.)?|grad|°) (?=[CFK]\b|cel|fahr)|cubic |square )?"
    r"[^\s,;:=()[\]\"-]+(?: per (?:second|minute|hour))?"
)
_AFTER_AMOUNT: Final = lazy_pattern(r"(?i)(\d(?<!\b20\d\d)[ -]?|[:=] ?[-+\d.,]+ ?[(\[]?|\bper )$")
_BEFORE_AMOUNT: Final = lazy_pattern(r"[)\]]? ?([:=] ?[-+]?\d|[-+]?(?!20\d\d$)\d[\d.,]*$)")
"""These two find a fact with its own number, such as "Height (ft): 12"."""
_ANNOUNCES: Final = lazy_pattern(
    r"(?i)(\b[ie]n (\S{1,12} (and|or|und|oder) )?|[(\[]|\bunits ?[:=].*)$"
)
_END_OF_PHRASE: Final = lazy_pattern(r"\s*(?:$|[^\w\s]|(?:and|or|und|oder)\b)")
_EVERYDAY: Final = lazy_pattern(r"(?i:meters?|bars?|in|var|turns?|bits?|mile|foot|mi|ha)|[A-Z]{2}")
_OF_CLOCK: Final = lazy_pattern(r"(?i)\b(time|zeit|interval|sampl|period|elapsed)")
_SCALE: Final = lazy_pattern(r"(?i)fahrenheit|celsius")
_OF_COLUMN: Final = lazy_pattern(r"(.{1,60}?)(?: in | ?[(\[])([^][()]{2,25}|[a-z%])[)\]]?")
_PROSE: Final = lazy_pattern(r"\W*\w+ \w")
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


class _Statement(NamedTuple):
    columns: list[int]
    unit: str
    title: str
    is_named: bool = False
    """Whether the title is about one column, which it names."""


def stated_sensor(titles: Sequence[str]) -> str:
    """Returns the serial numbers and the names of sensors in some titles; empty if none."""
    text = "\n".join(titles)
    return " ".join(dict.fromkeys([*_SERIAL.findall(text), *_NAME.findall(text)]))


def unit_titles(titles: Sequence[str]) -> list[str]:
    """Returns the titles that state a known unit, other than one of time."""
    matches = filter(None, map(_UNIT.fullmatch, titles))
    return [
        match[0] for match in matches if read_unit(match[2]) and not conversion(match[2], "second")
    ]


def is_general(name: str) -> bool:
    """Returns whether a name in lower case, such as "pressure", may stand for any column."""
    return name in {*map(str.lower, units_by_type(extended=True)), "temp", "temperatur", *_OF_ALL}


def possible_units(titles: Sequence[str], headers: Mapping[int, str]) -> str:
    """Returns the units that the titles may mean for any column, marked as uncertain.

    A model with another unit of the same quantity refuses such values until --unit decides.
    A title about one of `headers` does not count, unless that is a quantity such as Pressure,
    or a part of another header.
    """
    names = {unit: words(headers[unit]) for unit in stated_units(titles, headers, only_named=True)}
    text = "".join(f" {words(header)} " for header in headers.values()) if names else ""
    own = {i for i, name in names.items() if not is_general(name) and text.count(f" {name} ") == 1}
    placed = {
        statement.title
        for statement in _statements(titles, headers)
        if statement.is_named and own & {*statement.columns}
    }
    titles = [title for title in titles if title not in placed]
    stated = (match[2] for match in map(_UNIT.fullmatch, titles) if match and unit_like(match[2]))
    units = [unit for unit in stated if not conversion(unit_like(unit), "second")]
    units += filter(_is_only_unit, titles)
    units += (unit for title in titles for unit in _mentioned_units(unescaped(title[:_TITLE_MAX])))
    symbols = {read_unit(unit) or unit: bare_symbol(unit) for unit in units}
    return OR.join(map(of_title, symbols.values()))


def _mentioned_units(title: str) -> Iterator[str]:
    for match in _WORD.finditer(title):
        word = match[0].replace(". ", " ").rstrip(".")
        before = title[: match.start()]
        units = [word] if read_unit(word) else word.split("/")
        if not all(map(unit_like, units)):
            continue
        if _AFTER_AMOUNT.search(before) or _BEFORE_AMOUNT.match(title, match.end()):
            continue
        is_announced = _ANNOUNCES.search(before)
        ends_phrase = _END_OF_PHRASE.match(title, match.end())
        for unit in units:
            if conversion(unit_like(unit), "second"):
                is_meant = is_announced and word == unit != "s" and not _OF_CLOCK.search(title)
            elif len(unit) == 1 and unit.isupper():  # "Tank (F)" has a label
                is_meant = is_announced and ends_phrase and before[-1] != "("
            else:
                is_plain = _is_only_unit(unit) and not _EVERYDAY.fullmatch(unit)
                is_meant = is_plain or bool(_SCALE.search(unit) or (is_announced and ends_phrase))
            if is_meant:
                yield unit


def _is_only_unit(title: str) -> bool:
    """A name such as "Meter" or "Bar" is rather that of a device or a room."""
    is_name = title.isalpha() and title.istitle() and title not in ("Wh", "Hz", "Pa")
    unit = unit_like(title) if title[3:] else read_unit(title)  # ATM and pad are words
    return bool(title[1:] and not is_name and unit and not conversion(unit, "second"))


def or_possible(unit: str, *possible: str, own: str) -> str:
    """Adds `possible_units` to a unit, unless the column's own one is sure or of their kind."""
    if own and (not may_be_label(own) or (is_mere_word(own) and Mark.LABEL not in own)):
        return unit
    distinct = {
        read_unit(part) or part.lower(): part
        for units_text in possible
        for part in units_text.split(OR)
    }
    others = (unit for unit in distinct.values() if not is_same_quantity(own, unit))
    return OR.join(filter(None, (unit, *others)))


def stated_units(
    titles: Sequence[str], headers: Mapping[int, str], *, only_named: bool = False
) -> dict[int, tuple[str, str]]:
    """Returns for some columns of numbers the unit that the titles agree on, and one such title."""
    units: dict[int, dict[str | None, tuple[str, str]]] = {}
    for indexes, unit, title, is_named in _statements(titles, headers):
        for column in indexes if is_named or not only_named else ():
            units.setdefault(column, {})[read_unit(unit)] = unit, title
    return {
        index: min(column_units.values())
        for index, column_units in units.items()
        if len(column_units) == 1
    }


def _statements(titles: Sequence[str], headers: Mapping[int, str]) -> Iterator[_Statement]:
    columns = {words(header) or str(index): index for index, header in headers.items()}
    temperatures = [index for name, index in columns.items() if _TEMPERATURE.search(name)]
    for above, title in zip(["", *titles], titles, strict=False):
        if unit_titles([title]) and (match := _UNIT.fullmatch(title)):
            subject = words(match[1])
            unit = match[2]
            if (own := subject or words(above)) in columns:
                yield _Statement([columns[own]], unit, title, is_named=True)
            elif len(columns) == 1 and subject in _OF_ALL:
                yield _Statement([*columns.values()], unit, title)
            elif is_temperature(unit) and (subject in _OF_ALL or subject.startswith("temp")):
                yield _Statement(temperatures, unit, title)
        elif _is_only_unit(title) and read_unit(title) and len(columns) == 1:
            yield _Statement([*columns.values()], title, title)
        elif (
            (match := _OF_COLUMN.fullmatch(title))
            and words(match[1]) in columns
            and read_unit(match[2])
            and match[2] not in ("s", "min")
        ):
            yield _Statement([columns[words(match[1])]], match[2], title, is_named=True)
        elif (
            (match := _LEGEND.fullmatch(title) or _SETTING.fullmatch(title))
            and match[2][1:]
            and read_unit(match[2])
        ):
            named = [columns[name] for name in [words(match[1])] if name in columns]
            yield _Statement(named, match[2], title, is_named=not _PROSE.match(title))

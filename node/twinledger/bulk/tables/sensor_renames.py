"""Renames all series of a sensor, as in --rename 'north *=*', and lists their former names.

A source that gains a second sensor needs an option such as --combine apart, which also renames the
series of the first.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import compress, islice, pairwise, product
from pathlib import PurePath
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.records import NO_AFFIXES, Affixes, Note, Origin, Record, SampleRun
from twinledger.bulk.tables.asking.inquiries import Reader
from twinledger.bulk.tables.combining import table_label
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.sensors import VALUE
from twinledger.bulk.tables.table import quoted
from twinledger.bulk.tables.time_headers import words
from twinledger.core.ledger.errors import Code, LedgerError

_FORMS_MAX: Final = 32
_Sensor: TypeAlias = tuple[tuple[str, str], ...]


class _Names(NamedTuple):
    """A series' final name and those that `SampleRun` describes. `pattern` has renamed it."""

    series: str
    affixes: Affixes
    former: tuple[Affixes, ...] = ()
    fuller: tuple[tuple[str, Affixes], ...] = ()
    with_sensor: Affixes | None = None
    pattern: str = ""


class _Span(NamedTuple):
    first_us: int
    last_us: int
    owner: str


class SensorRenames:
    """Applies the values of --rename that have a star, to all sources of one reading."""

    def __init__(self) -> None:
        self._is_used: dict[str, bool] = {}
        self._spans: dict[tuple[str, str], dict[str, _Span]] = {}

    def applied(self, path: str, read: Reader, mapping: TableMapping) -> Iterator[Record]:
        """Yields the records of one source. `path` is empty if it has no name."""
        rules = mapping.sensor_renames()
        self._is_used = dict.fromkeys(rules, False) | self._is_used
        names_of = lru_cache(65_536)(_Namer(path, mapping).names)
        for run in read(mapping.without_sensor_renames()):
            if type(run) is SampleRun and not run.is_from_ledger:
                names = names_of(run.file, run.series, run.affixes, run.sensor, run.origin)
                run.series, run.affixes, run.former_affixes, run.fuller_names = names[:4]
                run.sensor_affixes, pattern = names.with_sensor, names.pattern
                self._is_used[pattern] = True
                is_by_file = mapping.combine == "apart" and "" not in dict(run.sensor)
                if (rules or is_by_file) and run.times_us:
                    owner = pattern or (path if is_by_file else "")
                    spans = self._spans.setdefault((run.twin, run.series), {})
                    times_us = [*run.times_us, *spans.get(owner, ())[:2]]
                    spans[owner] = _Span(min(times_us), max(times_us), owner)
            yield run

    def end(self) -> Iterator[Note]:
        """Names unused patterns. Raises BAD_REQUEST if sensors of one period would share a name."""
        for (_, series), spans in self._spans.items():
            for earlier, later in pairwise(sorted(spans.values())):
                if later.first_us < earlier.last_us or "" in spans:
                    both = " and ".join(quoted(span.owner or series) for span in (earlier, later))
                    detail = (
                        f"the import would mix {both} in the series {quoted(series)}: give them"
                        " different names, or import each on its own if they are of one sensor"
                    )
                    raise LedgerError(Code.BAD_REQUEST, detail)
        for pattern in (key for key, is_used in self._is_used.items() if not is_used):
            yield Note(f"there are no series to rename that are called {quoted(pattern)}")


class _Namer:
    """Names the series of one source."""

    def __init__(self, path: str, mapping: TableMapping) -> None:
        self._path = path
        self._mapping = mapping
        self._rules = mapping.sensor_renames()
        self._taken = {*map(str, self._rules.values())}
        self._former = lru_cache(4096)(self._shorter)
        self._by_table = lru_cache(4096)(self._with_table)

    def names(
        self, file: str, series: str, affixes: Affixes, sensor: _Sensor, origin: Origin
    ) -> _Names:
        """A sensor that comes alone gets the names that the renames give it beside the others."""
        bare = affixes.inside(series)
        combine = self._mapping.combine
        own, by_table = self._by_table(file, affixes, sensor, origin)
        forms = [form for base in by_table for form in (*_with_sensor(base, bare, sensor), base)]
        forms = [own] if combine == "join" else forms
        for form in forms if self._rules else ():
            if new := self._rules.get(str(form)):
                return _Names(form.exchanged(form.around(bare), new), form, pattern=str(form))
        with_sensor = None if combine else _of_only_sensor(own, bare, sensor, origin)
        if self._rules and str(own) in self._taken and combine != "join":
            fallback = by_table[0] if combine else own
            own = with_sensor or (*_with_sensor(own, bare, sensor), fallback)[0]
            with_sensor = None
        named = ((form.around(bare), form) for form in forms if form not in (own, affixes))
        fuller = tuple(candidate for candidate in named if candidate[0] not in origin.headers)
        return _Names(own.around(bare), own, self._former(own), fuller, with_sensor)

    def _with_table(
        self, file: str, affixes: Affixes, sensor: _Sensor, origin: Origin
    ) -> tuple[Affixes, list[Affixes]]:
        """Returns the affixes to use, and all with serial number, file or sheet, fullest first."""
        serial = dict(sensor).get("", "")
        label = origin.label
        is_loose = file == self._path or file.startswith(f"{self._path}, sheet ")
        if is_loose and file != "<stdin>":
            label = table_label(PurePath(self._path).name, has_serial=bool(serial))
        texts = [
            text and text + end for text, end in ((serial, "/"), (label, " "), (origin.sheet, " "))
        ]
        rest = affixes.before
        choices = list[tuple[str, ...]]()
        for text in texts:
            is_there = rest[:1] == (text,)
            choices.append((text,) if is_there or not text else (text, ""))
            rest = rest[is_there:]
        forms = [
            affixes._replace(before=(*filter(None, prefixes), *rest))
            for prefixes in product(*choices)
        ]
        if self._mapping.combine == "apart" and is_loose and label and rest == affixes.before:
            return forms[0] if self._mapping.sheet else affixes.with_prefix(texts[1]), forms
        return affixes, forms

    def _shorter(self, affixes: Affixes) -> tuple[Affixes, ...]:
        """Returns the affixes without some of their texts, and what the renames make of these."""
        before, after = affixes.before, affixes.after
        choices = islice(product((True, False), repeat=len(before)), _FORMS_MAX)
        forms = [
            Affixes((*compress(before, choice),), end) for choice in choices for end in (after, "")
        ]
        forms += [
            NO_AFFIXES,
            *(self._rules[text] for text in map(str, forms) if text in self._rules),
        ]
        return tuple({str(form): form for form in forms if str(form) != str(affixes)}.values())


def _of_only_sensor(affixes: Affixes, bare: str, sensor: _Sensor, origin: Origin) -> Affixes | None:
    """Returns the affixes that would show whose series it is, if the table says so elsewhere."""
    if not origin.names_sensor and (origin.rows_name_sensors or not sensor):
        return None
    if serial := dict(sensor).get(""):  # a column such as Site may be the same for many
        affixes = affixes.with_prefix(f"{serial}/")
    return (*_with_sensor(affixes, bare, sensor), affixes)[0]


def _with_sensor(affixes: Affixes, bare: str, sensor: _Sensor) -> list[Affixes]:
    """Returns the affixes with all names of a table's only sensor, and with each of them."""
    cells = [f"{name}/" for header, name in sensor[:_FORMS_MAX] if header]
    return [
        affixes._replace(
            before=(*affixes.before, *prefixes),
            groups=affixes.groups + len(prefixes),
            implied=bare if VALUE.fullmatch(words(bare)) else "",
        )
        for prefixes in (cells, *([cell] for cell in cells if cells[1:]))
        if prefixes
    ]

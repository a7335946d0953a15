"""Renames all series of a sensor, as in --rename 'north *=*', and lists their former names.

A source that gains a second sensor needs an option such as --combine apart, which also renames the
series of the first.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import compress, islice, pairwise, product
from pathlib import PurePath
from typing import Final, NamedTuple

from twinledger.exchange.records import NO_AFFIXES, Affixes, Note, Record, SampleRun
from twinledger.exchange.tables.asking.inquiries import Reader
from twinledger.exchange.tables.combining import table_label
from twinledger.exchange.tables.mapping import ALL_SHEETS, TableMapping
from twinledger.exchange.tables.samples.sensors import VALUE
from twinledger.exchange.tables.table import quoted
from twinledger.exchange.tables.time_headers import words
from twinledger.ledger.errors import Code, LedgerError

_FORMS_MAX: Final = 32


class _Names(NamedTuple):
    """A series' final name and those that `SampleRun` describes. `pattern` has renamed it."""

    series: str
    affixes: Affixes
    former: tuple[Affixes, ...] = ()
    fuller: tuple[tuple[str, Affixes], ...] = ()
    pattern: str = ""


class _Span(NamedTuple):
    first_us: int
    last_us: int
    pattern: str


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
                names = names_of(run.file, run.series, run.affixes, run.sensor)
                run.series, run.affixes, run.former_affixes, run.fuller_names, pattern = names
                if rules and run.times_us:
                    self._is_used[pattern] = True
                    spans = self._spans.setdefault((run.twin, run.series), {})
                    times_us = [*run.times_us, *spans.get(pattern, ())[:2]]
                    spans[pattern] = _Span(min(times_us), max(times_us), pattern)
            yield run

    def end(self) -> Iterator[Note]:
        """Names unused patterns. Raises BAD_REQUEST if sensors of one period would share a name."""
        for (_, series), spans in self._spans.items():
            for earlier, later in pairwise(sorted(spans.values())):
                if later.first_us < earlier.last_us or "" in spans:
                    both = " and ".join(quoted(it.pattern or series) for it in (earlier, later))
                    detail = f"--rename would mix {both} in the series {quoted(series)}"
                    raise LedgerError(Code.BAD_REQUEST, detail)
        for pattern in (key for key, is_used in self._is_used.items() if not is_used):
            yield Note(f"there are no series to rename that are called {quoted(pattern)}")


class _Namer:
    """Names the series of one source."""

    def __init__(self, path: str, mapping: TableMapping) -> None:
        self._path, self._mapping, self._rules = path, mapping, mapping.sensor_renames()
        self._taken = {*map(str, self._rules.values())}
        self._former = lru_cache(4096)(self._shorter)
        self._label = lru_cache(table_label)

    def names(
        self, file: str, series: str, affixes: Affixes, sensor: tuple[tuple[str, str], ...]
    ) -> _Names:
        """A sensor that comes alone gets the names that the renames give it beside the others."""
        bare, is_joined = affixes.inside(series), self._mapping.combine == "join"
        by_sensor = [] if is_joined else _with_sensor(affixes, bare, sensor)
        by_table = [] if is_joined else self._with_table(affixes, file, sensor)
        for form in (*by_sensor, *by_table, affixes) if self._rules else ():
            if new := self._rules.get(str(form)):
                return _Names(form.exchanged(form.around(bare), new), form, pattern=str(form))
        fuller = tuple((it.around(bare), it) for it in (*by_sensor, *by_table))
        if self._rules and str(affixes) in self._taken:
            affixes = (*(by_table if self._mapping.combine else ()), *by_sensor, affixes)[0]
        return _Names(affixes.around(bare), affixes, self._former(affixes), fuller)

    def _with_table(
        self, affixes: Affixes, file: str, sensor: tuple[tuple[str, str], ...]
    ) -> list[Affixes]:
        """Returns the affixes as under --sheet '*', and as in a folder."""
        has_serial = "" in dict(sensor)
        start = int(has_serial and bool(self._mapping.combine))
        is_alone = self._path and (file == self._path or file.startswith(f"{self._path}, sheet "))
        forms = []
        if (sheet := self._mapping.sheet) not in (None, ALL_SHEETS):
            forms.append(affixes.with_prefix(f"{sheet} ", start + (not is_alone)))
        if is_alone and (label := self._label(PurePath(self._path).name, has_serial=has_serial)):
            forms += [it.with_prefix(f"{label} ", start) for it in (*forms, affixes)]
        return forms

    def _shorter(self, affixes: Affixes) -> tuple[Affixes, ...]:
        """Returns the affixes without some of their texts, and what the renames make of these."""
        before, after = affixes.before, affixes.after
        choices = islice(product((True, False), repeat=len(before)), _FORMS_MAX)
        forms = [Affixes((*compress(before, it),), end) for it in choices for end in (after, "")]
        forms += [NO_AFFIXES, *(self._rules[it] for it in map(str, forms) if it in self._rules)]
        return tuple({str(it): it for it in forms if str(it) != str(affixes)}.values())


def _with_sensor(affixes: Affixes, bare: str, sensor: tuple[tuple[str, str], ...]) -> list[Affixes]:
    """Returns the affixes with all names of a table's only sensor, and with each of them."""
    cells = [f"{name}/" for header, name in sensor[:_FORMS_MAX] if header]
    forms = [
        affixes._replace(
            before=(*affixes.before, *each),
            groups=affixes.groups + len(each),
            implied=bare if VALUE.fullmatch(words(bare)) else "",
        )
        for each in (cells, *([it] for it in cells if cells[1:]))
        if each
    ]
    serials = (f"{name}/" for header, name in sensor if not header)
    return forms + [affixes.with_prefix(it) for it in serials if it not in affixes.before]

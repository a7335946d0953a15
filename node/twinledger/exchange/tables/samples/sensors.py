"""Tells the columns that say whose reading a row is from those that hold states or remarks.

Taking a sensor's name for a state would mix several sensors in one series. So the whole table is
surveyed, and whatever it does not prove is asked.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice, repeat
from typing import Final

from twinledger.exchange.questions import Doubts, FileAnswer
from twinledger.exchange.tables.cells import GAPS_AMONG_NUMBERS, written
from twinledger.exchange.tables.columns import Columns
from twinledger.exchange.tables.headings.shapes import DIGITS, NUMBER, WORD, form_of
from twinledger.exchange.tables.mapping import TableMapping
from twinledger.exchange.tables.table import Block, Table
from twinledger.exchange.tables.time_headers import words
from twinledger.inputs.digits import SAMPLE_CODE
from twinledger.inputs.numerals import numeral_of
from twinledger.inputs.unit_names import read_unit
from twinledger.inputs.values import BOOLEANS
from twinledger.ledger.patterns import lazy_pattern

# These match the `words` of a header.
VALUE: Final = lazy_pattern(
    r"(data |measured |measurement |result |sample )?(values?|val|reading|result|measurement|state"
    r"|(mess)?wert|valeur|valor|valore|waarde|varde|wartosc|hodnota|deger|arvo)"
)
_ID: Final = r"(id|no|nr|num|number|nummer|name|code|ref|reference|serial|identifier)"
_QUANTITY: Final = lazy_pattern(
    r"(parameter|param|parametre|parametro|metric|variable|var|field|measure|quantity|pollutant"
    rf"|polluant|element|entity|signal|messgrosse|grandeur|datatype|characteristic)( ?{_ID})?"
)
_SENSOR: Final = (
    r"(sensor|tag|channel|device|meter|asset|kanal|gerat|zahler|messstelle|messpunkt|stations?|stn"
    r"|site|logger|probe|node|port|chamber|location|room|raum|zone|region|area|plant|building|well"
    r"|inverter|turbine|machine|pump|line|host|point|serial|mpan|mprn|nmi|mac|subject|patient|ort"
    r"|standort|capteur|compteur|estacion|stazione|city|country|depth|height|phase|register)"
)
_NAMING: Final = lazy_pattern(rf"(.* )?({_SENSOR}( ?{_ID})?|id|name|identifier)|source")
_NUMBERING: Final = lazy_pattern(
    rf"(.* )?{_SENSOR} ?{_ID}|id|sensor|tag|channel|device|kanal|gerat|messstelle|station|stn|site"
    r"|serial( number)?|mpan|mprn|nmi"
)
"""Numbers below these are names. Those below "room" or "depth" may be readings."""
STATE: Final = lazy_pattern(
    r"\b(\w*(status|state|flags?|zustand|modus)|etat|estado|mode|alarms?|alert|events?|errors?|fault"
    r"|warning|msg|message|comments?|remarks?|notes?|bemerkung|kommentar|dir|direction|weather|trend"
    r"|conditions?|summary|icon|quality|qual|qualifiers?|q[acf]|cd|grade|approval|symbol|weekday"
    r"|file ?name|tariff?|health)\b"
)
_STATE_CELL: Final = lazy_pattern(
    r"(?i)on|off|ein|aus|open(ed)?|closed?|yes|no|ja|nein|y|ok|normal|alarm|error|fault|idle|auto"
    r"|manual|run(ning)?|stop(ped)?|standby|(in)?active|logged|calm|[nsewo]{1,3}|\W+"
    r"|(mon|tues?|wed(nes)?|thu(rs)?|fri|sat(ur)?|sun)(day)?"
)
_TIMES_KEPT: Final = 100_000
_CELLS_KEPT: Final = 1_000_000
_MANY_VALUES: Final = 4
_ROWS_MIN: Final = 20
"""Fewer rows show no pattern."""


@dataclass(slots=True)
class Sensors:
    """The columns that tell a table's sensors apart.

    Attributes:
        columns: Those that do, or may.
        is_certain: Whether the table proves it.
        is_needed: Whether rows of one time differ in them, so that they cannot be values.
        are_numbers: Whether none of them holds texts.
        constant: The name in each column that names one and the same sensor in all rows.
    """

    columns: list[int] = field(default_factory=list)
    is_certain: bool = False
    is_needed: bool = False
    are_numbers: bool = False
    constant: dict[int, str] = field(default_factory=dict)


class _Survey:
    """How some columns change from row to row, within the series that other columns name."""

    def __init__(
        self, table: Table, columns: list[int], times: Sequence[int], keys: list[int]
    ) -> None:
        self._columns = columns
        self.rows = 0
        self.changes: Counter[int] = Counter()
        self.clashes: Counter[int] = Counter()
        """How often a column differs from that of the first row of the same time."""
        self._labels: Counter[tuple[Hashable, ...]] = Counter()
        last: dict[Hashable, tuple[Hashable, ...]] = {}
        at_time: dict[Hashable, tuple[Hashable, ...]] = {}
        kept = min(_TIMES_KEPT, _CELLS_KEPT // len(columns))
        for block in table.blocks():
            for labels, time, key in zip(
                *(_cells(block, it) for it in (columns, times, keys)), strict=False
            ):
                if time[0] == "":
                    continue
                self.rows += 1
                if len(self._labels) < kept or labels in self._labels:
                    self._labels[labels] += 1
                if (other := last.get(key, labels)) != labels:
                    self.changes.update(self._differing(labels, other))
                if len(last) < _CELLS_KEPT:
                    last[key] = labels
                if (other := at_time.get((key, time), labels)) != labels:
                    self.clashes.update(self._differing(labels, other))
                elif len(at_time) < kept:
                    at_time[key, time] = labels
        self._times = len(at_time)

    def _differing(self, one: Sequence[Hashable], other: Sequence[Hashable]) -> list[int]:
        return [i for i, a, b in zip(self._columns, one, other, strict=True) if a != b]

    def texts(self, column: int) -> Counter[str]:
        """Returns how often a column has each text; a gap is the empty one."""
        place, counts = self._columns.index(column), Counter[str]()
        for labels, count in self._labels.items():
            text = written(labels[place])
            counts["" if text.lower() in GAPS_AMONG_NUMBERS else text] += count
        return counts

    def shares_times(self, column: int) -> bool:
        """Returns whether a column tells rows of one time apart, too often for autumn's hour."""
        return 4 * self.clashes[column] > self._times

    def independent(self, columns: list[int]) -> list[int]:
        """Drops the columns that the ones before them determine, as an id does a name."""
        chosen: list[int] = []
        count = 0
        for column in columns:
            places = list(map(self._columns.index, [*chosen, column]))
            if (more := len({tuple(it[i] for i in places) for it in self._labels})) > count:
                chosen, count = [*chosen, column], more
        return chosen


def _cells(block: Block, columns: Sequence[int]) -> Iterator[tuple[Hashable, ...]]:
    return zip(*(block.columns[each] for each in columns), strict=True) if columns else repeat(())


def _is_label(cell: str) -> bool:
    """Returns whether a cell is a text, and no reading such as true or 12 bar."""
    if (form := form_of(cell)) == DIGITS:
        numeral = numeral_of(cell)
        return not (numeral and (read_unit(numeral.unit) or " " in cell))
    return (
        form == WORD and cell.lower() not in BOOLEANS and not cell.startswith(("<", ">", "[", "{"))
    )


class _Role(Enum):
    VALUE = auto()
    ONE_NAME = auto()
    SENSOR = auto()
    """Its header says so, and it tells rows of one time apart."""
    LIKELY = auto()
    """Only its header says so."""
    POSSIBLE = auto()
    LAST_RESORT = auto()
    """It looks like a state, but tells rows of one time apart."""


class SensorSearch:
    """Looks among a table's columns of values for those that name sensors."""

    def __init__(
        self, table: Table, columns: Columns, values: list[int], *, is_chosen: bool
    ) -> None:
        """With `is_chosen`, the series have their names, so only a column that changes matters."""
        self._table, self._columns = table, columns
        self._headers = headers = {
            it: words(table.header[it]) for it in values if columns.cells(it)
        }
        self._texts = set(columns.mostly(_is_label, headers))
        self._measured = len(headers) - len(self._texts)
        self._ids = {
            index
            for index, header in headers.items()
            if _NUMBERING.fullmatch(header) or _QUANTITY.fullmatch(header)
            if all(map(str.isalnum, columns.cells(index)))
        }
        plain = {index for index, header in headers.items() if VALUE.fullmatch(header)}
        self._texts -= set() if self._measured else plain
        self._lacks_name = not is_chosen and bool(plain - self._texts)

    def find(
        self, first: Block, times: list[int], keys: list[int], declared: set[int | None]
    ) -> Sensors:
        """Takes the columns that name series already, and those that options declare as values."""
        candidates = (self._texts | self._ids) - declared
        if 4 * len({*_cells(first, times + keys)}) < 3 * len(first.lines):
            rest = (it for it in self._headers if it not in candidates and it not in declared)
            places = (it for it in rest if _tells_apart(first, times + keys, it))
            candidates.update(islice(places, 1))
        if not candidates or len(self._headers) == 1:
            return Sensors()
        survey = _Survey(self._table, sorted(candidates), times, keys)
        roles: defaultdict[_Role, list[int]] = defaultdict(list)
        for index in sorted(candidates, key=lambda it: (not self._is_quantity(it), it)):
            roles[self._role(survey, index)].append(index)
        named = roles[_Role.SENSOR] + roles[_Role.LIKELY]
        chosen = survey.independent(named + roles[_Role.POSSIBLE]) or roles[_Role.LAST_RESORT][:1]
        return Sensors(
            sorted(chosen, key=lambda it: (self._is_quantity(it), it)),
            is_certain=bool(roles[_Role.SENSOR]) and {*chosen} <= {*named},
            is_needed=any(map(survey.shares_times, chosen)),
            are_numbers=self._texts.isdisjoint(chosen),
            constant={each: self._columns.cells(each)[0] for each in roles[_Role.ONE_NAME]},
        )

    def _is_quantity(self, index: int) -> bool:
        return bool(_QUANTITY.fullmatch(self._headers[index]))

    def _is_named(self, index: int) -> bool:
        header = self._headers[index]
        is_naming = index in self._texts and (self._is_quantity(index) or _NAMING.fullmatch(header))
        return bool(is_naming or index in self._ids) and not STATE.search(header)

    def _role(self, survey: _Survey, index: int) -> _Role:
        counts, header, is_named = survey.texts(index), self._headers[index], self._is_named(index)
        is_state = not is_named and _is_state(header, counts)
        may_name_values = self._lacks_name and index in self._texts and not is_state
        if may_name_values and self._is_quantity(index):
            return _Role.SENSOR
        if not survey.changes[index] or (
            len(counts.keys() - {""}) == 1 and not survey.clashes[index]
        ):
            if may_name_values and len(self._headers) == len(("name", "value")):
                return _Role.POSSIBLE  # the next file may have another
            is_name = index in self._texts or SAMPLE_CODE.fullmatch(max(counts, default=""))
            return _Role.ONE_NAME if is_named and is_name and len(counts) == 1 else _Role.VALUE
        is_row_id = header == "id" and len(counts) == counts.total()
        if survey.shares_times(index):
            is_unlikely = is_state or is_row_id or (_is_unique(counts) and not is_named)
            return (
                _Role.LAST_RESORT if is_unlikely else _Role.SENSOR if is_named else _Role.POSSIBLE
            )
        if is_state or (_is_unique(counts) and (is_row_id or not is_named)):
            return _Role.VALUE
        other = _Role.POSSIBLE if _may_name(survey, index, self._measured) else _Role.VALUE
        return _Role.LIKELY if is_named else other


def ask_for_sensors(
    table: Table, sensors: Sensors, mapping: TableMapping, doubts: Doubts, *, is_one_series: bool
) -> None:
    """Adds the doubt whether some columns name sensors."""
    names, label = list(map(table.reference, sensors.columns)), table.label(sensors.columns[0])
    problem = f"the columns {table.labels(sensors.columns)} may say what each row measures"
    if is_one_series:
        advice = f"import keeps sensors apart; if all rows are of one, add --ignore {label}"
        doubts.add(
            f"{problem}: {advice}",
            "ignore",
            answers=[FileAnswer("all rows are of one sensor", {"ignore": names})],
        )
        return
    answers = [
        FileAnswer(
            "they name sensors, each with series of its own",
            {"group_by": names},
            is_safe=not mapping.tags,
        )
    ]
    groups = " ".join(f"--group-by {table.label(each)}" for each in sensors.columns)
    advice = f"add --series-column COL, --twin-column COL or {groups} if they do"
    if not (mapping.twin_column or mapping.tags):
        twins = {"twin": None, "twin_column": names[0], "group_by": names[1:]}
        answers.append(FileAnswer(f"{label} names twins", twins))
    if not sensors.is_needed:
        option = "number" if sensors.are_numbers else "text"
        answers.append(FileAnswer("they hold values of one sensor", {option: names}))
        advice += f"; if they hold values, add --{option} {label}"
    doubts.add(
        f"{problem}: {advice}", "series_column twin_column group_by text number", answers=answers
    )


def _tells_apart(first: Block, times: list[int], index: int) -> bool:
    """Returns whether a few recurring numbers make the rows of each time differ."""
    rows = len(first.lines)
    is_few = 2 * len({*first.columns[index]}) <= rows and form_of(first.columns[index][0]) == NUMBER
    return is_few and 50 * len({*_cells(first, [*times, index])}) >= 49 * rows


def _is_unique(counts: Counter[str]) -> bool:
    return counts.total() >= _ROWS_MIN and 10 * len(counts) > 9 * counts.total()


def _is_state(header: str, counts: Counter[str]) -> bool:
    """Every row has its sensor's name, while events and flags come and go."""
    is_sparse = 4 * counts[""] > counts.total()
    names = [each for each in counts if each and form_of(each) != NUMBER]
    is_known = all(map(_STATE_CELL.fullmatch, names))
    is_reading = 2 * len(names) < len(counts) - 1  # numbers, with a word for a fault
    return is_sparse or is_known or is_reading or bool(STATE.search(header))


def _may_name(survey: _Survey, index: int, measured: int) -> bool:
    """Beside many values, a word that seldom changes is the state of one machine."""
    is_alternating = 3 * survey.changes[index] > survey.rows
    has_clashes = 50 * survey.clashes[index] > survey.rows
    return measured < _MANY_VALUES or survey.rows < _ROWS_MIN or is_alternating or has_clashes

"""Tells the columns that say whose reading a row is from those that hold states or remarks.

Taking a sensor's name for a state would mix several sensors in one series. So the whole table is
surveyed, and what it does not prove is asked. A mere possibility gets only a note if the column has
numbers or the values are chosen, because running jobs rely on such tables to load.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import pairwise
from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.headings.shapes import DIGITS, EMPTY, NUMBER, WORD, form_of
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.samples.labels import (
    LabelSurvey,
    takes_turns,
    telling_columns,
)
from twinledger.bulk.tables.table import Block, Table
from twinledger.bulk.tables.time_headers import words
from twinledger.core.inputs.digits import SAMPLE_CODE
from twinledger.core.inputs.findings import Weight
from twinledger.core.inputs.headers import is_mere_word, may_be_label
from twinledger.core.inputs.numerals import CURRENCIES, numeral_of
from twinledger.core.inputs.unit_names import read_unit
from twinledger.core.inputs.values import BOOLEANS
from twinledger.core.ledger.patterns import lazy_pattern

# These match the `words` of a header.
VALUE: Final = lazy_pattern(
    r"(var |data |measured |measurement |result |sample )?(values?|val|reading|result|measurement"
    r"|state|(mess)?wert|valeur|valor|valore|waarde|varde|wartosc|hodnota|deger|arvo)"
)
_ID: Final = r"(id|no|nr|num|number|nummer|name|code|ref|reference|serial|identifier)"
QUANTITY: Final = lazy_pattern(
    r"(parameter|param|parametre|parametro|metric|variable|var|field|measure|quantity|pollutant"
    rf"|polluant|element|entity|signal|messgrosse|grandeur|datatype|characteristic|obis"
    rf"|(obis )?kennzahl)( ?{_ID})?"
)
_SENSOR: Final = (
    r"(sensor|tag|channel|device|meter|asset|kanal|gerat|zahler|messstelle|messpunkt|stations?|stn"
    r"|site|logger|probe|node|port|chamber|location|room|raum|zone|region|area|plant|building|well"
    r"|inverter|turbine|machine|pump|line|host|point|serial|mpan|mprn?|nmi|mac|subject|patient|ort"
    r"|standort|capteur|compteur|estacion|stazione|city|country|depth|height|phase|register"
    r"|vehicle|truck|fridge|freezer|slave|address|account|tank|plot|animal|instrument"
    r"|topic|(dev ?)?eui|imei|receiver|contador)"
)
_NAMING: Final = lazy_pattern(rf"(.* )?({_SENSOR}( ?{_ID})?|id|name|identifier|ean( code)?)|source")
_ENDS_IN_SENSOR: Final = lazy_pattern(rf"(.* )?{_SENSOR}( ?{_ID})?")
_NUMBERING: Final = lazy_pattern(
    rf"(.* )?{_SENSOR} ?{_ID}|id|sensor|tag|channel|device|kanal|gerat|messstelle|stn"
    r"|mpan|mprn?|nmi"
)
"""Numbers below these are names. Those below "room" or "depth" may be readings."""
_DEVICE: Final = lazy_pattern(
    r"meter|zahler|node|logger|probe|station|site|port|slave|address|serial"
)
_CONDITION: Final = lazy_pattern(rf"(.* )?(phase|source)|(?!(.* )?{_SENSOR} ?{_ID}$).* (id|name)")
"""These may as well say what one machine is doing, as "job id" does."""
_WHEREABOUTS: Final = lazy_pattern(r"(.* )?(location|zone|area|region|city|country|line)")
"""These may as well say where one sensor is."""
_VERDICT: Final = lazy_pattern(r"status|state|mode\b|alarm|result|zustand")
_ROW_ID: Final = lazy_pattern(r"((row|record|entry|sample|reading|measurement|log) )?id")
STATE: Final = lazy_pattern(
    r"\b(\w*(status|state|flags?|zustand|modus)|etat|estado|mode|alarms?|alert|events?|errors?|fault"
    r"|warning|msg|message|comments?|remarks?|notes?|bemerkung|kommentar|dir|direction|weather|trend"
    r"|conditions?|summary|icon|quality|qual|qualifiers?|q[acf]|cd|grade|approval|symbol|weekday"
    r"|file ?name|tariff?|health|batch|lot|shift|operator|user|initials|recipe|step|product"
    r"|order|marker|currency|season)\b"
)
_STATE_CELL: Final = lazy_pattern(
    r"(?i)on|off|ein|aus|open(ed)?|closed?|yes|no|ja|nein|y|ok|normal|alarm|error|fault|idle|auto"
    r"|manual|run(ning)?|stop(ped)?|standby|(in)?active|logged|calm|\W+"
    r"|(mon|tues?|wed(nes)?|thu(rs)?|fri|sat(ur)?|sun)(day)?"
)
_SERIAL: Final = lazy_pattern(r"\d{7,}")
_PLACE: Final = lazy_pattern(
    r"depth|height|altitude|tiefe|hohe|distance|range|frequency|wavelength"
)
_COMPASS: Final = lazy_pattern(r"[NSEWO]{1,3}")
_READINGS_MAX: Final = 4
_TURNS_MIN: Final = 5
_ROWS_MIN: Final = 20
"""Fewer rows show no pattern."""
_ROWS_PER_GAP_MIN: Final = 20
"""A column of sensors' numbers is empty in at most one of this many rows."""
_RESTLESS_ONE_IN: Final = 3
"""A column is restless if it changes in more than one of this many rows."""
_RETURNING_ONE_IN: Final = 5
"""Texts may be names that return if they change in more than one of this many rows."""
_CLASHING_ONE_IN: Final = 50
"""A column may name sensors if it tells rows of one time apart in over one of this many rows."""
_EVIDENT_CLASHING_ONE_IN: Final = 20
"""The same ratio, for clashes that are frequent enough to stop an import."""
_SPARSE_ONE_IN: Final = 4
"""A column is sparse if more than one of this many cells is empty."""
_UNIQUE_PERCENT: Final = 90
"""A column's texts are unique if the distinct ones number more than this share of its cells."""
_NAME_AND_VALUE_COLUMNS: Final = 2


@dataclass(slots=True)
class Sensors:
    """The columns that tell a table's sensors apart.

    Attributes:
        columns: Those that do, or may.
        is_certain: Whether the table proves it.
        is_needed: Whether rows of one time differ in them, so that they cannot be values.
        is_likely: Whether their headers say so, or the times.
        are_numbers: Whether none of them holds texts.
        constant: The name in each column that names one and the same sensor in all rows.
    """

    columns: list[int] = field(default_factory=list)
    is_certain: bool = False
    is_needed: bool = False
    is_likely: bool = False
    are_numbers: bool = False
    constant: dict[int, str] = field(default_factory=dict)


def _is_label(cell: str) -> bool:
    """Returns whether a cell is a text, and no reading such as true or 12 bar."""
    if (form := form_of(cell)) == DIGITS:
        numeral = numeral_of(cell)
        return not (
            numeral and (read_unit(numeral.unit) or numeral.unit in CURRENCIES or " " in cell)
        )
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
    UNPROVEN = auto()
    """It could name sensors, but nothing in the table shows several."""
    LAST_RESORT = auto()
    """It looks like a state, but tells rows of one time apart."""


class SensorSearch:
    """Looks among a table's columns of values for those that name sensors."""

    def __init__(
        self,
        table: Table,
        columns: Columns,
        values: list[int],
        *,
        is_chosen: bool,
        trusts_choice: bool,
    ) -> None:
        """With `is_chosen`, the series have their names, so only a column that changes matters.

        With `trusts_choice`, texts beside the values need evidence for a question, as numbers do.
        """
        self._trusts_choice = trusts_choice
        self._table, self._columns = table, columns
        self._headers = headers = {
            index: words(table.header[index]) for index in values if columns.cells(index)
        }
        self._texts = set(columns.mostly(_is_label, headers))
        self._measured = len(headers) - len(self._texts)
        self._ids = {
            index
            for index, header in headers.items()
            if _NUMBERING.fullmatch(header) or QUANTITY.fullmatch(header)
            if all(map(str.isalnum, columns.cells(index)))
        }
        plain = {index for index, header in headers.items() if VALUE.fullmatch(header)}
        if not self._measured:
            self._texts -= plain
        self._lacks_name = not is_chosen and bool(plain - self._texts)

    def find(
        self, first: Block, times: list[int], keys: list[int], declared: set[int | None]
    ) -> Sensors:
        """Returns the columns that name sensors.

        `keys` name series already, and the options declare the columns in `declared` as values.
        """
        candidates = set(filter(self._may_be_label, (self._texts | self._ids) - declared))
        numbers = [
            index for index in self._headers if index not in self._texts and index not in self._ids
        ]
        rest = [index for index in numbers if index not in declared]
        candidates.update(
            index for index in rest if self._may_number(index, is_first=index == numbers[0])
        )
        among = [
            index
            for index in self._headers
            if index in candidates or (numbers[1:] and index not in declared)
        ]
        # Every row has its sensor's number, while readings have gaps.
        among = [
            index
            for index in among
            if index in candidates
            or _ROWS_PER_GAP_MIN * first.columns[index].count("") <= len(first.lines)
        ]
        telling = (
            telling_columns(first, times + keys, filter(self._may_be_label, among)) if among else []
        )
        candidates.update(telling)
        if not candidates or len(self._headers) == 1:
            return Sensors()
        readings = sorted(numbers, key=lambda index: index not in declared)[:_READINGS_MAX]
        survey = LabelSurvey(self._table.blocks(), sorted(candidates), times, keys, readings)
        roles: defaultdict[_Role, list[int]] = defaultdict(list)
        for index in sorted(candidates, key=lambda index: (not self._is_quantity(index), index)):
            role = self._role(survey, index)
            if role in (_Role.LIKELY, _Role.POSSIBLE) and not self._is_evident(survey, index):
                role = _Role.UNPROVEN
            roles[role].append(index)
        named = roles[_Role.SENSOR] + roles[_Role.LIKELY]
        if telling:  # no further column is needed to tell the rows of one time apart
            others = [index for index in roles[_Role.POSSIBLE] if not survey.shares_times(index)]
            roles[_Role.POSSIBLE] = [index for index in (*telling, *others) if index not in named]
        chosen = survey.independent(named + roles[_Role.POSSIBLE]) or roles[_Role.LAST_RESORT][:1]
        if roles[_Role.UNPROVEN] and not chosen:
            label = self._table.label(roles[_Role.UNPROVEN][0])
            note = f"all rows are read as of one sensor; if {label} names several, import with"
            note += f" --group-by {label}"
            self._columns.notes.append(advising(note, "group_by", weight=Weight.NOTE))
        return Sensors(
            sorted(chosen, key=lambda index: (self._is_quantity(index), index)),
            is_certain=bool(roles[_Role.SENSOR]) and {*chosen} <= {*named},
            is_needed=any(map(survey.shares_times, chosen)),
            is_likely=all(
                "" not in survey.texts(index) and (index in named or survey.shares_times(index))
                for index in chosen
            ),
            are_numbers=not self._columns.mostly(
                lambda cell: form_of(cell) in (WORD, DIGITS), chosen
            ),
            constant={index: self._columns.cells(index)[0] for index in roles[_Role.ONE_NAME]},
        )

    def _is_quantity(self, index: int) -> bool:
        return bool(QUANTITY.fullmatch(self._headers[index]))

    def _is_named(self, index: int) -> bool:
        """Returns whether a header speaks of sensors: "weather station", but not "file name"."""
        header = self._headers[index]
        is_state = STATE.search(header) and not _ENDS_IN_SENSOR.fullmatch(header)
        return bool(self._is_quantity(index) or _NAMING.fullmatch(header)) and not is_state

    def _may_be_label(self, index: int) -> bool:
        """Returns False for what is plainly measured. A depth has a unit, and may still be one."""
        header = self._headers[index]
        unit = self._table.unit(index)
        is_measured = read_unit(unit) and not may_be_label(unit)
        is_value = VALUE.fullmatch(header) and index not in self._texts
        return bool(_PLACE.search(header)) or not (is_measured or is_value)

    def _may_number(self, index: int, *, is_first: bool) -> bool:
        """Returns whether the first numbers of a column may be those of sensors."""
        cells = self._columns.cells(index)
        if self._table.unit(index) and not is_mere_word(self._table.unit(index)):
            return False
        if self._is_named(index):
            return (
                takes_turns([*pairwise(cells)]) if "0" in cells else 2 * len({*cells}) <= len(cells)
            )
        are_whole = is_first and all(map(str.isdecimal, cells)) and "0" not in cells
        return are_whole and takes_turns([*pairwise(cells)])

    def _role(self, survey: LabelSurvey, index: int) -> _Role:
        counts = survey.texts(index)
        header = self._headers[index]
        is_label = index in self._texts or index in self._ids
        is_named = self._is_named(index) and not all(
            map(_STATE_CELL.fullmatch, filter(None, counts))
        )
        is_state = is_label and not is_named and _is_state(header, counts)
        may_name_values = self._lacks_name and index in self._texts and not is_state
        if may_name_values and self._is_quantity(index):
            return _Role.SENSOR
        if not survey.changes[index] or (
            len(counts.keys() - {""}) == 1
            and not (survey.clashes[index] or (is_named and 2 * counts[""] >= counts.total()))
        ):
            if may_name_values and len(self._headers) == _NAME_AND_VALUE_COLUMNS:
                return _Role.POSSIBLE  # the next file may have another
            is_name = is_label or SAMPLE_CODE.fullmatch(max(counts, default=""))
            return _Role.ONE_NAME if is_named and is_name and len(counts) == 1 else _Role.VALUE
        is_row_id = _ROW_ID.fullmatch(header) and len(counts) == counts.total()
        is_restless = (
            is_state and _RESTLESS_ONE_IN * survey.changes[index] > survey.rows >= _ROWS_MIN
        )
        if (
            is_restless
            and not _is_state("", counts)
            and not _is_unique(counts)
            and survey.jumps(index)
        ):
            return _Role.POSSIBLE  # such as the products of a filling station
        if is_state or is_row_id or (_is_unique(counts) and not is_named):
            return _Role.LAST_RESORT if survey.shares_times(index) else _Role.VALUE
        return self._changing_role(survey, index, is_named=is_named)

    def _is_evident(self, survey: LabelSurvey, index: int) -> bool:
        """Returns whether a column that may name sensors is reason enough to stop."""
        header = self._headers[index]
        is_text = index in self._texts
        # Autumn's repeated hour gives any column a few clashes.
        has_clashes = survey.clashes[index] > (
            0 if header.endswith(" id") else survey.rows // _EVIDENT_CLASHING_ONE_IN
        )
        if (is_text and not self._trusts_choice) or has_clashes or index in self._ids:
            return True
        is_restless = _RESTLESS_ONE_IN * survey.changes[index] > survey.rows
        # Readings follow a machine's state, and a few numbers take turns by chance.
        if is_text:
            may_interleave = not _VERDICT.search(header)
        else:
            least = _TURNS_MIN if self._is_named(index) and survey.cycles(index) else _ROWS_MIN
            may_interleave = survey.changes[index] >= least and {*survey.texts(index)} != {*"01"}
        if (is_restless and may_interleave and survey.jumps(index)) or survey.restarts(index):
            return True
        if not is_text:
            return bool(_DEVICE.fullmatch(header)) or all(
                map(_SERIAL.fullmatch, survey.texts(index))
            )
        if not self._is_named(index):
            return False
        if is_restless or self._is_quantity(index):
            return True
        return (
            survey.jumps(index)
            if _WHEREABOUTS.fullmatch(header)
            else not _CONDITION.fullmatch(header)
        )

    def _changing_role(self, survey: LabelSurvey, index: int, *, is_named: bool) -> _Role:
        is_text = index in self._texts
        is_long = survey.rows >= _ROWS_MIN
        if survey.shares_times(index):
            is_proven = is_text and is_long and survey.clashes[index] >= survey.times
            return _Role.SENSOR if is_named or is_proven else _Role.POSSIBLE
        if is_named and (is_text or index in self._ids):
            return _Role.LIKELY
        has_clashes = _CLASHING_ONE_IN * survey.clashes[index] > survey.rows
        if is_text:
            returns = _RETURNING_ONE_IN * survey.changes[index] > survey.rows
            may_name = not is_long or has_clashes or returns or survey.jumps(index)
        else:
            counts = survey.texts(index)
            are_serials = _ROWS_MIN * len(counts) <= survey.rows and all(
                map(_SERIAL.fullmatch, counts)
            )
            has_clashes |= survey.clashes[index] > 0 and self._headers[index].endswith(" id")
            may_name = is_named and (has_clashes or are_serials or survey.cycles(index))
            may_name = may_name or survey.jumps(index)
        return _Role.POSSIBLE if may_name else _Role.VALUE


def ask_for_sensors(
    table: Table, sensors: Sensors, mapping: TableMapping, doubts: Doubts, *, is_one_series: bool
) -> None:
    """Adds the doubt whether some columns name sensors."""
    names = list(map(table.reference, sensors.columns))
    label = table.label(sensors.columns[0])
    problem = f"the column{'s' if len(names) > 1 else ''} {table.labels(sensors.columns)}"
    problem += " may say what each row measures"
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
            "names of sensors, each with series of its own",
            {"group_by": names},
            is_safe=sensors.is_likely and not mapping.tags,
        )
    ]
    groups = " ".join(f"--group-by {table.label(column)}" for column in sensors.columns)
    advice = f"add --series-column COL, --twin-column COL or {groups} for sensors"
    if not (mapping.twin_column or mapping.tags):
        twins = {"twin": None, "twin_column": names[0], "group_by": names[1:]}
        answers.append(FileAnswer(f"the column {label} names twins", twins))
    if not sensors.is_needed:
        option = "number" if sensors.are_numbers else "text"
        answers.append(FileAnswer("values, and all rows are of one sensor", {option: names}))
        advice += f"; if all rows are of one, add --{option} {label}"
    doubts.add(
        f"{problem}: {advice}", "series_column twin_column group_by text number", answers=answers
    )


def _is_unique(counts: Counter[str]) -> bool:
    has_enough_cells = 2 * counts.total() >= _ROWS_MIN
    return has_enough_cells and 100 * len(counts) > _UNIQUE_PERCENT * counts.total()


def _is_state(header: str, counts: Counter[str]) -> bool:
    """Every row has its sensor's name, while events and flags come and go."""
    names = [text for text in counts if form_of(text) not in (NUMBER, EMPTY)]
    is_sparse = (
        _SPARSE_ONE_IN * sum(count for text, count in counts.items() if form_of(text) == EMPTY)
        > counts.total()
    )
    others = [name for name in names if not _STATE_CELL.fullmatch(name)]
    is_wind = all(map(_COMPASS.fullmatch, others)) and (
        "wind" in header or any(other[1:] for other in others)
    )
    is_reading = 2 * len(names) < len(counts) - 1  # numbers, with a word for a fault
    return is_sparse or not others or is_wind or is_reading or bool(STATE.search(header))

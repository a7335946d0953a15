"""Shows an import's options as form fields, and names them by their labels in its messages."""

import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final, NamedTuple

from twinledger.bulk.importing.plan import Choices, OnConflict, parties_of
from twinledger.bulk.option_kinds import REPEATABLE
from twinledger.bulk.tables.mapping import TABLE_OPTIONS, Options, TableMapping
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.collections import EVERY_MEMBER
from twinledger.portal.explorer import elements
from twinledger.portal.explorer.acting import forms


class _Option(NamedTuple):
    label: str
    example: str = ""
    choices: Mapping[str, str] | None = None


_YES: Final = {"": "No", "yes": "Yes"}
_CONFLICTS: Final = {
    "": "Stop",
    "skip": "Keep what the ledger has",
    "write": "Write: replace a property, add a second reading",
}
OPTIONS: Final = {
    "twin": _Option("Twin", "pump-7"),
    "twin_column": _Option("Column of twins"),
    "id": _Option("Column of names in a register of twins"),
    "zone": _Option("Time zone", "Europe/Berlin"),
    "time": _Option("Columns of the time"),
    "time_format": _Option("Time format", "dmy, mdy, s, ms, excel or %Y%m%d"),
    "start": _Option("Start of a table without dates", "2026-03-14T08:00"),
    "step": _Option("Time between rows without times", "5s"),
    "intervals": _Option(
        "Intervals in columns",
        "",
        {"": "Detect", "start": "At their start", "end": "At their end", "none": "No intervals"},
    ),
    "decimal": _Option("Decimal mark", "", {"": "Detect", "point": "point", "comma": "comma"}),
    "series": _Option("Series"),
    "series_column": _Option("Column of series"),
    "group_by": _Option("Columns that name sensors"),
    "parts": _Option("If the heading changes", "join, apart or first"),
    "totals": _Option(
        "Rows that may be totals", "", {"": "Ask", "skip": "Leave out", "keep": "Record"}
    ),
    "convert": _Option("Convert to one unit", "Power=kW"),
    "value_column": _Option("Column of values"),
    "column": _Option("Only these columns", "Temp, or Temp=temperature to rename it"),
    "rename": _Option("New names of columns or series", "Temp=temperature"),
    "ignore": _Option("Columns to leave out"),
    "text": _Option("Columns of texts"),
    "number": _Option("Columns of numbers"),
    "unit": _Option("Units", "Lift=delta K"),
    "strip_units": _Option("Strip units", "", _YES),
    "gap": _Option("Marks of a gap", "-9999"),
    "quality": _Option("Column of qualities"),
    "good": _Option("Good qualities"),
    "model": _Option("Model of new twins"),
    "model_column": _Option("Column of models"),
    "label": _Option("Types that stay free labels", "Pump, or * for all"),
    "sum": _Option("Quantities to add up", "Qty, or none"),
    "relate": _Option("Relationships", "locatedIn=Room"),
    "split": _Option("Separator of several targets"),
    "source_column": _Option("Column of sources"),
    "name_column": _Option("Column of relationship names"),
    "target_column": _Option("Column of targets"),
    "relationship": _Option("Name of all relationships"),
    "sheet": _Option("Sheet"),
    "table": _Option("Only these files of a package", "north-*.csv"),
    "combine": _Option(
        "Series of one name in several files", "", {"": "Ask", "apart": "apart", "join": "join"}
    ),
    "encoding": _Option("Encoding", "cp1250"),
    "separator": _Option("Separator of cells", "; or tab"),
    "header_row": _Option("Line of the header", "3, or 0 if there is none"),
    "on_conflict": _Option("On a conflict", "", _CONFLICTS),
    "correct": _Option("Reason to correct conflicting readings"),
    "skip_refused": _Option("Skip refused rows", "", _YES),
    "create_missing": _Option("Create missing twins", "", _YES),
    "for": _Option("Make its series private, for", "insurer, clinic/nurse"),
    "keep": _Option("Destroy private readings after", "30d or 10y"),
    "existing_terms": _Option("Let private series keep their own terms", "", _YES),
    "design": _Option("Design that an IFC or Brick file begins or revises"),
    "attach_for": _Option("Attach an IFC or Brick file, for", "contractor, engineer"),
    "party": _Option("Members for EPCIS parties", "urn:epc:id:pgln:4012345.00000=carrier"),
    "source": _Option("Public name of the system that FHIR files come from"),
    "share_label": _Option("FHIR security labels that other members may get", "R, PSY"),
    "share_narratives": _Option("Give other members the narratives of FHIR", "", _YES),
    "ignore_rules": _Option("Make series private that rules read", "", _YES),
    "public": _Option("Publish despite private values or series", "", _YES),
    "allow_commands": _Option("Let old readings command machines", "", _YES),
}
TAGS: Final = "Table of tags"
_LABELS: Final = {key: option.label for key, option in OPTIONS.items()} | {"tags": TAGS}
_OF_ONE_COLUMN: Final = {"id", "quality", *(key for key in OPTIONS if key.endswith("_column"))}
_MENTION: Final = re.compile(
    r"(\badd )?(?<![\w-])--([a-z-]+)(?: (?:COL|NAME|FILE|READER|TEXT|VALUE)\b(?!=))?"
)
_BEFORE_A_VALUE: Final = re.compile(r" (?!(?:with|or|and|as|for)\b)\S")


def in_words(message: str) -> str:
    """Returns a message of the import that names fields instead of options."""
    previous, message = "", message.removesuffix(", which --json lists")

    def label(match: re.Match[str]) -> str:
        nonlocal previous
        key = match[2].replace("-", "_")
        has_value = _BEFORE_A_VALUE.match(message, match.end())
        is_repetition = key == previous
        previous = key
        if key not in _LABELS:
            return match[0]
        if is_repetition and has_value and message[: match.start()].endswith((" or ", "such as ")):
            return "\0"
        if match[1]:
            return f"set “{_LABELS[key]}”" + (" to" if has_value else "")
        return f"“{_LABELS[key]}”"

    return _MENTION.sub(label, message).replace("\0 ", "")


def add_fields(keys: Collection[str], texts: forms.Fields, columns: Sequence[str] = ()) -> None:
    """Adds a field for each option in `keys`, filled from `texts` and offering `columns`."""
    with elements.line(classes="options"):
        for key in keys:
            (label, example, choices), text = OPTIONS[key], texts.get(key, "")
            example = example and f"such as {example}"
            if columns and key in _OF_ONE_COLUMN:
                choices = {"": "(none)"} | {column: column for column in (*columns, text) if column}
            if choices:
                forms.select(label, key, {**choices, text: choices.get(text, text)}, text)
            elif key in REPEATABLE:
                forms.text_area(f"{label}, one a line", key, text, rows=2, placeholder=example)
            else:
                elements.field(label, key, text, placeholder=example, autocomplete="off")


def texts_of(options: Options) -> dict[str, str]:
    """Returns `options` as the texts of their fields."""
    if "reason" in options:  # one field stands for --correct and --reason
        options = {**options, "correct": options["reason"]}
    return {
        key: "yes"
        if setting is True
        else "\n".join(setting)
        if isinstance(setting, tuple)
        else str(setting)
        for key, setting in {**options, **TableMapping.among(options).given()}.items()
        if key in OPTIONS
    }


def options_named_in(message: str) -> list[str]:
    """Returns the options that a message names."""
    return [match[2].replace("-", "_") for match in _MENTION.finditer(message)]


def mapping_of(texts: forms.Fields, exact: TableMapping | None = None) -> TableMapping:
    """Returns the options for tables in a form's fields. None names a file.

    A field that still shows its value in `exact` has that value, with any spaces at its ends.
    """
    known = exact.given() if exact else {}
    unchanged = texts_of(known)
    given: dict[str, Any] = {}
    for key in OPTIONS.keys() & TABLE_OPTIONS:
        if texts.get(key, "").replace("\r\n", "\n") == unchanged.get(key):
            given[key] = known[key]
        elif not (text := texts.get(key, "").strip()):
            continue
        elif key in REPEATABLE:
            given[key] = [line.strip() for line in text.splitlines() if line.strip()]
        elif key == "header_row":
            given[key] = int(text) if re.fullmatch("[0-9]{1,9}", text) else text
        else:
            given[key] = text == "yes" if key == "strip_units" else text
    return TableMapping.of(given)


def _readers(text: str) -> tuple[str, ...] | None:
    """Reads subjects, or members and identities as pages write them. None only if it is blank."""
    subjects = (
        subject
        if ":" in subject or subject == EVERY_MEMBER
        else f"{'identity' if '/' in subject else 'member'}:{subject}"
        for subject in text.replace(",", " ").split()
    )
    return (*subjects,) if text.strip() else None


def choices_of(texts: forms.Fields) -> Choices:
    """Returns the other options in a form's fields. Raises BAD_REQUEST."""
    if (on_conflict := texts.get("on_conflict", "")) not in _CONFLICTS:
        raise LedgerError(Code.BAD_REQUEST, "--on-conflict has no such choice")
    return Choices(
        OnConflict(on_conflict or "stop"),
        skip_refused=texts.get("skip_refused") == "yes",
        create_missing=texts.get("create_missing") == "yes",
        reason=forms.one_line(texts.get("correct", "")),
        readers=_readers(texts.get("for", "")),
        keep=texts.get("keep", "").strip() or None,
        existing_terms=texts.get("existing_terms") == "yes",
        ignore_rules=texts.get("ignore_rules") == "yes",
        public=texts.get("public") == "yes",
        allow_commands=texts.get("allow_commands") == "yes",
        design=forms.one_line(texts.get("design", "")),
        attach_for=_readers(texts.get("attach_for", "")) or (),
        source=forms.one_line(texts.get("source", "")),
        share_labels=tuple(texts.get("share_label", "").replace(",", " ").split()),
        share_narratives=texts.get("share_narratives") == "yes",
        parties=parties_of(texts.get("party", "").replace(",", " ").split()),
    )

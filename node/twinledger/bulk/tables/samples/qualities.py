"""Finds the column that says which rows of a table are good."""

from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.records import advising
from twinledger.bulk.tables.columns import Columns
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Table, folded, listed, quoted
from twinledger.core.inputs.cells import written
from twinledger.core.inputs.findings import Weight
from twinledger.core.ledger.patterns import lazy_pattern

_QUALITY: Final = lazy_pattern(
    r"(data |daten|opc ?|signal)?(quality|qualität|qualitaet|qual|qc|güte|validity|valid"
    r"|gültigkeit|gültig|questionable|fraglich)[ -]?(code|flag|status|kennung)?"
)
_STATUS: Final = lazy_pattern(r"(status|flags?)[ -]?(code)?")
"""A quality in a long table. In a wide one it is more often a machine's state."""
_VERDICT: Final = lazy_pattern(
    r"(?i:good|bad|uncertain|questionable|(in)?valid|gut|schlecht|unsicher|(un)?gültig)(?![a-z])"
)
_GOOD: Final = lazy_pattern(r"(?i)good|valid|gut|gültig|ok")
_YES_OR_NO: Final = lazy_pattern(r"(?i)0|1|true|false|yes|no|ja|nein|")
"""These plainly part the good rows from the bad, unlike a network's own grades."""
_FLAGS: Final = lazy_pattern(r"\{[\w ,]*\}")
_BAD_FLAG: Final = lazy_pattern(r"\{[\w ,]*\b(fault|down|stale|disabled|null)\b")
"""With these flags, Niagara writes a value that was not measured."""
_QUALITIES_MAX: Final = 8


def take_quality(
    table: Table,
    columns: Columns,
    mapping: TableMapping,
    doubts: Doubts,
    *,
    is_long: bool,
    has_values: bool,
) -> int | None:
    """Returns the column of qualities, and adds a doubt unless the good ones are known."""
    if mapping.quality is not None:
        likely = [columns.take(mapping.quality, "--quality")]
    else:
        free = sorted(columns.free.keys() - columns.typed())
        headers = {index: folded(table.header[index]) for index in free}
        likely = [index for index in free if _QUALITY.fullmatch(headers[index])]
        likely += columns.mostly(_VERDICT.match, free)
        likely += [index for index in free if is_long and _STATUS.fullmatch(headers[index])]
        flagged = columns.mostly(_FLAGS.match, free)
        likely += [index for index in flagged if _has_bad_flag(table, index)][-1:]
        likely = list(dict.fromkeys(likely))
        likely = likely if has_values or len(likely) < len(columns.free) else []
    if not likely:
        if mapping.good:
            doubts.add("--good needs the column of qualities: add --quality COL", "good quality")
        return None
    for column in likely:
        columns.free.pop(column, None)
    if mapping.good and not likely[1:]:
        return likely[0]
    qualities = _qualities(table, likely)
    if qualities == [""] or all(map(_GOOD.fullmatch, qualities)):
        columns.notes.append(f"left out, as they mark no row as bad: {table.labels(likely)}")
        columns.ignored += likely
        return None
    is_plain = (
        "192" in qualities
        or any(_VERDICT.match(quality) or _FLAGS.match(quality) for quality in qualities)
        or all(map(_YES_OR_NO.fullmatch, qualities))
    )
    is_plain |= any(folded(table.header[index]).startswith(("valid", "gültig")) for index in likely)
    if not (is_plain or is_long or has_values or mapping.quality or mapping.good):
        columns.free = dict.fromkeys(sorted({*columns.free, *likely}))
        note = f"rows of all qualities are taken, with {table.labels(likely)} as a series"
        columns.notes.append(
            advising(f"{note}; --good VALUE leaves out the others", "good", weight=Weight.NOTE)
        )
        return None
    _ask(table, likely, qualities, doubts, can_be_series=not (is_long or has_values))
    columns.ignored += likely[1:]
    return likely[0]


def _has_bad_flag(table: Table, column: int) -> bool:
    cells = (cell for block in table.blocks() for cell in {*block.columns[column]})
    return any(_BAD_FLAG.match(written(cell)) for cell in cells)


def _qualities(table: Table, columns: list[int]) -> list[str]:
    """Returns the first few texts that occur in some columns."""
    texts: dict[str, None] = {}
    for block in table.blocks():
        for column in columns:
            texts |= dict.fromkeys(map(written, dict.fromkeys(block.columns[column])))
        if len(texts) > _QUALITIES_MAX:
            break
    return list(texts)[: _QUALITIES_MAX + 1]


def _ask(
    table: Table, columns: list[int], qualities: list[str], doubts: Doubts, *, can_be_series: bool
) -> None:
    names = list(map(table.reference, columns))
    label = table.label(columns[0])
    unjudged = {"quality": None, "good": None}
    keep = FileAnswer("record all rows, without their qualities", {"ignore": names, **unjudged})
    if can_be_series:
        keep = FileAnswer(
            "record all rows, and their qualities as series",
            {"text": names, **unjudged},
            is_safe=True,
        )
    if columns[1:]:
        doubts.add(
            f"the columns {table.labels(columns)} may hold qualities: add --quality COL with --good"
            " VALUE, and --column COL for the series that it judges; or --text or --ignore each",
            "quality good column ignore text",
            answers=[keep],
        )
        return

    def only(good: list[str], *, is_safe: bool = False) -> FileAnswer:
        words = f"record only the rows that are {listed(map(quoted, good))}"
        return FileAnswer(words, {"quality": names[0], "good": good}, is_safe=is_safe)

    answers = [keep, *(only([quality]) for quality in qualities[:_QUALITIES_MAX] if quality)]
    harmless = [
        quality for quality in qualities if _FLAGS.match(quality) and not _BAD_FLAG.match(quality)
    ]
    if good := list(filter(_GOOD.match, qualities)) or harmless:
        is_clear = len(qualities) <= _QUALITIES_MAX and all(
            quality in good or _VERDICT.match(quality) for quality in qualities
        )
        answers = [only(good, is_safe=is_clear), keep._replace(is_safe=False)]
    doubts.add(
        f"the column {label} has the qualities {listed(map(quoted, qualities))}: add --quality"
        f" {label} --good VALUE, or --ignore {label}"
        + f"; --text {label} makes it a series"
        * can_be_series,
        "quality good ignore text",
        answers=answers,
    )

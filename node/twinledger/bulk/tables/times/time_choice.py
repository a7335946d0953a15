"""Takes the columns of the time if the table leaves one choice, and otherwise asks."""

from typing import Final

from twinledger.bulk.questions import Doubts, FileAnswer
from twinledger.bulk.tables.columns import Columns, is_from_mirror
from twinledger.bulk.tables.mapping import TableMapping
from twinledger.bulk.tables.table import Table, listed
from twinledger.bulk.tables.times.own_times import (
    can_stack,
    have_alike_headers,
    own_answer,
    side_of_values,
)
from twinledger.bulk.tables.times.time_columns import TimeFinder

_ANSWERS_MAX: Final = 8


def take_times(
    table: Table, columns: Columns, mapping: TableMapping, doubts: Doubts, advice: str
) -> list[int]:
    """Returns the columns of the time or of its parts, or adds a doubt."""
    finder = TimeFinder(table, columns, mapping)
    choices = [[0]] if is_from_mirror(table) else finder.choices()
    if not choices:
        finder.ask_for_times(doubts, advice)
        return []
    if len(choices) > 1:
        indexes = dict.fromkeys(column for choice in choices for column in choice)
        fullest = sorted(choices, key=lambda choice: -len(columns.cells(choice[0])))[:_ANSWERS_MAX]
        side = side_of_values(table, columns, choices, columns.free)
        answers = [_answer(table, columns, choice, choices, side) for choice in fullest]
        if side and can_stack(table, columns, choices):
            answers.append(own_answer(table, choices, side))
        doubts.add(
            f"the time may be in the columns {table.labels(indexes)}: add --time COL, or twice for"
            " a date and a time of day; if they belong to different values, also choose those with"
            f" --column COL{advice}",
            "time column id",
            answers=answers,
        )
        return []
    (times,) = choices
    if counts := finder.finer_count(times):
        _ask_about_seconds(table, times[0], counts[0], doubts)
        return []
    if spare := sorted(finder.spare.difference(times)):
        columns.notes.append(
            f"the time is taken from {table.labels(times)}, {finder.reason}; columns left out:"
            f" {table.labels(spare)}"
        )
        columns.ignored += spare
    for index in (*times, *spare):
        columns.free.pop(index, None)
    return times


def _ask_about_seconds(table: Table, time: int, count: int, doubts: Doubts) -> None:
    """Before its minutes repeated, a growing file may have been recorded at the spelled times."""
    coarse = table.label(time)
    fine = table.label(count)
    spelled = [table.reference(time)]
    counted = [table.reference(count)]
    doubts.add(
        f"the minutes in {coarse} repeat, and {fine} has the seconds: add --time COL for one of"
        " them, the same as for any rows that are already recorded",
        "time ignore",
        answers=[
            FileAnswer(f"it is in {fine}, to the second", {"time": counted, "ignore": spelled}),
            FileAnswer(f"it is in {coarse}, to the minute", {"time": spelled}),
        ],
    )


def _answer(
    table: Table, columns: Columns, times: list[int], choices: list[list[int]], side: str
) -> FileAnswer:
    """Of tables side by side that have alike headers for their times, it takes only one."""
    options = {"time": list(map(table.reference, times))}
    label = f"it is in {'column ' * options['time'][0].isdigit()}{listed(map(table.label, times))}"
    lasts = sorted({choice[-1] for choice in choices})
    is_alike = have_alike_headers(table, lasts)
    is_alike |= _stand_apart(columns, choices) and not can_stack(table, columns, choices)
    if (
        lasts[1:]
        and is_alike
        and side != "before"
        and all(index + 1 in columns.free and index + 1 not in lasts for index in lasts)
    ):
        end = min(
            (index for choice in choices for index in choice if index > times[-1]),
            default=len(table.header),
        )
        if values := [index for index in columns.free if times[-1] < index < end]:
            label = f"only {table.labels(values)}, at the times in column {times[-1] + 1}"
            options["column"] = list(map(table.reference, values))
    elif _stand_apart(columns, choices):
        label += ", for all values"
        options["ignore"] = [
            table.reference(i) for choice in choices if choice != times for i in choice
        ]
    return FileAnswer(label, options)


def _stand_apart(columns: Columns, choices: list[list[int]]) -> bool:
    """Returns whether other columns follow each of several whole times."""
    ends = [*(choice[0] for choice in choices[1:]), max(columns.free) + 1]
    return all(choice[-1] + 1 < end for choice, end in zip(choices, ends, strict=True))

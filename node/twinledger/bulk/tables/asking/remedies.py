"""Finds the options that keep what an import would refuse. Leaving it out is the last choice."""

from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import product
from typing import Final

from twinledger.bulk.questions import FileAnswer, together
from twinledger.bulk.records import Refusal, advised_options
from twinledger.bulk.tables.table import listed, quoted
from twinledger.core.inputs.findings import Finding

KEEP_BOTH: Final = FileAnswer(
    "one sensor took both readings, so record both", {"on_conflict": "write"}
)
DROP_BOTH: Final = FileAnswer("record neither value, and list both", {"on_conflict": "skip"})
CAUSES_MAX: Final = 1_000
_MARKS_MAX: Final = 6
_VALUES_MAX: Final = 200
_STRAY_SHARE: Final = 0.1
"""Fewer words than this among numbers are no reason to make texts of them all."""
_EITHER_OR: Final = (
    ("own_rename", "former_rename", "new_rename"),
    ("rename", "label"),
    ("unit", "model_unit"),
)
_OPTIONS: Final = {
    "own_rename": "rename",
    "former_rename": "rename",
    "new_rename": "rename",
    "model_unit": "unit",
}
_LABELS: Final = {
    "gap": "a value is missing where it says {}",
    "text": "keep {} as texts, which have no totals",
    "convert": "convert to one unit",
    "time": "in the repeated hour, the earlier or only reading of a time is of summer time",
    "unit": "the unit that the file names is meant, so convert",
    "model_unit": "the values are in the model's unit already",
    "sum": "{} adds up",
    "rename": "use the model's names",
    "own_rename": "it is another sensor, so give it series of its own",
    "former_rename": "the sensors are the same, so continue their series",
    "new_rename": "record all samples under the names that the plan shows",
    "label": "{} is a free label, and not the model",
}


class Remedies:
    """The values of options that would remove each cause of refusals."""

    def __init__(self) -> None:
        self._values: dict[str, dict[str, dict[str, None]]] = {}
        self._beyond_gaps = Counter[str]()

    def offer(self, cause: str, option: str, values: Iterable[str]) -> None:
        """Notes values of a repeatable option that help with a cause."""
        if cause in self._values or len(self._values) < CAUSES_MAX:
            known = self._values.setdefault(cause, {}).setdefault(option, {})
            known.update(dict.fromkeys(values if len(known) < _VALUES_MAX else ()))

    def values(self, cause: str, option: str) -> list[str]:
        """Returns the values of an option that were offered for a cause."""
        return [*self._values.get(cause, {}).get(option, ())]

    def add(self, refusal: Refusal) -> None:
        """Notes what helps with a refused cell. One such as <0.5 is a reading, and marks no gap."""
        if isinstance(refusal.cause, Finding) and (times := refusal.cause.fields.get("time")):
            self.offer(refusal.cause, "time", times.split("\n"))
        if not (cell := refusal.cell):
            return
        cause = refusal.cause
        options = advised_options(refusal.cause)
        is_word = cell.startswith("#") or not any(map(str.isdigit, cell))
        if "gap" in options and is_word and len({cell, *self.values(cause, "gap")}) <= _MARKS_MAX:
            self.offer(cause, "gap", [cell])
        else:
            self._beyond_gaps[cause] += 1
            self.offer(cause, "text", [refusal.column] if "text" in options else [])

    def answers(self, counts: Mapping[str, int], kept: int) -> list[FileAnswer]:
        """Returns answers for refusals, counted by cause. `kept` counts the accepted items."""
        answers: list[FileAnswer] = []
        for choices in product(*_EITHER_OR):
            options = "gap", "text", "convert", "sum", "time", *reversed(choices)
            keeping, rest = self._keeping(counts, kept, options)
            if keeping and (answer := together(*keeping, *_skipping(rest))) not in answers:
                answers.append(answer)
        answers.sort(key=lambda file_answer: "skip_refused" in file_answer.options)
        return answers + (_skipping(sum(counts.values()), kept) if kept else [])

    def _keeping(
        self, counts: Mapping[str, int], kept: int, options: tuple[str, ...]
    ) -> tuple[list[FileAnswer], int]:
        """Returns the answers with some options, and the number of refusals that they leave."""
        chosen: dict[str, dict[str, None]] = {}
        creates, rest = False, 0
        for cause, count in counts.items():
            own = {key: values for key in options if (values := self.values(cause, key))}
            if self._beyond_gaps[cause] < _STRAY_SHARE * kept:
                own.pop("text", None)
            for key, values in own.items():
                chosen.setdefault(key, {}).update(dict.fromkeys(values))
            if "create_missing" in advised_options(cause):
                creates = True
            elif "text" not in own:
                rest += self._beyond_gaps[cause] if own else count
        answers = [
            FileAnswer(
                _LABELS[key].format(listed(map(quoted, values))),
                {_OPTIONS.get(key, key): (*values,)},
            )
            for key, values in chosen.items()
        ]
        if creates:
            answers.append(FileAnswer("create the missing twins", {"create_missing": True}))
        return answers, rest


def _skipping(count: int, kept: int = 0) -> list[FileAnswer]:
    share = ", which is more than remains" if 0 < kept < count else ""
    label = f"leave out and list what is refused ({count:,}{share})"
    return [FileAnswer(label, {"skip_refused": True})] if count else []

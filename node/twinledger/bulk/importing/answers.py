"""Finds the options with which an import gets past the refusals and conflicts of its plan."""

from itertools import product
from typing import Final

from twinledger.bulk.importing.findings import TWIN_REFUSED
from twinledger.bulk.importing.plan import TWO_READINGS, TWO_VALUES, ImportPlan, OnConflict
from twinledger.bulk.questions import FileAnswer, together
from twinledger.bulk.records import advised_options
from twinledger.bulk.tables.asking.remedies import DROP_BOTH, KEEP_BOTH, Remedies
from twinledger.bulk.tables.quantities import is_quantity
from twinledger.bulk.tables.table import listed, quoted

_SKIP: Final = FileAnswer("leave out and list every value that conflicts", {"on_conflict": "skip"})
_CORRECT: Final = FileAnswer(
    "correct the ledger's samples", {"correct": True, "reason": "WHY"}, "WHY"
)


def answers_for(plan: ImportPlan, remedies: Remedies) -> tuple[FileAnswer, ...]:
    """Returns `ImportPlan.answers`."""
    choices = []
    if plan.refusals and not plan.skip_refused:
        kept = plan.new.models + sum(
            it.new + it.present + it.corrections + it.conflicts for it in plan.accounts.values()
        )
        counts = {it.cause: it.count for it in plan.refusals if it.cause != TWIN_REFUSED}
        choices.append(remedies.answers(counts, kept))
    if plan.conflicts and plan.on_conflict is OnConflict.STOP:
        choices.append(_about_conflicts({each.cause for each in plan.conflicts}, remedies))
    return tuple(together(*each) for each in product(*choices) if each)


def _about_conflicts(causes: set[str], remedies: Remedies) -> list[FileAnswer]:
    if causes == {TWO_READINGS}:
        return [KEEP_BOTH, DROP_BOTH]
    if all(advised_options(each) == ["correct"] for each in causes):
        return [_SKIP, _CORRECT]
    columns, is_inside = remedies.values(TWO_VALUES, "column"), causes == {TWO_VALUES}
    answers = [_last_of(columns), DROP_BOTH] if is_inside else [_SKIP]
    scattered = remedies.values(TWO_VALUES, "several_tables")
    if summed := [each for each in columns if is_quantity(each) and each not in scattered]:
        adding = FileAnswer(f"{listed(map(quoted, summed))} adds up", {"sum": summed})
        others = [each for each in columns if each not in summed]
        rest = [_SKIP] if not is_inside else [_last_of(others)] if others else []
        answers.insert(0, together(adding, *rest))
    return answers


def _last_of(columns: list[str]) -> FileAnswer:
    label = f"the last row replaces any other value of {listed(map(quoted, columns))}"
    return FileAnswer(label, {"on_conflict": "write"})

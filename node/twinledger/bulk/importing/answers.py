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
            account.new + account.present + account.corrections + account.conflicts
            for account in plan.accounts.values()
        )
        counts = {
            refusal.cause: refusal.count
            for refusal in plan.refusals
            if refusal.cause != TWIN_REFUSED
        }
        choices.append(remedies.answers(counts, kept))
    if plan.conflicts and plan.on_conflict is OnConflict.STOP:
        choices.append(_about_conflicts({conflict.cause for conflict in plan.conflicts}, remedies))
    return tuple(together(*combination) for combination in product(*choices) if combination)


def _about_conflicts(causes: set[str], remedies: Remedies) -> list[FileAnswer]:
    if causes == {TWO_READINGS}:
        return [KEEP_BOTH, DROP_BOTH]
    if all(advised_options(cause) == ["correct"] for cause in causes):
        return [_SKIP, _CORRECT]
    columns = remedies.values(TWO_VALUES, "column")
    is_inside = causes == {TWO_VALUES}
    answers = [_last_of(columns), DROP_BOTH] if is_inside else [_SKIP]
    scattered = remedies.values(TWO_VALUES, "several_tables")
    if summed := [column for column in columns if is_quantity(column) and column not in scattered]:
        adding = FileAnswer(f"{listed(map(quoted, summed))} adds up", {"sum": summed})
        others = [column for column in columns if column not in summed]
        rest = [_SKIP] if not is_inside else [_last_of(others)] if others else []
        answers.insert(0, together(adding, *rest))
    return answers


def _last_of(columns: list[str]) -> FileAnswer:
    label = f"the last row replaces any other value of {listed(map(quoted, columns))}"
    return FileAnswer(label, {"on_conflict": "write"})

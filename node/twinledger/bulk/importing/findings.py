"""Groups an import's refusals and conflicts by their cause."""

from typing import Any, Final

from twinledger.bulk.importing.plan import ImportProblem
from twinledger.bulk.records import Position, advising, code_of
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import value_to_json
from twinledger.core.ledger.untrusted import shortened

_CAUSES_MAX: Final = 1_000
_OTHER_CAUSES: Final = "other causes"
_UNIT: Final = "in a table, --unit COL=UNIT states a column's unit"
_VALUE_LENGTH_MAX: Final = 60
_OTHER_TERMS: Final = advising(
    "the series has other readers or another retention at this time than you name; to record on"
    " those terms, add --existing-terms",
    "existing_terms",
    Code.READERS_DIFFER,
)

TWIN_REFUSED: Final = "a twin that it needs is refused"
"""This cause only follows from others, so it is listed last."""


class Problems:
    """Counts problems by cause, and keeps the first of each as its example."""

    def __init__(self, known: tuple[ImportProblem, ...] = ()) -> None:
        self._counts = {problem.cause: problem.count for problem in known}
        self._examples = {problem.cause: problem.example for problem in known}

    def add(self, position: Position, cause: str, detail: str, count: int = 1) -> None:
        """Counts a problem."""
        if cause not in self._counts:
            if len(self._counts) >= _CAUSES_MAX:
                cause = _OTHER_CAUSES
            self._examples.setdefault(cause, f"{position}: {detail}" if detail else str(position))
        self._counts[cause] = self._counts.get(cause, 0) + count

    def grouped(self) -> tuple[ImportProblem, ...]:
        """Returns the groups, the largest first."""
        causes = sorted(self._counts, key=lambda code: (code == TWIN_REFUSED, -self._counts[code]))
        return tuple(
            ImportProblem(cause, self._counts[cause], self._examples[cause], code_of(cause))
            for cause in causes
        )


def cause_of(error: LedgerError) -> str:
    """Returns the words that all errors with this code share."""
    return Finding(error.code, LedgerError(error.code).summary.removesuffix("."), Weight.STOP)


def private_cause_of(error: LedgerError) -> str:
    """Returns the same for private samples that a plan refuses."""
    return _OTHER_TERMS if error.code is Code.READERS_DIFFER else cause_of(error)


def cause_and_detail(error: LedgerError) -> tuple[str, str]:
    """Returns how a value's error is listed. A misfit's detail is general: it has no value."""
    if error.code is Code.MODEL_VIOLATION:
        return advising(error.detail, error.fields.get("options", ""), error.code), ""
    if error.code is Code.UNIT_MISMATCH:
        cause = f"{cause_of(error)}: {error.detail}; {_UNIT}"
        return advising(cause, "unit", error.code), ""
    return cause_of(error), error.detail


def value_text(value: Any) -> str:
    """Returns the beginning of a value, for an example."""
    return shortened(repr(value_to_json(value)), _VALUE_LENGTH_MAX)

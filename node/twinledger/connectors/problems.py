"""Reports each problem once, counts its repetitions, and reports its end."""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import with_own_names
from twinledger.core.ledger.untrusted import legible_quote, printable

PROBLEMS_MAX: Final = 200
"""How many open problems have a subject of their own. Further ones share one for each code."""
_OF_ANY_CODE: Final = 3
"""So many of each code have their own all the same, so that invented twins hide no outage."""
OTHERS: Final = "further subjects"
_SUBJECT_LENGTH_MAX: Final = 300
_MESSAGE_LENGTH_MAX: Final = 1000

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Problem:
    """Something that a person should know. Its texts are safe to print.

    Attributes:
        code: The error's code.
        subject: What it concerns, such as a topic, a series or "the ledger".
        message: The error's message when it last occurred.
        next_step: The advice.
        count: How often it has occurred, or how many readings it has hit.
        ended: Whether this is the report of its end.
    """

    code: Code
    subject: str
    message: str
    next_step: str
    count: int = 1
    ended: bool = False

    def __str__(self) -> str:
        if self.ended:
            text = f"{self.subject}: {self.code} has ended (count: {self.count:,})."
        else:
            text = f"{self.subject}: {self.code}: {self.message} Next: {self.next_step}"
        return with_own_names(text, legible_quote)


def log_problem(problem: Problem) -> None:
    """Logs a problem as a warning, which Python prints unless logging is configured otherwise."""
    _logger.warning("%s", problem)


class Problems:
    """The open problems of one connector, by code and subject. For one thread only."""

    def __init__(
        self,
        on_problem: Callable[[Problem], object] = log_problem,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`on_problem` is called when a problem begins and when it ends."""
        self._on_problem = on_problem
        self._clock = clock
        self._open: dict[str, dict[Code, tuple[Problem, float]]] = {}
        """By subject and code, each with the time of its latest occurrence."""

    @property
    def open(self) -> tuple[Problem, ...]:
        """The problems that have not ended, with their counts."""
        return tuple(problem for codes in self._open.values() for problem, _ in codes.values())

    def report(self, subject: str, error: LedgerError, count: int = 1) -> None:
        """Reports a new problem, or counts a known one and updates its message."""
        label = subject = printable(subject, _SUBJECT_LENGTH_MAX)
        is_known = error.code in self._open.get(subject, ())
        if not is_known and self._is_crowded(error.code):
            subject = OTHERS
        codes = self._open.setdefault(subject, {})
        message = printable(error.message, _MESSAGE_LENGTH_MAX)
        if subject != label:
            message += f" The latest is {label}."
        if error.code in codes:
            problem, _ = codes[error.code]
            problem = replace(problem, message=message, count=problem.count + count)
            codes[error.code] = problem, self._clock()
            return
        problem = Problem(error.code, subject, message, printable(error.next_step), count)
        codes[error.code] = problem, self._clock()
        self._announce(problem)

    def _is_crowded(self, code: Code) -> bool:
        codes = [open_code for of_subject in self._open.values() for open_code in of_subject]
        return len(codes) >= PROBLEMS_MAX and codes.count(code) >= _OF_ANY_CODE

    def resolve(self, subject: str, code: Code | None = None, quiet_seconds: float = 0) -> None:
        """Ends a subject's problems, or the one with `code`. It does nothing if there is none.

        One that occurred within `quiet_seconds` stays open. Otherwise a sensor whose every second
        value is bad would be reported for each of them.
        """
        if not self._open:
            return
        subject = printable(subject, _SUBJECT_LENGTH_MAX)
        codes = self._open.get(subject, {})
        for problem, latest in [*codes.values()]:
            if code in (None, problem.code) and self._clock() - latest >= quiet_seconds:
                del codes[problem.code]
                self._announce(replace(problem, ended=True))
        if not codes:
            self._open.pop(subject, None)

    def _announce(self, problem: Problem) -> None:
        try:
            self._on_problem(problem)
        except Exception:  # a broken report must not stop the readings
            _logger.exception("cannot report this problem: %s", problem)

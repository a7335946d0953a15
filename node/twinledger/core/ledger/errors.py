"""The errors of twinledger: one class, one stable code for each reason.

There is one class because callers act on the code, not on the class: the same code appears in gRPC
errors, in receipts, in the CLI's JSON and in ``last_exit.json``. ``catalogue`` says what each code
means and what to do about it.
"""

from __future__ import annotations

from collections.abc import Mapping

from twinledger.core.ledger.catalogue import CATALOGUE
from twinledger.core.ledger.catalogue.codes import Code
from twinledger.core.ledger.catalogue.fields import derived_fields

__all__ = ["Code", "LedgerError", "invariant", "summary_of", "suppress_codes"]


class LedgerError(Exception):
    """A refusal or failure, with a stable code for its reason.

    Attributes:
        code: The stable reason.
        detail: The particulars, for a person; may be empty.
        retry_after_us: How long to wait before trying again, microseconds; 0 when not known.
    """

    def __init__(
        self,
        code: Code,
        detail: str = "",
        retry_after_us: int = 0,
        *,
        fields: Mapping[str, str] | None = None,
        message: str = "",
        next_step: str = "",
    ) -> None:
        """`message` and `next_step` replace the catalogue's, where those would mislead."""
        super().__init__(code, detail, retry_after_us)
        self.code = code
        self.detail = detail
        self.retry_after_us = retry_after_us
        self._fields = fields
        self._message = message
        self._next_step = next_step
        self._first_detail = detail  # callers append to `detail`

    @property
    def fields(self) -> Mapping[str, str]:
        """The particulars for a program, such as `twin` and `path`; docs/errors.md lists them."""
        return self._fields or derived_fields(self.code, self._first_detail)

    @property
    def message(self) -> str:
        """A sentence that describes the error."""
        if self._message:
            return self._message
        sentence = CATALOGUE[self.code].sentence
        text = f"{sentence}: {self.detail}" if self.detail else sentence
        return text if text.endswith((".", "?", "?)")) else f"{text}."

    @property
    def next_step(self) -> str:
        """A sentence that advises the reader on the next step."""
        entry = CATALOGUE[self.code]
        case = entry.special_case
        advice = case if case and case.name == self.fields.get("case") else entry
        return self._next_step or advice.next_step

    @property
    def summary(self) -> str:
        """The code and the message without the advice, for logs and inside other messages."""
        return f"{self.code}: {self.message}"

    def __str__(self) -> str:
        return f"{self.summary} Next: {self.next_step}"


class suppress_codes:  # noqa: N801 - named like `contextlib.suppress`
    """Leaves a `with` silently at a LedgerError with one of these codes; other errors pass."""

    def __init__(self, *codes: Code) -> None:
        self._codes = codes

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> bool:
        return isinstance(error, LedgerError) and error.code in self._codes


def summary_of(error: BaseException) -> str:
    """Returns the text of any exception, without advice that is meant for another reader."""
    return error.summary if isinstance(error, LedgerError) else str(error)


def as_ledger_error(error: BaseException) -> LedgerError:
    """Returns a LedgerError as it is, and any other exception as the cause of INTERNAL."""
    if isinstance(error, LedgerError):
        return error
    internal = LedgerError(Code.INTERNAL, repr(error))
    internal.__cause__ = error
    return internal


def invariant(condition: object, message: str) -> None:
    """Raises if a condition that must always be true is false.

    Unlike ``assert`` it also works under ``python -O``.

    Args:
        condition: The condition.
        message: A sentence. On hot paths a constant one: formatting costs more than the check.

    Raises:
        LedgerError: INTERNAL, when the condition is false.
    """
    if not condition:
        raise LedgerError(Code.INTERNAL, message)

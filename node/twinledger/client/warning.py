"""Tells a program of a trap that the ledger would not report: the call itself goes on."""

import warnings
from collections.abc import Iterable


class LedgerWarning(UserWarning):
    """A call is valid, but its effect or its answer is probably not what the caller expects.

    With ``warnings.simplefilter("error", LedgerWarning)`` it is raised, before anything is signed.
    """


def warn(texts: Iterable[str]) -> None:
    """Issues each text as a `LedgerWarning`."""
    for text in texts:
        warnings.warn(text, LedgerWarning, stacklevel=3)
